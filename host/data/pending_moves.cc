// SPDX-License-Identifier: Apache-2.0
#include "host/data/pending_moves.h"

#include <algorithm>
#include <cstdio>

#include "host/common/file_status.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

bool IsInDefaultPlace(const MemberPaths& paths, const PluginDirectory& directory) {
  return fs::path(directory.path).lexically_normal() ==
         (fs::path(paths.member_dir) / directory.kind).lexically_normal();
}

// Moves the entries of `directory` into its subdirectory `name`.
absl::Status MoveEntriesAside(const fs::path& directory, const std::string& name) {
  std::error_code code;
  const std::vector<fs::path> entries = layout::ListPluginEntries(directory, &code);
  if (!code) fs::create_directory(directory / name, code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "move aside the files in", directory));
  for (const fs::path& entry : entries)
    KW_RETURN_IF_ERROR(MoveEntry(entry, directory / name / entry.filename()));
  KW_RETURN_IF_ERROR(SyncEntry(directory / name));
  return SyncEntry(directory);
}

absl::Status FinishSetAside(const MemberPaths& paths) {
  const fs::path marker = fs::path(paths.member_dir) / "set-aside";
  KW_ASSIGN_OR_RETURN(const bool is_pending, IsEntryPresent(marker));
  if (!is_pending) return absl::OkStatus();
  std::string name;
  if (const std::string fault = ReadNamedFile(marker, 64, &name); !fault.empty())
    return absl::UnavailableError(fault);
  if (name == entry_names::kSetAsidePrefix) {
    KW_ASSIGN_OR_RETURN(const fs::path chosen, CommitSetAside(paths));
    name = chosen.filename();
  }
  if (!IsSetAsideName(name)) {
    return absl::FailedPreconditionError(
        marker.string() + " does not name a directory for a removed member's data. Delete that file");
  }
  const fs::path aside = marker.parent_path() / name;
  KW_RETURN_IF_ERROR(CheckNoForeignLinks(aside));
  std::error_code code;
  fs::create_directory(aside, code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "create", aside));
  for (const PluginDirectory& directory : paths.directories) {
    KW_ASSIGN_OR_RETURN(const bool is_present, IsEntryPresent(directory.path));
    // A link is not moved, because the new data must go to the disk that it points to.
    const bool is_movable = IsInDefaultPlace(paths, directory) && !fs::is_symlink(directory.path, code);
    if (is_present &&
        (!is_movable || std::rename(directory.path.c_str(), (aside / directory.kind).c_str()) != 0))
      KW_RETURN_IF_ERROR(MoveEntriesAside(directory.path, name));
  }
  // These would suggest that a store is missing.
  for (const char* file : {layout::kHasDataFileName, layout::kTimeFileName})
    KW_RETURN_IF_ERROR(DeleteEntry(paths.member_dir + file));
  KW_RETURN_IF_ERROR(SyncEntry(aside));
  KW_RETURN_IF_ERROR(SyncEntry(paths.member_dir));
  KW_RETURN_IF_ERROR(DeleteEntry(marker));
  return SyncEntry(paths.member_dir);
}

// `restored` keeps its name until its files are installed, so the next start repeats an interrupted attempt.
absl::Status FinishAutomaticRestore(const MemberPaths& paths) {
  const fs::path restored = fs::path(paths.member_dir) / "auto-restored";
  const fs::path installed = fs::path(paths.member_dir) / "auto-installed";
  KW_ASSIGN_OR_RETURN(const bool has_leftover, IsEntryPresent(installed));
  if (has_leftover) KW_RETURN_IF_ERROR(DeleteEntry(installed));
  KW_ASSIGN_OR_RETURN(const bool is_pending, IsEntryPresent(restored));
  if (!is_pending) return absl::OkStatus();
  KW_RETURN_IF_ERROR(CheckNoForeignLinks(restored));
  // A release up to 0.7 may have installed one of them already.
  std::vector<PluginDirectory> pending;
  for (const PluginDirectory& directory : paths.directories) {
    std::error_code code;
    if (fs::exists(restored / directory.kind, code)) pending.push_back(directory);
    // Either wrong guess would delete the restored data.
    KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "inspect", restored / directory.kind));
  }
  DirectorySwap swap(pending, paths.member_dir);
  KW_RETURN_IF_ERROR(swap.Begin({}));
  for (const PluginDirectory& directory : pending)
    KW_RETURN_IF_ERROR(
        LinkPluginEntries(restored / directory.kind, DirectorySwap::GetNewPath(directory.path)));
  KW_RETURN_IF_ERROR(swap.Commit({.command = "keywayd"}));
  // A partly deleted `restored` must not be installed again.
  KW_RETURN_IF_ERROR(MoveEntry(restored, installed));
  KW_RETURN_IF_ERROR(SyncEntry(paths.member_dir));
  return DeleteEntry(installed);
}

}  // namespace

bool MemberPaths::HasDefaultDirectories() const {
  return directories.size() == 2 && std::ranges::all_of(directories, [this](const PluginDirectory& one) {
           return IsInDefaultPlace(*this, one);
         });
}

absl::StatusOr<std::string> CommitSetAside(const MemberPaths& paths) {
  std::vector<fs::path> parents = {paths.member_dir};
  // A directory on another disk may hold an earlier member's data under the same name.
  for (const PluginDirectory& directory : paths.directories) parents.emplace_back(directory.path);
  KW_ASSIGN_OR_RETURN(const std::string name, ChooseKeptName(parents));
  KW_RETURN_IF_ERROR(WriteEntry(parents.front() / "set-aside", name));
  return (parents.front() / name).string();
}

absl::Status CommitAutomaticRestore(const MemberPaths& paths) {
  const fs::path member = paths.member_dir;
  KW_RETURN_IF_ERROR(MoveEntry(member / layout::kAutoRestoreDirectory, member / "auto-restored"));
  return SyncEntry(member);
}

absl::Status FinishPendingMoves(const MemberPaths& paths) {
  KW_RETURN_IF_ERROR(FinishSetAside(paths));
  return FinishAutomaticRestore(paths);
}

}  // namespace keyway
