// SPDX-License-Identifier: Apache-2.0
//
// Roles and terms (Raft paper, section 5.1), the dispatch of messages, and the output: what waits for
// durability and what does not.
#include "kernel/raft/raft.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/limits.h"
#include "keyway/crc32c.h"

namespace keyway::raft {
namespace {

// Terms and indexes above this are nonsense; below it no sum overflows.
constexpr uint64_t kNumberMax = uint64_t{1} << 62;

Options WithDefaults(Options options) {
  KW_CHECK(options.id != 0);
  options.election_ticks = std::max<uint32_t>(options.election_ticks, 1);
  options.heartbeat_ticks = std::max<uint32_t>(options.heartbeat_ticks, 1);
  if (options.append_bytes_max == 0) options.append_bytes_max = kAppendMessageBytesMax;
  if (options.inflight_bytes_max == 0) options.inflight_bytes_max = kInflightBytesMax;
  if (options.inflight_messages_max == 0) options.inflight_messages_max = kInflightMessagesMax;
  return options;
}

uint64_t InitialCommit(const InitialState& state) {
  return std::max(state.applied,
                  std::min(state.hard_state.commit, state.base_index + uint64_t{state.entries.size()}));
}

bool IsFromLeader(MessageKind kind) {
  return kind == MessageKind::kAppend || kind == MessageKind::kHeartbeat || kind == MessageKind::kTimeoutNow ||
         kind == MessageKind::kAnnouncement;
}

}  // namespace

Raft::Raft(const Options& options, InitialState state)
    : options_(WithDefaults(options)),
      random_state_(options.random_seed ^ (options.id * 0x9E3779B97F4A7C15u)),
      term_(state.hard_state.term),
      vote_(state.hard_state.vote),
      log_(state.base_index, state.base_term, std::move(state.entries), InitialCommit(state), state.applied,
           options.cache_bytes),
      configuration_(std::move(state.configuration)),
      promised_index_(state.promised_index),
      promised_term_(state.promised_term),
      issued_(state.hard_state),
      saved_commit_{.index = state.hard_state.commit} {
  KW_CHECK(term_ >= log_.last_term());
  KW_CHECK(configuration_.IsSorted());
  log_.ExtendBack(state.stored_terms);
  log_.SetNeededIndex(log_.first_index());
  forward_round_ = Random(uint64_t{1} << 48) + 1;
  ResetElectionTimer();
  CheckPromise();
}

// ---- roles and terms ----

bool Raft::IsVoter(NodeId id) const {
  return std::binary_search(configuration_.voters.begin(), configuration_.voters.end(), id);
}

// SplitMix64.
uint64_t Raft::Random(uint64_t bound) {
  uint64_t z = (random_state_ += 0x9E3779B97F4A7C15u);
  z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
  z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
  return (z ^ (z >> 31)) % bound;
}

void Raft::ResetElectionTimer() {
  election_elapsed_ = 0;
  election_timeout_ = options_.election_ticks + static_cast<uint32_t>(Random(options_.election_ticks));
}

// A leader was heard within the minimum election timeout (dissertation, 4.2.3).
bool Raft::InLease() const { return leader_ != 0 && election_elapsed_ < options_.election_ticks; }

bool Raft::MayCampaign() const {
  // The voters of an earlier epoch could form a majority that does not meet the majority of this one.
  const bool knows_voters = takeover_.has_value() || applied_epoch() == EpochOf(term_);
  return IsVoter() && knows_voters && !needs_snapshot_ && !IsBehindPromise() &&
         log_.UnappliedConfiguration() == 0;
}

// The promise is kept as soon as the durable log is at least as up to date as the lost one was.
void Raft::CheckPromise() {
  if (promised_term_ == 0) return;
  const uint64_t index = log_.durable_index();
  const uint64_t term = log_.TermAt(index).value_or(0);
  if (term < promised_term_ || (term == promised_term_ && index < promised_index_)) return;
  promised_index_ = 0;
  promised_term_ = 0;
}

// The election restriction (Raft paper, 5.4.1).
bool Raft::MayVoteFor(uint64_t last_index, uint64_t last_term) const {
  if (promised_term_ > last_term || (promised_term_ == last_term && promised_index_ > last_index)) {
    return false;
  }
  return log_.IsUpToDate(last_index, last_term);
}

void Raft::SetLeader(NodeId leader) {
  if (leader == leader_) return;
  leader_is_silent_ = false;
  FailForwardedReads();
  leader_ = leader;
  if (leader != 0) yielded_ = false;
}

void Raft::BecomeFollower(uint64_t term, NodeId leader) {
  KW_CHECK(term >= term_);
  if (term > term_) {
    FailForwardedReads();
    ++terms_without_leader_;
    term_ = term;
    vote_ = 0;
    log_.SetAnnouncedIndex(0);
  }
  log_.SetNeededIndex(needed_index());
  const bool was_leader = role_ == Role::kLeader;
  role_ = Role::kFollower;
  SetLeader(leader);
  ResetElectionTimer();
  votes_.Clear();
  own_vote_pending_ = false;
  acknowledge_pending_ = false;
  if (was_leader) {
    FailLeaderReads();
    peers_.clear();
    transferee_ = 0;
    send_pending_ = false;
    log_reads_.clear();
    snapshots_.clear();
  }
}

bool Raft::HearLeader(NodeId from) {
  if (role_ == Role::kLeader) return false;
  EndTakeover();
  terms_without_leader_ = promise_ticks_ = 0;
  leader_is_silent_ = false;
  if (role_ != Role::kFollower) {
    BecomeFollower(term_, from);
    return true;
  }
  if (leader_ == 0) {
    SetLeader(from);
    ResetElectionTimer();
  }
  if (leader_ != from) return false;  // Two leaders in one term: one of them is not of this cluster.
  election_elapsed_ = 0;
  return true;
}

// Shape only: what no correct node sends is dropped here, so that the handlers may rely on it.
bool Raft::IsPlausible(const Message& message) const {
  if (message.kind < MessageKind::kPreVote || message.kind > MessageKind::kLast) return false;
  if (message.from == 0 || message.from == options_.id || message.to != options_.id) return false;
  if (message.term == 0 || message.term > kNumberMax || message.log_term > message.term) return false;
  if (message.index > kNumberMax || message.commit > kNumberMax || message.hint > kNumberMax) {
    return false;
  }
  if (!message.entries.empty() && message.kind != MessageKind::kAppend) return false;
  uint64_t index = message.index;
  uint64_t term = message.log_term;
  for (const Entry& entry : message.entries) {
    if (entry.index != ++index || entry.term < term || entry.term > message.term) return false;
    if (entry.term == 0) return false;
    term = entry.term;
  }
  return true;
}

void Raft::Step(Message message) {
  if (!IsPlausible(message)) return;
  if (message.term < term_) return StepOldTerm(message);
  if (message.term > term_) {
    const bool is_pre_vote = message.kind == MessageKind::kPreVote;
    const bool is_vote = message.kind == MessageKind::kVote;
    if ((is_pre_vote || (is_vote && !message.forced)) && InLease()) return;
    const bool keeps_term = is_pre_vote || (message.kind == MessageKind::kPreVoteResponse && !message.reject);
    if (!keeps_term) BecomeFollower(message.term, IsFromLeader(message.kind) ? message.from : 0);
  }
  StepCurrentTerm(std::move(message));
}

// A leader of an older term must learn of ours: with PreVote and CheckQuorum nobody else tells it, and
// this node, which ignores it, could not be reached by the cluster any more (etcd/raft #7331).
void Raft::StepOldTerm(const Message& message) {
  switch (message.kind) {
    case MessageKind::kAppend:
    case MessageKind::kHeartbeat: {
      Message response = NewMessage(MessageKind::kHeartbeatResponse, message.from);
      SendDurable(std::move(response), false);
      return;
    }
    case MessageKind::kPreVote:
    case MessageKind::kVote: {
      const bool is_pre_vote = message.kind == MessageKind::kPreVote;
      Message response = NewVoteResponse(
          is_pre_vote ? MessageKind::kPreVoteResponse : MessageKind::kVoteResponse, message.from);
      response.reject = true;
      SendDurable(std::move(response), false);
      return;
    }
    case MessageKind::kPreVoteResponse:
    case MessageKind::kVoteResponse:
    case MessageKind::kAppendResponse:
    case MessageKind::kHeartbeatResponse:
    case MessageKind::kReadIndex:
    case MessageKind::kReadIndexResponse:
    case MessageKind::kTimeoutNow:
    case MessageKind::kAnnouncement:
      return;
  }
}

void Raft::StepCurrentTerm(Message message) {
  switch (message.kind) {
    case MessageKind::kPreVote:
    case MessageKind::kVote:
      return HandleVoteRequest(message);
    case MessageKind::kPreVoteResponse:
    case MessageKind::kVoteResponse:
      return HandleVoteResponse(message);
    case MessageKind::kAppend:
      return HandleAppend(std::move(message));
    case MessageKind::kAppendResponse:
      return HandleAppendResponse(message);
    case MessageKind::kHeartbeat:
      return HandleHeartbeat(message);
    case MessageKind::kHeartbeatResponse:
      return HandleHeartbeatResponse(message);
    case MessageKind::kReadIndex:
      return HandleReadIndex(message);
    case MessageKind::kReadIndexResponse:
      return HandleReadIndexResponse(message);
    case MessageKind::kTimeoutNow:
      return HandleTimeoutNow(message);
    case MessageKind::kAnnouncement:
      return HandleAnnouncement(message);
  }
}

void Raft::Tick() {
  ++tick_;
  ++election_elapsed_;
  ++heartbeat_elapsed_;
  RepeatForwardedReads();
  if (role_ == Role::kLeader) {
    TickLeader();
  } else {
    TickFollower();
  }
}

uint64_t Raft::AppendEntry(EntryKind kind, SharedBytes data) {
  if (role_ != Role::kLeader || transferee_ != 0) return 0;
  // The first entry of a takeover changes nothing in Raft, because its voters are already in effect.
  if (kind == EntryKind::kConfiguration && log_.last_index() >= term_start_index_) {
    // Dissertation 4.1 and the correction of 2015 (raft-dev, "bug in single-server membership
    // changes"): no change before an entry of this term is committed.
    if (!committed_in_term()) return 0;
    if (log_.applied_index() < pending_configuration_index_) return 0;
  }
  Entry entry;
  entry.index = log_.last_index() + 1;
  entry.term = term_;
  entry.kind = kind;
  entry.crc32c = kw_crc32c(0, data.data(), data.size());
  entry.data = std::move(data);
  const uint64_t index = entry.index;
  if (kind == EntryKind::kConfiguration) pending_configuration_index_ = index;
  log_.Append(std::move(entry));
  send_pending_ = true;
  return index;
}

// ---- output ----

Message Raft::NewMessage(MessageKind kind, NodeId to) const {
  Message message;
  message.kind = kind;
  message.from = options_.id;
  message.to = to;
  message.term = term_;
  return message;
}

bool Raft::HardStateChanged() const { return term_ != issued_.term || vote_ != issued_.vote; }

// The commit index is saved along with other things, and may be behind after a restart: the next leader tells.
// But after a change of the members, who could tell may be gone: see applicable_index().
bool Raft::CommitIsToBeSaved() const {
  return saved_commit_.index < std::max(saved_commit_.wanted, log_.UnappliedConfiguration());
}

bool Raft::SaveCommit(uint64_t index) {
  KW_CHECK(index <= log_.commit_index());
  saved_commit_.wanted = index;
  return saved_commit_.index >= index && saved_commit_.seq <= durable_seq_;
}

uint64_t Raft::settled_index() const {
  if (role_ != Role::kLeader) return settled_index_;
  return removals_settled() ? log_.applied_index() : 0;
}

uint64_t Raft::applicable_index() const {
  const uint64_t configuration = log_.UnappliedConfiguration();
  const bool is_saved = saved_commit_.index >= configuration && saved_commit_.seq <= durable_seq_;
  return configuration == 0 || is_saved ? log_.commit_index() : configuration - 1;
}

void Raft::SendDurable(Message message, bool with_entries) {
  uint64_t seq = hard_state_seq_;
  if (with_entries && log_.durable_index() < log_.last_index()) seq = issued_seq_;
  if (HardStateChanged() || (with_entries && log_.HasUnstable())) seq = issued_seq_ + 1;
  if (seq <= durable_seq_) return Send(std::move(message));
  // An earlier message may wait for a later append than this one does: keep the order.
  if (!held_.empty()) seq = std::max(seq, held_.back().seq);
  held_.push_back({seq, std::move(message)});
}

void Raft::OnDurable(uint64_t append_seq) {
  KW_CHECK(append_seq <= issued_seq_);
  if (append_seq <= durable_seq_) return;
  durable_seq_ = append_seq;
  log_.OnDurable(append_seq);
  CheckPromise();
  if (own_vote_pending_ && own_vote_seq_ != 0 && own_vote_seq_ <= durable_seq_) {
    KW_CHECK(role_ == Role::kCandidate && vote_ == options_.id);
    own_vote_pending_ = false;
    votes_.Record(options_.id, true);
    CheckVotes();
  }
  role_ == Role::kLeader ? MaybeCommit() : CommitAnnounced();
}

void Raft::OnApplied(uint64_t index) {
  if (index <= log_.applied_index()) return;
  log_.ApplyTo(index);
  const uint64_t needed = needed_index();
  log_.EvictBefore(needed != 0 ? needed : index + 1);
  if (takeover_.has_value() && applied_epoch() >= takeover_->epoch) EndTakeover();
  // The leader need not wait for its next heartbeat.
  if (has_told_full_ && role_ == Role::kFollower && leader_ != 0 && !IsFull()) {
    has_told_full_ = false;
    SendDurable(NewMessage(MessageKind::kHeartbeatResponse, leader_), false);
  }
  // A change of the members that it has learned of meanwhile may have ended the election.
  if (role_ == Role::kPreCandidate || role_ == Role::kCandidate) CheckVotes();
}

bool Raft::HasOutput() const { return send_pending_ || log_.HasUnstable() || HasUrgentOutput(); }

Output Raft::TakeOutput() {
  Output output;
  if (CanStartReadRound()) StartReadRound();
  if (send_pending_) SendAppends();
  SendAnnouncements();
  if (HardStateChanged() || CommitIsToBeSaved() || log_.HasUnstable()) {
    Append& append = output.append.emplace();
    append.seq = ++issued_seq_;
    append.entries = log_.TakeUnstable(append.seq);
    const HardState now{term_, vote_, log_.commit_index()};
    if (HardStateChanged()) {
      hard_state_seq_ = append.seq;
      if (own_vote_pending_) own_vote_seq_ = append.seq;
    }
    if (CommitIsToBeSaved()) {
      saved_commit_.index = now.commit;
      saved_commit_.seq = append.seq;
    }
    if (now != issued_) append.hard_state = now;
    issued_ = now;
  }
  if (acknowledge_pending_) {
    acknowledge_pending_ = false;
    Message response = NewMessage(MessageKind::kAppendResponse, leader_);
    response.index = acknowledge_index_;
    response.is_full = has_told_full_ = IsFull();
    SendDurable(std::move(response), acknowledge_index_ > log_.durable_index());
  }
  if (reads_not_forwarded_ > 0) ForwardReads();
  output.messages = std::exchange(messages_, {});
  while (ReleaseReady()) {
    output.messages.push_back(std::move(held_.front().message));
    held_.pop_front();
  }
  output.reads = std::exchange(reads_, {});
  output.log_reads = std::exchange(log_reads_, {});
  output.snapshots = std::exchange(snapshots_, {});
  return output;
}

}  // namespace keyway::raft
