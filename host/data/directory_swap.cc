// SPDX-License-Identifier: Apache-2.0
#include "host/data/directory_swap.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <ranges>
#include <string_view>
#include <system_error>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "host/common/file_status.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "layout/engine_files.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

constexpr char kWorkName[] = "removed-00", kRecordName[] = "committed";
constexpr char kNewName[] = "new", kReadyName[] = "ready", kOldName[] = "old";
constexpr char kRecordFormatLine[] = "format 1";
constexpr size_t kRecordBytesMax = 16384;

fs::path GetWorkPath(const fs::path& directory) { return directory / kWorkName; }

absl::Status CheckPresence(const fs::path& path, bool* is_present) {
  KW_ASSIGN_OR_RETURN(*is_present, IsEntryPresent(path));
  return absl::OkStatus();
}

absl::Status ListAllEntries(const fs::path& directory, std::vector<fs::path>* entries) {
  std::error_code code;
  *entries = layout::ListEntries(directory, "", &code);
  return MakeFileStatus(code.value(), "list", directory);
}

absl::Status SyncEntryTree(const fs::path& root) {
  std::error_code code;
  for (fs::recursive_directory_iterator at(root, code), end; !code && at != end; at.increment(code))
    KW_RETURN_IF_ERROR(SyncEntry(at->path()));
  return code ? MakeFileStatus(code.value(), "list", root) : SyncEntry(root);
}

// The member must be able to finish a swap that root has begun.
void GiveToOwnerOf(const fs::path& model, const fs::path& path) {
  struct stat owner = {};
  if (::geteuid() != 0 || ::stat(model.c_str(), &owner) != 0 || owner.st_uid == 0) return;
  // Some volumes force an owner.
  if (::fchownat(AT_FDCWD, path.c_str(), owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW) != 0) return;
}

absl::Status CreateWorkDirectory(const fs::path& path) {
  KW_RETURN_IF_ERROR(MakeFileStatus(::mkdir(path.c_str(), 0700) == 0 ? 0 : errno, "create", path));
  GiveToOwnerOf(path.parent_path(), path);
  return absl::OkStatus();
}

absl::Status CheckWorkHasNoForeignLinks(const fs::path& directory) {
  if (std::error_code ignored; fs::is_symlink(GetWorkPath(directory), ignored))
    return absl::FailedPreconditionError(GetWorkPath(directory).string() + " is a link. Delete it");
  for (const char* name : {kNewName, kReadyName, kOldName})
    KW_RETURN_IF_ERROR(CheckNoForeignLinks(GetWorkPath(directory) / name));
  return absl::OkStatus();
}

// Finds out whether `entry` is or contains one of the directories, as when the store's directory holds the log's.
absl::Status CheckHoldsDirectory(const fs::path& entry, const std::vector<PluginDirectory>& directories,
                                 bool* holds) {
  *holds = false;
  std::error_code code;
  if (fs::symlink_status(entry, code).type() == fs::file_type::regular) return absl::OkStatus();
  const std::string outer = fs::weakly_canonical(entry, code) / "";
  for (const PluginDirectory& directory : directories) {
    if (!code) *holds |= (fs::weakly_canonical(directory.path, code) / "").string().starts_with(outer);
  }
  return MakeFileStatus(code.value(), "resolve", entry);
}

}  // namespace

struct DirectorySwap::Record {
  static absl::StatusOr<Record> Read(const fs::path& path) {
    std::string text;
    if (const std::string error = ReadNamedFile(path, kRecordBytesMax, &text); !error.empty())
      return absl::UnavailableError(absl::StrCat("cannot read the record of a swap: ", error));
    Record record;
    for (const absl::string_view line : absl::StrSplit(text, '\n')) {
      const std::pair<std::string, std::string> item = absl::StrSplit(line, absl::MaxSplits(' ', 1));
      const std::pair<std::string, std::string> words = absl::StrSplit(item.second, absl::MaxSplits(' ', 1));
      if (item.first == "command") record.command = item.second;
      if (item.first == "keep") record.kept_name = item.second;
      if (item.first == "token") record.sets_token_aside = true;
      if (item.first == "directory") record.directories.push_back({words.first, "", words.second});
    }
    const bool has_valid_name = record.kept_name.empty() || IsSetAsideName(record.kept_name);
    if (text.starts_with(absl::StrCat(kRecordFormatLine, "\n")) && has_valid_name &&
        !record.directories.empty()) {
      return record;
    }
    return absl::FailedPreconditionError(
        path.string() + " is damaged, or has a newer format. Start the release of Keyway that wrote it");
  }

