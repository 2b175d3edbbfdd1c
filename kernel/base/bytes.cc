// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/bytes.h"

#include <limits>
#include <new>

namespace keyway {

SharedBytes SharedBytes::Allocate(size_t size, size_t tail) {
  KW_CHECK(size <= std::numeric_limits<uint32_t>::max());
  void* memory = ::operator new(sizeof(Block) + size + tail);
  SharedBytes result;
  result.block_ = new (memory) Block;
  result.block_->size = static_cast<uint32_t>(size);
  return result;
}

SharedBytes SharedBytes::Copy(std::string_view bytes) {
  SharedBytes result = Allocate(bytes.size());
  if (!bytes.empty()) std::memcpy(result.mutable_data(), bytes.data(), bytes.size());
  return result;
}

void SharedBytes::Unref() {
  // The only holder needs no atomic write, which would wait for all of this thread's pending stores.
  if (block_->references.load(std::memory_order_acquire) == 1 ||
      block_->references.fetch_sub(1, std::memory_order_acq_rel) == 1) {
    block_->~Block();
    ::operator delete(block_);
  }
}

}  // namespace keyway
