// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "context.h"
#include "keyway/history.h"
#include "lag_meter.h"

namespace keyway::backup {

// Makes the kernel keep the compacted records that are not uploaded yet, within the budget. It runs on every member,
// because any of them may upload next. It never waits for the destination. One mutex guards it.
class HoldKeeper {
 public:
  struct History {
    HistoryRecord record;
    // These two identify the history of a chain whose label does not.
    uint64_t lineage = 0;
    std::vector<uint64_t> incarnations;
  };

  // The arguments must outlive this object.
  HoldKeeper(const Context* context, LagMeter* lag);

  // Renews the hold, and checks the budget. Call it several times a second.
  void Tick();
  // The records from `revision` on are needed. 0 means that none are. The kernel knows it when the call returns.
  // A schedule holds nothing.
  void Require(int64_t revision);

  // Returns ABORTED if the cluster has not reached the position of a file that was listed before the call. Another copy of
  // the cluster has then written that file.
  absl::Status CheckReached(int64_t revision, uint64_t raft_index);

  // Returns this member's history at the last tick.
  History GetHistory();
  [[nodiscard]] int64_t required() const { return required_; }
  // Returns whether a compaction is waiting for an upload.
  [[nodiscard]] bool is_blocking() const { return is_blocking_; }
  // Returns the log index that this member had applied at the last tick.
  [[nodiscard]] uint64_t applied_index() const { return applied_index_; }

 private:
  // A compaction that has overtaken the backup.
  struct Delay {
    int64_t compact_revision = 0;
    int64_t since_ms = 0;
    uint64_t store_bytes = 0;  // At `since_ms`.
    bool is_released = false;
  };

  Answer Renew();
  void CheckBudget(int64_t compact_revision);
  [[nodiscard]] std::string ExplainRelease(const kw_status& status) const;

  const Context* const context_;
  LagMeter* const lag_;
  std::mutex mutex_;
  std::optional<Delay> delay_;
  std::string encoded_history_;
  uint64_t lineage_ = 0;
  std::vector<uint64_t> incarnations_;
  std::atomic<int64_t>
      required_;  // A continuous backup keeps everything until the end of the chain is known.
  std::atomic<bool> is_blocking_ = false;
  std::atomic<uint64_t> applied_index_ = 0;
};

}  // namespace keyway::backup
