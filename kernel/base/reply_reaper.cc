// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/reply_reaper.h"

#include <pthread.h>

#include <mutex>

#include "kernel/base/check.h"
#include "kernel/base/reply.h"

namespace keyway {
namespace {

std::mutex reaper_mutex;
ReplyReaper* maybe_reaper = nullptr;

}  // namespace

ReplyReaper::ReplyReaper() : thread_([this] { FreeReplies(); }) {
  const std::lock_guard lock(reaper_mutex);
  KW_CHECK(maybe_reaper == nullptr);
  maybe_reaper = this;
}

ReplyReaper::~ReplyReaper() {
  {
    const std::lock_guard lock(reaper_mutex);
    maybe_reaper = nullptr;
    is_stopping_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

bool ReplyReaper::TryTake(Reply* reply) {
  const std::lock_guard lock(reaper_mutex);
  if (maybe_reaper == nullptr || maybe_reaper->waiting_.size() >= kReapedRepliesMax) return false;
  maybe_reaper->waiting_.push_back(reply);
  maybe_reaper->changed_.notify_one();
  return true;
}

void ReplyReaper::FreeReplies() {
  pthread_setname_np(pthread_self(), "kw-reaper");
  std::unique_lock lock(reaper_mutex);
  while (true) {
    changed_.wait(lock, [this] { return is_stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    const Reply* const reply = waiting_.front();
    waiting_.pop_front();
    lock.unlock();
    delete reply;
    lock.lock();
  }
}

}  // namespace keyway
