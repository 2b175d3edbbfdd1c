// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/disk_metrics.h"

#include <linux/magic.h>
#include <pthread.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "host/common/environment.h"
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

// Returns the section and the directory of the store and of the log.
std::vector<std::pair<std::string, std::string>> ListDataPlaces(const Config& config,
                                                                const std::vector<Options>& options) {
  std::vector<std::pair<std::string, std::string>> places;
  for (size_t i = 0; i < options.size(); ++i) {
    const std::string& kind = config.plugins[i].kind;
    const std::string& directory = options[i].Text("dir");
    if ((kind == "storage" || kind == "log") && !directory.empty()) places.emplace_back(kind, directory);
  }
  return places;
}

// Returns the kind of memory that holds the directory, or an empty string if it is on a disk or that is unknown.
std::string FindVolatileMedium(const std::string& directory) {
  struct statfs file_system = {};
  struct stat status = {};
  if (statfs(directory.c_str(), &file_system) != 0 || stat(directory.c_str(), &status) != 0) return "";
  if (file_system.f_type == TMPFS_MAGIC) return "tmpfs";
  if (file_system.f_type == RAMFS_MAGIC) return "ramfs";
  const std::string link =
      "/sys/dev/block/" + std::to_string(major(status.st_dev)) + ":" + std::to_string(minor(status.st_dev));
  std::error_code ignored;
  const std::string device = std::filesystem::read_symlink(link, ignored).filename();
  return device.starts_with("zram") || device.starts_with("ram") ? "/dev/" + device : "";
}

}  // namespace

void ReportVolatileDisks(const Config& config, const std::vector<Options>& options, Logger* logger,
                         MetricsRegistry* metrics) {
  if (IsVariableTrue("KEYWAY_TEMPORARY_DATA")) return;
  for (const auto& [section, directory] : ListDataPlaces(config, options)) {
    const std::string medium = FindVolatileMedium(directory);
    if (medium.empty()) continue;
    Log(logger, KW_LOG_WARN, "data_not_durable",
        {{"dir", directory},
         {"medium", medium},
         {"hint",
          "a reboot loses this data. Move it to a disk, or set KEYWAY_TEMPORARY_DATA=true if that is "
          "intended"}});
    Set(metrics->Gauge("keyway_disk_volatile",
                       "1 if the directory of this configuration section is in memory.",
                       {{"section", section}, {"medium", medium}}),
        1);
  }
}

void ReportDisks(const Config& config, const std::vector<Options>& options, MetricsRegistry* metrics) {
  const auto places = ListDataPlaces(config, options);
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
