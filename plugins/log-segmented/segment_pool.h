// SPDX-License-Identifier: Apache-2.0
//
// Makes segments before they are needed, and gets rid of those that are not needed any more, on a
// thread of its own: the append path only ever takes one that is ready.
//
// At most one segment is ready at a time. It is a dropped one used again (two are kept for that), or a
// new file filled with zeros: real writes, since blocks that are only reserved cost a journal commit
// at each first use. Where a flush takes seconds this takes minutes: so the file stays as small as it is then
// once the log has to wait for it.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "file_system.h"
#include "keyway/log.hpp"
#include "layout/engine_files.h"
#include "log_index.h"

namespace keyway::log_segmented {

inline constexpr const char* kSpareName = layout::kLogSpare;

// Of a segment that is needed at once, unless more is asked for.
inline constexpr uint64_t kUrgentSegmentBytes = 4 << 20;

// Gives the random id of a new segment.
using SegmentIds = std::function<uint64_t()>;

// How large a file that is being filled shall become. Urgent: somebody waits for it.
struct FillGoal {
  uint64_t file_bytes = 0;
  bool is_urgent = false;
};
// Asked before each step of the filling. Multiples of 4096, kSegmentBytesMin at the least.
using FillGoals = std::function<FillGoal()>;

class SegmentPool {
 public:
  struct Options {
    std::string directory;
    uint64_t segment_bytes = 0;  // The size that the pool prepares, until Resize().
    SegmentIds ids;
    bool has_thread = true;  // Else Take() makes what it needs, and RunOnce() does the rest.
  };
  // `next_number` is the number of the next segment; `maybe_spare` one that is ready under it.
  SegmentPool(FileSystem& file_system, Options options, uint64_t next_number, SegmentRef maybe_spare,
              const Logger& log);
  ~SegmentPool();

  // [log] The next segment, of at least `file_bytes_min` bytes. Waits until it is ready, for some flushes of
  // the disk. On an error (RESOURCE_EXHAUSTED: no space) nothing has changed; the next call tries again.
  Status Take(uint64_t file_bytes_min, SegmentRef* segment);

  // [any] Sets the size of the segments that are prepared from now on.
  void Resize(uint64_t segment_bytes);

  // [any] Segments that the durable log does not need any more.
  void Retire(std::vector<SegmentRef> segments);

  // [any] Writes the log's checkpoint in the background, unless a newer one comes first.
  void WriteCheckpoint(std::vector<uint8_t> bytes);

  // Without a thread: makes the next segment and removes dropped ones, if there is a wish for that.
  void RunOnce();

  // [control] Blocks until a segment is ready and nothing is left to remove, or that has failed.
  Status WaitIdle();

 private:
  void Run();
  bool HasWork() const;
  FillGoal Goal() const;
  void Step(std::unique_lock<std::mutex>& lock);
  void StepCheckpoint(std::unique_lock<std::mutex>& lock);
  Status Remove(const std::vector<SegmentRef>& segments);
  Status Create(uint64_t number, SegmentRef* segment);
  Status Make(uint64_t number, SegmentRef maybe_old, SegmentRef* segment);
  std::string Path(const std::string& name) const { return options_.directory + "/" + name; }

  FileSystem& file_system_;  // Constant after construction.
  const Options options_;
  const Logger log_;

  std::mutex mutex_;  // Guards what follows.
  std::condition_variable work_;
  std::condition_variable ready_;
  uint64_t segment_bytes_ = options_.segment_bytes;
  uint64_t next_number_;
  uint64_t asked_bytes_ = 0;  // The least size that will do for Take(), which waits. 0: it does not.
  SegmentRef spare_;
  Status failure_;  // Of the last try; cleared by the next wish.
  std::vector<SegmentRef> retired_;
  std::vector<uint8_t> checkpoint_;  // To be written, unless it is empty.
  std::vector<SegmentRef> reserve_;  // Dropped ones, still under their old names, for next spares.
  std::vector<SegmentRef> removed_;  // Their space is given back when they are closed, which takes a while.
  bool busy_ = false;
  bool stopping_ = false;
  std::thread thread_;
};

// A new segment file, durable under its own name. Also for the very first one.
Status CreateSegment(FileSystem& file_system, const std::string& directory, const SegmentIds& ids,
                     uint64_t number, const FillGoals& goals, SegmentRef* segment);

// Ids from the system's source of randomness.
uint64_t RandomSegmentId();

}  // namespace keyway::log_segmented
