// SPDX-License-Identifier: Apache-2.0
//
// A configuration entry has two bytes: the StepKind that proposed it, and the member or the takeover's fork index.
#include "kernel/raft/testing/explored_member.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::raft {
namespace {

SharedBytes EncodeChange(StepKind kind, uint64_t argument) {
  KW_CHECK(argument <= UINT8_MAX);
  return SharedBytes::Copy(std::string{static_cast<char>(kind), static_cast<char>(argument)});
}

uint64_t DecodeArgument(const SharedBytes& change) { return static_cast<uint8_t>(change.view()[1]); }

MemberSet ToMemberSet(const std::vector<NodeId>& ids) {
  MemberSet set;
  for (const NodeId id : ids) set.set(id);
  return set;
}

// The membership that results from a prefix of the log.
struct ReplayedMembers {
  explicit ReplayedMembers(const Configuration& first)
      : voters(ToMemberSet(first.voters)), learners(ToMemberSet(first.learners)) {}

  // As in the product, the last voter stays, and a removed ID never returns.
  bool Allows(StepKind kind, NodeId id) const {
    if (removed[id] || (voters[id] && voters.count() == 1)) return false;
    if (kind == StepKind::kRemove) return voters[id] || learners[id];
    return !(kind == StepKind::kMakeVoter ? voters : learners)[id];
  }

  void Apply(const Entry& entry) {
    if (entry.kind != EntryKind::kConfiguration) return;
    const auto kind = static_cast<StepKind>(entry.data.view()[0]);
    const uint64_t argument = DecodeArgument(entry.data);
    if (kind == StepKind::kTakeover) {
      if (fork_index != 0) return;  // An earlier leader of the epoch has completed the failover.
      removed = std::exchange(voters, std::exchange(learners, {}));
      fork_index = argument;
    } else if (Allows(kind, argument)) {
      voters[argument] = kind == StepKind::kMakeVoter;
      learners[argument] = kind == StepKind::kMakeLearner;
      removed[argument] = kind == StepKind::kRemove;
    }
  }

  Configuration ToConfiguration() const {
    Configuration configuration;
    for (NodeId id = 1; id <= kExploredMembersMax; ++id) {
      if (voters[id]) configuration.voters.push_back(id);
      if (learners[id]) configuration.learners.push_back(id);
    }
    return configuration;
  }

  MemberSet voters, learners, removed;
  uint64_t fork_index = 0;
};

ReplayedMembers ReplayLog(const ExploredCluster& cluster, const Raft& raft, uint64_t last_index) {
  ReplayedMembers members(cluster.first);
  for (uint64_t index = 1; index <= last_index; ++index) members.Apply(raft.EntryAt(index));
  return members;
}

// `entry_at` returns the entry with an index.
void SummarizeLog(const ExploredCluster& cluster, uint64_t last_index, uint64_t commit_index,
                  const auto& entry_at, LogSummary* log) {
  ReplayedMembers members(cluster.first);
  log->terms.resize(last_index + 1);
  for (uint64_t index = 1; index <= last_index; ++index) {
    const Entry& entry = entry_at(index);
    log->terms[index] = entry.term;
    if (index <= commit_index) members.Apply(entry);
  }
  const bool may_take_over = cluster.has_standby_site && members.fork_index == 0;
  log->voters = may_take_over ? members.learners : members.voters;
}

bool IsListed(const std::vector<NodeId>& ids, NodeId id) { return std::ranges::find(ids, id) != ids.end(); }

uint64_t FindCommittedEpoch(const Raft& raft) { return EpochOf(*raft.TermAt(raft.commit_index())); }

uint64_t FindEndOfOldEpoch(const Raft& raft) {
  uint64_t index = raft.last_index();
  while (EpochOf(*raft.TermAt(index)) != 0) --index;
  return index;
}

// Models Fence::IsHeard(): a member follows a failover only if that keeps all of the member's log.
bool PassesFence(const ExploredCluster& cluster, const Raft& raft, const ExploredMessage& received) {
  const MessageKind kind = received.message.kind;
  const uint64_t epoch = EpochOf(received.message.term);
  const uint64_t own_epoch = EpochOf(raft.term());
  if (epoch < own_epoch) return false;
  const bool is_from_leader =
      kind == MessageKind::kAppend || kind == MessageKind::kHeartbeat || kind == MessageKind::kAnnouncement;
  const bool has_entered = epoch == own_epoch || epoch == raft.takeover_epoch();
  if (has_entered && (!is_from_leader || epoch == FindCommittedEpoch(raft))) return true;
  const bool is_request = is_from_leader || kind == MessageKind::kPreVote || kind == MessageKind::kVote;
  return is_request && received.fork_index != 0 && !IsListed(cluster.first.voters, raft.id()) &&
         FindEndOfOldEpoch(raft) <= received.fork_index;
}

}  // namespace

