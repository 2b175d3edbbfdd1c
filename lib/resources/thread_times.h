// SPDX-License-Identifier: Apache-2.0
//
// The CPU time of each thread of this process.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace keyway::resources {

struct ThreadTimes {
  std::string name;  // Characters other than letters, digits and "-_.:/" are replaced with '_'.
  uint64_t cpu_ns = 0;
  uint64_t wait_ns = 0;  // The time spent runnable without a CPU. It is 0 if the kernel does not report it.
};

// Returns the times since each thread's start, by thread ID. Threads that cannot be read are left out.
std::map<uint64_t, ThreadTimes> ReadThreadTimes(const std::string& task_directory = "/proc/self/task");

}  // namespace keyway::resources
