// SPDX-License-Identifier: Apache-2.0
//! The login, requests and watch of one client of an `api` plugin. The session writes the audit records of logins, and
//! withdraws the client's rights when its password, user, token or identity rules change.
//!
//! The plugin needs `kernel`, `identity` and `clock`. The functions block, so they belong to the client's thread.
//! `keyway/client_session.hpp` has the same logic for C++.
use crate::connection::{Identity, Peer};
use crate::host::needs;
use crate::kernel::{Kernel, Range, Reply};
use crate::sys::*;
pub use crate::watch::Event;
use crate::watch::Watch;
use crate::{bytes, slice, Code, Connection, Error, Host, Result};
use std::ffi::c_void;
use std::mem::size_of;
use std::sync::mpsc::{channel, Sender};
use std::sync::Arc;
use std::time::Duration;

/// A token is checked again after this time at the latest. The host notifies only plugins with live options of a change.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
/// See `keyway/token_check.hpp`.
const TOKEN_CHECK_ONLY: &[u8] = b"check-only";

/// See the module. The text of each error is meant for the client.
pub struct Session {
    kernel: Kernel,
    address: String,
    peer: Option<(Arc<Peer>, Identity)>, // The connection, and the identity of its certificate.
    login: Login,
    watch: Option<Watch>,
    next_refusal: Duration,
    skipped_refusals: i64,
}

struct Login {
    kind: u32,
    name: Vec<u8>,
    shown_at: u64,  // The kernel refuses the caller if the user's password has changed since this revision.
    token: Vec<u8>, // It is empty for the password of a stored user.
    check_at: Option<Duration>,
    is_used: bool, // Since the last check.
}

const ANONYMOUS: Login = Login {
    kind: KW_CALLER_ANONYMOUS,
    name: Vec::new(),
    shown_at: 0,
    token: Vec::new(),
    check_at: None,
    is_used: false,
};

impl Session {
    /// The client is anonymous until it logs in. `address` appears in records, as in "10.0.0.7:40312".
    pub fn new(kernel: &Kernel, address: impl ToString) -> Session {
        let (kernel, address) = (kernel.clone(), address.to_string());
        let (login, next_refusal) = (ANONYMOUS, Duration::ZERO);
        Session { kernel, address, peer: None, login, watch: None, next_refusal, skipped_refusals: 0 }
    }

    /// The client has the identity of its certificate, if any, while it is not logged in. `keywayctl top` and
    /// `disconnect` know the connection by its current user.
    pub fn for_connection(kernel: &Kernel, connection: &Connection) -> Session {
        let mut session = Session::new(kernel, connection.address());
        session.peer = Some((connection.peer.clone(), connection.identity.clone()));
        session.log_out();
        session
    }

    /// Ends the previous login and its watch, even if the new login fails.
    pub fn log_in(&mut self, name: &[u8], password: &[u8]) -> Result<()> {
        self.authenticate(KW_EVIDENCE_PASSWORD, name, password)
    }

    /// Like [`Session::log_in`], with a token.
    pub fn log_in_with_token(&mut self, token: &[u8]) -> Result<()> {
        self.authenticate(KW_EVIDENCE_TOKEN, token, b"")
    }

    /// Ends the login, and closes the watch.
    pub fn log_out(&mut self) {
        self.watch = None;
        let Identity { kind, name } = self.peer.as_ref().map_or(Identity::ANONYMOUS, |(_, identity)| identity.clone());
        self.set_login(Login { kind, name, ..ANONYMOUS });
    }

    /// [`Kernel::range`] as this client. After a login has become invalid, requests fail until the next one.
    pub fn range(&mut self, range: Range<'_>) -> Result<Reply> {
        let caller = self.checked_caller()?;
        self.kernel.range_as(caller, range)
    }

