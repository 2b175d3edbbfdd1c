// SPDX-License-Identifier: Apache-2.0
#include "host/data/member_directory.h"

#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <print>
#include <ranges>
#include <utility>

#include "absl/strings/str_split.h"
#include "host/common/etcd_layout.h"
#include "host/common/file_status.h"
#include "host/times/time_file.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/key_source.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

constexpr size_t kMarkFileBytesMax = 1U << 20;
constexpr char kRestoreMarkHeader[] = "A restore is running, or was interrupted.\n";
constexpr char kHasDataText[] =
    "This member has had data, so it does not bootstrap a cluster from an empty store.\n";
constexpr char kEtcdGuardText[] =
    "This is a Keyway data directory. etcd refuses to start on a directory that contains a file named\n"
    "\"proxy\". Without this file, etcd would start here with an empty store.\n"
    "To move the data to etcd, run `keywayctl export`, then `etcdutl snapshot restore`.\n";
// It is much longer than a tick of the clock that stamps files.
constexpr std::chrono::milliseconds kEmptyNodeLookInterval{100};

// A mark lets this process delete files, so the mark of another user does not count. Root may create its files in the name
// of the data's owner.
std::string ReadOwnMark(const std::string& path) {
  struct stat status = {};
  std::string text;
  const bool is_own = ::lstat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) &&
                      std::cmp_equal(status.st_uid, static_cast<uid_t>(::setfsuid(static_cast<uid_t>(-1))));
  return is_own && ReadNamedFile(path, kMarkFileBytesMax, &text).empty() ? text : "";
}

// Returns whether `mark` has each of the lines, and there is one.
bool HasAllLines(const std::string& mark, const std::string& text) {
  const std::vector<std::string> lines = absl::StrSplit(text, '\n', absl::SkipEmpty());
  const auto is_listed = [all = "\n" + mark](const std::string& line) {
    return all.contains("\n" + line + "\n");
  };
  return !lines.empty() && std::ranges::all_of(lines, is_listed);
}

// The shipped log tolerates other files in its directory.
absl::StatusOr<bool> HasDataFiles(const PluginDirectory& directory) {
  std::error_code code;
  const std::vector<fs::path> entries = layout::ListPluginEntries(directory.path, &code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "list", directory.path));
  return std::ranges::any_of(entries, [&](const fs::path& entry) {
    const std::string name = entry.filename();
    return name != entry_names::kLock &&
           (directory.kind == "storage" || layout::IsWrittenByPlugin(directory.plugin, name));
  });
}

// A restore downloads beside the store. See TemporaryFile::Make().
void DeleteAbandonedDownloads(const fs::path& directory) {
  constexpr std::string_view kPrefix = "keyway-backup-", kRandomPart = "XXXXXX";
  for (const fs::path& file : layout::ListEntries(directory, kPrefix)) {
    if (file.filename().string().size() == kPrefix.size() + kRandomPart.size()) ::unlink(file.c_str());
  }
}

}  // namespace

MemberDirectory::MemberDirectory(MemberPaths paths, std::vector<int> inherited_locks)
    : paths_(std::move(paths)),
      has_marks_(!paths_.directories.empty() && !paths_.member_dir.empty() &&
                 !IsInsidePluginDirectory(paths_.member_dir)),
      lock_(std::move(inherited_locks)) {}

bool MemberDirectory::IsInsidePluginDirectory(const std::string& path) const {
  return std::ranges::any_of(paths_.directories, [&](const PluginDirectory& directory) {
    return &directory.path != &path && IsInsideDirectory(path, directory.path);
  });
}

// ---- the state -------------------------------------------------------------------------------------------

