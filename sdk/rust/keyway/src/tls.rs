// SPDX-License-Identifier: Apache-2.0
//! The OpenSSL calls behind [`Connection`](crate::Connection). The system's libssl is loaded at run time, and only by a
//! server that serves TLS, so the crate has no dependencies. `keyway/server_tls.h` has the same logic for C and C++.
use crate::sys::{kw_slice, kw_tls, KW_TLS_REQUIRE_PEER_CERTIFICATE};
use crate::{bytes, Code, Error, Result};
use std::ffi::{c_void, CStr, CString};
use std::os::raw::{c_char, c_int, c_long, c_ulong};
use std::ptr::null_mut;
use std::sync::Arc;

type Object = *mut c_void;

extern "C" {
    fn dlopen(name: *const c_char, flags: c_int) -> Object;
    fn dlsym(library: Object, name: *const c_char) -> Object;
}
const RTLD_NOW: c_int = 2;

// These values are part of OpenSSL's ABI.
const ERROR_WANT_READ: c_int = 2;
const ERROR_WANT_WRITE: c_int = 3;
const CTRL_MODE: c_int = 33;
const CTRL_SET_SESS_CACHE_MODE: c_int = 44;
const CTRL_CHAIN_CERT: c_int = 89;
const CTRL_SET_MIN_PROTO_VERSION: c_int = 123;
const CTRL_SET_MAX_PROTO_VERSION: c_int = 124;
const CTRL_GET_MIN_PROTO_VERSION: c_int = 130;
const VERSION_1_2: c_long = 0x303;
const VERSION_1_3: c_long = 0x304;
const VERIFY_PEER: c_int = 1;
const VERIFY_FAIL_IF_NO_PEER_CERT: c_int = 2;
const V_FLAG_PARTIAL_CHAIN: c_ulong = 0x80000;
/// NO_AUTO_CHAIN and RELEASE_BUFFERS.
const MODES: c_long = 0x8 | 0x10;
/// IGNORE_UNEXPECTED_EOF, NO_TICKET, NO_COMPRESSION, CIPHER_SERVER_PREFERENCE and NO_RENEGOTIATION.
const OPTIONS: u64 = (1 << 7) | (1 << 14) | (1 << 17) | (1 << 22) | (1 << 30);
const CHAIN_LENGTH_MAX: c_int = 100;
/// With `ECDHE-ECDSA-` or `ECDHE-RSA-` before them, these are the TLS 1.2 ciphers of keyway/tls/default_ciphers.h.
const DEFAULT_ALGORITHMS: [&str; 5] =
    ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305", "AES128-SHA", "AES256-SHA"];

