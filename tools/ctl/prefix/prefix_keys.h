// SPDX-License-Identifier: Apache-2.0
//
// Counts and sums the keys of a prefix that may be closed. A closed prefix refuses this program only the reads that lie inside it,
// so these functions read a range that ends one key behind it, and leave the other keys out.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "backup/read/prefix_checksum.h"
#include "keys/kv.h"
#include "prefix/closed_prefixes.h"

namespace keyway::ctl {

// Returns a range that starts with the prefix, and may have further keys at its end.
etcdserverpb::RangeRequest MakeReadableRange(const PrefixRules& rules, const std::string& prefix);

// Returns nothing after an error, which the client has.
std::optional<int64_t> CountPrefixKeys(Client* client, const PrefixRules& rules, const std::string& prefix);

// Adds the keys at `*revision`, a few megabytes at a time. If that is 0, it is set to the current revision first.
// Otherwise, it adds the keys that have been put or deleted since then to `*changed_count`. A key that has ended with its
// lease does not count, because leases also expire in a closed prefix.
Fault AddPrefixToChecksum(Client* client, const PrefixRules& rules, const std::string& prefix,
                          int64_t* revision, PrefixChecksum* checksum, int64_t* changed_count);

}  // namespace keyway::ctl
