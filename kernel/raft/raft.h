// SPDX-License-Identifier: Apache-2.0
//
// Raft as a pure state machine: no thread, clock, file or plugin. Inputs are calls, outputs are
// collected and taken with TakeOutput(). Owned by [core].
//
// Durability. An Append in the output is given to the log store; OnDurable(seq) says that it and all
// before it are on disk. Messages that promise something durable (votes, append responses) appear in
// the output only after that. The leader sends entries at once, in parallel to its own append, and
// counts itself only when they are durable.
//
// Membership. One change at a time (dissertation 4.1): a change takes effect when its entry is
// applied, by ApplyConfiguration(). A leader accepts a change only after it has committed an entry of
// its own term and no earlier change is unapplied; a node does not campaign while a committed change
// is unapplied.
//
// Shortcuts. A follower that forms a quorum with the leader reads and commits in one round trip. It may therefore know of a
// commit before the leader does. See docs/adr/0045.
//
// The methods are in raft.cc (roles, terms, output), raft_election.cc, raft_replication.cc, raft_membership.cc,
// raft_read.cc and raft_shortcuts.cc.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "kernel/raft/progress.h"
#include "kernel/raft/quorum.h"
#include "kernel/raft/raft_log.h"
#include "kernel/raft/types.h"

namespace keyway::raft {

enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

struct Options {
  NodeId id = 0;
  uint32_t election_ticks = 10;  // Minimum; randomised up to twice this.
  uint32_t heartbeat_ticks = 1;
  uint64_t random_seed = 1;  // Best another one at each start.
  // 0: the limit of base/limits.h.
  size_t append_bytes_max = 0;    // Of entries in one message; one entry always fits.
  size_t inflight_bytes_max = 0;  // To one follower.
  size_t inflight_messages_max = 0;
  size_t held_bytes_max = SIZE_MAX;  // Of entries not applied yet: a follower takes no more meanwhile.
  size_t cache_bytes = 0;            // Durable and applied entries kept in memory beyond need; 0: none.
};

// What the log store had at start. `entries` are [first, last], all of them, in memory.
//
// base_index <= applied <= last. If a crash between the two has left the engine ahead of the log store
// (InstallSnapshot() and a reset that was not durable yet: the log does not have the entry (applied,
// its term)), core passes an empty log with `applied` and its term as base, and resets the log store.
struct InitialState {
  HardState hard_state;
  uint64_t base_index = 0;  // first - 1
  uint64_t base_term = 0;
  std::vector<Entry> entries;
  Configuration configuration;  // As of `applied`.
  uint64_t applied = 0;         // base_index <= applied.
  // The last entry that was durable before the log was damaged and what is left was kept; 0, 0 for none.
  // What this node acknowledged and voted by must not be forgotten: see Raft::IsBehindPromise().
  uint64_t promised_index = 0, promised_term = 0;
  // The terms of older entries that the log store has retained, up to base_index. The first run begins at the base of the
  // log store. Empty if there are no such entries.
  std::vector<TermRun> stored_terms;
};

// For the log store. Entries may begin below the last one given before: then the tail is replaced.
struct Append {
  uint64_t seq = 0;
  std::vector<Entry> entries;
  std::optional<HardState> hard_state;
};

// The entries that a read must see.
enum class ReadScope : uint8_t {
  kShown,      // Every entry that any member may have applied: see Raft::ShownIndex().
  kCommitted,  // Only those that the leader knows to be committed. Followers treat it as kShown.
};

// A quorum confirmed: reads with this context may be served once Raft::HasApplied() says so, on all that is applied then.
struct ReadState {
  uint64_t context = 0;
  uint64_t index = 0;
  bool failed = false;  // Leadership was lost or there is none: ask again later.
  uint64_t term = 0;    // Of the leader that chose the index.
};

// Entries [begin, end) are no longer in memory: read them from the log store, at most bytes_max, and
// give them to OnLogRead(), none if that failed. One at a time for each peer.
struct LogRead {
  NodeId peer = 0;
  uint64_t begin = 0, end = 0;
  size_t bytes_max = 0;
};

struct Output {
  std::vector<Message> messages;
  std::optional<Append> append;
  std::vector<ReadState> reads;
  std::vector<LogRead> log_reads;
  std::vector<NodeId> snapshots;  // Peers that need a snapshot; answer with OnSnapshotSent().
};

struct PeerProgress {
  NodeId id = 0;
  uint64_t match_index = 0;
  bool is_learner = false;
  bool recently_active = false;  // Heard of within the last one to two election timeouts, and not lost since.
  bool in_snapshot = false;
};

class Raft {
 public:
  Raft(const Options& options, InitialState state);
  Raft& operator=(const Raft&) = delete;

