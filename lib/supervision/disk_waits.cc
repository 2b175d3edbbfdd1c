// SPDX-License-Identifier: Apache-2.0
#include "supervision/disk_waits.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

namespace keyway::supervision {
namespace {

// FUSE and some network file systems sleep interruptibly, so the thread's state alone is not enough.
bool IsInFileCall(const std::filesystem::path& task) {
  constexpr std::array kFileCalls = {SYS_fsync,  SYS_fdatasync, SYS_msync,     SYS_syncfs,    SYS_pread64,
                                     SYS_preadv, SYS_pwrite64,  SYS_pwritev,   SYS_fallocate, SYS_ftruncate,
                                     SYS_openat, SYS_unlinkat,  SYS_getdents64};
  int number = -1;
  if (std::ifstream call(task / "syscall"); call.is_open())
    return (call >> number) && std::ranges::count(kFileCalls, number) != 0;
  // Only root can open that file of a process that is not dumpable. The kernel function still shows a wait for FUSE.
  std::string function;
  std::ifstream(task / "wchan") >> function;
  return function.starts_with("request_wait_answer") || function.find("fuse_") != std::string::npos;
}

}  // namespace

DiskWaits FindDiskWaits() {
  DiskWaits waits;
  std::error_code error;
  std::filesystem::directory_iterator task("/proc/self/task", error);
  for (; !error && task != std::filesystem::directory_iterator(); task.increment(error)) {
    const auto thread = static_cast<pid_t>(std::strtol(task->path().filename().c_str(), nullptr, 10));
    if (thread == gettid()) continue;
    std::ifstream status(task->path() / "status");
    bool is_waiting = false;
    for (std::string line; std::getline(status, line);) {
      if (line.starts_with("State:"))
        is_waiting = line.starts_with("State:\tD") || IsInFileCall(task->path());
      if (is_waiting && line.starts_with("voluntary_ctxt_switches:"))
        waits[thread] = std::strtoull(line.c_str() + line.find(':') + 1, nullptr, 10);
    }
  }
  if (error) waits[0] = 0;
  return waits;
}

}  // namespace keyway::supervision
