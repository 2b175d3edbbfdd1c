// SPDX-License-Identifier: Apache-2.0
//
// HistoryScan measures the old versions of a range of keys in bounded steps, from the index alone. Their number is exact.
// Their size is an estimate, because the index keeps only the mean size for each key. It belongs to the core thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "kernel/api/view.h"

namespace keyway::core {

struct HistoryTotals {
  int64_t versions = 0, bytes = 0;

  void Add(const HistoryTotals& other) {
    versions += other.versions;
    bytes += other.bytes;
  }
};

class HistoryScan {
 public:
  using Visit = absl::FunctionRef<void(std::string_view key, const HistoryTotals& history)>;

  // Covers the keys of [begin, end). An empty `end` means that there is no upper bound.
  HistoryScan(const KernelView& kernel, std::string begin, std::string end)
      : kernel_(kernel), cursor_(std::move(begin)), end_(std::move(end)) {}

  // Calls `visit` for the next keys that have old versions. It examines at least one key and about `*keys_left`, and
  // subtracts them. Returns whether the scan has ended.
  bool Step(size_t* keys_left, Visit visit);
  // Until the scan has ended, this is the next key.
  [[nodiscard]] const std::string& cursor() const { return cursor_; }

 private:
  HistoryTotals MeasureKey(const mvcc::Item& item);

  const KernelView kernel_;
  std::string cursor_;
  const std::string end_;
  std::optional<int64_t> typical_record_bytes_;  // Of the whole store.
};

}  // namespace keyway::core