    /// [`Kernel::put`] as this client.
    pub fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> Result<Reply> {
        let caller = self.checked_caller()?;
        self.kernel
            .one_op(caller, kw_op { kind: KW_OP_PUT, key: slice(key), value: slice(value), lease, ..kw_op::ZERO })
    }

    /// [`Kernel::delete`] as this client.
    pub fn delete(&mut self, key: &[u8], end: &[u8]) -> Result<Reply> {
        let caller = self.checked_caller()?;
        self.kernel.one_op(caller, kw_op { kind: KW_OP_DELETE, key: slice(key), end: slice(end), ..kw_op::ZERO })
    }

    /// Checks the login, and returns the caller for one request of [`Kernel::call`]. The result points into this
    /// session, and is valid until the session's next call.
    pub fn checked_caller(&mut self) -> Result<kw_caller> {
        self.check_login(true)?;
        Ok(self.caller())
    }

    /// Watches a key, or a range as in [`Range`], from now on. It replaces the previous watch.
    /// [`Session::take_events`] reports a missing permission.
    pub fn watch(&mut self, key: &[u8], end: &[u8]) -> Result<()> {
        let caller = self.checked_caller()?;
        self.watch = Some(Watch::open(&self.kernel, caller, key, end));
        Ok(())
    }

    /// Returns the next changes, or none after `timeout`. If the watch has ended or the login no longer holds, it closes
    /// the watch and returns the reason.
    pub fn take_events(&mut self, timeout: Duration) -> Result<Vec<Event>> {
        let has_news = self.watch.as_ref().map_or(false, |watch| watch.wait(timeout));
        let checked = if has_news { self.check_login(false) } else { self.kernel.check_running() };
        let events = checked.and_then(|()| match &mut self.watch {
            None => Err(make_error(KW_DETAIL_INVALID_AUTH_TOKEN)),
            Some(watch) if has_news => watch.take_events(),
            Some(_) => Ok(Vec::new()),
        });
        if events.is_err() {
            self.watch = None;
        }
        events
    }

    /// Closes the watch, if there is one.
    pub fn close_watch(&mut self) {
        self.watch = None;
    }

    /// Writes an audit record of a request that the plugin has refused by itself, such as a malformed one. `what` must
    /// not quote the client's input, which may hold a password. At most one record a second is written, and counts the
    /// others.
    pub fn report_refusal(&mut self, what: &str, code: Code) {
        let now = self.now();
        if now < self.next_refusal {
            self.skipped_refusals += 1;
            return;
        }
        self.next_refusal = now + REFUSAL_INTERVAL;
        let (kind, id) = (KW_OBSERVED_REFUSED as u16, std::mem::take(&mut self.skipped_refusals));
        let (caller, subject) = (self.caller(), slice(what.as_bytes()));
        self.observe(kw_observed { kind, code: code as i32, caller, subject, id, ..kw_observed::ZERO });
    }

    fn set_login(&mut self, login: Login) {
        if let Some((peer, _)) = &self.peer {
            peer.set_user(&login.name);
        }
        self.login = login;
    }

    fn now(&self) -> Duration {
        self.kernel.host().clock().mono()
    }

    fn caller(&self) -> kw_caller {
        let Login { kind, shown_at, .. } = self.login;
        let (name, address) = (slice(&self.login.name), slice(self.address.as_bytes()));
        kw_caller { kind, name, shown_at, address, ..kw_caller::ZERO }
    }

    fn observe(&self, record: kw_observed) {
        let record = kw_observed { size: size_of::<kw_observed>() as u32, ..record };
        // SAFETY: the kernel copies what it keeps.
        unsafe { (self.kernel.table().observe.expect("a kernel takes records"))(self.kernel.host().raw(), &record) }
    }

