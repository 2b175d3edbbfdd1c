// SPDX-License-Identifier: Apache-2.0
#include "snapshot/backup_output.h"

#include <ctime>
#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "backup/increment.h"
#include "backup/place.h"
#include "backup/read/backup_outline.h"
#include "output/progress.h"
#include "output/result.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kBboltPageBytesMin = 1024;

// Opens and locks a part that nobody else could have written, can read, or writes to. -1: it is none.
int OpenLeftPart(const fs::path& path, struct stat* status) {
  const int file = ::open(path.c_str(), O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
  if (file < 0) return -1;
  struct stat now = {};
  const bool is_ours = LockPart(file, F_OFD_SETLK) && ::fstat(file, status) == 0 &&
                       S_ISREG(status->st_mode) && (status->st_mode & 077) == 0 &&
                       status->st_uid == ::geteuid() && status->st_nlink == 1 &&
                       // Until it was locked, whoever had it may have given it its last name.
                       ::lstat(path.c_str(), &now) == 0 && now.st_ino == status->st_ino;
  if (is_ours) return file;
  ::close(file);
  return -1;
}

std::string NameOf(const std::string& file) { return file.substr(file.find_last_of('/') + 1); }
std::string FolderOf(const std::string& file) {
  const std::string folder = file.substr(0, file.size() - NameOf(file).size());
  return folder.empty() ? "." : folder;
}
// `endpoint`: as for BackupOutput.
std::unique_ptr<BackupPlace> PlaceAt(const std::string& folder, const std::string& endpoint,
                                     int64_t upload_mbit_per_s = 0, const ProgressCallback& on_progress = nullptr) {
  S3Access access = ParseS3Url(folder) ? S3AccessOf(endpoint, on_progress) : S3Access();
  access.upload_mbit_per_s = upload_mbit_per_s;
  return BackupPlace::Of(folder, access);
}

// What a backup says of itself, without what is in it.
struct Link {
  std::string id, base_id;  // `base_id`: empty if it is no increment.
};

PlaceStatus ReadLink(BackupPlace* place, const std::string& name, Link* out) {
  std::string head;
  PlaceStatus status = place->ReadBegin(name, kEncryptedBackupHeadBytes, &head);
  if (!status.ok()) return status;
  out->base_id = head.starts_with(kIncrementMark) ? head.substr(kIncrementMark.size(), kBackupDigestBytes)
                                                  : BaseOfEncryptedBackup(head);
  if (out->base_id.empty()) return {};
  return place->ReadEnd(name, kBackupDigestBytes, &out->id);
}

std::string RefuseToOverwrite(const std::string& file) {
  return file + " exists and is not a backup: choose another name";
}

// Reads only the pages that it needs, unless `bytes`, the size of the file or object, is unknown and therefore 0.
absl::StatusOr<BackupOutline> OutlineStoredBackup(const std::string& path, uint64_t bytes, const std::string& endpoint) {
  const std::unique_ptr<BackupPlace> place = PlaceAt(FolderOf(path), endpoint);
  const auto read = [&](uint64_t offset, size_t count, std::string* buffer, std::string_view* out) -> std::string {
    buffer->clear();
    const PlaceStatus status = count == 0 ? PlaceStatus() : place->ReadRange(NameOf(path), offset, count, buffer);
    *out = *buffer;
    if (!status.ok()) return "cannot be read: " + status.error;
    return buffer->size() == count ? "" : "is truncated";
  };
  BackupFile file;
  const std::string error = bytes == 0 ? OpenBackup(path, BackupFile::Checksum::kNeeded, endpoint, "", &file)
                                       : file.OpenUnverified(bytes, read, path);
  if (!error.empty()) return absl::DataLossError(error);
  // etcd's own database is like a backup without the checksum.
  if (bytes != 0 && file.master_key_id().empty() && bytes % kBboltPageBytesMin != kBackupDigestBytes)
    return absl::DataLossError(path + " is a database without a checksum, not a backup");
  return ReadBackupOutline(file);
}

// Returns 0 if there is no such file.
uint64_t MeasureLocalFile(const std::string& path) {
  struct stat status = {};
  return ::stat(path.c_str(), &status) == 0 ? static_cast<uint64_t>(status.st_size) : 0;
}

}  // namespace

void AddReplaceFlag(Command* command, bool* replaces) {
  command->Add("replace", replaces,
               "Replace an existing backup even if it is newer, unreadable or of another cluster, or if the new one "
               "has no keys. Its data is lost.");
}

// Credentials that may only write cannot tell whether the object exists, and pass.
std::string BackupOutput::CheckObjectIsBackup(const S3Url& url) {
  constexpr size_t kHeadBytes = 512;
  Bucket bucket(S3AccessOf(endpoint_), url.bucket);
  std::vector<ListedFile> objects;
  PlaceStatus status = bucket.List("", {.prefix = url.key, .count_max = 1}, &objects);
  if (!status.ok() && status.code != PlaceStatus::Code::kDenied) return status.error;
  const bool is_listed = !objects.empty() && objects[0].name == url.key;
  if (status.ok() && (!is_listed || objects[0].bytes == 0)) return "";
  std::string head;
  status = bucket.ReadBegin(url.key, kHeadBytes, &head);
  if (is_listed || status.ok()) old_object_bytes_ = is_listed ? objects[0].bytes : 0;
  if (status.ok()) return IsBackupHead(head) ? "" : RefuseToOverwrite(file_);
  if (!is_listed && status.code != PlaceStatus::Code::kTemporary) return "";
  if (status.code != PlaceStatus::Code::kDenied && status.code != PlaceStatus::Code::kArchived) return status.error;
  return IsBackupSize(objects[0].bytes) ? "" : RefuseToOverwrite(file_);
}

