// SPDX-License-Identifier: Apache-2.0
#include "host/policy/history_scan.h"

#include <algorithm>
#include <cmath>

#include "kernel/state/key_prefix.h"

namespace keyway::core {

bool HistoryScan::Step(size_t* keys_left, Visit visit) {
  const mvcc::KeyIndex& index = kernel_.keys().index();
  mvcc::KeyIndex::Span span = FindSpan(index, cursor_, end_);
  while (!span.empty()) {
    size_t cost = 1;
    if (!index.SkipCompactLeaf(&span)) {
      if (const mvcc::Item item = index.ItemAt(span.begin); !item.history().empty()) {
        index.CopyKey(span.begin, &cursor_);
        visit(cursor_, MeasureKey(item));
        cost += 1 + cursor_.size() / mvcc::kBytesPerKey;
      }
      span.begin = index.Next(span.begin);
    }
    *keys_left -= std::min(*keys_left, cost);
    if (*keys_left == 0) break;
  }
  if (span.empty()) return true;
  index.CopyKey(span.begin, &cursor_);
  return false;
}

HistoryTotals HistoryScan::MeasureKey(const mvcc::Item& item) {
  constexpr int64_t kTombstoneOverheadBytes = 6;
  const mvcc::History& history = item.history();
  const auto versions = static_cast<int64_t>(history.size()) + (item.tombstone() ? 1 : 0);
  const auto value_count = static_cast<int64_t>(history.live_count());
  // An index checkpoint has the sizes of the newest versions only.
  double record_bytes = history.mean_record_bytes();
  if (record_bytes == 0) record_bytes = item.record_bytes();
  if (record_bytes == 0) {
    if (!typical_record_bytes_.has_value()) {
      const mvcc::KeyTotals all = SumPrefix(kernel_.keys().index(), "");
      typical_record_bytes_ = all.record_bytes / std::max<int64_t>(all.keys, 1);
    }
    record_bytes = static_cast<double>(*typical_record_bytes_);
  }
  const int64_t tombstone_bytes = static_cast<int64_t>(cursor_.size()) + kTombstoneOverheadBytes;
  return {versions, std::llround(record_bytes * static_cast<double>(value_count)) +
                        (versions - value_count) * tombstone_bytes};
}

}  // namespace keyway::core