    fn authenticate(&mut self, kind: u32, primary: &[u8], secondary: &[u8]) -> Result<()> {
        self.log_out();
        let is_password = kind == KW_EVIDENCE_PASSWORD;
        let caller =
            kw_caller { kind: KW_CALLER_ANONYMOUS, address: slice(self.address.as_bytes()), ..kw_caller::ZERO };
        let mut record = kw_observed { kind: KW_OBSERVED_LOGIN as u16, caller, ..kw_observed::ZERO };
        let result = match self.identify(kind, primary, secondary, if is_password { KW_REQ_LOGIN } else { 0 }) {
            Ok(login) => {
                self.set_login(login);
                Ok(())
            }
            // The reason is for the node's log, unless the authenticator has marked it as public.
            Err(error) if is_refusal(&error) && error.detail != KW_DETAIL_REASON_IS_PUBLIC => {
                Err(make_error(if is_password { KW_DETAIL_AUTH_FAILED } else { KW_DETAIL_INVALID_AUTH_TOKEN }))
            }
            Err(error) => Err(error),
        };
        record.code = result.as_ref().map_or_else(|error| error.code as i32, |()| KW_OK);
        // The name of an external caller continues with its roles.
        let proven = self.login.name.split(|byte| *byte == 0).next().unwrap_or_default();
        record.subject = slice(match result {
            Ok(()) => proven,
            Err(_) if is_password => redact_token(primary),
            Err(_) => b"",
        });
        if result.is_ok() && self.login.kind == KW_CALLER_EXTERNAL {
            record.flags = KW_OBSERVED_EXTERNAL as u16;
            record.caller = kw_caller { kind: KW_CALLER_USER, name: record.subject, ..record.caller };
        }
        self.observe(record);
        result
    }

    /// Asks the authenticators. `flags` are for the kernel request that reads the secrets.
    fn identify(&self, kind: u32, primary: &[u8], secondary: &[u8], flags: u32) -> Result<Login> {
        let is_password = kind == KW_EVIDENCE_PASSWORD;
        let address = slice(self.address.as_bytes());
        let caller = kw_caller { kind: KW_CALLER_INTERNAL, address, ..kw_caller::ZERO };
        let req = kw_request { kind: KW_REQ_USER_SECRET as u16, flags: flags as u16, caller, ..kw_request::ZERO };
        let name = slice(if is_password { primary } else { b"" });
        // SAFETY: the struct is that of the kind, and its reply has `auth`.
        let secrets = unsafe { self.kernel.call(&mut kw_user_request { req, name, ..kw_user_request::ZERO }) }?;
        let auth = unsafe { &*secrets.raw().auth };
        if is_password && auth.is_enabled == 0 {
            return Err(make_error(KW_DETAIL_AUTH_NOT_ENABLED));
        }
        let now = self.now();
        let evidence = kw_evidence {
            size: size_of::<kw_evidence>() as u32,
            kind,
            role: slice(b"client"),
            primary: slice(primary),
            secondary: slice(secondary),
            address,
            sealed: auth.secret,
            token_key: auth.token_key,
            ..kw_evidence::ZERO
        };
        let (client, session) = call_identify(self.kernel.host(), &evidence)?;
        let is_token = client.flags & KW_CLIENT_PASSWORD_IS_TOKEN != 0;
        let token = match (is_password, is_token) {
            (false, _) => primary.to_vec(),
            (true, true) => secondary.to_vec(),
            (true, false) => session,
        };
        let (shown_at, holds) = if token.is_empty() {
            (auth.revision, (client.lifetime_ns != 0).then(|| Duration::from_nanos(client.lifetime_ns)))
        } else {
            (client.shown_at, Some(CHECK_INTERVAL.min(Duration::from_nanos(client.holds_ns))))
        };
        let name = client.name[..client.len as usize].iter().map(|c| *c as u8).collect();
        Ok(Login { kind: client.kind, name, shown_at, token, check_at: holds.map(|holds| now + holds), is_used: false })
    }

