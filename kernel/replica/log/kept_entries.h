// SPDX-License-Identifier: Apache-2.0
//
// KeptEntries: which applied entries the log still has for members that lag: a number of them and of bytes, and for those
// who catch up more, as long as a snapshot would not be less to send.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>

namespace keyway::core {

class KeptEntries {
 public:
  // Entries are applied one after the other.
  void Add(uint64_t index, size_t bytes) {
    if (bytes_.empty()) first_ = index;
    bytes_.push_back(static_cast<uint32_t>(bytes));
    total_ += bytes;
  }
  void Clear() {
    bytes_.clear();
    total_ = 0;
  }
  struct Limits {
    uint64_t entries = 0, bytes = 0;
    uint64_t needed = UINT64_MAX;  // The first entry that somebody needs who is there.
    uint64_t snapshot_bytes = 0;   // What a snapshot would be.
  };
  // Gives up what nobody is to have any more. Returns the first that is left, or `next` if none is.
  uint64_t Trim(const Limits& limits, uint64_t next) {
    const uint64_t needed_bytes_max = std::max(limits.bytes, limits.snapshot_bytes);
    while (!bytes_.empty() && (bytes_.size() > limits.entries || total_ > limits.bytes)) {
      if (first_ >= limits.needed) {
        if (total_ <= needed_bytes_max) break;
        given_up_ = first_ + 1;
      }
      total_ -= bytes_.front();
      bytes_.pop_front();
      ++first_;
    }
    return bytes_.empty() ? next : first_;
  }

  // Entries below have become more than a snapshot would be, although somebody needs them.
  uint64_t given_up() const { return given_up_; }

 private:
  std::deque<uint32_t> bytes_;  // Of each entry from first_ on.
  uint64_t first_ = 0, total_ = 0, given_up_ = 0;
};

}  // namespace keyway::core
