// SPDX-License-Identifier: Apache-2.0
#include "host/data/restore.h"

#include <algorithm>
#include <format>

#include "absl/strings/str_join.h"
#include "host/offline/offline.h"
#include "host/times/time_file.h"
#include "status/propagate.h"

namespace keyway {
namespace {

absl::Status CheckHasBothDirectories(const MemberPaths& paths) {
  if (paths.directories.size() == 2) return absl::OkStatus();
  return absl::FailedPreconditionError("the [storage] or [log] plugin has no option `dir`, so its data cannot be set aside");
}

// Decides what becomes of the files that are there.
absl::StatusOr<SwapPlan> PlanRestore(const MemberDirectory& directory, const RestoreOptions& options) {
  const std::vector<PluginDirectory>& directories = directory.paths().directories;
  if (options.replaces_data) KW_RETURN_IF_ERROR(CheckHasBothDirectories(directory.paths()));
  SwapPlan plan = {.command = "keywayctl snapshot restore"};
  switch (directory.state()) {
    case MemberState::kNoFiles:
    case MemberState::kEmptyNode:
    case MemberState::kRestoreInterrupted:
    case MemberState::kRestoreInstalled:
      // An operator may copy data there meanwhile.
      plan.keeps_old_files = directory.lacked_all_files();
      return plan;
    case MemberState::kLogOnly:
    case MemberState::kData:
    case MemberState::kRestoreAbandoned:
    case MemberState::kRestoreUnknown:
      break;
  }
  plan.keeps_old_files = plan.takes_all_files = true;
  // A saved token would override the configured one, which the restored members must share.
  plan.sets_token_aside = !options.keeps_token;
  if (options.replaces_data) return plan;
  return absl::FailedPreconditionError(
      (directory.state() == MemberState::kLogOnly ? directories.back().path + " already holds data"
                                                  : directories.front().path + " is not empty") +
      ". Restore into an empty or new directory. Without --prefix, you can also set the data aside with "
      "`keywayctl snapshot restore --replace`");
}

protocol::KeptData ListKeptData(const MemberPaths& paths, const DirectorySwap& swap) {
  protocol::KeptData kept = {.paths = swap.ListKeptPaths()};
  for (const PluginDirectory& directory : paths.directories) {
    for (const std::string path : ListKeptDirectories(directory.path)) {
      if (!std::ranges::contains(kept.paths, path)) kept.earlier_paths.push_back(path);
    }
  }
  return kept;
}

// Receives the backup, and writes and closes the new store and log.
absl::StatusOr<core::RestoredStore> WriteNewFiles(const OfflineWork& work, const RestoreOptions& options,
                                                  DirectorySwap* swap) {
  const MemberPaths& paths = work.directory->paths();
  work.channel->Send(protocol::Opened{.is_adoption = options.maybe_adoption != nullptr});
  KW_ASSIGN_OR_RETURN(const auto backup, work.channel->Receive<protocol::Backup>());
  // These notes can be read even if the earlier store is damaged, or its master key is lost.
  const std::vector<times::Note> notes = times::ReadTimeFile(paths.member_dir).notes;
  if (backup.bumped_revision != 0 && !notes.empty() && notes.back().revision > backup.bumped_revision) {
    work.channel->Send(protocol::RevisionUsed{notes.back().revision});
    return absl::FailedPreconditionError("the bump is too small");
  }
  KW_RETURN_IF_ERROR(swap->Begin(EstimateSpaceNeed(work.config, backup.record_bytes)));
  DataPlugins plugins(work.config, ListNewPlaces(paths.directories), work.plugins);
  KW_RETURN_IF_ERROR(plugins.Start());
  absl::Status input;
  const auto read_next = [&](std::string* item) { return (input = work.channel->ReceiveBytes(item)).ok(); };
  core::RestoredStore restored;
  std::string error;
  if (core::Restore(work.core, plugins.deps(), options.maybe_adoption, read_next, &restored, &error)) return restored;
  KW_RETURN_IF_ERROR(input);
  return absl::InternalError(error.empty() ? "the store or the log failed without a reason" : error);
}

}  // namespace

absl::Status RestoreBackup(OfflineWork work, const RestoreOptions& options) {
  MemberDirectory& directory = *work.directory;
  if (work.config.policy.start.initial_auth) work.core.policy.start.root_secret.emplace();
  KW_ASSIGN_OR_RETURN(const SwapPlan plan, PlanRestore(directory, options));
  KW_RETURN_IF_ERROR(directory.BeginRestore());
  DirectorySwap swap(directory.paths().directories, directory.paths().member_dir);
  const absl::StatusOr<core::RestoredStore> restored = WriteNewFiles(work, options, &swap);
  absl::Status status = restored.status();
  if (status.ok()) {
    work.channel->Send(protocol::Staged{restored->bytes});
    status = work.channel->Receive<protocol::Proceed>().status();
  }
  if (status.ok()) status = directory.MarkRestoredFiles();
  if (status.ok()) status = swap.Commit(plan);
  // An interruption shows the operator no error, so the mark must stay, and keep the member from starting empty.
  if (swap.is_committed() || absl::IsCancelled(status)) directory.ConfirmCreation();
  if (!status.ok() && !swap.is_committed() && plan.takes_all_files)
    return {status.code(), std::string(status.message()) + ". The earlier data is unchanged"};
  KW_RETURN_IF_ERROR(status);
  if (const absl::Status guard = directory.KeepEtcdOut(); !guard.ok())
    Log(work.plugins.services->logger, KW_LOG_WARN, "etcd_guard_not_written", {{"reason", std::string(guard.message())}});
  KW_RETURN_IF_ERROR(directory.RecordData());
  KW_RETURN_IF_ERROR(directory.EndRestore());

  protocol::Restored result = {.cluster_id = restored->members.cluster_id(), .kept = ListKeptData(directory.paths(), swap)};
  for (const InitialMember& initial : work.core.initial_members) {
    const Member* const member = restored->members.FindByName(initial.name);
    if (member != nullptr && !member->is_learner)
      result.voters.push_back(std::format("{}={}", initial.name, absl::StrJoin(member->peer_urls, ",")));
  }
  work.channel->Send(result);
  return absl::OkStatus();
}

absl::Status SetDataAside(const OfflineWork& work) {
  const MemberPaths& paths = work.directory->paths();
  KW_RETURN_IF_ERROR(CheckHasBothDirectories(paths));
  work.channel->Send(protocol::Opened{});
  KW_RETURN_IF_ERROR(work.channel->Receive<protocol::Proceed>().status());
  DirectorySwap swap(paths.directories, paths.member_dir);
  if (!work.directory->lacked_all_files()) {
    work.directory->ConfirmCreation();
    KW_RETURN_IF_ERROR(swap.Begin({}));
    KW_RETURN_IF_ERROR(swap.Commit({.command = "keywayctl migrate restart", .keeps_old_files = true, .takes_all_files = true}));
  }
  work.channel->Send(ListKeptData(paths, swap));
  return absl::OkStatus();
}

}  // namespace keyway
