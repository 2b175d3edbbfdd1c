// SPDX-License-Identifier: Apache-2.0
//
// The CPU time of each thread of this process.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

namespace keyway::resources {

struct ThreadTimes {
  std::string name;  // Characters other than letters, digits and "-_.:/" are replaced with '_'.
  uint64_t cpu_ns = 0;
  uint64_t wait_ns = 0;  // The time spent runnable without a CPU. It is 0 if the kernel does not report it.
};

// Reads the files of a thread only if that has run since the previous reading. It belongs to one thread at a time.
class ThreadTimesReader {
 public:
  // Returns a value that changes whenever the thread has run, or 0 if that is unknown.
  using ReadStamp = uint64_t (*)(uint64_t thread_id);

  explicit ThreadTimesReader(std::string task_directory = "/proc/self/task",
                             ReadStamp read_stamp = &ReadCpuClock)
      : task_directory_(std::move(task_directory)), read_stamp_(read_stamp) {}

  // Returns the times since each thread's start, by thread ID. Threads that cannot be read are left out.
  std::map<uint64_t, ThreadTimes> Read();

 private:
  struct Known {
    ThreadTimes times;
    uint64_t stamp = 0;
    int reading_count = 0;
  };

  static uint64_t ReadCpuClock(uint64_t thread_id);

  const std::string task_directory_;
  const ReadStamp read_stamp_;
  std::map<uint64_t, Known> known_;
};

}  // namespace keyway::resources
