// SPDX-License-Identifier: Apache-2.0
//
// The formats are described in cgroups(7), cgroup_namespaces(7) and proc(5).
#include "resources/limits.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <optional>
#include <sstream>
#include <string_view>

#include "keyway/option.h"
#include "keyway/slice.hpp"

namespace keyway::resources {
namespace {

using Words = std::vector<std::string>;

Words SplitAt(const std::string& text, char separator) {
  Words words;
  std::istringstream stream(text);
  for (std::string word; std::getline(stream, word, separator);) words.push_back(word);
  return words;
}

bool ListContains(const std::string& list, const std::string& name) {
  return ("," + list + ",").find("," + name + ",") != std::string::npos;
}

// Returns 0 for anything but a positive integer, such as "max" and "-1".
uint64_t ParsePositive(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size() ? value : 0;
}

// Returns the number that is word `position` of a file, or 0.
uint64_t ReadNumberAt(const std::string& path, int position = 0) {
  std::ifstream file(path);
  std::string word;
  for (int i = 0; i <= position; ++i) file >> word;
  return file.fail() ? 0 : ParsePositive(word);
}

// Returns the number that follows the word `name` in a file, or 0.
uint64_t ReadNamedNumber(const std::string& path, std::string_view name) {
  std::ifstream file(path);
  for (std::string word; file >> word;) {
    if (word == name && file >> word) return ParsePositive(word);
  }
  return 0;
}

// mountinfo writes spaces, tabs, newlines and backslashes as octal escapes.
std::string UnescapeMountPath(std::string path) {
  for (size_t at = 0; (at = path.find('\\', at)) != std::string::npos && at + 4 <= path.size(); ++at) {
    const char* const end = path.data() + at + 4;
    int code = 0;
    if (std::from_chars(end - 3, end, code, 8).ptr == end) path.replace(at, 4, 1, static_cast<char>(code));
  }
  return path;
}

struct CgroupPath {
  std::string path;
  bool is_v1 = false;
};

// A controller that is bound to a version 1 hierarchy is absent from the unified one.
std::optional<CgroupPath> FindOwnCgroup(const std::string& root, const std::string& controller) {
  std::optional<CgroupPath> unified;
  std::ifstream file(root + "/proc/self/cgroup");
  for (std::string line; std::getline(file, line);) {
    const size_t first = line.find(':'), second = line.find(':', first + 1);
    if (second == std::string::npos) continue;
    const std::string controllers = line.substr(first + 1, second - first - 1);
    if (ListContains(controllers, controller)) return CgroupPath{line.substr(second + 1), true};
    if (controllers.empty()) unified = CgroupPath{line.substr(second + 1), false};
  }
  return unified;
}

// Returns the names that lead from the root of a mount down to a cgroup, or nothing if the mount does not contain it.
std::optional<Words> FindStepsBelow(const std::string& mount_root, const std::string& path) {
  Words above = SplitAt(mount_root, '/'), steps = SplitAt(path, '/');
  std::erase(above, "");
  std::erase(steps, "");
  const auto [unmatched, rest] = std::ranges::mismatch(above, steps);
  // A mount from outside the cgroup namespace shows an ancestor, but the names below it are hidden.
  if (unmatched != above.end()) return above.back() == ".." ? std::optional(Words()) : std::nullopt;
  steps.erase(steps.begin(), rest);
  if (std::ranges::count(steps, "..") != 0) return std::nullopt;
  return steps;
}

// Returns the directories of the process's cgroup and of its ancestors.
Words FindDirectories(const std::string& root, const std::string& controller) {
  const std::optional<CgroupPath> own = FindOwnCgroup(root, controller);
  Words directories;
  if (!own) return directories;
  std::ifstream file(root + "/proc/self/mountinfo");
  for (std::string line; std::getline(file, line);) {
    const size_t dash = line.find(own->is_v1 ? " - cgroup " : " - cgroup2 ");
    if (dash == std::string::npos) continue;
    if (own->is_v1 && !ListContains(line.substr(line.rfind(' ') + 1), controller)) continue;
    const Words fields = SplitAt(line.substr(0, dash), ' ');
    if (fields.size() < 5) continue;
    const std::optional<Words> steps = FindStepsBelow(UnescapeMountPath(fields[3]), own->path);
    if (!steps) continue;
    directories.push_back(root + UnescapeMountPath(fields[4]));
    for (const std::string& step : *steps) directories.push_back(directories.back() + "/" + step);
  }
  return directories;
}

uint64_t ReadMachineMemory() {
  // System containers report their own size in this file, but not in sysconf().
  const uint64_t kibibytes = ReadNamedNumber("/proc/meminfo", "MemTotal:");
  if (kibibytes != 0) return kibibytes << 10;
  return static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES)) * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
}

uint64_t ReadRlimit(int resource) {
  rlimit limit{};
  if (getrlimit(resource, &limit) != 0) return UINT64_MAX;
  // Linux enforces the hard limit on data if the soft limit is 0.
  return limit.rlim_cur != 0 ? limit.rlim_cur : limit.rlim_max;
}

}  // namespace

