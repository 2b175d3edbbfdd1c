// SPDX-License-Identifier: Apache-2.0
//
// Log replication (Raft paper, 5.3), commitment (5.4.2), heartbeats, and the sending side of
// leadership transfer (dissertation 3.10).
//
// A leader sends ahead of the acknowledgements (dissertation 10.2.1). What got lost is found by an
// empty append after the next answer to a heartbeat: the follower refuses it, and the leader probes.
#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/limits.h"
#include "kernel/raft/raft.h"

namespace keyway::raft {
namespace {

// For a transfer of leadership to the peer: until an election time-out after `ticks`, and for five of them at most.
void WaitLonger(Progress* peer, uint32_t ticks, uint32_t election_ticks) {
  peer->transfer_ticks_max = std::clamp(ticks + election_ticks, peer->transfer_ticks_max, 5 * election_ticks);
}

}  // namespace

Progress* Raft::FindPeer(NodeId id) {
  for (Progress& peer : peers_) {
    if (peer.id == id) return &peer;
  }
  return nullptr;
}

uint64_t Raft::needed_index() const {
  if (role_ != Role::kLeader) return log_.needed_index();
  uint64_t needed = 0;
  for (const Progress& peer : peers_) {
    const uint64_t of_peer = peer.match != 0 ? peer.match + 1 : peer.inherited_need;
    // A member that is behind the log needs a snapshot in any case.
    if (of_peer >= log_.first_index() && (needed == 0 || of_peer < needed)) needed = of_peer;
  }
  return needed;
}

// ---- follower ----

void Raft::Acknowledge(uint64_t index) {
  acknowledge_index_ = acknowledge_pending_ ? std::max(acknowledge_index_, index) : index;
  acknowledge_pending_ = true;
}

// Whether what is committed waits so much for being applied that no more than `more` bytes are taken. What is not
// committed yet must not wait for that: it may need the entries that come next (5.4.2).
bool Raft::IsFull(size_t more) const {
  const size_t held = log_.held_bytes();
  return log_.applied_index() < log_.commit_index() && held > options_.held_bytes_max &&
         held - options_.held_bytes_max > more;
}

// No leader can differ from a committed entry (Raft paper, 5.4.3), unless a disk has lost a durable write. Equal terms at
// one index imply equal logs up to there, so one comparison is enough.
bool Raft::ConflictsWithCommitted(const Message& append) {
  const uint64_t index = std::min<uint64_t>(append.index + append.entries.size(), log_.commit_index());
  if (index < append.index) return false;
  const uint64_t term =
      index == append.index ? append.log_term : append.entries[index - append.index - 1].term;
  if (log_.TermAt(index).value_or(term) == term) return false;
  conflict_index_ = index;
  return true;
}

// Raft paper, figure 2, AppendEntries.
void Raft::HandleAppend(Message message) {
  if (!HearLeader(message.from)) return;
  log_.SetLeaderCommitIndex(message.commit);
  log_.SetNeededIndex(message.hint);
  if (needs_snapshot_) {
    Message response = NewMessage(MessageKind::kAppendResponse, message.from);
    response.reject = true;
    response.needs_snapshot = true;
    response.index = message.index;
    response.hint = std::min(message.index, log_.last_index());
    return SendDurable(std::move(response), false);
  }
  if (ConflictsWithCommitted(message)) return;
  const uint64_t last_new = message.index + message.entries.size();
  const bool wants_answer = message.context != kCommitOnly;
  if (last_new <= log_.commit_index()) {
    if (wants_answer) Acknowledge(log_.commit_index());
    return;
  }
  size_t at = 0;
  if (message.index < log_.commit_index()) {
    at = log_.commit_index() - message.index;
  } else if (!log_.Matches(message.index, message.log_term)) {
    auto [hint, hint_term] = log_.FindConflictByTerm(message.index, message.log_term);
    Message response = NewMessage(MessageKind::kAppendResponse, message.from);
    response.reject = true;
    response.lost_log = IsBehindPromise();
    response.index = message.index;
    response.hint = hint;
    response.log_term = hint_term;
    return SendDurable(std::move(response), false);
  }
  for (; at < message.entries.size(); ++at) {
    Entry& entry = message.entries[at];
    if (log_.Matches(entry.index, entry.term)) continue;
    // What was on the way when the leader was told is taken, or a slow link would have carried it for nothing. The
    // rest is asked for again when the leader finds out that it is not here.
    if (IsFull(options_.inflight_bytes_max)) {
      log_.CommitTo(std::min(message.commit, entry.index - 1));
      return Acknowledge(entry.index - 1);
    }
    log_.TruncateFrom(entry.index);
    log_.Append(std::move(entry));
  }
  log_.CommitTo(std::min(message.commit, last_new));
  if (wants_answer) Acknowledge(last_new);
}

void Raft::HandleHeartbeat(const Message& message) {
  if (!HearLeader(message.from)) return;
  settled_index_ = std::max(settled_index_, message.index);
  // At most what we have acknowledged to this leader. The entry has to be there, and not only its index: a node that
  // was set back to an earlier moment may have others.
  const bool is_there =
      message.commit <= log_.commit_index() || log_.Matches(message.commit, message.log_term);
  if (is_there) {
    log_.CommitTo(std::max(message.commit, log_.commit_index()));
  } else if (!IsBehindPromise()) {
    lost_ = {message.commit, message.log_term};
  }
  Message response = NewMessage(MessageKind::kHeartbeatResponse, message.from);
  response.context = message.context;
  response.commit = confirmed_term() == 0 ? 0 : log_.durable_index() + 1;
  response.is_full = has_told_full_ = IsFull();
  SendDurable(std::move(response), false);
  if (is_there || !IsBehindPromise()) return;
  // The leader believes that we have what is lost, and may have nothing to send that we could refuse.
  Message lost = NewMessage(MessageKind::kAppendResponse, message.from);
  lost.reject = true;
  lost.lost_log = true;
  lost.index = message.commit;
  lost.hint = log_.last_index();
  lost.log_term = log_.last_term();
  SendDurable(std::move(lost), false);
}

// ---- leader: answers ----

void Raft::HandleAppendResponse(const Message& message) {
  if (role_ != Role::kLeader) return;
  Progress* peer = FindPeer(message.from);
  if (peer == nullptr) return;
  peer->Heard();
  if (message.reject) return HandleAppendReject(*peer, message);
  peer->is_full = message.is_full;
  if (message.index > log_.last_index()) return;
  const bool answers_probe = message.index + 1 >= peer->next;  // Not an older append.
  const bool grew = peer->OnMatch(message.index);
  switch (peer->state) {
    case ProgressState::kProbe:
      if (answers_probe) peer->BecomeReplicate();
      break;
    case ProgressState::kSnapshot:
      // It has caught up without the snapshot, or was heard before we were told of its success.
      if (grew && peer->match + 1 >= log_.first_index()) peer->BecomeReplicate();
      break;
    case ProgressState::kReplicate:
      peer->inflights.FreeTo(message.index);
      break;
  }
  send_pending_ = true;
  if (grew) MaybeCommit();
  MaybeTimeoutNow(*peer);
}

void Raft::HandleAppendReject(Progress& peer, const Message& message) {
  if (message.needs_snapshot) {
    if (peer.state == ProgressState::kSnapshot) return;
    peer.BecomeSnapshot();
    snapshots_.push_back(peer.id);
    return;
  }
  uint64_t hint = std::min(message.hint, log_.last_index());
  if (message.log_term > 0) hint = log_.FindConflictByTerm(hint, message.log_term).first;
  if (message.lost_log && peer.state != ProgressState::kSnapshot) {
    peer.OnLostLog(hint);
    send_pending_ = true;
    return;
  }
  if (peer.OnReject(message.index, hint)) send_pending_ = true;
}

void Raft::HandleHeartbeatResponse(const Message& message) {
  if (role_ != Role::kLeader) return;
  Progress* peer = FindPeer(message.from);
  if (peer == nullptr) return;
  peer->Heard();
  peer->is_full = message.is_full;
  peer->paused = false;
  if (peer->match < log_.last_index()) peer->probe_now = true;
  send_pending_ = true;
  RecordReadRound(*peer, message);
  // It is there and was sent all: only its disk is waited for. Were writes to go on, it would never have all of them.
  if (peer->id == transferee_ && peer->state == ProgressState::kReplicate && peer->next > log_.last_index()) {
    WaitLonger(peer, transfer_elapsed_, options_.election_ticks);
  }
  MaybeTimeoutNow(*peer);
}

// Only entries of our own term are committed by counting (5.4.2), and only what is durable counts.
void Raft::MaybeCommit() {
  KW_CHECK(role_ == Role::kLeader);
  VoterValues matches;
  if (IsVoter()) matches.push_back(log_.durable_index());
  for (const Progress& peer : peers_) {
    if (!peer.is_learner) matches.push_back(peer.match);
  }
  KW_CHECK(matches.size() == configuration_.voters.size());
  const uint64_t index = QuorumValue(std::move(matches));
  if (index < term_start_index_) return;
  if (!log_.CommitTo(index)) return;
  send_pending_ = true;
  ReleaseReads();
}

// ---- leader: sending ----

void Raft::BroadcastHeartbeat() {
  for (Progress& peer : peers_) {
    Message heartbeat = NewMessage(MessageKind::kHeartbeat, peer.id);
    heartbeat.commit = std::min(peer.match, log_.commit_index());
    if (const std::optional<uint64_t> term = log_.TermAt(heartbeat.commit); term.has_value()) {
      heartbeat.log_term = *term;
    } else {
      heartbeat.commit = 0;  // So far behind that it gets a snapshot.
    }
    heartbeat.context = read_round_;
    heartbeat.hint = log_.durable_index();
    heartbeat.index = settled_index();
    Send(std::move(heartbeat));
  }
}

bool Raft::HasUrgentOutput() const {
  return !messages_.empty() || !reads_.empty() || !log_reads_.empty() || !snapshots_.empty() ||
         acknowledge_pending_ || reads_not_forwarded_ > 0 || HardStateChanged() || CommitIsToBeSaved() ||
         ReleaseReady() || CanStartReadRound() || (!log_.HasUnstable() && HasAnnouncements());
}

std::optional<MessageKind> Raft::FindDeferrableKind() const {
  // A follower can use an announcement only after its own fsync.
  if (role_ == Role::kFollower && log_.durable_index() <= log_.commit_index()) return MessageKind::kAnnouncement;
  if (role_ != Role::kLeader || transferring() || log_.commit_index() < log_.last_index()) return std::nullopt;
  // The slower followers acknowledge entries that are already committed.
  const bool has_sent_all = std::ranges::all_of(peers_, [this](const Progress& peer) {
    return peer.state == ProgressState::kReplicate && peer.next > log_.last_index();
  });
  return has_sent_all ? std::optional(MessageKind::kAppendResponse) : std::nullopt;
}

void Raft::SendAppends() {
  send_pending_ = false;
  for (Progress& peer : peers_) SendAppendsTo(peer);
}

void Raft::SendAppendsTo(Progress& peer) {
  if (peer.state == ProgressState::kSnapshot) return;
  if (peer.next < log_.first_index()) {
    // Not before it is known to be there, nor at once after a transfer that failed.
    if (!peer.recently_active || peer.paused) return;
    peer.BecomeSnapshot();
    snapshots_.push_back(peer.id);
    return;
  }
  if (peer.state == ProgressState::kProbe) return SendProbe(peer);
  while (peer.next <= log_.last_index() && !peer.inflights.Full() && !peer.is_full) {
    if (peer.next < log_.cached_first()) {
      RequestLogRead(peer);
      break;
    }
    SendAppend(peer, log_.Copy(peer.next, options_.append_bytes_max));
  }
  const uint64_t known_commit = std::max(peer.sent_commit, std::min(peer.announced, peer.match));
  if (peer.probe_now || known_commit < log_.commit_index()) SendAppend(peer, {});
}

// With entries only if they are few, and not again after an answer to a heartbeat: on a slow link that comes long
// before the one to the probe (Raft paper, 5.3, on saving bandwidth).
void Raft::SendProbe(Progress& peer) {
  if (peer.paused) return;
  std::vector<Entry> entries;
  if (!peer.probe_now && !peer.is_full && peer.next >= log_.cached_first()) {
    entries = log_.Copy(peer.next, std::min(options_.append_bytes_max, kProbeBytesMax));
  }
  if (RaftLog::Cost(entries) > kProbeBytesMax) entries.clear();
  SendAppend(peer, std::move(entries));
}

// `entries` begin at peer.next; none: asks whether the peer has what was sent, and tells the commit.
void Raft::SendAppend(Progress& peer, std::vector<Entry> entries) {
  Message append = NewMessage(MessageKind::kAppend, peer.id);
  append.index = peer.next - 1;
  const std::optional<uint64_t> log_term = log_.TermAt(append.index);
  KW_CHECK(log_term.has_value());
  append.log_term = *log_term;
  append.commit = log_.commit_index();
  append.is_commit_durable = append.commit <= log_.durable_index();
  append.hint = needed_index();
  if (entries.empty() && peer.state == ProgressState::kReplicate && !peer.probe_now)
    append.context = kCommitOnly;
  peer.sent_commit = append.commit;
  peer.probe_now = false;
  if (peer.state == ProgressState::kProbe) {
    peer.paused = true;
  } else if (!entries.empty()) {
    KW_CHECK(entries.front().index == peer.next);
    peer.next = entries.back().index + 1;
    peer.inflights.Add(entries.back().index, RaftLog::Cost(entries));
  }
  append.entries = std::move(entries);
  Send(std::move(append));
}

void Raft::RequestLogRead(Progress& peer) {
  if (peer.log_read_pending) return;
  peer.log_read_pending = true;
  peer.log_read_begin = peer.next;
  log_reads_.push_back({peer.id, peer.next, log_.cached_first(), options_.append_bytes_max});
}

void Raft::OnLogRead(NodeId peer_id, uint64_t begin, std::vector<Entry> entries) {
  if (role_ != Role::kLeader) return;
  Progress* peer = FindPeer(peer_id);
  if (peer == nullptr || !peer->log_read_pending || peer->log_read_begin != begin) return;
  peer->log_read_pending = false;
  send_pending_ = true;
  size_t valid = 0;
  while (valid < entries.size() && entries[valid].index == begin + valid &&
         log_.Matches(entries[valid].index, entries[valid].term)) {
    ++valid;
  }
  entries.resize(valid);
  if (peer->state != ProgressState::kReplicate || peer->next != begin) return;
  if (begin < log_.first_index()) return;  // Truncated meanwhile: it will need a snapshot.
  if (entries.empty()) {
    peer->BecomeProbe();
    peer->paused = true;  // Read again after the next answer to a heartbeat.
  } else if (!peer->inflights.Full()) {
    SendAppend(*peer, std::move(entries));
  }
}

void Raft::OnLogDamaged(NodeId peer_id, uint64_t begin) {
  if (role_ != Role::kLeader) return;
  Progress* peer = FindPeer(peer_id);
  if (peer == nullptr || !peer->log_read_pending || peer->log_read_begin != begin) return;
  peer->log_read_pending = false;
  if (peer->state == ProgressState::kSnapshot || peer->next != begin) return;
  peer->BecomeSnapshot();
  snapshots_.push_back(peer->id);
}

// ---- leadership transfer ----

void Raft::TransferLeadership(NodeId to) {
  if (role_ != Role::kLeader || to == options_.id || to == transferee_) return;
  Progress* peer = FindPeer(to);
  if (peer == nullptr || peer->is_learner) return;
  transferee_ = to;
  transfer_elapsed_ = 0;
  peer->transfer_ticks_max = options_.election_ticks;
  send_pending_ = true;
  MaybeTimeoutNow(*peer);
}

// Hands over as soon as the target has our whole log. Sent again with each answer, if it got lost.
void Raft::MaybeTimeoutNow(Progress& peer) {
  if (peer.id != transferee_ || peer.match != log_.last_index()) return;
  WaitLonger(&peer, 2 * transfer_elapsed_,
             options_.election_ticks);  // It is silent while it flushes its own vote.
  Send(NewMessage(MessageKind::kTimeoutNow, peer.id));
}

}  // namespace keyway::raft
