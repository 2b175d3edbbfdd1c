// SPDX-License-Identifier: Apache-2.0
#include "segment_pool.h"

#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <iterator>
#include <random>
#include <utility>

#include "checkpoint.h"
#include "kept.h"

namespace keyway::log_segmented {
namespace {

constexpr uint64_t kFillBytes = 1 << 20;
// Of one buffered write of zeros. The page cache keeps it as one folio, and each later flush of a few bytes goes through all
// blocks of their folio, three times.
constexpr uint64_t kZerosBytes = 32 << 10;
constexpr size_t kReserveMax = 2;
constexpr uint64_t kFreePartsMin = 4;  // A new spare takes at most one such part of the free space.

// The last step is left to be synced, with the header.
Status FillWithZeros(File& file, const FillGoals& goals, uint64_t* file_bytes) {
  std::vector<uint8_t> zeros;
  *file_bytes = 0;
  for (FillGoal goal = goals(); *file_bytes < goal.file_bytes; goal = goals()) {
    for (const uint64_t end = std::min(*file_bytes + kFillBytes, goal.file_bytes); *file_bytes < end;) {
      const uint64_t bytes = std::min(file.IsAppendingDirectly() ? kFillBytes : kZerosBytes, end - *file_bytes);
      if (zeros.size() < bytes) zeros.resize(bytes);
      if (Status status = file.Append(*file_bytes, {zeros.data(), bytes}); !status.ok()) return status;
      *file_bytes += bytes;
    }
    // Small steps: one large write-back in front of the log's own flushes would delay them all. A log that
    // waits has hardly any.
    if (goal.is_urgent || *file_bytes == goal.file_bytes) continue;
    if (Status status = file.Sync(); !status.ok()) return status;
  }
  return {};
}

// Gives the file of `segment`, now under kSpareName, its header and then its name, durably.
Status Finish(FileSystem& file_system, const std::string& directory, Segment& segment) {
  std::vector<uint8_t> header(kHeaderBytes);
  EncodeHeader(segment.header, std::span<uint8_t, kHeaderBytes>(header.data(), kHeaderBytes));
  if (Status status = segment.file->Write(0, header); !status.ok()) return status;
  if (Status status = segment.file->Sync(); !status.ok()) return status;
  const std::string from = directory + "/" + kSpareName;
  const std::string to = directory + "/" + segment.name();
  if (Status status = file_system.Rename(from, to); !status.ok()) return status;
  return file_system.SyncDirectory(directory);
}

}  // namespace

uint64_t RandomSegmentId() {
  std::random_device source;
  return (uint64_t{source()} << 32) | source();
}

Status CreateSegment(FileSystem& file_system, const std::string& directory, const SegmentIds& ids,
                     uint64_t number, const FillGoals& goals, SegmentRef* segment) {
  auto made = std::make_shared<Segment>();
  made->header = {ids(), number, 0};
  const std::string path = directory + "/" + kSpareName;
  // Never truncate what a failed attempt may have left: until the directory is synced, it may still
  // be a dropped segment after a crash.
  (void)file_system.Remove(path);
  Status status = file_system.Create(path, &made->file);
  if (!status.ok()) return status;
  status = FillWithZeros(*made->file, goals, &made->header.file_bytes);
  made->file->EndAppends();
  if (status.ok()) status = Finish(file_system, directory, *made);
  if (!status.ok()) {
    (void)file_system.Remove(path);  // Gives the space back; a leftover is removed by recovery.
    return status;
  }
  *segment = std::move(made);
  return {};
}

SegmentPool::SegmentPool(FileSystem& file_system, Options options, uint64_t next_number,
                         SegmentRef maybe_spare, const Logger& log)
    : file_system_(file_system),
      options_(std::move(options)),
      log_(log),
      next_number_(next_number),
      spare_(std::move(maybe_spare)) {
  if (options_.has_thread) thread_ = std::thread([this] { Run(); });
}

SegmentPool::~SegmentPool() {
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  work_.notify_all();
  if (thread_.joinable()) thread_.join();
}

Status SegmentPool::Take(uint64_t file_bytes_min, SegmentRef* segment) {
  std::unique_lock lock(mutex_);
  asked_bytes_ = (file_bytes_min + 4095) / 4096 * 4096;
  failure_ = {};
  work_.notify_all();
  const auto is_ready = [&] { return spare_ != nullptr && spare_->header.file_bytes >= asked_bytes_; };
  // A full disk may have room once the removed segments have given theirs back: each step tries again.
  const auto is_over = [&] { return is_ready() || (!failure_.ok() && !busy_ && removed_.empty()); };
  if (!options_.has_thread) {
    while (!is_over()) Step(lock);
  }
  ready_.wait(lock, is_over);
  const bool took = is_ready();
  asked_bytes_ = 0;
  if (!took) return failure_;
  *segment = std::move(spare_);
  spare_ = nullptr;
  next_number_ += 1;
  work_.notify_all();
  return {};
}

void SegmentPool::Resize(uint64_t segment_bytes) {
  std::lock_guard lock(mutex_);
  if (std::exchange(segment_bytes_, segment_bytes) == segment_bytes) return;
  std::ranges::move(std::exchange(reserve_, {}), std::back_inserter(retired_));
  work_.notify_all();
}

void SegmentPool::Retire(std::vector<SegmentRef> segments) {
  if (segments.empty()) return;
  std::lock_guard lock(mutex_);
  for (SegmentRef& segment : segments) retired_.push_back(std::move(segment));
  failure_ = {};  // There may be space now.
  work_.notify_all();
}

void SegmentPool::WriteCheckpoint(std::vector<uint8_t> bytes) {
  if (bytes.empty()) return;
  std::lock_guard lock(mutex_);
  checkpoint_ = std::move(bytes);
  work_.notify_all();
}

// A failure only costs time at the next start.
void SegmentPool::StepCheckpoint(std::unique_lock<std::mutex>& lock) {
  if (checkpoint_.empty()) return;
  const std::vector<uint8_t> bytes = std::exchange(checkpoint_, {});
  busy_ = true;
  lock.unlock();
  if (const Status status = Keep(file_system_, options_.directory, bytes, kCheckpointName); !status.ok()) {
    log_.Warn("log_checkpoint_failed", {{"error", std::string_view(status.text)}});
  }
  lock.lock();
  busy_ = false;
  ready_.notify_all();
}

Status SegmentPool::WaitIdle() {
  std::unique_lock lock(mutex_);
  const auto has_dropped = [&] { return !retired_.empty() || !removed_.empty() || !checkpoint_.empty(); };
  ready_.wait(lock, [&] { return !busy_ && (!failure_.ok() || (spare_ != nullptr && !has_dropped())); });
  return failure_;
}

bool SegmentPool::HasWork() const {
  const bool wants = spare_ == nullptr || spare_->header.file_bytes < asked_bytes_;
  return !retired_.empty() || !removed_.empty() || (wants && failure_.ok());
}

// Of the next segment, as of now.
FillGoal SegmentPool::Goal() const {
  if (stopping_) return {kSegmentBytesMin, true};
  if (asked_bytes_ == 0) return {segment_bytes_, false};
  return {std::max(asked_bytes_, std::min(segment_bytes_, kUrgentSegmentBytes)), true};
}

void SegmentPool::Run() {
  pthread_setname_np(pthread_self(), "log/segments");
  std::unique_lock lock(mutex_);
  while (true) {
    work_.wait(lock, [&] { return stopping_ || HasWork() || !checkpoint_.empty(); });
    if (!stopping_ && HasWork()) Step(lock);
    StepCheckpoint(lock);
    if (stopping_) return;
  }
}

void SegmentPool::RunOnce() {
  std::unique_lock lock(mutex_);
  if (HasWork()) Step(lock);
  StepCheckpoint(lock);
}

// Sorts out what was dropped and makes a segment if there is none, else gives some space of a removed one back. The disk
// is used without the mutex.
void SegmentPool::Step(std::unique_lock<std::mutex>& lock) {
  std::vector<SegmentRef> removed;
  for (SegmentRef& segment : retired_) {
    const bool keeps = reserve_.size() < kReserveMax && segment->header.file_bytes == segment_bytes_;
    (keeps ? reserve_ : removed).push_back(std::move(segment));
  }
  retired_.clear();
  const uint64_t number = next_number_;
  const bool was_asked = asked_bytes_ != 0;
  const bool makes = spare_ == nullptr || spare_->header.file_bytes < asked_bytes_;
  SegmentRef old;
  if (makes && spare_ != nullptr) removed.push_back(std::move(spare_));
  if (makes && asked_bytes_ <= segment_bytes_ && !reserve_.empty()) {
    old = std::move(reserve_.back());
    reserve_.pop_back();
  }
  SegmentRef given_back;
  if (!removed_.empty() && (!makes || !failure_.ok())) {  // A full disk needs its space first.
    given_back = std::move(removed_.back());
    removed_.pop_back();
  }
  busy_ = true;
  lock.unlock();

  SegmentRef made;
  // Whoever still reads it closes it.
  if (given_back.use_count() != 1 || !given_back->file->GiveSomeBack()) given_back.reset();
  Status status = Remove(removed);
  if (status.ok() && makes) status = Make(number, std::move(old), &made);
  if (!status.ok()) {
    log_.Warn("segment_failed", {{"segment", number}, {"error", std::string_view(status.text)}});
  }

  lock.lock();
  busy_ = false;
  std::move(removed.begin(), removed.end(), std::back_inserter(removed_));
  if (given_back != nullptr) removed_.push_back(std::move(given_back));
  if (makes) spare_ = std::move(made);
  // Who has begun to wait meanwhile gets a try of his own: a descriptor may be free now that his flushes have ended.
  failure_ = was_asked || asked_bytes_ == 0 ? std::move(status) : Status{};
  ready_.notify_all();
}

// Not durably, which would take a flush: recovery removes what comes back.
Status SegmentPool::Remove(const std::vector<SegmentRef>& segments) {
  for (const SegmentRef& segment : segments) {
    if (Status status = file_system_.Remove(Path(segment->name())); !status.ok()) return status;
  }
  return {};
}

// A large spare that fills the disk, even for a moment, would stop the store. On a tight disk, the spare is small, or is
// made only when the log waits for it.
Status SegmentPool::Create(uint64_t number, SegmentRef* segment) {
  const auto read_goal = [this] {
    std::lock_guard lock(mutex_);
    return Goal();
  };
  uint64_t bytes_max = UINT64_MAX, free_bytes = 0;
  if (const FillGoal goal = read_goal(); !goal.is_urgent && goal.file_bytes > kUrgentSegmentBytes &&
                                         file_system_.FreeBytes(options_.directory, &free_bytes).ok() &&
                                         goal.file_bytes > free_bytes / kFreePartsMin) {
    if (kUrgentSegmentBytes > free_bytes / kFreePartsMin) {
      return Error(KW_RESOURCE_EXHAUSTED, options_.directory + ": the disk has only " + std::to_string(free_bytes) +
                                              " free bytes, so no spare segment is prepared. Free some space");
    }
    bytes_max = kUrgentSegmentBytes;
  }
  const FillGoals goals = [&] {
    FillGoal goal = read_goal();
    if (!goal.is_urgent) goal.file_bytes = std::min(goal.file_bytes, bytes_max);
    return goal;
  };
  return CreateSegment(file_system_, options_.directory, options_.ids, number, goals, segment);
}

Status SegmentPool::Make(uint64_t number, SegmentRef maybe_old, SegmentRef* segment) {
  if (maybe_old == nullptr) return Create(number, segment);
  uint64_t file_bytes = 0;
  if (Status status = maybe_old->file->Size(&file_bytes); !status.ok()) return status;
  // A segment that a reader still holds is never written to again: its file goes when it is closed.
  // No new reader can come, since the index does not have it any more. Nor is one used again that has become
  // shorter: its size would change with its flushes.
  if (maybe_old.use_count() > 1 || file_bytes != maybe_old->header.file_bytes) {
    if (Status status = Remove({maybe_old}); !status.ok()) return status;
    return Create(number, segment);
  }
  std::atomic_thread_fence(std::memory_order_acquire);
  const std::string spare = Path(kSpareName);
  Status status = file_system_.Rename(Path(maybe_old->name()), spare);
  if (status.ok()) status = file_system_.SyncDirectory(options_.directory);
  if (!status.ok()) return status;
  auto made = std::make_shared<Segment>();
  made->header = {options_.ids(), number, file_bytes};
  made->file = std::move(maybe_old->file);
  status = Finish(file_system_, options_.directory, *made);
  if (!status.ok()) {
    (void)file_system_.Remove(spare);
    return status;
  }
  *segment = std::move(made);
  return {};
}

}  // namespace keyway::log_segmented
