// SPDX-License-Identifier: Apache-2.0
//! Who is at the other end, and the certificates of this node. What a user may do is the kernel's decision.
use crate::error::{catch, guard};
use crate::plugin::running;
use crate::sys::*;
use crate::{array, bytes, Code, Completion, Error, Plugin, Result};
use std::ffi::{c_void, CStr};
use std::marker::PhantomData;
use std::os::raw::c_char;
use std::time::Duration;

#[doc(hidden)]
pub const ID: &str = KW_AUTHENTICATOR;

/// An authenticator. Those of a node that know the same kind of evidence are asked in the order of their sections.
pub trait Authenticator: Plugin {
    /// The kinds that it knows: `1 << KW_EVIDENCE_X509`, `1 << KW_EVIDENCE_PASSWORD`, `1 << KW_EVIDENCE_TOKEN`,
    /// or-ed. Add `KW_AUTH_CHAINS` to use [`Question::pass`], `KW_AUTH_EXTERNAL` to use
    /// [`Question::answer_external`], and `KW_AUTH_TOKEN_AS_PASSWORD` to let clients send a token as their password.
    const KNOWS: u32;

    /// `[any]` Finds out who shows this. What takes long belongs on another thread, to which `question` can go.
    fn authenticate(&self, question: Question);

    /// `[any]` For who knows X509: the certificates for the role "client-server", "peer-server" or "peer-client".
    /// None: this role speaks plain text. It is asked again from time to time.
    fn tls(&self, _role: &str) -> Result<Option<Tls>> {
        Ok(None)
    }

    /// `[any]` For who knows PASSWORD: what the members keep of a new one, and show to `authenticate` as `sealed`.
    fn seal(&self, sealing: Sealing) {
        sealing.answer(Err(Error::new(Code::Unimplemented, "this node does not support passwords")));
    }

    /// `[any]` For who knows TOKEN: one by which every member knows `principal` again. `token_key` is the same on all
    /// members, and nobody else has it.
    fn issue_token(&self, _principal: &Principal, _token_key: &[u8]) -> Result<String> {
        Err(Error::new(Code::FailedPrecondition, "this node issues no tokens"))
    }
}

/// Somebody who is known.
#[derive(Clone, Debug, Default)]
pub struct Principal {
    /// The user's name, at most 248 bytes.
    pub name: String,
    /// Of a token that was issued for a password: the revision of the users then, after which a change of the
    /// password makes it void. 0: it does not hang on a password.
    pub shown_at: u64,
    /// Of a token: for so long a connection need not ask again.
    pub holds: Duration,
}

/// An identity that needs no stored user. The host maps it to roles with the plugin's options `group_roles`,
/// `name_roles` and `name_users`, which the plugin declares with the type "strings".
#[derive(Clone, Debug, Default)]
pub struct ExternalIdentity {
    /// At most 248 bytes.
    pub name: String,
    /// The groups that it belongs to.
    pub groups: Vec<String>,
    /// For a token: how long a connection may cache this result.
    pub holds: Duration,
    /// For a token: the time until it expires. Open streams end then. Zero means that it has expired.
    pub lifetime: Option<Duration>,
    /// For a password: a token of at most 2040 bytes, which this plugin accepts on every member.
    pub session: Option<String>,
}

/// What somebody shows.
pub enum Evidence<'a> {
    /// A certificate that TLS has not checked yet.
    X509 {
        /// DER.
        leaf: &'a [u8],
        /// The others, DER after DER.
        chain: &'a [u8],
    },
    /// A user's name with a password.
    Password {
        /// The name.
        user: &'a [u8],
        /// As it was typed.
        password: &'a [u8],
        /// What `seal` gave for the right one. Empty: there is no such user, or nobody may use a password.
        sealed: &'a [u8],
    },
    /// What came as `authorization: Bearer ...` or `token: ...`.
    Token {
        /// All of it.
        token: &'a [u8],
        /// See [`Authenticator::issue_token`].
        key: &'a [u8],
    },
    /// A kind that is newer than this crate.
    Unknown,
}

/// A question that waits for [`Question::answer`].
pub struct Question {
    evidence: *const kw_evidence,
    out: *mut kw_principal,
    completion: Completion,
}
// SAFETY: what it points to lives until the completion has ended, and is used by nobody else.
unsafe impl Send for Question {}

