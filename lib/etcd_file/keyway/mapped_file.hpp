// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <string_view>

namespace keyway {

// A regular file that is mapped for reading, with the size that it had in Open().
class MappedFile {
 public:
  MappedFile() = default;
  ~MappedFile() {
    if (!bytes_.empty()) ::munmap(const_cast<char*>(bytes_.data()), bytes_.size());
    if (descriptor_ >= 0) ::close(descriptor_);
  }
  MappedFile(const MappedFile&) = delete;
  MappedFile& operator=(const MappedFile&) = delete;

  // Call it once. Returns 0 or an errno.
  [[nodiscard]] int Open(const std::string& path) {
    descriptor_ = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat status = {};
    if (descriptor_ < 0 || ::fstat(descriptor_, &status) != 0) return errno;
    if (!S_ISREG(status.st_mode)) return EINVAL;
    const auto size = static_cast<size_t>(status.st_size);
    if (size == 0) return 0;
    const void* const memory = ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE, descriptor_, 0);
    if (memory == MAP_FAILED) return errno;
    bytes_ = {static_cast<const char*>(memory), size};
    return 0;
  }

  [[nodiscard]] std::string_view bytes() const { return bytes_; }
  [[nodiscard]] int descriptor() const { return descriptor_; }

 private:
  int descriptor_ = -1;
  std::string_view bytes_;
};

}  // namespace keyway
