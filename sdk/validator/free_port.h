// SPDX-License-Identifier: Apache-2.0
//
// Loopback ports for tests that run in parallel processes.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <mutex>
#include <random>
#include <string>

namespace keyway::transport_test {

// A server binds its port some time after the test chose it. Each allocator therefore reserves blocks of ports, and
// other allocators skip them. A reservation is an abstract Unix socket, which the kernel releases when the process ends.
class PortAllocator {
 public:
  // The range lies below the ephemeral ports, which any program's outgoing connection may take.
  static constexpr unsigned kFirstPort = 10'000;
  static constexpr unsigned kBlockSize = 50;
  static constexpr unsigned kBlockCount = 200;

  explicit PortAllocator(unsigned first_block) : next_block_(first_block % kBlockCount) {}
  PortAllocator(const PortAllocator&) = delete;
  PortAllocator& operator=(const PortAllocator&) = delete;
  ~PortAllocator() {
    for (const int reservation : reservations_) close(reservation);
  }

  // Returns another unused port at each call, or 0 if there is none.
  uint16_t Allocate() {
    const std::lock_guard lock(mutex_);
    for (unsigned tried = 0; tried < kBlockSize * kBlockCount; ++tried) {
      if (next_port_ == end_port_ && !ReserveNextBlock()) break;
      const auto port = static_cast<uint16_t>(next_port_++);
      if (CanBind(port)) return port;
    }
    return 0;
  }

 private:
  static constexpr size_t kReservationsMax = 20;

  bool ReserveNextBlock() {
    for (unsigned tried = 0; tried < kBlockCount; ++tried) {
      const unsigned first_port = kFirstPort + next_block_ * kBlockSize;
      next_block_ = (next_block_ + 1) % kBlockCount;
      if (!Reserve(first_port)) continue;
      next_port_ = first_port;
      end_port_ = first_port + kBlockSize;
      return true;
    }
    return false;
  }

  // Returns false only if another allocator holds the block, so that tests also run where Unix sockets are forbidden.
  bool Reserve(unsigned first_port) {
    const std::string name = "keyway-test-ports-" + std::to_string(first_port);
    sockaddr_un address = {};
    address.sun_family = AF_UNIX;
    name.copy(&address.sun_path[1], name.size());
    const int reservation = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (reservation < 0) return true;
    if (bind(reservation, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) != 0) {
      const bool is_taken = errno == EADDRINUSE;
      close(reservation);
      return !is_taken;
    }
    reservations_.push_back(reservation);
    if (reservations_.size() > kReservationsMax) {
      close(reservations_.front());
      reservations_.pop_front();
    }
    return true;
  }

  static bool CanBind(uint16_t port) {
    sockaddr_in address = {};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    address.sin_port = htons(port);
    const int probe = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0) return false;
    const bool is_free = bind(probe, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0;
    close(probe);
    return is_free;
  }

  std::mutex mutex_;
  std::deque<int> reservations_;  // The oldest comes first.
  unsigned next_block_;
  unsigned next_port_ = 0;
  unsigned end_port_ = 0;
};

inline uint16_t FreePort() {
  static PortAllocator allocator(std::random_device{}());
  return allocator.Allocate();
}

}  // namespace keyway::transport_test
