// SPDX-License-Identifier: Apache-2.0
//
// The explorer's invariants. ExploredHistory remembers the leaders, commits and reads of one run, and checks the members
// against them. It is a value that the exhaustive search can copy and compare.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <tuple>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "kernel/raft/raft.h"
#include "kernel/raft/testing/explored_steps.h"

namespace keyway::raft {

using TermAndIndex = std::pair<uint64_t, uint64_t>;  // Its order is that of the election restriction.

struct LogSummary {
  absl::InlinedVector<uint64_t, 32> terms = {0};  // Indexed by log index.
  MemberSet voters;                               // The member would campaign among these voters.
  TermAndIndex promise;                           // See Raft::IsBehindPromise().

  TermAndIndex end() const { return {terms.back(), terms.size() - 1}; }
};

// The facts about one member that the invariants need.
struct MemberSummary {
  NodeId id = 0;
  uint64_t start_count = 0;
  uint64_t term = 0, confirmed_term = 0, commit_index = 0, applied_index = 0;
  bool is_leader = false;
  bool is_fenced = false;
  std::optional<uint64_t> shown_index;  // Only a leader that has committed in its term has one.
  // Raft::IsConfirmedBy() holds for these peers if they send the leader's term, and if they send another term.
  MemberSet confirmers, confirmers_in_other_term;
  LogSummary memory;
  LogSummary disk;  // A restart would find this log.
};

enum class Violation : uint8_t {
  kNone,
  // These are outcomes that a client or an operator could see.
  kTwoLeaders,
  kConflictingCommits,
  kStaleRead,
  kSelfFence,
  // These are dangerous states, from which crashes and an election or a read would lead to such an outcome.
  kIncompleteLogCanWin,
  kShownIndexBehind,
  kOldLeaderConfirmed,
};

std::string_view DescribeViolation(Violation violation);

// These counts of steps show that a run reaches the behavior that it is meant to test.
struct ExploredCoverage {
  size_t confirmed_reads = 0;
  size_t follower_commits = 0;  // A follower was the first to commit an entry.
  size_t later_commits = 0;     // An entry of a term after the first was committed.
  size_t failover_commits = 0;  // An entry of the failover's epoch was committed.
  std::array<size_t, kStepKindCount> steps = {};
};

class ExploredHistory {
 public:
  explicit ExploredHistory(uint64_t first_checked_term = 0) : first_checked_term_(first_checked_term) {}

  // The next step of the kind kRead must have this argument.
  uint64_t next_read_context() const { return read_floors_.size() + 1; }
  // Records a step with its read results, and checks its outcome. `member` is the state after the step.
  Violation RecordStep(StepKind kind, const MemberSummary& member, std::span<const ReadState> reads,
                       ExploredCoverage* coverage);
  // Looks for a dangerous state. `members` is the whole cluster, and each step that led there must have been recorded.
  Violation FindDanger(std::span<const MemberSummary* const> members) const;

  friend bool operator==(const ExploredHistory&, const ExploredHistory&) = default;
  template <typename Hash>
  friend Hash AbslHashValue(Hash hash, const ExploredHistory& history) {
    return Hash::combine(std::move(hash), history.shown_index_, history.committed_terms_, history.leaders_,
                         history.read_floors_);
  }

 private:
  using Leader = std::tuple<uint64_t, NodeId, uint64_t>;  // The term, the member and its start count.

  Violation RecordLeader(const MemberSummary& member);
  Violation RecordCommits(const MemberSummary& member, ExploredCoverage* coverage);
  Violation CheckRead(const ReadState& read, ExploredCoverage* coverage) const;
  bool HasCommittedEntries(const LogSummary& log) const;
  Violation CheckLeader(const MemberSummary& leader, std::span<const MemberSummary* const> members) const;

  uint64_t first_checked_term_;
  uint64_t shown_index_ = 0;                                // The highest index that any member has applied.
  absl::InlinedVector<uint64_t, 8> committed_terms_ = {0};  // Indexed by log index.
  absl::InlinedVector<Leader, 4> leaders_;                  // Sorted by term.
  absl::InlinedVector<uint64_t, 2> read_floors_;            // The shown index at the start of each read.
};

}  // namespace keyway::raft
