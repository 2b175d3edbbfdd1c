// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/closure.h"

#include <algorithm>
#include <format>

#include "kernel/base/bytes.h"
#include "keyway/crc32c.h"

namespace keyway::core {

kw_rule MakeRestoreRule(std::string_view name, std::string_view value) {
  return {.kind = KW_RULE_RESTORE, .name = ToSlice(name), .value = ToSlice(value)};
}

std::string NameWaitingRule(std::string_view member_name) {
  return std::format("{}{:x}", restore::kWaitingRulePrefix,
                     kw_crc32c(0, member_name.data(), member_name.size()));
}

void Closure::Update(const Rules& rules) {
  is_waiting_ = std::ranges::any_of(rules.OfKind(KW_RULE_RESTORE), [](const auto& rule) {
    return rule.first.starts_with(restore::kWaitingRulePrefix);
  });
  progress_.reset();
  if (const std::optional<kw_rule> rule = rules.Find(MakeRestoreRule(restore::kProgressRule));
      rule.has_value()) {
    // A value that cannot be read must not open a half-restored cluster.
    progress_ = restore::Decode<restore::Progress>(ToView(rule->value))
                    .value_or(restore::Progress{.start_revision = 1});
  }
  const bool is_restoring = progress_.has_value() && progress_->start_revision != 0;
  if (is_restoring && reason_ != KW_CLOSED_RESTORING) ++start_count_;
  if (is_restoring) {
    reason_ = KW_CLOSED_RESTORING;
  } else if (is_waiting_) {
    reason_ = KW_CLOSED_WAITING;
  } else {
    reason_ = progress_.has_value() ? KW_CLOSED_FROZEN : KW_CLOSED_NONE;
  }
}

std::string Closure::Explain() const {
  if (!is_closed()) return "";
  return std::string(restore::kRefusalPrefix) +
         (progress_.has_value() ? "a restore is under way. If it was interrupted, `keywayctl doctor` shows "
                                  "how to finish or abort it"
                                : "the new cluster waits, because earlier data may exist. `keywayctl doctor` "
                                  "shows why. Run `keywayctl "
                                  "restore SOURCE`, or `keywayctl restore --start-empty`");
}

}  // namespace keyway::core
