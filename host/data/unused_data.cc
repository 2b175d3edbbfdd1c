// SPDX-License-Identifier: Apache-2.0
#include "host/data/unused_data.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <ranges>
#include <set>
#include <system_error>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "host/common/restore_request.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/replace_file.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"

namespace keyway {
namespace {

constexpr size_t kMarkFileBytesMax = 1U << 20;
constexpr char kRestoreMarkHeader[] = "A restore is running, or was interrupted.\n";
// It is much longer than a tick of the clock that stamps files.
constexpr std::chrono::milliseconds kEmptyNodeLookInterval{100};

bool HasPluginFiles(const std::string& directory) {
  std::error_code code;
  const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(directory, &code);
  return code || std::ranges::any_of(
                     entries, [](const auto& entry) { return entry.filename() != entry_names::kLock; });
}

// A mark lets this process delete files, so the mark of another user does not count.
std::string ReadOwnMark(const std::string& path, uid_t user = ::geteuid()) {
  struct stat status = {};
  std::string text;
  const bool is_own = ::lstat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) && status.st_uid == user;
  return is_own && ReadNamedFile(path, kMarkFileBytesMax, &text).empty() ? text : "";
}

// Root may create its files in the name of the data's owner, and that includes this mark.
std::string ReadRestoreMark(const std::string& path) {
  return ReadOwnMark(path, static_cast<uid_t>(::setfsuid(static_cast<uid_t>(-1))));
}

std::string ResolveDirectory(const std::string& path) {
  std::error_code code;
  return std::filesystem::weakly_canonical(std::filesystem::absolute(path, code) / "x", code).parent_path();
}

// Returns the directory's line in the mark of a release up to 0.7, or an empty string. The lock file identifies the
// contents: a store that is moved or copied into the directory brings its own.
std::string DescribeRestoreTarget(const std::string& directory) {
  struct stat lock = {};
  if (::lstat((directory + "/" + entry_names::kLock).c_str(), &lock) != 0) return "";
  return absl::StrCat(ResolveDirectory(directory), " ", lock.st_ino, " ", lock.st_ctim.tv_sec, " ",
                      lock.st_ctim.tv_nsec, "\n");
}

bool IsListedIn(const std::string& mark, const std::string& directory) {
  const std::string line = DescribeRestoreTarget(directory);
  return !line.empty() && absl::StrCat("\n", mark).find("\n" + line) != std::string::npos;
}

bool IsLockedFile(const std::string& path) {
  const layout::OpenFile file(path, O_RDONLY | O_NONBLOCK);
  return file.get() >= 0 && ::flock(file.get(), LOCK_SH | LOCK_NB) != 0;
}

}  // namespace

UnusedData::UnusedData(const Config& config, const std::vector<Options>& options)
    : data_dir_(config.data_dir),
      restoring_path_(data_dir_ + "/" + restore_request::kMarkName),
      empty_mark_path_(data_dir_ + "/empty-node"),
      directories_(ListPluginDirectories(config, options)) {
  for (const PluginDirectory& directory : directories_) {
    can_mark_ = can_mark_ && ResolveDirectory(directory.path) != ResolveDirectory(data_dir_);
  }
  for (const PluginDirectory& directory : directories_) {
    // "missing/../data" names an existing directory as soon as a plugin has created "missing".
    if (HasPluginFiles(directory.path) || HasPluginFiles(ResolveDirectory(directory.path))) continue;
    empty_paths_.push_back(directory.path);
    if (::access(directory.path.c_str(), F_OK) != 0) missing_paths_.push_back(directory.path);
  }
}

bool UnusedData::UndoCreation() const {
  bool is_undone = true;
  for (const PluginDirectory& directory : directories_) {
    if (std::ranges::count(empty_paths_, directory.path) != 0)
      is_undone = DeletePluginEntries(directory).empty() && is_undone;
  }
  for (const std::string& path : missing_paths_) ::rmdir(path.c_str());
  return is_undone;
}

bool UnusedData::HasStoreElsewhere() const {
  const std::string root = ResolveDirectory(data_dir_) + "/";
  return std::ranges::any_of(directories_, [&](const PluginDirectory& directory) {
    return directory.kind == "storage" && !(ResolveDirectory(directory.path) + "/").starts_with(root);
  });
}

