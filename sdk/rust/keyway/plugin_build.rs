// SPDX-License-Identifier: Apache-2.0
//! The build script of a plugin. Its build ID matches a crash trace or a profile with the library's symbols.

pub fn main() {
    println!("cargo:rustc-cdylib-link-arg=-Wl,--build-id");
}
