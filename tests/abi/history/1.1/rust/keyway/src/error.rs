// SPDX-License-Identifier: Apache-2.0
//! Errors, panics, and the end of calls that take longer.
use crate::sys::*;
use std::any::Any;
use std::cell::RefCell;
use std::os::raw::c_char;
use std::panic::{catch_unwind, AssertUnwindSafe};

/// What kind of failure it is: the numbers of gRPC.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum Code {
    Cancelled = KW_CANCELLED,
    Unknown = KW_UNKNOWN,
    InvalidArgument = KW_INVALID_ARGUMENT,
    DeadlineExceeded = KW_DEADLINE_EXCEEDED,
    NotFound = KW_NOT_FOUND,
    AlreadyExists = KW_ALREADY_EXISTS,
    PermissionDenied = KW_PERMISSION_DENIED,
    ResourceExhausted = KW_RESOURCE_EXHAUSTED,
    FailedPrecondition = KW_FAILED_PRECONDITION,
    Aborted = KW_ABORTED,
    OutOfRange = KW_OUT_OF_RANGE,
    Unimplemented = KW_UNIMPLEMENTED,
    Internal = KW_INTERNAL,
    Unavailable = KW_UNAVAILABLE,
    DataLoss = KW_DATA_LOSS,
    Unauthenticated = KW_UNAUTHENTICATED,
}

impl Code {
    const ALL: [Code; 16] = [
        Code::Cancelled,
        Code::Unknown,
        Code::InvalidArgument,
        Code::DeadlineExceeded,
        Code::NotFound,
        Code::AlreadyExists,
        Code::PermissionDenied,
        Code::ResourceExhausted,
        Code::FailedPrecondition,
        Code::Aborted,
        Code::OutOfRange,
        Code::Unimplemented,
        Code::Internal,
        Code::Unavailable,
        Code::DataLoss,
        Code::Unauthenticated,
    ];
    fn of(number: i32) -> Code {
        Code::ALL.iter().copied().find(|code| *code as i32 == number).unwrap_or(Code::Unknown)
    }
}

/// A failure. Its text is read by people: which thing, which number, how to mend it. The host keeps 239 bytes of it.
#[derive(Clone, Debug)]
pub struct Error {
    /// Its kind.
    pub code: Code,
    /// The exact reason, a `KW_DETAIL_` of [`crate::sys`]; 0: none.
    pub detail: u32,
    /// For people.
    pub text: String,
}

/// What most functions of a plugin give.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// One without a detail.
    pub fn new(code: Code, text: impl Into<String>) -> Error {
        Error { code, detail: 0, text: text.into() }
    }

    /// What the host has filled in. For a detail without a text: that of etcd.
    pub(crate) unsafe fn read(code: i32, error: *const kw_error) -> Error {
        // SAFETY: the host's error lives during the call.
        let error = unsafe { error.as_ref() }.unwrap_or(&kw_error::ZERO);
        let text: Vec<u8> = error.text.iter().map(|c| *c as u8).take_while(|c| *c != 0).collect();
        let mut text = String::from_utf8_lossy(&text).into_owned();
        if text.is_empty() {
            let known = ETCD_ERRORS.iter().find(|(detail, ..)| *detail == error.detail);
            text = known.map_or_else(|| format!("{:?}", Code::of(code)), |(_, _, text)| text.to_string());
        }
        Error { code: Code::of(code), detail: error.detail, text }
    }

    fn write(&self, out: &mut kw_error) {
        out.code = self.code as i32;
        out.detail = self.detail;
        let mut end = self.text.len().min(out.text.len() - 1);
        while !self.text.is_char_boundary(end) {
            end -= 1;
        }
        for (to, from) in out.text.iter_mut().zip(self.text.as_bytes()[..end].iter().chain(&[0])) {
            *to = *from as c_char;
        }
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:?}: {}", self.code, self.text)
    }
}
impl std::error::Error for Error {}

/// A full disk is `ResourceExhausted` and a failing one `DataLoss`, as the host expects it. Say of which file it was with `map_err`.
impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        use std::io::ErrorKind;
        let code = match error.kind() {
            _ if error.raw_os_error() == Some(5) => Code::DataLoss, // EIO
            // ENOMEM, EFBIG, ENOSPC, EDQUOT
            _ if matches!(error.raw_os_error(), Some(12 | 27 | 28 | 122)) => Code::ResourceExhausted,
            ErrorKind::NotFound => Code::NotFound,
            ErrorKind::PermissionDenied => Code::PermissionDenied,
            ErrorKind::AlreadyExists => Code::AlreadyExists,
            _ => Code::Unavailable,
        };
        Error::new(code, error.to_string())
    }
}

thread_local! {
    /// Where the last panic of this thread was, which only the hook is told.
    static PANIC_PLACE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Once, before anything can panic. A library of Rust has a hook of its own: that of others is not touched.
pub(crate) fn remember_places_of_panics() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let place = panic.location().map(|at| format!(" at {}:{}", at.file(), at.line())).unwrap_or_default();
            let _ = PANIC_PLACE.try_with(|last| last.replace(place));
            before(panic);
        }));
    });
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = match (panic.downcast_ref::<&str>(), panic.downcast_ref::<String>()) {
        (Some(text), _) => text,
        (_, Some(text)) => text.as_str(),
        _ => "without a text",
    };
    format!("panicked{}: {text}", PANIC_PLACE.try_with(|last| last.borrow().clone()).unwrap_or_default())
}

/// Runs what a plugin's author wrote. No panic gets out.
pub(crate) fn catch<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(result) => result,
        Err(panic) => Err(Error::new(Code::Internal, panic_text(&*panic))),
    }
}

/// That, and its outcome as the ABI has it.
pub(crate) unsafe fn guard(error: *mut kw_error, body: impl FnOnce() -> Result<()>) -> i32 {
    let failure = match catch(body) {
        Ok(()) => return KW_OK,
        Err(failure) => failure,
    };
    // SAFETY: the host's error lives during the call.
    if let Some(error) = unsafe { error.as_mut() } {
        failure.write(error);
    }
    failure.code as i32
}

/// The end of a call that may take longer than the function that began it. It can go to another thread, and ends the
/// call when it is dropped at the latest. What came with it lives until then.
pub struct Completion(*mut kw_completion);
// SAFETY: done() may be called on any thread.
unsafe impl Send for Completion {}

impl Completion {
    pub(crate) fn new(raw: *mut kw_completion) -> Completion {
        Completion(raw)
    }

    /// Ends the call.
    pub fn end(self, result: Result<()>) {
        self.fire(result);
        std::mem::forget(self);
    }

    fn fire(&self, result: Result<()>) {
        // SAFETY: the host keeps it until done() returns, which is called once: end() forgets, drop() is the last.
        unsafe {
            let done = (*self.0).done.expect("a completion has a function");
            match result {
                Ok(()) => done(self.0, KW_OK, std::ptr::null()),
                Err(failure) => {
                    let mut error = kw_error { size: std::mem::size_of::<kw_error>() as u32, ..kw_error::ZERO };
                    failure.write(&mut error);
                    done(self.0, error.code, &error);
                }
            }
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        let why = if std::thread::panicking() { "panicked: see the node's output" } else { "the call was dropped" };
        self.fire(Err(Error::new(Code::Internal, why)));
    }
}
