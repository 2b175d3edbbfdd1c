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
//! This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
//! role`). `keyway::authenticator` describes the other kinds of evidence: certificates and passwords.
use keyway::authenticator::{Authenticator, Evidence, ExternalIdentity, Principal, Question};
use keyway::sys::{KW_AUTH_CHAINS, KW_AUTH_EXTERNAL, KW_EVIDENCE_TOKEN};
use keyway::{Code, Error, Host, Options, Plugin, Result};
use std::time::Duration;

/// How long the host may cache a result.
const HOLDS: Duration = Duration::from_secs(60);

/// Each token with its user and groups.
struct Tokens(Vec<(String, String, Vec<String>)>);

impl Plugin for Tokens {
    fn start(_host: Host, options: &Options) -> Result<Tokens> {
        let file = options.text("file");
        let text = std::fs::read_to_string(file)
            .map_err(|error| Error::new(Code::InvalidArgument, format!("file: {file}: {error}")))?;
        let mut tokens = Vec::new();
        for (number, line) in text.lines().enumerate() {
            let words: Vec<&str> = line.split('#').next().unwrap_or("").split_whitespace().collect();
            match words[..] {
                [] => {}
                [token, user] => tokens.push((token.into(), user.into(), Vec::new())),
                [token, user, groups] => {
                    tokens.push((token.into(), user.into(), groups.split(',').map(String::from).collect()))
                }
                _ => {
                    let text = format!("file: {file}:{}: expected TOKEN USER [GROUP,...]", number + 1);
                    return Err(Error::new(Code::InvalidArgument, text));
                }
            }
        }
        Ok(Tokens(tokens))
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
        match self.0.iter().filter(|(token, ..)| is_same(token.as_bytes(), shown)).last().cloned() {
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
    needs: [],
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
