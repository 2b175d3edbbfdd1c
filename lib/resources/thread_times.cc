// SPDX-License-Identifier: Apache-2.0
#include "resources/thread_times.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <ctime>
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

// A thread names itself just after its start, so only the first readings that find it have to read its name.
constexpr int kNamingReadings = 3;

std::string ReadThreadName(int directory, const std::string& id) {
  std::string name = ReadTaskFile(directory, id + "/comm");
  if (name.ends_with('\n')) name.pop_back();
  std::ranges::replace_if(name, IsUnsafeInName, '_');
  return name;
}

// Returns false if the thread has exited.
bool ReadCpuAndWait(int directory, const std::string& id, ThreadTimes* times) {
  const std::string schedstat = ReadTaskFile(directory, id + "/schedstat");
  char* rest = nullptr;
  times->cpu_ns = std::strtoull(schedstat.c_str(), &rest, 10);
  times->wait_ns = std::strtoull(rest, nullptr, 10);
  if (times->cpu_ns != 0) return true;
  // Sandboxes and kernels without scheduler statistics report only clock ticks.
  const std::string stat = ReadTaskFile(directory, id + "/stat");
  times->cpu_ns = ParseStatCpuNs(stat);
  return !stat.empty();
}

}  // namespace

uint64_t ThreadTimesReader::ReadCpuClock(uint64_t thread_id) {
  // This is Linux's encoding of a thread's CPU clock. pthread_getcpuclockid() would need the thread's handle.
  const auto clock = static_cast<clockid_t>((~static_cast<uint32_t>(thread_id) << 3) | 6);
  timespec used = {};
  if (clock_gettime(clock, &used) != 0) return 0;
  return (static_cast<uint64_t>(used.tv_sec) * 1'000'000'000) + static_cast<uint64_t>(used.tv_nsec);
}

std::map<uint64_t, ThreadTimes> ThreadTimesReader::Read() {
  std::map<uint64_t, ThreadTimes> threads;
  const std::unique_ptr<DIR, DirectoryCloser> directory(opendir(task_directory_.c_str()));
  if (directory == nullptr) return threads;
  const int fd = dirfd(directory.get());
  while (const dirent* const entry = readdir(directory.get())) {
    const std::string name = entry->d_name;
    if (name.starts_with('.')) continue;
    const uint64_t id = std::strtoull(name.c_str(), nullptr, 10), stamp = read_stamp_(id);
    Known& known = known_[id];
    if (stamp < known.stamp) known = {};  // A new thread has reused the ID.
    if (stamp == 0 || stamp != known.stamp) {
      if (stamp == 0 || known.reading_count < kNamingReadings) {
        known.times.name = ReadThreadName(fd, name);
        known.reading_count += stamp == 0 ? 0 : 1;
      }
      if (known.times.name.empty() || !ReadCpuAndWait(fd, name, &known.times)) continue;
      known.stamp = stamp;
    }
    threads[id] = known.times;
  }
  std::erase_if(known_, [&](const auto& item) { return !threads.contains(item.first); });
  return threads;
}

}  // namespace keyway::resources
