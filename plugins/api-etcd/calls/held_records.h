// SPDX-License-Identifier: Apache-2.0
//
// Records of events that wait until clients have read. The kernel has one copy of each, however many wait for
// it, so each counts once for all clients together.
#pragma once

#include <unordered_map>

#include "server.h"

namespace keyway::api_etcd {

// Belongs to one I/O thread.
class HeldRecords {
 public:
  HeldRecords(Server* server, Budget::Cell* cell) : server_(*server), cell_(*cell) {}

  // A record of an event whose delivery is not released yet, or that is held already. Release() for each.
  void Hold(kw_slice record) {
    if (holders_[record.ptr]++ != 0) return;
    server_.kernel->hold_record(server_.host, record);
    Count(record.len);
  }
  [[nodiscard]] bool Contains(kw_slice record) const { return holders_.contains(record.ptr); }
  void Release(kw_slice record) {
    const auto found = holders_.find(record.ptr);
    if (--found->second != 0) return;
    holders_.erase(found);
    Count(-record.len);
    server_.kernel->release_record(server_.host, record);
  }

 private:
  void Count(size_t bytes) {
    cell_.used.store(cell_.used.load(std::memory_order_relaxed) + bytes, std::memory_order_relaxed);
  }

  const Server& server_;
  Budget::Cell& cell_;
  std::unordered_map<const uint8_t*, size_t> holders_;
};

}  // namespace keyway::api_etcd
