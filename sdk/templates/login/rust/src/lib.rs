// SPDX-License-Identifier: Apache-2.0
//! @NAME@: checks a name and a password. The host issues the session, and maps the groups to roles with the option
//! group_roles. A file of clear-text passwords stands in for a directory, so replace it before you deploy this:
//!
//! ```text
//! # name  password         groups
//! bob     password-of-bob  dev,ops
//! ```
//!
//! Each login reads the member's own copy of the file. The host does not ask again during a session, so a deleted user, an old
//! password or a removed group keeps its access until the session ends. Sessions therefore last one minute, after which
//! clients log in again. A longer lifetime means fewer logins and a slower revocation.
//!
//! Test it with `keywayctl plugin test target/release/lib@ID@.so --login bob:password-of-bob`.
use keyway::login::{Credentials, Identity, Login, Verdict};
use keyway::{Code, Error, Faults, Host, Options, Plugin, Result};
use std::time::Duration;

const SESSION_LIFETIME: Duration = Duration::from_secs(60);

struct Directory {
    file: String,
}

impl Plugin for Directory {
    /// Do not connect here: the member must start while the directory is down.
    fn start(_host: Host, options: &Options) -> Result<Directory> {
        Ok(Directory { file: options.text("file").into() })
    }

    fn check(options: &Options, faults: &mut Faults<'_>) {
        if let Err(error) = std::fs::read_to_string(options.text("file")) {
            faults.add("file", error.to_string());
        }
    }
}

/// Compares in constant time, so that timing does not reveal a password.
fn is_same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

impl Login for Directory {
    /// Runs on several threads of the host at once, and may block. Give network calls `given.timeout` as their limit.
    fn login(&self, given: &Credentials) -> Result<Verdict> {
        let text = std::fs::read_to_string(&self.file)
            .map_err(|error| Error::new(Code::Unavailable, format!("{}: {error}", self.file)))?;
        for line in text.trim_start_matches('\u{feff}').lines().filter(|line| !line.trim_start().starts_with('#')) {
            let mut words = line.split_whitespace();
            let password = match (words.next(), words.next()) {
                (Some(name), Some(password)) if name == given.name => password,
                _ => continue,
            };
            if !is_same(password.as_bytes(), given.password) {
                return Ok(Verdict::Refused("wrong password".into()));
            }
            let groups = words.take(1).flat_map(|list| list.split(',')).map(String::from).collect();
            return Ok(Verdict::Accepted(Identity {
                name: given.name.into(),
                groups,
                lifetime: Some(SESSION_LIFETIME),
            }));
        }
        Ok(Verdict::UnknownUser)
    }
}

// A plugin that provides `login` also gets the options that the host reads, such as group_roles and login_timeout.
keyway::plugin! {
    Directory,
    id: "@NAME@",
    stability: "alpha",
    provides: [login],
    needs: [],
    options: {
        /// File with a name, a password and optional groups on each line.
        file: "path",
    }
}
