// SPDX-License-Identifier: Apache-2.0
//
// Availability holds the one state that says whether this member should serve clients, and why not (KW_IMPAIRED_).
// Requests, watches, health checks and Status all follow it. See docs/concepts/failure-modes.md.
//
// Members also tell the leader how they are, in two fields of a heartbeat's response that Raft ignores:
// `index` is the KW_IMPAIRED_ constant, and `hint` is the slowness plus one. In a heartbeat, it ignores `forced`, with which
// the leader says that authentication is off.
//
// The class belongs to the core thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "kernel/base/metrics.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/service/availability/impairment_detector.h"
#include "kernel/state/state.h"

namespace keyway::core {

struct Verb;

struct PeerHealth {
  bool is_impaired = false;
  std::optional<uint64_t>
      slowness;  // The host's policy defines its scale. It is absent until the first report.
};

class Availability {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Checkpointer* checkpointer;
    const Damage* damage;
    const Peers* peers;
    MetricsRegistry* metrics;
  };
  explicit Availability(const Parts& parts);
  ~Availability();
  Availability(const Availability&) = delete;
  Availability& operator=(const Availability&) = delete;

  // `is_applying` says that apply has used up its budget for this turn.
  void Tick(bool is_applying);
  void OnLeader();
  void OnPeerState(uint64_t peer, uint32_t state);
  void OnRaftMessage(const raft::Message& message);
  // Adds this member's health to an outgoing message.
  void AddHealth(raft::Message* message) const;
  // Records whether this member is known to have everything that was committed before its start.
  void set_confirmed(bool is_confirmed) { is_confirmed_ = is_confirmed; }
  // Makes the current state visible to plugins, metrics and the log.
  void Publish();

  // Returns the KW_IMPAIRED_ constant.
  [[nodiscard]] uint32_t reason() const {
    if (!parts_.self->fence.empty()) return KW_IMPAIRED_FENCED;
    const uint32_t fault = detector_.reason();
    const bool is_mild = fault == KW_IMPAIRED_NONE || fault == KW_IMPAIRED_NO_LEADER;
    return is_mild && parts_.self->node.serving == 0 ? uint32_t{KW_IMPAIRED_STARTING} : fault;
  }
  [[nodiscard]] bool is_impaired() const { return reason() != KW_IMPAIRED_NONE; }
  // Returns for how long this member has heard neither a leader nor, as the leader, a quorum.
  [[nodiscard]] uint64_t leaderless_ms() const {
    return detector_.leaderless_ticks() * parts_.self->config.tick_ms;
  }
  // Returns a sentence for people that names the cause.
  [[nodiscard]] std::string Describe() const;

  // Returns the refusal for a request that has had no effect so far, or success if it may stay on this member.
  // Only a fenced member, or one that has not joined yet, refuses a client that would not try another member.
  Outcome CheckRequest(const kw_request& request, const Verb& verb) const;
  // Returns whether Status would report a revision or a term that this member is about to leave far behind.
  [[nodiscard]] bool IsStatusOutdated() const;
  // Returns whether this member must not reveal data by its own users, because they may have changed while it was down.
  // That ends only when a quorum has confirmed its state, or the leader has said that authentication is off.
  [[nodiscard]] bool MayHaveOldUsers() const { return !is_confirmed_ && NeedsConfirmation(); }
  // Returns whether that is likely to end soon. Logins and diagnosis wait only that long, because an outage needs them.
  [[nodiscard]] bool ExpectsConfirmation() const;
  // Returns whether the cluster is new and has witnesses, but its first leader has not made it wait for them yet.
  [[nodiscard]] bool IsBeforeWitnesses() const {
    return parts_.self->config.policy.start.has_witnesses && parts_.state->mvcc->revision() == 1 &&
           !parts_.state->is_partial && parts_.state->rules.OfKind(KW_RULE_HISTORY).empty();
  }
  // Returns whether the request has to wait for the confirmation, for the cluster version to reach the floor, or for the
  // witnesses of a new cluster.
  [[nodiscard]] bool AwaitsConfirmation(const kw_request& request, const Verb& verb) const {
    return (!is_confirmed_ && NeedsOwnUsers(request, verb)) ||
           (IsBelowFloor() && NeedsFloor(request, verb)) || (ExpectsWitnesses() && NeedsWitnesses(request));
  }
  // Returns whether any request has to wait for one of these.
  [[nodiscard]] bool HoldsRequests() const {
    return MayHaveOldUsers() || (IsBelowFloor() && HasIntactState()) || ExpectsWitnesses();
  }
  // A leader of the previous release may stay below the floor for long, and the version does not affect a watch.
  [[nodiscard]] bool HoldsWatches() const {
    return ExpectsWitnesses() || (HoldsRequests() && !IsCurrentFollower());
  }
  [[nodiscard]] bool RefusesWatch(bool is_redirectable) const;
  // Returns whether the open watches of this kind must end in this tick.
  [[nodiscard]] bool EndsWatches(bool is_redirectable) const;

