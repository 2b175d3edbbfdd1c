// SPDX-License-Identifier: Apache-2.0
#include "restore/backup_source.h"

#include <algorithm>
#include <filesystem>
#include <format>

#include "backup/read/point_in_time.h"
#include "backup/read/remote_backup.h"
#include "offline/backup_contents.h"
#include "offline/restore_revisions.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

std::string FormatRestoreCommand(const RestoreFlags& flags, const FoundBackup& found) {
  std::string command = "keywayctl restore";
  for (const std::string& file : flags.files) command += " " + QuoteSource(file);
  const RestoreTarget& target = flags.target;
  if (target.time_ms.has_value()) {
    command += " --time " + FormatPointInTime(*target.time_ms);
  } else if (target.revision != 0 || found.is_folder) {
    command += " --revision " + std::to_string(found.state->revision());
  }
  if (target.cluster != 0) command += " --cluster-id " + HexId(target.cluster);
  if (!target.histories.empty()) command += " --history " + HexId(target.histories.front().id);
  if (!flags.s3_endpoint.empty()) command += " --s3-endpoint " + QuoteForShell(flags.s3_endpoint);
  if (flags.skips_checksum) command += " --skip-hash-check";
  return command;
}

}  // namespace

std::string QuoteSource(const std::string& path) {
  std::error_code unused;
  const std::string whole = ParseS3Url(path) ? path : std::filesystem::absolute(path, unused).string();
  const auto is_plain = [](unsigned char byte) {
    return std::isalnum(byte) != 0 || std::string_view("/._-:").contains(static_cast<char>(byte));
  };
  return std::ranges::all_of(whole, is_plain) ? whole : QuoteForShell(whole);
}

Fault BackupSource::Open(const Context& context, const RestoreFlags& flags) {
  // The clock raises the revision too, so a folder that cannot be listed does no harm.
  highest_revision_ =
      QueryOtherFolders(context, {.files = flags.files, .s3_endpoint = flags.s3_endpoint}).highest;
  const etcdserverpb::RangeRequest all = MakePrefixRange("");
  Progress progress;
  const absl::Status status = keys_.Open(
      {.sources = flags.files,
       .s3_endpoint = flags.s3_endpoint,
       .key = all.key(),
       .range_end = all.range_end(),
       .target = flags.target,
       .checksum = flags.skips_checksum ? BackupFile::Checksum::kIgnored : BackupFile::Checksum::kNeeded,
       .on_progress = progress.MakeCallback()});
  progress.Hide();
  const FoundBackup& found = keys_.found();
  std::string error = found.is_folder ? "" : CheckNeedsNoFolder(flags);
  if (error.empty()) error = MessageOf(status);
  if (!error.empty()) return {kInvalidInput, error};
  if (error = CheckLog(state().last_file()); !error.empty())
    return {kInvalidInput, error.substr(0, error.rfind(';'))};
  highest_revision_ = std::max({highest_revision_, found.folder.FindHighestRevision(), keys_.revision()});
  target_ = ReadUsersAndRules(state());
  for (const protocol::Lease& lease : ReadBackupLeases(state()))
    lease_ttls_s_[static_cast<int64_t>(lease.id)] = static_cast<int64_t>(lease.ttl_s);
  command_ = FormatRestoreCommand(flags, found);
  return {};
}

uint64_t BackupSource::FindHistory() const {
  const auto rule = std::ranges::find(target_.rules, KW_RULE_HISTORY, &restore::Rule::kind);
  return rule == target_.rules.end() ? 0 : GetHistoryId(DecodeHistory(rule->value));
}

int64_t BackupSource::FindLeaseTtl(int64_t lease) const {
  const auto found = lease_ttls_s_.find(lease);
  return found == lease_ttls_s_.end() ? int64_t{kEndedLeaseTtlS} : found->second;
}

std::string BackupSource::ComputeId() const {
  return std::format("{} {} {:x}", state().revision(), state().GetKeys().size(),
                     state().GetKeys().ComputeChecksum());
}

Fault BackupSource::ChooseStartRevision(int64_t revision, int64_t witnessed, int64_t* start_revision) const {
  const int64_t restored = state().revision();
  const absl::StatusOr<int64_t> bump = ComputeBump(
      {.restored = restored, .highest = std::max(highest_revision_, witnessed), .now_ms = ReadWallClockMs()});
  if (!bump.ok()) return {kError, MessageOf(bump.status())};
  *start_revision = std::max(revision + 1, restored + *bump);
  return {};
}

}  // namespace keyway::ctl