    /// Checks the token again if that is due, and closes the watch of an identity that has changed. It fails only if the
    /// authenticators cannot decide now.
    fn check_login(&mut self, is_use: bool) -> Result<()> {
        // A closed connection may still have unread requests.
        if self.peer.as_ref().map_or(false, |(peer, _)| peer.is_closed()) {
            return Err(Error::new(Code::Unavailable, "the connection is closed"));
        }
        self.login.is_used |= is_use;
        if self.login.check_at.map_or(true, |at| self.now() < at) {
            return Ok(());
        }
        // The kernel refuses this caller while authentication is enabled, and writes the audit record.
        let mut checked = Login { shown_at: 1, ..ANONYMOUS };
        if !self.login.token.is_empty() {
            let purpose = if self.login.is_used { b"" } else { TOKEN_CHECK_ONLY };
            match self.identify(KW_EVIDENCE_TOKEN, &self.login.token, purpose, KW_REQ_SERIALIZABLE) {
                Ok(login) => checked = login,
                Err(error) if is_refusal(&error) => {}
                Err(error) => return Err(error),
            }
        }
        if (checked.kind, &checked.name) != (self.login.kind, &self.login.name) {
            self.watch = None;
        }
        self.set_login(checked);
        Ok(())
    }
}

/// Returns the identity and its session token, which may be empty.
pub(crate) fn call_identify(host: Host, evidence: &kw_evidence) -> Result<(kw_client, Vec<u8>)> {
    let mut session: Vec<u8> = Vec::new();
    let writer = kw_writer { this: (&mut session as *mut Vec<u8>).cast(), write: Some(append_session) };
    let mut client = kw_client { size: size_of::<kw_client>() as u32, long_session: &writer, ..kw_client::ZERO };
    let (sender, receiver) = channel::<Result<()>>();
    let ctx = Box::into_raw(Box::new(sender)).cast();
    let mut completion = kw_completion { done: Some(on_identified), ctx, ..kw_completion::ZERO };
    // SAFETY: the type is that of the service. The arguments live until on_identified() has sent the result.
    unsafe {
        let identify = host.service::<kw_identity>(needs::identity).identify.expect("the host has ABI 1.2");
        let code = identify(host.raw(), evidence, &mut client, &mut completion);
        if code != KW_PENDING {
            on_identified(&mut completion, code, std::ptr::null());
        }
    }
    receiver.recv().expect("the host completes every call")?;
    session.extend(client.session.text[..client.session.len as usize].iter().map(|c| *c as u8));
    Ok((client, session))
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.code, Code::Unauthenticated | Code::Unimplemented)
}

/// Returns etcd's error for the detail.
fn make_error(detail: u32) -> Error {
    let code = ETCD_ERRORS.iter().find(|known| known.0 == detail).map_or(KW_UNKNOWN, |known| known.1);
    // SAFETY: the error lives during the call.
    unsafe { Error::read(code, &kw_error { detail, ..kw_error::ZERO }) }
}

/// Keeps a JSON Web Token that was sent as a user name out of the audit log, as `keyway/redact.hpp` does.
fn redact_token(name: &[u8]) -> &[u8] {
    let dots = name.iter().filter(|byte| **byte == b'.').count();
    if name.len() >= 64 && dots >= 2 && name.windows(3).any(|part| part == b"eyJ") {
        return b"(a token)";
    }
    name
}

unsafe extern "C" fn append_session(session: *mut c_void, part: kw_slice) -> i32 {
    // SAFETY: call_identify() has passed a vector, and waits.
    unsafe { (*session.cast::<Vec<u8>>()).extend(bytes(part)) };
    KW_OK
}

unsafe extern "C" fn on_identified(completion: *mut kw_completion, code: i32, error: *const kw_error) {
    // SAFETY: it is called once, with what call_identify() gave. After the send, the completion may be gone.
    unsafe {
        let sender = Box::from_raw((*completion).ctx.cast::<Sender<Result<()>>>());
        let _ = sender.send(if code == KW_OK { Ok(()) } else { Err(Error::read(code, error)) });
    }
}
