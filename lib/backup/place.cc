// SPDX-License-Identifier: Apache-2.0
#include "backup/place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "layout/disk_files.h"

namespace keyway {
namespace {

class Directory final : public BackupPlace {
 public:
  explicit Directory(std::string path) : path_(std::move(path)) {}

  PlaceStatus List(const ListRange& range, std::vector<File>* out) override {
    out->clear();
    std::vector<std::string> names;
    std::error_code error;
    std::filesystem::directory_iterator at(path_, error);
    for (; !error && at != std::filesystem::directory_iterator(); at.increment(error)) {
      std::string name = at->path().filename();
      if (range.Includes(name)) names.push_back(std::move(name));
    }
    if (error) return PlaceStatus::FromErrno(path_, error.value());
    std::sort(names.begin(), names.end());
    for (std::string& name : names) {
      if (out->size() == range.count_max) break;
      struct stat info = {};
      if (::stat(PathOf(name).c_str(), &info) != 0) {
        // Only deleted files and broken links are skipped. After an I/O error, a file must not look deleted.
        if (errno != ENOENT && errno != ELOOP && errno != ENOTDIR && errno != EACCES) return Why(name);
      } else if (S_ISREG(info.st_mode)) {
        out->push_back({std::move(name), static_cast<uint64_t>(info.st_size),
                        (info.st_mtim.tv_sec * 1000) + (info.st_mtim.tv_nsec / 1'000'000)});
      }
    }
    return {};
  }

  PlaceStatus Take(const std::string& path, const std::string& name) override {
    if (::rename(path.c_str(), PathOf(name).c_str()) != 0) {
      const int number = errno;
      return PlaceStatus::FromErrno(PathOf(name), number);
    }
    const int number = layout::SyncPath(path_, O_DIRECTORY);
    return number == 0 ? PlaceStatus() : PlaceStatus::FromErrno(path_, number);
  }

  PlaceStatus Open(const std::string& name, const std::string&, int* file) override {
    *file = ::open(PathOf(name).c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    return *file >= 0 ? PlaceStatus() : Why(name);
  }

  PlaceStatus ReadRange(const std::string& name, uint64_t offset, size_t count, std::string* out) override {
    const layout::OpenFile file(PathOf(name), O_RDONLY);
    if (file.get() < 0) return Why(name);
    out->resize(count);
    const ssize_t have = ::pread(file.get(), out->data(), count, static_cast<off_t>(offset));
    const PlaceStatus status = have >= 0 ? PlaceStatus() : Why(name);
    out->resize(static_cast<size_t>(std::max<ssize_t>(have, 0)));
    return status;
  }

  PlaceStatus ReadEnd(const std::string& name, size_t count, std::string* out) override {
    const layout::OpenFile file(PathOf(name), O_RDONLY);
    if (file.get() < 0) return Why(name);
    out->resize(count);
    const off_t at = ::lseek(file.get(), -static_cast<off_t>(count), SEEK_END);
    const bool is_read = at >= 0 && ::pread(file.get(), out->data(), count, at) == static_cast<ssize_t>(count);
    return is_read ? PlaceStatus() : Why(name);
  }

  PlaceStatus Remove(const std::string& name) override {
    return ::unlink(PathOf(name).c_str()) == 0 || errno == ENOENT ? PlaceStatus() : Why(name);
  }

 private:
  std::string PathOf(const std::string& name) const { return path_ + "/" + name; }
  PlaceStatus Why(const std::string& name) const {
    const int number = errno;
    PlaceStatus status = PlaceStatus::FromErrno(PathOf(name), number);
    if (number == ENOENT && ::access(path_.c_str(), F_OK) == 0) status.code = PlaceStatus::Code::kMissing;
    return status;
  }

  const std::string path_;
};

class BucketFolder final : public BackupPlace {
 public:
  BucketFolder(const S3Url& url, const S3Access& access, int stop)
      : prefix_(url.key.empty() || url.key.ends_with('/') ? url.key : url.key + "/"),
        bucket_(access, url.bucket, stop) {}

  PlaceStatus List(const ListRange& range, std::vector<File>* out) override {
    return bucket_.List(prefix_, range, out);
  }
  PlaceStatus Take(const std::string& path, const std::string& name) override {
    PlaceStatus status = bucket_.Put(path, prefix_ + name);
    if (status.ok()) ::unlink(path.c_str());
    return status;
  }
  PlaceStatus Open(const std::string& name, const std::string& download_dir, int* file) override {
    std::string path = download_dir + "/keyway-download-XXXXXX";
    *file = ::mkostemp(path.data(), O_CLOEXEC);
    if (*file < 0) {
      return {PlaceStatus::Code::kFailed, "cannot create a file in " + download_dir + ": " + std::strerror(errno)};
    }
    ::unlink(path.c_str());
    PlaceStatus status = bucket_.Get(prefix_ + name, *file, path);
    if (!status.ok()) ::close(std::exchange(*file, -1));
    return status;
  }
  PlaceStatus ReadRange(const std::string& name, uint64_t offset, size_t count, std::string* out) override {
    return bucket_.ReadRange(prefix_ + name, offset, count, out);
  }
  PlaceStatus ReadEnd(const std::string& name, size_t count, std::string* out) override {
    return bucket_.ReadEnd(prefix_ + name, count, out);
  }
  PlaceStatus Remove(const std::string& name) override { return bucket_.Remove(prefix_ + name); }
  bool KeepsDeletedFiles() const override { return bucket_.keeps_deleted_objects(); }

 private:
  const std::string prefix_;
  Bucket bucket_;
};

}  // namespace

std::unique_ptr<BackupPlace> BackupPlace::Of(const std::string& where, const S3Access& access, int stop) {
  if (const auto url = ParseS3Url(where)) return std::make_unique<BucketFolder>(*url, access, stop);
  return std::make_unique<Directory>(where);
}

}  // namespace keyway
