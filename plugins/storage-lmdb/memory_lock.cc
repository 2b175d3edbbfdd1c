// SPDX-License-Identifier: Apache-2.0
#include "memory_lock.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

constexpr const char* kLockLimitHint =
    "raise the limit on locked memory (ulimit -l, LimitMEMLOCK) above [storage] locked_bytes, and restart "
    "the node";
constexpr const char* kMemoryLimitHint =
    "the rest of the memory is left to the node; give it more memory, or lower [storage] locked_bytes";

// Returns how much RLIMIT_MEMLOCK lets the store lock, or UINT64_MAX if the process is exempt.
uint64_t ReadLockLimit() {
  constexpr uint64_t kReservedBytes = 64 << 10;  // Other plugins may lock their secrets.
  rlimit limit = {};
  if (::getrlimit(RLIMIT_MEMLOCK, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return UINT64_MAX;
  // Only an attempt shows whether CAP_IPC_LOCK counts, because it does not in a user namespace. This one uses no memory.
  const uint64_t bytes = limit.rlim_cur + kReservedBytes;
  void* const probe = ::mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  const bool is_exempt = probe != MAP_FAILED && ::mlock2(probe, bytes, MLOCK_ONFAULT) == 0;
  if (probe != MAP_FAILED) ::munmap(probe, bytes);
  return is_exempt ? UINT64_MAX : limit.rlim_cur - std::min<uint64_t>(limit.rlim_cur, kReservedBytes);
}

// Returns the offset of the next SEEK_DATA or SEEK_HOLE in [at, end]. If the file cannot tell, all of it is data.
uint64_t SeekExtent(int file, int kind, uint64_t at, uint64_t end) {
  const off_t found = ::lseek(file, static_cast<off_t>(at), kind);
  if (found >= 0) return std::min(static_cast<uint64_t>(found), end);
  return kind == SEEK_DATA && errno != ENXIO ? at : end;
}

void AdviseFile(int file, uint64_t begin, uint64_t end, int advice) {
  if (begin < end)
    (void)::posix_fadvise(file, static_cast<off_t>(begin), static_cast<off_t>(end - begin), advice);
}

// Maps the pages of `range` from `begin` on that are not holes.
void TouchData(std::span<const uint8_t> range, uint64_t begin, int file) {
  constexpr uint64_t kStepBytes = 16 << 20;
  constexpr uint64_t kRequestBytes = 128 << 10;  // Linux may cut a longer request short.
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  while (begin < range.size()) {
    const uint64_t data = SeekExtent(file, SEEK_DATA, begin, range.size());
    const uint64_t hole = SeekExtent(file, SEEK_HOLE, data, range.size());
    // A page fault also maps the cached pages around it, even those of a hole.
    AdviseFile(file, hole, SeekExtent(file, SEEK_DATA, hole, range.size()), POSIX_FADV_DONTNEED);
    for (uint64_t step = data / page_bytes * page_bytes; step < hole; step += kStepBytes) {
      const uint64_t end = std::min(hole, step + kStepBytes);
      for (uint64_t at = step; at < end; at += kRequestBytes) {
        AdviseFile(file, at, std::min(end, at + kRequestBytes), POSIX_FADV_WILLNEED);
      }
      // An unreadable page is reported when a request needs it.
      (void)Guarded([&] {
        TouchPages({end - step, const_cast<uint8_t*>(&range[step])});
        return 0;
      });
    }
    begin = std::max(hole, begin + 1);
  }
}

// The node counts locked pages, and restricts clients from 75 % of its limit. The lock must not be the cause of that, so it
// leaves room for the node's memory, and half as much again for the node's reserve.
uint64_t CalculateMemoryCap(uint64_t memory_bytes, uint64_t anonymous_bytes) {
  constexpr uint64_t kNodeBytes = uint64_t{2} << 30;
  const uint64_t left_bytes =
      std::max(std::min(kNodeBytes, memory_bytes / 2), memory_bytes / 10 * 3 + anonymous_bytes / 2 * 3);
  return memory_bytes - std::min(memory_bytes, left_bytes);
}

}  // namespace

uint64_t ReadMemoryLimit(const resources::Cgroups& cgroups) {
  return std::min(resources::ReadLimits(cgroups).memory_bytes,
                  resources::ReadMemoryLimitVariable().value_or(UINT64_MAX));
}

const char* MemoryLock::GetCapHint() const {
  return locked_bytes_max_ == allowed_bytes_ ? kLockLimitHint : kMemoryLimitHint;
}

void MemoryLock::FitTo(uint64_t memory_bytes, uint64_t anonymous_bytes) {
  constexpr uint64_t kGrowthBytesMax = 8 << 20;  // Writes wait while newly locked pages are read.
  locked_bytes_max_ = std::min({allowed_bytes_, CalculateMemoryCap(memory_bytes, anonymous_bytes),
                                locked_bytes_max_ + kGrowthBytesMax});
}

void MemoryLock::Limit(uint64_t wanted_bytes, uint64_t memory_bytes, const Logger& log) {
  allowed_bytes_ = std::min(wanted_bytes, ReadLockLimit());
  locked_bytes_max_ = std::min(allowed_bytes_, CalculateMemoryCap(memory_bytes, 0));
  if (locked_bytes_max_ == wanted_bytes) return;
  log.Warn("memory_lock_capped", {{"wanted_bytes", wanted_bytes},
                                  {"locked_bytes_max", locked_bytes_max_},
                                  {"memory_bytes", memory_bytes},
                                  {"hint", GetCapHint()}});
}

void MemoryLock::Release(const uint8_t* map) {
  if (const uint64_t bytes = locked_bytes_.exchange(0); bytes != 0) (void)::munlock(map, bytes);
  hole_bytes_peak_ = 0;
}

void MemoryLock::Extend(std::span<const uint8_t> wanted, int file, uint64_t hole_bytes, const Logger& log) {
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  const uint64_t begin = locked_bytes_;
  // A write into a hole bypasses the map, so its page is not locked yet. Touching the whole range takes time, and
  // therefore waits until enough holes have been filled.
  constexpr uint64_t kPassesPerRange = 64;
  hole_bytes_peak_ = std::max(hole_bytes_peak_, hole_bytes);
  if (hole_bytes_peak_ - hole_bytes > begin / kPassesPerRange) {
    hole_bytes_peak_ = hole_bytes;
    TouchData(wanted.first(std::min<uint64_t>(begin, wanted.size())), 0, file);
  }
  const auto warn = [&](std::string_view reason, const char* hint) {
    if (std::exchange(has_warned_, true)) return;
    log.Warn("memory_lock_failed", {{"locked_bytes", locked_bytes_.load()},
                                    {"wanted_bytes", uint64_t{wanted.size()}},
                                    {"reason", reason},
                                    {"hint", hint}});
  };
  const uint64_t end = std::min<uint64_t>(wanted.size(), locked_bytes_max_) / page_bytes * page_bytes;
  if (end < begin && ::munlock(wanted.data() + end, begin - end) == 0) locked_bytes_ = end;
  if (end > begin && !has_failed_) {
    if (::mlock2(&wanted[begin], end - begin, MLOCK_ONFAULT) != 0) {
      const std::string reason = std::error_code(errno, std::system_category()).message();
      (void)::munlock(&wanted[begin], end - begin);  // A failed call may have locked a part.
      has_failed_ = true;
      warn(reason, kLockLimitHint);
      return;
    }
    locked_bytes_ = end;
    TouchData(wanted.first(end), begin, file);
  }
  if (wanted.size() > locked_bytes_max_) warn("the file is larger than the cap", GetCapHint());
}

}  // namespace keyway::storage_lmdb
