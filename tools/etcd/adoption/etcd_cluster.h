// SPDX-License-Identifier: Apache-2.0
//
// Recovers etcd's member list and its v2 keys as etcd does at a start.
//
// etcd 3.5 keeps both in the v2 store, which it rebuilds from the newest .snap file and the WAL. The member list in its
// database can be wrong. Later releases take the members from the database and the WAL, and have no v2 keys.
// Source: etcd 3.5 and 3.7, server/etcdserver/api/membership and api/v2store.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "adoption/decision.h"
#include "adoption/v2_store.h"
#include "keyway/etcd_wal.hpp"

namespace keyway::etcd_flags {

// The items of the database's small buckets, by bucket and key.
using EtcdBuckets = std::map<std::string, std::map<std::string, std::string>>;

struct EtcdCluster {
  EtcdMembers members;
  std::map<uint64_t, uint64_t>
      removals;  // The entry's index by member ID. It is 0 for one that etcd has applied.
  V2Store v2_store;
};

struct EtcdClusterSources {
  EtcdBuckets buckets;
  uint64_t applied_index = 0;  // Of the database.
  std::string snap_dir;
  uint64_t learners_max = 1;  // --max-learners, which etcd 3.5 lacks.
};

// Returns 5 for a cluster of etcd 3.5, or 0 if the cluster has just begun.
uint64_t ReadMinorVersion(const EtcdBuckets& buckets);

// Returns the cluster as of the WAL's last entry.
absl::StatusOr<EtcdCluster> RecoverEtcdCluster(const EtcdClusterSources& sources, const EtcdWal& wal);

// Returns whether the entry is a request for the v3 store, and so is not RecoverEtcdCluster()'s to apply.
bool IsV3Request(const EtcdEntry& entry);

}  // namespace keyway::etcd_flags
