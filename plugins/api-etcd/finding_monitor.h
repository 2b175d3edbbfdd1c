// SPDX-License-Identifier: Apache-2.0
//
// FindingMonitor diagnoses the cluster at intervals, on a thread of its own. It exports the findings as a metric, logs each
// one that appears or disappears, and remembers since when it exists. One mutex guards the state that other threads use.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

#include "doctor/tracker.h"
#include "etcd/inspect.pb.h"
#include "keyway/ask.hpp"
#include "keyway/metrics.hpp"

namespace keyway::doctor {
class ReportParser;
}

namespace keyway::api_etcd {

struct Server;

class FindingMonitor {
 public:
  // [control] Starts the thread. `server` must outlive this object.
  FindingMonitor(const Server* server, std::chrono::milliseconds interval);
  ~FindingMonitor();
  FindingMonitor(const FindingMonitor&) = delete;
  FindingMonitor& operator=(const FindingMonitor&) = delete;

  // [control] Lets the thread end, without waiting for it.
  void RequestStop();
  // [any] Dates the findings of a client's inspection. If they are news, the next round begins early.
  void DateFindings(keywaypb::InspectClusterResponse* inspection);

 private:
  using Time = std::chrono::steady_clock::time_point;

  void RunLoop();
  void RunRound();
  void MeasureFsyncs(const keywaypb::Histogram& histogram);
  void Publish(const doctor::FindingTracker::Changes& changes, int64_t now_ms) const;
  [[nodiscard]] int64_t ReadWallMs() const;

  const Server& server_;
  const std::chrono::milliseconds interval_;
  const Gauge last_run_, fsync_median_;
  Asker asker_;
  const std::unique_ptr<doctor::ReportParser> parser_;
  std::deque<std::pair<Time, keywaypb::Histogram>> fsyncs_;  // Of the recent rounds, oldest first.

  std::mutex mutex_;  // Guards what follows, except the thread.
  std::condition_variable changed_;
  doctor::FindingTracker tracker_;
  bool is_urgent_ = false, is_stopping_ = false;
  std::thread thread_;
};

}  // namespace keyway::api_etcd
