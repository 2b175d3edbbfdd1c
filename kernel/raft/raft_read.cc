// SPDX-License-Identifier: Apache-2.0
//
// Linearizable reads without a log write (dissertation 6.4).
//
// The leader gives a read ShownIndex() at the start of a round, which is after the read was asked
// for; answers of a majority to heartbeats of that round, or a later one, prove that no newer leader
// had committed anything by then. No clock is trusted. Reads that come while kRoundsInflightMax rounds
// are unconfirmed join the next one; every heartbeat carries the latest round, so none gets lost.
// A follower sends one request for all reads since its last output. If it forms a quorum with the leader, that request
// replaces the round.
//
// A confirmed read waits for an announced entry only while a follower may have committed it before the round. So the index
// of a round is always committed, and a follower whose disk hangs does not stop the reads.
#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/limits.h"
#include "kernel/raft/raft.h"

namespace keyway::raft {
namespace {

constexpr uint64_t kRoundsInflightMax = 32;

}  // namespace

void Raft::ReadIndex(uint64_t context, ReadScope scope) {
  // Reads that wait for announced entries must not use up the places of those that do not.
  const size_t waiting = leader_reads_.size() + (scope == ReadScope::kShown ? confirmed_reads_.size() : 0);
  if (role_ == Role::kLeader && waiting < kRequestsWaitingMax) {
    leader_reads_.push_back({0, 0, context, options_.id, scope});
    ++reads_not_started_;
  } else if (role_ == Role::kFollower && leader_ != 0 && forwarded_reads_.size() < kRequestsWaitingMax) {
    forwarded_reads_.push_back({0, context, tick_});
    ++reads_not_forwarded_;
  } else {
    reads_.push_back({context, 0, true});
  }
}

// ---- leader ----

void Raft::HandleReadIndex(const Message& message) {
  const LeaderRead read{0, 0, message.context, message.from};
  if (role_ != Role::kLeader || leader_reads_.size() + confirmed_reads_.size() >= kRequestsWaitingMax) {
    return FinishLeaderRead(read, true);
  }
  if (Progress* peer = FindPeer(message.from); peer != nullptr) {
    peer->Heard();
    if (IsConfirmedBy(peer->id, message.hint) && !IsShownIndexOverdue()) {
      const uint64_t index = ShownIndex();
      peer->awaited = std::max(peer->awaited, index);
      return FinishLeaderRead({0, index, message.context, peer->id}, false);
    }
  }
  leader_reads_.push_back(read);
  ++reads_not_started_;
}

// Before an entry of this term is committed the commit index may be behind (dissertation 6.4, step 1).
bool Raft::CanStartReadRound() const {
  return reads_not_started_ > 0 && committed_in_term() && read_round_ - confirmed_round_ < kRoundsInflightMax;
}

// What some client may have seen the effects of: other members apply what is committed on their own, and so did those of
// earlier terms and those that were removed. A node that is alone has shown what it has applied, so its reads do not wait
// while it applies a long entry.
// The result holds for the moment at which the read round `round` began.
uint64_t Raft::ShownIndexAt(uint64_t round) const {
  if (peers_.empty()) return std::max(log_.applied_index(), removed_since_index_);
  uint64_t index = log_.commit_index();
  for (const Progress& peer : peers_)
    index = std::max(index, peer.read_round >= round ? peer.shown : peer.announced);
  return index;
}

bool Raft::HasApplied(uint64_t index, uint64_t term) const {
  if (index <= applied_index()) return true;
  return TermAt(applied_index()) > term;
}

void Raft::StartReadRound() {
  ++read_round_;
  for (size_t i = leader_reads_.size() - reads_not_started_; i < leader_reads_.size(); ++i) {
    leader_reads_[i].round = read_round_;
    leader_reads_[i].index = ShownIndex();
  }
  reads_not_started_ = 0;
  if (QuorumSize(configuration_.voters.size()) > 1) BroadcastHeartbeat();
  ConfirmReads();
}

// A follower commits an announced entry only once it is on its disk, and that still holds after a restart.
void Raft::RecordReadRound(Progress& peer, const Message& response) {
  if (response.context <= peer.read_round || response.context > read_round_) return;
  peer.read_round = response.context;
  peer.shown = response.commit == 0 ? peer.announced : std::min(peer.announced, response.commit - 1);
  ConfirmReads();
}

void Raft::ConfirmReads() {
  KW_CHECK(role_ == Role::kLeader);
  VoterValues rounds;
  if (IsVoter()) rounds.push_back(read_round_);
  for (const Progress& peer : peers_) {
    if (!peer.is_learner) rounds.push_back(peer.read_round);
  }
  if (const uint64_t round = QuorumValue(std::move(rounds)); round > confirmed_round_)
    confirmed_round_ = round;
  for (; !leader_reads_.empty(); leader_reads_.pop_front()) {
    LeaderRead& read = leader_reads_.front();
    if (read.round == 0 || read.round > confirmed_round_) break;
    if (read.scope == ReadScope::kShown) {
      confirmed_reads_.push_back(read);
    } else {
      read.index = std::min(read.index, log_.commit_index());
      FinishLeaderRead(read, false);
    }
  }
  ReleaseReads();
}

void Raft::ReleaseReads() {
  for (; !confirmed_reads_.empty(); confirmed_reads_.pop_front()) {
    LeaderRead& read = confirmed_reads_.front();
    const uint64_t index = std::min(read.index, ShownIndexAt(read.round));
    if (index > log_.commit_index()) return;
    read.index = index;
    FinishLeaderRead(read, false);
  }
}

void Raft::FinishLeaderRead(const LeaderRead& read, bool failed) {
  if (read.from == options_.id) {
    reads_.push_back({read.context, read.index, failed, term_});
    return;
  }
  Message response = NewMessage(MessageKind::kReadIndexResponse, read.from);
  response.context = read.context;
  response.index = read.index;
  response.reject = failed;
  SendDurable(std::move(response), false);
}

void Raft::FailLeaderReads() {
  for (const LeaderRead& read : confirmed_reads_) FinishLeaderRead(read, true);
  confirmed_reads_.clear();
  for (const LeaderRead& read : leader_reads_) FinishLeaderRead(read, true);
  leader_reads_.clear();
  reads_not_started_ = 0;
  confirmed_round_ = read_round_;
}

// ---- follower ----

void Raft::ForwardReads() {
  KW_CHECK(leader_ != 0);
  ++forward_round_;
  for (size_t i = forwarded_reads_.size() - reads_not_forwarded_; i < forwarded_reads_.size(); ++i) {
    forwarded_reads_[i].round = forward_round_;
  }
  reads_not_forwarded_ = 0;
  Message request = NewMessage(MessageKind::kReadIndex, leader_);
  request.context = forward_round_;
  request.hint = confirmed_term();
  SendDurable(std::move(request), false);
}

// The index holds for all reads that were sent up to this round.
void Raft::HandleReadIndexResponse(const Message& message) {
  if (role_ != Role::kFollower || message.from != leader_) return;
  if (forwarded_reads_.empty() || message.context < forwarded_reads_.front().round ||
      message.context > forward_round_) {
    return;
  }
  while (!forwarded_reads_.empty()) {
    const ForwardedRead& read = forwarded_reads_.front();
    if (read.round == 0 || read.round > message.context) break;
    reads_.push_back({read.context, message.reject ? 0 : message.index, message.reject, term_});
    forwarded_reads_.pop_front();
  }
}

void Raft::FailForwardedReads() {
  for (const ForwardedRead& read : forwarded_reads_) reads_.push_back({read.context, 0, true});
  forwarded_reads_.clear();
  reads_not_forwarded_ = 0;
}

// The request or its response may be lost, or only late. A response to either round confirms the reads.
void Raft::RepeatForwardedReads() {
  if (forwarded_reads_.empty() || tick_ - forwarded_reads_.front().since_tick < options_.election_ticks) return;
  forwarded_reads_.front().since_tick = tick_;
  ForwardReads();
}

}  // namespace keyway::raft