  [[nodiscard]] PeerHealth GetPeerHealth(uint64_t peer) const;
  // Returns the index up to which this member and all that it hears have applied the log and can take more. A member
  // whose store is far behind counts as 0.
  [[nodiscard]] uint64_t FindSlowestAppliedIndex() const;
  void set_slowness(uint64_t slowness) { slowness_ = slowness; }

 private:
  struct Peer {
    PeerHealth health;
    std::optional<uint64_t> applied_index;  // Its last GetAbsorbedIndex().
    uint64_t heard_tick = 0;
    uint64_t silent_since_ms = 0;
    bool is_silent = false;  // Its traffic has stopped, although the connection is still open.
    bool is_heard = false;   // It has sent a message since this member last had a leader.
  };

  [[nodiscard]] bool CanServe() const { return detector_.can_serve() && parts_.self->node.serving != 0; }
  [[nodiscard]] bool CanRelayToLeader(const kw_request& request) const;
  [[nodiscard]] bool CanAwaitLeader(const kw_request& request) const;
  // Returns the applied index, or 0 while the store is so far behind that apply may soon wait for it.
  [[nodiscard]] uint64_t GetAbsorbedIndex() const;
  [[nodiscard]] bool HasLeader() const;
  [[nodiscard]] bool IsCutOff() const;
  [[nodiscard]] bool IsBelowFloor() const {
    return parts_.self->IsBelowFloor(parts_.state->members) && parts_.raft != nullptr;
  }
  [[nodiscard]] bool HasIntactState() const {
    return !parts_.state->is_partial && parts_.self->node.corrupt == 0;
  }
  [[nodiscard]] bool IsCurrentFollower() const {
    return is_confirmed_ && parts_.raft->role() == raft::Role::kFollower;
  }
  // The witnesses of an ordinary first installation answer within moments, so its first clients are not refused.
  [[nodiscard]] bool ExpectsWitnesses() const {
    return IsBeforeWitnesses() || (parts_.state->closure.is_waiting() && waiting_ticks_ < GetWitnessTicks());
  }
  [[nodiscard]] uint64_t GetWitnessTicks() const;
  [[nodiscard]] static bool NeedsWitnesses(const kw_request& request);
  [[nodiscard]] bool NeedsFloor(const kw_request& request, const Verb& verb) const;
  [[nodiscard]] bool NeedsConfirmation() const;
  [[nodiscard]] bool NeedsOwnUsers(const kw_request& request, const Verb& verb) const;
  [[nodiscard]] bool NeedsCluster(const kw_request& request, const Verb& verb) const;

  const Parts parts_;
  ImpairmentDetector detector_;
  std::map<uint64_t, Peer> peers_;
  uint64_t leader_applied_index_ = 0;
  bool is_confirmed_ = true;
  bool is_auth_off_at_leader_ = false;
  size_t unstored_bytes_ = 0;  // At the last tick.
  uint64_t slowness_ = 0;
  uint64_t impaired_ticks_ = 0, waiting_ticks_ = 0;
  uint64_t fsync_since_ms_ = 0;
  std::atomic<uint64_t> fsync_age_ms_ = 0;  // The metrics collector reads it on another thread.
  const uint64_t collector_;
};

}  // namespace keyway::core
