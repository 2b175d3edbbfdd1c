// SPDX-License-Identifier: Apache-2.0
//
// Checks that no shortcut makes a leader less available than plain Raft: while a leader has a responsive quorum, its
// linearizable reads and lease renewals finish. It observes the requests that clients submit, and sends none itself.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "kernel/core/core.h"
#include "keyway/kernel.h"

namespace keyway::sim {

class ReadChecker {
 public:
  // The state of the world, as far as it concerns one leader.
  struct Conditions {
    // The leader is healthy, and a quorum responds to it.
    bool has_quorum = false;
    // Every voter responds, or a quorum can store entries. Otherwise, the leader cannot learn whether the missing follower
    // has acknowledged an announced write.
    bool can_resolve_announcements = false;
    // The additional time for a read of a key range. Some seeds let the leader visit only a hundred keys a second.
    uint64_t scan_ns = 0;
  };

  explicit ReadChecker(size_t slots) : nodes_(slots) {}

  void OnRequest(size_t slot, uint64_t id, const kw_request& request, uint64_t now_ns);
  void OnResponse(size_t slot, uint64_t id) { nodes_[slot].pending.erase(id); }
  void OnStart(size_t slot) { nodes_[slot] = {}; }
  // Returns the violation, or an empty string.
  std::string CheckTurn(size_t slot, const core::Core& core, Conditions conditions, uint64_t now_ns);

 private:
  struct Pending {
    uint64_t since_ns = 0;
    int64_t lease = 0;  // It is 0 for a read.
    bool is_scan = false;
  };
  struct Node {
    std::map<uint64_t, Pending> pending;
    uint64_t turn_ns = 0;
    uint64_t quorum_since_ns = 0, resolvable_since_ns = 0;
  };

  std::vector<Node> nodes_;
};

}  // namespace keyway::sim
