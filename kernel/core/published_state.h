// SPDX-License-Identifier: Apache-2.0
//
// PublishedState: how this member is, for all threads: kw_node_state and gauges.
#pragma once

#include <cstdint>
#include <memory>

#include "kernel/base/inbox.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/self.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/cluster/cluster_upgrade.h"
#include "kernel/service/read/reads.h"
#include "kernel/state/state.h"
#include "keyway/kernel.h"

namespace keyway::core {

class PublishedState {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Roster* roster;
    const Damage* damage;
    Reads* reads;
    const ClusterUpgrade* upgrade;
    const Availability* availability;
    Inbox* inbox;
  };
  explicit PublishedState(const Parts& parts) : parts_(parts), state_(parts.self->node) {}

  const kw_node_state* state() const { return &state_; }
  // What was committed when it started. It serves once it has applied that, and a quorum knows it.
  void Begin(uint64_t committed);
  // After each turn.
  void Update();

 private:
  void UpdateLeader();
  void UpdateServing();
  void StartServing();
  bool IsStillJoining() const;
  bool IsLearner() const;
  bool IsPublished() const;
  bool HasAwaitedData() const;

  const Parts parts_;
  kw_node_state& state_;
  uint64_t committed_ = 0;
  bool has_log_to_replay_ = false;  // At the start.
  bool is_new_ = false;             // It had none of the cluster's data at the start.
  bool is_asking_ = false;  // A quorum.
  uint64_t confirmed_ = 0;  // The applied index when a quorum confirmed it, or 0.
  uint64_t confirmed_tick_ = 0;
};

}  // namespace keyway::core
