// SPDX-License-Identifier: Apache-2.0
//
// Leader election (Raft paper, 5.2 and 5.4.1), PreVote (dissertation 9.6), CheckQuorum (6.2), and
// the receiving side of leadership transfer (3.10).
//
// A candidate asks for votes only when its own vote is durable, and counts its own only then.
// Unanswered requests are sent again with every heartbeat interval.
//
// Disks may take longer for a vote than the election time-out: see MustStand().
#include <algorithm>
#include <tuple>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/raft/raft.h"

namespace keyway::raft {

void Raft::Campaign() {
  if (role_ == Role::kLeader || !MayCampaign()) return;
  BecomePreCandidate();
}

void Raft::BeginTakeover(uint64_t epoch, std::vector<NodeId> voters, SharedBytes data) {
  KW_CHECK(role_ != Role::kLeader && !takeover_.has_value());
  KW_CHECK(epoch > applied_epoch() && epoch >= EpochOf(term_));
  BecomeFollower(term_, 0);
  takeover_ = {epoch, std::move(data), std::exchange(configuration_, {std::move(voters), {}})};
  KW_CHECK(configuration_.IsSorted());
  Campaign();
}

void Raft::EndTakeover() {
  if (!takeover_.has_value()) return;
  // Votes that were counted among the site's members mean nothing in another configuration.
  if (role_ == Role::kPreCandidate || role_ == Role::kCandidate) BecomeFollower(term_, 0);
  const Configuration applied = std::move(takeover_->applied);
  takeover_.reset();
  ApplyConfiguration(applied);
  // The members of other sites were no peers during the takeover, and may need any entry.
  for (Progress& peer : peers_) {
    if (peer.match == 0 && peer.inherited_need == 0) peer.inherited_need = log_.first_index();
  }
}

void Raft::Retire() {
  BecomeFollower(term_, 0);
  EndTakeover();
  needs_snapshot_ = true;
}

void Raft::BecomePreCandidate() {
  KW_CHECK(role_ != Role::kLeader);
  BecomeFollower(term_, 0);
  role_ = Role::kPreCandidate;
  heartbeat_elapsed_ = 0;
  votes_.Record(options_.id, true);
  RequestVotes();
  CheckVotes();
}

void Raft::BecomeCandidate(bool forced) {
  KW_CHECK(role_ != Role::kLeader);
  BecomeFollower(NextTerm(), 0);
  vote_ = options_.id;
  role_ = Role::kCandidate;
  heartbeat_elapsed_ = 0;
  forced_ = forced;
  own_vote_pending_ = true;
  own_vote_seq_ = 0;
  RequestVotes();
}

void Raft::BecomeLeader() {
  KW_CHECK(role_ == Role::kCandidate);
  KW_CHECK(vote_ == options_.id);
  role_ = Role::kLeader;
  SetLeader(options_.id);
  terms_without_leader_ = promise_ticks_ = 0;
  election_elapsed_ = 0;
  heartbeat_elapsed_ = 0;
  transferee_ = 0;
  peers_.clear();
  UpdatePeers();
  for (Progress& peer : peers_) {
    peer.recently_active = peer.was_active = false;
    if (log_.needed_index() != 0) peer.inherited_need = std::max(log_.needed_index(), log_.first_index());
  }
  // Whether an unapplied change is among the entries up to here is not worth a search.
  pending_configuration_index_ = log_.last_index();
  removed_since_index_ = log_.last_index();
  term_start_index_ = log_.last_index() + 1;
  const uint64_t index = takeover_.has_value() ? ProposeConfiguration(takeover_->data) : Propose(SharedBytes());
  KW_CHECK(index == term_start_index_);
}

// Asks the voters that have not answered yet; before a term begins, the learners as well: their answers do not
// count, but one of them may be the only one who knows what is committed.
void Raft::RequestVotes() {
  const bool is_pre_vote = role_ == Role::kPreCandidate;
  std::vector<NodeId> asked = configuration_.voters;
  if (is_pre_vote) asked.insert(asked.end(), configuration_.learners.begin(), configuration_.learners.end());
  for (NodeId voter : asked) {
    if (voter != options_.id && !votes_.Answered(voter)) RequestVote(voter);
  }
}

void Raft::RequestVote(NodeId voter) {
  const bool is_pre_vote = role_ == Role::kPreCandidate;
  Message request = NewMessage(is_pre_vote ? MessageKind::kPreVote : MessageKind::kVote, voter);
  request.index = log_.last_index();
  request.log_term = log_.last_term();
  if (is_pre_vote) {
    request.term = NextTerm();
    Send(std::move(request));
  } else {
    request.forced = forced_;
    SendDurable(std::move(request), true);
  }
}

// Tells what is committed as well: see HandleVoteResponse().
Message Raft::NewVoteResponse(MessageKind kind, NodeId to) const {
  Message response = NewMessage(kind, to);
  response.commit = log_.commit_index();
  response.log_term = *log_.TermAt(response.commit);
  return response;
}

void Raft::CheckVotes() {
  // By the members that a committed change leaves: OnApplied() looks again.
  if (log_.UnappliedConfiguration() != 0) return;
  switch (votes_.Result(configuration_.voters)) {
    case VoteResult::kPending:
      return;
    case VoteResult::kLost:
      return BecomeFollower(term_, 0);
    case VoteResult::kWon:
      if (role_ == Role::kPreCandidate) return BecomeCandidate(false);
      if (!own_vote_pending_) BecomeLeader();
      return;
  }
}

// Two nodes that lost their leader at the same moment would split the votes. Of two with equal logs the
// one with the higher id goes first: while its own request is fresh it lets the other ask again, and
// the other gives up its own request, once until a leader is known, and stands back for a short time.
// Both are bounded, so that a node without a quorum delays one with a quorum but never stops it.
// Returns whether to answer.
bool Raft::SettleRivalry(const Message& message) {
  if (role_ != Role::kPreCandidate) return true;
  if (message.index != log_.last_index() || message.log_term != log_.last_term()) return true;
  if (message.from < options_.id) return election_elapsed_ >= options_.heartbeat_ticks;
  if (yielded_) return true;
  yielded_ = true;
  BecomeFollower(term_, 0);
  election_timeout_ = 2 * options_.heartbeat_ticks + 1;
  return true;
}

void Raft::HandleVoteRequest(const Message& message) {
  const bool is_pre_vote = message.kind == MessageKind::kPreVote;
  // A PreVote for a later term binds nobody. Else: one vote for each term, and none beside a leader.
  const bool is_free =
      (is_pre_vote && message.term > term_) || vote_ == message.from || (vote_ == 0 && leader_ == 0);
  const bool is_up_to_date = MayVoteFor(message.index, message.log_term);
  const bool grant = is_free && is_up_to_date;
  // A rival may still have had the leader when it was asked. Only the one that goes first asks again, or it had no end.
  if (is_pre_vote && role_ == Role::kPreCandidate && !votes_.Answered(message.from) &&
      std::tuple(message.log_term, message.index, message.from) <
          std::tuple(log_.last_term(), log_.last_index(), options_.id)) {
    RequestVote(message.from);
  }
  if (is_pre_vote && grant && !SettleRivalry(message)) return;
  Message response =
      NewVoteResponse(is_pre_vote ? MessageKind::kPreVoteResponse : MessageKind::kVoteResponse, message.from);
  response.reject = !grant;
  if (is_pre_vote) {
    if (grant) {
      response.term = message.term;
      return Send(std::move(response));
    }
    return SendDurable(std::move(response), false);
  }
  // A vote that is asked for again is no new one: a candidate that only some hear would keep them from standing.
  if (grant && vote_ != message.from) {
    vote_ = message.from;
    ResetElectionTimer();
  }
  SendDurable(std::move(response), false);
}

// Whoever says so: what is committed stays committed, and an entry of the same index and term is the same one
// (5.3). Without a leader nobody else tells it. After a change of the members it may be all that is missing: who
// does not know that the change is committed needs votes of the members before, and one that was removed
// refuses if its log is longer.
void Raft::HandleVoteResponse(const Message& message) {
  const bool is_known = log_.Matches(message.commit, message.log_term) && role_ != Role::kLeader;
  if (is_known) log_.CommitTo(message.commit);
  const bool is_pre_vote = message.kind == MessageKind::kPreVoteResponse;
  if (role_ != (is_pre_vote ? Role::kPreCandidate : Role::kCandidate)) return;
  // A granted PreVote carries the term it was asked for, everything else the term we are in.
  const uint64_t term = is_pre_vote && !message.reject ? NextTerm() : term_;
  if (message.term != term || !IsVoter(message.from)) return;
  votes_.Record(message.from, !message.reject);
  CheckVotes();
}

// The leader wants us to take over (dissertation 3.10): no PreVote, and voters ignore their lease.
void Raft::HandleTimeoutNow(const Message& message) {
  if (!HearLeader(message.from) || !MayCampaign()) return;
  BecomeCandidate(true);
}

void Raft::OnPeerDown(NodeId peer) {
  if (role_ == Role::kLeader) {
    Progress* progress = FindPeer(peer);
    if (progress == nullptr) return;
    progress->is_lost = true;
    if (progress->state == ProgressState::kSnapshot) return;
    // Whether it has all that was sent: if not, its refusal says from where on.
    const uint64_t next = progress->next;
    progress->BecomeProbe();
    progress->next = next;
    progress->paused = true;  // Until it answers a heartbeat.
    return;
  }
  // Two rivals settle who goes first (SettleRivalry()); more of them could split the votes.
  // A transport closes a silent connection after a fixed time, which must not shorten the limit for a silent leader.
  if (peer != 0 && peer == leader_ && (!leader_is_silent_ || election_elapsed_ >= options_.election_ticks / 4)) {
    ForgetLeader(configuration_.voters.size() <= 3);
  }
}

void Raft::OnPeerSilent(NodeId peer) {
  if (Progress* progress = FindPeer(peer); progress != nullptr) progress->is_lost = true;
  if (role_ != Role::kFollower || peer == 0 || peer != leader_) return;
  leader_is_silent_ = true;
  LeaveSilentLeader();
}

// An operator whose machines pause raises the election timeout, so the limit is a quarter of it.
void Raft::LeaveSilentLeader() {
  const uint32_t limit = std::max(2 * options_.heartbeat_ticks, options_.election_ticks / 4);
  if (leader_is_silent_ && election_elapsed_ >= limit) ForgetLeader(true);
}

// Ends the lease and stands for election: at once, or after a short random delay, since others notice the same at
// the same moment.
void Raft::ForgetLeader(bool at_once) {
  SetLeader(0);
  acknowledge_pending_ = false;
  const uint32_t delay = at_once ? 0 : static_cast<uint32_t>(Random(uint64_t{options_.heartbeat_ticks} + 2));
  if (delay == 0 && MayCampaign()) return BecomePreCandidate();
  election_timeout_ = election_elapsed_ + std::max<uint32_t>(delay, 1);
}

// Who stands for election anew makes the others write anew: if votes take longer than the time-out, there would
// never be a leader. So the time-out does not end while this node writes its own promise, and then leaves the
// others' disks twice that time, for what they were at and for the vote. A candidate that nobody has refused
// waits as long as it takes: only votes that are split need another term. For those whose own disk is fast, the
// time-out grows with each term that had no leader. So does the most that a disk's slowness adds to it: one that
// has hung for minutes may be fast again.
bool Raft::MustStand() const {
  if (IsPromising()) return false;
  if (role_ == Role::kCandidate && !votes_.HasRefusal()) return false;
  const uint32_t doublings = std::min<uint32_t>(terms_without_leader_, 5);
  const uint32_t grown = doublings < 2 ? 0 : options_.election_ticks << (doublings - 2);
  const uint32_t promise = std::min(3 * promise_ticks_, options_.election_ticks << (2 + doublings));
  return election_elapsed_ >= election_timeout_ + grown + promise;
}

void Raft::TickFollower() {
  LeaveSilentLeader();
  if (IsPromising()) ++promise_ticks_;
  if (MustStand()) {
    if (MayCampaign()) return BecomePreCandidate();
    if (role_ != Role::kFollower) return BecomeFollower(term_, 0);
    SetLeader(0);
    acknowledge_pending_ = false;
    return ResetElectionTimer();
  }
  if (role_ == Role::kFollower || heartbeat_elapsed_ < options_.heartbeat_ticks) return;
  heartbeat_elapsed_ = 0;
  if (role_ == Role::kCandidate && own_vote_pending_) return;  // The first requests still wait.
  RequestVotes();
}

void Raft::TickLeader() {
  if (election_elapsed_ >= options_.election_ticks) {
    election_elapsed_ = 0;
    if (!QuorumActive()) return BecomeFollower(term_, 0);
  }
  if (const Progress* const to = FindPeer(transferee_);
      to == nullptr || ++transfer_elapsed_ >= to->transfer_ticks_max) {
    transferee_ = 0;
  }
  for (Progress& peer : peers_)
    peer.TrackLag(log_.last_index(), std::max<uint32_t>(options_.election_ticks / 2, 2));
  // So that the removal is settled: see Raft::removals_settled().
  if (log_.last_index() == removed_since_index_) Propose(SharedBytes());
  if (heartbeat_elapsed_ >= options_.heartbeat_ticks) {
    heartbeat_elapsed_ = 0;
    BroadcastHeartbeat();
  }
}

// Whether a majority was heard since the last check (CheckQuorum, dissertation 6.2).
bool Raft::QuorumActive() {
  size_t active = IsVoter() ? 1 : 0;
  for (Progress& peer : peers_) {
    if (peer.recently_active && !peer.is_learner) ++active;
    peer.was_active = std::exchange(peer.recently_active, false);
  }
  return active >= QuorumSize(configuration_.voters.size());
}

}  // namespace keyway::raft
