// SPDX-License-Identifier: Apache-2.0
//
// Child processes that use a plugin until a kill or a power cut ends them.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <functional>
#include <random>
#include <string>

#include "simulated_disk.h"

namespace keyway::validator {

enum class End { kKill, kPowerCut };

// What the child has done so far. It lies in shared memory.
struct WorkProgress {
  enum Phase { kStarting, kWriting, kSyncing, kSynced, kStopping };
  std::atomic<Phase> phase = kStarting;
  std::atomic<uint64_t> begun = 0, durable = 0;  // The numbers of the last batch that was begun, and that was synced.
  std::atomic<uint64_t> unsynced_writes = 0;
  std::atomic<bool> has_injected_error = false;
};

// A child that is stopped, with all its threads, at each file operation in a directory and at each ReportProgress().
class SteppedProcess {
 public:
  // `work` runs in the child, and returns an error text or "". With `reports_all`, the child also stops before renames
  // and before a sample of its reads and writes.
  SteppedProcess(const std::string& directory, SimulatedDisk* disk, bool reports_all,
                 const std::function<std::string(WorkProgress*)>& work);
  SteppedProcess(const SteppedProcess&) = delete;
  SteppedProcess& operator=(const SteppedProcess&) = delete;
  ~SteppedProcess();

  // Lets the child run until its next event, which has not taken effect on the disk yet. Returns null once the child
  // has exited. The test fails if it has exited with an error.
  const IoEvent* RunToNextEvent();
  // Makes the current event fail with an errno, or with kShortWrite.
  void InjectError(int number);
  void Kill();

  [[nodiscard]] const WorkProgress& progress() const { return shared_->progress; }
  // The KW_THREAD_ role of the current event's thread, and for a read or write its number among similar calls.
  [[nodiscard]] uint32_t thread() const { return shared_->thread; }
  [[nodiscard]] uint64_t ordinal() const { return shared_->ordinal; }

 private:
  struct Shared {
    WorkProgress progress;
    IoEvent event;
    uint32_t thread = 0;
    uint64_t ordinal = 0;
    int error = 0;
  };

  int StopAt(const IoEvent& event);

  SimulatedDisk& disk_;
  Shared* shared_ = nullptr;
  pid_t child_ = 0;
  bool is_stopped_ = false, is_starting_ = true;
  // Only the child uses these two.
  std::map<std::string, uint64_t> call_counts_;
  std::set<std::string> failed_syncs_;
};

// Runs `work` in a child until it is killed. `work` calls its argument with each number up to which all is durable; its
// return is an error text. The child ends soon after a number that is at most `more` above `from`. Returns the last
// number it has told, or a failure of the test and 0.
uint64_t RunUntilCrash(End end, const std::string& directory, uint64_t from, uint64_t more,
                       std::mt19937_64* random,
                       const std::function<std::string(const std::function<void(uint64_t)>&)>& work);

}  // namespace keyway::validator
