// SPDX-License-Identifier: Apache-2.0
//
// BackgroundBudget paces all background work of a member. See docs/adr/0037. [core]
//
// Work runs in slices. A slice costs its duration, or the time that a disk needs for its bytes if that is longer. An idle
// member does not pace. On a busy member all kinds share a percentage of the time, which shrinks while requests wait. A
// slice also runs if its kind has had less than its minimum share, or if it has fallen behind the writes.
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
  static constexpr uint64_t kShareMin = 5, kShareMax = 25, kShareIdle = 100;  // In percent.

  // `now_ns` is the time of the current turn. Both arguments must outlive this object.
  BackgroundBudget(const uint64_t* now_ns, MetricsRegistry* registry);

  // ---- the foreground ----
  void NoteRequests() { active_periods_ |= 1; }
  void NoteWaiting() { has_waited_ = true; }
  // The latency of a log append includes the fsync, and the time that its threads wait for a CPU.
  void NoteAppend(uint64_t latency_ns);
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
  // The minimum shares of a compaction, and of the checkpoint that it waits for, grow with its age.
  void SetCompactionAge(uint64_t age_ns) { compaction_age_ns_ = age_ns; }

  // ---- work that reads a view on a lane ----
  [[nodiscard]] BackgroundPass BeginPass(WorkKind kind) const { return {kind, stored_bytes_}; }
  // Calls `start` when the next slice is due, which may be at once.
  void Schedule(const BackgroundPass& pass, std::function<void()> start);
  void FinishSlice(BackgroundPass* pass, uint64_t started_ns, uint64_t bytes);

  [[nodiscard]] uint64_t share() const { return is_busy_ ? share_ : kShareIdle; }

 private:
  struct Account {
    uint64_t guaranteed_ns = 0;                // From this time on, the kind is below its minimum share.
    std::optional<uint64_t> turn_estimate_ns;  // Set if the kind has run in the current turn.
    uint64_t* microseconds = nullptr;
    uint64_t* bytes = nullptr;
  };
  struct Slice {
    BackgroundPass pass;
    std::function<void()> start;
  };

  void EndPeriods(uint64_t count);
  void EndTurn(uint64_t duration_ns);
  [[nodiscard]] bool HasCredit(WorkKind kind) const;
  [[nodiscard]] bool IsBehind(const BackgroundPass& pass) const;

  const uint64_t* const now_ns_;
  uint64_t* const share_gauge_;
  std::array<Account, 5> accounts_;  // By WorkKind.
  std::deque<Slice> waiting_;
  uint64_t updated_ns_ = 0;
  uint64_t share_ = kShareMax;
  int64_t credit_ns_ = 0;
  uint64_t stored_bytes_ = 0;
  uint64_t compaction_age_ns_ = 0;
  uint32_t active_periods_ = 0;  // One bit for each period with requests. The lowest is the current period.
  uint64_t usual_append_ns_ = 0;
  bool is_busy_ = false, has_waited_ = false, has_refused_ = false, is_closed_ = false;
};

}  // namespace keyway::core
