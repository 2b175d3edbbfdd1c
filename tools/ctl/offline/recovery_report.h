// SPDX-License-Identifier: Apache-2.0
//
// Describes the damage that keywayd has found in a stopped member's data.
#pragma once

#include <format>
#include <print>
#include <string>

#include "host/common/protocol.h"

namespace keyway::ctl {

inline std::string FormatCount(uint64_t count, const char* one, const char* many) {
  return std::format("{} {}", count, count == 1 ? one : many);
}

// Returns a sentence with the numbers of keys and revisions that are kept and lost.
inline std::string DescribeLoss(const protocol::RecoveryPlan& plan) {
  const auto describe = [](uint64_t keys, uint64_t revisions) {
    return FormatCount(keys, "key", "keys") + " and " + FormatCount(revisions, "revision", "revisions");
  };
  const uint64_t entries = plan.loss.log_entries;
  return std::format(
      "Of this member's data, {} are kept; {}{}{} are lost.", describe(plan.keys, plan.revisions),
      plan.loss.is_damaged ? "at least " : "", describe(plan.loss.keys, plan.loss.revisions),
      entries == 0 ? "" : ", plus the writes in " + FormatCount(entries, "log entry", "log entries") + ",");
}

inline void NoteDamagedCheckpoint(const protocol::Copied& copied) {
  if (copied.checkpoint_damage.empty()) return;
  std::println(stderr, "Note: the damaged index checkpoint was left out, and the member will rebuild it: {}",
               copied.checkpoint_damage);
}

}  // namespace keyway::ctl