impl Question {
    /// What is shown.
    pub fn evidence(&self) -> Evidence<'_> {
        // SAFETY: it lives until the completion has ended.
        unsafe {
            let given = &*self.evidence;
            let (primary, secondary) = (bytes(given.primary), bytes(given.secondary));
            match given.kind {
                KW_EVIDENCE_X509 => Evidence::X509 { leaf: primary, chain: secondary },
                KW_EVIDENCE_PASSWORD => {
                    Evidence::Password { user: primary, password: secondary, sealed: bytes(given.sealed) }
                }
                KW_EVIDENCE_TOKEN => Evidence::Token { token: primary, key: bytes(given.token_key) },
                _ => Evidence::Unknown,
            }
        }
    }

    /// The cluster's secret key, for a password or a token. It is empty for a certificate. A plugin that implements
    /// [`Login`](crate::login::Login) needs no key.
    pub fn token_key(&self) -> &[u8] {
        // SAFETY: as above.
        unsafe { bytes((*self.evidence).token_key) }
    }

    /// Where it comes from, "127.0.0.1:40312".
    pub fn address(&self) -> String {
        // SAFETY: as above.
        String::from_utf8_lossy(unsafe { bytes((*self.evidence).address) }).into_owned()
    }

    /// Whether another member asks, and no client.
    pub fn is_of_peer(&self) -> bool {
        // SAFETY: as above.
        unsafe { bytes((*self.evidence).role) == b"peer" }
    }

    /// Ends it. An error says why: its code is `Unauthenticated`, and its text begins with one of the words
    /// "expired", "not_yet_valid", "unknown_ca", "revoked", "no_identity", "bad_certificate", "other", and a colon.
    pub fn answer(self, who: Result<Principal>) {
        let filled = who.and_then(|who| {
            // SAFETY: as above.
            let out = unsafe { &mut *self.out };
            if who.name.len() > out.name.len() {
                let text = format!("other: a name of {} bytes, the maximum is {}", who.name.len(), out.name.len());
                return Err(Error::new(Code::Unauthenticated, text));
            }
            out.len = fill(&mut out.name, &who.name);
            out.shown_at = who.shown_at;
            out.holds_ns = who.holds.as_nanos() as u64;
            Ok(())
        });
        self.completion.end(filled);
    }

    /// Passes evidence that is not meant for this plugin to the next authenticator. The host logs `reason` if no
    /// authenticator accepts it.
    pub fn pass(self, reason: &str) {
        self.completion.end(Err(Error::new(Code::NotFound, reason)));
    }

    /// Refuses the evidence with a reason that the client receives too. Use it only after the client has proven who
    /// it is, for example for an expired token with a valid signature.
    pub fn refuse_publicly(self, reason: &str) {
        let error = Error { code: Code::Unauthenticated, detail: KW_DETAIL_REASON_IS_PUBLIC, text: reason.into() };
        self.completion.end(Err(error));
    }

    /// Accepts the evidence as an external identity. A host that is older than ABI 1.2 gets a refusal instead.
    pub fn answer_external(self, who: ExternalIdentity) {
        let refusal = |text: &str| Err(Error::new(Code::Unauthenticated, text));
        // SAFETY: every layout starts with the size, and the other fields are used only if it covers them.
        if (unsafe { self.out.cast::<u32>().read() } as usize) < std::mem::size_of::<kw_principal>() {
            return self.completion.end(refusal("other: the host does not support external identities"));
        }
        // SAFETY: the principal and its writers live until the completion has ended.
        let out = unsafe { &mut *self.out };
        let write = |writer: *const kw_writer, text: &String| unsafe {
            let written = writer.as_ref().and_then(|to| Some(to.write?(to.this, crate::slice(text.as_bytes()))));
            written == Some(KW_OK)
        };
        if who.name.len() > out.name.len() {
            return self.completion.end(refusal("no_identity: the name is longer than 248 bytes"));
        }
        if !who.groups.iter().all(|group| write(out.groups, group))
            || !who.session.iter().all(|token| write(out.session, token))
        {
            return self.completion.end(refusal("other: the host did not accept the groups or the session token"));
        }
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        out.flags = KW_PRINCIPAL_EXTERNAL;
        out.len = fill(&mut out.name, &who.name);
        out.holds_ns = nanos(who.holds);
        if let Some(lifetime) = who.lifetime {
            set_lifetime(&mut out.lifetime_ns, lifetime);
        }
        self.completion.end(Ok(()));
    }
}

/// A password that waits for [`Sealing::answer`].
pub struct Sealing {
    password: kw_slice,
    out: *mut kw_credential,
    completion: Completion,
}
// SAFETY: as of a Question.
unsafe impl Send for Sealing {}

impl Sealing {
    /// As it was typed.
    pub fn password(&self) -> &[u8] {
        // SAFETY: it lives until the completion has ended.
        unsafe { bytes(self.password) }
    }
    /// Ends it with what is to be kept. `InvalidArgument`: that is no password.
    pub fn answer(self, sealed: Result<String>) {
        // SAFETY: as above.
        let filled = sealed.and_then(|text| fill_credential(unsafe { &mut *self.out }, &text));
        self.completion.end(filled);
    }
}

fn fill(out: &mut [c_char], text: &str) -> u32 {
    for (to, from) in out.iter_mut().zip(text.as_bytes()) {
        *to = *from as c_char;
    }
    text.len() as u32
}

