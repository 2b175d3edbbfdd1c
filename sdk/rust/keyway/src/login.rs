// SPDX-License-Identifier: Apache-2.0
//! Checks names and passwords against a directory. The host issues the sessions, and maps the groups to roles.
//!
//! `provides: [login]` adds the options that the host reads (`KW_LOGIN_FIELDS`), and needs a host with ABI 1.5. A
//! plugin cannot provide both `login` and `authenticator`.
use crate::error::guard;
use crate::plugin::running;
use crate::sys::*;
use crate::{bytes, Code, Error, Plugin, Result};
use std::ffi::c_void;
use std::marker::PhantomData;
use std::time::Duration;

#[doc(hidden)]
pub const ID: &str = KW_AUTHENTICATOR;

/// A plugin that checks passwords.
pub trait Login: Plugin {
    /// Runs on the host's login threads, concurrently, and may block. An error means that the plugin cannot decide now,
    /// and so does a panic. The host logs its text, which must not quote the password.
    fn login(&self, credentials: &Credentials<'_>) -> Result<Verdict>;
}

/// What a client has sent. The name is never that of a stored user who has a password.
#[non_exhaustive]
pub struct Credentials<'a> {
    /// It is not empty, and may contain any character. Escape it in queries.
    pub name: &'a str,
    /// It is not empty, and may contain any byte.
    pub password: &'a [u8],
    /// The client's address, such as "127.0.0.1:40312".
    pub address: &'a str,
    /// The time left until the host fails this login.
    pub timeout: Duration,
}

/// The directory's answer.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The password is right.
    Accepted(Identity),
    /// The password is wrong, or the account is locked. The host logs this reason.
    Refused(String),
    /// The host asks the next authenticator.
    UnknownUser,
}

/// An external identity. It gets no rights from a stored user of the same name.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The directory's spelling of the name. If it is empty, the client's spelling is used.
    pub name: String,
    /// The groups that it belongs to.
    pub groups: Vec<String>,
    /// The lifetime of the session, by default one hour. The option `session_lifetime_max` limits it.
    /// Zero means that the credentials have expired, and the host refuses the login.
    pub lifetime: Option<Duration>,
}

/// # Safety
/// `writer` is one of the host's, during the call.
unsafe fn write(writer: *const kw_writer, text: &str) -> Result<()> {
    // SAFETY: as the caller promises.
    let code = unsafe { writer.as_ref().and_then(|to| Some(to.write?(to.this, crate::slice(text.as_bytes())))) };
    if code == Some(KW_OK) {
        return Ok(());
    }
    Err(Error::new(Code::OutOfRange, "the name and the groups take more than 1 MiB"))
}

fn decide<P: Login>(plugin: &P, name: &[u8], password: &[u8], address: &[u8], timeout: Duration) -> Result<Identity> {
    let name = std::str::from_utf8(name).map_err(|_| Error::new(Code::NotFound, "the name is not valid UTF-8"))?;
    if name.is_empty() || password.is_empty() {
        return Err(Error::new(Code::Unauthenticated, "the name or password is empty"));
    }
    let address = std::str::from_utf8(address).unwrap_or("");
    match plugin.login(&Credentials { name, password, address, timeout })? {
        Verdict::Accepted(identity) => Ok(identity),
        Verdict::Refused(reason) => Err(Error::new(Code::Unauthenticated, reason)),
        Verdict::UnknownUser => Err(Error::new(Code::NotFound, "unknown user")),
    }
}

struct Thunks<P>(PhantomData<P>);

impl<P: Login> Thunks<P> {
    const TABLE: &'static kw_authenticator = &kw_authenticator {
        size: std::mem::size_of::<kw_authenticator>() as u32,
        caps: KW_AUTH_LOGIN,
        login: Some(Self::login),
        ..kw_authenticator::ZERO
    };

    unsafe extern "C" fn login(
        plugin: *mut kw_plugin,
        login: *const kw_login,
        out: *mut kw_login_result,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call.
        unsafe {
            guard(error, || {
                let (given, out) = (&*login, &mut *out);
                let timeout = Duration::from_nanos(given.timeout_ns);
                let own = running::<P>(plugin)?;
                let identity = decide(own, bytes(given.name), bytes(given.password), bytes(given.address), timeout)?;
                write(out.name, &identity.name)?;
                identity.groups.iter().try_for_each(|group| write(out.groups, group))?;
                if let Some(lifetime) = identity.lifetime {
                    crate::authenticator::set_lifetime(&mut out.lifetime_ns, lifetime);
                }
                Ok(())
            })
        }
    }
}

#[doc(hidden)]
pub fn table<P: Login>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_authenticator).cast()
}

macro_rules! field {
    ($key:literal, $type:literal, $fallback:literal, $doc:literal) => {
        kw_config_field {
            key: concat!($key, "\0").as_ptr().cast(),
            r#type: concat!($type, "\0").as_ptr().cast(),
            fallback: concat!($fallback, "\0").as_ptr().cast(),
            doc: concat!($doc, "\0").as_ptr().cast(),
        }
    };
}

/// `KW_LOGIN_FIELDS`.
#[doc(hidden)]
pub const FIELDS: [kw_config_field; 6] = [
    field!("group_roles", "strings", "[]", "Rules of the form GROUP=ROLE. Members of the group get the role."),
    field!("name_roles", "strings", "[]", "Rules of the form NAME=ROLE. The identity with this name gets the role."),
    field!(
        "name_users",
        "strings",
        "[]",
        "Rules of the form NAME=USER. The identity gets the rights of this stored user."
    ),
    field!(
        "name_prefix",
        "string",
        "external:",
        "Text that precedes the identity's name in the audit log and in traces."
    ),
    field!("login_timeout", "duration(10..5m)", "5s", "Time after which a login fails if the plugin has not answered."),
    field!("session_lifetime_max", "duration(1s..720h)", "24h", "Upper limit for the lifetime of a login's session."),
];

/// Returns the first `N` elements of `own` followed by [`FIELDS`].
#[doc(hidden)]
pub const fn append_fields<const N: usize>(own: &[kw_config_field]) -> [kw_config_field; N] {
    let mut all = [kw_config_field::ZERO; N];
    let mut at = 0;
    while at < N {
        all[at] = if at < own.len() { own[at] } else { FIELDS[at - own.len()] };
        at += 1;
    }
    all
}