  // ---- inputs ----
  void Tick();
  // Messages of a node that is not in the configuration are stepped too (a new leader may be known to
  // others first); nonsense is dropped.
  void Step(Message message);
  // Leader only: appends an entry with this data. Returns its index, 0 if not leader or while
  // leadership is being handed over.
  uint64_t Propose(SharedBytes data) { return AppendEntry(EntryKind::kNormal, std::move(data)); }
  // Leader only: as Propose for a membership change. Returns 0 and sets nothing if not leader, an
  // earlier change is unapplied, or no entry of this term is committed yet.
  uint64_t ProposeConfiguration(SharedBytes data) {
    return AppendEntry(EntryKind::kConfiguration, std::move(data));
  }
  // Leader only: a client of `peer` waits for the last entry. If the two form a quorum, the peer commits that entry as soon
  // as both have it on disk, unless a voter lags. Every member must understand MessageKind::kAnnouncement.
  void AnnounceWhenDurable(NodeId peer);
  // Any role: answered by a ReadState with the context. A follower asks its leader; without one the
  // ReadState says failed. Contexts are unique to the caller and grow.
  void ReadIndex(uint64_t context, ReadScope scope = ReadScope::kShown);
  // Leader only: to a voter (dissertation 3.10). Given up after an election timeout, five for a slow disk.
  void TransferLeadership(NodeId to);
  void Campaign();  // Starts an election now (tests, TimeoutNow, a single voter at start).
  // Stands for election in a later `epoch`, with `voters` instead of the applied configuration. As leader, this node
  // begins its term with the configuration entry `data`. The takeover ends when an entry of the epoch is applied, when
  // another leader is heard, or with EndTakeover().
  void BeginTakeover(uint64_t epoch, std::vector<NodeId> voters, SharedBytes data);
  void EndTakeover();
  // Steps down, and never campaigns again. The caller must pass no more messages to this node.
  void Retire();
  // Treats the whole log of a retired node as committed, because any entry may have been acknowledged.
  void CommitAll() { log_.CommitTo(log_.last_index()); }
  // A connection to the peer was lost. If it is our leader: stand for election soon (PreVote still asks
  // a quorum that has not heard of a leader). As leader: probe the peer anew.
  void OnPeerDown(NodeId peer);
  // Nothing comes from the peer any more, not even an answer of the thread that has its connections: it is
  // frozen, or its host is gone. If it is our leader, and its heartbeats are missed too: stand for election now.
  void OnPeerSilent(NodeId peer);
  void OnDurable(uint64_t append_seq);
  void OnApplied(uint64_t index);
  void OnLogRead(NodeId peer, uint64_t begin, std::vector<Entry> entries);
  // As OnLogRead: what is on disk is damaged. The peer gets a snapshot, since all of that is applied.
  void OnLogDamaged(NodeId peer, uint64_t begin);
  // The peer has installed a snapshot up to `index`, or (0) the transfer failed.
  void OnSnapshotSent(NodeId peer, uint64_t index);
  // Effect of an applied configuration entry, or of an installed snapshot.
  void ApplyConfiguration(const Configuration& configuration);
  // A chunk of a snapshot came from the leader of `term`. Returns false if it is to be refused (old
  // term); else counts as a sign of life of the leader.
  bool OnSnapshotChunk(NodeId from, uint64_t term);
  // The state machine was replaced by a snapshot: the log becomes empty with this base, unless it has
  // the entry (index, term), which then stays with what follows. Returns whether the log was reset.
  // Needs index >= applied_index() and a role other than leader, and the snapshot must be durable.
  bool InstallSnapshot(uint64_t index, uint64_t term, const Configuration& configuration);
  // Entries up to `index` are in the engine and gone or going from the log store. Only what is applied
  // and durable here is dropped.
  void TruncatePrefix(uint64_t index);
  // While set, this node refuses appends with needs_snapshot and does not campaign.
  void SetNeedsSnapshot(bool needs_snapshot) { needs_snapshot_ = needs_snapshot; }
  bool needs_snapshot() const { return needs_snapshot_; }
  // Whether the durable log ends before the promised entry. Until a leader has sent what is missing, this
  // node votes as if it had its log still (Raft paper, 5.4.1, with the promised entry as the last one), and
  // does not campaign: its own vote would break that promise. So a majority that holds a committed entry
  // still meets every majority that elects.
  bool IsBehindPromise() const { return promised_term_ != 0; }
  // What the leader counts on, since this node acknowledged it, and the log does not have; 0: nothing. Votes may
  // be forgotten as well: it must not take part any more.
  uint64_t lost_index() const { return lost_.index; }
  uint64_t lost_term() const { return lost_.term; }  // Of that entry.
  // The index of a committed entry in place of which the leader has sent another one, or 0. A quorum has then lost that
  // entry, and this node must not take part any more.
  uint64_t conflict_index() const { return conflict_index_; }

