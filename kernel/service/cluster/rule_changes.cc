// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/rule_changes.h"

#include "kernel/service/admission/touches.h"
#include "keyway/closed_prefix.h"

namespace keyway::core {

RuleChange ReadRuleChange(const kw_request& request) {
  RuleChange change = {
      .rule = {},
      .is_removal = request.kind == KW_REQ_SETTING_RESET || request.kind == KW_REQ_RULE_REMOVE,
      .is_setting_request = request.kind == KW_REQ_SETTING_RESET || request.kind == KW_REQ_SETTING_SET};
  if (change.is_setting_request) {
    const auto& setting = AsKind<kw_setting_request>(request);
    change.rule = {.kind = KW_RULE_SETTING, .name = setting.name, .value = setting.value};
  } else {
    const auto& rule = AsKind<kw_rule_request>(request);
    change.rule = {.kind = rule.rule_kind, .name = rule.name, .value = rule.value};
  }
  if (change.is_removal) change.rule.value = {};
  return change;
}

bool IsPurge(const kw_rule& rule) {
  return rule.kind == KW_RULE_CLOSED_PREFIX && ToView(rule.value) == kPurgePrefixValue;
}

}  // namespace keyway::core
