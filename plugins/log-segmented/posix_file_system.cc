// SPDX-License-Identifier: Apache-2.0
//
// FileSystem over POSIX calls.
#include "posix_file_system.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <mutex>
#include <string_view>
#include <utility>

#include "direct_appender.h"
#include "keyway/directory.hpp"

namespace keyway::log_segmented {
namespace {

Status ErrnoStatus(const char* call, const std::string& path, int number) {
  const int32_t code = number == ENOENT ? int32_t{KW_NOT_FOUND} : CodeOfErrno(number);
  char buffer[128];
  const char* reason = ::strerror_r(number, buffer, sizeof buffer);
  return Error(code, path + ": " + call + ": " + reason + " (errno " + std::to_string(number) + ")",
               DetailOfErrno(number));
}

constexpr int kFileFlags = O_RDWR | O_NOFOLLOW;
// A file system that tells the disk what is free (mount option "discard") would tell it of a whole segment at once, and
// the disk takes no flush of the log meanwhile (seen: 40 ms for 64 MiB).
constexpr off_t kGivenBackBytes = 4 << 20;

struct OpenFile {
  std::string path;
  int descriptor = -1;
  uint32_t users = 0;  // Calls under way.
  uint64_t last_use = 0;
  // Neither is ever closed: only this descriptor gets the errors of unsynced writes, and what has no name any more
  // cannot be opened again.
  bool is_dirty = false, is_removed = false;
};

// The files of one file system. A log may have thousands of segments, and clients may use up the descriptors: so
// the files that were idle for the longest time are closed, and opened again when they are needed.
class Descriptors {
 public:
  Descriptors() {
    for (int& one : reserve_) one = ::open("/", O_PATH | O_CLOEXEC);
  }
  ~Descriptors() {
    while (CloseReserved()) {
    }
  }
  Descriptors(const Descriptors&) = delete;
  Descriptors& operator=(const Descriptors&) = delete;

  // As open(2). While there is no descriptor left, closes idle files.
  int Open(const std::string& path, int flags) {
    std::lock_guard lock(mutex_);
    return OpenLocked(path, flags);
  }
  // `file` has a descriptor and lives until Forget().
  void Add(OpenFile* file) {
    std::lock_guard lock(mutex_);
    files_.push_back(file);
    open_count_ += 1;
    while (open_count_ > kOpenMax && CloseIdlest()) {
    }
  }
  void Forget(OpenFile* file) {
    std::lock_guard lock(mutex_);
    std::erase(files_, file);
    if (file->descriptor < 0) return;
    ::close(file->descriptor);
    open_count_ -= 1;
  }
  // The descriptor, which stays open until Leave(); below 0: errno says why.
  int Enter(OpenFile* file, bool writes) {
    std::lock_guard lock(mutex_);
    if (file->descriptor < 0) {
      file->descriptor = OpenLocked(file->path, kFileFlags);
      if (file->descriptor < 0) return -1;
      open_count_ += 1;
    }
    file->users += 1;
    file->last_use = ++uses_;
    file->is_dirty |= writes;
    return file->descriptor;
  }
  void Leave(OpenFile* file, bool is_synced) {
    std::lock_guard lock(mutex_);
    file->users -= 1;
    if (is_synced) file->is_dirty = false;
  }
  std::string PathOf(const OpenFile& file) {
    std::lock_guard lock(mutex_);
    return file.path;
  }
  // 0 or an errno, like Remove().
  int Rename(const std::string& from, const std::string& to) {
    std::lock_guard lock(mutex_);
    if (::rename(from.c_str(), to.c_str()) != 0) return errno;
    for (OpenFile* file : files_) {
      if (file->path == from) file->path = to;
    }
    return 0;
  }
  // Who reads the file may go on.
  int Remove(const std::string& path) {
    std::lock_guard lock(mutex_);
    for (OpenFile* file : files_) {
      if (file->path != path) continue;
      if (file->descriptor < 0) {
        file->descriptor = OpenLocked(path, kFileFlags);
        if (file->descriptor < 0) return errno;
        open_count_ += 1;
      }
      file->is_removed = true;
    }
    return ::unlink(path.c_str()) == 0 ? 0 : errno;
  }

 private:
  static constexpr size_t kOpenMax = 64;

