// SPDX-License-Identifier: Apache-2.0
//
// SpaceGuard keeps one tenant's history from filling the store, and ends the NOSPACE alarm when space is free again.
//
// Near the store's quota, it refuses the puts of each prefix that has an enforced quota and more history than the store
// has free space. It does so before they are proposed, so members may judge differently, but their states never differ.
// docs/operate/quotas.md has the thresholds. It belongs to the core thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "host/policy/history_scan.h"
#include "kernel/api/kernel.h"

namespace keyway::core {

class SpaceGuard {
 public:
  explicit SpaceGuard(const Kernel& kernel);

  // Has the contract of Host::CheckProposal().
  void CheckWrite(Answer* answer);
  void Tick();

 private:
  using BytesByPrefix = std::map<std::string, uint64_t, std::less<>>;

  [[nodiscard]] uint64_t ComputeQuotaShare(uint64_t percent) const;
  [[nodiscard]] uint64_t FindHistoryBytes(std::string_view prefix) const;
  void AddHistory(std::string_view prefix, uint64_t bytes, BytesByPrefix* totals) const;
  // Returns the prefix for which a put of `key` is refused.
  [[nodiscard]] std::optional<std::string_view> FindCause(std::string_view key, uint64_t used_bytes) const;
  void CountReplacedRecord(std::string_view key);
  void MeasureHistory();
  void CountKey(std::string_view key, uint64_t history_bytes);
  void DisarmAlarms();

  Kernel kernel_;
  uint64_t* const refusal_counter_;
  uint64_t passed_bytes_ = 0;  // Of the puts since the last tick, which may not be applied yet.
  BytesByPrefix
      history_;  // The result of the last scan, plus what this member's clients have replaced since.
  BytesByPrefix counted_;  // The result of the current scan so far.
  std::optional<HistoryScan> scan_;
  uint64_t next_scan_ms_ = 0;
  uint64_t disarm_ms_ = 0;  // When the alarms end if the store keeps its free space, or 0.
};

}  // namespace keyway::core
