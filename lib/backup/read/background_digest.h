// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <string>
#include <string_view>

#include "backup/digest.h"

namespace keyway {

// Computes the SHA-256 of a mapped file on another thread. A caller that parses the file meanwhile shares the reads
// from the disk. The object belongs to one thread, and its destructor waits for the result.
class BackgroundDigest {
 public:
  // `bytes` must outlive this object.
  explicit BackgroundDigest(std::string_view bytes)
      : result_(std::async(std::launch::async, [this, bytes] { return HashBytes(bytes); })) {}

  [[nodiscard]] uint64_t hashed_bytes() const { return hashed_bytes_.load(std::memory_order_relaxed); }
  // Returns whether the digest is complete.
  [[nodiscard]] bool WaitFor(std::chrono::milliseconds timeout) const {
    return result_.wait_for(timeout) == std::future_status::ready;
  }
  // Blocks until the digest is complete. Call it once.
  std::string Take() { return result_.get(); }

 private:
  static constexpr size_t kStepBytes = size_t{1} << 20;

  std::string HashBytes(std::string_view bytes) {
    BackupDigest digest;
    for (size_t at = 0; at < bytes.size(); at += kStepBytes) {
      const std::string_view step = bytes.substr(at, kStepBytes);
      digest.Add(step);
      hashed_bytes_.store(at + step.size(), std::memory_order_relaxed);
    }
    return digest.End();
  }

  std::atomic<uint64_t> hashed_bytes_ = 0;
  std::future<std::string> result_;
};

}  // namespace keyway
