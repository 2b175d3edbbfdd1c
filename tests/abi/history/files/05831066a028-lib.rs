// SPDX-License-Identifier: Apache-2.0
//! auth-api-keys: a client shows an API key, and is the user whose key that is. See README.md.
mod sha256;

use keyway::authenticator::{Authenticator, Evidence, Principal, Question};
use keyway::host::{Counter, Gauge, Log};
use keyway::sys::KW_EVIDENCE_TOKEN;
use keyway::{Code, Error, Faults, Host, Options, Plugin, Result, Worker};
use std::collections::HashMap;
use std::sync::{Arc, RwLock};

/// Users by the hashes of their keys.
type Keys = HashMap<[u8; 32], String>;

struct ApiKeys {
    file: Arc<KeyFile>,
    poll_interval: std::time::Duration,
    refused: Counter,
    _reader: Worker, // Ends with the plugin.
}

struct KeyFile {
    path: String,
    text: RwLock<String>, // As it was read last.
    keys: RwLock<Keys>,
    log: Log,
    count: Gauge,
}

/// A line is the SHA-256 of a key in hexadecimal digits, the user's name, and a "#" before what is for people.
fn parse(path: &str, text: &str) -> std::result::Result<Keys, String> {
    let mut keys = Keys::new();
    for (index, line) in text.lines().enumerate() {
        let words: Vec<&str> = line.split('#').next().unwrap_or("").split_whitespace().collect();
        let (hash, user) = match words[..] {
            [] => continue,
            [hash, user] => (hash, user),
            _ => return Err(format!("{path}:{}: not a hash and a user", index + 1)),
        };
        let hash = sha256::from_hex(hash).ok_or_else(|| {
            format!(
                "{path}:{}: the first word is no SHA-256 of 64 hexadecimal digits: printf %s KEY | sha256sum",
                index + 1
            )
        })?;
        if let Some(other) = keys.insert(hash, user.into()) {
            return Err(format!("{path}:{}: this key is that of {other}, too", index + 1));
        }
    }
    Ok(keys)
}

fn read(path: &str) -> std::result::Result<(String, Keys), String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    let keys = parse(path, &text)?;
    Ok((text, keys))
}

impl KeyFile {
    /// Takes the file over if it has changed. One that cannot be used changes nothing, and is told of once.
    fn look(&self, last_fault: &mut String) {
        let fault = match read(&self.path) {
            Ok((text, _)) if text == *self.text.read().unwrap() => String::new(),
            Ok((text, keys)) => {
                self.log.info("api_keys_loaded", &[("file", &self.path), ("keys", &keys.len())]);
                self.count.set(keys.len() as u64);
                *self.text.write().unwrap() = text;
                *self.keys.write().unwrap() = keys;
                String::new()
            }
            Err(fault) => fault,
        };
        if !fault.is_empty() && fault != *last_fault {
            self.log.error("api_keys_rejected", &[("error", &fault), ("effect", &"the keys before it stay")]);
        }
        *last_fault = fault;
    }
}

impl Plugin for ApiKeys {
    fn check(options: &Options, faults: &mut Faults) {
        if let Err(fault) = read(options.text("file")) {
            faults.add("file", fault);
        }
    }

    fn start(host: Host, options: &Options) -> Result<ApiKeys> {
        let path = options.text("file");
        let (text, keys) = read(path).map_err(|fault| Error::new(Code::InvalidArgument, format!("file: {fault}")))?;
        let count = host.gauge("auth_api_keys", "API keys that are known.", &[]);
        count.set(keys.len() as u64);
        let file = Arc::new(KeyFile {
            path: path.into(),
            text: RwLock::new(text),
            keys: RwLock::new(keys),
            log: host.log(),
            count,
        });
        let (read_again, mut last_fault) = (file.clone(), String::new());
        let poll_interval = options.duration("poll_interval");
        Ok(ApiKeys {
            file,
            poll_interval,
            refused: host.counter("auth_api_keys_refused_total", "API keys that are nobody's.", &[]),
            _reader: Worker::every("api-keys", poll_interval, move || read_again.look(&mut last_fault))?,
        })
    }
}

impl Authenticator for ApiKeys {
    const KNOWS: u32 = 1 << KW_EVIDENCE_TOKEN;

    fn authenticate(&self, question: Question) {
        // Only hashes are compared: how long that takes tells nothing of a key.
        let hash = match question.evidence() {
            Evidence::Token { token, .. } => sha256::hash(token),
            _ => return question.answer(Err(Error::new(Code::InvalidArgument, "only API keys are known here"))),
        };
        let user = self.file.keys.read().unwrap().get(&hash).cloned();
        question.answer(match user {
            // A connection may keep the answer until the file is looked at again.
            Some(name) => Ok(Principal { name, shown_at: 0, holds: self.poll_interval }),
            None => {
                self.refused.add(1);
                Err(Error::new(Code::Unauthenticated, "other: no such API key"))
            }
        });
    }
}

keyway::plugin! {
    ApiKeys,
    id: "auth-api-keys",
    stability: "beta",
    provides: [authenticator],
    needs: [log, metrics],
    options: {
        /// The hashes of the keys: a line each, with the user behind it.
        file: "path",
        /// How often the file is looked at. A removed key ends after twice that time at the latest.
        poll_interval: "duration(10..3600000)" = "1s",
    }
}
