// SPDX-License-Identifier: Apache-2.0
//
// BackgroundBudget paces all background work of a member. See docs/adr/0037. [core]
//
// Work runs in slices, and is of two classes:
//
// - Attended work has a person or the cluster waiting for it. It runs at full speed unless requests are delayed. Then it
//   pauses for a part of each period, which also slows whatever consumes its output.
// - Unattended work gets a small, fixed share of the time.
//
// A pass of either class does not wait while it has fallen behind the writes.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>

#include "kernel/base/metrics.h"

namespace keyway::core {

enum class WorkKind : uint8_t { kScrub, kBackup, kSnapshot, kCompaction, kCheckpoint };

// One pass over a view of the store. The engine cannot reuse the space of replaced data while the view is open, so the
// pass must keep up with the writes.
struct BackgroundPass {
  WorkKind kind = WorkKind::kScrub;
  uint64_t stored_at_start = 0;
  uint64_t read_bytes = 0;
  bool is_urgent = false;  // Its slices are charged, but never wait.
};

class BackgroundBudget {
 public:
  static constexpr uint64_t kPeriodNs = 100'000'000;
  // Requests count as delayed if a log append takes this much longer than usual, or if they queue up for this long.
  static constexpr uint64_t kDelayNsMax = 20'000'000;
  // The percentage of each period in which attended work runs.
  static constexpr uint64_t kShareMin = 25, kShareMax = 100;

  // `now_ns` is the time of the current turn. Both arguments must outlive this object.
  BackgroundBudget(const uint64_t* now_ns, MetricsRegistry* registry);

  // ---- the foreground ----
  // Tells whether this turn has left requests or committed entries for the next one.
  void NoteBacklog(bool has_backlog);
  // Appends end in the order in which they began. Their latency includes the fsync, and the wait for a CPU.
  void BeginAppend() { appends_begun_ns_.push_back(*now_ns_); }
  void EndAppend();
  void NoteStored(uint64_t bytes) { stored_bytes_ += bytes; }

  // Adjusts the share, and starts the waiting slices that are due. Call it in each turn.
  void Update();
  // Starts all waiting slices, and stops pacing.
  void Close();
  // Discards the waiting slices, before the objects that they refer to are destroyed.
  void Clear() { waiting_.clear(); }

  // ---- work that polls ----
  // Returns whether a slice may run now. If so, the caller runs and charges it.
  [[nodiscard]] bool Admit(WorkKind kind);
  // Returns whether Admit() has refused a slice since the last call.
  [[nodiscard]] bool TakeRefusal();
  void Charge(WorkKind kind, uint64_t duration_ns, uint64_t bytes);
  // Charges a slice that ran in this turn, after which the next turn starts at once. A turn has no clock, so the slice
  // costs `estimate_ns` now, and the rest of the turn's duration in the next Update().
  void ChargeTurn(WorkKind kind, uint64_t estimate_ns, uint64_t bytes);
  // A compaction waits for the index checkpoint, which is attended work meanwhile.
  void SetCompacting(bool is_compacting) { is_compacting_ = is_compacting; }

  // ---- work that reads a view on a lane ----
  [[nodiscard]] BackgroundPass BeginPass(WorkKind kind) const { return {kind, stored_bytes_}; }
  // Calls `start` when the next slice is due, which may be at once.
  void Schedule(const BackgroundPass& pass, std::function<void()> start);
  void FinishSlice(BackgroundPass* pass, uint64_t started_ns, uint64_t bytes);

  [[nodiscard]] uint64_t share() const { return share_; }

 private:
  struct Account {
    uint64_t rested_ns = 0;                    // From this time on, unattended work is within its share.
    std::optional<uint64_t> turn_estimate_ns;  // Set if the kind has run in the current turn.
    uint64_t* microseconds = nullptr;
    uint64_t* bytes = nullptr;
  };
  struct Slice {
    BackgroundPass pass;
    std::function<void()> start;
  };

  void EndPeriod();
  void EndTurn(uint64_t duration_ns);
  [[nodiscard]] bool IsAppendLate() const;
  [[nodiscard]] bool IsAttended(WorkKind kind) const;
  [[nodiscard]] bool MayRun(WorkKind kind) const;
  [[nodiscard]] bool IsBehind(const BackgroundPass& pass) const;

  const uint64_t* const now_ns_;
  uint64_t* const share_gauge_;
  std::array<Account, 5> accounts_;  // By WorkKind.
  std::deque<Slice> waiting_;
  std::deque<uint64_t> appends_begun_ns_;
  std::optional<uint64_t> backlog_since_ns_, usual_append_ns_;
  std::optional<uint64_t> attended_ns_;  // When attended work last ran.
  uint64_t updated_ns_ = 0, period_begun_ns_ = 0;
  uint64_t share_ = kShareMax;
  uint64_t stored_bytes_ = 0;
  bool is_delayed_ = false;  // It refers to the current period.
  bool is_compacting_ = false, has_refused_ = false, is_closed_ = false;
};

}  // namespace keyway::core
