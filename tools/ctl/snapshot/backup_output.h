// SPDX-License-Identifier: Apache-2.0
//
// Where a backup is written to: FILE.NAME.part, which gets its name when all of it is there, is what was sent, and lies on
// the disk; an earlier FILE stays until then. Each run has one of its own, which it locks: two that save to the same FILE do
// not write into each other's. What an interrupted one has left, the next one may take up (TakeUp()), or deletes it.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <optional>
#include <random>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "backup/encrypted_file.h"
#include "cli/command.h"
#include "cli/context.h"
#include "backup/read/remote_backup.h"
#include "keyway/process.hpp"
#include "layout/disk_files.h"

namespace keyway::ctl {

// Nobody else has it from now on. Not by flock(), with which a database of etcd is locked. `how`: F_OFD_SETLKW waits.
inline bool LockPart(int file, int how) {
  struct flock all = {};
  all.l_type = F_WRLCK;
  return ::fcntl(file, how, &all) == 0;
}

// Adds --replace, for BackupOutput::Keep().
void AddReplaceFlag(Command* command, bool* replaces);

// Keeps all other output away from stdout if `file` names it. Returns an exit code.
int PrepareBackupStream(const Flags& flags, const std::string& file);

// Where a backup goes: a file or an object that is there in full or not at all, or stdout.
class BackupOutput {
 public:
  // `s3_endpoint`: of the server that has s3://BUCKET/KEY; empty: as the environment says. `upload_mbit_per_s`: see S3Access.
  explicit BackupOutput(const std::string& file, const std::string& s3_endpoint = "",
                        int64_t upload_mbit_per_s = 0)
      : file_(file), endpoint_(s3_endpoint), upload_mbit_per_s_(upload_mbit_per_s) {}
  ~BackupOutput() {
    if (descriptor_ > 2) ::close(descriptor_);
    if (is_part_there_) ::unlink(part_.c_str());
    stopped_part_ = nullptr;
  }
  BackupOutput(const BackupOutput&) = delete;
  BackupOutput& operator=(const BackupOutput&) = delete;

  bool is_stdout() const { return file_ == "-"; }
  bool is_encrypted() const { return maybe_keys_ != nullptr; }
  const std::string& part() const { return part_; }
  // Of the part, and of nothing else.
  uint64_t name() const { return name_; }

  // Encrypts all that is written. `keys` outlive this object. `base_id` is empty for a full backup. Call it before Open().
  void Encrypt(const kw_keys& keys, const std::string& base_id) {
    maybe_keys_ = &keys;
    base_id_ = base_id;
  }

  // Each returns an error text.

  // Whether nothing is lost that is no backup. To be asked before all work.
  std::string CheckPlace();
  // Whether an increment on `base` takes the place of no full backup, and of nothing that it needs itself: what `base` follows
  // is looked for beside both. To be asked before all work, too.
  std::string CheckIncrementPlace(const BackupFile& base) const;
  // Takes up what an interrupted run has left in the last `age_s` seconds: true, and part() has it. From now on this one
  // leaves its part as well when it is stopped.
  bool TakeUp(int64_t age_s);
  // Again: what was written is forgotten.
  std::string Open() {
    if (is_stdout() && has_begun_)
      return "the download must restart, but stdout already has a part of it: discard the output and try "
             "again";
    if (maybe_keys_ != nullptr) encryptor_.emplace(*maybe_keys_, base_id_);
    if (is_stdout()) descriptor_ = 1;
    if (descriptor_ > 2) {
      return ::ftruncate(descriptor_, 0) == 0 && ::lseek(descriptor_, 0, SEEK_SET) == 0 ? "" : Why(part_);
    }
    if (descriptor_ >= 0) return "";
    if (ParseS3Url(file_)) {
      if (const std::string error = remote_part_.Make(""); !error.empty()) return error;
      part_ = remote_part_.path();
      descriptor_ = ::open(part_.c_str(), O_WRONLY | O_CLOEXEC);
    } else {
      part_ = file_ + "." + PaddedHexId(name_) + ".part";
      descriptor_ = ::open(part_.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    }
    if (descriptor_ < 0) return Why(part_);
    // On a file system without locks, TakeUp() in another process cannot get the lock either.
    (void)LockPart(descriptor_, F_OFD_SETLKW);
    is_part_there_ = true;
    RemoveWhenStopped();
    return "";
  }
  std::string Write(std::string_view bytes) {
    return encryptor_ ? WriteToFile(encryptor_->Add(bytes)) : WriteToFile(bytes);
  }
  // Ends the file, and makes it durable.
  std::string Flush() {
    if (std::string error = encryptor_ ? WriteToFile(encryptor_->Finish()) : ""; !error.empty()) return error;
    return is_stdout() || ::fsync(descriptor_) == 0 ? "" : Why(part_);
  }
  // Gives the file its name. Unless `replaces_any` is set, it replaces only a backup that the new one supersedes.
  std::string Keep(bool replaces_any);

 private:
  std::string CheckObjectIsBackup(const S3Url& url);
  absl::Status CheckOldBackupIsSuperseded() const;
  std::string WriteToFile(std::string_view bytes) {
    has_begun_ = true;
    if (!layout::WriteAll(descriptor_, bytes)) return Why(is_stdout() ? "stdout" : part_);
    // Starting the write-back keeps the final fsync short. That fsync also reports any error of the write-back.
    dirty_bytes_ += bytes.size();
    if (dirty_bytes_ < kDirtyBytesMax || is_stdout()) return "";
    dirty_bytes_ = 0;
    ::sync_file_range(descriptor_, 0, 0, SYNC_FILE_RANGE_WRITE);
    return "";
  }
  static std::string Why(const std::string& path) { return path + ": " + std::strerror(errno); }
  static uint64_t NewName() {
    std::random_device random;
    return uint64_t{random()} << 32 | random() | 1;
  }
  // Ctrl-C, or a job's time is over.
  void RemoveWhenStopped() {
    stopped_part_ = part_.c_str();
    stop_leaves_part_ = leaves_part_;
    for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
      if (std::signal(signal, &OnStop) == SIG_IGN) std::signal(signal, SIG_IGN);  // nohup's wish.
    }
  }
  static void OnStop(int signal) {
    static constexpr char kNote[] =
        "\nInterrupted. Run the same command within a minute to resume the download.\n";
    const char* const part = stopped_part_;
    if (part != nullptr && stop_leaves_part_) (void)!::write(2, kNote, sizeof kNote - 1);
    if (part != nullptr && !stop_leaves_part_) ::unlink(part);
    EndBySignal(signal);
  }

  static constexpr size_t kDirtyBytesMax = 8 << 20;
  inline static std::atomic<const char*> stopped_part_ = nullptr;  // Of the process: it writes one at a time.
  inline static std::atomic<bool> stop_leaves_part_ = false;
  const std::string file_, endpoint_;
  const int64_t upload_mbit_per_s_;
  std::string part_;
  TemporaryFile remote_part_;
  // It is set if CheckPlace() has found an object in the bucket, and is 0 if the credentials cannot list its size.
  std::optional<uint64_t> old_object_bytes_;
  const kw_keys* maybe_keys_ = nullptr;
  std::string base_id_;
  std::optional<BackupEncryptor> encryptor_;
  uint64_t name_ = NewName();
  size_t dirty_bytes_ = 0;
  int descriptor_ = -1;
  bool is_part_there_ = false, has_begun_ = false, leaves_part_ = false;
};

}  // namespace keyway::ctl
