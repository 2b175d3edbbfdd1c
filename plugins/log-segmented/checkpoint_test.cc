// SPDX-License-Identifier: Apache-2.0
//
// Long logs: the sparse index, its checkpoint, and the measurement of disk space.
#include "checkpoint.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <random>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "keyway/crc32c.h"
#include "log_store.h"
#include "testing/memory_file_system.h"

namespace keyway::log_segmented {
namespace {

constexpr uint64_t kTestIntervalBytes = 2 * kSegmentBytesMin;
constexpr const char* kCheckpointPath = "/log/CHECKPOINT";

// A log without threads, and the entries that it must have.
class LongLogTest : public testing::Test {
 protected:
  using Entries = std::map<uint64_t, std::pair<uint64_t, std::string>>;

  void SetUp() override { ASSERT_TRUE(Open().ok()); }

  Status Open(uint64_t segment_bytes = kSegmentBytesMin) {
    store_.reset();
    store_ = std::make_unique<LogStore>(
        *disk_, Options{"/log", segment_bytes, RandomSegmentId, /*has_threads=*/false, kTestIntervalBytes});
    kw_hard_state hard_state = {};
    const Status status = store_->Open(nullptr);
    return status.ok() ? store_->Recover(&hard_state, &bounds_) : status;
  }
  void LosePower(uint64_t seed) {
    std::unique_ptr<MemoryFileSystem> after =
        disk_->AfterPowerLoss(MemoryFileSystem::Survival::kRandom, seed);
    store_.reset();
    disk_ = std::move(after);
  }
  void Flush(int32_t code) {
    ASSERT_EQ(code, KW_PENDING);
    while (store_->BeginFlush()) store_->EndFlush();
    store_->MakeSegments();
  }
  void Append(uint64_t index, uint64_t term, size_t bytes) {
    entries_.erase(entries_.lower_bound(index), entries_.end());
    std::string data = std::to_string(++appends_);
    data.resize(bytes, 'x');
    const kw_log_entry entry = {index, term, 0, kw_crc32c(0, data.data(), data.size()), Slice(data)};
    Flush(store_->Append({&entry, 1}, nullptr, &completion_));
    entries_[index] = {term, data};
  }
  void Truncate(uint64_t first_kept) {
    base_ = {first_kept - 1, entries_.at(first_kept - 1).first};
    entries_.erase(entries_.begin(), entries_.lower_bound(first_kept));
    Flush(store_->TruncatePrefix(first_kept, &completion_));
  }
  void Reset(uint64_t base_index, uint64_t base_term) {
    base_ = {base_index, base_term};
    entries_.clear();
    Flush(store_->Reset(base_index, base_term, &completion_));
  }
  uint64_t last() const { return base_.first + entries_.size(); }
  Status Read(uint64_t begin, uint64_t bytes_max, Entries* out) {
    kw_log_batch* batch = nullptr;
    if (Status status = store_->Read(begin, last() + 1, bytes_max, &batch); !status.ok()) return status;
    uint64_t bytes = 0;
    for (const kw_log_entry& entry : std::span(batch->entries, batch->entry_count)) {
      (*out)[entry.index] = {entry.term, std::string(View(entry.data))};
      bytes += entry.data.len;
    }
    EXPECT_TRUE(batch->entry_count == 1 || bytes <= bytes_max);
    batch->release(batch);
    return {};
  }
  void ExpectAllEntries(uint64_t bytes_per_read = 5000) {
    EXPECT_EQ(bounds_.first, base_.first + 1);
    EXPECT_EQ(bounds_.base_term, base_.second);
    ASSERT_EQ(bounds_.last, last());
    Entries found;
    while (found.size() < entries_.size()) {
      ASSERT_TRUE(Read(bounds_.first + found.size(), bytes_per_read, &found).ok());
    }
    EXPECT_TRUE(found == entries_);
  }
  void Fill(size_t count) {
    for (size_t i = 0; i < count; ++i) Append(last() + 1, 1 + (last() / 70), 1000);
  }
  // Returns whether recovery uses the checkpoint. The store must be opened again afterwards.
  bool UsesCheckpoint() {
    store_.reset();
    RecoveredLog log;
    EXPECT_TRUE(Recover(*disk_, "/log", kSegmentBytesMin, RandomSegmentId, Logger(), &log).ok());
    return log.has_used_checkpoint;
  }

