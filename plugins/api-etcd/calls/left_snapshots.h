// SPDX-License-Identifier: Apache-2.0
//
// Snapshots that a client has given a name, so that it can go on after its connection was lost. Each is in one stream, or
// waits here for the next one for as long as the kernel keeps it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>

#include "keyway/kernel.h"

namespace keyway::api_etcd {

// [any]
class LeftSnapshots {
 public:
  struct Snapshot {
    std::shared_ptr<kw_reply> chunk;  // Any of it: while it is held the snapshot stays. NULL: a stream has it.
    uint64_t file_bytes = 0;
  };

  // A stream sends it from now on.
  void Begin(uint64_t name) {
    std::lock_guard lock(mutex_);
    entries_[name] = {};
  }
  // It was sent, or nobody can go on with it.
  void End(uint64_t name) {
    std::lock_guard lock(mutex_);
    entries_.erase(name);
  }
  // The stream has ended before.
  void Leave(uint64_t name, Snapshot snapshot, uint64_t now_ns) {
    std::lock_guard lock(mutex_);
    entries_[name] = {std::move(snapshot), now_ns, false};
    DropOld(now_ns);
  }
  // Whether another stream waits for it: the connection of this one is lost, though nothing says so.
  bool IsWanted(uint64_t name) {
    std::lock_guard lock(mutex_);
    const auto at = entries_.find(name);
    return at != entries_.end() && at->second.is_wanted;
  }
  enum class Found { kHere, kInStream, kNot };
  // For a stream that goes on with it. kInStream: ask again, the other one will leave it.
  Found Take(uint64_t name, uint64_t now_ns, Snapshot* out) {
    std::lock_guard lock(mutex_);
    DropOld(now_ns);
    const auto at = entries_.find(name);
    if (at == entries_.end()) return Found::kNot;
    at->second.is_wanted = at->second.snapshot.chunk == nullptr;
    if (at->second.is_wanted) return Found::kInStream;
    *out = std::move(at->second.snapshot);
    return Found::kHere;
  }
  void Clear() {
    std::lock_guard lock(mutex_);
    entries_.clear();
  }

 private:
  static constexpr uint64_t kKeptNs = 60'000'000'000;  // Then the kernel has given it up.
  static constexpr size_t kKeptMax = 4;                // As the kernel.

  struct Entry {
    Snapshot snapshot;
    uint64_t left_at_ns = 0;
    bool is_wanted = false;
  };

  void DropOld(uint64_t now_ns) {
    auto oldest = entries_.end();
    size_t count = 0;
    for (auto at = entries_.begin(); at != entries_.end();) {
      const Entry& entry = at->second;
      if (entry.snapshot.chunk != nullptr && entry.left_at_ns + kKeptNs <= now_ns) {
        at = entries_.erase(at);
        continue;
      }
      if (entry.snapshot.chunk != nullptr) {
        ++count;
        if (oldest == entries_.end() || entry.left_at_ns < oldest->second.left_at_ns) oldest = at;
      }
      ++at;
    }
    if (count > kKeptMax) entries_.erase(oldest);
  }

  std::mutex mutex_;
  std::map<uint64_t, Entry> entries_;
};

}  // namespace keyway::api_etcd
