// SPDX-License-Identifier: Apache-2.0
//
// The faults of the draws that are switched by name: see draws.h.
#include <algorithm>

#include "kernel/raft/wire.h"
#include "kernel/replica/peers/peer_wire.h"
#include "kernel/state/proposal.h"
#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {

// A chunk of a snapshot is on its way to this member. One of the next writes of its engine fails, and the chunks
// behind it are written before its core hears of that.
void Cluster::FailInstall(uint64_t member) {
  if (!chaos_ || !random_.Chance(swarm_.install_error_ppm)) return;
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (machines_[slot].member_id != member || !IsUp(slot)) continue;
    ++faults_;
    nodes_[slot]->busy_after_failure_ns = random_.Below(200) * kMillisecond;
    nodes_[slot]->FailCall(Call::kStoreWrite, random_.Between(1, 4), KW_RESOURCE_EXHAUSTED);
  }
}

// A member says that it has a whole snapshot.
void Cluster::OnInstalled(size_t slot) {
  // Whoever maintains the members one after the other waits for that.
  if (swarm_.moves_leader && random_.Coin()) MoveLeaderTo(slot, random_.Between(1, 1500) * kMillisecond);
  if (!random_.Chance(swarm_.install_crash_ppm)) return;
  scheduler_.After(random_.Below(1000) * kMillisecond, [this, slot, life = nodes_[slot]->life()] {
    if (!chaos_ || nodes_[slot]->life() != life || !IsUp(slot)) return;
    ++faults_;
    KillMachine(slot, random_.Chance(swarm_.power_loss_ppm));
    PlanRestart(slot, random_.Between(20, 2000) * kMillisecond);
  });
}

