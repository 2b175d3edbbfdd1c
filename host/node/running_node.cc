// SPDX-License-Identifier: Apache-2.0
#include "host/node/running_node.h"

#include <algorithm>
#include <array>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "host/common/machine_defaults.h"
#include "host/data/data_plugins.h"
#include "host/node/node_host.h"
#include "host/reports/inventory_json.h"
#include "host/reports/report_json.h"
#include "host/system/real_clock.h"
#include "host/telemetry/disk_metrics.h"
#include "host/times/time_file.h"

namespace keyway {
namespace {

std::unique_ptr<core::Observers> MakeObservers(const PluginSet& plugins, const NodeServices& services) {
  std::vector<core::ObserverRole> roles;
  for (const Role<kw_request_observer>* role : plugins.RequestObservers())
    roles.push_back({role->plugin, &role->table});
  if (roles.empty()) return nullptr;
  return std::make_unique<core::Observers>(std::move(roles), services.clock, services.metrics);
}

// Returns a writer of a report's field that calls `format` only when the field's version has changed.
template <typename ReadVersion, typename Format>
auto CacheField(ReadVersion read_version, Format format) {
  using Cached = std::pair<std::optional<uint64_t>, std::string>;
  return [read_version, format, views = std::array<Cached, 2>()](bool is_for_admin) mutable {
    auto& [version, json] = views[is_for_admin ? 1 : 0];
    if (const uint64_t current = read_version(); std::exchange(version, current) != current)
      json = format(is_for_admin);
    return json;
  };
}

}  // namespace

RunningNode::RunningNode(const Config& config, core::CoreConfig core, const PluginSet& plugins,
                         NodeServices* services, LiveConfig* live, const RestartMonitor* restart_monitor)
    : presenter(kProduct),
      time_keeper(times::ReadTimeFile(config.member_dir()), core.tick_ms, services->clock, services->logger),
      vitals(services->metrics, services->clock),
      maybe_observers(MakeObservers(plugins, *services)),
      node(core::MemberHandle::Create(std::move(core), MakeCoreDeps(config, plugins, services, live),
                                      services->clock, &RealClock::ThreadCpuNs, config.listen_peer_urls)),
      gate(node.get(), plugins.AdmissionPlugins(), &services->authenticators.caller_groups(), services->clock,
           services->metrics),
      memory(GetMemoryBudget().limit_bytes, node.get(), services->clock, services->logger,
             services->metrics) {
  presenter.AddReportField("inventory", CacheField([services] { return services->inventory_version.load(); },
                                                   [services](bool is_for_admin) {
                                                     return InventoryJson(services->ReadInventory(),
                                                                          is_for_admin);
                                                   }));
  presenter.AddReportField("node_options", [json = FormatNodeOptionsJson(config)](bool is_for_admin) {
    return is_for_admin ? json : "[]";
  });
  presenter.AddReportField("settings",
                           CacheField([live] { return live->view_version(); },
                                      [live](bool is_for_admin) { return live->ViewJson(is_for_admin); }));
  presenter.AddReportField("suspects", [this, services, restart_monitor](bool is_for_admin) {
    if (!is_for_admin) return FormatTextsJson({});
    Vitals::Suspects suspects = ListSuspects(services->clock->MonoNs());
    if (std::string fault = restart_monitor->DescribeFault(); !fault.empty())
      suspects["restart_fault"] = std::move(fault);
    return FormatTextsJson(suspects);
  });
  for (const Options& options : plugins.PluginOptions()) {
    const int64_t buffer_bytes = options.Number("client_buffer_bytes");
    if (buffer_bytes > 0) gate.FitToClientBuffer(static_cast<uint64_t>(buffer_bytes));
  }
  live->SubscribeToRules(KW_RULE_LIMIT, [this](const admission::Gate::Rules& rules) {
    gate.SetRules(rules);
    vitals.SetLimits(rules);
  });
  gate.ranking().SetConnectionLister(std::bind_front(&ConnectionSources::List, &services->connections));
  services->kernel_self.store(this);
}

// The gate and the memory guard do not exist yet, but the host uses them only while the node runs.
core::CoreDeps RunningNode::MakeCoreDeps(const Config& config, const PluginSet& plugins,
                                         NodeServices* services, LiveConfig* live) {
  const core::NodeHost::Dependencies host = {live,
                                             services->clock,
                                             maybe_observers.get(),
                                             &presenter,
                                             &time_keeper,
                                             &gate,
                                             &memory,
                                             &vitals,
                                             &plugin_ended,
                                             &services->recorder,
                                             &services->connections,
                                             &services->is_everyone_admin};
  core::CoreDeps deps = CoreDepsOf(plugins, *services);
  deps.measure_store_space = MakeStoreSpaceGauge(config, plugins.PluginOptions());
  deps.make_host = [host](const core::Kernel& kernel) {
    return std::make_unique<core::NodeHost>(kernel, host);
  };
  return deps;
}

Vitals::Suspects RunningNode::ListSuspects(uint64_t now_ns) {
  Vitals::Suspects suspects = vitals.ListSuspects();
  if (suspects.contains("refused_client")) suspects["refusing_rule"] = gate.FindRefusingRule();
  if (admission::Gate::DelayCause delay = gate.FindDelayCause(); !delay.plugin.empty()) {
    const bool has_rule = !delay.rule.empty();
    suspects[has_rule ? "delaying_rule" : "delaying_plugin"] =
        std::move(has_rule ? delay.rule : delay.plugin);
  }
  if (std::string rule = gate.FindTemporaryDelayRule(); !rule.empty())
    suspects["throttling_rule"] = std::move(rule);
  const admission::Ranking::Rows addresses = gate.ranking().BuildReport(1, now_ns).addresses;
  const auto add_holder = [&](const char* key, uint64_t admission::Load::* held, uint64_t count_min) {
    const auto row =
        std::ranges::max_element(addresses, {}, [held](const auto& one) { return one.second.*held; });
    if (row != addresses.end() && row->second.*held >= count_min)
      suspects[key] = absl::CHexEscape(row->first);
  };
  // Streams without watches use the same memory, so a few watches do not make their holder the cause.
  add_holder("watches_holder", &admission::Load::watches, 100);
  add_holder("connections_holder", &admission::Load::connections, 2);
  return suspects;
}

void RunningNode::Stop() {
  node->Stop();
  if (maybe_observers != nullptr) maybe_observers->Stop();
}

}  // namespace keyway