  std::unique_ptr<MemoryFileSystem> disk_ = std::make_unique<MemoryFileSystem>();
  kw_completion completion_ = [] {
    kw_completion completion = {};
    completion.done = [](kw_completion*, int32_t code, const kw_error*) { EXPECT_EQ(code, KW_OK); };
    return completion;
  }();
  std::unique_ptr<LogStore> store_;
  kw_log_bounds bounds_ = {};
  Entries entries_;
  std::pair<uint64_t, uint64_t> base_;  // Index and term.
  uint64_t appends_ = 0;
};

TEST_F(LongLogTest, RecoversTheSameLogAfterRandomChanges) {
  constexpr uint64_t kSeed = 42;
  std::mt19937_64 random(kSeed);  // NOLINT(cert-msc32-c,cert-msc51-cpp): the test must be repeatable.
  uint64_t term = 1;
  int with_checkpoint = 0;
  for (int round = 0; round < 60; ++round) {
    SCOPED_TRACE("seed " + std::to_string(kSeed) + ", round " + std::to_string(round));
    for (uint64_t steps = random() % 200; steps != 0; --steps) {
      const uint64_t choice = random() % 1000;
      if (choice < 10 && !entries_.empty()) {
        Append(last() - (random() % std::min<uint64_t>(entries_.size(), choice == 0 ? 1000 : 30)), ++term,
               100);
      } else if (choice < 16 && !entries_.empty()) {
        Truncate(base_.first + 2 + (random() % entries_.size()));
      } else if (choice == 16) {
        Reset(last() + 5, ++term);
      } else {
        Append(last() + 1, term, random() % 3000);
      }
    }
    if (round % 2 == 0) LosePower(random());
    with_checkpoint += UsesCheckpoint() ? 1 : 0;
    ASSERT_TRUE(Open().ok());
    ExpectAllEntries(random() % 20'000);
  }
  EXPECT_GT(with_checkpoint, 20);
}

TEST_F(LongLogTest, AnEntryAboveTheLimitIsReadWithoutTheEmptyEntryAfterIt) {
  Append(1, 1, 2000);
  Append(2, 1, 0);
  Entries found;

  ASSERT_TRUE(Read(1, 1000, &found).ok());

  EXPECT_EQ(found.size(), 1U);
}

TEST_F(LongLogTest, StartSkipsOldSegmentsAndAReadFindsTheirDamage) {
  Fill(200);
  store_.reset();
  disk_->Bytes("/log/" + SegmentName(1))[kHeaderBytes + 500] ^= 1;

  ASSERT_TRUE(Open().ok());
  Entries found;
  EXPECT_TRUE(Read(2, 5000, &found).ok());
  EXPECT_EQ(Read(1, 5000, &found).code, KW_DATA_LOSS);
  EXPECT_EQ(Open().code, KW_DATA_LOSS);
}

TEST_F(LongLogTest, StartAlwaysVerifiesTheNewestSegments) {
  Fill(200);
  store_.reset();
  uint64_t newest = 0;
  for (const std::string& path : disk_->Paths()) newest = std::max(newest, SegmentNumber(path.substr(5)));
  // The newest file is the spare, and the one before it is being filled.
  disk_->Bytes("/log/" + SegmentName(newest - 3))[kHeaderBytes + 500] ^= 1;

  EXPECT_EQ(Open().code, KW_DATA_LOSS);
}

TEST_F(LongLogTest, DamagedCheckpointIsReplacedAfterAFullScan) {
  Fill(200);
  store_.reset();
  disk_->Bytes(kCheckpointPath)[30] ^= 1;
  EXPECT_FALSE(UsesCheckpoint());

  ASSERT_TRUE(Open().ok());
  ExpectAllEntries();
  store_->MakeSegments();
  EXPECT_TRUE(UsesCheckpoint());
}

TEST_F(LongLogTest, CheckpointOfAnotherLogIsIgnored) {
  Fill(200);
  store_.reset();
  const std::vector<uint8_t> foreign = disk_->Bytes(kCheckpointPath);
  disk_ = std::make_unique<MemoryFileSystem>();
  entries_.clear();
  ASSERT_TRUE(Open().ok());
  Fill(200);
  store_.reset();
  disk_->Put(kCheckpointPath, foreign);

  EXPECT_FALSE(UsesCheckpoint());
  ASSERT_TRUE(Open().ok());
  ExpectAllEntries();
}

TEST_F(LongLogTest, ShortLogWritesNoCheckpoint) {
  for (int i = 0; i < 40; ++i) {
    Fill(5);
    Truncate(last());
  }
  EXPECT_EQ(std::ranges::count(disk_->Paths(), kCheckpointPath), 0);
}

TEST_F(LongLogTest, IndexDoesNotGrowWithTheNumberOfEntries) {
  constexpr uint64_t kSegmentBytes = 1 << 20;
  store_.reset();
  disk_ = std::make_unique<MemoryFileSystem>();
  ASSERT_TRUE(Open(kSegmentBytes).ok());
  for (uint64_t index = 1; index <= 3000; ++index) Append(index, 1, index == 1500 ? 200'000 : 8);
  store_.reset();

  RecoveredLog log;
  ASSERT_TRUE(Recover(*disk_, "/log", kSegmentBytes, RandomSegmentId, Logger(), &log).ok());
  ASSERT_EQ(log.index.spans().size(), 1U);
  EXPECT_LE(log.index.spans().front().extents.size(), 8U);
  ASSERT_TRUE(Open(kSegmentBytes).ok());
  ExpectAllEntries();
}

TEST_F(LongLogTest, TruncationToFirstWithinMeetsTheLimit) {
  Fill(200);
  kw_log_usage usage = {};
  ASSERT_TRUE(store_->MeasureUsage(UINT64_MAX, &usage).ok());
  EXPECT_EQ(usage.first_within, 1U);
  EXPECT_GT(usage.disk_bytes, 200'000U);

  ASSERT_TRUE(store_->MeasureUsage(4 * kSegmentBytesMin, &usage).ok());
  Truncate(usage.first_within);
  ASSERT_TRUE(store_->MeasureUsage(4 * kSegmentBytesMin, &usage).ok());
  EXPECT_EQ(usage.disk_bytes, 4 * kSegmentBytesMin);
  EXPECT_EQ(usage.first_within, base_.first + 1);
}

}  // namespace
}  // namespace keyway::log_segmented
