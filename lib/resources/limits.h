// SPDX-License-Identifier: Apache-2.0
//
// The CPU and memory that this process may use. Files that are missing, unreadable or malformed set no limit.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace keyway::resources {

struct Limits {
  double cpus = 1;  // A quota can make it a fraction.
  uint64_t memory_bytes = 0;
};

struct CpuQuota {
  double cpus = 0;  // It is 0 without a quota.
  double period_seconds = 0;
  uint64_t throttled_periods = 0;  // The periods so far in which the cgroup used up its quota.
};

// The cgroups of this process, in version 1, version 2 or a mix of both. The methods may be called on any thread.
class Cgroups {
 public:
  // `root` is put before every path, so that tests can supply a directory tree.
  explicit Cgroups(const std::string& root = "");

  // These return the tightest current limit of the process's cgroup and its visible ancestors.
  [[nodiscard]] CpuQuota ReadCpuQuota() const;
  [[nodiscard]] uint64_t ReadMemoryLimit() const;  // It is UINT64_MAX without a limit.

  // Returns `machine`, lowered to the limits of the cgroups.
  [[nodiscard]] Limits Restrict(Limits machine) const;

 private:
  std::vector<std::string> cpu_directories_, memory_directories_;
};

// Returns the number of CPUs in the calling thread's affinity mask.
double CountUsableCpus();

// Returns the lowest of the machine's size, the CPU affinity, the limits of the cgroups, RLIMIT_AS and RLIMIT_DATA.
Limits ReadLimits(const Cgroups& cgroups = Cgroups());

// The operator's statement of the memory limit, for members that share a machine without a cgroup of their own.
inline constexpr const char* kMemoryLimitVariable = "KEYWAY_MEMORY_LIMIT";
// Returns its value, or nothing unless it is a size of at least 1 MiB.
std::optional<uint64_t> ReadMemoryLimitVariable();

struct MemoryUse {
  uint64_t anonymous_bytes = 0;  // Resident memory that no file backs.
  uint64_t locked_bytes = 0;     // An upper bound of the resident file pages that are locked.
  // The size of the new mappings that RLIMIT_DATA and RLIMIT_AS allow. They also count unused memory, such as stacks.
  uint64_t mappable_bytes = UINT64_MAX;
};

// Measures the memory of this process. Any thread may call it.
class MemoryMeter {
 public:
  explicit MemoryMeter(const std::string& status_path = "/proc/self/status");
  ~MemoryMeter();
  MemoryMeter(const MemoryMeter&) = delete;
  MemoryMeter& operator=(const MemoryMeter&) = delete;

  // Reports no use if /proc is not mounted.
  [[nodiscard]] MemoryUse Read() const;

 private:
  const int status_;  // It stays open, because the process can run out of descriptors.
};

}  // namespace keyway::resources
