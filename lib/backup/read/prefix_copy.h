// SPDX-License-Identifier: Apache-2.0
//
// Decides what a new cluster with only some prefixes gets from a backup, and whether the backup proves that it is complete.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "backup/read/backup_search.h"
#include "backup/read/prefix_checksum.h"

namespace keyway {

struct PrefixCopyRequest {
  std::vector<std::string> prefixes;  // Each ends in "/". They may be nested or repeated.
  bool has_stopped_writers = false;   // The operator states this, and nothing verifies it.
};

struct PrefixCopy {
  struct Rule {
    uint32_t kind = 0;
    std::string name, value;
    bool is_kept = false;
  };

  std::vector<std::string> prefixes;  // They ascend, and none lies inside another.
  // The revision at which each requested prefix was closed. A prefix that is missing here has no proof.
  std::map<std::string, int64_t> closed_at;
  std::vector<std::string> unproven_prefixes;
  PrefixChecksum checksum;
  uint64_t record_bytes = 0;
  std::set<uint64_t> leases;
  std::vector<Rule> rules;  // All rules of the source, except its records of histories and failovers.
  // The IDs of the source's members and histories. See keyway/prefix_copy_origin.h.
  std::set<uint64_t> source_ids;
  std::vector<std::string> warnings;

  // Returns the sorted IDs and marks of keyway/prefix_copy_origin.h.
  [[nodiscard]] std::vector<uint64_t> ListOrigin() const;
  // Returns whether the new cluster gets the record. `state` is the one from which this copy was planned.
  [[nodiscard]] bool Contains(const BackupState& state, const BackupRecord& record) const;
};

// Returns an error for a record that the new cluster cannot hold.
using RecordCheck = std::function<absl::Status(const BackupRecord&)>;

// `found` is the result of FindBackup() for `sources` and `target`, with the prefixes in its options. If the target is a
// time or a revision, the backups are read again up to their end, because only the last rules show that a prefix has stayed
// closed. FAILED_PRECONDITION means that the backup is valid, but unfit for the request.
absl::StatusOr<PrefixCopy> PlanPrefixCopy(const PrefixCopyRequest& request,
                                          const std::vector<std::string>& sources,
                                          const RestoreTarget& target, const FoundBackup& found,
                                          const RecordCheck& check);

// Returns the key in quotes, with escapes for bytes that are not printable.
std::string QuoteBackupKey(std::string_view key);

}  // namespace keyway
