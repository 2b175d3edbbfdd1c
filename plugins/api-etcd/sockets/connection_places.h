// SPDX-License-Identifier: Apache-2.0
//
// The places for connections, which all addresses share. One address may hold so many times as many as are free
// (see share.h): most of them if nobody else asks, since a proxy or a unix socket brings all clients from one address,
// and never all, so that whoever comes from the next one is served.
//
// While connections take too much memory, a new one gets one of a few temporary places, and displaces an earlier
// connection from there. So a leak cannot grow, established clients stay, and probes and diagnosis still get in.
#pragma once

#include <sys/socket.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

namespace keyway::api_etcd {

// [any] thread.
class ConnectionPlaces {
 public:
  static constexpr size_t kTemporaryMax = 128;

  // The place of one connection, until this ends. It must end before the socket is closed.
  class Place {
   public:
    Place() = default;
    Place(ConnectionPlaces* places, std::string client, int fd)
        : places_(places), client_(std::move(client)), fd_(fd) {}
    Place(Place&& other) noexcept
        : places_(std::exchange(other.places_, nullptr)), client_(std::move(other.client_)), fd_(other.fd_) {}
    Place& operator=(Place&& other) noexcept {
      std::swap(places_, other.places_);
      std::swap(client_, other.client_);
      std::swap(fd_, other.fd_);
      return *this;
    }
    ~Place() {
      if (places_ != nullptr) places_->Give(client_, fd_);
    }
    explicit operator bool() const { return places_ != nullptr; }
    // Whether one more of its address would be refused.
    bool is_last() const { return places_ != nullptr && !places_->HasRoomFor(client_); }

   private:
    friend class ConnectionPlaces;
    ConnectionPlaces* places_ = nullptr;
    std::string client_;
    int fd_ = -1;
  };

  // Before the threads start.
  void Start(size_t total, int descriptors_max) {
    total_ = total;
    descriptors_max_ = descriptors_max;
  }
  // The descriptors above this number are for the node's own files.
  int descriptors_max() const { return descriptors_max_; }

  // Returns a place for the socket `fd` of `client`, an address without its port, unless that has as many as it may.
  // Connections to a port for probes count apart from their address, and may slightly exceed the total.
  Place Take(std::string client, int fd, bool is_probe = false) {
    if (is_probe) client += " (probes)";
    {
      const std::lock_guard lock(mutex_);
      // Descriptors are given out from the lowest one on: this one tells how many are in use.
      descriptors_left_ = descriptors_max_ - fd;
      if (!HasRoom(client, is_probe ? kProbeReserve : 0)) return {};
      ++held_[client];
      ++count_;
    }
    return {this, std::move(client), fd};
  }
  // Makes a place temporary. If too many are, this shuts down the oldest such socket of the address that holds the
  // most connections, and returns that address.
  std::optional<std::string> MakeTemporary(const Place& place) {
    const std::lock_guard lock(mutex_);
    temporary_.push_back({&*held_.find(place.client_), place.fd_});
    if (temporary_.size() <= kTemporaryMax) return std::nullopt;
    const auto victim = std::ranges::max_element(temporary_.begin(), temporary_.end() - 1, {},
                                                 [](const Temporary& each) { return each.held->second; });
    std::string client = victim->held->first;
    shutdown(victim->fd, SHUT_RDWR);
    temporary_.erase(victim);
    return client;
  }
  void MakeAllPermanent() {
    const std::lock_guard lock(mutex_);
    temporary_.clear();
  }
  bool is_half_full() const { return 2 * count() >= std::min(total_, static_cast<size_t>(descriptors_max_)); }
  size_t count() const {
    const std::lock_guard lock(mutex_);
    return count_;
  }

 private:
  static constexpr int64_t kTimesFree = 8;
  static constexpr int64_t kProbeReserve = 8;

  struct Temporary {
    const std::pair<const std::string, int64_t>* held;  // The entry of its address in `held_`.
    int fd;
  };

  bool HasRoomFor(const std::string& client) const {
    const std::lock_guard lock(mutex_);
    return HasRoom(client);
  }
  bool HasRoom(const std::string& client, int64_t reserve = 0) const {
    const int64_t free = reserve + std::min(static_cast<int64_t>(total_ - count_), descriptors_left_);
    const auto held = held_.find(client);
    const int64_t count = held == held_.end() ? 0 : held->second;
    return count < kTimesFree * free;
  }
  void Give(const std::string& client, int fd) {
    const std::lock_guard lock(mutex_);
    std::erase_if(temporary_, [fd](const Temporary& each) { return each.fd == fd; });
    const auto held = held_.find(client);
    if (--held->second == 0) held_.erase(held);
    --count_;
  }

  size_t total_ = 0;
  int descriptors_max_ = 0;
  mutable std::mutex mutex_;
  // Guarded by mutex_:
  std::unordered_map<std::string, int64_t> held_;  // By address.
  size_t count_ = 0;
  int64_t descriptors_left_ = 0;  // When the last one came.
  std::vector<Temporary> temporary_;  // The oldest is first.
};

}  // namespace keyway::api_etcd