ExploredMember::ExploredMember(NodeId id, const ExploredCluster* cluster) : id_(id), cluster_(cluster) {
  KW_CHECK(id <= cluster->size() && cluster->size() <= kExploredMembersMax);
  KW_CHECK(!cluster->has_standby_site || cluster->first.voters == std::vector<NodeId>{1});
  disk_.configuration = cluster->first;
  Start();
}

ExploredMember::ExploredMember(const ExploredMember& other)
    : id_(other.id_),
      cluster_(other.cluster_),
      disk_(other.disk_),
      writes_(other.writes_),
      start_count_(other.start_count_),
      is_holding_output_(other.is_holding_output_),
      raft_(new Raft(*other.raft_)) {}

// The cache keeps the whole log in memory.
void ExploredMember::Start() {
  writes_.clear();
  is_holding_output_ = false;
  const Options options = {.id = id_,
                           .random_seed = ++start_count_,
                           .append_bytes_max = cluster_->splits_appends ? 1U : 0U,
                           .cache_bytes = 1 << 20};
  raft_ = std::make_unique<Raft>(options, disk_);
}

bool ExploredMember::TakeStep(const ExploredStep& step, StepOutput* output) {
  const bool is_old_site = cluster_->has_standby_site && id_ == 1 && raft_->term() != 0;
  const bool replicates = step.kind == StepKind::kWrite || step.kind == StepKind::kHeartbeats;
  if (is_old_site && IsEvent(step.kind) && !replicates) return false;
  if (!(NeedsLeader(step.kind) ? FeedLeader(step) : Feed(step))) return false;
  do {
    while (!IsListed(cluster_->late_appliers, id_) && can_apply() &&
           raft_->EntryAt(raft_->applied_index() + 1).kind == EntryKind::kNormal) {
      ApplyEntry();
    }
    if (is_holding_output_) break;
    CollectOutput(output);
  } while (IsListed(cluster_->instant_disks, id_) && FinishWrite());
  raft_->random_state_ = 0;  // It only chooses timeouts.
  return true;
}

bool ExploredMember::FeedLeader(const ExploredStep& step) {
  Raft& raft = *raft_;
  if (raft.role() != Role::kLeader) return false;
  const NodeId member = step.argument;
  switch (step.kind) {
    case StepKind::kWrite:
      if (raft.Propose(SharedBytes()) == 0) return false;
      if (member == id_) return true;
      for (const Progress& peer : raft.peers_) raft.AnnounceWhenDurable(peer.id);
      return true;
    case StepKind::kMakeVoter:
    case StepKind::kMakeLearner:
    case StepKind::kRemove:
      return ReplayLog(*cluster_, raft, raft.applied_index()).Allows(step.kind, member) &&
             raft.ProposeConfiguration(EncodeChange(step.kind, member)) != 0;
    case StepKind::kTransfer:
      if (member == id_ || !raft.IsVoter(member)) return false;
      raft.TransferLeadership(member);
      return true;
    case StepKind::kLosePeer:
      if (raft.FindPeer(member) == nullptr) return false;
      raft.OnPeerDown(member);
      return true;
    case StepKind::kHeartbeats:
      raft.BroadcastHeartbeat();
      return true;
    case StepKind::kStepDown:
      raft.BecomeFollower(raft.term(), 0);
      return true;
    default:
      KW_UNREACHABLE();
  }
}

bool ExploredMember::Feed(const ExploredStep& step) {
  const bool is_leader = raft_->role() == Role::kLeader;
  switch (step.kind) {
    case StepKind::kRead:
      if (raft_->leader() == 0) return false;
      raft_->ReadIndex(step.argument);
      return true;
    case StepKind::kElection:
    case StepKind::kTimeout:
      if (is_leader || !raft_->MayCampaign()) return false;
      step.kind == StepKind::kElection ? raft_->BecomeCandidate(/*forced=*/true) : raft_->Campaign();
      return true;
    case StepKind::kLoseLeader:
      if (is_leader || raft_->leader() == 0) return false;
      raft_->OnPeerDown(raft_->leader());
      return true;
    case StepKind::kCrash:
      Start();
      return true;
    case StepKind::kDamage:
      return DamageLog();
    case StepKind::kCheckpoint:
      return WriteCheckpoint();
    case StepKind::kHoldOutput:
      return !std::exchange(is_holding_output_, true);
    case StepKind::kTakeover:
      return BeginTakeover();
    case StepKind::kCancelTakeover:
      if (is_leader || raft_->takeover_epoch() == 0) return false;
      raft_->EndTakeover();
      return true;
    case StepKind::kTick:
      raft_->Tick();
      return true;
    case StepKind::kReceive:
      Receive(*step.received);
      return true;
    case StepKind::kFinishWrite:
      return FinishWrite();
    case StepKind::kApply:
      return ApplyEntry();
    case StepKind::kTakeOutput:
      return std::exchange(is_holding_output_, false);
    default:
      KW_UNREACHABLE();
  }
}

