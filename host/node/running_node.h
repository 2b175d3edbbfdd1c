// SPDX-License-Identifier: Apache-2.0
//
// RunningNode is the kernel's member together with the parts of the host that other threads reach. The control thread
// creates and destroys it.
#pragma once

#include <memory>

#include "host/admission/gate.h"
#include "host/live/live_config.h"
#include "host/memory/memory_guard.h"
#include "host/plugins/plugin_set.h"
#include "host/reports/node_presenter.h"
#include "host/restart/restart_monitor.h"
#include "host/telemetry/observers.h"
#include "host/telemetry/vitals.h"
#include "host/times/time_keeper.h"
#include "kernel/api/member_handle.h"

namespace keyway {

struct RunningNode {
  // `plugins` are started. All pointers are borrowed, and must outlive this object. The node is not started yet.
  RunningNode(const Config& config, core::CoreConfig core, const PluginSet& plugins, NodeServices* services,
              LiveConfig* live, const RestartMonitor* restart_monitor);

  // Stops the node, and then offers the observers its last requests.
  void Stop();

  NodePresenter presenter;
  times::TimeKeeper time_keeper;
  Vitals vitals;
  core::PluginEndedRequests plugin_ended;
  const std::unique_ptr<core::Observers> maybe_observers;
  const std::unique_ptr<core::MemberHandle> node;
  admission::Gate gate;
  MemoryGuard memory;

 private:
  // [core] Returns the clients and rules that findings name. MemberView::suspects in lib/doctor receives them.
  [[nodiscard]] Vitals::Suspects ListSuspects(uint64_t now_ns);
  core::CoreDeps MakeCoreDeps(const Config& config, const PluginSet& plugins, NodeServices* services,
                              LiveConfig* live);
};

}  // namespace keyway
