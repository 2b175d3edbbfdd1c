// SPDX-License-Identifier: Apache-2.0
#include "snapshot_file.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <condition_variable>
#include <cstring>
#include <mutex>
#include <utility>

#include "backup/digest.h"
#include "backup/encrypted_file.h"
#include "keyway/error.hpp"
#include "keyway/log.hpp"
#include "keyway/plugin.hpp"
#include "keyway/slice.hpp"

namespace keyway::backup {
namespace {

constexpr char kEtcdVersion[] = "3.7.0";  // Whose format it is.
constexpr off_t kWritebackBytes = 1 << 20;
constexpr off_t kDirtyBytesMax = 8 * kWritebackBytes;
constexpr char kIsEnding[] = "the member is shutting down";

struct Question {
  kw_snapshot_request request = {};
  std::mutex mutex;
  std::condition_variable changed;
  bool is_done = false;  // Guarded by mutex.
  int32_t code = KW_OK;
  kw_error error = NoError();
  kw_reply* reply = nullptr;

  static void OnDone(kw_request* request, int32_t code, const kw_error* maybe_error, kw_reply* reply) {
    Question& self = *static_cast<Question*>(request->ctx);
    self.code = code;
    if (maybe_error != nullptr) self.error = *maybe_error;
    self.reply = reply;
    // With the mutex: whoever waits ends its life.
    std::lock_guard lock(self.mutex);
    self.is_done = true;
    self.changed.notify_one();
  }
};

}  // namespace

std::string CheckRoom(const std::string& directory, uint64_t bytes) {
  struct statvfs disk = {};
  if (::statvfs(directory.c_str(), &disk) != 0) return directory + ": " + std::strerror(errno);
  const uint64_t free_bytes = uint64_t{disk.f_bavail} * disk.f_frsize;
  if (free_bytes / 2 >= bytes) return "";
  return directory + " has " + std::to_string(free_bytes >> 20) + " MiB free, but a backup of " +
         std::to_string(bytes >> 20) +
         " MiB needs twice its size, so that it cannot fill the node's disk: free disk space, or choose "
         "another directory";
}

// The file, and the checksum that it ends with.
class SnapshotFile::Output {
 public:
  explicit Output(std::string path) : path_(std::move(path)) {}
  ~Output() {
    if (file_ >= 0) ::close(file_);
  }
  Output(const Output&) = delete;
  Output& operator=(const Output&) = delete;

  // Call it before the first Put().
  void Encrypt(const kw_keys& keys, std::string_view base_id) { encryptor_.emplace(keys, base_id); }

