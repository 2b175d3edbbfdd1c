// SPDX-License-Identifier: Apache-2.0
//
// The worker thread: copies of the store, and giving disk space back.
#include <pthread.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/utilities/checkpoint.h>
#include <rocksdb/version.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <utility>

#include "engine.h"

namespace keyway::storage_rocksdb {
namespace {

// Undoes one DisableFileDeletions(). Before RocksDB 9, the default argument undid those of all callers.
rocksdb::Status EnableFileDeletions(rocksdb::DB* database) {
#if ROCKSDB_MAJOR >= 9
  return database->EnableFileDeletions();
#else
  return database->EnableFileDeletions(/*force=*/false);
#endif
}

}  // namespace

int32_t Engine::Checkpoint(const char* directory, kw_completion* completion) {
  return Enqueue({directory, completion});
}
int32_t Engine::Reclaim(kw_completion* completion) { return Enqueue({"", completion}); }

int32_t Engine::Enqueue(Job job) {
  std::unique_lock lock(worker_mutex_);
  if (!stopping_ && jobs_.size() < kJobsMax) {
    jobs_.push_back(std::move(job));
    work_.notify_one();
    return KW_PENDING;
  }
  const bool is_stopping = stopping_;
  lock.unlock();
  if (is_stopping) return Refuse(job.completion, KW_UNAVAILABLE, "the store is stopping");
  return Refuse(job.completion, KW_RESOURCE_EXHAUSTED, kJobsMax,
                " checkpoints or defragmentations are already queued. Try again later");
}

void Engine::RunWorker() {
  pthread_setname_np(pthread_self(), "rocksdb/worker");
  std::unique_lock lock(worker_mutex_);
  while (true) {
    work_.wait(lock, [&] { return stopping_ || !jobs_.empty() || purge_steps_left_ > 0 || purge_.IsDue(); });
    if (jobs_.empty() && stopping_) return;
    if (jobs_.empty()) {
      StepPurge(lock);
      continue;
    }
    const Job job = std::move(jobs_.front());
    jobs_.pop_front();
    const bool cancelled = stopping_;
    is_reclaim_cancelled_ = cancelled;
    lock.unlock();
    kw_error error = NoError();
    const int32_t code = cancelled ? Fail(&error, KW_CANCELLED, "the store was stopped")
                                   : Guard(&error, [&] { return RunJob(job, &error); });
    Complete(job.completion, code, &error);
    lock.lock();
  }
}

void Engine::NoteSyncForPurge() {
  const std::lock_guard lock(worker_mutex_);
  purge_.NoteSize(disk_bytes_);
  purge_.NoteDeletedRange(std::exchange(deleted_range_bytes_, 0));
  if (purge_steps_left_ == 0 && purge_.IsDue()) work_.notify_one();
}

// Each step has RocksDB move every file down by one level, once the merges of the previous step have ended.
// CompactRange() would instead copy all records between the first and the last delete, in one large merge.
void Engine::StepPurge(std::unique_lock<std::mutex>& lock) {
  constexpr int kLevels = 7;
  if (pace_.HasMerges()) {
    work_.wait_for(lock, std::chrono::milliseconds(50));
    return;
  }
  if (purge_steps_left_ == 0) {
    purge_.NotePurgeStarted();
    purge_steps_left_ = kLevels;
  }
  const bool is_finished = --purge_steps_left_ == 0;
  lock.unlock();
  if (const std::shared_lock rebuild_lock(rebuild_mutex_); database_ != nullptr) {
    RefreshStats(database_.get());
    if (!is_finished)
      database_->SuggestCompactRange(database_->DefaultColumnFamily(), nullptr, nullptr).PermitUncheckedError();
  }
  lock.lock();
  if (is_finished) purge_.NotePurgeEnded(disk_bytes_);
}

int32_t Engine::RunJob(const Job& job, kw_error* error) {
  const std::shared_lock lock(rebuild_mutex_);
  if (database_ == nullptr) return Fail(error, KW_INTERNAL, options_.directory, ": the rebuild has failed");
  return job.directory.empty() ? RunReclaim(error) : RunCheckpoint(job.directory, error);
}

// Its next table, a memtable, and a segment (of the default size) of the node's log, which most likely is on the same disk.
uint64_t Engine::ReclaimMarginBytes() const {
  constexpr uint64_t kTableBytes = 64 << 20, kSegmentBytes = 64 << 20;
  return std::min(disk_bytes_.load(), kTableBytes) + options_.write_buffer_bytes + kSegmentBytes;
}

// How much a reclaim will write is not known ahead. So it is asked before each table.
void Engine::EndReclaimIfDiskFills() {
  struct statvfs disk;
  if (::statvfs(options_.directory.c_str(), &disk) != 0) return;
  if (disk.f_bavail * disk.f_frsize < ReclaimMarginBytes()) is_reclaim_cancelled_ = true;
}

// Merges all tables, a few at a time. The old ones stay until the new ones are whole.
int32_t Engine::RunReclaim(kw_error* error) {
  rocksdb::CompactRangeOptions options;
  options.exclusive_manual_compaction = false;  // The others go on.
  options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
  options.canceled = &is_reclaim_cancelled_;
  rocksdb::Status status = database_->CompactRange(options, nullptr, nullptr);
  // A pass ends at the deepest level that had data at its start, and an automatic merge may fill a deeper one meanwhile.
  // The second pass carries the deletes there, without rewriting the rest of the last level.
  options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kSkip;
  if (status.ok()) status = database_->CompactRange(options, nullptr, nullptr);
  if (status.IsManualCompactionPaused()) {
    if (std::lock_guard lock(worker_mutex_); stopping_)
      return Fail(error, KW_CANCELLED, "the store was stopped");
    // This makes RocksDB look for the tables that it has begun; by itself it would after six hours.
    if (database_->DisableFileDeletions().ok())
      EnableFileDeletions(database_.get()).PermitUncheckedError();
    return Fail(error, KW_RESOURCE_EXHAUSTED, options_.directory,
                ": not enough disk space to defragment: it needs up to ", disk_bytes_.load(),
                " bytes plus a margin of ", ReclaimMarginBytes(), ". Free some space and try again");
  }
  if (!status.ok()) return Failed(error, "compact", status);
  // An automatic merge that is still running keeps the tables that were current when it started.
  pace_.WaitForMerges(std::chrono::seconds(5));
  RefreshStats(database_.get());
  const auto files = database_->GetDBOptions().sst_file_manager;  // It deletes the old tables step by step.
  std::unique_lock lock(worker_mutex_);
  while (files->GetTotalTrashSize() != 0 && !stopping_) work_.wait_for(lock, std::chrono::milliseconds(10));
  return KW_OK;
}

// Hard links to the tables, which never change, and a copy of the MANIFEST.
int32_t Engine::RunCheckpoint(const std::string& directory, kw_error* error) {
  rocksdb::Checkpoint* made = nullptr;
  rocksdb::Status status = rocksdb::Checkpoint::Create(database_.get(), &made);
  const std::unique_ptr<rocksdb::Checkpoint> checkpoint(made);
  if (status.ok()) status = checkpoint->CreateCheckpoint(directory + "/" + layout::kRocksdbData);
  if (!status.ok()) {
    Failed(error, "", status);  // For the code. A directory that is in use is an invalid argument.
    return Fail(error, error->code, directory, ": checkpoint: ", std::string_view(status.ToString()));
  }
  if (const int result = layout::SyncPath(directory, O_DIRECTORY); result != 0) {
    return Fail(error, CodeOfErrno(result), directory, ": fsync: ", std::string_view(std::strerror(result)));
  }
  return KW_OK;
}

}  // namespace keyway::storage_rocksdb