  int OpenLocked(const std::string& path, int flags) {
    int descriptor = -1;
    do {
      descriptor = ::open(path.c_str(), O_CLOEXEC | flags, 0600);
    } while (descriptor < 0 && (errno == EMFILE || errno == ENFILE) && (CloseIdlest() || CloseReserved()));
    return descriptor;
  }
  bool CloseReserved() {
    for (int& one : reserve_) {
      if (one >= 0) return ::close(std::exchange(one, -1)) == 0;
    }
    return false;
  }
  // False, with errno as it was, if all are in use.
  bool CloseIdlest() {
    OpenFile* idlest = nullptr;
    for (OpenFile* file : files_) {
      if (file->descriptor < 0 || file->users != 0 || file->is_dirty || file->is_removed) continue;
      if (idlest == nullptr || file->last_use < idlest->last_use) idlest = file;
    }
    if (idlest == nullptr) return false;
    ::close(std::exchange(idlest->descriptor, -1));
    open_count_ -= 1;
    return true;
  }

  std::mutex mutex_;  // Guards what follows, and the members of the files.
  std::vector<OpenFile*> files_;
  // For when none is idle: a flush, the making of a segment and a read may each need one at the same time.
  int reserve_[2];
  size_t open_count_ = 0;
  uint64_t uses_ = 0;
};

class PosixFile final : public File {
 public:
  PosixFile(int descriptor, std::string path, Descriptors* descriptors)
      : descriptors_(*descriptors),
        file_{.path = std::move(path), .descriptor = descriptor},
        may_append_directly_(DirectAppender::IsSupported(descriptor)) {
    descriptors_.Add(&file_);
  }
  ~PosixFile() override { descriptors_.Forget(&file_); }

  Status Write(uint64_t offset, std::span<const uint8_t> bytes) override {
    return With("pwrite", true, [&](int descriptor) {
      while (!bytes.empty()) {
        const ssize_t written = ::pwrite(descriptor, bytes.data(), bytes.size(), static_cast<off_t>(offset));
        if (written < 0 && errno == EINTR) continue;
        if (written <= 0) return written < 0 ? errno : EIO;
        bytes = bytes.subspan(static_cast<size_t>(written));
        offset += static_cast<uint64_t>(written);
      }
      return 0;
    });
  }
  Status Append(uint64_t offset, std::span<const uint8_t> bytes) override {
    if (may_append_directly_) {
      // The main descriptor counts as dirty, so it stays open for Sync().
      const Status status = With("pwrite", true, [&](int descriptor) {
        if (maybe_appender_ == nullptr) maybe_appender_ = DirectAppender::Open(descriptor);
        may_append_directly_ = maybe_appender_ != nullptr;
        return may_append_directly_ ? maybe_appender_->Write(offset, bytes) : 0;
      });
      if (may_append_directly_) return status;
    }
    return Write(offset, bytes);
  }
  void EndAppends() override { maybe_appender_.reset(); }
  bool IsAppendingDirectly() const override { return maybe_appender_ != nullptr; }
  Status Read(uint64_t offset, std::span<uint8_t> bytes, size_t* read_bytes) const override {
    *read_bytes = 0;
    return With("pread", false, [&](int descriptor) {
      while (*read_bytes < bytes.size()) {
        const ssize_t count = ::pread(descriptor, bytes.data() + *read_bytes, bytes.size() - *read_bytes,
                                      static_cast<off_t>(offset + *read_bytes));
        if (count < 0 && errno == EINTR) continue;
        if (count < 0) return errno;
        if (count == 0) break;
        *read_bytes += static_cast<size_t>(count);
      }
      return 0;
    });
  }
  Status Sync() override {
    // Never retried, not even on EINTR: a second call may answer success for pages that the first
    // one failed to write and marked clean.
    return With("fdatasync", true, [](int descriptor) { return ::fdatasync(descriptor) == 0 ? 0 : errno; });
  }
  Status Size(uint64_t* bytes) const override {
    return With("fstat", false, [&](int descriptor) {
      struct stat info;
      if (::fstat(descriptor, &info) != 0) return errno;
      *bytes = static_cast<uint64_t>(info.st_size);
      return 0;
    });
  }
  bool GiveSomeBack() override {
    bool has_more = false;
    const Status status = With("ftruncate", true, [&](int descriptor) {
      struct stat info;
      if (::fstat(descriptor, &info) != 0) return errno;
      has_more = info.st_nlink == 0 && info.st_size > kGivenBackBytes;
      if (!has_more || ::ftruncate(descriptor, info.st_size - kGivenBackBytes) != 0)
        return has_more ? errno : 0;
      return ::fsync(descriptor) == 0 ? 0 : errno;  // Or the file system's journal would gather the steps.
    });
    return status.ok() && has_more;
  }

