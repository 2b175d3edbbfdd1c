// SPDX-License-Identifier: Apache-2.0
//! An access policy, which allows or denies each request and each watch. It needs a host with ABI 1.5, and an older host
//! refuses to start with it.
use crate::error::guard;
use crate::plugin::running;
use crate::sys::*;
use crate::{array, bytes, Code, Completion, Error, Plugin, Result};
use std::cell::Cell;
use std::ffi::c_void;
use std::marker::PhantomData;
use std::time::Duration;

#[doc(hidden)]
pub const ID: &str = KW_ADMISSION;

/// Decides what callers may do. A caller also needs the permissions of its roles.
pub trait Admission: Plugin {
    /// `[any]` Decides about a request or a watch, at once or later on another thread. The plugin must use or drop every
    /// [`Answer`] before its own `drop()` returns.
    fn authorize(&self, query: &Query, answer: Answer);

    /// `[any]` When the result changes, the host asks again about all open watches.
    fn policy_version(&self) -> u64 {
        0
    }
}

/// What a request does with keys. Whatever reveals a key includes `Read`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verb {
    /// Any read, including comparisons, previous values, watches, searches and snapshots.
    Read,
    /// A put.
    Put,
    /// A delete, the revocation of the key's lease, or a put with a lease.
    Delete,
    /// A watch, which also has `Read`.
    Watch,
    /// The renewal of the key's lease.
    Renew,
    /// The removal of old versions.
    Compact,
    /// A verb of a later release. Deny it.
    Unknown,
}

impl Verb {
    fn from_number(verb: u32) -> Verb {
        match verb {
            KW_VERB_READ => Verb::Read,
            KW_VERB_PUT => Verb::Put,
            KW_VERB_DELETE => Verb::Delete,
            KW_VERB_WATCH => Verb::Watch,
            KW_VERB_RENEW => Verb::Renew,
            KW_VERB_COMPACT => Verb::Compact,
            _ => Verb::Unknown,
        }
    }
}

impl std::fmt::Display for Verb {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// One verb on a key or a range of keys.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// What the request does with the keys.
    pub verb: Verb,
    /// The first key.
    pub key: &'a [u8],
    /// The end of the range, exclusive. It is empty for a single key, and the byte 0 for all keys from `key` on.
    pub end: &'a [u8],
}

impl Access<'_> {
    /// Returns whether it can reach only keys with the prefix. Use it for a rule that allows.
    pub fn is_within_prefix(&self, prefix: &[u8]) -> bool {
        let Some(last) = prefix.iter().rposition(|byte| *byte != 0xff) else {
            return self.key.starts_with(prefix); // No key sorts after the keys with this prefix.
        };
        let mut prefix_end = prefix[..=last].to_vec();
        prefix_end[last] += 1;
        self.key.starts_with(prefix) && self.end != [0] && self.end <= prefix_end.as_slice()
    }

    /// Returns whether it can reach any key with the prefix. Use it for a rule that denies.
    pub fn overlaps_prefix(&self, prefix: &[u8]) -> bool {
        self.key.starts_with(prefix) || (self.key < prefix && (self.end == [0] || self.end > prefix))
    }
}

/// A request or a watch, and its caller.
#[repr(transparent)]
pub struct Query(kw_policy_query);

impl Query {
    fn view(&self, slice: kw_slice) -> &[u8] {
        // SAFETY: all that the query points to lives as long as the query.
        unsafe { bytes(slice) }
    }
    fn list<T>(&self, items: *const T, count: usize) -> &[T] {
        // SAFETY: as above.
        unsafe { array(items, count) }
    }

    /// The request's kind, such as `range`, `txn` or `member_add`, or `watch`.
    pub fn operation(&self) -> &str {
        std::str::from_utf8(self.view(self.0.operation)).unwrap_or("unknown")
    }
    /// Whether authentication is enabled in the cluster.
    pub fn is_auth_enabled(&self) -> bool {
        self.0.flags & KW_POLICY_AUTH_ENABLED != 0
    }
    /// The caller's name as the audit log has it, or `None` for an anonymous caller.
    pub fn user(&self) -> Option<&[u8]> {
        (self.0.caller_kind != KW_CALLER_ANONYMOUS).then(|| self.view(self.0.user))
    }
    /// Whether the caller is an external identity instead of a stored user.
    pub fn is_external(&self) -> bool {
        self.0.caller_kind == KW_CALLER_EXTERNAL
    }
    /// The client's address without its port. It may be empty.
    pub fn host(&self) -> &[u8] {
        self.view(self.0.host)
    }
    /// The groups of an external identity.
    pub fn groups(&self) -> impl Iterator<Item = &[u8]> {
        self.list(self.0.groups, self.0.group_count).iter().map(|group| self.view(*group))
    }
    /// It is false if the caller's session had space only for the groups that `group_roles` names.
    pub fn has_all_groups(&self) -> bool {
        self.0.flags & KW_POLICY_GROUPS_INCOMPLETE == 0
    }
    /// The roles of the stored user, and those that the identity is mapped to.
    pub fn roles(&self) -> impl Iterator<Item = &[u8]> {
        self.list(self.0.roles, self.0.role_count).iter().map(|role| self.view(*role))
    }
    /// All keys that the request may reveal or change. Most administrative requests have none.
    pub fn accesses(&self) -> impl Iterator<Item = Access<'_>> {
        self.list(self.0.accesses, self.0.access_count).iter().map(|access| Access {
            verb: Verb::from_number(access.verb),
            key: self.view(access.key),
            end: self.view(access.end),
        })
    }
    /// The time after which the host refuses the request and ignores the answer.
    pub fn timeout(&self) -> Duration {
        Duration::from_nanos(self.0.deadline_ns.saturating_sub(self.0.now_ns))
    }
}

