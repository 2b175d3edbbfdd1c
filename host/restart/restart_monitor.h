// SPDX-License-Identifier: Apache-2.0
//
// RestartMonitor runs a RestartProbe on a thread of its own, logs each change of the result, and exports it as a metric.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "host/restart/restart_probe.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

class RestartMonitor {
 public:
  // `logger` and `metrics` must live until the process exits.
  RestartMonitor(RestartProbe probe, Logger* logger, MetricsRegistry* metrics);

  // [control] Starts the thread. `keys` are the master keys of the start. Until Stop(), that thread passes the result of each
  // check to `on_options`: see RestartProbe::FindFault().
  void Start(const kw_keys& keys, bool is_store_volatile, std::function<void(const std::string&)> on_options);
  // [control] Ends the checks without waiting for the thread, which may hang with a file system.
  void Stop();
  // [any] Returns why the member could not start again, or an empty string. It is for administrators only.
  [[nodiscard]] std::string DescribeFault() const;

 private:
  struct Shared;
  std::shared_ptr<Shared> shared_;
};

}  // namespace keyway
