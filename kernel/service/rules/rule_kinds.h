// SPDX-License-Identifier: Apache-2.0
//
// The kinds of rules that KW_REQ_RULE_LIST, KW_REQ_RULE_SET and KW_REQ_RULE_REMOVE accept. Settings have requests of
// their own, because the host validates them.
#pragma once

#include <cstdint>

#include "keyway/features.h"
#include "keyway/kernel.h"

namespace keyway::core {

struct RuleKind {
  uint32_t kind;
  const Feature* feature;  // Changes are refused until it is active.
};

inline constexpr RuleKind kRuleKinds[] = {
    {KW_RULE_QUOTA, &kFeaturePrefixQuotas},
    {KW_RULE_LIMIT, &kFeatureClientLimits},
};

}  // namespace keyway::core
