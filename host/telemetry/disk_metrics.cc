// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/disk_metrics.h"

#include <pthread.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <utility>

#include "host/telemetry/directory_probe.h"

namespace keyway {
namespace {

constexpr std::chrono::seconds kDiskProbeInterval{4};

struct DiskProbeResult {
  std::mutex mutex;
  std::string fault;
  std::chrono::steady_clock::time_point time = std::chrono::steady_clock::now();
};

// The thread is never joined, because it hangs with its disk.
void StartDiskProbe(const std::string& section, const std::string& directory, MetricsRegistry* metrics) {
  if (std::error_code ignored; !std::filesystem::is_directory(directory, ignored))
    return;  // The plugin has no files.
  const auto result = std::make_shared<DiskProbeResult>();
  std::thread([result, directory] {
    pthread_setname_np(pthread_self(), "kw-disk-probe");
    // The thread polls, because no event reports that an idle disk has failed. The sleep bounds the extra I/O.
    for (DirectoryProbe probe(directory);; std::this_thread::sleep_for(kDiskProbeInterval)) {
      std::string fault = probe.FindFault();
      const std::lock_guard lock(result->mutex);
      result->fault = std::move(fault);
      result->time = std::chrono::steady_clock::now();
    }
  }).detach();
  metrics->AddCollector([result, section](MetricSink& sink) {
    const std::lock_guard lock(result->mutex);
    const std::chrono::duration<double> age = std::chrono::steady_clock::now() - result->time;
    sink.Gauge("keyway_disk_probe_age_seconds",
               "Time since a test of this section's directory last finished.", age.count(),
               {{"section", section}});
    if (result->fault.empty()) return;
    sink.Gauge("keyway_disk_unusable", "1 while the test of this section's directory fails.", 1,
               {{"section", section}, {"reason", result->fault}});
  });
}

}  // namespace

void ReportDisks(const Config& config, const std::vector<Options>& options, MetricsRegistry* metrics) {
  std::vector<std::pair<std::string, std::string>> places;  // Section, directory.
  for (size_t i = 0; i < options.size(); ++i) {
    const std::string& kind = config.plugins[i].kind;
    const std::string& directory = options[i].Text("dir");
    if ((kind == "storage" || kind == "log") && !directory.empty()) places.emplace_back(kind, directory);
  }
  for (const auto& [section, directory] : places) StartDiskProbe(section, directory, metrics);
  metrics->AddCollector([places](MetricSink& sink) {
    for (const auto& [section, directory] : places) {
      struct statvfs disk = {};
      if (statvfs(directory.c_str(), &disk) != 0) continue;
      const auto unit_bytes = static_cast<double>(disk.f_frsize);
      sink.Gauge("keyway_disk_free_bytes",
                 "Free bytes on the disk that holds the directory of this configuration section.",
                 unit_bytes * static_cast<double>(disk.f_bavail), {{"section", section}});
      sink.Gauge("keyway_disk_size_bytes",
                 "Total bytes of the disk that holds the directory of this configuration section.",
                 unit_bytes * static_cast<double>(disk.f_blocks), {{"section", section}});
    }
  });
}

std::function<uint64_t()> MakeStoreSpaceGauge(const Config& config, const std::vector<Options>& options) {
  std::string directory;
  for (size_t i = 0; i < options.size(); ++i) {
    if (config.plugins[i].kind == "storage") directory = options[i].Text("dir");
  }
  return [directory]() -> uint64_t {
    struct statvfs disk = {};
    if (statvfs(directory.c_str(), &disk) != 0 || disk.f_blocks == 0) return UINT64_MAX;
    const uint64_t free_bytes = uint64_t{disk.f_frsize} * disk.f_bavail;
    const uint64_t reserve_bytes =
        std::min<uint64_t>(uint64_t{disk.f_frsize} * disk.f_blocks / 8, 512U << 20);
    return free_bytes - std::min(free_bytes, reserve_bytes);
  };
}

}  // namespace keyway
