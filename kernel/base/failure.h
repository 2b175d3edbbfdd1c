// SPDX-License-Identifier: Apache-2.0
//
// The reasons for which a node stops or does not start. The daemon chooses the exit code and its advice by the reason.
// The message that accompanies a reason is for people, and may be reworded.
#pragma once

#include <cstdint>

#include "keyway/abi.h"

namespace keyway {

enum class FailureReason : uint8_t {
  kOther,
  kOutOfMemory,
  kDiskFull,
  kDirectoryLocked,        // Another process uses the data directory.
  kFormatTooNew,           // The data or the cluster needs a newer release.
  kFenced,                 // The member's data is damaged or outdated.
  kRemoved,                // The member was removed from its cluster.
  kDataDirectoryReplaced,  // The cluster knows the member with a different data directory.
  kRestoreNeeded,          // No fault: the daemon must restore [cluster] restore_from, and then start again.
  kClusterLost,            // No member has any data. The daemon must empty this one, and then start again.
  kRejoining,              // No fault: the daemon must start again, which discards a fenced member's data.
};

// Returns whether the member can never take part again with its data directory.
constexpr bool RequiresReplacement(FailureReason reason) {
  return reason == FailureReason::kFenced || reason == FailureReason::kRemoved ||
         reason == FailureReason::kDataDirectoryReplaced;
}

// Returns the reason for an error that a plugin reported.
FailureReason ClassifyPluginError(const kw_error& error);

}  // namespace keyway
