// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <set>
#include <vector>

#include "chain_index.h"
#include "context.h"
#include "hold_keeper.h"

namespace keyway::backup {

// Looks for other writers in the destination. A method returns ABORTED if this writer's branch holds changes that are not
// the cluster's own, so that the writer must leave the branch. It belongs to one thread.
class ForkWatch {
 public:
  // The pointers must outlive this object.
  ForkWatch(const Context* context, HoldKeeper* hold, BackupPlace* place)
      : context_(*context), hold_(hold), place_(place) {}

  // Call it after a change of the term or of the role of this member.
  void Restart();
  // This member has begun no chain above `revision`. Any thread may call it.
  void SetBaseRevisionMax(int64_t revision) { base_revision_max_ = revision; }

  // Checks a new listing of the uploader's chain. If that succeeds, its unused files hold nothing that the others lack.
  absl::Status CheckChain(const continuous::Chain& chain);
  // Checks all other chains, if that is due. It publishes the number of rivals, and marks `chain` if a restore could take
  // its branch for ended.
  absl::Status CheckDestination(const continuous::Chain& chain);
  [[nodiscard]] size_t rival_count() const { return rival_count_; }

 private:
  absl::Status CompareEnd(const continuous::SegmentName& end, const continuous::Chain& chain);
  absl::Status CheckOtherChain(const ChainHead& head, const continuous::Chain& chain);
  absl::Status ReportRivals(const std::vector<ChainHead>& heads, const HistoryRecord& record,
                            const continuous::Chain& chain);

  const Context& context_;
  HoldKeeper* const hold_;
  BackupPlace* const place_;
  std::atomic<int64_t> base_revision_max_ = INT64_MAX;
  uint64_t chain_ = 0, branch_ = 0;
  std::set<uint64_t> cleared_steps_;  // The ends that `chain_` is known to contain.
  size_t rival_count_ = 0;
  int64_t restart_ms_ = 0, next_check_ms_ = 0;  // These times are monotonic.
};

}  // namespace keyway::backup
