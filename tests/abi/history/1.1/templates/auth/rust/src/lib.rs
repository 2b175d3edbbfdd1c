// SPDX-License-Identifier: Apache-2.0
//! @NAME@: authenticates clients by token instead of password. A file maps each token to a user:
//!
//!     # token        user
//!     9f2c61d0b7e4   alice
//!
//! This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
//! role`). `keyway::authenticator` describes the other kinds of evidence: certificates and passwords.
use keyway::authenticator::{Authenticator, Evidence, Principal, Question};
use keyway::sys::KW_EVIDENCE_TOKEN;
use keyway::{Code, Error, Host, Options, Plugin, Result};
use std::time::Duration;

/// How long the host may cache a result.
const HOLDS: Duration = Duration::from_secs(60);

struct Tokens(Vec<(String, String)>);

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
                [token, user] => tokens.push((token.into(), user.into())),
                _ => {
                    let text = format!("file: {file}:{}: expected TOKEN USER", number + 1);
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
    const KNOWS: u32 = 1 << KW_EVIDENCE_TOKEN;

    fn authenticate(&self, question: Question) {
        let shown = match question.evidence() {
            Evidence::Token { token, .. } => token,
            _ => &[],
        };
        let user = self.0.iter().filter(|(token, _)| is_same(token.as_bytes(), shown)).last();
        let who = match user {
            Some((_, user)) => Ok(Principal { name: user.clone(), shown_at: 0, holds: HOLDS }),
            None => Err(Error::new(Code::Unauthenticated, "other: unknown token")),
        };
        question.answer(who);
    }
}

keyway::plugin! {
    Tokens,
    id: "@NAME@",
    stability: "alpha",
    provides: [authenticator],
    needs: [],
    options: {
        /// File with one token and its user on each line.
        file: "path",
    }
}