macro_rules! functions {
    ($($name:ident($($parameter:ty),*) $(-> $result:ty)?;)+) => {
        #[allow(non_snake_case)]
        pub(crate) struct OpenSsl {
            $($name: unsafe extern "C" fn($($parameter),*) $(-> $result)?,)+
        }
        impl OpenSsl {
            unsafe fn find_all(library: Object) -> Option<OpenSsl> {
                Some(OpenSsl {
                    // SAFETY: each type is that of OpenSSL's declaration.
                    $($name: unsafe { std::mem::transmute_copy(&find(library, stringify!($name))?) },)+
                })
            }
        }
    };
}
functions! {
    BIO_free(Object) -> c_int;
    BIO_new_mem_buf(*const u8, c_int) -> Object;
    ERR_clear_error();
    ERR_peek_last_error() -> c_ulong;
    ERR_reason_error_string(c_ulong) -> *const c_char;
    EVP_PKEY_free(Object);
    OPENSSL_cipher_name(*const c_char) -> *const c_char;
    OPENSSL_sk_num(Object) -> c_int;
    OPENSSL_sk_value(Object, c_int) -> Object;
    PEM_read_bio_PrivateKey(Object, Object, Object, *const u8) -> Object;
    PEM_read_bio_X509(Object, Object, Object, Object) -> Object;
    SSL_CIPHER_get_name(Object) -> *const c_char;
    SSL_CTX_ctrl(Object, c_int, c_long, Object) -> c_long;
    SSL_CTX_free(Object);
    SSL_CTX_get_cert_store(Object) -> Object;
    SSL_CTX_get_ciphers(Object) -> Object;
    SSL_CTX_new(Object) -> Object;
    SSL_CTX_set_cipher_list(Object, *const c_char) -> c_int;
    SSL_CTX_set_ciphersuites(Object, *const c_char) -> c_int;
    SSL_CTX_set_num_tickets(Object, usize) -> c_int;
    SSL_CTX_set_options(Object, u64) -> u64;
    SSL_CTX_set_verify(Object, c_int, Object);
    SSL_CTX_use_PrivateKey(Object, Object) -> c_int;
    SSL_CTX_use_certificate(Object, Object) -> c_int;
    SSL_accept(Object) -> c_int;
    SSL_free(Object);
    SSL_get1_peer_certificate(Object) -> Object;
    SSL_get_error(Object, c_int) -> c_int;
    SSL_get_peer_cert_chain(Object) -> Object;
    SSL_new(Object) -> Object;
    SSL_read(Object, *mut u8, c_int) -> c_int;
    SSL_set_fd(Object, c_int) -> c_int;
    SSL_shutdown(Object) -> c_int;
    SSL_write(Object, *const u8, c_int) -> c_int;
    TLS_server_method() -> Object;
    X509_STORE_add_cert(Object, Object) -> c_int;
    X509_STORE_set_flags(Object, c_ulong) -> c_int;
    X509_free(Object);
    i2d_X509(Object, *mut *mut u8) -> c_int;
}

unsafe fn find(library: Object, name: &str) -> Option<Object> {
    // SAFETY: the library is open, and the name is terminated.
    let function = unsafe { dlsym(library, format!("{name}\0").as_ptr().cast()) };
    if function.is_null() && name == "SSL_get1_peer_certificate" {
        // SAFETY: as above. This is its name in OpenSSL 1.1.1.
        return unsafe { find(library, "SSL_get_peer_certificate") };
    }
    (!function.is_null()).then_some(function)
}

impl OpenSsl {
    /// The library stays loaded until the process exits.
    pub(crate) fn load() -> Result<Arc<OpenSsl>> {
        let open = |name: &&str| {
            // SAFETY: the name is terminated, and the library is OpenSSL's.
            unsafe { OpenSsl::find_all(Some(dlopen(name.as_ptr().cast(), RTLD_NOW)).filter(|it| !it.is_null())?) }
        };
        let text = "cannot serve TLS: libssl.so.3 cannot be loaded. Install the system's OpenSSL package";
        let found = ["libssl.so.3\0", "libssl.so.4\0", "libssl.so.1.1\0"].iter().find_map(open);
        found.map(Arc::new).ok_or_else(|| Error::new(Code::FailedPrecondition, text))
    }

    /// Returns the reason for this thread's latest failure, and clears it.
    fn take_error(&self) -> Option<String> {
        // SAFETY: a reason is a static string.
        unsafe {
            let code = (self.ERR_peek_last_error)();
            (self.ERR_clear_error)();
            let reason = (code != 0).then(|| (self.ERR_reason_error_string)(code)).filter(|it| !it.is_null())?;
            Some(CStr::from_ptr(reason).to_string_lossy().into_owned())
        }
    }

    /// Returns OpenSSL's name for a cipher that is given by its IANA name, and otherwise `given`.
    fn translate_cipher(&self, given: &str) -> String {
        let translate = |suffix: &&str| {
            // SAFETY: the argument is terminated, and the result is a static string.
            let name =
                unsafe { CStr::from_ptr((self.OPENSSL_cipher_name)(format!("{given}{suffix}\0").as_ptr().cast())) };
            Some(name.to_string_lossy().into_owned()).filter(|name| name != "(NONE)")
        };
        // Go omits the suffix of two names.
        ["", "_SHA256"].iter().find_map(translate).unwrap_or_else(|| given.into())
    }
}

