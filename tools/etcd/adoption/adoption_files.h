// SPDX-License-Identifier: Apache-2.0
//
// The files of an adoption in the data directory:
//
//   member/adopting/N/      One attempt's configuration and imported data. The next attempt deletes it.
//   proxy                   The seal. etcd refuses a directory that has both this name and member/.
//   member/adoption.json    An AdoptionRecord, with the number of its format.
//   member/snap/db          A dangling link after the commit. etcd's refusal invites operators to delete the seal. Without the link,
//                           etcd would then serve an empty store, and delete Keyway's log in --wal-dir.
//   member/snap/removed-0/  etcd's files after the commit. Those of the WAL are in removed-0/ of their own directory, so
//                           no file changes its disk. Keyway's log, which may share that directory, ignores this name.
//
// The record's phase kCommitted is the commit point. Before it, etcd's files are unchanged, and a start begins again.
// After it, each start calls Finish() until that has succeeded.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "adoption/decision.h"

namespace keyway::etcd_flags {

enum class AdoptionPhase { kWaiting = 0, kCommitted = 1, kFinished = 2 };

struct AdoptionRecord {
  void SetSource(const Report& source) {
    cluster_id = source.cluster_id;
    source_id = source.member_id;
    etcd_index = source.last.index;
    members = source.members;
  }

  AdoptionPhase phase = AdoptionPhase::kWaiting;
  uint64_t member_id = 0;
  // These come from the most advanced report so far.
  uint64_t cluster_id = 0, source_id = 0, etcd_index = 0;
  EtcdMembers members = {};
  uint64_t imported_attempt = 0;  // It is 0 unless this member has committed as the source.
  uint64_t flags_checksum = 0;  // It tells whether the operator has changed the flags that name the members.
  std::string token =
      {};  // The cluster's token, if this member is the source and its own flag has another one.
};

class AdoptionFiles {
 public:
  // An empty `wal_dir` means etcd's default.
  AdoptionFiles(const std::string& data_dir, const std::string& wal_dir, std::string store_dir);

  [[nodiscard]] std::string GetDatabasePath() const { return snap_dir_ + "/db"; }
  [[nodiscard]] const std::string& data_dir() const { return data_dir_; }
  [[nodiscard]] const std::string& member_dir() const { return member_dir_; }
  [[nodiscard]] const std::string& snap_dir() const { return snap_dir_; }
  [[nodiscard]] const std::string& wal_dir() const { return wal_dir_; }
  // These two are Keyway's.
  [[nodiscard]] const std::string& store_dir() const { return store_dir_; }
  [[nodiscard]] const std::string& log_dir() const { return log_dir_; }
  [[nodiscard]] std::string GetAttemptDir(uint64_t attempt) const;
  [[nodiscard]] bool IsSealed() const;

  // Leaves `record` unchanged if there is none.
  absl::Status Load(AdoptionRecord* record) const;
  [[nodiscard]] absl::Status Save(const AdoptionRecord& record) const;
  // Checks that no file is in the way of an adoption.
  [[nodiscard]] absl::Status CheckLeftovers() const;
  void DeleteAttempts() const;
  [[nodiscard]] absl::Status Seal() const;
  // Moves etcd's files aside, and passes the imported data to keywayd.
  [[nodiscard]] absl::Status Finish(AdoptionRecord record) const;
  // Returns whether etcd could create a database in its snapshot directory.
  [[nodiscard]] bool LacksDatabaseLink() const;
  // Creates that link. A volume without links has only the seal, which is no error.
  [[nodiscard]] absl::Status LinkDatabase() const;

 private:
  [[nodiscard]] absl::Status CheckLinks() const;

  const std::string data_dir_, member_dir_, snap_dir_, wal_dir_, store_dir_, log_dir_;
};

}  // namespace keyway::etcd_flags
