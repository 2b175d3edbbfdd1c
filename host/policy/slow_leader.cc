// SPDX-License-Identifier: Apache-2.0
#include "host/policy/slow_leader.h"

#include <algorithm>

namespace keyway::core {
namespace {

// These times are in election timeouts.
constexpr uint64_t kAveragedElections = 2, kRememberSlowLeaderElections = 600;
constexpr uint64_t kSlowPercentMin = 40;
constexpr uint64_t kSlowerFactor = 4;
constexpr size_t kFormerSlowLeadersMax = 2;

bool IsMuchSlower(uint64_t percent, uint64_t other_percent) {
  return percent >= kSlowPercentMin && percent >= kSlowerFactor * other_percent;
}

}  // namespace

uint64_t SlowLeaderPolicy::RecordTick(bool was_held_up, std::span<const Voter> voters) {
  ++ticks_;
  share_ += ((was_held_up ? 1 : 0) - share_) / static_cast<double>(kAveragedElections * election_ticks_);
  const Voter* best = nullptr;
  size_t former_leaders = 0;
  for (const Voter& voter : voters) {
    const uint64_t slowness = voter.health.slowness.value_or(100);
    former_leaders += slowness == kFormerSlowLeader ? 1 : 0;
    if (voter.health.is_impaired || voter.steady_ticks < election_ticks_ ||
        !IsMuchSlower(percent(), slowness))
      continue;
    if (best == nullptr || voter.priority > best->priority) best = &voter;
  }
  if (best == nullptr || former_leaders >= kFormerSlowLeadersMax) {
    outpaced_ticks_ = 0;
    return 0;
  }
  if (!backoff_.TryTransfer(ticks_, ++outpaced_ticks_)) return 0;
  left_until_tick_ = ticks_ + kRememberSlowLeaderElections * election_ticks_;
  return best->id;
}

bool SlowLeaderPolicy::IsFitToLead(const PeerStatus& health) const {
  const uint64_t slowness = health.slowness.value_or(0);
  return !health.is_impaired && slowness != kFormerSlowLeader && !IsMuchSlower(slowness, percent());
}

}  // namespace keyway::core