/// A server's `SSL_CTX`. The handshake verifies a client's chain against the roots. Revocations and allow lists are left
/// to the authenticators. Sessions are never resumed, because that would skip both checks.
pub(crate) struct Context {
    ssl: Arc<OpenSsl>,
    raw: Object,
    pub(crate) generation: u64,
}
// SAFETY: OpenSSL's objects may move between threads.
unsafe impl Send for Context {}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: each session holds a reference of its own.
        unsafe { (self.ssl.SSL_CTX_free)(self.raw) }
    }
}

impl Context {
    pub(crate) fn new(ssl: &Arc<OpenSsl>, material: &kw_tls) -> Result<Context> {
        // SAFETY: the method is a static object.
        let raw = unsafe { (ssl.SSL_CTX_new)((ssl.TLS_server_method)()) };
        let context = Context { ssl: ssl.clone(), raw, generation: material.generation };
        // SAFETY: the context exists, and the slices of the material live until it is released.
        let is_ok = !raw.is_null() && unsafe { context.configure(material) };
        let reason = ssl.take_error().unwrap_or_else(|| "no detail".into());
        let text = "cannot serve TLS: the system's OpenSSL rejects the member's TLS files or ciphers";
        is_ok.then_some(context).ok_or_else(|| Error::new(Code::InvalidArgument, format!("{text}: {reason}")))
    }

    unsafe fn configure(&self, material: &kw_tls) -> bool {
        let (ssl, raw) = (&*self.ssl, self.raw);
        let is_required = material.flags & KW_TLS_REQUIRE_PEER_CERTIFICATE != 0;
        // SAFETY: see new().
        unsafe {
            let version = if bytes(material.min_version) == b"1.3" { VERSION_1_3 } else { VERSION_1_2 };
            let system_version = (ssl.SSL_CTX_ctrl)(raw, CTRL_GET_MIN_PROTO_VERSION, 0, null_mut());
            (ssl.SSL_CTX_ctrl)(raw, CTRL_SET_MIN_PROTO_VERSION, version.max(system_version), null_mut());
            self.use_default_ciphers();
            (ssl.SSL_CTX_ctrl)(raw, CTRL_MODE, MODES, null_mut());
            (ssl.SSL_CTX_ctrl)(raw, CTRL_SET_SESS_CACHE_MODE, 0, null_mut());
            (ssl.SSL_CTX_set_options)(raw, OPTIONS);
            (ssl.SSL_CTX_set_num_tickets)(raw, 0);
            if is_required || material.roots.len != 0 {
                let store = (ssl.SSL_CTX_get_cert_store)(raw);
                (ssl.X509_STORE_set_flags)(store, V_FLAG_PARTIAL_CHAIN);
                let mode = VERIFY_PEER | if is_required { VERIFY_FAIL_IF_NO_PEER_CERT } else { 0 };
                (ssl.SSL_CTX_set_verify)(raw, mode, null_mut());
                if !self.add_certificates(material.roots, |_, root| (ssl.X509_STORE_add_cert)(store, root) == 1) {
                    return false;
                }
            }
            self.set_ciphers(&String::from_utf8_lossy(bytes(material.ciphers)))
                && self.add_certificates(material.chain, |index, certificate| match index {
                    0 => (ssl.SSL_CTX_use_certificate)(raw, certificate) == 1,
                    _ => (ssl.SSL_CTX_ctrl)(raw, CTRL_CHAIN_CERT, 1, certificate) == 1,
                })
                && self.use_key(material.key)
        }
    }

