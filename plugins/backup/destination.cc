// SPDX-License-Identifier: Apache-2.0
#include "destination.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <future>
#include <system_error>
#include <utility>
#include <vector>

#include "continuous/context.h"
#include "keyway/directory.hpp"
#include "layout/directory_access.h"
#include "layout/disk_files.h"

namespace keyway::backup {
namespace {

using PlaceCode = PlaceStatus::Code;

constexpr off_t kPieceBytes = 1 << 20;

// Waits for `job`, which must own all that it uses, because it may outlive the caller and the plugin. While earlier jobs
// hang, few further ones start, so threads do not pile up.
PlaceStatus RunGuarded(const std::string& path, int stop, std::function<PlaceStatus()> job,
                       int wait_s = 120) {
  constexpr int kHungMax = 64;
  static std::atomic<int> hung_count = 0;
  static std::atomic<std::chrono::steady_clock::time_point> next_attempt;
  const PlaceStatus hung = {PlaceCode::kTemporary, path + " does not respond: check its disk or its mount"};
  if (hung_count >= kHungMax || (hung_count > 0 && std::chrono::steady_clock::now() < next_attempt.load()))
    return hung;
  const auto task = std::make_shared<std::packaged_task<PlaceStatus()>>(std::move(job));
  const auto is_settled = std::make_shared<std::atomic<bool>>(false);
  std::future<PlaceStatus> result = task->get_future();
  std::thread thread;
  try {
    thread = StartThread([task, is_settled] {
      (*task)();
      if (is_settled->exchange(true)) --hung_count;
    });
  } catch (const std::system_error& error) {
    return {PlaceCode::kTemporary, "cannot start a thread to access " + path + ": " + error.what() +
                                       ". Raise the member's limit on threads"};
  }
  pollfd stopping = {stop, POLLIN, 0};
  while (result.wait_for(std::chrono::seconds(1)) == std::future_status::timeout) {
    if ((--wait_s > 0 && ::poll(&stopping, 1, 0) <= 0) || is_settled->exchange(true)) continue;
    next_attempt = std::chrono::steady_clock::now() + std::chrono::minutes(++hung_count);
    thread.detach();
    return hung;
  }
  thread.join();
  return result.get();
}

// Runs `job` with a result of its own, and moves that to `out` after a success.
template <typename Result, typename Job>
PlaceStatus FetchGuarded(const std::string& path, int stop, Result* out, Job job) {
  const auto result = std::make_shared<Result>();
  PlaceStatus status = RunGuarded(path, stop, [result, job] { return job(result.get()); });
  if (status.ok()) *out = std::move(*result);
  return status;
}

uint64_t ComputeReserveBytes(const struct statvfs& disk) {
  return std::clamp<uint64_t>(uint64_t{disk.f_blocks} * disk.f_frsize / 10, 32 << 20, 1 << 30);
}

// A log line that a guarded job has kept for its caller, because the host may be gone when the job ends.
struct KeptLogLine {
  std::string event, dir, detail_name, detail;
};

PlaceStatus OpenKeepingLog(const std::string& path, std::vector<KeptLogLine>* lines) {
  static constexpr kw_log kLog = {
      sizeof(kw_log), KW_LOG_WARN,
      [](const kw_host* host, uint32_t, const char* event, const kw_field* fields, size_t count) {
        const kw_field& last = fields[count - 1];
        static_cast<std::vector<KeptLogLine>*>(host->self)
            ->push_back({event, std::string(View(fields[0].value)), last.key, std::string(View(last.value))});
      }};
  const kw_host host = {.self = lines,
                        .get = [](const kw_host*, const char*) -> const void* { return &kLog; }};
  kw_error fault = NoError();
  if (OpenPrivateDirectory(path, Logger(&host), &fault, ForeignLinks::kIgnore) == KW_OK) return {};
  return {PlaceCode::kFailed, fault.text};
}

class GuardedDirectory final : public BackupPlace {
 public:
  GuardedDirectory(const std::string& path, int stop)
      : path_(path), stop_(stop), inner_(BackupPlace::Of(path, {})) {}

