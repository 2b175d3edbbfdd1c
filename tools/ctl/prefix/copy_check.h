// SPDX-License-Identifier: Apache-2.0
//
// Verifies before a purge that another cluster has the keys of a closed prefix. That cluster is in use, so its clients may
// have changed or deleted them. Such a difference counts as theirs only if the cluster's history shows that it began with
// the complete prefix, or if it still has the revision at which it began.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "keys/kv.h"
#include "prefix/closed_prefixes.h"

namespace keyway::ctl {

// The source's keys, by their state in the target.
struct CopyComparison {
  int64_t same = 0, changed = 0, deleted = 0;
};

// `source` has the role root, and `rules` are its current ones.
Fault VerifyPrefixCopy(Client* source, const PrefixRules& rules, const std::string& prefix,
                       const std::vector<std::string>& target_endpoints, CopyComparison* out);

}  // namespace keyway::ctl
