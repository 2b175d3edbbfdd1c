// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_keys.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "backup/read/record_spool.h"

namespace keyway {

struct BackupKeys::State {
  // A record stays where it is if its file is mapped in clear text. Any other is copied to the spool.
  struct Entry {
    std::string_view key, mapped_record;
    uint64_t spool_offset = 0;
  };

  bool Read(const Entry& entry, mvccpb::KeyValue* out) {
    BackupRecord record = {.value = entry.mapped_record};
    if (uint64_t offset = entry.spool_offset; record.value.empty()) error = spool.Read(&offset, &record);
    if (error.empty() && !out->ParseFromArray(record.value.data(), static_cast<int>(record.value.size())))
      error = "the backup has an invalid record";
    return error.empty();
  }

  FoundBackup found;
  RecordSpool spool;
  std::deque<std::string> spooled_keys;
  std::vector<Entry> entries;  // In key order.
  size_t next = 0;
  uint64_t history = 0;
  std::string error;
};

BackupKeys::BackupKeys() : state_(std::make_unique<State>()) {}
BackupKeys::~BackupKeys() = default;

absl::Status BackupKeys::Open(const Query& query) {
  FoundBackup& found = state_->found;
  absl::Status status = FindBackup(query.sources, query.target,
                                   {.checksum = query.checksum,
                                    .s3_endpoint = query.s3_endpoint,
                                    .on_progress = query.on_progress,
                                    .counts_keys = true},
                                   &found);
  if (!status.ok()) return status;
  query.on_progress("", 0, 0);
  found.PrintNotes();
  query.on_progress("selecting the keys", 0, 0);
  for (const BackupHistory& branch : found.folder.histories) {
    if (branch.id == found.GetHistory()) state_->history = branch.history;
  }

  const LiveKeys& keys = found.state->GetKeys();
  const bool has_no_end = query.range_end == std::string_view("\0", 1);
  const auto add = [&](const BackupRecord& record) {
    const bool is_in_range = query.range_end.empty()
                                 ? record.key == query.key
                                 : record.key >= query.key && (has_no_end || record.key < query.range_end);
    if (!is_in_range || !state_->error.empty() || !keys.IsCurrent(record)) return;
    if (found.state->IsMapped(record)) return state_->entries.push_back({record.key, record.value});
    if (state_->spooled_keys.empty()) state_->error = state_->spool.Open("");
    if (!state_->error.empty()) return;
    state_->entries.push_back(
        {state_->spooled_keys.emplace_back(record.key), {}, state_->spool.Append(record)});
  };
  status = found.state->ReadRecords(0, revision(), add);
  std::ranges::sort(state_->entries, {}, &State::Entry::key);
  if (state_->error.empty() && !state_->spooled_keys.empty()) state_->error = state_->spool.Finish();
  return status.ok() ? ToStatus(state_->error) : status;
}

int64_t BackupKeys::revision() const { return state_->found.state->revision(); }
uint64_t BackupKeys::cluster_id() const { return state_->found.GetCluster(); }
uint64_t BackupKeys::history() const { return state_->history; }
bool BackupKeys::is_encrypted() const { return state_->found.state->is_encrypted(); }
const FoundBackup& BackupKeys::found() const { return state_->found; }
const std::string& BackupKeys::error() const { return state_->error; }

bool BackupKeys::ReadNext(mvccpb::KeyValue* out) {
  return state_->error.empty() && state_->next != state_->entries.size() &&
         state_->Read(state_->entries[state_->next++], out);
}

void BackupKeys::Restart() { state_->next = 0; }

bool BackupKeys::Find(std::string_view key, mvccpb::KeyValue* out) {
  const auto entry = std::ranges::lower_bound(state_->entries, key, {}, &State::Entry::key);
  return state_->error.empty() && entry != state_->entries.end() && entry->key == key &&
         state_->Read(*entry, out);
}

}  // namespace keyway
