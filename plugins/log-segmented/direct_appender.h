// SPDX-License-Identifier: Apache-2.0
//
// Appends to a file with O_DIRECT.
//
// The log is rarely read back. A buffered write allocates page cache for it all the same, and first reads a partly
// written block of a recycled segment from the disk. Readers still use the page cache, which Linux invalidates at each
// direct write.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>

namespace keyway::log_segmented {

// Not thread-safe. Nothing else may write to the file while this object exists.
class DirectAppender {
 public:
  static constexpr size_t kBlockBytes = 4096;
  static constexpr size_t kBufferBytes = size_t{1} << 20;

  // Whether the file system of `descriptor` is known to keep direct writes and buffered reads coherent.
  static bool IsSupported(int descriptor);
  // Opens the file of `descriptor` a second time. Returns null if that fails.
  static std::unique_ptr<DirectAppender> Open(int descriptor);

  explicit DirectAppender(int descriptor) : descriptor_(descriptor) {}  // Takes ownership.
  ~DirectAppender();
  DirectAppender(const DirectAppender&) = delete;
  DirectAppender& operator=(const DirectAppender&) = delete;

  // Writes whole blocks: the bytes before `offset` are preserved, and the rest of the last block becomes zeros. The file
  // still needs an fdatasync. Returns 0 or an errno.
  int Write(uint64_t offset, std::span<const uint8_t> bytes);

 private:
  struct alignas(kBlockBytes) Buffer {
    uint8_t bytes[kBufferBytes];
  };

  int ReadBlock(uint64_t offset, size_t bytes_min);
  int WriteBlocks(uint64_t offset, size_t bytes);
  bool ShouldRetry(int number) const;

  const int descriptor_;
  // Between calls, it starts with the partial block that ends at `end_`.
  const std::unique_ptr<Buffer> buffer_ = std::make_unique_for_overwrite<Buffer>();
  uint64_t end_ = 0;
};

}  // namespace keyway::log_segmented
