// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_outline.h"

#include <algorithm>
#include <optional>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "keyway/etcd_file.hpp"

namespace keyway {
namespace {

// Returns the last revision of the old backup's history that also belongs to the new one, or nothing if they are unrelated.
std::optional<int64_t> FindSharedEnd(const BackupOutline& fresh, const BackupOutline& old) {
  if (!fresh.history.empty() && !old.history.empty()) {
    return FindLastSharedRevision(fresh.history, GetHistoryId(old.history));
  }
  const bool shares_member = std::ranges::any_of(
      old.member_ids, [&](const std::string& id) { return fresh.member_ids.contains(id); });
  return shares_member ? std::optional(INT64_MAX) : std::nullopt;
}

}  // namespace

HistoryRecord ReadBackupHistory(const BackupFile& file) {
  const std::string name = std::string{0, 0, 0, KW_RULE_HISTORY} + std::string(kHistoryRuleName);
  HistoryRecord record;
  file.Visit(EtcdFile::kRulesBucket, [&](std::string_view key, std::string_view value) {
    if (key == name) record = DecodeHistory(value);
  });
  return record;
}

absl::StatusOr<BackupOutline> ReadBackupOutline(const BackupFile& file) {
  BackupOutline outline = {.revision = file.ReadEndRevision(),
                           .is_empty = !file.is_increment() && !file.HasLiveKey(),
                           .history = ReadBackupHistory(file)};
  file.Visit("members",
             [&outline](std::string_view id, std::string_view) { outline.member_ids.emplace(id); });
  if (!file.read_error().empty()) return absl::DataLossError(file.read_error());
  return outline;
}

absl::Status CheckSupersedes(const BackupOutline& fresh, const BackupOutline& old) {
  const std::optional<int64_t> shared_end = FindSharedEnd(fresh, old);
  if (!shared_end && (fresh.history.empty() || old.history.empty())) {
    return absl::FailedPreconditionError(absl::StrCat(
        "it ends at revision ", old.revision,
        ", and has other members than the new backup, so it may be of another cluster. A cluster that "
        "was restored from etcd's backup gets this error until that file is gone"));
  }
  if (!shared_end) {
    return absl::FailedPreconditionError(
        absl::StrCat("it is a backup of another cluster or history, at revision ", old.revision,
                     ". The new backup, at revision ", fresh.revision, ", does not descend from it"));
  }
  if (*shared_end < old.revision) {
    return absl::FailedPreconditionError(
        absl::StrCat("it ends at revision ", old.revision,
                     ", and a restore, recovery or failover has dropped the writes after revision ",
                     *shared_end, " from the cluster"));
  }
  if (fresh.revision < old.revision) {
    return absl::FailedPreconditionError(absl::StrCat(
        "it ends at revision ", old.revision, ", and the new backup only at revision ", fresh.revision));
  }
  if (fresh.is_empty && !old.is_empty) {
    return absl::FailedPreconditionError("it has keys, and the new backup has none");
  }
  return absl::OkStatus();
}

}  // namespace keyway
