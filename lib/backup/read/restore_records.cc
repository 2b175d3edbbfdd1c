// SPDX-License-Identifier: Apache-2.0
#include "backup/read/restore_records.h"

#include <algorithm>

namespace keyway {

std::string RestoreRecords::Prepare(const std::string& directory) {
  files_end_ = std::min(state_->revision(), state_->last_file().summary().end());
  if (files_end_ == state_->revision()) return "";
  std::string error = spool_.emplace().Open(directory);
  if (error.empty() && maybe_copy_ == nullptr && state_->compact_revision() > files_end_) {
    // A watch can start at the compaction revision, so that revision stays whole.
    compacted_up_to_ = state_->compact_revision() - 1;
    error = std::string(
        state_
            ->ReadRecords(0, compacted_up_to_, [this](const BackupRecord& record) { survivors_.Add(record); })
            .message());
  }
  if (!error.empty()) return error;
  error = std::string(state_
                          ->ReadRecords(files_end_, state_->revision(),
                                        [this](const BackupRecord& record) {
                                          if (IsKept(record)) spool_->Append(record);
                                        })
                          .message());
  return error.empty() ? spool_->Finish() : error;
}

std::string RestoreRecords::Visit(const BackupState::RecordVisitor& visit) {
  const absl::Status status = state_->ReadRecords(0, files_end_, [&](const BackupRecord& record) {
    if (IsKept(record)) visit(record);
  });
  if (!status.ok()) return std::string(status.message());
  BackupRecord record;
  for (uint64_t offset = 0; spool_ && offset < spool_->size();) {
    if (std::string error = spool_->Read(&offset, &record); !error.empty()) return error;
    visit(record);
  }
  return "";
}

}  // namespace keyway
