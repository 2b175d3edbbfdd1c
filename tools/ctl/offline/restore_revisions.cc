// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_revisions.h"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "absl/strings/str_cat.h"
#include "backup/read/point_in_time.h"
#include "backup/read/remote_backup.h"
#include "cli/etcd_names.h"
#include "client/socket.h"
#include "offline/backup_destination.h"

namespace keyway::ctl {
namespace {

// A store that begins with more would soon have no next one.
constexpr int64_t kRestoredRevisionMax = int64_t{1} << 62;
// The clock adds 10,000 revisions for each second since 2026-01-01.
constexpr int64_t kBumpEpochMs = 1'767'225'600'000;
constexpr int64_t kBumpPerMs = 10;

absl::Status IncludeRevision(const std::string& folder, const absl::StatusOr<int64_t>& revision,
                             KnownRevisions* known) {
  known->highest = std::max(known->highest, revision.value_or(0));
  if (revision.ok()) return absl::OkStatus();
  known->notes.push_back(
      absl::StrCat("the bump may be too small after an earlier restore, because the revisions in ", folder,
                   " are unknown: ", revision.status().message()));
  return absl::UnavailableError(known->notes.back());
}

// Returns NAME=URL of a member whose peer port accepts a connection, or an empty string.
std::string FindListeningPeer(const Context& context, const std::vector<std::string>& peers) {
  for (const std::string& peer : peers) {
    const size_t scheme_end = peer.find("://");
    if (scheme_end == std::string::npos) continue;
    const Deadline deadline = std::chrono::steady_clock::now() + context.dial_timeout;
    std::string ignored;
    if (Socket::Open("http" + peer.substr(scheme_end), Flags(), "http/1.1", deadline, &ignored) != nullptr) {
      return peer;
    }
  }
  return "";
}

// The default bump promises the same result on every member, so it refuses backups that each member may see differently.
absl::Status CheckMembersAgree(const Context& context, const KnownRevisions& known, const FoundBackup& found,
                               const RestoreFlags& flags) {
  if (!known.destination_status.ok()) {
    return absl::UnavailableError(absl::StrCat(
        known.destination_status.message(),
        ". Make that destination readable, or give every member the same ",
        "--bump-revision: ", kRevisionBumpDefault,
        " is enough unless the cluster was restored, recovered or ", "failed over since this backup"));
  }
  const bool takes_newest = found.is_folder && !flags.target.time_ms && flags.target.revision == 0;
  if (flags.is_dry_run || (!takes_newest && flags.bump == kRevisionBumpDefault)) return absl::OkStatus();
  const std::string peer = FindListeningPeer(context, ListRestoredPeers(flags));
  if (peer.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "the member ", peer,
      " is running and may be adding backups, so this restore could differ from those of ",
      "the other members. If the restored cluster already serves, start this member with an empty data ",
      "directory instead. Otherwise stop every member first. If only a proxy listens there, give every "
      "member ",
      "--bump-revision=", kRevisionBumpDefault));
}

}  // namespace

absl::Status ApplyRevisionDefaults(Command* command, bool keeps_revisions, RestoreFlags* flags) {
  const bool has_prefixes = !flags->prefix_copy.prefixes.empty();
  if (keeps_revisions) {
    if (flags->bump == 0 && !flags->marks_compacted && !has_prefixes) return absl::OkStatus();
    return absl::InvalidArgumentError(
        "--keep-revisions cannot be combined with --bump-revision, --mark-compacted or --prefix");
  }
  if (RunsAsEtcdTool() || has_prefixes) return absl::OkStatus();
  if ((command->IsSet("bump-revision") && flags->bump <= 0) ||
      (command->IsSet("mark-compacted") && !flags->marks_compacted)) {
    return absl::InvalidArgumentError(
        "--bump-revision needs a positive value, and --mark-compacted cannot be turned off. To keep the "
        "revisions and the history, use --keep-revisions instead");
  }
  flags->is_bump_default = flags->bump == 0;
  if (flags->is_bump_default) flags->bump = kRevisionBumpDefault;
  flags->marks_compacted = true;
  return absl::OkStatus();
}

std::chrono::nanoseconds ChooseFolderTimeout(const Context& context) {
  return std::max<std::chrono::nanoseconds>(context.command_timeout, std::chrono::minutes(1));
}

