// SPDX-License-Identifier: Apache-2.0
#include "cold_merges.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "layout/disk_files.h"

namespace keyway::storage_rocksdb {
namespace {

constexpr uint64_t kColdBytesMin = 8 << 20;  // From the disk. Less does no harm.
constexpr uint64_t kDropEveryBytes = 1 << 20;
// The tables of a larger one leave step by step, as they are deleted (open.cc).
constexpr uint64_t kSmallMergeBytesMax = 256 << 20;

// By the calling thread, ever.
uint64_t BytesFromDisk() {
  constexpr uint64_t kUnitBytes = 512;
  rusage usage = {};
  return ::getrusage(RUSAGE_THREAD, &usage) == 0 ? static_cast<uint64_t>(usage.ru_inblock) * kUnitBytes : 0;
}

struct Merge {
  bool IsCold() const {
    const uint64_t from_disk = BytesFromDisk() - from_disk_before;
    return from_disk >= kColdBytesMin && from_disk > read_bytes / 2;
  }

  const uint64_t from_disk_before = BytesFromDisk();
  uint64_t read_bytes = 0;
};
thread_local Merge* maybe_merge = nullptr;

// Pages that are still to be written stay. It is advice: a failure is none of the merge.
template <typename File>
void DropIfCold(File* file, uint64_t end_or_0) {
  if (maybe_merge != nullptr && maybe_merge->IsCold())
    file->InvalidateCache(0, end_or_0).PermitUncheckedError();
}

class MergeInput final : public rocksdb::RandomAccessFileWrapper {
 public:
  explicit MergeInput(std::unique_ptr<rocksdb::RandomAccessFile> file)
      : RandomAccessFileWrapper(file.get()), file_(std::move(file)) {}

  rocksdb::Status Read(uint64_t offset, size_t bytes, rocksdb::Slice* result, char* scratch) const override {
    if (maybe_merge != nullptr) {
      maybe_merge->read_bytes += bytes;
      const bool is_due = offset / kDropEveryBytes != (offset + bytes) / kDropEveryBytes;
      if (is_due && offset != 0) DropIfCold(file_.get(), offset);
    }
    return file_->Read(offset, bytes, result, scratch);
  }

 private:
  const std::unique_ptr<rocksdb::RandomAccessFile> file_;
};

class MergeOutput final : public rocksdb::WritableFileWrapper {
 public:
  explicit MergeOutput(std::unique_ptr<rocksdb::WritableFile> file)
      : WritableFileWrapper(file.get()), file_(std::move(file)) {}

  // RocksDB has the disk begin with each megabyte (bytes_per_sync).
  rocksdb::Status RangeSync(uint64_t offset, uint64_t bytes) override {
    if (offset != 0) DropIfCold(file_.get(), offset);
    return file_->RangeSync(offset, bytes);
  }
  rocksdb::Status Close() override {
    DropIfCold(file_.get(), 0);
    return file_->Close();
  }

 private:
  const std::unique_ptr<rocksdb::WritableFile> file_;
};

}  // namespace

void RunMerge(void (*function)(void*), void* argument) {
  Merge merge;
  maybe_merge = &merge;
  function(argument);
  maybe_merge = nullptr;
}

std::unique_ptr<rocksdb::RandomAccessFile> DroppedByColdMerges(
    std::unique_ptr<rocksdb::RandomAccessFile> file) {
  return std::make_unique<MergeInput>(std::move(file));
}

std::unique_ptr<rocksdb::WritableFile> DroppedByColdMerges(std::unique_ptr<rocksdb::WritableFile> file) {
  return std::make_unique<MergeOutput>(std::move(file));
}

void UncacheReplacedTables(const rocksdb::CompactionJobInfo& merge) {
  if (!merge.status.ok() || merge.stats.total_input_bytes > kSmallMergeBytesMax) return;
  for (const std::string& path : merge.input_files) {
    if (std::ranges::count(merge.output_files, path) != 0) continue;  // Only moved to another level.
    const layout::OpenFile file(path, O_RDONLY);
    if (file.get() >= 0) (void)::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
  }
}

}  // namespace keyway::storage_rocksdb
