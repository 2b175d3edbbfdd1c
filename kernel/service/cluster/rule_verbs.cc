// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/rule_verbs.h"

#include <string_view>

#include "kernel/service/cluster/rule_changes.h"
#include "kernel/state/key_prefix.h"

namespace keyway::core {

void EncodeRuleChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                      std::string* out) {
  RuleChange change = ReadRuleChange(request);
  if (!chosen.change.empty()) change.rule.value = ToSlice(chosen.change);
  if (!chosen.rule_name.empty()) change.rule.name = ToSlice(chosen.rule_name);
  EncodeRuleProposal(source, change.rule, change.is_removal, out);
}

void DescribeRuleChange(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                        std::vector<kw_touch>* touches) {
  const RuleChange change = ReadRuleChange(request);
  std::string_view name = ToView(change.rule.name).substr(0, KW_RULE_NAME_BYTES_MAX);
  if (!change.is_setting_request) {
    out->id = change.rule.kind;
  } else if (maybe_reply == nullptr) {
    // A refused name may contain a secret, as in "cluster.token=SECRET".
    constexpr char kNameCharacters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    name = name.substr(0, name.find_first_not_of(kNameCharacters));
  }
  out->subject = ToSlice(name);
  if (maybe_reply != nullptr) out->setting_value = change.rule.value;
  if (IsPurge(change.rule)) {
    thread_local std::string end;  // The touch is valid until the next call on this thread.
    end = FindPrefixEnd(name);
    touches->push_back({KW_TOUCH_WRITE, 0, ToSlice(name), ToSlice(end)});
  }
}

}  // namespace keyway::core
