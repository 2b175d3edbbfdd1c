// SPDX-License-Identifier: Apache-2.0
#include <algorithm>
#include <optional>

#include "keyway/crc32c.h"
#include "plugins/log-segmented/kept.h"
#include "plugins/log-segmented/log_store.h"
#include "plugins/log-segmented/posix_file_system.h"
#include "tests/io_faults/io_faults.h"

namespace keyway::log_segmented {
namespace {

// The log has no threads, so its calls have one order. Two entries fill a segment.
class LogFaults : public IoFaults {
 protected:
  static constexpr uint64_t kEntryCount = 10;

  void SetUp() override {
    ASSERT_TRUE(Open());
    while (acknowledged_ < kEntryCount) ASSERT_TRUE(Append());
    store_.reset();
  }
  static std::string MakeData(uint64_t index) { return std::string(5000, static_cast<char>('a' + index)); }

  bool Lock() {
    store_.emplace(
        *disk_, Options{root_, kSegmentBytesMin, RandomSegmentId, /*has_threads=*/false, kSegmentBytesMin});
    return store_->Open(nullptr).ok();
  }
  bool Open() { return Lock() && store_->Recover(&hard_state_, &bounds_).ok(); }
  bool Flush(int32_t code) {
    EXPECT_EQ(code, KW_PENDING);
    while (store_->BeginFlush()) store_->EndFlush();
    store_->MakeSegments();
    EXPECT_NE(result_, KW_PENDING);
    return std::exchange(result_, KW_PENDING) == KW_OK;
  }
  bool Append() {
    const std::string data = MakeData(acknowledged_ + 1);
    const kw_log_entry entry = {acknowledged_ + 1, 1, 0, kw_crc32c(0, data.data(), data.size()), Slice(data)};
    const kw_hard_state vote = {1, 7, 0};
    if (!Flush(store_->Append({&entry, 1}, &vote, &completion_))) return false;
    ++acknowledged_;
    return true;
  }
  // Returns whether the acknowledged entries from `first` on can be read, and checks them.
  bool ReadFrom(uint64_t first) {
    kw_log_batch* batch = nullptr;
    if (!store_->Read(first, acknowledged_ + 1, 1 << 20, &batch).ok()) return false;
    EXPECT_EQ(batch->entry_count, acknowledged_ + 1 - first);
    for (const kw_log_entry& entry : std::span(batch->entries, batch->entry_count))
      EXPECT_TRUE(View(entry.data) == MakeData(first++));
    batch->release(batch);
    return true;
  }
  bool Close(bool result) {
    store_.reset();
    return result;
  }
  void ExpectEntriesFrom(uint64_t first) {
    EXPECT_TRUE(Close(Open() && ReadFrom(first)));
    EXPECT_EQ(hard_state_.vote, 7U);
  }

  const std::unique_ptr<FileSystem> disk_ = MakePosixFileSystem(Logger());
  int32_t result_ = KW_PENDING;
  kw_completion completion_ = [this] {
    kw_completion completion = {};
    completion.ctx = &result_;
    completion.done = [](kw_completion* self, int32_t code, const kw_error*) {
      *static_cast<int32_t*>(self->ctx) = code;
    };
    return completion;
  }();
  std::optional<LogStore> store_;
  kw_hard_state hard_state_ = {};
  kw_log_bounds bounds_ = {};
  uint64_t acknowledged_ = 0;
};

TEST_F(LogFaults, NoAcknowledgedEntryIsLost) {
  uint64_t first = 0;
  const auto use_log = [&] {
    acknowledged_ = kEntryCount;
    first = 1;
    if (!Open()) return Close(false);
    EXPECT_EQ(bounds_.last, kEntryCount);
    if (!ReadFrom(first) || !Append()) return Close(false);
    first = kEntryCount - 1;
    return Close(Flush(store_->TruncatePrefix(first, &completion_)) && Append() && Append() && Append() &&
                 Append());
  };

  FailEachCall(use_log, [&](bool /*has_succeeded*/) { ExpectEntriesFrom(first); });
}

TEST_F(LogFaults, AFailedRepairCanBeRepeated) {
  constexpr uint64_t kApplied = kEntryCount - 2;
  std::fstream(root_ + "/" + SegmentName(2)) << "a damaged header";
  ASSERT_FALSE(Close(Open()));
  const auto repair = [&] {
    kw_log_salvage salvage = {};
    return Close(Lock() && store_->FindSalvage(kApplied, 1, &salvage).ok() && store_->Rebuild().ok());
  };

  FailEachCall(repair, [&](bool has_succeeded) {
    EXPECT_TRUE(has_succeeded || Close(Open()) || repair());
    ExpectEntriesFrom(kApplied + 1);
  });
}

TEST_F(LogFaults, TheKeptBytesAreTheOldOrTheNewOnes) {
  const std::vector<uint8_t> old_bytes = {1}, new_bytes = {2, 3};
  ASSERT_TRUE(Keep(*disk_, root_, old_bytes).ok());
  std::vector<uint8_t> found;
  const auto replace = [&] {
    return Keep(*disk_, root_, new_bytes).ok() && Recall(*disk_, root_, &found).ok();
  };

  FailEachCall(replace, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    EXPECT_TRUE(has_succeeded || Recall(*disk_, root_, &found).ok());
    EXPECT_TRUE(found == new_bytes || (!has_succeeded && found == old_bytes));
  });
}

TEST_F(LogFaults, ASegmentUnderAnotherNameIsDamage) {
  std::filesystem::copy_file(root_ + "/" + SegmentName(1), root_ + "/" + SegmentName(99));
  kw_log_salvage salvage = {};

  ASSERT_TRUE(Lock());
  EXPECT_EQ(store_->Recover(&hard_state_, &bounds_).code, KW_DATA_LOSS);
  // It may have replaced the segment with the last entries.
  EXPECT_EQ(store_->FindSalvage(1, 1, &salvage).code, KW_DATA_LOSS);
}

TEST_F(LogFaults, ALogWithOnlyItsSpareSegmentIsNotANewOne) {
  for (uint64_t number = 1; std::filesystem::exists(root_ + "/" + SegmentName(number + 1)); ++number)
    std::filesystem::remove(root_ + "/" + SegmentName(number));

  ASSERT_TRUE(Lock());
  EXPECT_EQ(store_->Recover(&hard_state_, &bounds_).code, KW_DATA_LOSS);
}

}  // namespace
}  // namespace keyway::log_segmented
