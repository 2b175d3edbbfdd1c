// SPDX-License-Identifier: Apache-2.0
//
// A thread for work that would keep the other clients of an event loop waiting.
#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>

#include "calls/call.h"

namespace keyway::api_etcd {

// After `work`, the job is posted to `io`, which calls Posted::run. That must call IoThread::RemoveOutstanding().
struct WorkerJob : Posted {
  IoThread* io = nullptr;
  void (*work)(WorkerJob* self) = nullptr;
};

class WorkerThread {
 public:
  // `name` must outlive this object.
  explicit WorkerThread(const char* name) : name_(name) {}
  ~WorkerThread() { Stop(); }
  WorkerThread(const WorkerThread&) = delete;
  WorkerThread& operator=(const WorkerThread&) = delete;

  // [control] The thread starts with the member, so that a later limit on threads fails no request.
  void Start();
  // Runs the jobs in order. Call it on the job's I/O thread.
  void Add(WorkerJob* job);
  // [control] Call it when all jobs have come back.
  void Stop();

 private:
  void Run();

  const char* const name_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<WorkerJob*> queue_;
  bool is_stopping_ = false;
  std::thread thread_;
};

}  // namespace keyway::api_etcd
