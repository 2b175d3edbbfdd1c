// SPDX-License-Identifier: Apache-2.0
//
// Prints one line of JSON for each second of traffic. tests/bench/sustained.py groups the lines into windows.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <set>
#include <vector>

namespace keyway::kubeload {

// A write belongs to the second in which it was planned, however late its response is.
class Timeline {
 public:
  void Start(uint64_t start_ns) { start_ns_ = start_ns; }

  void PlanWrite(uint64_t planned_ns);
  void FinishWrite(uint64_t planned_ns, uint64_t latency_us);
  // Failed requests belong to the second in which they failed.
  void AddFailures(uint64_t now_ns, uint64_t count);
  void NoteWatchLag(uint64_t lag_us) { watch_lag_us_ = std::max(watch_lag_us_, lag_us); }
  void StartList(uint64_t planned_ns) { open_lists_.insert(planned_ns); }
  void FinishList(uint64_t planned_ns, uint64_t latency_us);
  bool has_open_lists() const { return !open_lists_.empty(); }

  // Prints the seconds that ended before `planned_until_ns`. It waits two more seconds for their missing responses,
  // and then reports those writes as unanswered.
  void PrintFinished(uint64_t planned_until_ns);
  void PrintRemaining();

 private:
  struct Second {
    uint64_t unanswered = 0, failed = 0;
    std::vector<uint32_t> writes;  // By latency, in steps of 100 microseconds.
  };

  // Returns nullptr if that second has been printed.
  Second* FindSecond(uint64_t time_ns);
  void PrintOldest();

  uint64_t start_ns_ = 0;
  uint64_t printed_ = 0;
  std::deque<Second> seconds_;          // The first has the number `printed_`.
  std::multiset<uint64_t> open_lists_;  // Their planned times.
  uint64_t watch_lag_us_ = 0;           // The maximum since the previous line.
  uint64_t list_us_ = 0;                // The maximum since the previous line.
};

}  // namespace keyway::kubeload
