// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/threads.h"

#include <pthread.h>
#include <unistd.h>

#include "kernel/base/thread_role.h"

namespace keyway::core {
namespace {

void NameThread(const char* name, ThreadRole role) {
  pthread_setname_np(pthread_self(), name);
  thread_role = role;
}

}  // namespace

Threads::Threads(Inbox* inbox, LogWriter* log_writer) : inbox_(inbox), log_writer_(log_writer) {
  threads_.emplace_back([this] { RunLog(); });
  threads_.emplace_back([this] { RunStore(); });
  for (Readers& readers : readers_) {
    for (int i = 0; i < readers.count; ++i) threads_.emplace_back([this, &readers] { RunReader(&readers); });
  }
}

void Threads::Stop() {
  if (stopped_) return;
  stopped_ = true;
  log_jobs_.Push(&log_stop_);
  store_jobs_.Push(&store_stop_);
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  for (Readers& readers : readers_) readers.work.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

void Threads::Submit(Lane lane, std::unique_ptr<Job> job) {
  if (stopped_) return;
  switch (lane) {
    case Lane::kLog:
      if (log_jobs_left_.load(std::memory_order_acquire) == 0 &&
          log_writer_->TrySubmit(static_cast<LogJob*>(job.get()))) {
        job.release();
        return;
      }
      log_jobs_left_.fetch_add(1, std::memory_order_relaxed);
      log_jobs_.Push(job.release());
      return;
    case Lane::kStore:
      store_jobs_.Push(job.release());
      return;
    case Lane::kApply:
    case Lane::kRead:
    case Lane::kScan:
    case Lane::kSweep:
    case Lane::kReport: {
      Readers& readers = readers_[static_cast<int>(lane) - static_cast<int>(Lane::kApply)];
      {
        std::lock_guard lock(mutex_);
        readers.jobs.push_back(std::move(job));
      }
      readers.work.notify_one();
      return;
    }
  }
  KW_UNREACHABLE();
}

void Threads::RunLog() {
  NameThread("kw-log", ThreadRole::kLog);
  std::vector<LogJob*> jobs;
  while (true) {
    log_jobs_.Wait();
    jobs.clear();
    bool stop = false;
    for (InboxNode* node = log_jobs_.Take(); node != nullptr; node = node->next) {
      if (node->kind == 0) {
        stop = true;
      } else {
        jobs.push_back(static_cast<LogJob*>(static_cast<Job*>(node)));
      }
    }
    log_writer_->Submit(jobs);
    log_jobs_left_.fetch_sub(static_cast<int>(jobs.size()), std::memory_order_release);
    if (stop) return log_writer_->WaitUntilIdle();
  }
}

void Threads::RunStore() {
  NameThread("kw-store", ThreadRole::kStore);
  while (true) {
    store_jobs_.Wait();
    InboxNode* node = store_jobs_.Take();
    while (node != nullptr) {
      InboxNode* next = node->next;
      if (node->kind == 0) return;  // The last one ever pushed.
      Job* job = static_cast<Job*>(node);
      job->Execute();
      inbox_->Push(job);
      node = next;
    }
  }
}

void Threads::RunReader(Readers* readers) {
  NameThread(readers->name, ThreadRole::kRead);
  (void)!nice(readers->niceness);  // On Linux that of this thread alone.
  while (true) {
    std::unique_ptr<Job> job;
    {
      std::unique_lock lock(mutex_);
      readers->work.wait(lock, [&] { return stopping_ || !readers->jobs.empty(); });
      if (readers->jobs.empty()) return;
      job = std::move(readers->jobs.front());
      readers->jobs.pop_front();
    }
    job->Execute();
    inbox_->Push(job.release());
  }
}

}  // namespace keyway::core
