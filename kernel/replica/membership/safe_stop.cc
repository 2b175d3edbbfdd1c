// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/safe_stop.h"

#include <algorithm>
#include <atomic>
#include <string>
#include <utility>
#include <vector>

#include "kernel/raft/quorum.h"

namespace keyway::core {
namespace {

// After this many election timeouts without a leader, the quorum counts as lost already.
constexpr uint64_t kQuorumLostElections = 5;
// After this many election timeouts without a status, a voter counts as down.
constexpr uint64_t kVoterDownElections = 5;
// A replacement removes the old voter before it adds the learner. This many election timeouts bridge the gap.
constexpr uint64_t kReplacementElections = 5;
constexpr size_t kTolerantVotersMin = 3;

}  // namespace

bool SafeStop::ExchangesStatus() const {
  return parts_.raft != nullptr && parts_.self->config.policy.start.reports_safe_stop;
}

void SafeStop::SendStatus(uint64_t to) {
  const raft::Raft& raft = *parts_.raft;
  const bool is_healthy = raft.leader() != 0 && !parts_.state->is_partial && parts_.damage->what().empty();
  std::string frame = parts_.port->Frame(FrameKind::kVoterStatus, to);
  frame.push_back(static_cast<char>(phase_));
  frame.push_back(is_healthy ? 1 : 0);
  PutFixed64(&frame, raft.durable_index());
  PutFixed64(&frame, claim_);
  PutFixed64(&frame, voters_[to].claim);
  parts_.port->Send(to, KW_LANE_CONTROL, frame);
}

void SafeStop::BroadcastStatus() {
  if (!ExchangesStatus() || !parts_.raft->IsVoter() || parts_.self->failed()) return;
  for (const uint64_t id : parts_.raft->configuration().voters) {
    if (id != parts_.self->identity.member_id && parts_.peers->IsConnected(id)) SendStatus(id);
  }
}

void SafeStop::OnStatus(uint64_t from, Reader* reader) {
  Voter voter;
  voter.phase = static_cast<Phase>(reader->Byte());
  const bool says_healthy = reader->Byte() != 0;
  const uint64_t durable_index = reader->Fixed64();
  voter.is_healthy = says_healthy && durable_index >= commit_samples_[0];
  voter.claim = reader->Fixed64();
  voter.returned_claim = reader->Fixed64();
  voter.tick = parts_.self->ticks;
  if (!reader->ok() || !ExchangesStatus()) return;
  const bool is_new_claim = std::exchange(voters_[from], voter).claim != voter.claim;
  if (is_new_claim) SendStatus(from);
  AdvanceStop();
}

bool SafeStop::CanRelyOn(uint64_t id) const {
  if (!parts_.peers->IsConnected(id)) return false;
  if (!ExchangesStatus()) return parts_.peers->IsSound(id);
  const auto found = voters_.find(id);
  if (found == voters_.end()) return false;
  const Voter& voter = found->second;
  if (parts_.self->ticks > voter.tick + parts_.self->config.election_ticks) return false;
  if (phase_ == Phase::kClaiming && voter.returned_claim != claim_) return false;
  return voter.is_healthy && (voter.phase == Phase::kRunning || voter.phase == Phase::kWaiting);
}

bool SafeStop::HasQuorumWithoutSelf() const {
  if (parts_.raft == nullptr || !parts_.raft->IsVoter()) return true;
  const std::vector<raft::NodeId>& voters = parts_.raft->configuration().voters;
  const auto reliable = std::ranges::count_if(voters, [this](uint64_t id) { return CanRelyOn(id); });
  return parts_.raft->leader() != 0 && static_cast<size_t>(reliable) >= raft::QuorumSize(voters.size());
}

// Returns the number of voters after the leader has promoted the learners.
size_t SafeStop::CountFutureVoters() const {
  const bool promotes = parts_.self->config.policy.promote_after_ms != 0;
  return static_cast<size_t>(std::ranges::count_if(parts_.state->members.members(), [&](const auto& item) {
    return !item.second.is_learner || (promotes && item.second.MayBePromotedAutomatically());
  }));
}

// Returns true if a quorum of the voters has been told to stop, and all other voters are down. An uninstallation looks like
// this. A rolling update does not: it signals one voter at a time, and a quorum always includes another, running voter.
bool SafeStop::IsClusterShuttingDown() const {
  const Self& self = *parts_.self;
  const std::vector<raft::NodeId>& voters = parts_.raft->configuration().voters;
  size_t signaled = 0;
  for (const uint64_t id : voters) {
    const auto found = voters_.find(id);
    const Voter voter = found == voters_.end() ? Voter() : found->second;
    const bool is_status_due = voter.tick == 0 && parts_.peers->IsConnected(id);
    if (id == self.identity.member_id || voter.phase != Phase::kRunning) {
      ++signaled;
    } else if (is_status_due || self.ticks <= voter.tick + kVoterDownElections * self.config.election_ticks) {
      return false;
    }
  }
  return signaled >= raft::QuorumSize(voters.size());
}

bool SafeStop::IsWaitingUseless() const {
  if (parts_.raft == nullptr || !parts_.raft->IsVoter()) return true;
  const Self& self = *parts_.self;
  const std::vector<raft::NodeId>& voters = parts_.raft->configuration().voters;
  if (voters.size() < kTolerantVotersMin && self.ticks >= growth_end_tick_) return true;
  if (self.ticks > leader_tick_ + kQuorumLostElections * self.config.election_ticks) return true;
  return IsClusterShuttingDown();
}

void SafeStop::SetPhase(Phase phase) {
  if (std::exchange(phase_, phase) != phase) BroadcastStatus();
}

void SafeStop::RequestStop() {
  if (phase_ == Phase::kRunning) SetPhase(Phase::kWaiting);
  AdvanceStop();
}

void SafeStop::AdvanceStop() {
  if (phase_ == Phase::kRunning || phase_ == Phase::kStopping) return;
  Self& self = *parts_.self;
  const uint64_t election_ticks = self.config.election_ticks;
  if (IsWaitingUseless()) return SetPhase(Phase::kStopping);
  if (phase_ == Phase::kClaiming) {
    if (HasQuorumWithoutSelf()) return SetPhase(Phase::kStopping);
    if (self.ticks < phase_end_tick_) return;
    phase_end_tick_ = self.ticks + 1 + self.random() % election_ticks;
    SetPhase(Phase::kWaiting);
  } else if (self.ticks >= phase_end_tick_ && HasQuorumWithoutSelf()) {
    claim_ = self.random() | 1;
    phase_end_tick_ = self.ticks + election_ticks;
    SetPhase(Phase::kClaiming);
  }
}

void SafeStop::Tick() {
  Self& self = *parts_.self;
  if (parts_.raft != nullptr) {
    if (parts_.raft->leader() != 0) leader_tick_ = self.ticks;
    if (CountFutureVoters() >= kTolerantVotersMin)
      growth_end_tick_ = self.ticks + kReplacementElections * self.config.election_ticks;
    if (self.ticks % self.config.election_ticks == 0) {
      commit_samples_[0] = std::exchange(commit_samples_[1], parts_.raft->commit_index());
      std::erase_if(voters_,
                    [this](const auto& item) { return parts_.state->members.IsRemoved(item.first); });
    }
    if (self.ticks % std::max<uint32_t>(self.config.election_ticks / 2, 1) == 0) BroadcastStatus();
  }
  AdvanceStop();
  std::atomic_ref<uint64_t>(self.node.safe_to_stop)
      .store(HasQuorumWithoutSelf() ? 1 : 0, std::memory_order_relaxed);
}

}  // namespace keyway::core
