// SPDX-License-Identifier: Apache-2.0
//
// keywayd writes DATA_DIR/restoring, so that a member without data does not start empty after an interrupted restore. See
// host/data/unused_data.h. EarlyRestoreMark holds that file before keywayd runs, while keywayctl downloads and verifies
// the backup. Only a process that is killed leaves it behind.
#pragma once

#include <filesystem>

#include "offline/restore_place.h"

namespace keyway::ctl {

class EarlyRestoreMark {
 public:
  // Does nothing if the member has a store, or if the file cannot be created. The restore reports such a fault itself.
  explicit EarlyRestoreMark(const MemberDirectories& directories);
  EarlyRestoreMark(const EarlyRestoreMark&) = delete;
  EarlyRestoreMark& operator=(const EarlyRestoreMark&) = delete;
  ~EarlyRestoreMark();

 private:
  // Each is empty unless this object has created it.
  std::filesystem::path created_directory_, created_file_;
};

}  // namespace keyway::ctl
