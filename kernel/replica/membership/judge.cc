// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/judge.h"

#include <algorithm>
#include <cstddef>
#include <functional>
#include <optional>
#include <span>

#include "kernel/base/check.h"
#include "kernel/raft/types.h"

namespace keyway::core {
namespace {

// The forks of two histories after their last common ancestor.
struct Branches {
  std::span<const Fork> own, peer;
};

std::optional<Branches> FindBranches(std::span<const Fork> own, std::span<const Fork> peer) {
  for (size_t i = own.size(); i > 0; --i) {
    for (size_t j = peer.size(); j > 0; --j) {
      if (IsSameFork(own[i - 1], peer[j - 1])) return Branches{own.subspan(i), peer.subspan(j)};
    }
  }
  return std::nullopt;
}

// An online restore is a series of ordinary entries, so it says nothing about which member may follow which.
HistoryRecord ListLogForks(HistoryRecord history) {
  std::erase_if(history, std::mem_fn(&Fork::continues_log));
  return history;
}

bool IsFailover(const Fork& fork) { return fork.kind == ForkKind::kFailover; }
bool IsRestore(const Fork& fork) { return fork.kind == ForkKind::kRestore; }

// Returns whether the member can enter the epoch of `failover` without losing a write that it may have served.
bool MayEnter(const OwnStanding& own, const Fork& failover) {
  // After a crash, the member may have forgotten that the end of its log is committed.
  if (!KeepsLog(failover, own.committed) || own.last > failover.ends.back()) return false;
  // An old voter may still count in a quorum of the old site. A member whose term is in the new epoch has rejoined, and
  // only replays entries from the time when it was a voter.
  return !own.is_voter || std::ranges::binary_search(failover.voters, own.member_id) ||
         raft::EpochOf(own.term) >= failover.epoch;
}

// `forks` lead from this member's history to the peer's. They may be empty.
Verdict JudgeDescendant(const OwnStanding& own, const PeerStanding& peer, std::span<const Fork> forks) {
  const auto takeover = std::ranges::find_if_not(forks, IsFailover);
  const bool is_foreign = peer.cluster_id != own.cluster_id || peer.has_other_incarnation;
  if (takeover == forks.end() && is_foreign) return Verdict::kAlarm;
  if (takeover != forks.begin() && !MayEnter(own, forks.front())) return Verdict::kFence;
  if (takeover == forks.end())
    return peer.has_removed_us && own.may_leave ? Verdict::kJoin : Verdict::kFollow;
  // The operator has confirmed the loss of a recovery. force_new_cluster has no confirmation, so the forced log
  // must have every committed entry of this one, by Raft's election restriction.
  const bool is_replaced = takeover->kind == ForkKind::kForced
                               ? !takeover->ends.empty() && own.last <= takeover->ends.back()
                               : takeover->kind == ForkKind::kRecovery && peer.has_removed_us;
  return is_replaced && own.is_stranded ? Verdict::kJoin : Verdict::kAlarm;
}

Verdict CompareHistories(const OwnStanding& own, const PeerStanding& peer) {
  if (peer.history.empty()) return JudgeDescendant(own, peer, {});
  if (!own.has_state && !peer.knows_incarnation) {
    if (peer.has_removed_us && own.may_leave) return Verdict::kJoin;
    if (JudgeDescendant(own, peer, {}) == Verdict::kFollow) return Verdict::kFollow;
  }
  const HistoryRecord own_forks = ListLogForks(own.history);
  const HistoryRecord peer_forks = ListLogForks(peer.history);
  const std::optional<Branches> branches = FindBranches(own_forks, peer_forks);
  if (!branches.has_value()) {
    if (!peer.knows_incarnation) return Verdict::kAlarm;
    return own.committed.index == 0 ? Verdict::kFollow
                                    : Verdict::kFence;  // The record has forgotten the ancestor.
  }
  // A restored cluster is a copy, which replaces nothing.
  if (std::ranges::any_of(branches->own, IsRestore) || std::ranges::any_of(branches->peer, IsRestore))
    return Verdict::kAlarm;
  if (branches->own.empty()) return JudgeDescendant(own, peer, branches->peer);
  // Of two sites that were promoted independently, the higher epoch wins. One member's decision never does.
  const bool has_only_failovers =
      std::ranges::all_of(branches->own, IsFailover) && std::ranges::all_of(branches->peer, IsFailover);
  return has_only_failovers && !peer.has_other_incarnation ? Verdict::kFence : Verdict::kAlarm;
}

}  // namespace

Verdict JudgeContact(const OwnStanding& own, const PeerStanding& peer) {
  KW_CHECK(!own.history.empty() && !(peer.is_pending && peer.history.empty()));
  const Verdict verdict = CompareHistories(own, peer);
  if (peer.is_pending) {
    const bool is_voter = std::ranges::binary_search(peer.history.back().voters, own.member_id);
    return verdict == Verdict::kFollow && is_voter ? verdict : Verdict::kIgnore;
  }
  // No member gives up a later history for an earlier one, not even a failover that it has only voted for.
  const uint64_t epoch = peer.history.empty() ? 0 : peer.history.back().epoch;
  if (verdict == Verdict::kFence && epoch <= own.history.back().epoch) return Verdict::kIgnore;
  if (verdict == Verdict::kJoin && epoch < raft::EpochOf(own.term)) return Verdict::kAlarm;
  // A removed peer joins, is fenced, or reports the conflict itself.
  return verdict == Verdict::kAlarm && peer.is_removed ? Verdict::kIgnore : verdict;
}

bool AreRelated(const HistoryRecord& a, const HistoryRecord& b) { return FindBranches(a, b).has_value(); }

// Entries of one term come from one leader's log, so the shorter of two such logs is a prefix of the longer one.
bool KeepsLog(const Fork& failover, const Fork::LogEnd& entry) {
  return (entry.index <= failover.ends.front().index && entry.term <= failover.ends.front().term) ||
         std::ranges::any_of(failover.ends, [&](const Fork::LogEnd& end) {
           return end.term == entry.term && entry.index <= end.index;
         });
}

}  // namespace keyway::core
