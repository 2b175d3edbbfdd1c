// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/read_ahead.h"

#include <condition_variable>
#include <mutex>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/thread_role.h"

namespace keyway::core {
namespace {

// Copies of pairs, from one thread to another, in chunks: a lock for each pair would cost more than the pair.
class PairQueue {
 public:
  // [producer] Waits while all chunks are full.
  void Push(const kw_kv_pair& pair) {
    if (pair.value.len > kCopiedBytesMax) return Lend(pair);
    Chunk& chunk = chunks_[filled_ % kChunks];
    chunk.bytes.append(ToView(pair.key)).append(ToView(pair.value));
    chunk.pairs.push_back(pair);
    if (chunk.bytes.size() >= kChunkBytes) Publish(/*is_last=*/false);
  }
  void Close() { Publish(/*is_last=*/true); }

  // [consumer] Until it is closed and empty.
  void Drain(const std::function<void(std::span<const kw_kv_pair>)>& take) {
    std::unique_lock lock(mutex_);
    while (taken_ < filled_ || !is_closed_) {
      changed_.wait(lock, [this] { return taken_ < filled_; });
      lock.unlock();
      Chunk& chunk = chunks_[taken_ % kChunks];
      if (!chunk.pairs.empty()) take(chunk.pairs);
      chunk.bytes.clear();
      chunk.pairs.clear();
      lock.lock();
      ++taken_;
      changed_.notify_one();
    }
  }

 private:
  static constexpr size_t kChunks = 4, kChunkBytes = 256 << 10, kCopiedBytesMax = 2 << 20;
  struct Chunk {
    std::string bytes;
    std::vector<kw_kv_pair> pairs;  // Point into `bytes` once it is published, but for one that is lent.
  };

  // Without a copy: its length may be damaged, and gigabytes.
  void Lend(const kw_kv_pair& pair) {
    Publish(/*is_last=*/false);
    chunks_[filled_ % kChunks].pairs.push_back(pair);
    std::unique_lock lock(mutex_);
    ++filled_;
    changed_.notify_one();
    changed_.wait(lock, [this] { return taken_ == filled_; });
  }

  void Publish(bool is_last) {
    Chunk& chunk = chunks_[filled_ % kChunks];
    const uint8_t* at = ToSlice(chunk.bytes).ptr;
    for (kw_kv_pair& pair : chunk.pairs) {
      pair.key.ptr = at;
      pair.value.ptr = at + pair.key.len;
      at += pair.key.len + pair.value.len;
    }
    std::unique_lock lock(mutex_);
    ++filled_;
    is_closed_ = is_last;
    changed_.notify_one();
    changed_.wait(lock, [this] { return filled_ - taken_ < kChunks; });
  }

  Chunk chunks_[kChunks];
  std::mutex mutex_;  // Guards what follows; who alone writes a counter reads it without.
  std::condition_variable changed_;
  size_t filled_ = 0, taken_ = 0;
  bool is_closed_ = false;
};

}  // namespace

int32_t ReadAhead(const StorePlugin& store, kw_kv_cursor* cursor, size_t capacity,
                  const std::function<void(std::span<const kw_kv_pair>)>& take, kw_error* failure) {
  PairQueue queue;
  int32_t code = KW_OK;
  const auto read_all = [&](const auto& deliver) {
    std::vector<kw_kv_pair> pairs(capacity);
    while (true) {
      size_t count = 0;
      code = store.table->cursor_next(store.plugin, cursor, pairs.data(), capacity, &count, failure);
      if (code != KW_OK || count == 0) return;
      deliver(std::span<const kw_kv_pair>(pairs.data(), count));
    }
  };
  std::thread reader;
  try {
    reader = std::thread([&] {
      thread_role = ThreadRole::kRead;
      read_all([&](std::span<const kw_kv_pair> pairs) {
        for (const kw_kv_pair& pair : pairs) queue.Push(pair);
      });
      queue.Close();
    });
  } catch (const std::system_error&) {  // A member at its limit of threads must still be able to install a snapshot.
    read_all(take);
    return code;
  }
  queue.Drain(take);
  reader.join();
  return code;
}

}  // namespace keyway::core
