// SPDX-License-Identifier: Apache-2.0
#include "kernel/raft/testing/explored_history.h"

#include <algorithm>

#include "kernel/base/check.h"
#include "kernel/raft/quorum.h"

namespace keyway::raft {
namespace {

// Returns whether the member `id` could win an election with `log`. Each voter may crash before it votes.
bool CanWinElection(NodeId id, const LogSummary& log, std::span<const MemberSummary* const> members) {
  if (!log.voters[id] || log.promise > log.end()) return false;
  const auto grants = [&log](const LogSummary& own) { return std::max(own.end(), own.promise) <= log.end(); };
  size_t votes = 0;
  for (const MemberSummary* voter : members) {
    if (log.voters[voter->id] && (grants(voter->memory) || grants(voter->disk))) ++votes;
  }
  return votes >= QuorumSize(log.voters.count());
}

}  // namespace

std::string_view DescribeViolation(Violation violation) {
  switch (violation) {
    case Violation::kNone:
      return "";
    case Violation::kTwoLeaders:
      return "a term has two leaders";
    case Violation::kConflictingCommits:
      return "two different entries are committed at one index";
    case Violation::kStaleRead:
      return "a read is stale";
    case Violation::kSelfFence:
      return "a member fences itself although no disk has lied";
    case Violation::kIncompleteLogCanWin:
      return "a member that lacks a committed entry could be elected";
    case Violation::kShownIndexBehind:
      return "a read would be stale: the leader's ShownIndex() misses an applied entry";
    case Violation::kOldLeaderConfirmed:
      return "IsConfirmedBy() holds although a later leader exists";
  }
  KW_UNREACHABLE();
}

Violation ExploredHistory::RecordStep(StepKind kind, const MemberSummary& member,
                                      std::span<const ReadState> reads, ExploredCoverage* coverage) {
  ++coverage->steps[static_cast<size_t>(kind)];
  if (kind == StepKind::kRead) read_floors_.push_back(shown_index_);
  // The model's disks never lie: a damaged log is reported as damaged.
  if (member.is_fenced) return Violation::kSelfFence;
  if (const Violation found = RecordLeader(member); found != Violation::kNone) return found;
  if (const Violation found = RecordCommits(member, coverage); found != Violation::kNone) return found;
  for (const ReadState& read : reads) {
    if (const Violation found = CheckRead(read, coverage); found != Violation::kNone) return found;
  }
  return Violation::kNone;
}

// A member that leads the same term again after a restart counts as a second leader, because it may reuse indexes.
Violation ExploredHistory::RecordLeader(const MemberSummary& member) {
  if (!member.is_leader) return Violation::kNone;
  const Leader leader = {member.term, member.id, member.start_count};
  const auto known = std::ranges::lower_bound(leaders_, Leader(member.term, 0, 0));
  if (known != leaders_.end() && std::get<0>(*known) == member.term) {
    return *known == leader ? Violation::kNone : Violation::kTwoLeaders;
  }
  leaders_.insert(known, leader);
  return Violation::kNone;
}

Violation ExploredHistory::RecordCommits(const MemberSummary& member, ExploredCoverage* coverage) {
  const auto& terms = member.memory.terms;
  if (terms[member.commit_index] < first_checked_term_) return Violation::kNone;
  for (uint64_t index = 1; index <= member.commit_index; ++index) {
    if (index == committed_terms_.size()) {
      committed_terms_.push_back(terms[index]);
      if (!member.is_leader) ++coverage->follower_commits;
      if (terms[index] > 1) ++coverage->later_commits;
      if (EpochOf(terms[index]) != 0) ++coverage->failover_commits;
    }
    if (committed_terms_[index] != terms[index]) return Violation::kConflictingCommits;
  }
  if (terms[member.applied_index] >= first_checked_term_) {
    shown_index_ = std::max(shown_index_, member.applied_index);
  }
  return Violation::kNone;
}

// Raft::HasApplied() releases a read at its index, or at the first entry of a later term.
Violation ExploredHistory::CheckRead(const ReadState& read, ExploredCoverage* coverage) const {
  if (read.failed || read.term < first_checked_term_) return Violation::kNone;
  ++coverage->confirmed_reads;
  const uint64_t floor = read_floors_.at(read.context - 1);
  return read.index < floor || read.term < committed_terms_[floor] ? Violation::kStaleRead : Violation::kNone;
}

Violation ExploredHistory::FindDanger(std::span<const MemberSummary* const> members) const {
  for (const MemberSummary* member : members) {
    for (const LogSummary* log : {&member->memory, &member->disk}) {
      if (!HasCommittedEntries(*log) && CanWinElection(member->id, *log, members)) {
        return Violation::kIncompleteLogCanWin;
      }
    }
    if (const Violation found = CheckLeader(*member, members); found != Violation::kNone) return found;
  }
  return Violation::kNone;
}

// A log that has the last committed entry has all earlier ones (Raft paper, 5.3).
bool ExploredHistory::HasCommittedEntries(const LogSummary& log) const {
  const size_t last = committed_terms_.size() - 1;
  return last < log.terms.size() && log.terms[last] == committed_terms_[last];
}

Violation ExploredHistory::CheckLeader(const MemberSummary& leader,
                                       std::span<const MemberSummary* const> members) const {
  if (!leader.is_leader || leader.term < first_checked_term_) return Violation::kNone;
  if (leader.term == std::get<0>(leaders_.back())) {
    const bool is_behind = leader.shown_index.has_value() && *leader.shown_index < shown_index_;
    return is_behind ? Violation::kShownIndexBehind : Violation::kNone;
  }
  for (const MemberSummary* peer : members) {
    const bool has_same_term = peer->confirmed_term == leader.term;
    if ((has_same_term ? leader.confirmers : leader.confirmers_in_other_term)[peer->id]) {
      return Violation::kOldLeaderConfirmed;
    }
  }
  return Violation::kNone;
}

}  // namespace keyway::raft
