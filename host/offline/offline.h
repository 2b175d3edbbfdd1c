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

#include "kernel/replica/core_config.h"

namespace keyway::core {

// The part of this member's own data that cannot be read. Writes that only other members hold are not counted.
struct DataLoss {
  uint64_t keys = 0, revisions = 0, log_entries = 0;
  bool is_damaged = false;       // The store or the log is damaged, so the counts are lower bounds.
  bool is_unrecognized = false;  // The store should hold records, but none of them can be read.
  bool is_uncounted = false;     // Records are missing, and nothing tells how many. It may be most of them.
};

struct RecoveryPlan {
  // Returns whether the operator must explicitly accept the loss.
  bool LosesMost() const {
    return loss.is_unrecognized || loss.is_uncounted || loss.keys > keys || loss.revisions > revisions ||
           loss.log_entries > index;
  }

  uint64_t old_cluster_id = 0, old_member_id = 0;
  uint64_t old_history_id = 0;  // It is 0 if it is provisional or unknown.
  uint64_t cluster_id = 0, member_id = 0;
  std::string name;
  std::vector<std::string> peer_urls;
  int64_t revision = 0;       // The newest revision that the member holds.
  int64_t next_revision = 0;  // The revision of the first write after the recovery.
  // The last log entry. The member with the highest term, and then the highest index, has the most data. The revision
  // does not tell, because entries that were never committed raise it too.
  uint64_t term = 0, index = 0;
  uint64_t unconfirmed_entries = 0;  // Another leader may have replaced this many of the last entries.
  uint64_t keys = 0, revisions = 0, leases = 0;  // What is kept.
  uint64_t users_roles_and_rules =
      0;  // With the revision and the leases, this shows whether anything was written.
  DataLoss loss;
  bool is_whole = true;                 // No acknowledged write can be missing.
  bool needs_copy = false;              // The store is damaged, so the result goes into a new one.
  std::vector<std::string> other_urls;  // The client URLs of the other members of the old cluster.
  std::vector<std::string> notes;       // Sentences that say what may be missing, and why.
  std::string outdated;                 // Why other members hold writes that this one lacks, or empty.
};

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

// Fills an empty store from a backup. `next` supplies the items of state_import.h, on another thread.
bool Restore(const CoreConfig& config, const CoreDeps& deps,
             const std::function<bool(std::string* item)>& next, RestoredStore* out, std::string* error);

}  // namespace keyway::core
