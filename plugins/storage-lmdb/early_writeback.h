// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <fcntl.h>

#include <chrono>
#include <stop_token>
#include <thread>

namespace keyway::storage_lmdb {

// A commit writes all its pages before it syncs them, so the disk idles during the first half of a large one. While this
// object exists, another thread starts the write-back of the pages that are written so far. The commit's fdatasync still
// waits for all pages, and reports their errors.
class EarlyWriteback {
 public:
  // `file` must stay open as long as this object exists.
  explicit EarlyWriteback(int file)
      : thread_([file](const std::stop_token& stop) {
          while (!stop.stop_requested()) {
            ::sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE);
            // LMDB does not report the progress of a commit, so this thread polls.
            std::this_thread::sleep_for(std::chrono::microseconds(500));
          }
        }) {}

 private:
  std::jthread thread_;
};

}  // namespace keyway::storage_lmdb
