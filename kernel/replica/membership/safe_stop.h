// SPDX-License-Identifier: Apache-2.0
//
// SafeStop decides whether this member can stop without costing the cluster its quorum.
//
// Voters send each other their status twice in each election timeout. A voter that wants to stop first announces a claim
// with a random number. It may stop once a quorum of other voters has returned that number, and none of these has a
// claim itself. Two voters that claim at the same time see each other's claim, so they never count on each other. A
// claim that fails is withdrawn, and repeated after a random pause.
//
//   status: u8 phase | u8 is healthy | u64 durable index | u64 claim | u64 the receiver's last claim
//
// Without StartPolicy::reports_safe_stop, no status is sent, and every connected, undamaged voter counts.
//
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "kernel/base/coding.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

class SafeStop {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Damage* damage;
    const Peers* peers;
    const PeerPort* port;
  };
  explicit SafeStop(const Parts& parts) : parts_(parts) {}

  // Sends the status, advances a requested stop, and updates kw_node_state.safe_to_stop.
  void Tick();
  void OnStatus(uint64_t from, Reader* reader);

  // Starts to wait for a safe moment. The member goes on serving.
  void RequestStop();
  // Returns true once the stop is safe, or waiting cannot help: there are fewer than three voters and none is being
  // added, there is no quorum, or the whole cluster is shutting down.
  bool may_stop() const { return phase_ == Phase::kStopping; }
  // Tells the other voters that this member stops now.
  void AnnounceStop() { SetPhase(Phase::kStopping); }

 private:
  enum class Phase : uint8_t { kRunning = 0, kWaiting = 1, kClaiming = 2, kStopping = 3 };
  struct Voter {
    Phase phase = Phase::kRunning;
    bool is_healthy =
        false;  // It says so, and has the entries that were committed an election timeout earlier.
    uint64_t claim = 0;
    uint64_t returned_claim = 0;
    uint64_t tick = 0;  // When the status came.
  };

  bool ExchangesStatus() const;
  void SetPhase(Phase phase);
  void SendStatus(uint64_t to);
  void BroadcastStatus();
  bool CanRelyOn(uint64_t id) const;
  bool HasQuorumWithoutSelf() const;
  size_t CountFutureVoters() const;
  bool IsClusterShuttingDown() const;
  bool IsWaitingUseless() const;
  void AdvanceStop();

  const Parts parts_;
  std::map<uint64_t, Voter> voters_;
  Phase phase_ = Phase::kRunning;
  uint64_t claim_ = 0;
  uint64_t phase_end_tick_ = 0;   // When the claim is withdrawn, or when the next one may be made.
  uint64_t leader_tick_ = 0;      // When this member last had a leader.
  uint64_t growth_end_tick_ = 0;  // Until then a third voter is expected.
  uint64_t commit_samples_[2] =
      {};  // The commit index at the last two election timeouts, the older one first.
};

}  // namespace keyway::core
