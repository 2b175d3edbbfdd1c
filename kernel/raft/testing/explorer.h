// SPDX-License-Identifier: Apache-2.0
//
// The explorer runs the real Raft class through the steps of explored_steps.h, and checks the invariants of
// explored_history.h after each step. It chooses the steps in two ways:
//
// - Explore() tries every order of a few given events, the deliveries of messages, the ends of disk writes and the applies.
//   It starts with member 1 as an established leader. A message may overtake others or never arrive.
// - Walk() takes a few hundred random steps, which reach far more events, terms and members.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iosfwd>
#include <string>
#include <vector>

#include "kernel/raft/testing/explored_history.h"
#include "kernel/raft/testing/explored_steps.h"

namespace keyway::raft {

// An event happens at most once, at any moment.
struct ExploredEvent {
  StepKind kind;
  // The member that takes the step, or 0 for any. If TakesMember(kind), any leader takes the step with this argument.
  NodeId member = 0;
};

struct Scenario {
  ExploredCluster cluster;
  // There are at most eight events, with at most one read. A run ends with that read's result.
  std::vector<ExploredEvent> events;
  // Whether the appends of each link arrive in order until it breaks, as over one connection. That leaves room for more events.
  bool keeps_append_order = false;
};

struct Exploration {
  std::string violation;  // It is empty if there is none. Explore() adds the steps that lead to it.
  size_t states = 0;
  ExploredCoverage coverage;
};

Exploration Explore(const Scenario& scenario);

// Runs one walk, and adds its result to `total`. The seed decides the cluster, the faults and the kinds of event.
// If `trace` is not null, it receives each step.
void Walk(uint64_t seed, Exploration* total, std::ostream* trace = nullptr);

}  // namespace keyway::raft
