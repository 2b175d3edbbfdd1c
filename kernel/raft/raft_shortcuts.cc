// SPDX-License-Identifier: Apache-2.0
//
// The two shortcuts of a follower that forms a quorum with the leader. docs/adr/0045 explains why they are safe.
//
// Reads: the follower's request confirms the leader, so no heartbeat round is needed.
// Writes: the leader announces its durable index, and the follower commits the entries that both have on disk. The leader
// announces only while a follower's client waits, because every later read must wait for an announced entry.
#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/raft/raft.h"

namespace keyway::raft {
namespace {

bool IsAboutToStore(const Progress& peer, uint64_t index) {
  constexpr size_t kInflightBytesMax = 512 << 10;
  const bool is_keeping_up = peer.state == ProgressState::kReplicate && !peer.is_lagging && !peer.is_lost;
  return is_keeping_up && !peer.is_full && index < peer.next && peer.inflights.bytes() <= kInflightBytesMax;
}

}  // namespace

// ---- leader ----

// Only the leader decides this, because a follower's configuration can be outdated.
bool Raft::FormsQuorumWith(const Progress& peer) const {
  const bool is_changing = log_.applied_index() < pending_configuration_index_;
  if (!committed_in_term() || is_changing) return false;
  if (peer.is_learner) return false;
  return QuorumSize(configuration_.voters.size()) <= 2;
}

bool Raft::IsConfirmedBy(NodeId peer, uint64_t term) const {
  if (term != term_) return false;
  const auto found = std::ranges::find(peers_, peer, &Progress::id);
  return found != peers_.end() && FormsQuorumWith(*found);
}

void Raft::AnnounceWhenDurable(NodeId peer) {
  if (Progress* const found = FindPeer(peer); found != nullptr) found->awaited = log_.last_index();
}

// If a follower fails after an announcement, reads wait until the other one has stored the entry.
bool Raft::AreVotersAboutToStore(uint64_t index) const {
  return std::ranges::all_of(
      peers_, [index](const Progress& peer) { return peer.is_learner || IsAboutToStore(peer, index); });
}

bool Raft::IsShownIndexOverdue() const {
  const uint64_t index = ShownIndex();
  return index > log_.commit_index() && !AreVotersAboutToStore(index);
}

// Returns the index to announce, or 0 if the peer would gain nothing.
uint64_t Raft::FindAnnouncement(const Progress& peer) const {
  const uint64_t index = std::min(peer.awaited, log_.durable_index());
  if (index <= std::max(peer.announced, log_.commit_index())) return 0;
  return FormsQuorumWith(peer) && AreVotersAboutToStore(index) ? index : 0;
}

bool Raft::HasAnnouncements() const {
  return std::ranges::any_of(peers_, [this](const Progress& peer) { return FindAnnouncement(peer) != 0; });
}

// A lost announcement is not repeated. The next heartbeat carries the commit index.
void Raft::SendAnnouncements() {
  for (Progress& peer : peers_) {
    const uint64_t index = FindAnnouncement(peer);
    if (index == 0) continue;
    KW_CHECK(log_.Matches(index, term_));
    Message announcement = NewMessage(MessageKind::kAnnouncement, peer.id);
    announcement.index = peer.announced = index;
    Send(std::move(announcement));
  }
}

// ---- follower ----

uint64_t Raft::confirmed_term() const {
  const bool has_lost_log = IsBehindPromise() || lost_.index != 0;
  return has_lost_log ? 0 : term_;
}

// An announcement can overtake its entries, so the follower keeps it for the rest of the term.
void Raft::HandleAnnouncement(const Message& message) {
  if (!HearLeader(message.from)) return;
  log_.SetAnnouncedIndex(std::max(log_.announced_index(), message.index));
  CommitAnnounced();
}

// An entry of the current term proves that this log equals the leader's up to there (Raft paper, 5.3 and 5.4.2).
void Raft::CommitAnnounced() {
  const uint64_t index = std::min(log_.announced_index(), log_.durable_index());
  if (index <= log_.commit_index() || confirmed_term() == 0) return;
  if (log_.Matches(index, term_)) log_.CommitTo(index);
}

}  // namespace keyway::raft
