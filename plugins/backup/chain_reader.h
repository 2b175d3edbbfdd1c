// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "backup/name.h"
#include "backup/place.h"
#include "keyway/keys.h"
#include "snapshot_file.h"

namespace keyway::backup {

// Reads what an incremental backup must know about the chain that it extends. It downloads only the first and the last
// pages of each file. It belongs to one thread.
class ChainReader {
 public:
  // Takes the current listing of the destination.
  void SetFiles(const std::vector<BackupPlace::File>& files);

  // Verifies that each file of `chain` follows the one before it, and describes the last file in `out`. `maybe_keys` are
  // the keys of the next backup. Returns the reason why the chain cannot be extended, or an empty string.
  std::string ReadBase(BackupPlace* place, const std::vector<BackupName>& chain, const kw_keys* maybe_keys,
                       SnapshotFile::Base* out);

 private:
  struct File {
    uint64_t bytes = 0;
    std::string id, base_id;  // Both are empty until the file has been read.
  };

  static std::string ReadIds(BackupPlace* place, const std::string& name, File* file);

  std::map<std::string, File> files_;  // The IDs are kept, so that a long chain is read only once.
};

}  // namespace keyway::backup
