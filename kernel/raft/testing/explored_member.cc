// SPDX-License-Identifier: Apache-2.0
#include "kernel/raft/testing/explored_member.h"

#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/coding.h"
#include "kernel/raft/wire.h"

namespace keyway::raft {

ExploredMember::ExploredMember(NodeId id, const Configuration* first, const Configuration* changed)
    : id_(id), changed_(changed) {
  disk_.configuration = *first;
  Start();
}

ExploredMember::ExploredMember(const ExploredMember& other)
    : id_(other.id_),
      changed_(other.changed_),
      disk_(other.disk_),
      writes_(other.writes_),
      starts_(other.starts_),
      raft_(new Raft(*other.raft_)) {}

void ExploredMember::Start() {
  raft_ = std::make_unique<Raft>(Options{.id = id_, .random_seed = ++starts_, .cache_bytes = 1 << 20}, disk_);
}

bool ExploredMember::Receive(const Message& message) {
  raft_->Step(message);
  return true;
}

bool ExploredMember::FinishWrite() {
  if (writes_.empty()) return false;
  const Append& append = writes_.front();
  disk_.hard_state = append.hard_state.value_or(disk_.hard_state);
  if (!append.entries.empty()) disk_.entries.resize(append.entries.front().index - 1);
  disk_.entries.insert(disk_.entries.end(), append.entries.begin(), append.entries.end());
  raft_->OnDurable(append.seq);
  writes_.erase(writes_.begin());
  return true;
}

bool ExploredMember::ApplyConfiguration() {
  if (raft_->applied_index() == raft_->applicable_index()) return false;
  raft_->ApplyConfiguration(*changed_);
  raft_->OnApplied(raft_->applied_index() + 1);
  return true;
}

bool ExploredMember::Propose(NodeId origin) {
  if (raft_->Propose(SharedBytes()) == 0) return false;
  if (origin == raft_->id()) return true;
  for (const PeerProgress& peer : raft_->progress()) raft_->AnnounceWhenDurable(peer.id);
  return true;
}

bool ExploredMember::ProposeConfiguration() { return raft_->ProposeConfiguration(SharedBytes()) != 0; }

bool ExploredMember::Read() {
  if (raft_->leader() == 0) return false;
  raft_->ReadIndex(/*context=*/1);
  return true;
}

bool ExploredMember::Campaign() {
  if (raft_->role() == Role::kLeader || !raft_->MayCampaign()) return false;
  raft_->BecomeCandidate(/*forced=*/true);
  return true;
}

bool ExploredMember::SendHeartbeats() {
  if (raft_->role() != Role::kLeader) return false;
  raft_->BroadcastHeartbeat();
  return true;
}

bool ExploredMember::Crash() {
  writes_.clear();
  Start();
  return true;
}

Output ExploredMember::TakeOutput() {
  while (raft_->applied_index() < raft_->applicable_index() &&
         raft_->EntryAt(raft_->applied_index() + 1).kind == EntryKind::kNormal) {
    raft_->OnApplied(raft_->applied_index() + 1);
  }
  Output output = raft_->TakeOutput();
  KW_CHECK(!raft_->HasOutput() && output.log_reads.empty() && output.snapshots.empty());
  if (output.append.has_value()) writes_.push_back(*std::move(output.append));
  raft_->random_state_ = 0;  // It only chooses timeouts.
  return output;
}

// Leaves out the timers and the flow control, which these steps never reach.
std::string ExploredMember::Fingerprint() const {
  std::string out;
  const auto add = [&](auto... values) { (PutVarint(&out, static_cast<uint64_t>(values)), ...); };
  const auto add_all = [&](const auto& items, const auto& add_one) {
    add(items.size());
    for (const auto& item : items) add_one(item);
  };
  const auto add_entry = [&](const Entry& entry) { add(entry.index, entry.term, entry.kind); };
  const auto add_hard_state = [&](const HardState& state) { add(state.term, state.vote, state.commit); };

  add(id_, starts_);
  add_hard_state(disk_.hard_state);
  add_all(disk_.entries, add_entry);
  add_all(writes_, [&](const Append& append) {
    add_hard_state(append.hard_state.value_or(HardState()));
    add_all(append.entries, add_entry);
  });

  const Raft& raft = *raft_;
  add(raft.term_, raft.vote_, raft.role_, raft.leader_, raft.configuration_ == *changed_, raft.lost_.index);
  add(raft.commit_index(), raft.applied_index(), raft.durable_index(), raft.log_.announced_index());
  add_all(raft.log_.Copy(1, SIZE_MAX), add_entry);
  if (raft.role_ == Role::kCandidate || raft.role_ == Role::kPreCandidate) {
    for (const NodeId id : raft.configuration_.voters) add(raft.votes_.Result({id}));
    for (const NodeId id : changed_->voters) add(raft.votes_.Result({id}));
  }
  if (raft.role_ == Role::kLeader) {
    add(raft.term_start_index_, raft.pending_configuration_index_, raft.removed_since_index_);
  }
  add_all(raft.peers_, [&](const Progress& peer) {
    add(peer.state, peer.match, peer.next, peer.sent_commit, peer.read_round, peer.paused, peer.probe_now);
    add(peer.awaited, peer.announced, peer.shown);
  });
  add(raft.yielded_, raft.read_round_, raft.confirmed_round_, raft.forward_round_);
  const auto add_read = [&](const auto& read) { add(read.round, read.index, read.context, read.from); };
  add_all(raft.leader_reads_, add_read);
  add_all(raft.confirmed_reads_, add_read);
  add_all(raft.forwarded_reads_, [&](const auto& read) { add(read.round, read.context); });

  const auto count_writes_until = [&](uint64_t seq) { return seq - std::min(seq, raft.durable_seq_); };
  add_hard_state(raft.issued_);
  add(raft.saved_commit_.index, count_writes_until(raft.saved_commit_.seq),
      count_writes_until(raft.hard_state_seq_));
  add(raft.own_vote_pending_, count_writes_until(raft.own_vote_seq_));
  add_all(raft.held_, [&](const auto& held) {
    add(count_writes_until(held.seq));
    EncodeMessage(held.message, &out);
  });
  return out;
}

}  // namespace keyway::raft