absl::Status MemberDirectory::Lock(const std::string& directory, bool creates) {
  // The plugins explain a directory that they cannot use, but they could not see a failed sync.
  if (creates && !IsInsidePluginDirectory(directory) && CheckNoForeignLinks(directory).ok()) {
    const absl::Status status = CreateSyncedDirectories(directory, &created_paths_);
    if (status.code() == absl::ErrnoToStatusCode(EIO)) return status;
  }
  absl::Status status = lock_.Add(directory);
  if (!status.ok()) ConfirmCreation();  // The other process uses it now.
  return status;
}

absl::Status MemberDirectory::Open(Access access) {
  const bool creates = access == Access::kRestore || access == Access::kCreate;
  if (has_marks_) {
    KW_RETURN_IF_ERROR(Lock(paths_.data_dir, creates));
    KW_ASSIGN_OR_RETURN(const bool has_etcd_layout, IsEntryPresent(paths_.data_dir + kEtcdLayoutMark));
    if (has_etcd_layout && paths_.member_dir == paths_.data_dir)
      return absl::UnavailableError("another process has just changed " + paths_.data_dir + ". Try again");
    if (creates && paths_.member_dir != paths_.data_dir)
      KW_RETURN_IF_ERROR(MarkEtcdLayout(paths_.data_dir, &created_paths_));
    KW_RETURN_IF_ERROR(MoveIntoMember(paths_.data_dir));
  }
  for (const PluginDirectory& directory : paths_.directories) {
    KW_RETURN_IF_ERROR(Lock(directory.path, /*creates=*/false));
    KW_RETURN_IF_ERROR(CheckPluginIsClosed(directory.path));
  }
  DirectorySwap swap(paths_.directories, paths_.member_dir);
  KW_RETURN_IF_ERROR(access == Access::kRead ? swap.FinishCommitted() : swap.CleanUp());
  finished_command_ = swap.finished_command();
  if (!paths_.member_dir.empty() && access != Access::kRead) KW_RETURN_IF_ERROR(FinishPendingMoves(paths_));
  for (const PluginDirectory& directory : paths_.directories) {
    KW_RETURN_IF_ERROR(Lock(directory.path, access == Access::kCreate));
    if (creates) DeleteAbandonedDownloads(directory.path);
  }
  KW_ASSIGN_OR_RETURN(state_, ReadState());
  KW_ASSIGN_OR_RETURN(history_, ReadHistory());
  for (const PluginDirectory& directory : paths_.directories) {
    if (!HasDataFiles(directory).value_or(true)) ++empty_count_;
  }
  return absl::OkStatus();
}

absl::StatusOr<MemberState> MemberDirectory::ReadState() const {
  KW_ASSIGN_OR_RETURN(const bool is_restoring, has_marks_ ? IsEntryPresent(restore_mark()) : false);
  const std::string mark = is_restoring ? ReadOwnMark(restore_mark()) : "";
  bool has_store = false, has_log = false, has_partial_files = false;
  for (const PluginDirectory& directory : paths_.directories) {
    KW_ASSIGN_OR_RETURN(const bool has_files, HasDataFiles(directory));
    const bool is_partial = HasAllLines(mark, DescribeLockFile(directory.path));
    (is_partial ? has_partial_files : directory.kind == "storage" ? has_store : has_log) |= has_files;
  }
  if (!has_store && !has_log) return is_restoring ? MemberState::kRestoreInterrupted : MemberState::kNoFiles;
  if (HoldsEmptyNode()) return is_restoring ? MemberState::kRestoreInterrupted : MemberState::kEmptyNode;
  if (!is_restoring) return has_store ? MemberState::kData : MemberState::kLogOnly;
  if (mark.empty() || !has_store || has_partial_files) return MemberState::kRestoreUnknown;
  return HasAllLines(mark, DescribeFiles(paths_.directories, FileScope::kOfPlugins))
             ? MemberState::kRestoreInstalled
             : MemberState::kRestoreAbandoned;
}

