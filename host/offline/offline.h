// SPDX-License-Identifier: Apache-2.0
//
// The one entry for work on the data of a stopped member: recovery, export and restore. Behind it, host/offline writes
// the kernel's state directly, which is safe only because no member runs on that data.
//
// The functions block. `deps` supplies the started store and log, the logger and the metrics. A failure sets `error`.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "host/common/protocol.h"
#include "kernel/replica/core_config.h"

namespace keyway::core {

using protocol::DataLoss;
using protocol::RecoveryPlan;

enum class RecoveryKind : uint8_t {
  kNewCluster,  // The cluster and the member get new IDs. Empty `peer_urls` keep the member's URLs.
  kExport,      // It runs on a copy of the files. The members and the revision stay.
  kForced,      // As in etcd, the IDs and the revision stay. It fails if the data is damaged or outdated.
};

struct PlannedRecovery {
  RecoveryPlan plan;
  // Writes the result to `target`: a new, empty store if the plan needs a copy, and otherwise the member's.
  std::function<bool(const CoreDeps& target, std::string* error)> commit;
  // Reads the store, and returns the size of the records that a copy would hold.
  std::function<uint64_t()> measure_copy;
};

// Applies the member's whole log in memory, so that the operator can see the plan before anything is changed.
std::optional<PlannedRecovery> PlanRecovery(RecoveryKind kind, const CoreConfig& config, const CoreDeps& deps,
                                            const std::vector<std::string>& peer_urls, std::string* error);
// Returns whether a start with force_new_cluster needs a recovery. It needs none if the option has acted already, if
// the node has never been a member, or if the start will refuse the store anyway.
bool IsForcePending(const CoreDeps& deps);
// Returns whether the node has bootstrapped, has joined or was restored. It is false if the store cannot be read.
bool HasMemberId(const CoreDeps& deps);
// Passes the contents of a recovered store to `visit`, in the chunks of a client's snapshot.
bool ReadStore(const CoreConfig& config, const CoreDeps& deps,
               const std::function<void(const kw_reply& chunk)>& visit, std::string* error);

struct RestoredStore {
  Membership members;  // The new cluster.
  uint64_t bytes = 0;  // The size as limits.quota_bytes counts it, or 0 if the engine does not tell.
};

// Fills an empty store from a backup. `next` supplies its encoded items, on another thread.
bool Restore(const CoreConfig& config, const CoreDeps& deps, const protocol::Adopt* maybe_adoption,
             const std::function<bool(std::string* item)>& next, RestoredStore* out, std::string* error);

}  // namespace keyway::core
