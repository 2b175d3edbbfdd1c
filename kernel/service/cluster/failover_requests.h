// SPDX-License-Identifier: Apache-2.0
//
// FailoverRequests answers KW_REQ_FAILOVER. `keywayctl site failover`, `cluster recover` and `site rejoin` choose the
// members, and ask for confirmation. This class checks only what safety depends on. It belongs to the core thread.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/membership/fence.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot_installer.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/service/answer.h"
#include "kernel/state/history.h"
#include "keyway/observer.h"

namespace keyway::core {

// Names the action for the audit log.
void DescribeFailover(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                      std::vector<kw_touch>* touches);

class FailoverRequests {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Peers* peers;
    const Damage* damage;
    const Checkpointer* checkpointer;
    Engine* engine;
    Fence* fence;
    SnapshotInstaller* installer;
  };
  explicit FailoverRequests(const Parts& parts) : parts_(parts) {}

  void Start(Answer answer);
  // Answers a promotion that has ended, and gives up one that found no majority.
  void Tick();

 private:
  [[nodiscard]] bool HasData() const { return !parts_.state->is_partial && parts_.damage->what().empty(); }
  [[nodiscard]] ReplyPtr MakeReply(const Answer& answer) const;
  // With `survivors`, the plan is a recovery. Otherwise the members of this member's site become the voters.
  [[nodiscard]] Fork PlanFailover(const Member& own, std::span<const uint64_t> survivors) const;
  [[nodiscard]] std::string CheckSurvivors(std::span<const uint64_t> survivors) const;
  [[nodiscard]] std::string ExplainRefusal(const Fork& plan) const;
  void Promote(Answer answer);
  void Discard(Answer answer) const;
  void ReadChanges(Answer answer) const;
  void Rejoin(Answer answer) const;

  const Parts parts_;
  Answer promotion_;
  uint64_t promotion_epoch_ = 0, deadline_tick_ = 0;
};

}  // namespace keyway::core
