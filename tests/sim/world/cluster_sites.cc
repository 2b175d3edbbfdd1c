// SPDX-License-Identifier: Apache-2.0
//
// The operator of two sites: adds the standby site, and then switches over and back while the faults go on.
#include <cstddef>
#include <cstdint>
#include <vector>

#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {

void Cluster::SetSitePolicy(size_t slot, core::MemberPolicy* policy) const {
  policy->leader_priority = static_cast<int32_t>(swarm_.preferred_leaders >> slot & 1);
  if (!swarm_.has_sites) return;
  policy->site = slot < swarm_.voters ? "east" : "west";
  policy->learners_max = nodes_.size();
}

// The steps are those of `keywayctl site switchover`, but the voters are demoted in any order, the leader among them.
void Cluster::TakeSiteStep(const Membership& membership) {
  if (!chaos_) return;
  const auto continue_soon = [this](int32_t code, uint64_t) {
    if (code != KW_OK) return;
    scheduler_.After(random_.Below(300) * kMillisecond, [this] {
      const Membership* const known = KnownMembership();
      if (known == nullptr || !failure_.empty()) return;
      FollowMembership(*known);
      TakeSiteStep(*known);
    });
  };
  std::vector<uint64_t> to_promote, to_demote;
  for (size_t slot = 0; slot < machines_.size(); ++slot) {
    const Member* const member = membership.FindByPeerUrls({SimNetwork::UrlOf(slot)});
    if (member == nullptr) {
      if (machines_[slot].role == Role::kSpare) Ask(KW_REQ_MEMBER_ADD, 0, slot, true, continue_soon);
      return;
    }
    const bool should_vote = (slot >= swarm_.voters) == wants_west_;
    if (should_vote == member->is_learner) (should_vote ? to_promote : to_demote).push_back(member->id);
  }
  const std::vector<uint64_t>& next = to_promote.empty() ? to_demote : to_promote;
  // Sometimes the operator turns back in the middle.
  if (next.empty() || random_.Chance(50'000)) wants_west_ = !wants_west_;
  if (next.empty()) return;
  ++faults_;
  const uint16_t kind = to_promote.empty() ? KW_REQ_MEMBER_DEMOTE : KW_REQ_MEMBER_PROMOTE;
  Ask(kind, next[random_.Below(next.size())], 0, false, continue_soon);
}

}  // namespace keyway::sim