  // ---- outputs ----
  bool HasOutput() const;
  // Whether there is output other than a leader's new entries and commit index, which may wait for a larger batch.
  bool HasUrgentOutput() const;
  Output TakeOutput();

  // ---- state ----
  NodeId id() const { return options_.id; }
  Role role() const { return role_; }
  uint64_t term() const { return term_; }
  uint64_t takeover_epoch() const { return takeover_.has_value() ? takeover_->epoch : 0; }
  uint64_t applied_epoch() const { return EpochOf(TermAt(applied_index()).value_or(0)); }
  bool IsTermDurable() const { return !IsPromising(); }
  NodeId leader() const { return leader_; }
  uint64_t commit_index() const { return log_.commit_index(); }
  // The commit index in the last append from a leader. It is ahead of this log while the node catches up.
  uint64_t leader_commit_index() const { return log_.leader_commit_index(); }
  uint64_t applied_index() const { return log_.applied_index(); }
  // Whether a read with this index of a leader of `term` may be served. That index may never be committed, but an entry
  // of a later term follows everything that was.
  bool HasApplied(uint64_t index, uint64_t term) const;
  // Leader: no member can have applied an entry beyond this index. Use it instead of commit_index() wherever the leader
  // must know of everything that a client may have seen.
  uint64_t ShownIndex() const { return ShownIndexAt(UINT64_MAX); }
  // Leader: whether ShownIndex() is beyond the commit index, and may stay there because a voter lags or is unreachable.
  bool IsShownIndexOverdue() const;
  // The term in which this member's requests confirm the leader, or 0 if the member has lost a part of its log.
  uint64_t confirmed_term() const;
  // Whether a request of `peer` with this confirmed_term() proves that no later leader existed when it was sent.
  bool IsConfirmedBy(NodeId peer, uint64_t term) const;
  // The kind of message that can neither commit nor send anything now, unless it is a rejection. The caller may keep such
  // messages until its next other event, which saves a wake-up.
  std::optional<MessageKind> FindDeferrableKind() const;
  // Entries up to here may be applied: the committed ones, but a configuration entry not before this node
  // will still know after a restart that it is committed. A member that it removes may leave for good as soon
  // as somebody has applied it; by the old configuration its vote could be needed to find that out.
  uint64_t applicable_index() const;
  // Returns whether this node will still know after a restart that the entry is committed. If not, the next output saves that.
  bool SaveCommit(uint64_t index);
  // Entries up to here are in the log store for good. A leader may commit beyond it, by the others'
  // copies: the engine must not be made durable beyond it, else a restart finds it ahead of the log.
  uint64_t durable_index() const { return log_.durable_index(); }
  uint64_t first_index() const { return log_.first_index(); }  // Of the log; last_index() + 1 when empty.
  uint64_t last_index() const { return log_.last_index(); }
  // Of entries that must stay in memory: not applied, or not durable.
  size_t held_bytes() const { return log_.held_bytes(); }
  // Term of an entry of [first_index() - 1, last_index()]; nullopt outside.
  std::optional<uint64_t> TermAt(uint64_t index) const { return log_.TermAt(index); }
  // An entry that is not applied yet. It is in memory.
  const Entry& EntryAt(uint64_t index) const { return log_.At(index); }
  const Configuration& configuration() const { return configuration_; }
  bool IsVoter() const { return IsVoter(options_.id); }
  bool transferring() const { return transferee_ != 0; }
  // Leader: an entry of this term is committed.
  bool committed_in_term() const {
    return role_ == Role::kLeader && log_.commit_index() >= term_start_index_;
  }
  // Leader: a majority of the voters knows for good who has been removed, since it has an entry that came after
  // the removal was committed. Until then the vote of a removed one may be needed.
  bool removals_settled() const {
    return role_ == Role::kLeader && log_.commit_index() > removed_since_index_;
  }
  // Removals by entries up to this index are settled, as far as this node knows. A follower hears it with the
  // heartbeats.
  uint64_t settled_index() const;
  // The first entry that some member may still need from the leader's log, or 0 if there is none. Followers learn it with
  // each append, so that the next leader has these entries too.
  uint64_t needed_index() const;
  // Leader: one per other member. Else empty.
  std::vector<PeerProgress> progress() const;

