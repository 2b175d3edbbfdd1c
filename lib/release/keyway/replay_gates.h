// SPDX-License-Identifier: Apache-2.0
//
// The cluster versions at which the meaning of log entries or the layout of stored data has changed, up to the floor
// (keyway/features.h).
//
// A member that opens older data replays its log, and must reach exactly the state that the older release reached. The
// same holds for an older backup, which members restore separately. These gates therefore stay for as long as such data
// opens. They never decide whether a request is accepted.
#pragma once

#include <cstdint>
#include <utility>

namespace keyway {

// Each comment describes the behavior below that version.
enum class ReplayGate : uint8_t {
  // The encoded cluster names no version, and the digest covers those bytes.
  kVersionedState = 2,
  // An entry that admits a node fails.
  kAutoJoin = 3,
  // A store has no index checkpoint.
  kIndexCheckpoints = 3,
  // An entry that adds a second learner fails, and no member becomes a read replica.
  kReadReplicas = 3,
  // A store or a backup has no rules.
  kClusterSettings = 4,
  // An entry that demotes a member fails, and a published site or leader priority is dropped.
  kSites = 5,
  // A write is applied without regard to quotas.
  kPrefixQuotas = 5,
  // A NOSPACE alarm never counts as automatic.
  kAlarmOrigins = 6,
  // The state has no history record. A failover writes a rule of its own kind, and a forced cluster leaves a mark.
  kHistoryRecord = 6,
  // A segment of a continuous backup has format 1.
  kCompressedSegments = 6,
};

// Returns whether data of `cluster_version` has the newer behavior.
constexpr bool HasPassed(uint64_t cluster_version, ReplayGate gate) {
  return cluster_version >= std::to_underlying(gate);
}

}  // namespace keyway
