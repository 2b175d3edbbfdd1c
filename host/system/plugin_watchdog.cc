// SPDX-License-Identifier: Apache-2.0
#include "host/system/plugin_watchdog.h"

#include <algorithm>
#include <map>

#include "absl/strings/numbers.h"
#include "host/plugins/traced_plugin.h"
#include "host/system/last_words.h"
#include "supervision/watchdog.h"

namespace keyway {
namespace {

supervision::Deadlines ReadDeadlines(const Config& config) {
  supervision::Deadlines deadlines = {.stops_only_hangs = config.check_level == "off"};
  for (const Config::KernelSection& section : config.kernel_sections) {
    if (section.label != "check") continue;
    const auto read = [&](const char* key, uint64_t* deadline_ns) {
      uint64_t ms = 0;
      if (absl::SimpleAtoi(section.options.Text(key), &ms)) *deadline_ns = ms * 1'000'000;
    };
    read("deadline_core_warn", &deadlines.core_warn_ns);
    read("deadline_warn", &deadlines.warn_ns);
    read("deadline_stop", &deadlines.stop_ns);
    read("deadline_disk_stop", &deadlines.disk_stop_ns);
    read("deadline_control_stop", &deadlines.control_stop_ns);
  }
  return deadlines;
}

void ExportSlowCalls(const supervision::Watchdog& watchdog, MetricSink* sink) {
  std::map<MetricLabels, double> longest_s;
  for (const supervision::SlowCall& call : watchdog.ListSlowCalls()) {
    if (call.lasted_ns < 1'000'000'000) continue;
    double& seconds = longest_s[{{"plugin", call.plugin->id},
                                 {"version", call.plugin->version},
                                 {"function", call.function->name},
                                 {"may_block", call.may_block ? "true" : "false"}}];
    seconds = std::max(seconds, static_cast<double>(call.lasted_ns) * 1e-9);
  }
  for (const auto& [labels, seconds] : longest_s) {
    sink->Gauge("keyway_plugin_open_call_seconds",
                "Age of a plugin call that has been open for a second or more.", seconds, labels);
  }
}

}  // namespace

void StartPluginWatchdog(const Config& config, Logger* logger, MetricsRegistry* metrics) {
  const auto warn = [logger](const supervision::SlowCall& call) {
    MarkReportingThread();
    Log(logger, KW_LOG_WARN, "plugin_call_slow",
        {{"plugin", call.plugin->id},
         {"function", call.function->name},
         {"waits_for", call.is_completion ? "completion" : "return"},
         {"ms", call.lasted_ns / 1'000'000},
         {"version", call.plugin->version}});
  };
  auto* const watchdog =
      new supervision::Watchdog(ReadDeadlines(config), {.warn = warn, .stop = &supervision::ExitForFault});
  watchdog->Add(&GetTracedCompletions());
  metrics->AddCollector([watchdog](MetricSink& sink) { ExportSlowCalls(*watchdog, &sink); });
}

}  // namespace keyway
