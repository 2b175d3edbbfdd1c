// SPDX-License-Identifier: Apache-2.0
//
// These functions compare a change of a setting, a quota or a limit with the cluster's present state. Each returns
// sentences for the operator if the change would stop writes, or has a likely mistake. The sentences are short, because
// they must fit a kw_error together.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/api/view.h"
#include "limits/rule.h"

namespace keyway::core {

using Warnings = std::vector<std::string>;

struct StoreSizes {
  uint64_t used_bytes = 0;
  uint64_t largest_record_bytes = 0;  // It is needed only if the change lowers the request size.
};
Warnings FindOptionWarnings(const LiveOptions& before, const LiveOptions& after, const StoreSizes& store);

// For a rule on each child, `usage` has the highest figures of any child.
Warnings FindQuotaWarnings(const Quotas& quotas, const Quota& quota, const mvcc::KeyTotals& usage);
// `name` is the name of the rule that is being removed.
Warnings FindQuotaRemovalWarnings(const KernelView& kernel, kw_slice name);

// `maybe_replaced` is the rule with the same selector, unless that has expired.
Warnings FindLimitWarnings(const limits::Rule* maybe_replaced, const limits::Rule& rule,
                           const kw_caller& caller);

}  // namespace keyway::core
