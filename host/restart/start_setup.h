// SPDX-License-Identifier: Apache-2.0
//
// Finds out how this member was started, so that lib/doctor can name the right commands. The result is the metric
// keyway_start_info, which needs no login, so it contains no path.
#pragma once

#include <string>

#include "kernel/base/metrics.h"

namespace keyway {

struct StartFacts {
  std::string config_file;
  bool has_etcd_flags = false;
  bool is_container_main = false;  // It runs in Keyway's image, or is process 1.
  bool is_in_pod = false;
  bool is_service_main = false;  // systemd has started this very process.
  std::string control_groups;    // The contents of /proc/self/cgroup.
};

struct StartSetup {
  std::string manager;  // "helm", "kubernetes", "container", "systemd" or "none"
  std::string service;  // The systemd unit without ".service", or an empty string.
};

StartSetup ClassifyStart(const StartFacts& facts);

// Exports the metric for this process.
void ReportStartSetup(const std::string& config_file, bool has_etcd_flags, MetricsRegistry* metrics);

}  // namespace keyway
