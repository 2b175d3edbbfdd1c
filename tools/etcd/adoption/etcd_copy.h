// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "adoption/decision.h"
#include "adoption/etcd_cluster.h"
#include "host/common/protocol.h"
#include "keyway/bbolt/reader.hpp"
#include "keyway/etcd_wal.hpp"
#include "keyway/mapped_file.hpp"

namespace keyway::etcd_flags {

struct StoreEstimate {
  uint64_t records = 0;
  uint64_t bytes = 0;         // Of the records.
  uint64_t padded_bytes = 0;  // What they take in LMDB, which gives a large value whole pages.
};

// The files of one etcd member, read as etcd reads them at a start. The const functions may run concurrently.
class EtcdCopy {
 public:
  struct Options {
    std::string snap_dir, wal_dir;
    uint64_t learners_max = 1;
    std::vector<std::string> peer_urls = {};  // The member's own, in case its log ends before it was added.
    // Without a lock, etcd may be running. Only the estimate is then meaningful of all that concerns the keys.
    bool locks = true;
  };

  // Call it once. It reads no keys. From then on, the lock keeps etcd from opening the database.
  absl::Status Open(const Options& options);

  [[nodiscard]] const Report& report() const { return report_; }
  // This is the received snapshot if etcd stopped before it had replaced its database.
  [[nodiscard]] const std::string& database_path() const { return database_path_; }
  [[nodiscard]] uint64_t database_bytes() const { return database_.bytes(); }
  // Says what will not carry over.
  [[nodiscard]] const std::vector<std::string>& warnings() const { return warnings_; }
  [[nodiscard]] const std::vector<std::string>& v2_keys() const { return v2_keys_; }

  // Returns the request for keywayd, without the term and the members.
  [[nodiscard]] protocol::Adopt DescribeImport() const;
  // Returns `ranges` with their digests. It reads all keys.
  [[nodiscard]] absl::StatusOr<std::vector<StoreFingerprint>> ComputeFingerprints(
      const std::vector<StoreFingerprint>& ranges) const;
  // It reads a few thousand random pages, and tolerates a running etcd.
  [[nodiscard]] StoreEstimate EstimateStore() const;
  // Fails with OUT_OF_RANGE if the import would refuse an item for its size. It reads all leaves, and tolerates a running
  // etcd. Any other error means that the database could not be read to its end.
  [[nodiscard]] absl::Status CheckItemSizes() const;

 private:
  absl::Status ReadDatabase(const MappedFile& file, EtcdClusterSources* sources);
  absl::Status ReadRevisions(const EtcdBuckets& buckets);
  void ReadAuthState(const EtcdBuckets& buckets);
  absl::Status ReadAlarms(const EtcdBuckets& buckets);
  absl::Status ReadMembers(const Options& options, const EtcdClusterSources& sources);

  MappedFile locked_file_;
  bool is_locked_ = false;
  std::optional<MappedFile> snapshot_file_;
  std::string database_path_;
  bbolt::Reader database_;
  EtcdWal wal_;
  Report report_;
  uint64_t minor_version_ = 0;
  std::set<uint64_t> full_members_;  // Those with a NOSPACE alarm.
  std::vector<std::string> warnings_, v2_keys_;
};

}  // namespace keyway::etcd_flags
