// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/availability/impairment_detector.h"

#include <algorithm>
#include <utility>

namespace keyway::core {
namespace {

// These times are in election timeouts.
constexpr uint64_t kBehindElections = 2, kLogHangElections = 3, kApplyHangElections = 4;
// With equal disks, a write can wait for the fsync before its own, and so take twice as long as on the quorum.
constexpr uint64_t kSlowerThanQuorum = 3;

}  // namespace

void ImpairmentDetector::TrackLog(const Observation& now) {
  const bool has_advanced = std::exchange(log_.durable_index, now.durable_index) != now.durable_index;
  const bool is_waiting = now.durable_index < now.last_index || !now.is_term_durable;
  if (has_advanced || !is_waiting) log_.waiting_ticks = log_.quorum_ticks_max = 0;
  if (is_waiting) ++log_.waiting_ticks;
  if (now.commit_index >= std::min(log_.probe_index, now.last_index)) {
    log_.probe_index = now.last_index;
    log_.probe_ticks = 0;
  }
  log_.quorum_ticks_max = std::max(log_.quorum_ticks_max, ++log_.probe_ticks);

  // A member that cannot persist its leader's term receives no commit index, but sees the leader advance.
  const bool is_outrun = std::max(now.commit_index, now.leader_applied_index) > now.durable_index;
  const bool is_slower =
      log_.waiting_ticks >= kSlowerThanQuorum * log_.quorum_ticks_max || !now.is_term_durable;
  if (log_.waiting_ticks < election_ticks_) {
    log_.is_stalled = log_.blocks_requests = false;
  } else if (is_outrun && is_slower) {
    log_.is_stalled = true;
  }
  // A follower can apply and serve without its disk until the leader's window to it is full.
  const bool is_blocked = 3 * apply_.lag_ticks >= election_ticks_ || !now.is_term_durable;
  if (log_.is_stalled && (is_blocked || log_.waiting_ticks >= kLogHangElections * election_ticks_)) {
    log_.blocks_requests = true;
  }
}

void ImpairmentDetector::TrackApply(const Observation& now) {
  if (now.applied_index >= std::min(apply_.target_index, now.leader_applied_index)) {
    if (apply_.lag_ticks < election_ticks_) apply_.is_behind = false;
    apply_.target_index = now.leader_applied_index;
    apply_.lag_ticks = 0;
  } else {
    ++apply_.lag_ticks;
  }
  if (now.is_installing || apply_.lag_ticks >= kBehindElections * election_ticks_) apply_.is_behind = true;

  const bool has_advanced = std::exchange(apply_.applied_index, now.applied_index) != now.applied_index;
  const bool has_work = now.applied_index < std::min(now.commit_index, now.leader_applied_index);
  const bool is_idle = has_work && !has_advanced && !now.is_applying && !now.is_installing;
  apply_.idle_ticks = is_idle ? apply_.idle_ticks + 1 : 0;
}

uint32_t ImpairmentDetector::FindFault() const {
  if (log_.is_stalled) return KW_IMPAIRED_LOG_STALLED;
  if (leader_.missing_ticks >= election_ticks_) {
    return 2 * leader_.cut_off_ticks >= election_ticks_ ? KW_IMPAIRED_CUT_OFF : KW_IMPAIRED_NO_LEADER;
  }
  if (apply_.idle_ticks >= kApplyHangElections * election_ticks_) return KW_IMPAIRED_APPLY_STALLED;
  return apply_.is_behind ? KW_IMPAIRED_CATCHING_UP : KW_IMPAIRED_NONE;
}

void ImpairmentDetector::RecordTick(const Observation& now) {
  leader_.missing_ticks = now.has_leader ? 0 : leader_.missing_ticks + 1;
  leader_.cut_off_ticks = !now.has_leader && now.is_cut_off ? leader_.cut_off_ticks + 1 : 0;
  TrackApply(now);
  TrackLog(now);
  reason_ = FindFault();
}

void ImpairmentDetector::RecordNewLeader() {
  leader_ = {};
  reason_ = FindFault();
}

}  // namespace keyway::core
