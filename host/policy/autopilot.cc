// SPDX-License-Identifier: Apache-2.0
#include "host/policy/autopilot.h"

#include <algorithm>
#include <utility>

#include "kernel/raft/quorum.h"

namespace keyway::core {
namespace {

// For the operator, who has to do it then.
constexpr std::string_view kTooFewVoters =
    "not removed: the two remaining voters could not tolerate a failure. Start the member or replace it.";
constexpr std::string_view kNoMajority =
    "not removed: too few of the remaining voters are reachable and healthy. Start or replace them first.";
constexpr std::string_view kRefused = "the change failed the safety check for membership changes";
constexpr uint64_t kAgainMs = 5000;  // What was refused is tried again then.

uint64_t TicksOf(const CoreConfig& config, uint64_t ms) { return (ms + config.tick_ms - 1) / config.tick_ms; }

}  // namespace

// ---- what is due -----------------------------------------------------------------------------------------

// Whether a learner keeps up is measured in rounds: one ends when it has what the leader had at its begin, and takes less
// than an election timeout. Source: dissertation, 4.2.1.
void MemberWatch::Follow(const Other& other, uint64_t last_index, Seen* seen) const {
  seen->away_ticks = other.is_there ? 0 : seen->away_ticks + 1;
  ++seen->steady_ticks;
  ++seen->round_ticks;
  if (other.match_index >= seen->round_end) {
    seen->round_end = last_index;
    seen->round_ticks = 0;
  }
  const bool is_late = seen->round_ticks >= rules_.election_ticks;
  if (is_late || !other.is_there || !other.is_sound) seen->steady_ticks = 0;
}

std::string_view MemberWatch::WhyItStays(const Other& gone, const std::vector<Other>& others) {
  size_t voters = 1, well = 1;  // With the leader.
  for (const Other& other : others) {
    if (other.is_learner || other.id == gone.id) continue;
    ++voters;
    if (other.is_there && other.is_sound) ++well;
  }
  if (!gone.is_learner && voters < kAutopilotVotersMin) return kTooFewVoters;
  return well < raft::QuorumSize(voters) ? kNoMajority : std::string_view();
}

std::vector<MemberWatch::Step> MemberWatch::OnTick(const Look& look) {
  if (look.term != std::exchange(term_, look.term)) seen_.clear();
  if (look.term == 0) return {};
  std::map<uint64_t, Seen> before = std::exchange(seen_, {});
  for (const Other& other : look.others) {
    // The first round is late from its begin: nobody knows when it was sent what it lacks.
    const Seen unknown = {.round_end = look.last_index, .round_ticks = rules_.election_ticks};
    const auto known = before.find(other.id);
    Seen& seen = seen_[other.id] = known == before.end() ? unknown : known->second;
    Follow(other, look.last_index, &seen);
    if (known != before.end()) before.erase(known);
  }
  // Whoever has removed a member: the others have all the time again.
  if (!before.empty()) {
    for (auto& [id, seen] : seen_) seen.away_ticks = 0;
  }
  std::vector<Step> due;
  for (const Other& other : look.others) {
    const bool is_steady = rules_.promote_ticks != 0 && seen_[other.id].steady_ticks >= rules_.promote_ticks;
    if (other.is_learner && other.may_be_promoted && !other.is_remote && is_steady)
      due.push_back({ChangeKind::kPromote, other.id, {}});
  }
  for (const Other& other : look.others) {
    const bool is_gone = rules_.remove_ticks != 0 && seen_[other.id].away_ticks >= rules_.remove_ticks;
    if (!is_gone || !other.has_started || other.is_remote) continue;
    due.push_back({ChangeKind::kRemove, other.id, WhyItStays(other, look.others)});
  }
  return due;
}

// ---- what becomes of it ----------------------------------------------------------------------------------

Autopilot::Autopilot(const Kernel& kernel)
    : kernel_(kernel),
      watch_({.promote_ticks = TicksOf(kernel.config(), kernel.config().policy.promote_after_ms),
              .remove_ticks = TicksOf(kernel.config(), kernel.config().policy.remove_after_ms),
              .election_ticks = kernel.config().election_ticks}),
      backoff_(kernel.config().election_ticks),
      slow_leader_(kernel.config().election_ticks),
      promotions_(kernel.metrics()->Counter("keyway_autopilot_promotions_total",
                                            "Learners that this member promoted automatically.")),
      removals_(kernel.metrics()->Counter("keyway_autopilot_removals_total",
                                          "Members that this member removed automatically.")) {}

MemberWatch::Look Autopilot::Look() const {
  const raft::Raft& raft = kernel_.raft();
  // One that is damaged cannot tell who is needed, and where an alarm says that somebody is, an operator has to look.
  const bool is_sound = !kernel_.IsDamaged() && !kernel_.alarms().HasAlarm(KW_ALARM_CORRUPT);
  if (raft.role() != raft::Role::kLeader || !is_sound) return {};
  MemberWatch::Look look = {.term = raft.term(), .last_index = raft.last_index(), .others = {}};
  for (const raft::PeerProgress& peer : raft.progress()) {
    const Member* const member = kernel_.members().Find(peer.id);
    look.others.push_back({.id = peer.id,
                           .match_index = peer.match_index,
                           .is_learner = peer.is_learner,
                           .has_started = member != nullptr && member->incarnation != 0,
                           .is_there = peer.recently_active,
                           .is_sound = !kernel_.GetPeerStatus(peer.id).is_damaged,
                           .may_be_promoted = member != nullptr && member->MayBePromotedAutomatically(),
                           .is_remote = member != nullptr && kernel_.members().IsRemote(*member)});
  }
  return look;
}

// In this term or never: another leader has seen other things. Returns why it was refused; empty if it was not, or only
// has to wait.
std::string_view Autopilot::Propose(const MemberWatch::Step& step) {
  const Outcome outcome = kernel_.ProposeMemberChange(step.kind, step.member);
  return outcome.ok() || outcome.detail == KW_DETAIL_LEADER_CHANGED ? std::string_view() : kRefused;
}

void Autopilot::TransferToPreferredVoter() {
  const raft::Raft& raft = kernel_.raft();
  const Member* best = kernel_.members().Find(raft.id());
  if (best == nullptr || raft.transferring()) return;
  uint64_t best_steady_ticks = 0;
  for (const auto& [id, member] : kernel_.members().members()) {
    const uint64_t steady_ticks = watch_.GetSteadyTicks(id);
    if (member.is_learner || steady_ticks < kernel_.config().election_ticks) continue;
    if (!slow_leader_.IsFitToLead(kernel_.GetPeerStatus(id))) continue;
    const bool is_steadier = best_steady_ticks != 0 && steady_ticks > best_steady_ticks;
    if (member.leader_priority + (is_steadier ? int64_t{1} : 0) <= best->leader_priority) continue;
    best = &member;
    best_steady_ticks = steady_ticks;
  }
  if (!backoff_.TryTransfer(kernel_.ticks(), best_steady_ticks)) return;
  Log(kernel_.logger(), KW_LOG_INFO, "leader_priority_transfer", {{"to", HexId(best->id)}, {"name", best->name}});
  kernel_.TransferLeadership(best->id);
}

void Autopilot::TransferIfSlow(bool was_held_up) {
  const raft::Raft& raft = kernel_.raft();
  std::vector<SlowLeaderPolicy::Voter> voters;
  const bool may_transfer = !raft.transferring() && !kernel_.config().keeps_slow_leader;
  for (const raft::PeerProgress& peer : raft.progress()) {
    const Member* const member = kernel_.members().Find(peer.id);
    if (member == nullptr || peer.is_learner || !may_transfer) continue;
    voters.push_back({peer.id, member->leader_priority, watch_.GetSteadyTicks(peer.id),
                      kernel_.GetPeerStatus(peer.id)});
  }
  const uint64_t successor = slow_leader_.RecordTick(was_held_up, voters);
  kernel_.ReportSlowness(slow_leader_.slowness());
  if (successor == 0) return;
  Log(kernel_.logger(), KW_LOG_WARN, "slow_leader_transfer",
      {{"to", HexId(successor)}, {"hint", "this member lacks CPU time or store bandwidth; check its limits and its disk"}});
  kernel_.TransferLeadership(successor);
}

void Autopilot::Tick(bool was_held_up) {
  const std::map<uint64_t, std::string_view> before = std::exchange(held_, {});
  bool is_proposed = false;  // One at a time.
  const bool asks_again = kernel_.ticks() % TicksOf(kernel_.config(), kAgainMs) == 0;
  for (const MemberWatch::Step& step : watch_.OnTick(Look())) {
    if (step.why_not.empty() && is_proposed) continue;
    const auto told = before.find(step.member);
    const bool was_refused = told != before.end() && told->second == kRefused;
    std::string_view why_not = step.why_not;
    if (why_not.empty()) why_not = was_refused && !asks_again ? kRefused : Propose(step);
    if (why_not.empty()) {
      is_proposed = true;
      continue;
    }
    held_[step.member] = why_not;
    if (told != before.end() && told->second == why_not) continue;
    Log(kernel_.logger(), KW_LOG_WARN, "autopilot_waits",
        {{"member", HexId(step.member)},
         {"to", step.kind == ChangeKind::kRemove ? "remove" : "promote"},
         {"reason", why_not}});
  }
  if (!is_proposed) TransferToPreferredVoter();
  TransferIfSlow(was_held_up);
}

uint16_t Autopilot::OnApplied(const ProposalSource& source, const MemberChange& change) {
  const bool is_own = source.origin == kernel_.identity().member_id;
  if (change.kind == ChangeKind::kAdmit) {
    Log(kernel_.logger(), KW_LOG_INFO, "member_admitted",
        {{"member", HexId(change.member.id)},
         {"name", change.member.name},
         {"leader", HexId(source.origin)}});
    return is_own ? KW_REQ_MEMBER_ADD : 0;
  }
  const bool is_removal = change.kind == ChangeKind::kRemove;
  Log(kernel_.logger(), is_removal ? KW_LOG_WARN : KW_LOG_INFO,
      is_removal ? "autopilot_removed" : "autopilot_promoted",
      {{"member", HexId(change.member.id)}, {"leader", HexId(source.origin)}});
  if (!is_own) return 0;
  Add(is_removal ? removals_ : promotions_, 1);
  return is_removal ? KW_REQ_MEMBER_REMOVE : KW_REQ_MEMBER_PROMOTE;
}

}  // namespace keyway::core