absl::StatusOr<DataHistory> MemberDirectory::ReadHistory() const {
  // Up to release 0.7, an interrupted `snapshot restore --replace` left nothing but such subdirectories.
  const auto keeps_data = [](const PluginDirectory& one) { return !ListKeptDirectories(one.path).empty(); };
  if (std::ranges::any_of(paths_.directories, keeps_data) ||
      (has_marks_ && !layout::ListEntries(paths_.member_dir, entry_names::kSetAsidePrefix).empty())) {
    return DataHistory::kSetAside;
  }
  if (!has_marks_) return DataHistory::kNone;
  KW_ASSIGN_OR_RETURN(const bool is_recorded, IsEntryPresent(paths_.member_dir + layout::kHasDataFileName));
  // Releases up to 0.8 wrote no mark.
  return is_recorded || times::HasRecordedWrite(paths_.member_dir) ? DataHistory::kRecorded
                                                                   : DataHistory::kNone;
}

bool MemberDirectory::IsEncrypted() const {
  return std::ranges::any_of(paths_.directories,
                             [](const PluginDirectory& one) { return IsEncryptedDirectory(one.path); });
}

// ---- new files -------------------------------------------------------------------------------------------

absl::Status MemberDirectory::CheckCanRecordData() const {
  if (!has_marks_ || ::faccessat(AT_FDCWD, paths_.member_dir.c_str(), W_OK | X_OK, AT_EACCESS) == 0)
    return absl::OkStatus();
  if (errno == EPERM) return absl::OkStatus();  // Old seccomp profiles refuse the check itself.
  return absl::FailedPreconditionError(
      "[node] data_dir " + paths_.data_dir +
      " must be a directory that this user can write to. The member records there that it has data");
}

absl::Status MemberDirectory::RecordData() {
  UpdateLinks();
  if (!has_marks_) return absl::OkStatus();
  const std::string mark = paths_.member_dir + layout::kHasDataFileName;
  KW_ASSIGN_OR_RETURN(const bool is_recorded, IsEntryPresent(mark));
  if (is_recorded) return absl::OkStatus();
  created_paths_.emplace_back(mark);
  return WriteEntry(mark, kHasDataText);
}

void MemberDirectory::UpdateLinks() const {
  if (paths_.member_dir != paths_.data_dir) UpdateLinksIntoMember(paths_.data_dir);
}

absl::Status MemberDirectory::KeepEtcdOut() {
  UpdateLinks();
  const std::string path = paths_.data_dir + "/proxy";
  const layout::OpenFile file(path, O_WRONLY | O_CREAT | O_EXCL);
  if (file.get() < 0) return MakeFileStatus(errno == EEXIST || errno == ENOENT ? 0 : errno, "create", path);
  created_paths_.emplace_back(path);
  // The name alone stops etcd, so the text may be lost on a full disk.
  layout::WriteAll(file.get(), kEtcdGuardText);
  return absl::OkStatus();
}

absl::Status MemberDirectory::BeginPlugins() {
  if (!IsIntact())
    return absl::UnavailableError("a directory of this member was replaced or mounted meanwhile. Try again");
  for (const PluginDirectory& directory : paths_.directories) {
    KW_RETURN_IF_ERROR(Lock(directory.path, /*creates=*/true));
    if (!HasDataFiles(directory).value_or(true)) filled_directories_.push_back(directory);
  }
  return absl::OkStatus();
}

void MemberDirectory::UndoCreation() {
  // A disk that was mounted meanwhile has brought the member's real files.
  if (std::exchange(is_confirmed_, true) || !IsIntact()) return;
  // A crash must not leave the mark without a store.
  const fs::path mark = paths_.member_dir + layout::kHasDataFileName;
  if (std::ranges::contains(created_paths_, mark)) ::unlink(mark.c_str());
  for (const PluginDirectory& directory : filled_directories_) {
    if (!DeletePluginEntries(directory).ok()) return;
    if (IsInsidePluginDirectory(directory.path)) ::rmdir(directory.path.c_str());
  }
  // A first start leaves no links, so that keyway-etcd can remove the data directory.
  if (!filled_directories_.empty() && lacked_all_files()) RemoveLinksIntoMember(paths_.data_dir);
  for (const fs::path& path : std::views::reverse(created_paths_)) (void)std::remove(path.c_str());
}