// ---- a restore -------------------------------------------------------------------------------------------

std::string UnusedData::CheckNoRestore() const {
  if (IsLockedFile(restoring_path_)) return "a restore into " + data_dir_ + " is running. Wait for its end";
  if (::access(restoring_path_.c_str(), F_OK) != 0) return "";
  const std::string mark = ReadRestoreMark(restoring_path_);
  const auto lacks_data = [&](const PluginDirectory& directory) {
    const bool is_empty = std::ranges::count(empty_paths_, directory.path) != 0;
    return (is_empty && directory.kind == "storage") || (!is_empty && IsListedIn(mark, directory.path));
  };
  // Otherwise the node has its earlier data, or the complete result of the restore.
  const bool has_data = !mark.empty() && std::ranges::none_of(directories_, lacks_data) && !HoldsEmptyNode();
  if (has_data && ::unlink(restoring_path_.c_str()) == 0) return SyncFileOrDirectory(data_dir_);
  return "a restore into this data directory was interrupted. Run the restore again, with the same "
         "`keywayctl "
         "snapshot restore` or `keywayctl import` command. To start without it, delete " +
         restoring_path_;
}

bool UnusedData::HasAbandonedRestore() const {
  return ::access(restoring_path_.c_str(), F_OK) == 0 && !HoldsRestoredFiles();
}

bool UnusedData::HoldsRestoredFiles() const {
  const std::string mark = ReadRestoreMark(restoring_path_);
  const std::string files = mark.empty() ? "" : DescribeFiles(FileScope::kOfPlugins);
  const std::vector<std::string> lines = absl::StrSplit(files, '\n', absl::SkipEmpty());
  return !lines.empty() && std::ranges::all_of(lines, [&](const std::string& line) {
    return mark.find("\n" + line + "\n") != std::string::npos;
  });
}

std::string UnusedData::InspectBeforeRestore(Contents* contents) const {
  if (IsLockedFile(restoring_path_)) return "another restore into " + data_dir_ + " is running";
  const std::string interrupted = ReadOwnMark(restoring_path_);
  *contents = Contents::kNothing;
  for (const PluginDirectory& directory : directories_) {
    if (IsListedIn(interrupted, directory.path)) {
      if (std::string fault = DeletePluginEntries(directory); !fault.empty()) return fault;
    }
    std::error_code code;
    const bool is_store = directory.kind == "storage";
    const std::string resolved = ResolveDirectory(directory.path);
    for (const auto& entry : layout::ListPluginEntries(resolved.empty() ? directory.path : resolved, &code)) {
      const std::string name = entry.filename();
      // The shipped log tolerates other files in its directory.
      if (name == entry_names::kLock || (!is_store && !layout::IsWrittenByPlugin(directory.plugin, name)))
        continue;
      *contents = std::max(*contents, is_store ? Contents::kStore : Contents::kLog);
    }
    if (code) return ExplainFileFailure("list", directory.path, code);
  }
  if (*contents != Contents::kNothing && (HoldsEmptyNode() || HoldsRestoredFiles()))
    *contents = Contents::kUnused;
  return "";
}

std::string UnusedData::MarkRestore() {
  if (!can_mark_ || ::access(restoring_path_.c_str(), F_OK) == 0) return "";
  const absl::Status status = CreateSyncedDirectories(data_dir_, &created_paths_);
  if (!status.ok()) return absl::IsPermissionDenied(status) ? "" : std::string(status.message());
  has_created_mark_ = true;
  if (ReplaceFile(restoring_path_, kRestoreMarkHeader) || errno != EIO) return "";
  return ExplainFileFailure("write", restoring_path_, {EIO, std::generic_category()});
}

std::string UnusedData::MarkRestoredFiles() const {
  if (directories_.empty() || ::access(restoring_path_.c_str(), F_OK) != 0) return "";
  // The result of an earlier restore stays in place until the commit.
  std::string earlier = ReadRestoreMark(restoring_path_);
  if (earlier.empty() || earlier.size() > kMarkFileBytesMax / 2) earlier = kRestoreMarkHeader;
  const std::string files = DescribeFiles(FileScope::kNew);
  if (files.empty()) return "cannot list the restored files. Check the disk, and run the command again";
  if (ReplaceFile(restoring_path_, earlier + files)) return "";
  return ExplainFileFailure("write", restoring_path_, {errno, std::generic_category()});
}

