// SPDX-License-Identifier: Apache-2.0
#include "host/data/unused_data.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <set>
#include <system_error>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/replace_file.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

constexpr size_t kMarkFileBytesMax = 1U << 20;
// It is much longer than a tick of the clock that stamps files.
constexpr std::chrono::milliseconds kEmptyNodeLookInterval{100};

bool HasPluginFiles(const std::string& directory) {
  std::error_code code;
  const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(directory, &code);
  return code || std::ranges::any_of(
                     entries, [](const auto& entry) { return entry.filename() != entry_names::kLock; });
}

// A mark lets this process delete files, so the mark of another user does not count.
std::string ReadOwnMark(const std::string& path) {
  struct stat status = {};
  std::string text;
  const bool is_own =
      ::lstat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) && status.st_uid == ::geteuid();
  return is_own && ReadNamedFile(path, kMarkFileBytesMax, &text).empty() ? text : "";
}

std::string ResolveDirectory(const std::string& path) {
  std::error_code code;
  return std::filesystem::weakly_canonical(std::filesystem::absolute(path, code) / "x", code).parent_path();
}

// Returns the directory's line in the mark of a restore, or an empty string. The lock file identifies the contents: a
// store that is moved or copied into the directory brings its own.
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

// The plugins report a directory that cannot be created, but they do not sync the name of one that exists.
std::string CreateSyncedDirectory(const std::filesystem::path& path) {
  if (::access(path.c_str(), F_OK) == 0 || !path.has_relative_path()) return "";
  std::string fault = CreateSyncedDirectory(path.parent_path());
  if (fault.empty() && ::mkdir(path.c_str(), 0700) == 0) fault = SyncFileOrDirectory(path.parent_path());
  if (!fault.empty()) ::rmdir(path.c_str());  // The next attempt must sync it again.
  return fault;
}

void CreateLockFile(const std::string& directory) {
  const std::string path = directory + "/" + entry_names::kLock;
  ::unlink(path.c_str());  // An old one may mark a clean shutdown, which the plugin would then erase.
  const layout::OpenFile file(path, O_WRONLY | O_CREAT | O_EXCL);
}

bool IsLockedFile(const std::string& path) {
  const layout::OpenFile file(path, O_RDONLY | O_NONBLOCK);
  return file.get() >= 0 && ::flock(file.get(), LOCK_SH | LOCK_NB) != 0;
}

}  // namespace

UnusedData::UnusedData(const Config& config, const std::vector<Options>& options)
    : data_dir_(config.data_dir),
      restoring_path_(data_dir_ + "/restoring"),
      empty_mark_path_(data_dir_ + "/empty-node"),
      directories_(ListPluginDirectories(config, options)) {
  for (const PluginDirectory& directory : directories_) {
    can_mark_ = can_mark_ && ResolveDirectory(directory.path) != ResolveDirectory(data_dir_);
  }
  NoteEmptyDirectories();
}

UnusedData::~UnusedData() {
  if (restoring_file_ >= 0) ::close(restoring_file_);
}

