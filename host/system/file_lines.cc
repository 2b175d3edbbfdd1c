// SPDX-License-Identifier: Apache-2.0
#include "host/system/file_lines.h"

#include <sys/stat.h>

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <utility>

#include "kernel/base/log.h"

namespace keyway {

// The first line stays in the queue while the thread writes it.
struct FileLines::Slot {
  std::mutex mutex;
  std::condition_variable changed;
  std::deque<std::string> lines;
  size_t bytes = 0;
};

bool FileLines::IsFile(int fd) {
  struct stat status = {};
  return fstat(fd, &status) == 0 && S_ISREG(status.st_mode);
}

FileLines::FileLines(int fd, std::function<void(size_t)> prepare) : slot_(std::make_shared<Slot>()) {
  // Nobody waits for it in the end: it may hang.
  std::thread([fd, prepare = std::move(prepare), slot = slot_] {
    std::unique_lock lock(slot->mutex);
    for (;;) {
      slot->changed.wait(lock, [&] { return !slot->lines.empty(); });
      const std::string& line = slot->lines.front();
      lock.unlock();
      if (prepare) prepare(line.size());
      (void)WriteWithin(fd, line, /*wait_ms=*/-1);
      lock.lock();
      slot->bytes -= line.size();
      slot->lines.pop_front();
      slot->changed.notify_all();
    }
  }).detach();
}

bool FileLines::Write(std::string line, int wait_ms) {
  std::unique_lock lock(slot_->mutex);
  if (slot_->bytes >= kQueuedBytesMax) return false;
  slot_->bytes += line.size();
  slot_->lines.push_back(std::move(line));
  if (slot_->lines.size() > 1) return false;
  slot_->changed.notify_all();
  return slot_->changed.wait_for(lock, std::chrono::milliseconds(wait_ms),
                                 [&] { return slot_->lines.empty(); });
}

}  // namespace keyway