Cgroups::Cgroups(const std::string& root)
    : cpu_directories_(FindDirectories(root, "cpu")), memory_directories_(FindDirectories(root, "memory")) {}

CpuQuota Cgroups::ReadCpuQuota() const {
  CpuQuota tightest;
  for (const std::string& directory : cpu_directories_) {
    uint64_t quota_us = ReadNumberAt(directory + "/cpu.max");
    const bool is_v1 = quota_us == 0;
    if (is_v1) quota_us = ReadNumberAt(directory + "/cpu.cfs_quota_us");
    if (quota_us == 0) continue;
    const uint64_t period_us =
        is_v1 ? ReadNumberAt(directory + "/cpu.cfs_period_us") : ReadNumberAt(directory + "/cpu.max", 1);
    if (period_us == 0) continue;
    const double cpus = static_cast<double>(quota_us) / static_cast<double>(period_us);
    if (tightest.cpus != 0 && cpus > tightest.cpus) continue;
    // A pod and its only container have equal quotas, and either of them may be the one that is throttled.
    const uint64_t throttled = std::max(ReadNamedNumber(directory + "/cpu.stat", "nr_throttled"),
                                        cpus < tightest.cpus ? 0 : tightest.throttled_periods);
    tightest = {cpus, static_cast<double>(period_us) / 1e6, throttled};
  }
  return tightest;
}

uint64_t Cgroups::ReadMemoryLimit() const {
  uint64_t tightest = UINT64_MAX;
  const auto lower = [&tightest](uint64_t bytes) {
    if (bytes != 0) tightest = std::min(tightest, bytes);
  };
  for (const std::string& directory : memory_directories_) {
    for (const char* name : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
      lower(ReadNumberAt(directory + name));
    }
  }
  // Version 1 also reports the limit of ancestors that a container cannot see. The statistics of an ancestor are
  // expensive to read, and add nothing.
  if (!memory_directories_.empty()) {
    lower(ReadNamedNumber(memory_directories_.back() + "/memory.stat", "hierarchical_memory_limit"));
  }
  return tightest;
}

Limits Cgroups::Restrict(Limits machine) const {
  if (const double quota = ReadCpuQuota().cpus; quota > 0) machine.cpus = std::min(machine.cpus, quota);
  machine.memory_bytes = std::min(machine.memory_bytes, ReadMemoryLimit());
  return machine;
}

double CountUsableCpus() {
  std::array<cpu_set_t, 8> sets{};  // One set covers 1,024 CPUs, and the call fails if the machine has more.
  if (sched_getaffinity(0, sizeof sets, sets.data()) == 0) return CPU_COUNT_S(sizeof sets, sets.data());
  return std::max(1.0, static_cast<double>(sysconf(_SC_NPROCESSORS_ONLN)));
}

Limits ReadLimits(const Cgroups& cgroups) {
  Limits limits = cgroups.Restrict({CountUsableCpus(), ReadMachineMemory()});
  limits.memory_bytes = std::min({limits.memory_bytes, ReadRlimit(RLIMIT_AS), ReadRlimit(RLIMIT_DATA)});
  return limits;
}

std::optional<uint64_t> ReadMemoryLimitVariable() {
  const char* const text = std::getenv(kMemoryLimitVariable);
  int64_t bytes = 0;
  if (text == nullptr || kw_parse_bytes(Slice(text), &bytes) == 0 || bytes < (1 << 20)) return std::nullopt;
  return static_cast<uint64_t>(bytes);
}

MemoryMeter::MemoryMeter(const std::string& status_path)
    : status_(open(status_path.c_str(), O_RDONLY | O_CLOEXEC)) {}

MemoryMeter::~MemoryMeter() {
  if (status_ >= 0) close(status_);
}

MemoryUse MemoryMeter::Read() const {
  std::array<char, 16 << 10> text = {};  // The list of the user's groups comes first, and can be long.
  if (pread(status_, text.data(), text.size() - 1, 0) <= 0) return {};
  const auto read_bytes = [&text](const char* name) -> uint64_t {
    const char* const line = std::strstr(text.data(), name);
    return line == nullptr ? 0 : std::strtoull(line + std::strlen(name), nullptr, 10) << 10;
  };
  const auto read_rest = [&](int resource, const char* name) {
    const uint64_t limit = ReadRlimit(resource);
    return limit - std::min(limit, read_bytes(name));
  };
  const uint64_t file_bytes = read_bytes("RssFile:") + read_bytes("RssShmem:");
  // VmLck counts addresses, including the holes of a file.
  return {.anonymous_bytes = read_bytes("VmRSS:") - file_bytes,
          .locked_bytes = std::min(read_bytes("VmLck:"), file_bytes),
          .mappable_bytes = std::min(read_rest(RLIMIT_DATA, "VmData:"), read_rest(RLIMIT_AS, "VmSize:"))};
}

}  // namespace keyway::resources