void UnusedData::NoteEmptyDirectories() {
  empty_paths_.clear();
  missing_paths_.clear();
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

// ---- a restore -------------------------------------------------------------------------------------------

std::string UnusedData::CheckNoRestore() const {
  if (IsLockedFile(restoring_path_)) return "a restore into " + data_dir_ + " is running. Wait for its end";
  if (::access(restoring_path_.c_str(), F_OK) != 0) return "";
  // The directories may have been emptied since, or the earlier data may have been put back.
  const std::string mark = ReadOwnMark(restoring_path_);
  const bool is_obsolete = std::ranges::all_of(directories_, [&](const PluginDirectory& directory) {
    return std::ranges::count(empty_paths_, directory.path) != 0 ||
           (!mark.empty() && !IsListedIn(mark, directory.path));
  });
  if (is_obsolete && ::unlink(restoring_path_.c_str()) == 0) return SyncFileOrDirectory(data_dir_);
  return "a restore into this data directory was interrupted. Run the restore again. If you have put other "
         "data in its place, delete " +
         restoring_path_;
}

std::string UnusedData::BeginRestore() {
  if (IsLockedFile(restoring_path_)) return "another restore into " + data_dir_ + " is running";
  const std::string interrupted = ReadOwnMark(restoring_path_);
  for (const PluginDirectory& directory : directories_) {
    if (!IsListedIn(interrupted, directory.path)) continue;
    if (std::string fault = DeletePluginEntries(directory); !fault.empty()) return fault;
  }
  DiscardEmptyNode();
  NoteEmptyDirectories();
  for (const PluginDirectory& directory : directories_) {
    // The kernel accepts a log that has files, if it has no entries.
    if (directory.kind == "storage" && std::ranges::count(empty_paths_, directory.path) == 0) {
      std::error_code code;
      (void)layout::ListPluginEntries(directory.path, &code);
      if (code) return ExplainFileFailure("list", directory.path, code);
      return directory.path +
             " is not empty. Restore into an empty or new directory, or set the data aside with "
             "`keywayctl snapshot restore --replace`";
    }
  }
  if (std::string fault = CreateSyncedDirectory(ResolveDirectory(data_dir_)); !fault.empty() || !can_mark_)
    return fault;
  std::string mark;
  for (const std::string& path : empty_paths_) {
    if (std::string fault = CreateSyncedDirectory(ResolveDirectory(path)); !fault.empty()) return fault;
    if (!IsLockedFile(path + "/" + entry_names::kLock)) CreateLockFile(path);
    mark += DescribeRestoreTarget(path);
  }
  if (!ReplaceFile(restoring_path_, mark))
    return errno == EIO ? ExplainFileFailure("write", restoring_path_, {EIO, std::generic_category()}) : "";
  restoring_file_ = ::open(restoring_path_.c_str(), O_RDONLY | O_CLOEXEC);
  ::flock(restoring_file_, LOCK_EX);
  return "";
}

std::string UnusedData::EndRestore(bool is_complete) {
  if ((!is_complete && !UndoCreation()) || ::access(restoring_path_.c_str(), F_OK) != 0) return "";
  std::error_code code;
  const std::string fault =
      std::filesystem::remove(restoring_path_, code) ? SyncFileOrDirectory(data_dir_) : "";
  if (is_complete && !fault.empty()) {
    std::fprintf(stderr, "Warning: %s. The data is complete. If %s reappears after a crash, delete it.\n",
                 fault.c_str(), restoring_path_.c_str());
  }
  return ExplainFileFailure("delete", restoring_path_, code);
}

// ---- an empty node ---------------------------------------------------------------------------------------

// Returns an empty string if a directory cannot be read.
std::string UnusedData::DescribeFiles() const {
  std::set<std::string> lines;
  std::error_code code;
  std::vector<std::filesystem::path> rest;
  for (const PluginDirectory& directory : directories_) rest.emplace_back(ResolveDirectory(directory.path));
  while (!rest.empty()) {
    const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(rest.back(), &code);
    if (code) return "";
    rest.pop_back();
    for (const std::filesystem::path& entry : entries) {
      struct stat status = {};
      if (::lstat(entry.c_str(), &status) != 0) return "";
      if (S_ISDIR(status.st_mode)) {
        rest.push_back(entry);
      } else if (entry.filename() != entry_names::kLock) {
        lines.insert(absl::StrCat(entry.string(), " ", status.st_ino, " ", status.st_size, " ",
                                  status.st_mtim.tv_sec, " ", status.st_mtim.tv_nsec, "\n"));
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

bool UnusedData::DiscardEmptyNode() const {
  const std::string mark = ReadOwnMark(empty_mark_path_);
  if (mark.empty() || mark != DescribeFiles()) return false;
  const auto is_locked = [](const PluginDirectory& one) {
    return IsLockedFile(one.path + "/" + entry_names::kLock);
  };
  if (std::ranges::any_of(directories_, is_locked)) return false;
  for (const PluginDirectory& directory : directories_) {
    if (!DeletePluginEntries(directory).empty()) return false;
  }
  ::unlink(empty_mark_path_.c_str());
  return true;
}

}  // namespace keyway