    /// Keeps only those of the system's TLS 1.2 ciphers that are enabled by default.
    fn use_default_ciphers(&self) {
        let ssl = &*self.ssl;
        let is_default = |name: &&str| {
            let algorithm = name.strip_prefix("ECDHE-ECDSA-").or_else(|| name.strip_prefix("ECDHE-RSA-"));
            matches!(algorithm, Some(algorithm) if DEFAULT_ALGORITHMS.contains(&algorithm))
        };
        // SAFETY: the context exists, the names of ciphers are static, and OpenSSL copies the list.
        unsafe {
            let allowed = (ssl.SSL_CTX_get_ciphers)(self.raw);
            let kept: Vec<&str> = (0..(ssl.OPENSSL_sk_num)(allowed))
                .map(|index| (ssl.SSL_CIPHER_get_name)((ssl.OPENSSL_sk_value)(allowed, index)))
                .filter_map(|name| CStr::from_ptr(name).to_str().ok())
                .filter(is_default)
                .collect();
            (ssl.SSL_CTX_set_cipher_list)(self.raw, CString::new(kept.join(":")).unwrap_or_default().as_ptr());
            (ssl.ERR_clear_error)();
        }
    }

    /// Returns whether `pem` has certificates, and `add` has accepted each.
    unsafe fn add_certificates(&self, pem: kw_slice, add: impl Fn(usize, Object) -> bool) -> bool {
        // SAFETY: see new(). `add` takes a reference of its own.
        unsafe {
            let bio = (self.ssl.BIO_new_mem_buf)(pem.ptr, pem.len as c_int);
            let (mut count, mut is_ok) = (0, !bio.is_null());
            while is_ok {
                let certificate = (self.ssl.PEM_read_bio_X509)(bio, null_mut(), null_mut(), null_mut());
                if certificate.is_null() {
                    break;
                }
                is_ok = add(count, certificate);
                (self.ssl.X509_free)(certificate);
                count += 1;
            }
            (self.ssl.BIO_free)(bio);
            is_ok && count != 0
        }
    }

    unsafe fn use_key(&self, pem: kw_slice) -> bool {
        // SAFETY: see new(). The empty password keeps OpenSSL from prompting on a terminal.
        unsafe {
            let bio = (self.ssl.BIO_new_mem_buf)(pem.ptr, pem.len as c_int);
            if bio.is_null() {
                return false;
            }
            let key = (self.ssl.PEM_read_bio_PrivateKey)(bio, null_mut(), null_mut(), [0].as_ptr());
            let is_ok = !key.is_null() && (self.ssl.SSL_CTX_use_PrivateKey)(self.raw, key) == 1;
            (self.ssl.EVP_PKEY_free)(key);
            (self.ssl.BIO_free)(bio);
            is_ok
        }
    }

    /// `list` mixes ciphers of TLS 1.2 with suites of TLS 1.3. A group without a name keeps its default.
    fn set_ciphers(&self, list: &str) -> bool {
        const WITHOUT_1_3: &str = "!TLSv1.3";
        if list.split(':').any(|name| name == WITHOUT_1_3) {
            // SAFETY: the context exists.
            unsafe { (self.ssl.SSL_CTX_ctrl)(self.raw, CTRL_SET_MAX_PROTO_VERSION, VERSION_1_2, null_mut()) };
        }
        let names = list.split(':').filter(|name| !name.is_empty() && *name != WITHOUT_1_3);
        let (suites, ciphers): (Vec<String>, Vec<String>) =
            names.map(|name| self.ssl.translate_cipher(name)).partition(|name| name.starts_with("TLS_"));
        [(suites, self.ssl.SSL_CTX_set_ciphersuites), (ciphers, self.ssl.SSL_CTX_set_cipher_list)].iter().all(
            // SAFETY: the context exists, and OpenSSL copies the text.
            |(names, set)| unsafe {
                names.is_empty() || set(self.raw, CString::new(names.join(":")).unwrap_or_default().as_ptr()) == 1
            },
        )
    }

