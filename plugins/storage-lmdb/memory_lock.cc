// SPDX-License-Identifier: Apache-2.0
#include "memory_lock.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <string_view>
#include <system_error>

namespace keyway::storage_lmdb {

void MemoryLock::Extend(std::span<const uint8_t> wanted, const Logger& log) {
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  const uint64_t begin = locked_bytes_, end = wanted.size() / page_bytes * page_bytes;
  if (has_failed_ || end <= begin) return;
  // The sanitizers turn mlock() into a call that does nothing.
  if (::mlock2(&wanted[begin], end - begin, 0) == 0) {
    locked_bytes_ = end;
    return;
  }
  const std::error_code reason(errno, std::system_category());
  has_failed_ = true;
  (void)::munlock(&wanted[begin], end - begin);  // A failed call may have locked a part.
  log.Warn("memory_lock_failed",
           {{"locked_bytes", begin},
            {"wanted_bytes", end},
            {"reason", std::string_view(reason.message())},
            {"hint",
             "raise the limit on locked memory (ulimit -l, LimitMEMLOCK) above [storage] locked_bytes, "
             "and restart the node"}});
}

}  // namespace keyway::storage_lmdb
