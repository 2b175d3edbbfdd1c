// SPDX-License-Identifier: Apache-2.0
//
// Keeps the memory of a process that holds a master key out of core dumps.
#pragma once

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>

namespace keyway {

// Linux never dumps a process that is not dumpable, wherever kernel.core_pattern points. Its files in /proc then belong
// to root, and only root can attach a debugger.
//
// exec() makes a process dumpable again, so children such as a key command rely on two inherited settings. A limit of one
// byte is too small for a file, and is the only limit that also stops a dump to a pipe. An empty filter leaves the memory
// out of a dump that happens nevertheless, as under a hard limit of 0.
inline void DisableCoreDumps() {
  if (const int filter = ::open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC); filter >= 0) {
    [[maybe_unused]] const ssize_t written = ::write(filter, "0", 1);
    ::close(filter);
  }
  if (rlimit limit = {}; ::getrlimit(RLIMIT_CORE, &limit) == 0) {
    limit.rlim_cur = std::min<rlim_t>(limit.rlim_max, 1);
    ::setrlimit(RLIMIT_CORE, &limit);
  }
  ::prctl(PR_SET_DUMPABLE, 0);
}

// A change of the user or the group resets the dumpable flag to fs.suid_dumpable, which many systems set to 2. A process
// that was not dumpable when this object was created is not dumpable after its destruction either.
class KeepUndumpable {
 public:
  KeepUndumpable() = default;
  KeepUndumpable(const KeepUndumpable&) = delete;
  KeepUndumpable& operator=(const KeepUndumpable&) = delete;
  ~KeepUndumpable() {
    if (was_undumpable_) ::prctl(PR_SET_DUMPABLE, 0);
  }

 private:
  const bool was_undumpable_ = ::prctl(PR_GET_DUMPABLE) == 0;
};

}  // namespace keyway
