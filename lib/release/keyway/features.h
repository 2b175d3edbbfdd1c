// SPDX-License-Identifier: Apache-2.0
//
// The features that are gated by the cluster version.
//
// A feature is gated if an older release would misread or apply differently what the feature puts into the log, the
// store, a snapshot or a frame. It is active once the replicated cluster version has reached the version in its row.
// The highest version in the table is the newest one that this release supports. Release 0.1 is cluster version 1.
// docs/internals/releasing.md describes how to add a row.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <string_view>

#include "keyway/kernel.h"

namespace keyway {

struct Feature {
  std::string_view name;  // As `keywayctl cluster version` and error messages show it.
  uint32_t cluster_version = 0;
  uint16_t request_kind = 0;  // The KW_REQ_ kind that is refused until the feature is active, or 0.
};

// FEATURE(constant, name, cluster version, request kind)
#define KW_FEATURES(FEATURE)                                       \
  FEATURE(kFeatureVersionedState, "versioned-state", 2, 0)         \
  FEATURE(kFeatureAutoJoin, "auto-join", 3, 0)                     \
  FEATURE(kFeatureIndexCheckpoints, "index-checkpoints", 3, 0)     \
  FEATURE(kFeatureMemberReports, "member-reports", 3, 0)           \
  FEATURE(kFeatureReadReplicas, "read-replicas", 3, 0)             \
  FEATURE(kFeatureExternalRoles, "external-roles", 3, 0)           \
  FEATURE(kFeatureClusterSettings, "cluster-settings", 4, 0)       \
  FEATURE(kFeatureSites, "sites", 5, KW_REQ_MEMBER_DEMOTE)         \
  FEATURE(kFeaturePrefixQuotas, "prefix-quotas", 5, 0)             \
  FEATURE(kFeatureClientLimits, "client-limits", 5, 0)             \
  FEATURE(kFeatureCompressedSegments, "compressed-segments", 6, 0) \
  FEATURE(kFeatureAlarmOrigins, "alarm-origins", 6, 0)             \
  FEATURE(kFeatureClientBlocks, "client-blocks", 6, 0)             \
  FEATURE(kFeatureHistoryRecord, "history-record", 6, 0)           \
  FEATURE(kFeatureLargeRequests, "large-requests", 6, 0)           \
  FEATURE(kFeatureFollowerCommits, "follower-commits", 7, 0)       \
  FEATURE(kFeatureClosedPrefixes, "closed-prefixes", 8, 0)         \
  FEATURE(kFeatureClosedLeases, "closed-leases", 9, 0)

#define KW_DEFINE_FEATURE(constant, ...) inline constexpr Feature constant = {__VA_ARGS__};
KW_FEATURES(KW_DEFINE_FEATURE)
#undef KW_DEFINE_FEATURE

#define KW_LIST_FEATURE(constant, ...) constant,
inline constexpr Feature kFeatures[] = {KW_FEATURES(KW_LIST_FEATURE)};
#undef KW_LIST_FEATURE

// Every cluster starts at this version. A member that reports no version supports only this one.
inline constexpr uint32_t kClusterVersionOldest = 1;

// Returns the newest cluster version that a release with these features supports.
constexpr uint32_t NewestClusterVersion(std::span<const Feature> features) {
  uint32_t newest = kClusterVersionOldest;
  for (const Feature& feature : features) newest = std::max(newest, feature.cluster_version);
  return newest;
}

inline constexpr uint32_t kClusterVersionNewest = NewestClusterVersion(kFeatures);

}  // namespace keyway
