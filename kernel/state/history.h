// SPDX-License-Identifier: Apache-2.0
//
// The state keeps the record of its history (keyway/history.h) in a rule. Below cluster version 6, the record is derived
// from the cluster ID, the lineage, and a rule with the failovers. That rule, the failover command and the notices of
// fence.h have the layout of release 0.4:
//
//   failover: varint epoch | bytes site | varint count | u64 voter, each | varint count | (varint term | varint index),
//             each | varint committed revision | varint fork revision | varint revision jump
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/state/state.h"
#include "keyway/history.h"

namespace keyway::core {

// The width of a range of revisions. It covers a day of 10 million writes a second.
inline constexpr int64_t kRevisionRange = 1'000'000'000'000;

// Returns the revision to which a failover or a recovery of `own` jumps from `revision`. Clients would otherwise see one
// revision twice with different contents. Each site and each member gets its own range, whatever the others have done.
int64_t ChooseStartRevision(ForkKind kind, const Membership& members, const Member& own, int64_t revision,
                            uint64_t random);

// Returns the record, or an empty one while the member has no state. `epoch` is that of the last applied entry.
HistoryRecord ReadHistory(const State& state, uint64_t epoch);
kw_rule MakeHistoryRule(std::string_view record);

// Skips revisions of keys and users, compacts, ends the sessions, and makes the fork's voters the only ones.
void ApplyFailoverTo(State* state, Fork failover, uint64_t previous_epoch);

// Returns the failovers that led to the history's epoch.
HistoryRecord ListFailovers(const HistoryRecord& history);
std::string EncodeFailovers(const HistoryRecord& failovers);
// The forks of the result have no IDs.
std::optional<HistoryRecord> DecodeFailovers(std::string_view bytes);
// Returns the record that the marks of release 0.4 stand for. It ignores `failovers` unless they lead to `epoch`.
HistoryRecord DeriveHistory(uint64_t cluster_id, uint32_t lineage, uint64_t epoch,
                            HistoryRecord failovers = {});

}  // namespace keyway::core
