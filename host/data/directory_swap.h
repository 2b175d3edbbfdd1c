// SPDX-License-Identifier: Apache-2.0
//
// DirectorySwap atomically replaces the files of a stopped member's store, log or both. Restore, import, recovery,
// rewrite, defragmentation and adoption all install their result with it. The caller has opened a MemberDirectory.
//
// A directory may be a mount point or a link, so the work happens inside it. Plugins ignore only subdirectories named
// removed-DIGITS, hence the name of the work directory:
//
//   DIR/removed-00/new/       The command builds the new files here.
//   DIR/removed-00/committed  The record of the swap, only in the first directory. Its lines are "format 1", "command
//                             NAME", optionally "keep removed-N" and "token", and "directory KIND PLUGIN" for each one.
//   DIR/removed-00/old/       Receives the old files. It is then deleted, or renamed to DIR/removed-N.
//   DIR/removed-00/ready/     The name of new/ once all old files have left DIR. Its files then move up into DIR.
//
// The rename that creates `committed` is the commit point. After a crash before it, the old files are untouched, and
// CleanUp() deletes the work. After a crash behind it, CleanUp() repeats the remaining renames. The first directory is
// swapped last, and its record is deleted last.
#pragma once

#include <cstdint>
#include <filesystem>
#include <list>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "layout/disk_files.h"

namespace keyway {

struct PluginDirectory {
  std::string kind;  // "storage" or "log"
  std::string path;
  std::string plugin;  // As configured.
};

struct SpaceNeed {
  uint64_t bytes = 0;       // The size of the new store's records.
  bool is_certain = false;  // The engine does not compress them. Otherwise a lack of space is only a warning.
};

struct SwapPlan {
  std::string command;            // The command, as messages name it.
  bool keeps_old_files = false;   // They go to removed-N. Otherwise they are deleted.
  bool takes_all_files = false;   // Files that the plugin did not write count as old files too.
  bool sets_token_aside = false;  // The file cluster-token belongs to the old files, and is kept like them.
};

// It belongs to one thread.
class DirectorySwap {
 public:
  // `member_dir` is needed only for swaps that include the log.
  explicit DirectorySwap(std::vector<PluginDirectory> directories, std::string member_dir = "");
  ~DirectorySwap() { Abort(); }
  DirectorySwap(const DirectorySwap&) = delete;
  DirectorySwap& operator=(const DirectorySwap&) = delete;

  // Completes a swap that was interrupted after its commit. It creates no file, so root may call it for any member.
  absl::Status FinishCommitted();
  // Also deletes the work of a command that was interrupted before its commit.
  absl::Status CleanUp();
  // The command whose swap one of these two functions has completed, or an empty string.
  [[nodiscard]] const std::string& finished_command() const { return finished_command_; }

  // Checks the free space, and creates the directories for the new files.
  absl::Status Begin(const SpaceNeed& need);
  static std::string GetNewPath(const std::string& directory);
  // Syncs the new files and installs them. All plugins must have closed the old and the new files.
  absl::Status Commit(const SwapPlan& plan);
  // Deletes all that Begin() has created, unless the swap is committed.
  void Abort();

  // After a failed Commit(), this tells whether the next start will use the new files.
  [[nodiscard]] bool is_committed() const { return is_committed_; }
  // Returns the directories in which Commit() has kept old files.
  [[nodiscard]] std::vector<std::string> ListKeptPaths() const;

 private:
  struct Record;

  absl::Status CheckSpace(const SpaceNeed& need) const;
  absl::Status LockOldFiles();
  absl::Status WriteRecord(const SwapPlan& plan);
  absl::Status Finish(const PluginDirectory& first);
  absl::Status SwapOtherDirectories(const PluginDirectory& first, const Record& record);
  absl::Status SwapFiles(const std::filesystem::path& directory, const std::string& plugin,
                         const std::string& kept_name);
  absl::Status MoveOldFiles(const std::filesystem::path& directory, const std::string& plugin) const;

  std::vector<PluginDirectory> directories_;  // The store comes first.
  const std::string member_dir_;
  std::list<layout::OpenFile> locks_;
  std::vector<std::filesystem::path> created_paths_, work_paths_;
  std::string kept_name_, finished_command_;
  bool is_committed_ = false;
};

// Returns the first name removed-N that none of the directories has.
absl::StatusOr<std::string> ChooseKeptName(const std::vector<std::filesystem::path>& directories);

// Returns the subdirectories removed-1, removed-2 and so on of a plugin's directory.
std::vector<std::filesystem::path> ListKeptDirectories(const std::filesystem::path& directory);

}  // namespace keyway
