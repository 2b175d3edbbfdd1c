// SPDX-License-Identifier: Apache-2.0
#include "host/restart/start_setup.h"

#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string_view>
#include <vector>

#include "absl/strings/str_split.h"

namespace keyway {
namespace {

constexpr char kChartConfigDirectory[] = "/etc/keyway/config/";
constexpr char kImageMarker[] = "/usr/share/keyway/image-default.toml";

std::string ReadSystemFile(const char* path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

// Returns an empty string for a user's own service, which plain `systemctl` does not manage.
std::string FindSystemService(const std::string& control_groups) {
  constexpr std::string_view kSuffix = ".service";
  for (const std::string& part :
       std::vector<std::string>(absl::StrSplit(control_groups, absl::ByAnyChar("/\n")))) {
    if (part.starts_with("user@")) return "";
    if (part.ends_with(kSuffix)) return part.substr(0, part.size() - kSuffix.size());
  }
  return "";
}

// Every descendant of a service inherits these variables. Before version 248, systemd sets only INVOCATION_ID.
bool IsServiceMain() {
  const char* const main_pid = std::getenv("SYSTEMD_EXEC_PID");
  if (main_pid != nullptr) return main_pid == std::to_string(::getpid());
  return std::getenv("INVOCATION_ID") != nullptr && ::getppid() == 1;
}

}  // namespace

StartSetup ClassifyStart(const StartFacts& facts) {
  if (facts.is_container_main && facts.is_in_pod) {
    const bool is_chart = !facts.has_etcd_flags && facts.config_file.starts_with(kChartConfigDirectory);
    return {is_chart ? "helm" : "kubernetes", ""};
  }
  if (facts.is_container_main) return {"container", ""};
  const std::string service = facts.is_service_main ? FindSystemService(facts.control_groups) : "";
  return {service.empty() ? "none" : "systemd", service};
}

void ReportStartSetup(const std::string& config_file, bool has_etcd_flags, MetricsRegistry* metrics) {
  // A static pod that starts before its API server lacks the variable, but the kubelet writes every pod's hosts file.
  const bool is_in_pod = std::getenv("KUBERNETES_SERVICE_HOST") != nullptr ||
                         ReadSystemFile("/etc/hosts").starts_with("# Kubernetes-managed hosts file");
  const StartSetup setup =
      ClassifyStart({.config_file = config_file,
                     .has_etcd_flags = has_etcd_flags,
                     .is_container_main = ::getpid() == 1 || ::access(kImageMarker, F_OK) == 0,
                     .is_in_pod = is_in_pod,
                     .is_service_main = IsServiceMain(),
                     .control_groups = ReadSystemFile("/proc/self/cgroup")});
  metrics->AddCollector([setup, has_etcd_flags](MetricSink& sink) {
    sink.Gauge("keyway_start_info", "Always 1. The labels say how this member was started.", 1,
               {{"manager", setup.manager},
                {"options", has_etcd_flags ? "etcd_flags" : "file"},
                {"service", setup.service}});
  });
}

}  // namespace keyway
