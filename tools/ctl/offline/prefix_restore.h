// SPDX-License-Identifier: Apache-2.0
//
// The checks that keep the cluster of `snapshot restore --prefix` apart from its source. backup/read/prefix_copy.h selects
// the data.
#pragma once

#include <chrono>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "backup/read/prefix_copy.h"
#include "host/common/base_config.h"
#include "offline/restore.h"

namespace keyway::ctl {

// Checks the flags that concern prefixes, and adds the bump and the compaction that --prefix implies.
absl::Status CompletePrefixFlags(RestoreFlags* flags);

// The settings of the new member that it may have inherited from a member of the source.
struct PrefixTarget {
  std::string config_file;         // The configuration or the base file. It is empty if there is neither.
  std::vector<std::string> peers;  // NAME=URL for each peer URL.
  std::string backup_folder;
  // The IDs of the members and histories that have backups there.
  absl::StatusOr<std::set<uint64_t>> backup_writers = std::set<uint64_t>();
  std::vector<std::string> restore_from, restore_flags;
};

// `base` counts only without --config. The process must have one thread.
absl::StatusOr<PrefixTarget> ReadPrefixTarget(const RestoreFlags& flags, const base_config::BaseConfig& base,
                                              std::chrono::nanoseconds timeout);

// Plans the copy, and refuses a target that would interfere with the source. It adds its warnings to `found`.
absl::StatusOr<PrefixCopy> PlanPrefixRestore(const RestoreFlags& flags, const PrefixTarget& target,
                                             FoundBackup* found);

// Adds a warning to `found` if a restore without --prefix has closed prefixes, because the flag may have been forgotten.
void NoteClosedPrefixes(FoundBackup* found);

}  // namespace keyway::ctl
