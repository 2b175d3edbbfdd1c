// SPDX-License-Identifier: Apache-2.0
//
// Chooses the revision at which a restored cluster starts. It must be above every revision that a client has seen, and the
// same on all members, which restore separately and at different times.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "backup/read/backup_search.h"
#include "offline/restore.h"

namespace keyway::ctl {

// It covers a day of 10,000 writes a second after the backup.
inline constexpr int64_t kRevisionBumpDefault = 1'000'000'000;

// Makes `snapshot restore` bump and compact, unless it has --keep-revisions or runs under one of etcd's names.
absl::Status ApplyRevisionDefaults(Command* command, bool keeps_revisions, RestoreFlags* flags);

// The highest revision in the backups that a restore does not read, and a note for each folder that could not be listed.
struct KnownRevisions {
  int64_t highest = 0;
  std::vector<std::string> notes;
  absl::Status destination_status;  // Whether the member's [backup] destination was read.
};

std::chrono::nanoseconds ChooseFolderTimeout(const Context& context);
// Covers the folder of a named file, and the member's destination. The process must have one thread.
KnownRevisions QueryOtherFolders(const Context& context, const RestoreFlags& flags);

struct BumpRequest {
  int64_t restored = 0;  // The backup's revision.
  int64_t highest = 0;   // The highest revision that is known to have been used. It is at least `restored`.
  int64_t bump = kRevisionBumpDefault;
  // The Unix time. It may be set only if no other member has to arrive at the same result.
  std::optional<int64_t> now_ms;
};

// Returns the number to add to the backup's revision.
absl::StatusOr<int64_t> ComputeBump(const BumpRequest& request);

// Replaces `flags->bump`, which is not 0, with the final number. It adds its warnings to `found`.
absl::Status ChooseBump(const Context& context, KnownRevisions known, FoundBackup* found,
                        RestoreFlags* flags);

// Returns the error text for a member whose earlier data has reached `used`, which is beyond `restored` and the bump.
std::string ExplainUsedRevisions(int64_t restored, int64_t bump, int64_t used);

}  // namespace keyway::ctl
