// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "backup/read/backup_state.h"
#include "backup/read/live_keys.h"
#include "backup/read/prefix_copy.h"
#include "backup/read/record_spool.h"

namespace keyway {

// The records that a restore writes. Segments hold every change since their full backup, which can be far more than the
// store ever held, so the changes that the source had compacted are left out. It belongs to the main thread.
class RestoreRecords {
 public:
  // With `maybe_copy`, only its records are written. Both must outlive this object.
  explicit RestoreRecords(const BackupState* state, const PrefixCopy* maybe_copy = nullptr)
      : state_(state), maybe_copy_(maybe_copy) {}

  // Copies the needed records of the segments to a temporary file in `directory`. Afterwards nothing is read from the
  // folder, so the process can give up its privileges, and retention cannot interrupt it. Returns an error text.
  std::string Prepare(const std::string& directory);

  // Visits the records in order. Returns an error text.
  std::string Visit(const BackupState::RecordVisitor& visit);
  // Returns an upper bound for the size of their values.
  [[nodiscard]] uint64_t CountBytes() const {
    if (maybe_copy_ != nullptr) return maybe_copy_->record_bytes;
    return state_->CountFileBytes() + (spool_ ? spool_->size() : 0);
  }

 private:
  [[nodiscard]] bool IsKept(const BackupRecord& record) const {
    if (maybe_copy_ != nullptr) return maybe_copy_->Contains(*state_, record);
    return record.revision > compacted_up_to_ || survivors_.IsCurrent(record);
  }

  const BackupState* const state_;
  const PrefixCopy* const maybe_copy_;
  int64_t files_end_ = 0;  // The records up to this revision are in files that stay mapped.
  int64_t compacted_up_to_ = 0;
  LiveKeys survivors_;  // The keys at `compacted_up_to_`.
  std::optional<RecordSpool> spool_;
};

}  // namespace keyway
