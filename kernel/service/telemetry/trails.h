// SPDX-License-Identifier: Apache-2.0
//
// Trails: how far each open request has got, and when. When it ends, the observers (observers.h) are told of it, and the
// log if it was slow. Times are those at which turns begin, but for the end. [core]
//
// Without observers and with no limit of slowness there are no trails: the number 0 stands for none everywhere.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/outcome.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"
#include "kernel/service/telemetry/observers.h"
#include "kernel/service/telemetry/slow_requests.h"
#include "keyway/observer.h"

namespace keyway::core {

// The word of kw_request::kernel that says when a request was submitted, until it is opened; 0: nobody has looked.
inline constexpr size_t kSubmittedAt = 3;

// When an entry was given to this member's log, when that had it, and when enough members had it. 0: nobody knows.
struct EntryTimes {
  uint64_t log_begin_ns = 0, log_end_ns = 0, committed_ns = 0;
};

class Trails {
 public:
  // All outlive it. Without a clock there are no trails.
  Trails(const Self* self, Clock* maybe_clock, Observers* maybe_observers)
      : self_(self), clock_(maybe_clock), maybe_observers_(maybe_observers) {}

  // Clients wait for the observers, and so does what they ask for: it is refused.
  bool is_full() const { return maybe_observers_ != nullptr && maybe_observers_->is_full(); }

  // ---- of a request ----
  uint32_t Begin(const kw_request& request, uint64_t submitted_ns);
  // The other members were asked, for the first time.
  void OnProposed(uint32_t trail) {
    if (trail != 0 && trails_[trail].at_ns[KW_AT_PROPOSE] == 0) Mark(trail, KW_AT_PROPOSE);
  }
  // Its own work begins. `times`: of its entry, if it has one.
  void OnBegun(uint32_t trail, const EntryTimes& times = {}) {
    if (trail == 0) return;
    Mark(trail, KW_AT_APPLY);
    uint64_t* const at_ns = trails_[trail].at_ns;
    if (at_ns[KW_AT_PROPOSE] == 0) return;
    at_ns[KW_AT_COMMIT] = times.committed_ns == 0 ? self_->now_ns : times.committed_ns;
    trails_[trail].log_begin_ns = times.log_begin_ns;
    trails_[trail].log_end_ns = times.log_end_ns;
  }
  void End(uint32_t trail, const kw_request& request, Outcome outcome, const kw_reply* maybe_reply);

  // ---- of entries ----
  // Looks how far they have got.
  void OnEntries(const raft::Raft& raft) {
    if (!is_on()) return;
    given_.Reach(raft.last_index(), self_->now_ns);
    logged_.Reach(raft.durable_index(), self_->now_ns);
    committed_.Reach(raft.applicable_index(), self_->now_ns);
  }
  // Of the next one to be applied.
  EntryTimes Take(uint64_t index) {
    return {given_.Take(index), logged_.Take(index), committed_.Take(index)};
  }

  // ---- of a watch ----
  void OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome);
  void OnWatchEnded(uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end, Outcome outcome);

  // `part` of this member has done by itself what a client may ask for with `kind`. `id`: what it is about.
  void OnOwnStep(std::string_view part, uint16_t kind, uint64_t id);

  const SlowRequests& slow_requests() const { return slow_requests_; }

  // The end of a turn.
  void Flush(bool is_last = false) {
    if (maybe_observers_ != nullptr) maybe_observers_->Flush(is_last);
  }

 private:
  struct Trail {
    uint64_t at_ns[KW_AT_END] = {};
    uint64_t log_begin_ns = 0, log_end_ns = 0;
  };
  // When entries, of which the last one was `index`, got somewhere. One that takes another's place in the log, after a
  // change of leaders, has its time.
  class Milestone {
   public:
    void Reach(uint64_t index, uint64_t now_ns) {
      if (reached_.empty() || reached_.back().index < index) reached_.push_back({index, now_ns});
    }
    uint64_t Take(uint64_t index) {
      while (!reached_.empty() && reached_.front().index < index) reached_.pop_front();
      return reached_.empty() ? 0 : reached_.front().at_ns;
    }

   private:
    struct Batch {
      uint64_t index, at_ns;
    };
    std::deque<Batch> reached_;  // That are not applied yet.
  };
  bool is_on() const {
    return maybe_observers_ != nullptr || self_->config.slow_request_ms != 0 || logs_requests();
  }
  bool logs_requests() const { return self_->logger->Enabled(KW_LOG_DEBUG); }
  void Mark(uint32_t trail, int at) { trails_[trail].at_ns[at] = self_->now_ns; }
  void TellWatch(kw_observed* watch, Outcome outcome, kw_slice key, kw_slice end);
  static void TakeLogTimes(const Trail& trail, kw_observed* out);
  void KeepIfSlow(const kw_request& request, const kw_observed& ended);
  void LogIfSlow(const kw_observed& request);
  void LogRequest(const kw_observed& request);

  const Self* const self_;
  Clock* const clock_;
  Observers* const maybe_observers_;
  struct {
    uint64_t second = 0, lines = 0, suppressed = 0;
  } request_log_;
  std::vector<Trail> trails_{1};  // [0] stands for none.
  std::vector<uint32_t> unused_;
  Milestone given_, logged_, committed_;
  std::vector<kw_touch> touches_;
  SlowRequests slow_requests_;
  uint64_t logged_ns_ = 0;
  uint64_t suppressed_ = 0;
};

}  // namespace keyway::core
