// SPDX-License-Identifier: Apache-2.0
#include "direct_appender.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <string>
#include <utility>

namespace keyway::log_segmented {

bool DirectAppender::IsSupported(int descriptor) {
  struct statfs info = {};
  if (::fstatfs(descriptor, &info) != 0) return false;
  return info.f_type == EXT4_SUPER_MAGIC || info.f_type == XFS_SUPER_MAGIC;
}

std::unique_ptr<DirectAppender> DirectAppender::Open(int descriptor) {
  // Unlike the file's name, this path always leads to the file that the caller syncs.
  const std::string path = "/proc/self/fd/" + std::to_string(descriptor);
  const int direct = ::open(path.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC);
  return direct < 0 ? nullptr : std::make_unique<DirectAppender>(direct);
}

DirectAppender::~DirectAppender() { ::close(descriptor_); }

int DirectAppender::Write(uint64_t offset, std::span<const uint8_t> bytes) {
  uint8_t* const buffer = buffer_->bytes;
  size_t head = offset % kBlockBytes;
  if (std::exchange(end_, 0) != offset && head != 0) {
    if (const int number = ReadBlock(offset - head, head); number != 0) return number;
  }
  while (!bytes.empty()) {
    const size_t count = std::min(bytes.size(), kBufferBytes - head);
    const size_t filled = head + count;
    const size_t padded = (filled + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
    std::memcpy(buffer + head, bytes.data(), count);
    std::memset(buffer + filled, 0, padded - filled);
    if (const int number = WriteBlocks(offset - head, padded); number != 0) return number;
    offset += count;
    bytes = bytes.subspan(count);
    head = filled % kBlockBytes;
    std::memmove(buffer, buffer + (filled - head), head);
  }
  end_ = offset;
  return 0;
}

int DirectAppender::ReadBlock(uint64_t offset, size_t bytes_min) {
  while (true) {
    const ssize_t count = ::pread(descriptor_, buffer_->bytes, kBlockBytes, static_cast<off_t>(offset));
    if (count >= 0) return static_cast<size_t>(count) < bytes_min ? EIO : 0;
    if (const int number = errno; !ShouldRetry(number)) return number;
  }
}

int DirectAppender::WriteBlocks(uint64_t offset, size_t bytes) {
  for (size_t at = 0; at < bytes;) {
    const ssize_t count =
        ::pwrite(descriptor_, buffer_->bytes + at, bytes - at, static_cast<off_t>(offset + at));
    if (count == 0) return EIO;
    if (count > 0) {
      at += static_cast<size_t>(count);
    } else if (const int number = errno; !ShouldRetry(number)) {
      return number;
    }
  }
  return 0;
}

// EINVAL means that the disk needs a larger alignment. The descriptor then continues through the page cache.
bool DirectAppender::ShouldRetry(int number) const {
  if (number != EINVAL) return number == EINTR;
  const int flags = ::fcntl(descriptor_, F_GETFL);
  return flags >= 0 && (flags & O_DIRECT) != 0 && ::fcntl(descriptor_, F_SETFL, flags & ~O_DIRECT) == 0;
}

}  // namespace keyway::log_segmented