  std::string command, kept_name;
  bool sets_token_aside = false;
  std::vector<PluginDirectory> directories;  // The paths are left out, so that a directory can be moved.
};

DirectorySwap::DirectorySwap(std::vector<PluginDirectory> directories, std::string member_dir)
    : directories_(std::move(directories)), member_dir_(std::move(member_dir)) {
  std::erase_if(directories_, [](const PluginDirectory& directory) { return directory.path.empty(); });
  if (directories_.size() == 2 && directories_[1].kind == "storage")
    std::swap(directories_[0], directories_[1]);
}

std::string DirectorySwap::GetNewPath(const std::string& directory) {
  return GetWorkPath(directory) / kNewName;
}

// The DirectoryLock does not reach other machines that mount the same volume, but the plugins' lock files do.
absl::Status DirectorySwap::LockOldFiles() {
  for (const PluginDirectory& directory : directories_) {
    const fs::path path = fs::path(directory.path) / entry_names::kLock;
    const int file = locks_.emplace_back(path, O_RDWR | O_NOFOLLOW | O_NONBLOCK).get();
    if (file < 0 && (errno == ENOENT || errno == ENOTDIR)) continue;
    if (file < 0) return MakeFileStatus(errno, "open", path);
    if (::flock(file, LOCK_EX | LOCK_NB) == 0) continue;
    return absl::FailedPreconditionError(
        "the member that uses " + directory.path +
        " is running, or another process uses this directory. Stop it first");
  }
  return absl::OkStatus();
}

// ---- interrupted commands --------------------------------------------------------------------------------

absl::Status DirectorySwap::FinishCommitted() {
  for (const PluginDirectory& first : directories_) {
    bool is_present = false;
    KW_RETURN_IF_ERROR(CheckPresence(GetWorkPath(first.path) / kRecordName, &is_present));
    if (!is_present) continue;
    for (const PluginDirectory& directory : directories_)
      KW_RETURN_IF_ERROR(CheckWorkHasNoForeignLinks(directory.path));
    absl::Status status = LockOldFiles();
    if (status.ok()) status = Finish(first);
    locks_.clear();
    KW_RETURN_IF_ERROR(status);
  }
  return absl::OkStatus();
}

absl::Status DirectorySwap::CleanUp() {
  KW_RETURN_IF_ERROR(FinishCommitted());
  for (const PluginDirectory& directory : directories_) {
    const fs::path work = GetWorkPath(directory.path);
    bool is_present = false;
    KW_RETURN_IF_ERROR(CheckPresence(work, &is_present));
    if (!is_present) continue;
    std::vector<fs::path> old_files;
    KW_RETURN_IF_ERROR(CheckWorkHasNoForeignLinks(directory.path));
    KW_RETURN_IF_ERROR(ListAllEntries(work / kOldName, &old_files));
    if (!old_files.empty()) {
      return absl::FailedPreconditionError(
          work.string() +
          " holds the data of an interrupted command, whose record should be in the store's directory. Check "
          "[storage] dir, and that its disk is mounted. If that disk is lost, move this directory elsewhere");
    }
    KW_RETURN_IF_ERROR(DeleteEntry(work));
  }
  return absl::OkStatus();
}

// ---- a new swap ------------------------------------------------------------------------------------------

absl::Status DirectorySwap::CheckSpace(const SpaceNeed& need) const {
  if (directories_.empty() || directories_.front().kind != "storage") return absl::OkStatus();
  const std::string& store = directories_.front().path;
  const uint64_t free_bytes = MeasureFreeBytes(store);
  if (need.bytes <= free_bytes) return absl::OkStatus();
  constexpr uint64_t kMegabyte = 1'000'000;
  const std::string facts =
      absl::StrCat("the new store has about ", (need.bytes / kMegabyte) + 1, " MB of data, and the disk of ",
                   store, " has ", free_bytes / kMegabyte, " MB free");
  if (need.is_certain) {
    return absl::ResourceExhaustedError(
        "not enough disk space: " + facts +
        ". Any old data stays until the new store is complete. Free disk space, and run the command again");
  }
  std::fprintf(stderr, "Warning: %s. Unless the engine compresses it enough, the command will fail.\n",
               facts.c_str());
  return absl::OkStatus();
}

absl::Status DirectorySwap::Begin(const SpaceNeed& need) {
  KW_RETURN_IF_ERROR(CheckSpace(need));
  for (const PluginDirectory& directory : directories_) {
    const fs::path work = GetWorkPath(directory.path);
    KW_RETURN_IF_ERROR(CheckNoForeignLinks(directory.path));
    KW_RETURN_IF_ERROR(CreateSyncedDirectories(directory.path, &created_paths_));
    KW_RETURN_IF_ERROR(CreateWorkDirectory(work));
    work_paths_.push_back(work);
    for (const char* name : {kNewName, kOldName}) KW_RETURN_IF_ERROR(CreateWorkDirectory(work / name));
  }
  return absl::OkStatus();
}