  // Each returns an error text.
  // A new file: who has made or opened an old one would read the backup.
  std::string Open() {
    file_ = ::open(path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return file_ >= 0 ? "" : Why();
  }
  std::string Put(std::string_view bytes) {
    digest_.Add(bytes);
    return WritePlain(bytes);
  }
  std::string End() {
    std::string error = WritePlain(digest_.End());
    if (error.empty() && encryptor_) error = Write(encryptor_->Finish());
    return !error.empty() || ::fsync(file_) == 0 ? error : Why();
  }

 private:
  std::string Why() const { return path_ + ": " + std::strerror(errno); }
  std::string WritePlain(std::string_view bytes) {
    return encryptor_ ? Write(encryptor_->Add(bytes)) : Write(bytes);
  }
  std::string Write(std::string_view bytes) {
    while (!bytes.empty()) {
      const ssize_t count = ::write(file_, bytes.data(), bytes.size());
      if (count < 0 && errno == EINTR) continue;
      if (count < 0) return Why();
      bytes.remove_prefix(static_cast<size_t>(count));
      written_ += count;
    }
    return WriteBack();
  }
  // Sends the file to the disk as it grows, and drops it from the page cache. Otherwise the final fsync would stall
  // the log's, and the file would displace the store.
  std::string WriteBack() {
    for (; written_ - submitted_ >= kWritebackBytes; submitted_ += kWritebackBytes) {
      if (!SyncRange(submitted_, SYNC_FILE_RANGE_WRITE)) return Why();
      if (submitted_ < kDirtyBytesMax) continue;
      const off_t old = submitted_ - kDirtyBytesMax;
      if (!SyncRange(old, SYNC_FILE_RANGE_WAIT_BEFORE)) return Why();
      ::posix_fadvise(file_, old, kWritebackBytes, POSIX_FADV_DONTNEED);
    }
    return "";
  }
  // A write error that this call reports is not reported again by fsync. A system without the call is no error.
  bool SyncRange(off_t offset, unsigned flags) const {
    return ::sync_file_range(file_, offset, kWritebackBytes, flags) == 0 || errno == ENOSYS || errno == EPERM ||
           errno == EINVAL || errno == EOPNOTSUPP;
  }

  const std::string path_;
  int file_ = -1;
  off_t written_ = 0, submitted_ = 0;
  BackupDigest digest_;
  std::optional<BackupEncryptor> encryptor_;
};

SnapshotFile::SnapshotFile(const kw_host* host, int stop)
    : host_(host), kernel_(HostService<kw_kernel>(host, KW_KERNEL)), stop_(stop) {}

void SnapshotFile::Hold(kw_reply* maybe_reply) {
  kw_reply* const before = std::exchange(maybe_chunk_, maybe_reply);
  if (before != nullptr) before->release(before);
}

std::string SnapshotFile::Ask(uint64_t id, uint64_t flags) {
  Question question;
  question.request = {.req = {.size = sizeof question.request,
                              .kind = KW_REQ_SNAPSHOT,
                              .flags = KW_REQ_SERIALIZABLE,
                              .caller = {.kind = KW_CALLER_INTERNAL},
                              .done = Question::OnDone,
                              .ctx = &question},
                      .id = id,
                      .snapshot_flags = flags};
  kw_request* const request = &question.request.req;
  kernel_->submit(host_, &request, 1);
  {
    std::unique_lock lock(question.mutex);
    question.changed.wait(lock, [&] { return question.is_done; });
  }
  if (question.code != KW_OK) return std::string("cannot take a snapshot: ") + question.error.text;
  Hold(question.reply);
  return "";
}

// From the chunk on that is there.
std::string SnapshotFile::VisitChunks(const std::function<std::string(const kw_reply&)>& visit) {
  for (;;) {
    std::string error = visit(*maybe_chunk_);
    if (!error.empty() || maybe_chunk_->snapshot->is_last != 0) return error;
    error = Ask(maybe_chunk_->snapshot->id, 0);
    if (!error.empty()) return error;
    pollfd stop = {stop_, POLLIN, 0};
    if (::poll(&stop, 1, 0) > 0) return kIsEnding;
  }
}

// Reads the open snapshot of the whole store, and replaces it by one of the changes since the base.
std::string SnapshotFile::FingerprintBase(Fingerprinter* fingerprinter) {
  const int64_t base_end = base_->end.revision;
  const std::string error = VisitChunks([&](const kw_reply& reply) {
    fingerprinter->Add(*reply.snapshot, 0, base_end);
    return std::string();
  });
  proof_.base = fingerprinter->GetFingerprint(base_end);
  Hold(nullptr);
  return error.empty() ? Ask(static_cast<uint64_t>(base_end), KW_SNAPSHOT_SINCE) : error;
}

std::string SnapshotFile::ExplainBreak() const {
  if (!base_) return "";
  if (compact_revision_ > base_->end.revision) {
    return "the cluster was compacted past the revision of the previous backup";
  }
  if (revision_ >= base_->end.revision && proof_.base.Matches(base_->end)) return "";
  return "the cluster's data at revision " + std::to_string(base_->end.revision) +
         " differs from the previous backup, as it can after force_new_cluster or a restore";
}

std::string SnapshotFile::Measure(std::optional<Base> base) {
  base_ = std::move(base);
  proof_ = {};
  Hold(nullptr);
  std::string error = Ask(0, 0);
  if (!error.empty()) return error;
  time_ms_ = static_cast<int64_t>(Clock(host_).WallNs() / 1'000'000);
  const auto note_revisions = [this] {
    revision_ = maybe_chunk_->snapshot->revision;
    compact_revision_ = maybe_chunk_->snapshot->compact_revision;
  };
  note_revisions();
  const int64_t base_end = base_ ? base_->end.revision : 0;
  if (base_ && (compact_revision_ > base_end || revision_ < base_end)) return "";
  Fingerprinter fingerprinter(compact_revision_);
  if (base_) error = FingerprintBase(&fingerprinter);
  if (!error.empty()) return error;
  note_revisions();
  if (!ExplainBreak().empty()) return "";
  EtcdFile file;
  file.SetNonce(nonce_);
  error = VisitChunks([&](const kw_reply& reply) {
    fingerprinter.Add(*reply.snapshot, base_end, revision_);
    file.Add(reply);
    return std::string();
  });
  if (!error.empty()) return error;
  proof_.end = fingerprinter.GetFingerprint(revision_);
  file.SetProof(proof_);
  layout_ = file.Finish(*maybe_chunk_->snapshot, kEtcdVersion);
  return "";
}

std::string SnapshotFile::Write(const std::string& path, const kw_keys* maybe_keys) {
  Output output(path);
  if (maybe_keys != nullptr) output.Encrypt(*maybe_keys, base_ ? base_->digest : "");
  std::string error = output.Open();
  if (error.empty() && base_) error = output.Put(IncrementHead(base_->digest, base_->end.revision));
  if (error.empty()) error = Ask(maybe_chunk_->snapshot->id, KW_SNAPSHOT_FROM_START);
  EtcdFile file(layout_);
  file.SetNonce(nonce_);
  file.SetProof(proof_);
  const auto write = [&](const kw_reply& reply) -> std::string {
    file.Add(reply);
    if (reply.snapshot->is_last != 0 && file.Finish(*reply.snapshot, kEtcdVersion) != layout_) {
      return "the snapshot changed between the two passes that read it";
    }
    std::string fault = output.Put(file.output());
    file.output().clear();
    return fault;
  };
  if (error.empty()) error = VisitChunks(write);
  Hold(nullptr);
  return error.empty() ? output.End() : error;
}

}  // namespace keyway::backup
