// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/history.h"

#include <algorithm>
#include <functional>
#include <iterator>
#include <set>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/check.h"
#include "kernel/base/coding.h"

namespace keyway::core {
namespace {

constexpr uint64_t kFailoverRevisionMax = uint64_t{1} << 61;
// A generation has a range for each site, and then one for each member. The first 125 generations end below 2^53, up
// to which JavaScript's numbers are exact.
constexpr int64_t kSiteRanges = 8, kMemberRanges = 64;
constexpr int64_t kGenerationRevisions = (kSiteRanges + kMemberRanges) * kRevisionRange;

kw_rule MakeFailoverRule(std::string_view value) {
  return {.kind = KW_RULE_FAILOVER, .name = ToSlice("failovers"), .value = ToSlice(value)};
}

std::string_view ReadRuleValue(const State& state, const kw_rule& rule) {
  return ToView(state.rules.Find(rule).value_or(rule).value);
}

bool DecodeFailover(Reader* reader, Fork* failover) {
  failover->kind = ForkKind::kFailover;
  failover->epoch = reader->Varint();
  failover->site = reader->Bytes();
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    failover->voters.push_back(reader->Fixed64());
  }
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    failover->ends.push_back({reader->Varint(), reader->Varint()});
  }
  for (int64_t* revision :
       {&failover->committed_revision, &failover->fork_revision, &failover->start_revision}) {
    const uint64_t value = reader->Varint();
    if (value > kFailoverRevisionMax) return false;
    *revision = static_cast<int64_t>(value);
  }
  failover->start_revision += failover->fork_revision;
  return reader->ok() && !failover->ends.empty() &&
         std::ranges::adjacent_find(failover->voters, std::greater_equal()) == failover->voters.end();
}

}  // namespace

// A fork moves to the next generation, so it is above its ancestors and their ranges. Two forks that disagree about the
// members can meet in one range, and so can two copies of one member. The random offset keeps those apart.
int64_t ChooseStartRevision(ForkKind kind, const Membership& members, const Member& own, int64_t revision,
                            uint64_t random) {
  std::set<std::string_view> later_sites;
  int64_t earlier_members = 0;
  for (const auto& [id, member] : members.members()) {
    if (member.site > own.site) later_sites.insert(member.site);
    if (id < own.id) ++earlier_members;
  }
  const bool is_failover = kind == ForkKind::kFailover;
  const int64_t range =
      is_failover ? std::ssize(later_sites) % kSiteRanges : kSiteRanges + (earlier_members % kMemberRanges);
  constexpr int64_t kOffsetMax = kRevisionRange / 2;
  const int64_t generation = (revision + kGenerationRevisions - kOffsetMax) / kGenerationRevisions;
  // The first failover keeps the lower digits, which lets the operator compare revisions.
  const int64_t offset =
      is_failover && generation == 0 ? revision : static_cast<int64_t>(random % kOffsetMax);
  const int64_t start = (generation * kGenerationRevisions) + ((1 + range) * kRevisionRange) + offset;
  KW_CHECK(start - revision >= kOffsetMax);
  return start;
}

kw_rule MakeHistoryRule(std::string_view record) {
  return {.kind = KW_RULE_HISTORY, .name = ToSlice(kHistoryRuleName), .value = ToSlice(record)};
}

HistoryRecord ReadHistory(const State& state, uint64_t epoch) {
  const Membership& members = state.members;
  if (state.is_partial || members.members().empty()) return {};
  HistoryRecord history = DecodeHistory(ReadRuleValue(state, MakeHistoryRule({})));
  if (!history.empty()) return history;
  return DeriveHistory(members.cluster_id(), members.lineage(), epoch,
                       DecodeFailovers(ReadRuleValue(state, MakeFailoverRule({}))).value_or(HistoryRecord()));
}

