// SPDX-License-Identifier: Apache-2.0
//
// QuotaCheck decides, in bounded steps, whether the executed operations of a transaction fit the storage quotas. It runs
// before the first change and judges their net effect on each prefix, so a transaction can make room for its own puts.
// The result depends only on the replicated state. docs/operate/quotas.md describes the margins for updates. [core]
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/txn_plan.h"
#include "kernel/state/quotas.h"

namespace keyway::core {

class QuotaCheck {
 public:
  // The arguments outlive this object. No key and no rule changes until the check has ended.
  QuotaCheck(const mvcc::Mvcc& mvcc, Quotas* quotas, std::span<const mvcc::TxnPlan::Op> ops)
      : mvcc_(mvcc), quotas_(quotas), ops_(ops) {}

  // Visits about `*keys_left` keys, and subtracts them. Returns whether the check has ended.
  bool Step(size_t* keys_left);
  // After the end: the message for the client, or nothing if the transaction fits.
  const std::optional<std::string>& refusal() const { return refusal_; }

 private:
  // The transaction's effect on one prefix, as far as it has been counted.
  struct Tally {
    size_t next_put = 0, next_range = 0;
    mvcc::KeyTotals growth;
    mvcc::KeyTotals growth_bound;  // What the puts can add at most.
    bool creates_keys = false;
  };
  // The keys of [begin, end). An empty `end` means that there is no upper bound.
  struct KeyRange {
    std::string begin, end;
  };

  void FindScopesNearLimit(const kw_op& put, size_t* keys_left);
  void SortOperations();
  size_t FindRangeEndingAfter(std::string_view key) const;
  bool CountScope(std::string_view scope, Tally* tally, size_t* keys_left) const;
  void CountPut(const kw_op& put, Tally* tally) const;
  void JudgeScope(std::string_view scope, Quota* quota, const Tally& tally);

  const mvcc::Mvcc& mvcc_;
  Quotas* const quotas_;
  const std::span<const mvcc::TxnPlan::Op> ops_;
  size_t next_op_ = 0;
  // The rules that need an exact count, by their scope and the length of their own prefix.
  std::map<std::pair<std::string_view, size_t>, Quota*> near_limit_;
  std::vector<const kw_op*> puts_;  // By key.
  std::vector<KeyRange> deleted_;   // Sorted and disjoint.
  std::optional<Tally> tally_;      // Of the last entry of `near_limit_`.
  std::optional<std::string> refusal_;
};

}  // namespace keyway::core
