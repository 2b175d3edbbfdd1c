// SPDX-License-Identifier: Apache-2.0
//
// Threads: the executor of the daemon. One log thread, one store thread, a few readers; each executes
// its jobs and puts them into the core's inbox (jobs of the log: whoever completes them).
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "kernel/base/executor.h"
#include "kernel/base/limits.h"
#include "kernel/replica/log/log_writer.h"

namespace keyway::core {

class Threads : public Executor {
 public:
  // `inbox` and `log_writer` outlive this; the writer puts finished jobs into the inbox.
  Threads(Inbox* inbox, LogWriter* log_writer);
  ~Threads() override { Stop(); }
  // [control] Executes what was submitted, then ends the threads. Completions are left in the inbox. What
  // is submitted afterwards (by the completion of a job, for instance) is dropped. May be called again.
  void Stop();

  void Submit(Lane lane, std::unique_ptr<Job> job) override;

 private:
  void RunLog();
  void RunStore();
  // The threads of one of the lanes that read.
  struct Readers {
    const char* name;
    int count;
    int niceness;
    std::condition_variable work;
    std::deque<std::unique_ptr<Job>> jobs;  // Guarded by mutex_.
  };
  void RunReader(Readers* readers);
  // Lists and the history of watches may wait long for a disk; one more is left for single records and the log.
  static constexpr int kReadThreads = kLargeReadsMax + 2;

  Inbox* const inbox_;
  LogWriter* const log_writer_;
  Inbox log_jobs_, store_jobs_;
  std::atomic<int> log_jobs_left_{0};  // Given to the log thread and not yet handed to the store.
  InboxNode log_stop_, store_stop_;    // kind 0: the last node.
  std::mutex mutex_;
  // Only a thread that no client or peer waits for may have a low priority, because other processes can starve it. The
  // background budget paces kw-scan instead.
  Readers readers_[5] = {{"kw-apply", 1, 0, {}, {}},
                         {"kw-read", kReadThreads, 0, {}, {}},
                         {"kw-scan", 1, 0, {}, {}},
                         {"kw-sweep", 1, 10, {}, {}},
                         {"kw-report", 1, 0, {}, {}}};
  bool stopping_ = false;  // Guarded by mutex_.
  bool stopped_ = false;   // Stop() and Submit() are never called at the same time.
  std::vector<std::thread> threads_;
};

}  // namespace keyway::core
