// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>

#include "backup/read/backup_file.h"

namespace keyway {

// The keys that exist after a sequence of records, without their values. A key needs about 80 bytes beyond its own. It
// belongs to one thread.
class LiveKeys {
 public:
  LiveKeys();
  ~LiveKeys();
  LiveKeys(const LiveKeys&) = delete;
  LiveKeys& operator=(const LiveKeys&) = delete;

  // Takes the next record. Returns whether it continues its key: a put has the next version, and a tombstone deletes a
  // key that exists. That is not so in compacted history.
  bool Add(const BackupRecord& record);

  // Returns whether the record is the current version of its key.
  [[nodiscard]] bool IsCurrent(const BackupRecord& record) const;
  [[nodiscard]] std::set<uint64_t> ListLeases() const;
  // Returns a checksum of the current records.
  [[nodiscard]] uint64_t ComputeChecksum() const { return checksum_; }
  [[nodiscard]] size_t size() const;

 private:
  struct Table;

  const std::unique_ptr<Table> table_;
  uint64_t checksum_ = 0;
};

}  // namespace keyway
