// SPDX-License-Identifier: Apache-2.0
//
// ImpairmentDetector decides from one observation per tick whether a running member is worse off than the rest of its
// cluster. It compares the member with the others, so a cluster that is slow as a whole has no impaired member.
//
// Time is counted in ticks. A process that was paused or starved has seen few of them, and so blames neither its disk nor
// its peers. The class does no I/O, and belongs to the core thread.
#pragma once

#include <cstdint>

#include "keyway/kernel.h"

namespace keyway::core {

class ImpairmentDetector {
 public:
  struct Observation {
    bool has_leader = true;   // A follower hears its leader, or a leader hears its quorum.
    bool is_cut_off = false;  // The other voters may have a leader without this member.
    uint64_t last_index = 0, durable_index = 0, commit_index = 0, applied_index = 0;
    uint64_t leader_applied_index = 0;  // 0 if it is unknown.
    bool is_term_durable = true;
    bool is_applying = false;    // Apply or the store makes progress, even if the applied index stands still.
    bool is_installing = false;  // The state is being replaced by a snapshot.
  };

  explicit ImpairmentDetector(uint64_t election_ticks) : election_ticks_(election_ticks) {}

  void RecordTick(const Observation& now);
  // Ends an impairment that the lack of a leader has caused, without waiting for the next tick.
  void RecordNewLeader();

  // Returns a KW_IMPAIRED_ constant other than STARTING, RECOVERING and FENCED.
  [[nodiscard]] uint32_t reason() const { return reason_; }
  // Returns whether requests complete without delay. A member with a stalled log keeps applying for a while.
  [[nodiscard]] bool can_serve() const {
    return reason_ == KW_IMPAIRED_NONE || (reason_ == KW_IMPAIRED_LOG_STALLED && !log_.blocks_requests &&
                                           leader_.missing_ticks < election_ticks_);
  }
  // Returns for how many ticks the log has had unfinished writes and has finished none.
  [[nodiscard]] uint64_t fsync_ticks() const { return log_.waiting_ticks; }
  [[nodiscard]] uint64_t leaderless_ticks() const { return leader_.missing_ticks; }

 private:
  void TrackLog(const Observation& now);
  void TrackApply(const Observation& now);
  [[nodiscard]] uint32_t FindFault() const;

  const uint64_t election_ticks_;
  uint32_t reason_ = KW_IMPAIRED_NONE;
  struct {
    uint64_t missing_ticks = 0, cut_off_ticks = 0;
  } leader_;
  struct {
    uint64_t durable_index = 0, waiting_ticks = 0;
    // The time that the quorum needs is measured on one entry after another.
    uint64_t probe_index = 0, probe_ticks = 0, quorum_ticks_max = 0;
    bool is_stalled = false, blocks_requests = false;
  } log_;
  struct {
    uint64_t applied_index = 0, idle_ticks = 0;
    uint64_t target_index = 0, lag_ticks = 0;  // The leader had applied the target this many ticks ago.
    bool is_behind = false;
  } apply_;
};

}  // namespace keyway::core
