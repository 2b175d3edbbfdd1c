// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "backup/read/backup_search.h"
#include "etcd/kv.pb.h"

namespace keyway {

// The keys of a range as they were at a time or revision, read from backups. Memory grows with the number of keys in
// the backup, but not with their values or the number of changes. It belongs to the main thread.
class BackupKeys {
 public:
  struct Query {
    std::vector<std::string> sources;  // See FindBackup().
    std::string s3_endpoint;
    std::string key, range_end;  // As in a RangeRequest.
    RestoreTarget target;
    BackupFile::Checksum checksum = BackupFile::Checksum::kNeeded;
    ProgressCallback on_progress = [](std::string_view, uint64_t, uint64_t) {};  // It follows Open().
  };

  BackupKeys();
  ~BackupKeys();

  // Reads and verifies all backups that the query needs.
  absl::Status Open(const Query& query);

  // The revision that was read, and the ID of the cluster that wrote the backups, or 0 if they do not name it.
  int64_t revision() const;
  uint64_t cluster_id() const;
  // The history of the backups, or 0 for a single file.
  uint64_t history() const;
  bool is_encrypted() const;
  // The rest of the state, such as its users.
  const FoundBackup& found() const;

  // Sets `out` to the next key in ascending order. Returns false at the end, or after a failure that error() describes.
  bool ReadNext(mvccpb::KeyValue* out);
  // Makes ReadNext() begin again.
  void Restart();
  // Returns false if the key does not exist, or after a failure.
  bool Find(std::string_view key, mvccpb::KeyValue* out);
  const std::string& error() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace keyway
