// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_keys.h"

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "backup/read/backup_search.h"
#include "backup/read/record_spool.h"

namespace keyway {

struct BackupKeys::State {
  RecordSpool spool;
  // Each key, and the offset of its record in the spool.
  std::vector<std::pair<std::string, uint64_t>> offsets;
  size_t next = 0;
  int64_t revision = 0;
  uint64_t cluster_id = 0, history = 0;
  bool is_encrypted = false;
  std::string error;
};

BackupKeys::BackupKeys() : state_(std::make_unique<State>()) {}
BackupKeys::~BackupKeys() = default;

absl::Status BackupKeys::Open(const Query& query) {
  FoundBackup found;
  absl::Status status = FindBackup(
      {query.from}, query.target,
      {.s3_endpoint = query.s3_endpoint, .on_progress = query.on_progress, .counts_keys = true}, &found);
  if (status.ok()) status = ToStatus(state_->spool.Open(""));
  if (!status.ok()) return status;
  query.on_progress("", 0, 0);
  found.PrintNotes();
  query.on_progress("selecting the keys", 0, 0);
  state_->revision = found.state->revision();
  state_->cluster_id = found.GetCluster();
  state_->is_encrypted = found.state->is_encrypted();
  for (const BackupHistory& branch : found.folder.histories) {
    if (branch.id == found.GetHistory()) state_->history = branch.history;
  }

  const LiveKeys& keys = found.state->GetKeys();
  const bool has_no_end = query.range_end == std::string_view("\0", 1);
  const auto add = [&](const BackupRecord& record) {
    const bool is_in_range = query.range_end.empty()
                                 ? record.key == query.key
                                 : record.key >= query.key && (has_no_end || record.key < query.range_end);
    if (is_in_range && keys.IsCurrent(record))
      state_->offsets.emplace_back(record.key, state_->spool.Append(record));
  };
  status = found.state->ReadRecords(0, state_->revision, add);
  std::ranges::sort(state_->offsets);
  return status.ok() ? ToStatus(state_->spool.Finish()) : status;
}

int64_t BackupKeys::revision() const { return state_->revision; }
uint64_t BackupKeys::cluster_id() const { return state_->cluster_id; }
uint64_t BackupKeys::history() const { return state_->history; }
bool BackupKeys::is_encrypted() const { return state_->is_encrypted; }
const std::string& BackupKeys::error() const { return state_->error; }

bool BackupKeys::ReadNext(mvccpb::KeyValue* out) {
  if (!state_->error.empty() || state_->next == state_->offsets.size()) return false;
  uint64_t offset = state_->offsets[state_->next++].second;
  BackupRecord record;
  state_->error = state_->spool.Read(&offset, &record);
  if (state_->error.empty() &&
      !out->ParseFromArray(record.value.data(), static_cast<int>(record.value.size()))) {
    state_->error = "the backup has an invalid record at revision " + std::to_string(record.revision);
  }
  return state_->error.empty();
}

}  // namespace keyway