/// The call of `authorize()` that runs on this thread. An answer that is given during it becomes the call's result, which
/// saves the host a change of threads.
struct RunningCall {
    completion: *mut kw_completion,
    result: Option<Result<()>>,
}

thread_local! {
    static RUNNING_CALL: Cell<*mut RunningCall> = const { Cell::new(std::ptr::null_mut()) };
}

/// The pending decision about one query. If it is dropped unused, the host refuses the request.
pub struct Answer {
    completion: *mut kw_completion,
    decision: *mut kw_policy_decision,
    result: Option<Result<()>>,
}
// SAFETY: the host keeps both until done() is called, which any thread may do.
unsafe impl Send for Answer {}

impl Answer {
    /// Allows it. The host asks again about an open watch only when the policy's version or the users change.
    pub fn allow(mut self) {
        self.result = Some(Ok(()));
    }
    /// Allows it, and makes the host ask again about an open watch after this time.
    pub fn allow_for(self, lifetime: Duration) {
        // SAFETY: the decision belongs to this answer until it is dropped.
        unsafe { (*self.decision).lifetime_ns = u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX).max(1) };
        self.allow();
    }
    /// Denies it. The client receives the reason.
    pub fn deny(self, reason: impl Into<String>) {
        self.fail(Error::new(Code::PermissionDenied, reason));
    }
    /// Reports that there is no decision. The host refuses the request as unavailable.
    pub fn fail(mut self, error: Error) {
        self.result = Some(Err(error));
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        let result = self.result.take().unwrap_or_else(|| Err(Error::new(Code::Internal, "it dropped the answer")));
        // SAFETY: the pointer is set only while its target lives on this thread's stack.
        match unsafe { RUNNING_CALL.with(Cell::get).as_mut() } {
            Some(call) if call.completion == self.completion => call.result = Some(result),
            _ => Completion::new(self.completion).end(result),
        }
    }
}

struct Thunks<P>(PhantomData<P>);

impl<P: Admission> Thunks<P> {
    const TABLE: &'static kw_admission = &kw_admission {
        size: std::mem::size_of::<kw_admission>() as u32,
        authorize: Some(Self::authorize),
        policy_version: Some(Self::policy_version),
        ..kw_admission::ZERO
    };

    unsafe extern "C" fn authorize(
        plugin: *mut kw_plugin,
        query: *const kw_policy_query,
        decision: *mut kw_policy_decision,
        completion: *mut kw_completion,
        error: *mut kw_error,
    ) -> i32 {
        let mut call = RunningCall { completion, result: None };
        let outer = RUNNING_CALL.with(|running| running.replace(&mut call));
        let answer = Answer { completion, decision, result: None };
        // SAFETY: the host's arguments live during the call.
        unsafe {
            let code = guard(error, || {
                running::<P>(plugin)?.authorize(&*query.cast::<Query>(), answer);
                Ok(())
            });
            RUNNING_CALL.with(|running| running.set(outer));
            match call.result {
                None => KW_PENDING,
                Some(_) if code != KW_OK => code,
                Some(result) => guard(error, || result),
            }
        }
    }

    unsafe extern "C" fn policy_version(plugin: *mut kw_plugin) -> u64 {
        // SAFETY: the host calls it between start() and stop().
        crate::error::catch(|| Ok(unsafe { running::<P>(plugin) }?.policy_version())).unwrap_or(0)
    }
}

#[doc(hidden)]
pub fn table<P: Admission>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_admission).cast()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ptr::null_mut;

    #[test]
    fn a_range_is_compared_with_a_prefix_at_both_ends() {
        let cases: [(&[u8], &[u8], bool, bool); 7] = [
            (b"/a/1", b"", true, true),
            (b"/a/", b"/a0", true, true),
            (b"/a/", b"/a00", false, true),
            (b"/a/", b"\0", false, true),
            (b"\0", b"\0", false, true),
            (b"/", b"/a/", false, false),
            (b"/a", b"", false, false),
        ];
        for (key, end, is_within, overlaps) in cases {
            let access = Access { verb: Verb::Read, key, end };
            assert_eq!((access.is_within_prefix(b"/a/"), access.overlaps_prefix(b"/a/")), (is_within, overlaps));
        }
    }

    #[test]
    fn a_later_answer_completes_the_call_and_a_dropped_one_fails_it() {
        unsafe extern "C" fn done(completion: *mut kw_completion, code: i32, _: *const kw_error) {
            // SAFETY: the test keeps the completion.
            unsafe { (*completion).callee = [1, code as usize] };
        }
        let uses: [(fn(Answer), i32); 3] =
            [(Answer::allow, KW_OK), (|answer| answer.deny("no"), KW_PERMISSION_DENIED), (drop, KW_INTERNAL)];
        for (use_answer, code) in uses {
            let mut completion = kw_completion { done: Some(done), ..kw_completion::ZERO };
            let answer = Answer { completion: &mut completion, decision: null_mut(), result: None };
            std::thread::spawn(move || use_answer(answer)).join().unwrap();
            assert_eq!(completion.callee, [1, code as usize]);
        }
    }
}
