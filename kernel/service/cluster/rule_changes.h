// SPDX-License-Identifier: Apache-2.0
//
// The four requests that change a rule: KW_REQ_SETTING_SET, KW_REQ_SETTING_RESET, KW_REQ_RULE_SET and
// KW_REQ_RULE_REMOVE. The host validates and proposes them. [core]
#pragma once

#include "keyway/kernel.h"

namespace keyway::core {

struct RuleChange {
  kw_rule rule;  // It points into the request. A removal has no value.
  bool is_removal;
  bool is_setting_request;
};
RuleChange ReadRuleChange(const kw_request& request);
// Returns whether setting `rule` deletes the keys of a closed prefix.
bool IsPurge(const kw_rule& rule);

}  // namespace keyway::core