absl::Status BackupOutput::CheckOldBackupIsSuperseded() const {
  const bool is_remote = ParseS3Url(file_).has_value();
  const uint64_t old_bytes = is_remote ? old_object_bytes_.value_or(0) : MeasureLocalFile(file_);
  if (is_remote ? !old_object_bytes_ : old_bytes == 0) return absl::OkStatus();
  const absl::StatusOr<BackupOutline> old = OutlineStoredBackup(file_, old_bytes, endpoint_);
  const absl::StatusOr<BackupOutline> fresh = old.ok() ? OutlineStoredBackup(part_, MeasureLocalFile(part_), "") : old;
  if (fresh.ok()) return CheckSupersedes(*fresh, *old);
  return absl::FailedPreconditionError("it cannot be compared with the new backup: " + MessageOf(fresh.status()));
}

int PrepareBackupStream(const Flags& flags, const std::string& file) {
  if (file != "-") return kOk;
  if (const int code = RefuseJson(flags, "a backup to standard output"); code != kOk) return code;
  MoveResultToStderr();
  return kOk;
}

std::string BackupOutput::CheckPlace() {
  if (const auto url = ParseS3Url(file_)) return CheckObjectIsBackup(*url);
  struct stat status = {};
  if (!is_stdout() && ::stat(FolderOf(file_).c_str(), &status) != 0)
    return Why(FolderOf(file_)) + ". Name a file in a directory that exists and is writable";
  if (is_stdout() || ::stat(file_.c_str(), &status) != 0) return "";
  if (S_ISREG(status.st_mode) && (status.st_size == 0 || LooksLikeBackup(file_))) return "";
  return RefuseToOverwrite(file_);
}

std::string BackupOutput::CheckIncrementPlace(const BackupFile& base) const {
  const std::string is_needed = file_ + " is needed to restore the new incremental backup: name another file";
  if (file_ == base.path()) return is_needed;
  const std::unique_ptr<BackupPlace> place = PlaceAt(FolderOf(file_), endpoint_);
  std::vector<BackupPlace::File> files;
  PlaceStatus status = place->List({.prefix = NameOf(file_), .count_max = 1}, &files);
  const bool is_there = std::any_of(files.begin(), files.end(), [&](const BackupPlace::File& each) {
    return each.name == NameOf(file_) && each.bytes != 0;
  });
  Link old;
  if (is_there) status = ReadLink(place.get(), NameOf(file_), &old);
  if (status.code == PlaceStatus::Code::kDenied) return "";  // Backup credentials often may only write.
  if (!status.ok() || !is_there) return status.error;
  if (old.base_id.empty()) {
    return file_ + " is a full backup, and an incremental backup must not replace it: name another file";
  }
  std::map<std::string, std::string> base_ids = {{base.id(), base.base_id()}};  // By their own.
  std::set<std::string> folders;
  if (base.is_increment()) folders = {FolderOf(file_), FolderOf(base.path())};
  for (const std::string& folder : folders) {
    const std::unique_ptr<BackupPlace> beside = PlaceAt(folder, endpoint_);
    (void)beside->List(&files);
    for (const BackupPlace::File& each : files) {
      Link link;
      if (IsBackupSize(each.bytes) && ReadLink(beside.get(), each.name, &link).ok())
        base_ids.emplace(link.id, link.base_id);
    }
  }
  for (std::string id = base.id(); !id.empty(); id = std::exchange(base_ids[id], "")) {
    if (id == old.id) return is_needed;
  }
  return "";
}

std::string BackupOutput::Keep(bool replaces_any) {
  if (is_stdout()) return "";
  if (const absl::Status status = replaces_any ? absl::OkStatus() : CheckOldBackupIsSuperseded(); !status.ok()) {
    return file_ + " was kept, because " + MessageOf(status) +
           ". Nothing was saved. Choose another name, or add --replace to lose the old file";
  }
  Progress progress;
  if (ParseS3Url(file_)) progress.Report("uploading");
  const auto place = PlaceAt(FolderOf(file_), endpoint_, upload_mbit_per_s_, progress.MakeCallback());
  std::string error = place->Take(part_, NameOf(file_)).error;
  is_part_there_ = !error.empty();
  return error;
}

bool BackupOutput::TakeUp(int64_t age_s) {
  // The part of an earlier run is either in clear text, or encrypted with a data key that this run does not have.
  if (is_stdout() || ParseS3Url(file_) || maybe_keys_ != nullptr) return false;
  leaves_part_ = true;
  const fs::path file = file_;
  const std::string begin = file.filename().string() + ".";
  std::error_code code;
  for (fs::directory_iterator at(file.has_parent_path() ? file.parent_path() : ".", code), end;
       !code && at != end; at.increment(code)) {
    const std::string name = at->path().filename();
    uint64_t id = 0;
    const bool is_part = name.starts_with(begin) && name.ends_with(".part") &&
                         name.size() == begin.size() + 16 + 5 &&
                         ParseHexId(name.substr(begin.size(), 16), &id).empty();
    struct stat status = {};
    const int part = is_part ? OpenLeftPart(at->path(), &status) : -1;
    if (part < 0) continue;
    const bool is_old = status.st_mtime + age_s < std::time(nullptr);
    if (descriptor_ < 0 && status.st_size > 0 && !is_old) {
      part_ = file.has_parent_path() ? at->path().string() : name;
      name_ = id;
      descriptor_ = part;
      is_part_there_ = true;
      ::lseek(part, 0, SEEK_END);
      RemoveWhenStopped();
      continue;
    }
    if (is_old) ::unlink(at->path().c_str());
    ::close(part);
  }
  return descriptor_ >= 0;
}

}  // namespace keyway::ctl
