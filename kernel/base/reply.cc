// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/reply.h"

#include <atomic>
#include <cstring>
#include <new>
#include <utility>

#include "kernel/base/prefetch.h"
#include "kernel/base/reply_reaper.h"

namespace keyway {
namespace {

#ifdef __SANITIZE_ADDRESS__
constexpr size_t kSpareRepliesMax = 0;  // Recycling would hide a use after free.
#else
constexpr size_t kSpareRepliesMax = 1024;
#endif

struct SpareReply {
  SpareReply* next;
};

// Any thread adds to this stack. A thread that needs memory takes the whole stack, which avoids the ABA problem.
struct alignas(64) ReturnedReplies {
  std::atomic<SpareReply*> top{nullptr};
  std::atomic<size_t> count{0};  // Approximate.
};
ReturnedReplies returned_replies;

struct TakenReplies {
  ~TakenReplies() {
    while (top != nullptr) ::operator delete(std::exchange(top, top->next));
  }
  SpareReply* top = nullptr;
};
thread_local TakenReplies taken_replies;

}  // namespace

void* Reply::operator new(size_t bytes) {
  SpareReply*& top = taken_replies.top;
  if (top == nullptr) {
    returned_replies.count.store(0, std::memory_order_relaxed);
    top = returned_replies.top.exchange(nullptr, std::memory_order_acquire);
    if (top == nullptr) return ::operator new(bytes);
  }
  void* const memory = std::exchange(top, top->next);
  if (top != nullptr) PrefetchBytes(top, sizeof(Reply));
  return memory;
}

void Reply::operator delete(void* memory) {
  const size_t count = returned_replies.count.load(std::memory_order_relaxed) + 1;
  if (count > kSpareRepliesMax) return ::operator delete(memory);
  returned_replies.count.store(count, std::memory_order_relaxed);
  auto* const spare = new (memory) SpareReply{returned_replies.top.load(std::memory_order_relaxed)};
  while (!returned_replies.top.compare_exchange_weak(spare->next, spare, std::memory_order_release,
                                                     std::memory_order_relaxed)) {
  }
}

void Reply::Free(kw_reply* reply) {
  auto* const own = static_cast<Reply*>(reply);
  const bool is_large = own->held.size() >= kReapedRecordsMin || own->bytes() >= kReapedBytesMin;
  // A companion may hold a view of the engine, which must be closed before the engine stops.
  if (!is_large || own->companion != nullptr || !ReplyReaper::TryTake(own)) delete own;
}

void* Arena::Allocate(size_t bytes) {
  bytes = (bytes + 15) & ~size_t{15};
  if (bytes > left_) {
    size_t block_bytes = bytes > kBlockBytes / 4 ? bytes : kBlockBytes;
    blocks_.push_back(std::unique_ptr<char[]>(new char[block_bytes]));
    bytes_ += block_bytes;
    if (block_bytes == bytes) return blocks_.back().get();
    at_ = blocks_.back().get();
    left_ = block_bytes;
  }
  void* result = at_;
  at_ += bytes;
  left_ -= bytes;
  return result;
}

kw_slice Arena::CopyOf(std::string_view bytes) {
  if (bytes.empty()) return {reinterpret_cast<const uint8_t*>(""), 0};
  auto* copy = static_cast<uint8_t*>(Allocate(bytes.size()));
  std::memcpy(copy, bytes.data(), bytes.size());
  return {copy, bytes.size()};
}

}  // namespace keyway