// A member has applied that it was removed; if it was the leader, the others do not know yet that this is committed.
// They do not hear it from the leader for a while, or have forgotten it with their process.
void Cluster::OnRemoved(size_t slot) {
  if (!(chaos_ || removes_at_last_) || random_.Chance(300'000)) return;
  ++faults_;
  if (random_.Coin()) return Mute(slot, random_.Between(100, 5000) * kMillisecond);
  for (size_t other = 0; other < nodes_.size(); ++other) {
    if (other == slot || !IsUp(other)) continue;
    KillMachine(other, random_.Chance(swarm_.power_loss_ppm));
    PlanRestart(other, random_.Between(20, 3000) * kMillisecond);
  }
}

// Runs until all is well again, at most for 30 s.
bool Cluster::ComesTogether() {
  std::string why;
  // A member that goes for good while another one is being removed may leave no quorum, whatever the leader checks.
  const auto is_so = [&] {
    return AllHealthy() && IsTogether(&why) && scheduler_.now_ns() >= removal_possible_until_ns_;
  };
  for (int tries = 0; tries < 80 && !is_so(); ++tries) {
    RunUntil(scheduler_.now_ns() + 500 * kMillisecond, nullptr);
  }
  return failure_.empty() && is_so();
}

// A member goes down for good, if there are enough of them, and the leader is removed.
void Cluster::RemoveLeaderAtLast() {
  const Membership* membership = ComesTogether() ? KnownMembership() : nullptr;
  if (membership == nullptr) return;
  std::vector<size_t> others;
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    const Member* member = membership->Find(machines_[slot].member_id);
    if (member == nullptr || member->is_learner) continue;
    if (!Leads(*nodes_[slot])) {
      others.push_back(slot);
      continue;
    }
    machines_[slot].is_leaving = machines_[slot].may_be_removed = true;
    machines_[slot].removal_tries = 20;
  }
  // One that keeps nothing over a restart may have entries that the last one beside it lacks, and cannot lead.
  if (others.size() >= 3 && !HasMixedStores()) {
    const size_t slot = others[random_.Below(others.size())];
    machines_[slot].stays_down = true;
    KillMachine(slot, true);
  }
  removes_at_last_ = true;
  RunUntil(scheduler_.now_ns() + 10 * kSecond, nullptr);
  removes_at_last_ = false;
}

// Where nothing gets lost, a leader sends each entry once, even if the link is full. `message` stands at one of Raft.
void Cluster::CheckGoodput(size_t slot, Reader message) {
  if (static_cast<raft::MessageKind>(message.Byte()) != raft::MessageKind::kAppend) return;
  message.Byte();
  message.Fixed64();
  const uint64_t to = message.Fixed64(), term = message.Varint(), before = message.Varint();
  for (int i = 0; i < 4; ++i) message.Varint();
  const uint64_t count = message.Varint();
  Sent& sent = sent_[{slot, to}];
  const uint64_t now = scheduler_.now_ns();
  const bool is_disturbed =
      !disturbances_ns_.empty() && disturbances_ns_.back() > static_cast<int64_t>(sent.since_ns);
  if (sent.term != term || is_disturbed || !IsCalmBut(slot)) sent = {.term = term, .since_ns = now};
  if (count == 0) return;  // `before` is a guess, which may never have been sent.
  const uint64_t last = before + count;
  uint64_t repeated = 0;
  if (before > sent.last_index || last < sent.first_index) {
    sent.first_index = before;
    sent.last_index = last;
  } else {
    repeated = std::min(last, sent.last_index) - std::max(before, sent.first_index);
    sent.first_index = std::min(before, sent.first_index);
    sent.last_index = std::max(last, sent.last_index);
  }
  if (now < sent.since_ns + 3 * kSecond) return;  // What was lost before is sent again soon.
  sent.entries += count;
  sent.repeated += repeated;
  if (sent.repeated < 100 || sent.repeated * 4 < sent.entries) return;
  Fail("node " + std::to_string(slot + 1) + " sends what is under way again: " +
       std::to_string(sent.repeated) + " of " + std::to_string(sent.entries) + " entries since all is well");
}

// Each flush takes equally long on all members: then nobody leads better than who does. The cluster is slow, but it
// goes on; also after its leader has died.
void Cluster::SlowAllLogs() {
  for (const auto& node : nodes_)
    node->timing.flush_min_ns = node->timing.flush_max_ns = swarm_.slow_flush_ns;
  slows_all_ = true;
  Disturb();
  if (random_.Coin()) {
    RunUntil(scheduler_.now_ns() + 5 * kSecond, nullptr);
    for (size_t slot = 0; slot < nodes_.size(); ++slot) {
      if (!Leads(*nodes_[slot])) continue;
      KillMachine(slot, true);
      PlanRestart(slot, random_.Between(20, 5000) * kMillisecond);
    }
  }
  RunUntil(scheduler_.now_ns() + 40 * kSecond, nullptr);
  const uint64_t committed = raft_checker_.committed();  // The leader's marks, at least.
  const uint64_t terms = raft_checker_.terms();
  RunUntil(scheduler_.now_ns() + 30 * kSecond, nullptr);
  const std::string slow =
      "each flush takes " + std::to_string(swarm_.slow_flush_ns / kMillisecond) + " ms, and in 30 s ";
  if (raft_checker_.committed() == committed) Fail("liveness: " + slow + "nothing is written");
  if (raft_checker_.terms() > terms)
    Fail("liveness: " + slow + "there are " + std::to_string(raft_checker_.terms() - terms) + " new leaders");
  for (const auto& node : nodes_) {
    node->timing.flush_min_ns = swarm_.timing.flush_min_ns;
    node->timing.flush_max_ns = swarm_.timing.flush_max_ns;
  }
  slows_all_ = false;
  Disturb();
}

// A member comes back with an older copy of its data directory, as after a machine was restored. The others know
// what it had told them, as long as they run (docs/adr/0011): it catches up, or is refused by name. Then the leader
// dies, and who has forgotten something has no vote.
void Cluster::SetBackAtLast() {
  // A disk that hung must have let go: until it has refused the old copy, its vote may elect it (docs/adr/0011).
  RunUntil(scheduler_.now_ns() + 3 * kSecond, nullptr);
  const Membership* membership = ComesTogether() ? KnownMembership() : nullptr;
  const bool is_whole =
      std::none_of(machines_.begin(), machines_.end(), [](const Machine& m) { return m.stays_down; });
  // One that is refused must not be needed.
  if (membership == nullptr || !is_whole || membership->Configuration().voters.size() < 3) return;
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    Machine& machine = machines_[slot];
    if (machine.copy == nullptr || machine.role != Role::kMember || !IsUp(slot)) continue;
    ++faults_;
    KillMachine(slot, false);
    machine.lost_log = std::make_shared<const LogShadow>(nodes_[slot]->log_record().acknowledged);
    machine.is_damaged = machine.is_set_back = true;
    nodes_[slot]->PutBack(*machine.copy);
    trace_.Note(scheduler_.now_ns(), slot + 1, "has an older copy of its data directory");
    PlanRestart(slot, random_.Between(20, 2000) * kMillisecond);
    break;
  }
  RunUntil(scheduler_.now_ns() + 5 * kSecond, nullptr);
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (!Leads(*nodes_[slot]) || random_.Coin()) continue;
    KillMachine(slot, true);
    PlanRestart(slot, random_.Between(20, 5000) * kMillisecond);
  }
}

