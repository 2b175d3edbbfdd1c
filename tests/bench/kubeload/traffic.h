// SPDX-License-Identifier: Apache-2.0
//
// The requests of all API servers, on a fixed schedule that does not wait for responses (an open loop).
// docs/reference/benchmarks.md describes the workload.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "model.h"
#include "watcher.h"
#include "writer.h"

namespace keyway::kubeload {

class Traffic {
 public:
  explicit Traffic(Model* model) : model_(model), writer_(model) {}

  // Connects the API servers, spread over the endpoints, and opens their watches. Returns false if the run has failed.
  bool Connect(const std::vector<std::string>& endpoints);
  // Sends the traffic, and then checks that every watch received exactly the acknowledged changes. The run
  // fails as soon as `is_stopped` returns true. The traffic ends before its duration when `is_complete` returns true.
  void Run(const std::function<bool()>& is_stopped, const std::function<bool()>& is_complete);

 private:
  struct ApiServer {
    std::array<Connection*, kKindCount> connections{};
    std::deque<Watcher> watchers;  // By kind.
    uint64_t event_lease = 0;
  };
  // Calls `act` with 0, 1, 2 and so on, at `offset_s + index * interval_s`.
  using Act = std::function<void(uint64_t index, uint64_t planned_ns)>;
  struct Ticker {
    double offset_s, interval_s;
    Act act;
    uint64_t next = 0;
  };

  ApiServer& PickServer(uint64_t index) { return servers_[index % servers_.size()]; }
  void GrantEventLease(ApiServer* server);
  void PlanNodes();
  void PlanPods();
  void PlanReads();
  void PlanCompactions();
  void SendDue(double until_s);
  void CheckWatches();

  Model* const model_;
  Writer writer_;
  std::deque<ApiServer> servers_;
  std::vector<Ticker> tickers_;
  uint64_t start_ns_ = 0;
  double duration_s_ = 0;
};

}  // namespace keyway::kubeload