 private:
  friend class ExploredMember;  // The exhaustive test copies and compares states.
  Raft(const Raft&) = default;

  // A message that waits until the append `seq` is durable.
  struct Held {
    uint64_t seq;
    Message message;
  };
  // A read that waits for its round; round 0: not started. Of a remote member: `from` is not us.
  struct LeaderRead {
    uint64_t round;
    uint64_t index;
    uint64_t context;
    NodeId from;
    ReadScope scope = ReadScope::kShown;
  };
  // A read that was, or (round 0) will be, sent to the leader.
  struct ForwardedRead {
    uint64_t round;
    uint64_t context;
    uint64_t since_tick;
  };

  struct Takeover {
    uint64_t epoch;
    SharedBytes data;
    Configuration applied;  // It is in effect again when the takeover ends.
  };

  // ---- raft.cc: roles, terms, output ----
  uint64_t AppendEntry(EntryKind kind, SharedBytes data);
  bool IsVoter(NodeId id) const;
  bool IsPlausible(const Message& message) const;
  bool InLease() const;
  bool MayCampaign() const;
  void CheckPromise();
  bool MayVoteFor(uint64_t last_index, uint64_t last_term) const;
  void StepOldTerm(const Message& message);
  void StepCurrentTerm(Message message);
  // Follows `leader` (0: none known) in `term` >= term().
  void BecomeFollower(uint64_t term, NodeId leader);
  void SetLeader(NodeId leader);
  // For a message that only the leader of this term sends. Returns false if it is to be dropped.
  bool HearLeader(NodeId from);
  void ResetElectionTimer();
  uint64_t Random(uint64_t bound);
  Message NewMessage(MessageKind kind, NodeId to) const;
  void Send(Message message) { messages_.push_back(std::move(message)); }
  // Sends once the term, the vote and, `with_entries`, the log as they are now are durable.
  void SendDurable(Message message, bool with_entries);
  bool HardStateChanged() const;
  // The present term and vote are not durable yet.
  bool IsPromising() const { return HardStateChanged() || hard_state_seq_ > durable_seq_; }
  bool CommitIsToBeSaved() const;
  bool ReleaseReady() const { return !held_.empty() && held_.front().seq <= durable_seq_; }

  // ---- raft_election.cc ----
  uint64_t NextTerm() const { return std::max(term_ + 1, FirstTermOf(takeover_epoch())); }
  void BecomePreCandidate();
  void BecomeCandidate(bool forced);
  void BecomeLeader();
  void RequestVotes();
  void RequestVote(NodeId voter);
  Message NewVoteResponse(MessageKind kind, NodeId to) const;
  void CheckVotes();
  void ForgetLeader(bool at_once = false);
  void LeaveSilentLeader();
  bool MustStand() const;
  void TickLeader();
  void TickFollower();
  bool QuorumActive();
  bool SettleRivalry(const Message& message);
  void HandleVoteRequest(const Message& message);
  void HandleVoteResponse(const Message& message);
  void HandleTimeoutNow(const Message& message);

  // ---- raft_replication.cc ----
  Progress* FindPeer(NodeId id);
  bool IsFull(size_t more = 0) const;
  void HandleAppend(Message message);
  bool ConflictsWithCommitted(const Message& append);
  void Acknowledge(uint64_t index);
  void HandleHeartbeat(const Message& message);
  void HandleAppendResponse(const Message& message);
  void HandleAppendReject(Progress& peer, const Message& message);
  void HandleHeartbeatResponse(const Message& message);
  void MaybeCommit();
  void MaybeTimeoutNow(Progress& peer);
  void BroadcastHeartbeat();
  void SendAppends();
  void SendAppendsTo(Progress& peer);
  void SendProbe(Progress& peer);
  void SendAppend(Progress& peer, std::vector<Entry> entries);
  void RequestLogRead(Progress& peer);

  // ---- raft_membership.cc ----
  void UpdatePeers();

