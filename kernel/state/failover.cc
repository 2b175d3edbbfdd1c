// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/failover.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"

namespace keyway::core {
namespace {

constexpr size_t kFailoversKept = 100;
constexpr uint64_t kFailoverRevisionMax = uint64_t{1} << 61;

kw_rule MakeFailoverRule(std::string_view value) {
  return {.kind = KW_RULE_FAILOVER, .name = ToSlice("failovers"), .value = ToSlice(value)};
}

bool DecodeFailover(Reader* reader, Failover* failover) {
  failover->epoch = reader->Varint();
  failover->site = reader->Bytes();
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    failover->voters.push_back(reader->Fixed64());
  }
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    failover->ends.push_back({reader->Varint(), reader->Varint()});
  }
  for (int64_t* revision :
       {&failover->committed_revision, &failover->fork_revision, &failover->revision_jump}) {
    const uint64_t value = reader->Varint();
    if (value > kFailoverRevisionMax) return false;
    *revision = static_cast<int64_t>(value);
  }
  return reader->ok() && !failover->ends.empty() &&
         std::ranges::adjacent_find(failover->voters, std::greater_equal()) == failover->voters.end();
}

}  // namespace

// Entries of one term come from one leader's log, so the shorter of two such logs is a prefix of the longer one.
bool Failover::Keeps(uint64_t term, uint64_t index) const {
  return (index <= ends.front().index && term <= ends.front().term) ||
         std::ranges::any_of(ends,
                             [&](const TermEnd& end) { return end.term == term && index <= end.index; });
}

std::string EncodeFailovers(std::span<const Failover> failovers) {
  std::string out;
  for (const Failover& failover : failovers) {
    PutVarint(&out, failover.epoch);
    PutBytes(&out, failover.site);
    PutVarint(&out, failover.voters.size());
    for (const uint64_t id : failover.voters) PutFixed64(&out, id);
    PutVarint(&out, failover.ends.size());
    for (const Failover::TermEnd& end : failover.ends) {
      PutVarint(&out, end.term);
      PutVarint(&out, end.index);
    }
    for (const int64_t revision :
         {failover.committed_revision, failover.fork_revision, failover.revision_jump}) {
      PutVarint(&out, static_cast<uint64_t>(revision));
    }
  }
  return out;
}

std::optional<std::vector<Failover>> DecodeFailovers(std::string_view bytes) {
  std::vector<Failover> failovers;
  for (Reader reader(bytes); !reader.empty();) {
    if (!DecodeFailover(&reader, &failovers.emplace_back())) return std::nullopt;
  }
  return failovers;
}

std::vector<Failover> ReadFailovers(const State& state, uint64_t epoch) {
  const std::optional<kw_rule> rule = state.rules.Find(MakeFailoverRule({}));
  auto failovers = DecodeFailovers(rule.has_value() ? ToView(rule->value) : std::string_view());
  if (!failovers.has_value() || failovers->empty() || failovers->back().epoch != epoch) return {};
  return *std::move(failovers);
}

void ApplyFailoverTo(State* state, Failover failover, uint64_t previous_epoch) {
  failover.fork_revision = state->mvcc->revision();
  state->mvcc->SkipRevisions(failover.revision_jump);
  state->users.SkipRevisions(static_cast<uint64_t>(failover.revision_jump));
  state->SaveUsers();
  for (const int64_t lease : state->leases->ListCheckpointed()) state->ApplyLeaseCheckpoint(lease, 0);
  // The promotions come first, because the last voter cannot be demoted. A change fails if it is not needed.
  const auto members = state->members.members();
  for (const ChangeKind kind : {ChangeKind::kPromote, ChangeKind::kDemote}) {
    for (const auto& [id, member] : members) {
      if (std::ranges::binary_search(failover.voters, id) == (kind == ChangeKind::kPromote)) {
        (void)state->ApplyMemberChange({.kind = kind, .member = member});
      }
    }
  }
  std::vector<Failover> history = ReadFailovers(*state, previous_epoch);
  if (history.size() == kFailoversKept) history.erase(history.begin());
  history.push_back(std::move(failover));
  (void)state->SetRule(MakeFailoverRule(EncodeFailovers(history)));  // No limit applies to this kind.
}

}  // namespace keyway::core