KnownRevisions QueryOtherFolders(const Context& context, const RestoreFlags& flags) {
  const std::chrono::nanoseconds timeout = ChooseFolderTimeout(context);
  KnownRevisions known;
  const auto include = [&](const auto& query, const BackupDestination& folder) {
    return IncludeRevision(folder.where, query(folder, timeout), &known);
  };
  if (flags.files.size() != 1 || !IsBackupFolder(flags.files.front(), flags.s3_endpoint)) {
    // Manual backups beside a named file may be of any cluster, and may differ between the voters.
    const std::string folder = std::filesystem::path(flags.files.back()).parent_path();
    include(QueryHighestRevision, {folder.empty() ? "." : folder, S3AccessOf(flags.s3_endpoint)})
        .IgnoreError();
  }
  const auto configured = ReadBackupDestination(flags.config_file, flags.data_directory);
  if (!configured.ok() || configured->where == flags.files.front()) return known;
  known.destination_status = include(QueryHighestRevision, *configured);
  if (known.destination_status.ok())
    known.destination_status = include(QueryHighestManualRevision, *configured);
  return known;
}

// With a time, a later restore starts above an earlier one even if that has left no trace.
//
// Without a time, a bump stays if it leads at least half its size beyond `highest`, so that voters agree whether they read
// the folder or a copy of one file. Any other is raised to the multiple that leads its whole size beyond `highest`, so that
// voters agree even if the folder grows meanwhile.
absl::StatusOr<int64_t> ComputeBump(const BumpRequest& request) {
  const int64_t ahead = request.highest - request.restored;
  const int64_t steps = ahead <= request.bump / 2 ? 1 : 2 + ((ahead - 1) / request.bump);
  const int64_t elapsed = std::max<int64_t>(request.now_ms.value_or(0) - kBumpEpochMs, 0) * kBumpPerMs;
  if (steps > (kRestoredRevisionMax - request.restored - elapsed) / request.bump) {
    return absl::OutOfRangeError(absl::StrCat("revision ", request.highest, " and --bump-revision ",
                                              request.bump, " exceed the limit of ", kRestoredRevisionMax,
                                              " for a restored revision"));
  }
  return (steps * request.bump) + elapsed;
}

absl::Status ChooseBump(const Context& context, KnownRevisions known, FoundBackup* found,
                        RestoreFlags* flags) {
  BackupFolder& folder = found->folder;
  if (found->is_folder && std::ranges::count(folder.chains, uint64_t{0}, &BackupChain::history) != 0) {
    IncludeRevision(folder.where, ReadHighestManualRevision(&folder), &known).IgnoreError();
  }
  found->notes.insert(found->notes.end(), known.notes.begin(), known.notes.end());
  BumpRequest request = {.restored = found->state->revision(), .bump = flags->bump};
  request.highest = std::max({known.highest, request.restored, folder.FindHighestRevision()});
  const bool is_shared = IsRestoredByEachMember(*flags);
  if (flags->is_bump_default && !is_shared && !flags->is_dry_run) request.now_ms = ReadWallClockMs();
  const absl::StatusOr<int64_t> bump = ComputeBump(request);
  if (!bump.ok()) return bump.status();
  flags->bump = *bump;
  if (*bump != request.bump && !request.now_ms) {
    found->notes.push_back(
        absl::StrCat("the backups know of revision ", request.highest, ", so the bump is ", *bump,
                     ". To add this member to a restored cluster that already runs, start it ",
                     "with an empty data directory instead"));
  }
  return flags->is_bump_default && is_shared ? CheckMembersAgree(context, known, *found, *flags)
                                             : absl::OkStatus();
}

std::string ExplainUsedRevisions(int64_t restored, int64_t bump, int64_t used) {
  const int64_t enough = (((used - restored) / kRevisionBumpDefault) + 2) * kRevisionBumpDefault;
  return absl::StrCat(
      "this member has already reached revision ", used, ", and the restored cluster would start at ",
      restored + bump,
      ", which is not far enough above it, so clients could miss changes. Nothing was changed. Restore with ",
      "--bump-revision=", enough, " on every member, including those that you have already restored");
}

}  // namespace keyway::ctl
