// SPDX-License-Identifier: Apache-2.0
//! The node's metrics in somebody's format, for `/metrics`.
use crate::error::guard;
use crate::plugin::running;
use crate::sys::*;
use crate::{array, bytes, Plugin, Result};
use std::cell::Cell;
use std::ffi::{c_void, CStr};
use std::io;
use std::marker::PhantomData;
use std::os::raw::c_char;

#[doc(hidden)]
pub const ID: &str = KW_OBSERVER;

/// Renders metrics.
pub trait Observer: Plugin {
    /// The media type of the text, for who serves it.
    const CONTENT_TYPE: &'static str = "text/plain; charset=utf-8";

    /// `[any]` Writes the text form of all samples. Those of one name come together.
    fn render(&self, samples: &[Sample], out: &mut dyn io::Write) -> Result<()>;
}

/// One metric with one set of labels.
#[repr(transparent)]
pub struct Sample(kw_sample);

/// What a sample has.
#[allow(missing_docs)]
pub enum Value<'a> {
    Counter(f64),
    Gauge(f64),
    /// Upper bounds in ascending order, and the counts between them, one more than bounds, not cumulative.
    Histogram {
        bounds: &'a [f64],
        counts: &'a [u64],
        sum: f64,
    },
}

unsafe fn text<'a>(text: *const c_char) -> &'a str {
    if text.is_null() {
        return "";
    }
    // SAFETY: a text of the host.
    unsafe { CStr::from_ptr(text) }.to_str().unwrap_or("")
}

impl Sample {
    /// As Prometheus has it: `keyway_raft_term`.
    pub fn name(&self) -> &str {
        // SAFETY: all of a sample lives as long as it; this holds for all functions here.
        unsafe { text(self.0.name) }
    }
    /// For people.
    pub fn help(&self) -> &str {
        // SAFETY: as above.
        unsafe { text(self.0.help) }
    }
    /// Names and values.
    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        // SAFETY: as above.
        let fields = unsafe { array(self.0.labels, self.0.label_count) };
        fields.iter().map(|field| unsafe { (text(field.key), std::str::from_utf8(bytes(field.value)).unwrap_or("")) })
    }
    /// Its value now.
    pub fn value(&self) -> Value<'_> {
        match self.0.kind {
            KW_METRIC_COUNTER => Value::Counter(self.0.value),
            KW_METRIC_GAUGE => Value::Gauge(self.0.value),
            // SAFETY: as above.
            _ => unsafe {
                Value::Histogram {
                    bounds: array(self.0.bounds, self.0.bound_count),
                    counts: array(self.0.buckets, self.0.bound_count + 1),
                    sum: self.0.sum,
                }
            },
        }
    }
}

/// The host's sink of bytes, and the code with which it has ended the writing.
struct Writer<'a>(*mut kw_writer, &'a Cell<i32>);

impl io::Write for Writer<'_> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        // SAFETY: it lives during the call.
        let code = unsafe { ((*self.0).write.expect("a writer writes"))((*self.0).this, crate::slice(text)) };
        if code == KW_OK {
            return Ok(text.len());
        }
        self.1.set(code);
        Err(io::Error::new(io::ErrorKind::Other, format!("the reader has ended it: code {code}")))
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Thunks<P>(PhantomData<P>);

impl<P: Observer> Thunks<P> {
    const TABLE: &'static kw_observer = &kw_observer {
        size: std::mem::size_of::<kw_observer>() as u32,
        render: Some(Self::render),
        content_type: Self::CONTENT_TYPE.as_ptr().cast(),
        ..kw_observer::ZERO
    };
    const CONTENT_TYPE: &'static [u8; 128] = &crate::join(&[P::CONTENT_TYPE]); // With a NUL.

    unsafe extern "C" fn render(
        plugin: *mut kw_plugin,
        samples: *const kw_sample,
        sample_count: usize,
        writer: *mut kw_writer,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call.
        unsafe {
            let samples = array(samples.cast::<Sample>(), sample_count);
            let ended = Cell::new(KW_OK);
            let code = guard(error, || {
                // In few pieces, whatever the plugin writes at a time.
                let mut out = io::BufWriter::with_capacity(1 << 16, Writer(writer, &ended));
                running::<P>(plugin)?.render(samples, &mut out)?;
                Ok(io::Write::flush(&mut out)?)
            });
            if ended.get() == KW_OK {
                code
            } else {
                ended.get()
            }
        }
    }
}

#[doc(hidden)]
pub fn table<P: Observer>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_observer).cast()
}
