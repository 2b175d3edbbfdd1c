// SPDX-License-Identifier: Apache-2.0
//
// Finds an upper bound of the number and the size of the records in a view of the engine.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "kernel/engine/store_plugin.h"
#include "kernel/mvcc/obsolete_records.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Sets `bound` to the one that the store keeps for all records, unless that is missing or stale. `applied` is that of
// the view. Returns the engine's code. [read]
int32_t ReadRecordBound(const StorePlugin& store, kw_kv_view* view, const Applied& applied,
                        std::optional<mvcc::RecordTotals>* bound, kw_error* failure);

// Counts the records from a revision on by reading them, in steps. [read]
class RecordMeter {
 public:
  explicit RecordMeter(int64_t from_revision);

  // Reads about `bytes_max`. Returns the engine's code, and sets `error` unless that is KW_OK.
  int32_t Step(const StorePlugin& store, kw_kv_view* view, const Applied& applied, size_t bytes_max,
               std::string* error);
  [[nodiscard]] bool is_done() const { return is_done_; }
  // The totals of the records that were read so far.
  [[nodiscard]] const mvcc::RecordTotals& totals() const { return totals_; }

 private:
  std::string next_key_;
  mvcc::RecordTotals totals_;
  bool is_done_ = false;
};

}  // namespace keyway::core