 private:
  // Runs `function`, which gives 0 or an errno, on the open file.
  template <typename Function>
  Status With(const char* call, bool changes, Function function) const {
    const int descriptor = descriptors_.Enter(&file_, changes);
    if (descriptor < 0) return ErrnoStatus("open", descriptors_.PathOf(file_), errno);
    const int number = function(descriptor);
    descriptors_.Leave(&file_, number == 0 && std::string_view(call) == "fdatasync");
    return number == 0 ? Status{} : ErrnoStatus(call, descriptors_.PathOf(file_), number);
  }

  Descriptors& descriptors_;
  mutable OpenFile file_;
  bool may_append_directly_;
  std::unique_ptr<DirectAppender> maybe_appender_;
};

class PosixLock final : public FileLock {
 public:
  explicit PosixLock(int descriptor) : descriptor_(descriptor) {}
  ~PosixLock() override { ::close(descriptor_); }

 private:
  const int descriptor_;
};

class PosixFileSystem final : public FileSystem {
 public:
  explicit PosixFileSystem(const Logger& log) : log_(log) {}

  Status CreateDirectory(const std::string& path) override {
    kw_error error = NoError();
    const int32_t code = OpenPrivateDirectory(path, log_, &error);
    return code == KW_OK ? Status{} : Error(code, error.text, error.detail);
  }
  Status List(const std::string& path, std::vector<std::string>* names) override {
    DIR* directory = ::opendir(path.c_str());
    if (directory == nullptr) return ErrnoStatus("opendir", path, errno);
    names->clear();
    errno = 0;
    while (const dirent* entry = ::readdir(directory)) {
      const std::string name = entry->d_name;
      if (name != "." && name != "..") names->push_back(name);
      errno = 0;
    }
    const int number = errno;
    ::closedir(directory);
    return number == 0 ? Status{} : ErrnoStatus("readdir", path, number);
  }
  Status Create(const std::string& path, std::unique_ptr<File>* file) override {
    return OpenWith(path, O_CREAT | O_TRUNC, file);
  }
  Status Open(const std::string& path, std::unique_ptr<File>* file) override {
    return OpenWith(path, 0, file);
  }
  Status Rename(const std::string& from, const std::string& to) override {
    const int number = descriptors_.Rename(from, to);
    return number == 0 ? Status{} : ErrnoStatus("rename", from, number);
  }
  Status Remove(const std::string& path) override {
    const int number = descriptors_.Remove(path);
    return number == 0 ? Status{} : ErrnoStatus("unlink", path, number);
  }
  Status SyncDirectory(const std::string& path) override {
    const int descriptor = descriptors_.Open(path, O_RDONLY | O_DIRECTORY);
    if (descriptor < 0) return ErrnoStatus("open", path, errno);
    const int number = ::fsync(descriptor) == 0 ? 0 : errno;
    ::close(descriptor);
    return number == 0 ? Status{} : ErrnoStatus("fsync", path, number);
  }
  Status FreeBytes(const std::string& path, uint64_t* bytes) override {
    struct statvfs info;
    if (::statvfs(path.c_str(), &info) != 0) return ErrnoStatus("statvfs", path, errno);
    *bytes = uint64_t{info.f_bavail} * info.f_frsize;
    return {};
  }
  Status Lock(const std::string& path, std::unique_ptr<FileLock>* lock) override {
    const int descriptor = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (descriptor < 0) return ErrnoStatus("open", path, errno);
    if (::flock(descriptor, LOCK_EX | LOCK_NB) != 0) {
      const int number = errno;
      ::close(descriptor);
      if (number != EWOULDBLOCK) return ErrnoStatus("flock", path, number);
      return Error(KW_FAILED_PRECONDITION, path + ": locked: another process uses this directory",
                   KW_DETAIL_DIRECTORY_LOCKED);
    }
    *lock = std::make_unique<PosixLock>(descriptor);
    return {};
  }

 private:
  Status OpenWith(const std::string& path, int flags, std::unique_ptr<File>* file) {
    const int descriptor = descriptors_.Open(path, kFileFlags | flags);
    if (descriptor < 0) return ErrnoStatus("open", path, errno);
    *file = std::make_unique<PosixFile>(descriptor, path, &descriptors_);
    return {};
  }

  const Logger log_;
  Descriptors descriptors_;
};

}  // namespace

std::unique_ptr<FileSystem> MakePosixFileSystem(const Logger& log) {
  return std::make_unique<PosixFileSystem>(log);
}

}  // namespace keyway::log_segmented
