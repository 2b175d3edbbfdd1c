// SPDX-License-Identifier: Apache-2.0
//! @NAME@: authenticates clients by token instead of password. A file maps each token to a user:
//!
//!     # token        user    groups
//!     9f2c61d0b7e4   alice
//!     51e8a07c33d9   bob     dev,ops
//!
//! A line with groups names an external identity, which needs no stored user. The option group_roles maps its groups
//! to roles. A token that is not in the file goes to the node's next authenticator.
//!
//! The plugin follows the file without a restart. A deleted token stops working within two seconds, also on open
//! connections. A missing file has no tokens, and a malformed line is logged and skipped. Either one stops the next start,
//! so correct it at once. Each member reads its own file, so
//! change it on all of them. Tokens never expire, and cross the network in clear text unless the client port has TLS.
//!
//! This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
//! role`). `keyway::authenticator` describes the other kinds of evidence: certificates and passwords.
use keyway::authenticator::{Authenticator, Evidence, ExternalIdentity, Principal, Question};
use keyway::sys::{KW_AUTH_CHAINS, KW_AUTH_EXTERNAL, KW_EVIDENCE_TOKEN};
use keyway::{Code, Error, Faults, Host, Options, Plugin, Result, Worker};
use std::sync::{Arc, RwLock};
use std::time::Duration;

/// How long a connection may cache a result.
const HOLDS: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A token with its user and groups.
type Token = (String, String, Vec<String>);
/// The text of the file, or why it cannot be read.
type Contents = std::result::Result<String, String>;

struct Tokens {
    list: Arc<RwLock<Vec<Token>>>,
    _follower: Worker, // It has its own thread, because authenticate() must not wait for the disk.
}

fn read_file(path: &str) -> Contents {
    match std::fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the valid lines, and the first fault.
fn parse_tokens(contents: &Contents) -> (Vec<Token>, Option<String>) {
    let (mut tokens, mut fault) = (Vec::new(), contents.clone().err());
    let text = contents.as_deref().unwrap_or("").trim_start_matches('\u{feff}'); // Some editors write this mark.
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or("");
        let is_utf8 = !line.contains(['\0', char::REPLACEMENT_CHARACTER]);
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [token, user] if is_utf8 => tokens.push((token.into(), user.into(), Vec::new())),
            [token, user, groups] if is_utf8 => {
                tokens.push((token.into(), user.into(), groups.split(',').map(String::from).collect()))
            }
            _ => {
                fault = fault.or_else(|| Some(format!("line {}: expected TOKEN USER [GROUP,...] in UTF-8", index + 1)))
            }
        }
    }
    (tokens, fault)
}

impl Plugin for Tokens {
    fn check(options: &Options, faults: &mut Faults<'_>) {
        if let (_, Some(fault)) = parse_tokens(&read_file(options.text("file"))) {
            faults.add("file", fault);
        }
    }

    fn start(host: Host, options: &Options) -> Result<Tokens> {
        let path = options.text("file").to_owned();
        let mut seen = read_file(&path);
        let list = match parse_tokens(&seen) {
            (tokens, None) => Arc::new(RwLock::new(tokens)),
            (_, Some(fault)) => return Err(Error::new(Code::InvalidArgument, format!("{path}: {fault}"))),
        };
        let (shared, log, mut is_loaded) = (list.clone(), host.log(), true);
        let follow_file = move || {
            let contents = read_file(&path);
            // The file may still be being written, so a change counts only when two reads agree.
            if contents != seen {
                (seen, is_loaded) = (contents, false);
            } else if !std::mem::replace(&mut is_loaded, true) {
                let (tokens, fault) = parse_tokens(&seen);
                let count = tokens.len();
                *shared.write().unwrap() = tokens;
                if let Some(fault) = fault {
                    log.error("token_file_invalid", &[("file", &path), ("error", &fault)]);
                }
                log.info("token_file_loaded", &[("file", &path), ("tokens", &count)]);
            }
        };
        Ok(Tokens { list, _follower: Worker::every("token-file", POLL_INTERVAL, follow_file)? })
    }
}

/// Compares in constant time, so that timing does not reveal a token.
fn is_same(token: &[u8], shown: &[u8]) -> bool {
    token.len() == shown.len() && token.iter().zip(shown).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

impl Authenticator for Tokens {
    const KNOWS: u32 = 1 << KW_EVIDENCE_TOKEN | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL;

    fn authenticate(&self, question: Question) {
        let shown = match question.evidence() {
            Evidence::Token { token, .. } => token,
            _ => &[],
        };
        let found = self.list.read().unwrap().iter().filter(|each| is_same(each.0.as_bytes(), shown)).last().cloned();
        match found {
            None => question.pass("other: the token is not in the token file"),
            Some((_, name, groups)) if groups.is_empty() => {
                question.answer(Ok(Principal { name, shown_at: 0, holds: HOLDS }))
            }
            Some((_, name, groups)) => {
                question.answer_external(ExternalIdentity { name, groups, holds: HOLDS, ..Default::default() })
            }
        }
    }
}

keyway::plugin! {
    Tokens,
    id: "@NAME@",
    stability: "alpha",
    provides: [authenticator],
    needs: [log],
    options: {
        /// File with one token, its user and optional groups on each line.
        file: "path",
        /// Rules of the form GROUP=ROLE. Members of the group get the role.
        group_roles: "strings" = "[]",
        /// Rules of the form NAME=ROLE. The identity with this name gets the role.
        name_roles: "strings" = "[]",
        /// Rules of the form NAME=USER. The identity gets the rights of this stored user.
        name_users: "strings" = "[]",
        /// Text that precedes the identity's name in the audit log and in traces.
        name_prefix: "string" = "external:",
    }
}