fn fill_credential(out: &mut kw_credential, text: &str) -> Result<()> {
    if text.len() > out.text.len() {
        let text = format!("a credential of {} bytes, the maximum is {}", text.len(), out.text.len());
        return Err(Error::new(Code::Internal, text));
    }
    out.len = fill(&mut out.text, text);
    Ok(())
}

/// Certificates and keys, PEM. Who uses them takes them over when `generation` has changed.
#[allow(missing_docs)]
#[derive(Clone, Debug, Default)]
pub struct Tls {
    pub generation: u64,
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
    pub roots: Vec<u8>,
    /// Revocation lists; may be empty.
    pub crl: Vec<u8>,
    /// "1.2" or "1.3".
    pub min_version: String,
    /// A list of OpenSSL; empty: the default.
    pub ciphers: String,
    pub is_peer_certificate_required: bool,
}

#[repr(C)]
struct OwnedTls {
    raw: kw_tls, // First.
    own: Tls,
}

impl OwnedTls {
    fn give(own: Tls) -> *mut kw_tls {
        let mut owned = Box::new(OwnedTls { raw: kw_tls::ZERO, own });
        let own = &owned.own;
        owned.raw = kw_tls {
            size: std::mem::size_of::<kw_tls>() as u32,
            flags: own.is_peer_certificate_required as u32 * KW_TLS_REQUIRE_PEER_CERTIFICATE,
            generation: own.generation,
            chain: crate::slice(&own.chain),
            key: crate::slice(&own.key),
            roots: crate::slice(&own.roots),
            crl: crate::slice(&own.crl),
            min_version: crate::slice(own.min_version.as_bytes()),
            ciphers: crate::slice(own.ciphers.as_bytes()),
            release: Some(Self::release),
        };
        Box::into_raw(owned).cast()
    }
    unsafe extern "C" fn release(tls: *mut kw_tls) {
        // SAFETY: made by give(); called once.
        drop(unsafe { Box::from_raw(tls.cast::<OwnedTls>()) });
    }
}

struct Thunks<P>(PhantomData<P>);

impl<P: Authenticator> Thunks<P> {
    const TABLE: &'static kw_authenticator = &kw_authenticator {
        size: std::mem::size_of::<kw_authenticator>() as u32,
        caps: P::KNOWS,
        authenticate: Some(Self::authenticate),
        tls: Some(Self::tls),
        seal: Some(Self::seal),
        issue_token: Some(Self::issue_token),
        login: None,
    };

    unsafe extern "C" fn authenticate(
        plugin: *mut kw_plugin,
        evidence: *const kw_evidence,
        out: *mut kw_principal,
        completion: *mut kw_completion,
    ) -> i32 {
        let question = Question { evidence, out, completion: Completion::new(completion) };
        // SAFETY: the host's plugin. A question that is dropped is answered, also by a panic.
        let _ = catch(|| unsafe { running::<P>(plugin) }.map(|own| own.authenticate(question)));
        KW_PENDING
    }
    unsafe extern "C" fn tls(
        plugin: *mut kw_plugin,
        role: *const c_char,
        out: *mut *mut kw_tls,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call.
        unsafe {
            guard(error, || {
                let tls = running::<P>(plugin)?.tls(&CStr::from_ptr(role).to_string_lossy())?;
                *out = tls.map_or(std::ptr::null_mut(), OwnedTls::give);
                Ok(())
            })
        }
    }
    unsafe extern "C" fn seal(
        plugin: *mut kw_plugin,
        password: kw_slice,
        out: *mut kw_credential,
        completion: *mut kw_completion,
    ) -> i32 {
        let sealing = Sealing { password, out, completion: Completion::new(completion) };
        // SAFETY: as of authenticate().
        let _ = catch(|| unsafe { running::<P>(plugin) }.map(|own| own.seal(sealing)));
        KW_PENDING
    }
    unsafe extern "C" fn issue_token(
        plugin: *mut kw_plugin,
        principal: *const kw_principal,
        token_key: kw_slice,
        out: *mut kw_credential,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call.
        unsafe {
            guard(error, || {
                let given = &*principal;
                let name = array(given.name.as_ptr().cast::<u8>(), given.len as usize);
                let principal = Principal {
                    name: String::from_utf8_lossy(name).into_owned(),
                    shown_at: given.shown_at,
                    holds: Duration::from_nanos(given.holds_ns),
                };
                fill_credential(&mut *out, &running::<P>(plugin)?.issue_token(&principal, bytes(token_key))?)
            })
        }
    }
}

#[doc(hidden)]
pub fn table<P: Authenticator>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_authenticator).cast()
}

/// Replaces the host's preset value, which means "none": `u64::MAX` since ABI 1.8, and 0 in an older host.
pub(crate) fn set_lifetime(field: &mut u64, lifetime: Duration) {
    let least = u64::from(*field == 0);
    *field = u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX).clamp(least, u64::MAX - 1);
}
