// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "adoption/decision.h"
#include "keyway/bbolt/reader.hpp"
#include "keyway/etcd_wal.hpp"

namespace keyway::etcd_flags {

// Fails if the copy cannot be adopted. It reads no keys.
absl::StatusOr<Report> MakeReport(const bbolt::Reader& database, const EtcdWal& wal);

// The files of a stopped etcd member. From Open() on, this object holds a lock that keeps etcd from opening the database.
class EtcdCopy {
 public:
  EtcdCopy() = default;
  ~EtcdCopy();
  EtcdCopy(const EtcdCopy&) = delete;
  EtcdCopy& operator=(const EtcdCopy&) = delete;

  absl::StatusOr<Report> Open(const std::string& database_path, const std::string& wal_dir);
  [[nodiscard]] uint64_t database_bytes() const { return database_.bytes(); }

 private:
  int file_ = -1;
  std::string_view mapping_;
  bbolt::Reader database_;
};

}  // namespace keyway::etcd_flags