    /// `socket` must be non-blocking, and outlive the session.
    pub(crate) fn new_session(&self, socket: c_int) -> Option<TlsSession> {
        // SAFETY: the context exists.
        let session = TlsSession { ssl: self.ssl.clone(), raw: unsafe { (self.ssl.SSL_new)(self.raw) } };
        // SAFETY: the session exists.
        (!session.raw.is_null() && unsafe { (self.ssl.SSL_set_fd)(session.raw, socket) } == 1).then_some(session)
    }
}

/// Why a call of [`TlsSession`] has done nothing.
pub(crate) enum Stall {
    WantsRead,
    WantsWrite,
    /// The connection has ended, with OpenSSL's reason if it has one.
    Ended(Option<String>),
}

/// The `SSL` of one connection.
pub(crate) struct TlsSession {
    ssl: Arc<OpenSsl>,
    raw: Object,
}
// SAFETY: OpenSSL's objects may move between threads.
unsafe impl Send for TlsSession {}

impl Drop for TlsSession {
    fn drop(&mut self) {
        // SAFETY: it accepts NULL, and does not close the socket.
        unsafe { (self.ssl.SSL_free)(self.raw) }
    }
}

impl TlsSession {
    fn call(&mut self, function: impl FnOnce(&OpenSsl, Object) -> c_int) -> std::result::Result<usize, Stall> {
        // SAFETY: it only changes this thread's queue of errors.
        unsafe { (self.ssl.ERR_clear_error)() };
        let result = function(&self.ssl, self.raw);
        if result > 0 {
            return Ok(result as usize);
        }
        // SAFETY: the session exists.
        Err(match unsafe { (self.ssl.SSL_get_error)(self.raw, result) } {
            ERROR_WANT_READ => Stall::WantsRead,
            ERROR_WANT_WRITE => Stall::WantsWrite,
            _ => Stall::Ended(self.ssl.take_error()),
        })
    }

    pub(crate) fn accept(&mut self) -> std::result::Result<usize, Stall> {
        // SAFETY: the session exists.
        self.call(|ssl, raw| unsafe { (ssl.SSL_accept)(raw) })
    }

    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> std::result::Result<usize, Stall> {
        // SAFETY: the session exists, and the length is the buffer's.
        self.call(|ssl, raw| unsafe { (ssl.SSL_read)(raw, buffer.as_mut_ptr(), buffer.len() as c_int) })
    }

    /// Writes all of `buffer`. After a stall, it must be called again with the same buffer.
    pub(crate) fn write(&mut self, buffer: &[u8]) -> std::result::Result<usize, Stall> {
        // SAFETY: as in read().
        self.call(|ssl, raw| unsafe { (ssl.SSL_write)(raw, buffer.as_ptr(), buffer.len() as c_int) })
    }

    pub(crate) fn shut_down(&mut self) {
        // SAFETY: the session exists.
        unsafe { (self.ssl.SSL_shutdown)(self.raw) };
    }

    /// Returns the client's certificate and the rest of its chain in DER, if it has sent one.
    pub(crate) fn read_certificates(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let ssl = &*self.ssl;
        // SAFETY: the session owns the chain. i2d_X509() writes as many bytes as it has announced.
        unsafe {
            let encode = |certificate| {
                let mut der = vec![0; (ssl.i2d_X509)(certificate, null_mut()).max(0) as usize];
                if !der.is_empty() {
                    (ssl.i2d_X509)(certificate, &mut der.as_mut_ptr());
                }
                der
            };
            let leaf = Some((ssl.SSL_get1_peer_certificate)(self.raw)).filter(|it| !it.is_null())?;
            let der = encode(leaf);
            (ssl.X509_free)(leaf);
            let chain = (ssl.SSL_get_peer_cert_chain)(self.raw);
            let length = (ssl.OPENSSL_sk_num)(chain).min(CHAIN_LENGTH_MAX);
            Some((der, (0..length).flat_map(|i| encode((ssl.OPENSSL_sk_value)(chain, i))).collect()))
        }
    }
}
