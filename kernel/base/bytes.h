// SPDX-License-Identifier: Apache-2.0
//
// SharedBytes: immutable, reference-counted bytes. One allocation holds the count, the length and the
// bytes. Any thread may copy and drop a handle; the bytes never change after Freeze().
#pragma once

#include <atomic>
#include <cstdint>
#include <cstring>
#include <string_view>
#include <utility>

#include "kernel/base/check.h"
#include "keyway/abi.h"

namespace keyway {

inline kw_slice ToSlice(std::string_view bytes) {
  return {reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size()};
}
inline std::string_view ToView(kw_slice slice) {
  return {reinterpret_cast<const char*>(slice.ptr), slice.len};
}

class SharedBytes {
 public:
  SharedBytes() = default;
  // A copy of `bytes`.
  static SharedBytes Copy(std::string_view bytes);
  // `size` bytes to be filled through mutable_data() before the handle is copied, and behind them `tail` more, which
  // only who knows of them can see.
  static SharedBytes Allocate(size_t size, size_t tail = 0);

  SharedBytes(const SharedBytes& other) : block_(other.block_) { Ref(); }
  SharedBytes(SharedBytes&& other) noexcept : block_(std::exchange(other.block_, nullptr)) {}
  SharedBytes& operator=(SharedBytes other) noexcept {
    std::swap(block_, other.block_);
    return *this;
  }
  ~SharedBytes() {
    if (block_ != nullptr) Unref();
  }

  bool has_value() const { return block_ != nullptr; }
  size_t size() const { return block_ == nullptr ? 0 : block_->size; }
  const char* data() const { return block_ == nullptr ? nullptr : block_->bytes(); }
  char* mutable_data() {
    KW_DCHECK(block_->references.load(std::memory_order_relaxed) == 1);
    return block_->bytes();
  }
  std::string_view view() const { return {data(), size()}; }
  kw_slice slice() const { return ToSlice(view()); }
  // One more holder of what slice() gave, for those who know nothing else of it; Release() for each.
  static void Hold(kw_slice slice) { BlockOf(slice)->references.fetch_add(1, std::memory_order_relaxed); }
  static void Release(kw_slice slice) { SharedBytes(BlockOf(slice)); }
  // What one handle's block costs of memory, for byte-bounded caches.
  static constexpr size_t kOverheadBytes = 16;

 private:
  struct Block {
    std::atomic<uint32_t> references{1};
    uint32_t size = 0;
    char* bytes() { return reinterpret_cast<char*>(this + 1); }
  };
  explicit SharedBytes(Block* block) : block_(block) {}
  static Block* BlockOf(kw_slice slice) {
    KW_DCHECK(slice.ptr != nullptr);
    return reinterpret_cast<Block*>(const_cast<uint8_t*>(slice.ptr)) - 1;
  }
  void Ref() {
    if (block_ != nullptr) block_->references.fetch_add(1, std::memory_order_relaxed);
  }
  void Unref();

  Block* block_ = nullptr;
};

}  // namespace keyway