  PlaceStatus List(const ListRange& range, std::vector<File>* out) override {
    return FetchGuarded(path_, stop_, out, [inner = inner_, range, path = path_](std::vector<File>* files) {
      PlaceStatus status = inner->List(range, files);
      if (!status.ok() && ::access(path.c_str(), F_OK) != 0 && errno == ENOENT)
        status.code = PlaceCode::kMissing;
      return status;
    });
  }
  PlaceStatus ReadRange(const std::string& name, uint64_t offset, size_t count, std::string* out) override {
    return FetchGuarded(path_, stop_, out, [=, inner = inner_](std::string* bytes) {
      return inner->ReadRange(name, offset, count, bytes);
    });
  }
  PlaceStatus ReadEnd(const std::string& name, size_t count, std::string* out) override {
    return FetchGuarded(path_, stop_, out, [=, inner = inner_](std::string* bytes) {
      return inner->ReadEnd(name, count, bytes);
    });
  }
  PlaceStatus Remove(const std::string& name) override {
    return RunGuarded(path_, stop_, [inner = inner_, name] { return inner->Remove(name); });
  }

  PlaceStatus Take(const std::string& path, const std::string& name) override {
    const std::string part = path_ + "/" + std::filesystem::path(path).filename().string();
    PlaceStatus status = part == path ? PlaceStatus() : Copy(path, part);
    if (status.ok())
      status = RunGuarded(path_, stop_, [=, inner = inner_] { return inner->Take(part, name); });
    RemoveFile(status.ok() ? path : part, stop_);
    return status;
  }

  PlaceStatus Open(const std::string& name, const std::string& download_dir, int* file) override {
    std::string path = download_dir + "/keyway-download-XXXXXX";
    *file = ::mkostemp(path.data(), O_CLOEXEC);
    if (*file < 0) return PlaceStatus::FromErrno(download_dir, errno);
    ::unlink(path.c_str());
    PlaceStatus status;
    std::string piece;
    for (off_t at = 0; status.ok() && at % kPieceBytes == 0; at += std::ssize(piece)) {
      status = ReadRange(name, static_cast<uint64_t>(at), kPieceBytes, &piece);
      if (!status.ok() || piece.empty()) break;
      errno = ENOSPC;  // A short write sets no error.
      if (::pwrite(*file, piece.data(), piece.size(), at) != std::ssize(piece))
        status = PlaceStatus::FromErrno(path, errno);
    }
    if (!status.ok()) ::close(std::exchange(*file, -1));
    return status;
  }

 private:
  [[nodiscard]] PlaceStatus Copy(const std::string& source, const std::string& part) const {
    std::string error = CheckRoom(path_, std::filesystem::file_size(source), /*is_lasting=*/true, stop_);
    if (!error.empty()) return {PlaceCode::kFailed, error};
    RemoveFile(part, stop_);
    PartFile copy(part, stop_);
    std::ifstream input(source, std::ios::binary);
    std::string piece(kPieceBytes / 16, '\0');
    while (input.read(piece.data(), std::ssize(piece)).gcount() > 0 &&
           copy.Append(std::string_view(piece).substr(0, static_cast<size_t>(input.gcount())))) {
    }
    error = copy.Finish();
    if (error.empty() && !input.eof()) error = "cannot read " + source;
    return error.empty() ? PlaceStatus() : PlaceStatus{PlaceCode::kFailed, error};
  }

  const std::string path_;
  const int stop_;
  const std::shared_ptr<BackupPlace> inner_;  // It has no state, so a hung job may share it.
};

}  // namespace

std::thread StartThread(std::function<void()> work) {
  sigset_t broken_pipe, before;
  sigemptyset(&broken_pipe);
  sigaddset(&broken_pipe, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &broken_pipe, &before);
  std::thread thread(std::move(work));
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return thread;
}

std::string PrepareDirectory(const std::string& path, const Logger& log, int stop) {
  std::vector<KeptLogLine> lines;
  const PlaceStatus status = FetchGuarded(path, stop, &lines, std::bind_front(OpenKeepingLog, path));
  for (const KeptLogLine& line : lines)
    log.Warn(line.event.c_str(), {{"dir", line.dir}, {line.detail_name.c_str(), line.detail}});
  return status.error;
}

std::string CheckRoom(const std::string& directory, uint64_t bytes, bool is_lasting, int stop) {
  struct statvfs disk = {};
  const PlaceStatus status = FetchGuarded(directory, stop, &disk, [directory](struct statvfs* out) {
    return ::statvfs(directory.c_str(), out) == 0 ? PlaceStatus() : PlaceStatus::FromErrno(directory, errno);
  });
  const uint64_t free_bytes = uint64_t{disk.f_bavail} * disk.f_frsize;
  const uint64_t spare_bytes = std::max(bytes, is_lasting ? ComputeReserveBytes(disk) : 0);
  if (!status.ok() || free_bytes >= bytes + spare_bytes) return status.error;
  return directory + " has " + std::to_string(free_bytes >> 20) + " MiB free, but a backup of " +
         std::to_string(bytes >> 20) + " MiB must leave " + std::to_string(spare_bytes >> 20) +
         " MiB, so that it cannot fill the node's disk: free disk space, or choose another directory";
}

std::string CheckDirectoryOption(const std::string& path) {
  const auto check = [path] { return PlaceStatus{PlaceCode::kFailed, DirectoryFault(path)}; };
  const PlaceStatus status = RunGuarded(path, /*stop=*/-1, check, /*wait_s=*/1);
  return status.code == PlaceCode::kFailed ? status.error : "";
}

void RemoveFile(const std::string& path, int stop) {
  (void)RunGuarded(path, stop, [path] {
    ::unlink(path.c_str());
    return PlaceStatus();
  });
}

uint64_t ProbeDirectory(const std::string& path, bool is_lasting, int stop) {
  int code = 0;
  (void)FetchGuarded(path, stop, &code, [path, is_lasting](int* out) {
    *out = layout::FindDirectoryWriteError(path);
    if (*out == 0 && is_lasting && IsDiskNearlyFull(path)) *out = ENOSPC;
    return PlaceStatus();
  });
  return static_cast<uint64_t>(code);
}

bool IsDiskNearlyFull(const std::string& path) {
  struct statvfs disk = {};
  const std::string parent = std::filesystem::path(path).parent_path();
  const bool is_known = ::statvfs(path.c_str(), &disk) == 0 || ::statvfs(parent.c_str(), &disk) == 0;
  return is_known && uint64_t{disk.f_bavail} * disk.f_frsize < ComputeReserveBytes(disk);
}

// Only guarded jobs use it.
struct PartFile::Descriptor {
  std::string path;
  int file = -1;
  off_t written = 0, submitted = 0;