// Someone who has read a client's reply knows the ids of the cluster and of a member, and the term.
void Cluster::SpeakAsStranger() {
  size_t slot = 0;
  if (!RandomRunning(&slot) || nodes_[slot]->core()->raft() == nullptr) return;
  const core::Core& core = *nodes_[slot]->core();
  core::FrameHeader header;
  header.cluster_id = core.membership().cluster_id();
  header.from = random_.Next() | 1;
  header.to = core.member_id();
  header.incarnation = random_.Next();
  const std::string body = StrangersWords(&header.kind, header.from, core);
  std::string frame;
  core::EncodeFrameHeader(header, &frame);
  nodes_[slot]->Post([from = header.from, frame = frame + body](core::Core& to) { to.OnFrame(from, frame); });
}

std::string Cluster::StrangersWords(core::FrameKind* kind, uint64_t id, const core::Core& to) {
  const uint64_t term = to.raft()->term();
  std::string body;
  switch (random_.Below(5)) {
    case 0:
      *kind = core::FrameKind::kRefused;
      PutBytes(&body, "not wanted");
      return body;
    case 1: {
      *kind = core::FrameKind::kRaft;
      raft::Message message;
      message.kind = static_cast<raft::MessageKind>(random_.Between(1, 11));
      message.from = id;
      message.to = to.member_id();
      message.term = random_.Coin() ? term + random_.Below(3) : uint64_t{1} << 62;
      message.index = message.commit = to.raft()->last_index() + random_.Below(3);
      message.log_term = term;
      raft::EncodeMessage(message, &body);
      return body;
    }
    case 2: {
      *kind = core::FrameKind::kPropose;
      const kw_op op = {.kind = KW_OP_PUT, .key = ToSlice("k00"), .value = ToSlice("a stranger's")};
      const kw_txn txn = {.then_ops = &op, .then_count = 1};
      PutFixed64(&body, term);
      body.push_back(0);
      if (random_.Coin()) {
        core::EncodeTxnProposal({id, 1}, txn, &body);
      } else {
        core::EncodeMemberProposal({id, 1}, core::ProposalKind::kBootstrap, "no members", &body);
      }
      return body;
    }
    case 3: {
      *kind = core::FrameKind::kSnapshotChunk;
      core::Applied applied;
      applied.index = to.raft()->last_index() + 1000;
      applied.term = term + 1;
      PutFixed64(&body, applied.term);
      PutFixed64(&body, 0);
      body.push_back(0);
      PutBytes(&body, core::EncodeApplied(applied));
      PutFixed32(&body, 0);
      return body;
    }
    default:
      *kind = static_cast<core::FrameKind>(random_.Between(1, 12));
      for (uint64_t count = random_.Below(60); count > 0; --count)
        body.push_back(static_cast<char>(random_.Below(256)));
      return body;
  }
}

}  // namespace keyway::sim
