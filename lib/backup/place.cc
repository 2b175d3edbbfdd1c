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

namespace keyway {
namespace {

class Directory final : public BackupPlace {
 public:
  explicit Directory(std::string path) : path_(std::move(path)) {}

  std::string List(std::vector<File>* out) override {
    std::error_code error;
    std::filesystem::directory_iterator at(path_, error);
    for (; !error && at != std::filesystem::directory_iterator(); at.increment(error)) {
      struct stat info = {};
      if (::stat(at->path().c_str(), &info) != 0 || !S_ISREG(info.st_mode)) continue;
      out->push_back({at->path().filename(), static_cast<uint64_t>(info.st_size),
                      (info.st_mtim.tv_sec * 1000) + (info.st_mtim.tv_nsec / 1'000'000)});
    }
    std::sort(out->begin(), out->end(), [](const File& a, const File& b) { return a.name < b.name; });
    was_denied_ = error == std::errc::permission_denied;
    return error ? path_ + ": " + error.message() : "";
  }

  std::string Take(const std::string& path, const std::string& name) override {
    if (::rename(path.c_str(), PathOf(name).c_str()) != 0) return Why(PathOf(name));
    const int directory = ::open(path_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const std::string error = directory >= 0 && ::fsync(directory) == 0 ? "" : Why(path_);
    if (directory >= 0) ::close(directory);
    return error;
  }

  std::string Open(const std::string& name, const std::string&, int* file) override {
    *file = ::open(PathOf(name).c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    return *file >= 0 ? "" : Why(PathOf(name));
  }

  std::string ReadBegin(const std::string& name, size_t count, std::string* out) override {
    const int file = ::open(PathOf(name).c_str(), O_RDONLY | O_CLOEXEC);
    if (file < 0) return Why(PathOf(name));
    out->resize(count);
    const ssize_t have = ::pread(file, out->data(), count, 0);
    const std::string error = have >= 0 ? "" : Why(PathOf(name));
    ::close(file);
    out->resize(static_cast<size_t>(std::max<ssize_t>(have, 0)));
    return error;
  }

  std::string ReadEnd(const std::string& name, size_t count, std::string* out) override {
    const int file = ::open(PathOf(name).c_str(), O_RDONLY | O_CLOEXEC);
    if (file < 0) return Why(PathOf(name));
    out->resize(count);
    const off_t at = ::lseek(file, -static_cast<off_t>(count), SEEK_END);
    const bool is_read = at >= 0 && ::pread(file, out->data(), count, at) == static_cast<ssize_t>(count);
    const std::string error = is_read ? "" : Why(PathOf(name));
    ::close(file);
    return error;
  }

  std::string Remove(const std::string& name) override {
    return ::unlink(PathOf(name).c_str()) == 0 || errno == ENOENT ? "" : Why(PathOf(name));
  }

  bool WasDenied() const override { return was_denied_; }

 private:
  std::string PathOf(const std::string& name) const { return path_ + "/" + name; }
  std::string Why(const std::string& path) {
    was_denied_ = errno == EACCES;
    return path + ": " + std::strerror(errno);
  }

  const std::string path_;
  bool was_denied_ = false;
};

class BucketFolder final : public BackupPlace {
 public:
  BucketFolder(const S3Url& url, const S3Access& access, int stop)
      : prefix_(url.key.empty() || url.key.ends_with('/') ? url.key : url.key + "/"),
        bucket_(access, url.bucket, stop) {}

  std::string List(std::vector<File>* out) override {
    std::vector<Bucket::Object> objects;
    std::string error = bucket_.List(prefix_, &objects);
    for (const Bucket::Object& object : objects) {
      if (object.key.size() > prefix_.size())
        out->push_back({object.key.substr(prefix_.size()), object.bytes, object.modified_ms});
    }
    return error;
  }
  std::string Take(const std::string& path, const std::string& name) override {
    std::string error = bucket_.Put(path, prefix_ + name);
    if (error.empty()) ::unlink(path.c_str());
    return error;
  }
  std::string Open(const std::string& name, const std::string& download_dir, int* file) override {
    std::string path = download_dir + "/keyway-download-XXXXXX";
    *file = ::mkostemp(path.data(), O_CLOEXEC);
    if (*file < 0) return "cannot create a file in " + download_dir + ": " + std::strerror(errno);
    ::unlink(path.c_str());
    std::string error = bucket_.Get(prefix_ + name, *file, path);
    if (!error.empty()) ::close(std::exchange(*file, -1));
    return error;
  }
  std::string ReadBegin(const std::string& name, size_t count, std::string* out) override {
    return bucket_.ReadBegin(prefix_ + name, count, out);
  }
  std::string ReadEnd(const std::string& name, size_t count, std::string* out) override {
    return bucket_.ReadEnd(prefix_ + name, count, out);
  }
  std::string Remove(const std::string& name) override { return bucket_.Remove(prefix_ + name); }
  bool WasDenied() const override { return bucket_.was_denied(); }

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