  // ---- raft_read.cc ----
  void HandleReadIndex(const Message& message);
  void HandleReadIndexResponse(const Message& message);
  bool CanStartReadRound() const;
  uint64_t ShownIndexAt(uint64_t round) const;
  void StartReadRound();
  void RecordReadRound(Progress& peer, const Message& response);
  void ConfirmReads();
  void ReleaseReads();
  void FinishLeaderRead(const LeaderRead& read, bool failed);
  void FailLeaderReads();
  void FailForwardedReads();
  void RepeatForwardedReads();
  void ForwardReads();

  // ---- raft_shortcuts.cc ----
  bool FormsQuorumWith(const Progress& peer) const;
  bool AreVotersAboutToStore(uint64_t index) const;
  uint64_t FindAnnouncement(const Progress& peer) const;
  bool HasAnnouncements() const;
  void SendAnnouncements();
  void HandleAnnouncement(const Message& message);
  void CommitAnnounced();

  Options options_;  // Constant after construction, with the defaults filled in.
  uint64_t random_state_;

  // Raft paper, figure 2.
  uint64_t term_;
  NodeId vote_;
  Role role_ = Role::kFollower;
  NodeId leader_ = 0;
  RaftLog log_;
  Configuration configuration_;
  bool needs_snapshot_ = false;
  uint64_t promised_index_ = 0, promised_term_ = 0;  // 0, 0: nothing is missing.
  struct {
    uint64_t index = 0, term = 0;
  } lost_;
  uint64_t conflict_index_ = 0;

  // Time, in ticks.
  uint64_t tick_ = 0;
  uint32_t election_elapsed_ = 0;  // Since the leader was heard; leader: since the quorum was checked.
  uint32_t election_timeout_ = 0;
  uint32_t heartbeat_elapsed_ = 0;
  bool leader_is_silent_ = false;
  uint32_t promise_ticks_ = 0;         // Spent on writing terms and votes since a leader was heard.
  uint32_t terms_without_leader_ = 0;  // The same.

  // Candidates.
  std::optional<Takeover> takeover_;
  VoteTally votes_;
  bool yielded_ = false;           // To a rival, since a leader was known.
  bool forced_ = false;            // This election is a leadership transfer.
  bool own_vote_pending_ = false;  // Our vote for ourselves is not durable yet, ...
  uint64_t own_vote_seq_ = 0;      // ... it is with this append. 0: not handed out yet.

  // Leader.
  std::vector<Progress> peers_;               // By id.
  uint64_t term_start_index_ = 0;             // Of the empty entry of our term.
  uint64_t pending_configuration_index_ = 0;  // No other change before this one is applied.
  uint64_t removed_since_index_ = 0;  // The last entry when the last removal or demotion was applied here.
  uint64_t settled_index_ = 0;        // Follower: removals up to it are settled, as leaders said.
  NodeId transferee_ = 0;
  uint32_t transfer_elapsed_ = 0;
  bool send_pending_ = false;  // Some peer may be sent something.

  // Follower: the acknowledgement that the next output carries.
  bool acknowledge_pending_ = false;
  uint64_t acknowledge_index_ = 0;
  bool has_told_full_ = false;  // The leader sends nothing more until it is told otherwise.

  // Reads.
  std::deque<LeaderRead> leader_reads_;     // Rounds grow; those not started are at the end.
  std::deque<LeaderRead> confirmed_reads_;  // They wait for announced entries. Rounds grow.
  size_t reads_not_started_ = 0;
  uint64_t read_round_ = 0;
  uint64_t confirmed_round_ = 0;
  std::deque<ForwardedRead> forwarded_reads_;
  size_t reads_not_forwarded_ = 0;
  uint64_t forward_round_;  // Begins at random: answers to an earlier incarnation never match.

  // Durability and output.
  HardState issued_;           // What the last append with a hard state carried.
  uint64_t issued_seq_ = 0;    // Of the last append.
  struct {
    uint64_t index = 0, seq = 0;  // The append `seq` has saved this commit index.
    uint64_t wanted = 0;          // By SaveCommit().
  } saved_commit_;
  uint64_t hard_state_seq_ = 0;  // Of the append that carried the current term and vote.
  uint64_t durable_seq_ = 0;
  std::deque<Held> held_;  // seq never falls.
  std::vector<Message> messages_;
  std::vector<ReadState> reads_;
  std::vector<LogRead> log_reads_;
  std::vector<NodeId> snapshots_;
};

}  // namespace keyway::raft
