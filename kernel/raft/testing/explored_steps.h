// SPDX-License-Identifier: Apache-2.0
//
// The cluster that the explorer models, and the steps that its members can take.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/raft/types.h"

namespace keyway::raft {

constexpr size_t kExploredMembersMax = 5;
using MemberSet = std::bitset<kExploredMembersMax + 1>;  // Indexed by ID.

// A cluster has at most one failover, which begins this epoch.
constexpr uint64_t kExploredEpoch = NextEpoch(0, 1);

// The members have the IDs 1 to size().
struct ExploredCluster {
  Configuration first = {{1, 2, 3}, {}};
  size_t spare_count = 0;  // These members follow those of `first`, and wait to be added.
  // These members finish each write within the step that starts it.
  std::vector<NodeId> instant_disks;
  // These members apply each entry in a step of its own. The others do so only for a membership change. A read is most
  // at risk if its member applies late and another member applies at once.
  std::vector<NodeId> late_appliers;
  bool splits_appends = false;  // Each append carries at most one entry.
  // The learners of `first` are a standby site that may take over. The old site must be member 1 alone, which is elected
  // once and then only replicates writes.
  bool has_standby_site = false;

  size_t size() const { return first.voters.size() + first.learners.size() + spare_count; }
  // A failover may lose writes, so the invariants hold only from its epoch on.
  uint64_t first_checked_term() const { return has_standby_site ? FirstTermOf(kExploredEpoch) : 0; }
};

enum class StepKind : uint8_t {
  // A leader takes these steps, and the argument is a member.
  kWrite,  // The member's client sends a write.
  kMakeVoter,
  kMakeLearner,
  kRemove,
  kTransfer,
  kLosePeer,  // The connection to the member closes.
  // A leader takes these steps, which have no argument.
  kHeartbeats,
  kStepDown,
  // Any member takes these steps.
  kRead,        // The argument is the read's context.
  kElection,    // The member campaigns without PreVote.
  kTimeout,     // The member campaigns with PreVote.
  kLoseLeader,  // The connection to the leader closes.
  kCrash,       // The member loses its unfinished writes, and restarts from its last checkpoint.
  kDamage,      // The member crashes, and only a promise is left of its log beyond the checkpoint.
  kCheckpoint,  // The applied state becomes durable.
  kHoldOutput,  // The inputs until kTakeOutput share one output, as in one iteration of the core's event loop.
  kTakeover,
  kCancelTakeover,
  kTick,  // Only walks take this step, because a fingerprint has no timers.
  // The kinds above are events. Those below continue the work that the events have caused.
  kReceive,
  kFinishWrite,
  kApply,
  kTakeOutput,
};
constexpr size_t kStepKindCount = static_cast<size_t>(StepKind::kTakeOutput) + 1;

constexpr bool TakesMember(StepKind kind) { return kind <= StepKind::kLosePeer; }
constexpr bool NeedsLeader(StepKind kind) { return kind <= StepKind::kStepDown; }
constexpr bool IsEvent(StepKind kind) { return kind < StepKind::kReceive; }

struct ExploredMessage {
  Message message;
  // This stands for the sender's epoch notice: the last entry of the old epoch that its failover keeps, or 0.
  uint64_t fork_index = 0;
};

struct ExploredStep {
  StepKind kind;
  uint64_t argument = 0;
  const ExploredMessage* received = nullptr;  // Only kReceive has a message.
};

std::string_view DescribeKind(StepKind kind);
// Writes a term of the failover's epoch with a leading "F".
std::string DescribeTerm(uint64_t term);
std::string DescribeStep(NodeId member, const ExploredStep& step);

}  // namespace keyway::raft
