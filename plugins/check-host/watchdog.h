// SPDX-License-Identifier: Apache-2.0
//
// The watchdog of lib/supervision, for a host that has none. keywayd runs its own.
#pragma once

#include "pending.h"
#include "supervision/watchdog.h"

namespace keyway::check {

using supervision::Deadlines;

class Watchdog : public supervision::Watchdog {
 public:
  Watchdog(const Logger& log, Deadlines deadlines)
      : supervision::Watchdog(deadlines, {.warn = std::bind_front(&Warn, log), .stop = &Stop}) {}

 private:
  static void Warn(const Logger& log, const supervision::SlowCall& call) {
    log.Warn("plugin_call_slow", {{"plugin", call.plugin->id},
                                  {"function", call.function->name},
                                  {"waits_for", call.is_completion ? "completion" : "return"},
                                  {"ms", call.lasted_ns / 1'000'000},
                                  {"version", call.plugin->version}});
  }
  static void Stop(const supervision::Fault& fault) {
    Subject::Of(fault).Condemn(fault.culprit.function->name, "within-the-deadline", fault.what);
  }
};

}  // namespace keyway::check