void DirectorySwap::Abort() {
  if (!is_committed_) {
    // The next CleanUp() deletes whatever stays.
    for (const fs::path& work : work_paths_) DeleteEntry(work).IgnoreError();
    for (const fs::path& path : std::views::reverse(created_paths_)) ::rmdir(path.c_str());
  }
  work_paths_.clear();
  created_paths_.clear();
  locks_.clear();
}

absl::Status DirectorySwap::WriteRecord(const SwapPlan& plan) {
  if (plan.keeps_old_files) {
    const auto paths = std::views::transform(directories_, &PluginDirectory::path);
    KW_ASSIGN_OR_RETURN(kept_name_, ChooseKeptName({paths.begin(), paths.end()}));
  }
  std::string text = absl::StrCat(kRecordFormatLine, "\ncommand ", plan.command, "\n");
  if (plan.keeps_old_files) absl::StrAppend(&text, "keep ", kept_name_, "\n");
  if (plan.keeps_old_files && plan.sets_token_aside) text += "token\n";
  for (const PluginDirectory& directory : directories_) {
    const std::string plugin = plan.takes_all_files ? "" : fs::path(directory.plugin).filename().string();
    absl::StrAppend(&text, "directory ", directory.kind, " ", plugin, "\n");
  }
  const fs::path work = work_paths_.front(), draft = work / "record";
  const layout::OpenFile file(draft, O_WRONLY | O_CREAT | O_EXCL);
  if (file.get() < 0 || !layout::WriteAll(file.get(), text)) return MakeFileStatus(errno, "write", draft);
  GiveToOwnerOf(work, draft);
  for (const fs::path& each : work_paths_) {
    KW_RETURN_IF_ERROR(SyncEntryTree(each));
    KW_RETURN_IF_ERROR(SyncEntry(each.parent_path()));
  }
  return MoveEntry(draft, work / kRecordName);
}

absl::Status DirectorySwap::Commit(const SwapPlan& plan) {
  if (directories_.empty()) return absl::OkStatus();
  KW_RETURN_IF_ERROR(LockOldFiles());
  KW_RETURN_IF_ERROR(WriteRecord(plan));
  is_committed_ = true;
  const absl::Status status = Finish(directories_.front());
  locks_.clear();
  if (status.ok()) return status;
  return {status.code(),
          absl::StrCat(status.message(), ". The new data is complete. Correct the cause, and run `",
                       plan.command, "` again or start the member")};
}

std::vector<std::string> DirectorySwap::ListKeptPaths() const {
  std::vector<std::string> paths;
  for (const PluginDirectory& directory : directories_) {
    const fs::path path = fs::path(directory.path) / kept_name_;
    if (std::error_code ignored; !kept_name_.empty() && fs::exists(path, ignored)) paths.push_back(path);
  }
  return paths;
}

// ---- the steps after the commit --------------------------------------------------------------------------

absl::Status DirectorySwap::Finish(const PluginDirectory& first) {
  const fs::path work = GetWorkPath(first.path);
  const absl::StatusOr<Record> record = Record::Read(work / kRecordName);
  KW_RETURN_IF_ERROR(record.status());
  KW_RETURN_IF_ERROR(SyncEntry(work));
  bool is_untouched = false;
  KW_RETURN_IF_ERROR(CheckPresence(work / kNewName, &is_untouched));
  if (is_untouched) KW_RETURN_IF_ERROR(SwapOtherDirectories(first, *record));
  KW_RETURN_IF_ERROR(SwapFiles(first.path, record->directories.front().plugin, record->kept_name));
  for (const PluginDirectory& directory : directories_) {
    if (&directory != &first) ::rmdir(GetWorkPath(directory.path).c_str());
  }
  finished_command_ = record->command;
  return DeleteEntry(work);
}

