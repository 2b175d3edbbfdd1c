// SPDX-License-Identifier: Apache-2.0
//
// Turns the data of one stopped member into a cluster of one member. This is the last resort when the majority is lost,
// or when the member's own store is damaged and no better copy exists. It has three steps:
//
//   1. A Plan function reads the store and applies every log entry in memory, committed or not, because any of them
//      may have been acknowledged.
//   2. Commit() writes the result, the new membership and the mark "alone" in one atomic batch.
//   3. The next start drops the old log and then the mark (LogRecovery). New members get a snapshot, never old entries.
//
// The member is unchanged until the batch of step 2, so a recovery can be interrupted anywhere and repeated.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "host/offline/in_place_executor.h"
#include "host/offline/offline.h"
#include "kernel/core/core.h"
#include "kernel/engine/format1.h"
#include "kernel/replica/log/log_recovery.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/state/history.h"

namespace keyway::core {

// Use it on one thread, and call one Plan function once. Each function returns false and sets `error` if it fails.
class OfflineRecovery {
 public:
  // `deps` supplies the store, the log, the logger and the metrics. They must outlive this object.
  OfflineRecovery(CoreConfig config, CoreDeps deps);
  OfflineRecovery(const OfflineRecovery&) = delete;
  OfflineRecovery& operator=(const OfflineRecovery&) = delete;

  // offline.h has the contracts of these functions.
  [[nodiscard]] bool PlanNewCluster(const std::vector<std::string>& peer_urls, std::string* error);
  [[nodiscard]] bool PlanExport(std::string* error);
  [[nodiscard]] bool PlanForcedCluster(std::string* error);
  const RecoveryPlan& plan() const { return plan_; }
  uint64_t MeasureIntactRecords() const;
  [[nodiscard]] bool Commit(const StorePlugin& target, std::string* error);
  static bool IsForcePending(const StorePlugin& store);

 private:
  bool Load(std::string* error);
  bool ReadStore(std::string* error);
  bool ReadLog(raft::InitialState* rest, std::string* error);
  bool ReadLogEntries(LogRecovery* log, raft::InitialState* rest, std::string* error);
  void NoteMemberCondition();
  void NoteOtherMembers(uint64_t own_id);
  void RecordFork(ForkKind kind);
  bool CopyIntactRecords(StoreWriter* writer, std::string* error);

  const CoreConfig config_;
  CoreDeps deps_;
  Inbox inbox_;
  InPlaceExecutor executor_{&inbox_};
  kw_transport no_transport_{};
  MetaTable meta_;
  std::optional<Format1Reader> format1_;
  std::optional<Core> core_;  // Applies the log entries exactly as a running member would.
  Core::OfflineParts parts_{};
  RecoveryPlan plan_;

  Applied stored_;                // The store holds everything up to this point.
  bool is_applied_lost_ = false;  // The "applied" item is damaged, so `stored_` is an estimate.
  bool has_records_ahead_ = false;
  size_t intact_records_ = 0;
  uint64_t committed_ = 0;               // The log entries up to this index are known to be committed.
  HistoryRecord parent_;                 // The history before the recovery.
  std::optional<uint32_t> forced_from_;  // The lineage before force_new_cluster, below cluster version 6.
};

}  // namespace keyway::core