// ---- a restore -------------------------------------------------------------------------------------------

absl::Status MemberDirectory::BeginRestore() {
  if (has_marks_ && ::access(restore_mark().c_str(), F_OK) != 0) {
    KW_RETURN_IF_ERROR(CheckCanRecordData());
    created_paths_.insert(created_paths_.end(), {restore_mark(), restore_mark() + ".new"});
    KW_RETURN_IF_ERROR(WriteEntry(restore_mark(), kRestoreMarkHeader));
  }
  for (const PluginDirectory& directory : paths_.directories)
    KW_RETURN_IF_ERROR(Lock(directory.path, /*creates=*/true));
  return absl::OkStatus();
}

absl::Status MemberDirectory::MarkRestoredFiles() const {
  if (!has_marks_) return absl::OkStatus();
  // The result of an earlier restore stays in place until the commit.
  std::string earlier = ReadOwnMark(restore_mark());
  if (earlier.empty() || earlier.size() > kMarkFileBytesMax / 2) earlier = kRestoreMarkHeader;
  const std::string files = DescribeFiles(paths_.directories, FileScope::kNew);
  if (files.empty())
    return absl::UnavailableError(
        "cannot list the restored files. Check the disk, and run the command again");
  return WriteEntry(restore_mark(), earlier + files);
}

absl::Status MemberDirectory::EndRestore() const {
  if (!has_marks_) return absl::OkStatus();
  ::unlink(empty_mark().c_str());
  KW_RETURN_IF_ERROR(DeleteEntry(restore_mark()));
  // A mark that reappears after a crash does not prevent a start.
  if (const absl::Status status = SyncEntry(paths_.member_dir); !status.ok())
    std::println(stderr, "Warning: {}. The restored data is complete.", std::string(status.message()));
  return absl::OkStatus();
}

// ---- an empty node ---------------------------------------------------------------------------------------

// If the mark cannot be written, the operator has to empty the directories. The operator may also bring back a missing store
// while the empty node runs, and its files must not be taken for that node's.
void MemberDirectory::WriteEmptyMark(const std::string& files) {
  if (!has_marks_ || files.empty() || files == marked_files_) return;
  if (history_ == DataHistory::kRecorded || !IsIntact()) return;
  if (WriteEntry(empty_mark(), files).ok()) marked_files_ = files;
}

void MemberDirectory::TrackEmptyNode(bool is_empty) {
  if (!is_empty) {
    if (next_look_ != decltype(next_look_)::max()) ::unlink(empty_mark().c_str());
    next_look_ = decltype(next_look_)::max();
    return;
  }
  const auto now = std::chrono::steady_clock::now();
  if (now < next_look_) return;
  next_look_ = now + kEmptyNodeLookInterval;
  // The files were seen before the node was last known to be empty, and have not changed since.
  const std::string before = std::exchange(seen_files_, DescribeFiles(paths_.directories));
  if (before == seen_files_) WriteEmptyMark(before);
}

bool MemberDirectory::HoldsEmptyNode() const {
  const std::string mark = has_marks_ ? ReadOwnMark(empty_mark()) : "";
  return !mark.empty() && mark == DescribeFiles(paths_.directories);
}

bool MemberDirectory::DiscardEmptyNode() {
  const auto is_closed = [](const PluginDirectory& one) { return CheckPluginIsClosed(one.path).ok(); };
  const auto is_deleted = [](const PluginDirectory& one) { return DeletePluginEntries(one).ok(); };
  if (!HoldsEmptyNode() || !std::ranges::all_of(paths_.directories, is_closed) ||
      !std::ranges::all_of(paths_.directories, is_deleted)) {
    return false;
  }
  ::unlink(empty_mark().c_str());
  return true;
}

}  // namespace keyway