void ExploredMember::CollectOutput(StepOutput* output) {
  Output taken = raft_->TakeOutput();
  KW_CHECK(!raft_->HasOutput() && taken.log_reads.empty() && taken.snapshots.empty());
  if (taken.append.has_value()) writes_.push_back(*std::move(taken.append));
  output->reads.insert(output->reads.end(), taken.reads.begin(), taken.reads.end());
  uint64_t fork_index = 0;
  if (raft_->takeover_.has_value()) {
    fork_index = DecodeArgument(raft_->takeover_->data);
  } else if (cluster_->has_standby_site) {
    fork_index = ReplayLog(*cluster_, *raft_, raft_->applied_index()).fork_index;
  }
  for (Message& message : taken.messages) output->messages.push_back({std::move(message), fork_index});
}

void ExploredMember::Receive(const ExploredMessage& received) {
  if (!PassesFence(*cluster_, *raft_, received)) return;
  // The leader's lease has always expired, because a request that the lease blocks equals a lost one.
  if (received.message.kind == MessageKind::kPreVote || received.message.kind == MessageKind::kVote) {
    raft_->election_elapsed_ = std::max(raft_->election_elapsed_, raft_->options_.election_ticks);
  }
  raft_->Step(received.message);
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

bool ExploredMember::ApplyEntry() {
  if (!can_apply()) return false;
  const uint64_t index = raft_->applied_index() + 1;
  if (raft_->EntryAt(index).kind == EntryKind::kConfiguration) {
    raft_->ApplyConfiguration(ReplayLog(*cluster_, *raft_, index).ToConfiguration());
  }
  raft_->OnApplied(index);
  return true;
}

// Models LogRecovery::Salvage().
bool ExploredMember::DamageLog() {
  if (disk_.entries.size() == disk_.applied) return false;
  const Entry& last = disk_.entries.back();
  if (TermAndIndex(last.term, last.index) > TermAndIndex(disk_.promised_term, disk_.promised_index)) {
    disk_.promised_term = last.term;
    disk_.promised_index = last.index;
  }
  disk_.entries.resize(disk_.applied);
  Start();
  return true;
}

// Models the Checkpointer, which never writes the store beyond the durable log.
bool ExploredMember::WriteCheckpoint() {
  const uint64_t applied = raft_->applied_index();
  if (applied == disk_.applied || applied > raft_->durable_index()) return false;
  disk_.applied = applied;
  disk_.configuration = ReplayLog(*cluster_, *raft_, applied).ToConfiguration();
  if (!raft_->IsBehindPromise()) disk_.promised_index = disk_.promised_term = 0;
  return true;
}

// Models FailoverRequests::Promote().
bool ExploredMember::BeginTakeover() {
  const std::vector<NodeId>& site = cluster_->first.learners;
  if (!cluster_->has_standby_site || !IsListed(site, id_) || raft_->takeover_epoch() != 0) return false;
  if (raft_->applied_index() == 0 || raft_->IsBehindPromise() || FindCommittedEpoch(*raft_) != 0)
    return false;
  raft_->BeginTakeover(kExploredEpoch, site, EncodeChange(StepKind::kTakeover, FindEndOfOldEpoch(*raft_)));
  return true;
}

MemberSummary ExploredMember::Summarize() const {
  const Raft& raft = *raft_;
  MemberSummary summary = {.id = id_,
                           .start_count = start_count_,
                           .term = raft.term(),
                           .confirmed_term = raft.confirmed_term(),
                           .commit_index = raft.commit_index(),
                           .applied_index = raft.applied_index(),
                           .is_leader = raft.role() == Role::kLeader,
                           .is_fenced = raft.lost_index() != 0 || raft.conflict_index() != 0};
  if (raft.committed_in_term()) summary.shown_index = raft.ShownIndex();
  for (const Progress& peer : raft.peers_) {
    summary.confirmers[peer.id] = raft.IsConfirmedBy(peer.id, raft.term());
    summary.confirmers_in_other_term[peer.id] = raft.IsConfirmedBy(peer.id, raft.term() + 1);
  }
  const auto in_memory = [&raft](uint64_t index) -> const Entry& { return raft.EntryAt(index); };
  SummarizeLog(*cluster_, raft.last_index(), raft.commit_index(), in_memory, &summary.memory);
  summary.memory.promise = {raft.promised_term_, raft.promised_index_};
  const auto on_disk = [this](uint64_t index) -> const Entry& { return disk_.entries[index - 1]; };
  const uint64_t stored_commit = std::max(disk_.applied, disk_.hard_state.commit);
  SummarizeLog(*cluster_, disk_.entries.size(), stored_commit, on_disk, &summary.disk);
  summary.disk.promise = {disk_.promised_term, disk_.promised_index};
  return summary;
}

}  // namespace keyway::raft