  // The file must be new, because another user may have an old one open.
  bool Write(std::string_view bytes) {
    if (file < 0) file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0 || !layout::WriteAll(file, bytes)) return false;
    written += std::ssize(bytes);
    return WriteBack();
  }
  // Sends the file to the disk as it grows, and drops it from the page cache. Otherwise the final fsync would stall
  // the log's, and the file would displace the store.
  bool WriteBack() {
    constexpr off_t kDirtyBytesMax = 8 * kPieceBytes;
    for (; written - submitted >= kPieceBytes; submitted += kPieceBytes) {
      if (!SyncRange(submitted, SYNC_FILE_RANGE_WRITE)) return false;
      if (submitted < kDirtyBytesMax) continue;
      if (!SyncRange(submitted - kDirtyBytesMax, SYNC_FILE_RANGE_WAIT_BEFORE)) return false;
      ::posix_fadvise(file, submitted - kDirtyBytesMax, kPieceBytes, POSIX_FADV_DONTNEED);
    }
    return true;
  }
  // A write error that this call reports is not reported again by fsync. A system without the call is no error.
  [[nodiscard]] bool SyncRange(off_t offset, unsigned flags) const {
    return ::sync_file_range(file, offset, kPieceBytes, flags) == 0 || errno == ENOSYS || errno == EPERM ||
           errno == EINVAL || errno == EOPNOTSUPP;
  }
};

PartFile::PartFile(const std::string& path, int stop)
    : stop_(stop), file_(new Descriptor{.path = path}, [](Descriptor* descriptor) {
        if (descriptor->file >= 0) ::close(descriptor->file);
        delete descriptor;
      }) {}

// Closing an unfinished file can hang too.
PartFile::~PartFile() {
  if (status_.ok() && file_->file < 0) return;
  CatchErrors([this] {
    StartThread([file = std::move(file_)] {}).detach();
    return absl::OkStatus();
  }).IgnoreError();
}

bool PartFile::Append(std::string_view bytes) {
  return std::ssize(buffer_.append(bytes)) < kPieceBytes ? status_.ok() : Flush(/*is_last=*/false);
}

std::string PartFile::Finish() {
  Flush(/*is_last=*/true);
  return status_.error;
}

bool PartFile::Flush(bool is_last) {
  if (!status_.ok()) return false;
  status_ = RunGuarded(file_->path, stop_, [file = file_, bytes = std::exchange(buffer_, {}), is_last] {
    const bool is_done =
        file->Write(bytes) &&
        (!is_last || (::fsync(file->file) == 0 && ::close(std::exchange(file->file, -1)) == 0));
    return is_done ? PlaceStatus() : PlaceStatus::FromErrno(file->path, errno);
  });
  return status_.ok();
}

std::unique_ptr<BackupPlace> OpenDestination(const std::string& to, const S3Access& access, int stop) {
  if (ParseS3Url(to)) return BackupPlace::Of(to, access, stop);
  return std::make_unique<GuardedDirectory>(to, stop);
}

}  // namespace keyway::backup
