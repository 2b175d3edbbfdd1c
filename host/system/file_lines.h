// SPDX-License-Identifier: Apache-2.0
//
// FileLines: writes lines to a file whose disk may hang. write(2) to a file cannot be given a limit, as it can to a pipe
// (WriteWithin()), so a thread of its own waits for it.
#pragma once

#include <functional>
#include <memory>
#include <string>

namespace keyway {

class FileLines {
 public:
  static constexpr size_t kQueuedBytesMax = 1 << 20;

  static bool IsFile(int fd);
  // `fd` is borrowed for as long as the process lives. The thread calls `prepare`, if given, with the size of each line
  // before it writes that line.
  explicit FileLines(int fd, std::function<void(size_t)> prepare = nullptr);

  // Whether the line is in the file. One that was not within `wait_ms` comes there when the disk goes on; until then the
  // next ones are queued without a wait, and dropped beyond kQueuedBytesMax. [any]
  bool Write(std::string line, int wait_ms);

 private:
  struct Slot;
  const std::shared_ptr<Slot> slot_;
};

}  // namespace keyway
