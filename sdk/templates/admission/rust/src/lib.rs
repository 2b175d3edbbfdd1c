// SPDX-License-Identifier: Apache-2.0
//! @NAME@: an access policy. Only the members of a group or a role may read or change the keys under a prefix.
//!
//! The stored user root and the member's backups are exempt. A caller who may change users, roles or settings can gain
//! access, and this policy does not stop that. Each member enforces only its own plugins, so configure it on all of them.
use keyway::admission::{Admission, Answer, Query};
use keyway::{Host, Options, Plugin, Result};

struct Policy {
    prefix: String,
    group: String,
}

impl Plugin for Policy {
    fn start(_host: Host, options: &Options) -> Result<Policy> {
        Ok(Policy { prefix: options.text("prefix").into(), group: options.text("group").into() })
    }
}

impl Admission for Policy {
    // This must not block. To ask a service, copy what you need of the query, and move `answer` to another thread.
    fn authorize(&self, query: &Query, answer: Answer) {
        let Policy { prefix, group } = self;
        let is_member = query.groups().chain(query.roles()).any(|name| name == group.as_bytes());
        match query.accesses().find(|access| access.overlaps_prefix(prefix.as_bytes())) {
            Some(access) if !is_member => answer.deny(format!("only {group} may {} keys under {prefix}", access.verb)),
            _ => answer.allow(),
        }
    }
}

keyway::plugin! {
    Policy,
    id: "@NAME@",
    stability: "alpha",
    provides: [admission],
    needs: [],
    options: {
        /// The keys under this prefix are protected.
        prefix: "string" = "/secret/",
        /// The group or role that may use them.
        group: "string" = "security",
    }
}
