// SPDX-License-Identifier: Apache-2.0
//
// Prints the results of the glibc backports whose faults a running node would hide.
#include <fcntl.h>
#include <gnu/libc-version.h>
#include <malloc.h>
#include <unistd.h>

#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <iostream>
#include <mutex>
#include <vector>

int main() {
  std::cout << "glibc " << gnu_get_libc_version() << '\n';

  // On the wrong clock, the wait would return at once, and the node would spin.
  std::mutex mutex;
  std::condition_variable condition;
  std::unique_lock lock(mutex);
  const auto status = condition.wait_for(lock, std::chrono::milliseconds(200));
  std::cout << "waits " << (status == std::cv_status::timeout) << '\n';

  try {
    std::cout << std::filesystem::file_size("/absent");
  } catch (const std::filesystem::filesystem_error& error) {
    std::cout << "catches " << error.code().value() << '\n';
  }

  const std::vector<char> block(8 << 20);
  const struct mallinfo2 heap = mallinfo2();
  std::cout << "heap " << ((heap.uordblks + heap.hblkhd) >> 20) << '\n';
  std::cout << "signals " << sigabbrev_np(SIGTERM) << ' ' << sigabbrev_np(SIGSYS) << '\n';
  std::cout << "errors " << strerrorname_np(EIO) << ' ' << strerrorname_np(ENOSPC) << '\n';
  const auto first_random = arc4random();
  std::cout << "random " << (arc4random() != first_random) << '\n';
  const int fd = dup(STDOUT_FILENO);
  closefrom(fd);
  std::cout << "closed " << fcntl(fd, F_GETFD) << '\n';
}
