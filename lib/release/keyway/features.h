// SPDX-License-Identifier: Apache-2.0
//
// The cluster versions, and the features that they gate.
//
// A feature is gated if the previous release would misread or apply differently what the feature puts into the log, the
// store, a snapshot or a frame. It is active once the replicated cluster version has reached the version in its row.
// docs/internals/releasing.md describes how to add a row.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

namespace keyway {

struct Feature {
  std::string_view name;  // As `keywayctl cluster version` shows it.
  uint32_t cluster_version = 0;
};

// Data that names no cluster version has this one: a backup of etcd, a store of release 0.1, and the first log entry of
// several initial members.
inline constexpr uint32_t kClusterVersionOldest = 1;

// The version of the previous release. A member serves clients only from this version on, and works only with members
// that support it. So no code that runs for a request checks for a feature up to this version.
inline constexpr uint32_t kClusterVersionFloor = 8;

inline constexpr Feature kFeatureClosedLeases = {"closed-leases", 9};
inline constexpr Feature kFeatureOnlineRecovery = {"online-recovery", 9};

// The rows up to the floor are only listed. keyway/replay_gates.h has the checks that older data still needs.
inline constexpr Feature kFeatures[] = {
    {"versioned-state", 2}, {"auto-join", 3},      {"index-checkpoints", 3},   {"member-reports", 3},
    {"read-replicas", 3},   {"external-roles", 3}, {"cluster-settings", 4},    {"sites", 5},
    {"prefix-quotas", 5},   {"client-limits", 5},  {"compressed-segments", 6}, {"alarm-origins", 6},
    {"client-blocks", 6},   {"history-record", 6}, {"large-requests", 6},      {"follower-commits", 7},
    {"closed-prefixes", 8}, kFeatureClosedLeases,  kFeatureOnlineRecovery,
};

inline constexpr uint32_t kClusterVersionNewest =
    std::ranges::max(kFeatures, {}, &Feature::cluster_version).cluster_version;

}  // namespace keyway
