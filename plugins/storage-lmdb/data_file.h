// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <lmdb.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>

namespace keyway::storage_lmdb {

// Returns whether `number` is one of the errors with which file systems and sandboxes refuse fallocate().
inline bool IsUnsupportedCall(int number) {
  return number == EOPNOTSUPP || number == ENOSYS || number == EINVAL || number == EPERM;
}

// An open data file with its LMDB environment. A defragmentation may replace the store's file with a copy. Each view shares the
// ownership of its file, so it can go on reading the old one. The members are constant once the file is open.
struct DataFile {
  DataFile() = default;
  DataFile(const DataFile&) = delete;
  DataFile& operator=(const DataFile&) = delete;
  ~DataFile() {
    if (environment != nullptr) mdb_env_close(environment);
    if (descriptor >= 0) ::close(descriptor);
  }

  // Returns the file that a transaction reads.
  static const DataFile& Find(MDB_txn* transaction) {
    return *static_cast<const DataFile*>(mdb_env_get_userctx(mdb_txn_env(transaction)));
  }

  MDB_env* environment = nullptr;
  int descriptor = -1;
  uint8_t* map = nullptr;  // Null if it cannot be found.
};

}  // namespace keyway::storage_lmdb
