// SPDX-License-Identifier: Apache-2.0
#include "host/memory/heap.h"

#include <malloc.h>

#include <algorithm>
#include <utility>

#include "host/system/real_clock.h"

namespace keyway {
namespace {

constexpr uint64_t kTrimIntervalNs = 1'000'000'000;
constexpr uint64_t kUrgentTrimIntervalNs = 200'000'000;
// After each step, the heap is left alone for so many times the step's CPU time.
constexpr uint64_t kRestPerMeasurement = 2000;
constexpr uint64_t kRestPerTrim = 100;
constexpr uint64_t kUrgentRest = 10;
// A process that uses more than this part of one CPU is busy, and will soon need its free memory again.
constexpr uint64_t kBusyPart = 4;
constexpr uint64_t kIdleSlackBytes = 256 << 10;
constexpr int64_t kTrimmedBytesMin = 2 << 20;
constexpr uint64_t kTrimmedPartMin = 32;  // Of the anonymous memory.

}  // namespace

int64_t Heap::MeasureUnusedBytes() const {
  const struct mallinfo2 info = mallinfo2();
  return static_cast<int64_t>(ReadUse().anonymous_bytes) - static_cast<int64_t>(info.uordblks + info.hblkhd);
}

// malloc_trim() cannot shrink the top of a thread's arena. Only free() does, once the top exceeds M_TRIM_THRESHOLD.
void Heap::FollowLoad(uint64_t now_ns) {
  if (is_busy_ && now_ns < checked_ns_ + kTrimIntervalNs) return;
  const uint64_t cpu_ns = RealClock::ProcessCpuNs();
  const uint64_t used_ns = cpu_ns - std::exchange(checked_cpu_ns_, cpu_ns);
  const bool is_busy = used_ns * kBusyPart > now_ns - std::exchange(checked_ns_, now_ns);
  if (std::exchange(is_busy_, is_busy) != is_busy)
    mallopt(M_TRIM_THRESHOLD, static_cast<int>(is_busy ? slack_bytes_ : kIdleSlackBytes));
}

bool Heap::MaybeTrim(uint64_t now_ns, bool is_urgent) {
  FollowLoad(now_ns);
  if (is_urgent ? now_ns < next_urgent_ns_ : is_busy_ || now_ns < next_ns_) return false;

  const uint64_t begin_ns = RealClock::ThreadCpuNs();
  const int64_t unused_bytes = MeasureUnusedBytes();
  const auto worthwhile_bytes =
      std::max(kTrimmedBytesMin, static_cast<int64_t>(ReadUse().anonymous_bytes / kTrimmedPartMin));
  const bool trims = unused_bytes > unused_bytes_min_ + worthwhile_bytes;
  if (trims) malloc_trim(0);
  unused_bytes_min_ = trims ? MeasureUnusedBytes() : std::min(unused_bytes_min_, unused_bytes);
  const uint64_t took_ns = RealClock::ThreadCpuNs() - begin_ns;
  next_ns_ = now_ns + std::max(kTrimIntervalNs, took_ns * (trims ? kRestPerTrim : kRestPerMeasurement));
  next_urgent_ns_ = now_ns + std::max(kUrgentTrimIntervalNs, took_ns * kUrgentRest);
  return trims;
}

}  // namespace keyway
