// SPDX-License-Identifier: Apache-2.0
#include "calls/worker_thread.h"

#include <pthread.h>

#include "sockets/io_thread.h"

namespace keyway::api_etcd {

void WorkerThread::Start() {
  thread_ = std::thread([this] { Run(); });
}

void WorkerThread::Add(WorkerJob* job) {
  job->io->AddOutstanding();
  const std::lock_guard<std::mutex> lock(mutex_);
  queue_.push_back(job);
  changed_.notify_one();
}

void WorkerThread::Stop() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    is_stopping_ = true;
    changed_.notify_one();
  }
  thread_.join();
  is_stopping_ = false;
}

void WorkerThread::Run() {
  pthread_setname_np(pthread_self(), name_);
  std::unique_lock<std::mutex> lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return is_stopping_ || !queue_.empty(); });
    if (queue_.empty()) return;
    WorkerJob* const job = queue_.front();
    queue_.pop_front();
    lock.unlock();
    job->work(job);
    job->io->Post(job);
    lock.lock();
  }
}

}  // namespace keyway::api_etcd
