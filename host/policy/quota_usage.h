// SPDX-License-Identifier: Apache-2.0
//
// Measures how much of their quotas the prefixes use. Writes go on between the steps, so the figures of different
// prefixes can be from different revisions. [core]
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "host/policy/history_scan.h"
#include "kernel/api/kernel.h"

namespace keyway::core {

// Serves KW_REQ_QUOTA_USAGE.
std::shared_ptr<ReadTask> BeginQuotaUsage(Answer answer, const KernelView& kernel);

// Measures one rule in bounded steps.
class UsageScan {
 public:
  struct Options {
    size_t children_max = 0;
    bool measures_history = false;
    uint64_t store_quota_bytes = 0;  // A child whose history takes a large share of this counts as full.
    const kw_caller* maybe_caller = nullptr;  // If it is set, only the prefixes that it may use are measured.
  };
  struct Child {
    std::string prefix;
    mvcc::KeyTotals usage;
    HistoryTotals history;
  };
  // The key is the used fraction of the limit.
  using Children = std::multimap<double, Child, std::greater<>>;

  UsageScan(const KernelView& kernel, Quota quota, const Options& options)
      : kernel_(kernel), quota_(std::move(quota)), options_(options), cursor_(quota_.prefix) {}

  // Visits about `*keys_left` keys, and subtracts them. Returns whether the scan has ended.
  bool Step(size_t* keys_left);

  const Quota& quota() const { return quota_; }
  // For a rule on each child, these are the highest figures of any child.
  const mvcc::KeyTotals& usage() const { return usage_; }
  const HistoryTotals& history() const { return history_; }
  uint64_t child_total() const { return child_total_; }
  // Returns whether the caller may read or write all keys with this prefix.
  bool IsVisible(std::string_view prefix) const;
  const Children& fullest_children() const { return fullest_; }

 private:
  // Returns whether `scope_history_` is complete for this prefix.
  bool MeasureHistory(std::string_view scope, size_t* keys_left);
  void CountChild(std::string_view child);

  const KernelView kernel_;
  const Quota quota_;
  const Options options_;
  std::string cursor_;
  mvcc::KeyTotals usage_;
  HistoryTotals history_;
  std::optional<HistoryScan> history_scan_;
  std::string scope_;  // The prefix of `history_scan_`.
  HistoryTotals scope_history_;
  uint64_t child_total_ = 0;
  Children fullest_;
};

}  // namespace keyway::core
