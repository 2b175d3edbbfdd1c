// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/write_spinner.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>

namespace keyway::core {
namespace {

bool is_processor_contended = false;

// The test is its own clock. Time passes with each reading, and the write completes at a set time.
class WriteSpinnerTest : public testing::Test, public Clock {
 public:
  uint64_t MonoNs() override {
    now_ns_ += kStepNs;
    if (now_ns_ >= done_ns_ && inbox_.Empty()) inbox_.Push(&completion_);
    return now_ns_;
  }
  uint64_t WallNs() override { return 0; }
  void After(uint64_t /*delay_ns*/, kw_completion* /*completion*/) override {}
  void Cancel(kw_completion* /*completion*/) override {}

 protected:
  static constexpr uint64_t kStepNs = 100'000, kFastNs = 200'000, kSlowNs = 5'000'000;

  // Returns in how many of `waits` the thread spun.
  int CountSpins(int waits, size_t pending_writes, uint64_t write_ns) {
    int spins = 0;
    for (int i = 0; i < waits; ++i) {
      const uint64_t begin_ns = now_ns_;
      done_ns_ = now_ns_ + write_ns;
      spinner_.Spin(pending_writes);
      inbox_.Take();
      EXPECT_LE(now_ns_ - begin_ns, WriteSpinner::kSpinNsMax + kStepNs);
      spins += now_ns_ == begin_ns ? 0 : 1;
    }
    return spins;
  }

 private:
  uint64_t now_ns_ = 0, done_ns_ = 0;
  InboxNode completion_;
  Inbox inbox_;
  WriteSpinner spinner_{&inbox_, this, [] { return is_processor_contended; }};
};

TEST_F(WriteSpinnerTest, SpinsOnlyForASequentialWriter) {
  EXPECT_EQ(CountSpins(100, 0, kFastNs), 0);
  EXPECT_EQ(CountSpins(WriteSpinner::kLoneWaitsMin, 1, kFastNs), 0);
  EXPECT_EQ(CountSpins(10, 1, kFastNs), 10);
  EXPECT_EQ(CountSpins(10, 0, kFastNs), 0);
  EXPECT_EQ(CountSpins(10, 2, kFastNs), 0);
  EXPECT_EQ(CountSpins(WriteSpinner::kLoneWaitsMin, 1, kFastNs), 0);
}

TEST_F(WriteSpinnerTest, BacksOffWhileWritesAreSlowAndRecovers) {
  EXPECT_LE(CountSpins(20'000, 1, kSlowNs), 20);
  CountSpins(5000, 1, kFastNs);
  EXPECT_EQ(CountSpins(10, 1, kFastNs), 10);
}

TEST_F(WriteSpinnerTest, BacksOffWhileTheProcessorIsContended) {
  is_processor_contended = true;
  EXPECT_LE(CountSpins(20'000, 1, kFastNs), 20);
  is_processor_contended = false;
}

}  // namespace
}  // namespace keyway::core
