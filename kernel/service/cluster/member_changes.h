// SPDX-License-Identifier: Apache-2.0
//
// MemberChanges: from the request of a client to another list of members. The leader decides whether a change may
// happen, since it alone knows who is there; all apply it. Who asked for a removal is answered only when the removed
// member may be switched off, whoever else fails: docs/adr/0014.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/member/membership.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/membership/farewells.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"

namespace keyway::core {

class MemberChanges {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    const PeerPort* port;
    Peers* peers;
    Farewells* farewells;
    Incarnations* incarnations;
  };
  using OnOwnChange = std::function<void(const ProposalSource& source, const MemberChange& change)>;
  // `on_own_change`: a change was applied that a member has proposed by itself.
  MemberChanges(const Parts& parts, OnOwnChange on_own_change)
      : parts_(parts), on_own_change_(std::move(on_own_change)) {}

  // Leader: takes a proposal of one change. LEADER_CHANGED: not now, it is to be sent again. INVALID_ARGUMENT without a
  // detail: no member sends this.
  Outcome Propose(std::string_view proposal);

  // ---- applied ----
  // `answer` may be void.
  void Apply(const Proposal& proposal, uint64_t index, Answer answer);
  void ApplyBootstrap(const Proposal& proposal);

  // Answers for removals that are settled, shortly afterwards.
  void Step();
  // This member ends, because it was removed itself.
  void AnswerRemovals();

 private:
  struct Removal {
    Answer answer;
    ReplyPtr reply;
    uint64_t index = 0;
    uint64_t answer_tick = 0;  // 0 until the removal is settled.
  };
  Outcome Check(const MemberChange& change, bool is_strict) const;
  Outcome CheckQuorum(const MemberChange& change, bool is_strict) const;

  const Parts parts_;
  const OnOwnChange on_own_change_;
  std::vector<Removal> removals_;  // Applied, and not answered.
  uint64_t last_change_index_ =
      0;  // The entry of the last change that this member has appended as the leader.
};

}  // namespace keyway::core
