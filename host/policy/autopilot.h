// SPDX-License-Identifier: Apache-2.0
//
// Autopilot: changes of the members that nobody asks for. The leader promotes a learner that has kept up for a set
// time, and removes a member that has been away for one, if the others are well without it. Off unless it is
// configured. What it does and why, as operators know it: docs/operate/automatic-membership.md.
// It leaves members outside the primary site alone. It also moves the leadership to a preferred voter, which is always
// on: see leader_priority.h. So is the transfer away from a slow leader: see slow_leader.h.
//
// Time is counted in ticks of this leader, from its election on. A process that stood still, or whose clock has
// jumped, has seen one tick, not thousands: it misses nobody for having been away itself.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "host/policy/slow_leader.h"
#include "host/policy/transfer_backoff.h"
#include "kernel/api/kernel.h"

namespace keyway::core {

// Two voters survive the loss of none, as three do with one away; but the third may come back.
inline constexpr size_t kAutopilotVotersMin = 3;

// Decides, by nothing but what it is told at each tick.
class MemberWatch {
 public:
  struct Rules {
    uint64_t promote_ticks = 0, remove_ticks = 0;  // 0: never.
    uint64_t election_ticks = 10;
  };
  // One of the others, as the leader sees it now.
  struct Other {
    uint64_t id = 0;
    uint64_t match_index = 0;
    bool is_learner = false;
    bool has_started = true;  // Ever. One that has not is awaited, not away.
    bool is_there = true;     // It was heard of lately.
    bool is_sound = true;     // Its state is not known to be damaged.
    bool may_be_promoted = true;  // See Member::MayBePromotedAutomatically().
    bool is_remote = false;       // See Membership::IsRemote().
  };
  struct Look {
    uint64_t term = 0;  // In which this member leads; 0: it does not.
    uint64_t last_index = 0;
    std::vector<Other> others;
  };
  struct Step {
    ChangeKind kind = ChangeKind::kPromote;  // Or kRemove.
    uint64_t member = 0;
    std::string_view why_not;  // Empty: it may be done. Lives for ever.
  };
  explicit MemberWatch(const Rules& rules) : rules_(rules) {}

  // What is due, the most urgent first. To be called at each tick.
  std::vector<Step> OnTick(const Look& look);
  // Returns for how many ticks the member has kept up with this leader without a break.
  uint64_t GetSteadyTicks(uint64_t id) const { return seen_.contains(id) ? seen_.at(id).steady_ticks : 0; }

 private:
  struct Seen {
    uint64_t away_ticks = 0, steady_ticks = 0;
    uint64_t round_end = 0, round_ticks = 0;
  };
  void Follow(const Other& other, uint64_t last_index, Seen* seen) const;
  static std::string_view WhyItStays(const Other& gone, const std::vector<Other>& others);

  const Rules rules_;
  uint64_t term_ = 0;
  std::map<uint64_t, Seen> seen_;  // By member.
};

class Autopilot {
 public:
  explicit Autopilot(const Kernel& kernel);

  // `was_held_up` says that this member has waited for a CPU or for its store since the last tick.
  void Tick(bool was_held_up);
  // A change that no client has asked for was applied. All members log it; the one that proposed it counts it.
  // That one gets the KW_REQ_ kind of the same change, to tell the observers. The others get 0.
  uint16_t OnApplied(const ProposalSource& source, const MemberChange& change);

 private:
  MemberWatch::Look Look() const;
  std::string_view Propose(const MemberWatch::Step& step);
  void TransferToPreferredVoter();
  void TransferIfSlow(bool was_held_up);

  Kernel kernel_;
  MemberWatch watch_;
  TransferBackoff backoff_;
  SlowLeaderPolicy slow_leader_;
  uint64_t *const promotions_, *const removals_;
  std::map<uint64_t, std::string_view> held_;  // Members that are left as they are for now, and why.
};

}  // namespace keyway::core