std::string UnusedData::EndRestore() const {
  if (!can_mark_) return "";
  ::unlink(empty_mark_path_.c_str());
  if (::access(restoring_path_.c_str(), F_OK) != 0) return "";
  std::error_code code;
  const std::string fault =
      std::filesystem::remove(restoring_path_, code) ? SyncFileOrDirectory(data_dir_) : "";
  // A mark that reappears after a crash does not prevent a start.
  if (!fault.empty()) std::fprintf(stderr, "Warning: %s. The restored data is complete.\n", fault.c_str());
  return ExplainFileFailure("delete", restoring_path_, code);
}

void UnusedData::CancelRestore() const {
  if (!has_created_mark_) return;
  for (const std::string& path : {restoring_path_ + ".new", restoring_path_}) ::unlink(path.c_str());
  for (const std::filesystem::path& path : std::views::reverse(created_paths_)) ::rmdir(path.c_str());
}

// ---- an empty node ---------------------------------------------------------------------------------------

// Returns an empty string if a directory cannot be read. New files are named as they will be after the swap.
std::string UnusedData::DescribeFiles(FileScope scope) const {
  std::set<std::string> lines;
  for (const PluginDirectory& directory : directories_) {
    const std::string own = ResolveDirectory(directory.path);
    if (own.empty()) return "";
    const std::string root = scope == FileScope::kNew ? DirectorySwap::GetNewPath(own) : own;
    for (std::vector<std::filesystem::path> rest = {root}; !rest.empty();) {
      std::error_code code;
      const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(rest.back(), &code);
      if (code) return "";
      const bool skips_foreign = scope == FileScope::kOfPlugins && rest.back() == root;
      rest.pop_back();
      for (const std::filesystem::path& entry : entries) {
        if (skips_foreign && !layout::IsWrittenByPlugin(directory.plugin, entry.filename().string()))
          continue;
        struct stat status = {};
        if (::lstat(entry.c_str(), &status) != 0) return "";
        if (S_ISDIR(status.st_mode)) {
          rest.push_back(entry);
        } else if (entry.filename() != entry_names::kLock) {
          lines.insert(absl::StrCat(own, entry.string().substr(root.size()), " ", status.st_ino, " ",
                                    status.st_size, " ", status.st_mtim.tv_sec, " ", status.st_mtim.tv_nsec,
                                    "\n"));
        }
      }
    }
  }
  return absl::StrJoin(lines, "");
}

void UnusedData::WriteEmptyMark(const std::string& files) {
  if (!can_mark_ || files.empty() || files == marked_files_) return;
  if (ReplaceFile(empty_mark_path_, files)) marked_files_ = files;
}

void UnusedData::TrackEmptyNode(bool is_empty) {
  if (!is_empty) {
    if (next_look_ != decltype(next_look_)::max()) ::unlink(empty_mark_path_.c_str());
    next_look_ = decltype(next_look_)::max();
    return;
  }
  const auto now = std::chrono::steady_clock::now();
  if (now < next_look_) return;
  next_look_ = now + kEmptyNodeLookInterval;
  // The files were seen before the node was last known to be empty, and have not changed since.
  const std::string before = std::exchange(seen_files_, DescribeFiles());
  if (before == seen_files_) WriteEmptyMark(before);
}

void UnusedData::MarkEmptyNode() { WriteEmptyMark(DescribeFiles()); }

bool UnusedData::HoldsEmptyNode() const {
  const std::string mark = ReadOwnMark(empty_mark_path_);
  if (mark.empty() || mark != DescribeFiles()) return false;
  const auto is_locked = [](const PluginDirectory& one) {
    return IsLockedFile(one.path + "/" + entry_names::kLock);
  };
  return std::ranges::none_of(directories_, is_locked);
}

bool UnusedData::DiscardEmptyNode() const {
  if (!HoldsEmptyNode()) return false;
  for (const PluginDirectory& directory : directories_) {
    if (!DeletePluginEntries(directory).empty()) return false;
  }
  ::unlink(empty_mark_path_.c_str());
  return true;
}

}  // namespace keyway
