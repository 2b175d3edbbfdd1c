// SPDX-License-Identifier: Apache-2.0
#include "resources/thread_times.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <memory>
#include <sstream>
#include <utility>

namespace keyway::resources {
namespace {

std::string ReadTaskFile(int directory, const std::string& path) {
  const int fd = openat(directory, path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return "";
  std::array<char, 512> text{};
  const ssize_t bytes = read(fd, text.data(), text.size());
  close(fd);
  return {text.data(), bytes > 0 ? static_cast<size_t>(bytes) : 0};
}

bool IsUnsafeInName(char c) {
  const bool is_alphanumeric = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
  return !is_alphanumeric && c != '-' && c != '_' && c != '.' && c != ':' && c != '/';
}

// Returns the sum of the fields utime and stime of a stat file. The name before them may contain anything.
uint64_t ParseStatCpuNs(const std::string& stat) {
  std::istringstream fields(stat.substr(stat.rfind(')') + 1));
  std::string skipped;
  for (int field = 3; field < 14; ++field) fields >> skipped;
  uint64_t user_ticks = 0, system_ticks = 0;
  fields >> user_ticks >> system_ticks;
  return (user_ticks + system_ticks) * (1'000'000'000 / static_cast<uint64_t>(sysconf(_SC_CLK_TCK)));
}

struct DirectoryCloser {
  void operator()(DIR* directory) const { closedir(directory); }
};

}  // namespace

std::map<uint64_t, ThreadTimes> ReadThreadTimes(const std::string& task_directory) {
  std::map<uint64_t, ThreadTimes> threads;
  const std::unique_ptr<DIR, DirectoryCloser> directory(opendir(task_directory.c_str()));
  if (directory == nullptr) return threads;
  const int fd = dirfd(directory.get());
  while (const dirent* const entry = readdir(directory.get())) {
    const std::string id = entry->d_name;
    if (id.starts_with('.')) continue;
    ThreadTimes times;
    times.name = ReadTaskFile(fd, id + "/comm");
    if (times.name.ends_with('\n')) times.name.pop_back();
    std::ranges::replace_if(times.name, IsUnsafeInName, '_');
    std::istringstream(ReadTaskFile(fd, id + "/schedstat")) >> times.cpu_ns >> times.wait_ns;
    // Sandboxes and kernels without scheduler statistics report only clock ticks.
    if (times.cpu_ns == 0) {
      const std::string stat = ReadTaskFile(fd, id + "/stat");
      if (stat.empty()) continue;
      times.cpu_ns = ParseStatCpuNs(stat);
    }
    if (!times.name.empty()) threads[std::strtoull(id.c_str(), nullptr, 10)] = std::move(times);
  }
  return threads;
}

}  // namespace keyway::resources