void ApplyFailoverTo(State* state, Fork failover, uint64_t previous_epoch) {
  KW_CHECK(failover.epoch > previous_epoch);
  const int64_t jump = failover.start_revision - failover.fork_revision;
  failover.fork_revision = state->mvcc->revision();
  failover.start_revision = failover.fork_revision + jump;
  state->mvcc->SkipRevisions(jump);
  state->users.SkipRevisions(static_cast<uint64_t>(jump));
  state->SaveUsers();
  for (const int64_t lease : state->leases->ListCheckpointed()) state->ApplyLeaseCheckpoint(lease, 0);
  if (state->members.IsActive(kFeatureOnlineRecovery)) state->EndSessions(/*delays_locks=*/true);
  // The promotions come first, because the last voter cannot be demoted. A change fails if it is not needed.
  const auto members = state->members.members();
  for (const ChangeKind kind : {ChangeKind::kPromote, ChangeKind::kDemote}) {
    for (const auto& [id, member] : members) {
      // A recovery has no sites that could make a learner a standby.
      if (kind == ChangeKind::kDemote && failover.site.empty() && member.is_learner) continue;
      if (std::ranges::binary_search(failover.voters, id) == (kind == ChangeKind::kPromote)) {
        (void)state->ApplyMemberChange({.kind = kind, .member = member});
      }
    }
  }
  HistoryRecord history = ReadHistory(*state, previous_epoch);
  if (!state->members.HasPassed(ReplayGate::kHistoryRecord)) {
    history = ExtendHistory(ListFailovers(history), std::move(failover));
    (void)state->SetRule(MakeFailoverRule(EncodeFailovers(history)));  // No limit applies to these kinds.
    return;
  }
  failover.id = failover.derived_id =
      DeriveHistoryId(state->members.cluster_id(), state->members.lineage(), failover.epoch);
  if (!history.empty() && !history.back().is_provisional())
    failover.id = MixHistoryId({history.back().id, failover.epoch});
  (void)state->SetRule(
      MakeHistoryRule(EncodeHistory(ExtendHistory(std::move(history), std::move(failover)))));
}

// ---- the formats of release 0.4 --------------------------------------------------------------------------

HistoryRecord ListFailovers(const HistoryRecord& history) {
  HistoryRecord failovers;
  for (const Fork& fork : history) {
    if (fork.epoch == 0) failovers.clear();  // A restored cluster counts its epochs from the start.
    if (fork.kind == ForkKind::kFailover) failovers.push_back(fork);
  }
  return failovers;
}

std::string EncodeFailovers(const HistoryRecord& failovers) {
  std::string out;
  for (const Fork& fork : failovers) {
    PutVarint(&out, fork.epoch);
    PutBytes(&out, fork.site);
    PutVarint(&out, fork.voters.size());
    for (const uint64_t id : fork.voters) PutFixed64(&out, id);
    PutVarint(&out, fork.ends.size());
    for (const Fork::LogEnd& end : fork.ends) {
      PutVarint(&out, end.term);
      PutVarint(&out, end.index);
    }
    for (const int64_t revision :
         {fork.committed_revision, fork.fork_revision, fork.start_revision - fork.fork_revision}) {
      PutVarint(&out, static_cast<uint64_t>(revision));
    }
  }
  return out;
}

std::optional<HistoryRecord> DecodeFailovers(std::string_view bytes) {
  HistoryRecord failovers;
  for (Reader reader(bytes); !reader.empty();) {
    if (!DecodeFailover(&reader, &failovers.emplace_back())) return std::nullopt;
  }
  return failovers;
}

HistoryRecord DeriveHistory(uint64_t cluster_id, uint32_t lineage, uint64_t epoch, HistoryRecord failovers) {
  HistoryRecord history = std::move(failovers);
  if (!history.empty() && history.back().epoch != epoch) history.clear();
  history.insert(history.begin(),
                 Fork{.kind = lineage == 0 ? ForkKind::kUnknown : ForkKind::kForced,
                      .epoch = history.empty() ? epoch : raft::EpochOf(history.front().ends.front().term)});
  for (Fork& fork : history) fork.id = fork.derived_id = DeriveHistoryId(cluster_id, lineage, fork.epoch);
  return history;
}

}  // namespace keyway::core