// Their empty work directories stay until the end, so a missing one reveals a wrong path.
absl::Status DirectorySwap::SwapOtherDirectories(const PluginDirectory& first, const Record& record) {
  for (const PluginDirectory& other : std::views::drop(record.directories, 1)) {
    const auto found = std::ranges::find(directories_, other.kind, &PluginDirectory::kind);
    bool is_present = false;
    if (found != directories_.end()) KW_RETURN_IF_ERROR(CheckPresence(GetWorkPath(found->path), &is_present));
    if (!is_present) {
      return absl::FailedPreconditionError(absl::StrCat(
          "`", record.command, "` was interrupted in ", first.path, ", and its new ", other.kind,
          " cannot be found. Start the member or run that command again, with the same [", other.kind,
          "] dir. If that directory is lost, move ", GetWorkPath(first.path).string(), " elsewhere first"));
    }
    KW_RETURN_IF_ERROR(SwapFiles(found->path, other.plugin, record.kept_name));
  }
  if (!record.sets_token_aside || member_dir_.empty()) return absl::OkStatus();
  const fs::path token = fs::path(member_dir_) / "cluster-token";
  bool has_token = false;
  KW_RETURN_IF_ERROR(CheckPresence(token, &has_token));
  if (has_token) KW_RETURN_IF_ERROR(MoveEntry(token, token.string() + "." + record.kept_name));
  const absl::Status status = SyncEntry(member_dir_);
  return absl::IsNotFound(status) ? absl::OkStatus() : status;
}

absl::Status DirectorySwap::MoveOldFiles(const fs::path& directory, const std::string& plugin) const {
  const fs::path work = GetWorkPath(directory);
  std::error_code code;
  const std::vector<fs::path> entries = layout::ListPluginEntries(directory, &code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "list", directory));
  for (const fs::path& entry : entries) {
    const std::string name = entry.filename();
    bool has_successor = false;
    KW_RETURN_IF_ERROR(CheckPresence(work / kNewName / name, &has_successor));
    // The held lock file stays until the new one replaces it.
    const bool is_old = name == entry_names::kLock ? !has_successor
                                                   : has_successor || layout::IsWrittenByPlugin(plugin, name);
    bool holds_directory = false;
    if (is_old) KW_RETURN_IF_ERROR(CheckHoldsDirectory(entry, directories_, &holds_directory));
    if (is_old && !holds_directory) KW_RETURN_IF_ERROR(MoveEntry(entry, work / kOldName / name));
  }
  KW_RETURN_IF_ERROR(SyncEntry(work / kOldName));
  return SyncEntry(directory);
}

// Each step begins by syncing the previous one, because the process that did that step may have died before its sync.
absl::Status DirectorySwap::SwapFiles(const fs::path& directory, const std::string& plugin,
                                      const std::string& kept_name) {
  const fs::path work = GetWorkPath(directory), ready = work / kReadyName, old = work / kOldName;
  bool has_new = false;
  KW_RETURN_IF_ERROR(CheckPresence(work / kNewName, &has_new));
  if (has_new) {
    KW_RETURN_IF_ERROR(MoveOldFiles(directory, plugin));
    KW_RETURN_IF_ERROR(MoveEntry(work / kNewName, ready));
  }
  KW_RETURN_IF_ERROR(SyncEntry(work));
  std::vector<fs::path> entries;
  KW_RETURN_IF_ERROR(ListAllEntries(ready, &entries));
  ::flock(locks_.emplace_back(ready / entry_names::kLock, O_RDWR | O_NOFOLLOW | O_NONBLOCK).get(),
          LOCK_EX | LOCK_NB);
  for (const fs::path& entry : entries) KW_RETURN_IF_ERROR(MoveEntry(entry, directory / entry.filename()));
  KW_RETURN_IF_ERROR(SyncEntry(directory));
  KW_RETURN_IF_ERROR(DeleteEntry(ready));
  KW_RETURN_IF_ERROR(ListAllEntries(old, &entries));
  std::erase(entries, old / entry_names::kLock);
  KW_RETURN_IF_ERROR(kept_name.empty() || entries.empty() ? DeleteEntry(old)
                                                          : MoveEntry(old, directory / kept_name));
  KW_RETURN_IF_ERROR(SyncEntry(directory));
  return SyncEntry(work);
}

absl::StatusOr<std::string> ChooseKeptName(const std::vector<fs::path>& directories) {
  for (int number = 1;; ++number) {
    std::string name = std::string(entry_names::kSetAsidePrefix) + std::to_string(number);
    bool is_taken = false;
    for (const fs::path& directory : directories) {
      if (!is_taken) KW_RETURN_IF_ERROR(CheckPresence(directory / name, &is_taken));
    }
    if (!is_taken) return name;
  }
}

std::vector<fs::path> ListKeptDirectories(const fs::path& directory) {
  std::vector<fs::path> paths = layout::ListEntries(directory, entry_names::kSetAsidePrefix);
  std::erase_if(paths, [](const fs::path& path) {
    const std::string name = path.filename();
    return !IsSetAsideName(name) || name[entry_names::kSetAsidePrefix.size()] == '0';
  });
  std::ranges::sort(paths);
  return paths;
}

}  // namespace keyway
