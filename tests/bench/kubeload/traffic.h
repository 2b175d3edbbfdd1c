// SPDX-License-Identifier: Apache-2.0
//
// The requests of all API servers, on a fixed schedule that does not wait for responses (an open loop).
// docs/reference/benchmarks.md describes the workload.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <vector>

#include "api_server.h"
#include "model.h"
#include "writer.h"

namespace keyway::kubeload {

class Traffic {
 public:
  explicit Traffic(Model* model);

  // Starts the API servers and sends the traffic, while it follows the driver's commands. It then checks that every cache
  // holds exactly the acknowledged changes.
  void Run();

 private:
  // Calls `act` with 0, 1, 2 and so on, at `offset_s + index * interval_s`.
  using Act = std::function<void(uint64_t index, uint64_t planned_ns)>;
  struct Ticker {
    double offset_s, interval_s;
    Act act;
    uint64_t next = 0;
  };

  ApiServer& PickServer(uint64_t index) { return servers_[index % servers_.size()]; }
  bool AreServersReady() const;
  void StartServers();
  // Prints the duration of a start once it has ended.
  void ReportStart();
  // Waits as long as lists make progress. Returns false if the run has failed.
  bool AwaitServers();
  void PlanNodes();
  void PlanPods();
  void PlanReads();
  void PlanCompactions();
  void SendDue(double until_s);
  void ObeyCommand(double now_s);
  void RunCacheTimers(uint64_t now_ns);
  void FollowProgress(uint64_t now_ns);
  void SendTraffic();
  void CheckCaches();

  Model* const model_;
  Writer writer_;
  std::deque<ApiServer> servers_;
  std::vector<Ticker> tickers_;
  std::optional<uint64_t> servers_starting_since_ns_;
  uint64_t start_ns_ = 0;  // Of the traffic. It is 0 during the first start of the API servers.
  uint64_t next_timers_ns_ = 0;
  uint64_t next_command_ns_ = 0;
  uint64_t reported_failures_ = 0;
  double duration_s_;
  bool may_compact_;
};

}  // namespace keyway::kubeload
