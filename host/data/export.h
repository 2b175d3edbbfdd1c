// SPDX-License-Identifier: Apache-2.0
//
// keywayd --export, which `keywayctl export --data-dir` runs on a copy of a member's files: what the member had, its log
// included, for a file that etcd can start from. It begins as --recover does (recover.h), but for the membership and the
// revisions, which stay.
//
// After `done=` each further line `yes` on stdin is answered with all items, each behind its length: u32 little-endian.
// An item is a byte for its kind, then varints and length-prefixed bytes; a list is a count and so many bytes.
//
//   l lease      id | granted ttl in seconds
//   m member     id | name | 1 if it is a learner | list of peer URLs | list of client URLs
//   u user       name | secret | list of roles
//   r role       name | count of permissions, each: kind | key | end
//   s settings   1 if users are enabled | revision of the users
//   a alarm      member | kind
//   c rule       kind | name | value
//   k record     revision | sub | 1 if the key was deleted | mvccpb.KeyValue
//   e end        index | term | revision | compacted revision | 1 if nothing is left of what that removes
//   x error      text
//
// Leases come before all records; of each kind they are in order.
#pragma once

#include "kernel/replica/core_config.h"

namespace keyway {

// Sends what the store of `deps` holds. Returns whether all of it was sent.
bool SendExport(const core::CoreConfig& config, const core::CoreDeps& deps);

}  // namespace keyway
