// SPDX-License-Identifier: Apache-2.0
#include "host/common/machine_defaults.h"

#include <malloc.h>
#include <pthread.h>
#include <sys/resource.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "resources/limits.h"

namespace keyway {
namespace {

struct MachineDefaults {
  resources::Limits limits;
  std::vector<ConfigError> errors;
  uint64_t io_threads = 1;
  uint64_t password_threads = 1;
  MemoryBudget memory;
};

// The variables serve members that share a machine without a cgroup of their own.
void ReadLimitVariables(MachineDefaults* defaults) {
  if (const char* const text = std::getenv("KEYWAY_CPU_LIMIT"); text != nullptr && *text != '\0') {
    double cpus = 0;
    if (absl::SimpleAtod(text, &cpus) && cpus > 0 && cpus <= 1e6) {
      defaults->limits.cpus = cpus;
    } else {
      defaults->errors.push_back(
          {{}, "KEYWAY_CPU_LIMIT: expected a number of CPUs, such as 4 or 0.5, got " + QuoteToml(text)});
    }
  }
  if (const char* const text = std::getenv(resources::kMemoryLimitVariable);
      text != nullptr && *text != '\0') {
    if (const std::optional<uint64_t> bytes = resources::ReadMemoryLimitVariable()) {
      defaults->limits.memory_bytes = *bytes;
    } else {
      defaults->errors.push_back(
          {{},
           "KEYWAY_MEMORY_LIMIT: expected a size of at least 1MiB, such as 8GiB, got " + QuoteToml(text)});
    }
  }
}

MachineDefaults DeriveMachineDefaults() {
  MachineDefaults defaults;
  defaults.limits = resources::ReadLimits();
  ReadLimitVariables(&defaults);
  // Client connections take about half of the CPU time. The core thread saturates before eight threads do.
  defaults.io_threads = static_cast<uint64_t>(std::clamp(defaults.limits.cpus / 2, 1.0, 8.0));
  // With at most one thread for each whole CPU, the scheduler leaves the core thread about half of a CPU or more. Each thread
  // also has a queue of up to 32 MiB.
  const auto threads_by_memory = static_cast<double>(defaults.limits.memory_bytes >> 28);
  defaults.password_threads =
      static_cast<uint64_t>(std::clamp(std::min(defaults.limits.cpus, threads_by_memory), 1.0, 64.0));
  defaults.memory = DeriveMemoryBudget(defaults.limits.memory_bytes);
  return defaults;
}

MachineDefaults& GetMachineDefaults() {
  static MachineDefaults defaults = DeriveMachineDefaults();
  return defaults;
}

std::string ShowMebibytes(uint64_t bytes) { return absl::StrCat(bytes >> 20, "MiB"); }

void ApplyCacheDefault(uint64_t cache_bytes, Config* config) {
  for (Config::KernelSection& section : config->kernel_sections) {
    for (Option& option : section.options.list) {
      if (section.label != "cache" || option.key != "bytes" || option.line != 0) continue;
      config->cache_bytes = cache_bytes;
      option.values = {std::to_string(config->cache_bytes)};
      option.literal = QuoteToml(ShowMebibytes(cache_bytes));
    }
  }
}

// Other plugins may have options with the same names and other meanings, so each default is for one plugin.
bool IsSectionOf(const PluginSection& section, const std::string& id) {
  return section.plugin == id || section.plugin.ends_with("/" + id + ".so");
}

// The node raises its limit to the hard limit, and leaves a quarter of it to files and peers.
uint64_t DeriveOpenTablesMax() {
  rlimit limit = {};
  const uint64_t descriptors = getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : 0;
  return std::clamp<uint64_t>(descriptors / 8, 512, 16'384);
}

}  // namespace

void ApplyMachineDefaults(Config* config, std::vector<ConfigError>* errors) {
  const MachineDefaults& defaults = GetMachineDefaults();
  errors->insert(errors->end(), defaults.errors.begin(), defaults.errors.end());
  ApplyCacheDefault(defaults.memory.cache_bytes, config);
  for (PluginSection& section : config->plugins) {
    if (IsSectionOf(section, "storage-rocksdb")) {
      section.defaults["block_cache"] = ShowMebibytes(defaults.memory.block_cache_bytes);
      section.defaults["write_buffer"] = ShowMebibytes(defaults.memory.write_buffer_bytes);
      section.defaults["max_open_files"] = std::to_string(DeriveOpenTablesMax());
    }
    if (IsSectionOf(section, "auth-password"))
      section.defaults["threads"] = std::to_string(defaults.password_threads);
    if (!IsSectionOf(section, "api-etcd")) continue;
    section.defaults["io_threads"] = std::to_string(defaults.io_threads);
    section.defaults["client_buffer_bytes"] = ShowMebibytes(defaults.memory.client_buffer_bytes);
    section.defaults["stream_memory_bytes"] = ShowMebibytes(defaults.memory.stream_memory_bytes);
    section.defaults["max_response_bytes"] = ShowMebibytes(defaults.memory.max_response_bytes);
    section.defaults["handshake_slots"] = std::to_string(defaults.memory.handshake_slots);
  }
}

const MemoryBudget& GetMemoryBudget() { return GetMachineDefaults().memory; }

void ResizeMemoryBudget(uint64_t limit_bytes) {
  GetMachineDefaults().memory = DeriveMemoryBudget(limit_bytes);
}

void ConfigureAllocator() {
  constexpr uint64_t kMappedBytesMax = 32 << 20;  // glibc accepts no higher threshold.
  const uint64_t slack_bytes = GetMemoryBudget().allocator_slack_bytes;
  mallopt(M_TRIM_THRESHOLD, static_cast<int>(slack_bytes));
  mallopt(M_MMAP_THRESHOLD, static_cast<int>(std::min(slack_bytes, kMappedBytesMax)));
  // RLIMIT_DATA counts whole stacks, and those of the usual 8 MiB would take 270 MiB. glibc also uses the smaller size
  // if RLIMIT_STACK is unlimited.
  constexpr size_t kSmallStackBytes = 2 << 20;
  if (rlimit limit = {}; getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur < (uint64_t{2} << 30)) {
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, kSmallStackBytes);
    pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
    mallopt(M_ARENA_MAX, 1);  // The limit would also count the highest use of each further arena permanently.
  }
  // Each further arena reserves addresses in steps of 64 MiB, which would use up RLIMIT_AS before the guard can act.
  if (rlimit limit = {}; getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) {
    constexpr uint64_t kAddressBytesPerArena = uint64_t{2} << 30;
    mallopt(M_ARENA_MAX,
            static_cast<int>(std::clamp<uint64_t>(limit.rlim_cur / kAddressBytesPerArena, 1, 64)));
  }
}

void ReportMachineDefaults(Logger* logger, MetricsRegistry* metrics) {
  const MachineDefaults& defaults = GetMachineDefaults();
  Log(logger, KW_LOG_INFO, "defaults_derived",
      {{"cpus", absl::StrCat(defaults.limits.cpus)},
       {"memory", ShowMebibytes(defaults.limits.memory_bytes)},
       {"io_threads", defaults.io_threads},
       {"cache_bytes", ShowMebibytes(defaults.memory.cache_bytes)},
       {"client_buffer_bytes", ShowMebibytes(defaults.memory.client_buffer_bytes)},
       {"stream_memory_bytes", ShowMebibytes(defaults.memory.stream_memory_bytes)},
       {"max_response_bytes", ShowMebibytes(defaults.memory.max_response_bytes)},
       {"handshake_slots", defaults.memory.handshake_slots},
       {"password_threads", defaults.password_threads}});
  metrics->AddCollector([limits = defaults.limits](MetricSink& sink) {
    sink.Gauge("keyway_cpu_limit_cores", "CPUs that this member could use at its start.", limits.cpus);
  });
}

}  // namespace keyway
