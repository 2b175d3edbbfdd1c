// SPDX-License-Identifier: Apache-2.0
//! The options of a plugin, as configured or by default. The host has checked them against the types in [`plugin!`].
//!
//! [`plugin!`]: crate::plugin!
use crate::sys::*;
use std::ffi::{CStr, CString};
use std::time::Duration;

/// What stands in the plugin's section of the configuration. An option that is not in `plugin!` is a mistake of the
/// plugin's author: asking for it panics, which the host reports by name.
#[derive(Default)]
pub struct Options(Vec<(String, String)>);

impl Options {
    pub(crate) unsafe fn read(items: &[kw_config_item]) -> Options {
        let pair = |item: &kw_config_item| {
            // SAFETY: the host's items live during the call.
            let (key, value) = unsafe { (CStr::from_ptr(item.key), crate::bytes(item.value)) };
            (key.to_string_lossy().into_owned(), String::from_utf8_lossy(value).into_owned())
        };
        Options(items.iter().map(pair).collect())
    }

    /// An option of the types "string", "secret", "path" and "enum(...)".
    ///
    /// A path with an empty default (`group_file: "path" = ""`) is optional. Its text is empty unless the user sets it.
    pub fn text(&self, key: &str) -> &str {
        let found = self.0.iter().find(|(name, _)| name == key);
        found.map_or_else(|| panic!("the plugin has no option `{key}`: add it to plugin!"), |(_, value)| value)
    }

    /// One of the types "int(...)" and "bytes(...)".
    pub fn number(&self, key: &str) -> i64 {
        let text = self.text(key);
        text.parse().unwrap_or_else(|_| panic!("the option `{key}` is {text:?}: its type in plugin! is not numeric"))
    }

    /// One of the type "duration(...)".
    pub fn duration(&self, key: &str) -> Duration {
        Duration::from_millis(self.number(key).max(0) as u64)
    }

    /// One of the type "bool".
    pub fn flag(&self, key: &str) -> bool {
        self.text(key) == "true"
    }

    /// The elements of one of the type "strings".
    pub fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }
}

/// Takes what is wrong with the options.
pub struct Faults<'a> {
    pub(crate) items: &'a [kw_config_item],
    pub(crate) raw: &'a kw_faults,
}

impl Faults<'_> {
    /// `text` says what is wrong with which value, and how to mend it. The host adds the place in the file.
    pub fn add(&mut self, key: &str, text: impl Into<Vec<u8>>) {
        let text = CString::new(text).unwrap_or_default();
        // SAFETY: all of it lives during the call.
        unsafe {
            let item = self.items.iter().find(|item| CStr::from_ptr(item.key).to_bytes() == key.as_bytes());
            let item = item.map_or(std::ptr::null(), |item| item as *const kw_config_item);
            (self.raw.add.expect("the host takes faults"))(self.raw.this, item, text.as_ptr());
        }
    }
}
