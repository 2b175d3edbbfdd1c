// SPDX-License-Identifier: Apache-2.0
//
// A restore that keywayd begins by itself: for [cluster] restore_from, or for an adoption. keywayctl reads the backup.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "host/data/restore.h"

namespace keyway {

// Restores into `work.directory`, and sets `work.channel` by itself. `command` are keywayctl's arguments, which get --config
// and --data-dir before `sources`. It gives up as soon as `is_canceled` returns true, which runs on another thread. ABORTED
// means that keywayctl has printed the cause.
absl::Status RestoreThroughReader(OfflineWork work, const protocol::Adopt* maybe_adoption,
                                  std::vector<std::string> command, const std::vector<std::string>& sources,
                                  const std::function<bool()>& is_canceled);

// Restores [cluster] restore_from beside the empty node in `paths`, and commits the result for the next start.
// `work.directory` is not used.
absl::Status RestoreAutomatically(const MemberPaths& paths, OfflineWork work,
                                  const std::function<bool()>& is_canceled);

}  // namespace keyway
