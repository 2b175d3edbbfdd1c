// SPDX-License-Identifier: Apache-2.0
//
// An exhaustive search over the real Raft class. It starts with member 1 as an established leader, and tries every order of
// the given events, the deliveries of messages and the ends of disk writes. A message may overtake others or never arrive.
//
// After each step, the search checks that no two members have committed different entries at one index, that a term has one
// leader, and that a confirmed read covers everything that any member had applied when the read began.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "kernel/raft/types.h"

namespace keyway::raft {

// An event happens at most once, at any moment.
struct ExploredEvent {
  enum Kind : uint8_t {
    kWrite,       // Any leader appends an entry for a client of `member`.
    kChange,      // Any leader proposes Scenario::changed.
    kHeartbeats,  // Any leader sends heartbeats.
    kRead,
    kElection,
    kCrash,
  };
  Kind kind;
  NodeId member = 0;  // 0: any member.
};

struct Scenario {
  Configuration first = {{1, 2, 3}, {}};  // It names the members 1 to n, of which there are at most four.
  Configuration changed;
  std::vector<ExploredEvent>
      events;  // At most eight, with at most one read. A run ends with that read's result.
  // Whether the appends of each link arrive in order until it breaks, as over one connection. That leaves room for more events.
  bool keeps_append_order = false;
};

struct Exploration {
  std::string violation;  // With the steps that lead to it; empty if there is none.
  size_t states = 0;
  // These count steps, and show that a scenario reaches what it is meant to test.
  size_t confirmed_reads = 0, follower_commits = 0, later_commits = 0;
};

Exploration Explore(const Scenario& scenario);

}  // namespace keyway::raft
