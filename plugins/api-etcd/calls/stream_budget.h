// SPDX-License-Identifier: Apache-2.0
//
// The memory of watches, and of streams that stay open. A client can leak these, and no reading frees them, so they are
// counted by address and apart from requests and responses. Any thread may call it; one mutex guards it.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string>
#include <unordered_map>
#include <utility>

#include "keyway/metrics.hpp"

namespace keyway::api_etcd {

class StreamBudget {
 public:
  // Call it before the threads start.
  // `exhausted` is 1 from a refusal until the address that then held the most has freed a quarter of that.
  void Start(size_t total_bytes, Gauge exhausted = {}) {
    total_bytes_ = total_bytes;
    exhausted_ = exhausted;
  }

  // Streams that exceed a lower total stay open.
  void Resize(size_t total_bytes) {
    const std::lock_guard lock(mutex_);
    if (total_bytes > total_bytes_ && std::exchange(heaviest_bytes_, 0) != 0) exhausted_.Subtract(1);
    total_bytes_ = total_bytes;
  }
  [[nodiscard]] size_t total_bytes() const { return total_bytes_; }

  // Returns whether `host`, an address without its port, may hold `bytes` more, and counts them if so.
  // `connection_bytes` is the amount that the asking connection holds already.
  bool TryAdd(const std::string& host, size_t connection_bytes, size_t bytes, bool is_memory_short) {
    const std::lock_guard lock(mutex_);
    const auto held = held_bytes_.find(host);
    const size_t host_bytes = bytes + (held == held_bytes_.end() ? 0 : held->second);
    if (!Fits(host_bytes, connection_bytes + bytes, used_bytes_ + bytes, is_memory_short)) {
      NoteRefusal();
      return false;
    }
    held_bytes_[host] = host_bytes;
    used_bytes_ += bytes;
    return true;
  }
  void Remove(const std::string& host, size_t bytes) {
    const std::lock_guard lock(mutex_);
    const auto held = held_bytes_.find(host);
    held->second -= bytes;
    if (4 * held->second < 3 * heaviest_bytes_ && host == heaviest_host_) {
      heaviest_bytes_ = 0;
      exhausted_.Subtract(1);
    }
    if (held->second == 0) held_bytes_.erase(held);
    used_bytes_ -= bytes;
  }
  // Returns true at most once in ten seconds.
  bool ShouldWarn(uint64_t now_ns) {
    const std::lock_guard lock(mutex_);
    if (now_ns < next_warning_ns_) return false;
    next_warning_ns_ = now_ns + 10'000'000'000;
    return true;
  }

 private:
  static constexpr size_t kLightHostBytes = 256 << 10;
  static constexpr size_t kLightConnectionBytes = 64 << 10;
  static constexpr size_t kTimesFree = 3;
  static constexpr size_t kPartWhileShort = 16;

  void NoteRefusal() {
    if (heaviest_bytes_ != 0) return;
    for (const auto& [host, bytes] : held_bytes_) {
      if (bytes <= heaviest_bytes_) continue;
      heaviest_host_ = host;
      heaviest_bytes_ = bytes;
    }
    if (heaviest_bytes_ != 0) exhausted_.Add(1);
  }

  // The last sixteenth is left to addresses that hold little. The sixteenth before it is also open to connections that
  // hold little, because a healthy client may share its address with one that leaks.
  [[nodiscard]] bool Fits(size_t host_bytes, size_t connection_bytes, size_t used_bytes,
                          bool is_memory_short) const {
    const size_t reserve_bytes = total_bytes_ / 16;
    if (host_bytes <= kLightHostBytes) return used_bytes <= total_bytes_;
    if (connection_bytes <= kLightConnectionBytes) return used_bytes + reserve_bytes <= total_bytes_;
    if (is_memory_short && host_bytes > total_bytes_ / kPartWhileShort) return false;
    return used_bytes + 2 * reserve_bytes <= total_bytes_ &&
           host_bytes <= kTimesFree * (total_bytes_ - used_bytes);
  }

  std::atomic<size_t> total_bytes_ = 0;
  std::mutex mutex_;
  std::unordered_map<std::string, size_t> held_bytes_;  // By address.
  size_t used_bytes_ = 0;
  std::string heaviest_host_;
  size_t heaviest_bytes_ = 0;  // It is 0 unless the budget counts as exhausted.
  Gauge exhausted_;
  uint64_t next_warning_ns_ = 0;
};

}  // namespace keyway::api_etcd
