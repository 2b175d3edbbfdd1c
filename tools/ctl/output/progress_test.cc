// SPDX-License-Identifier: Apache-2.0
#include "output/progress.h"

#include <gtest/gtest.h>

#include <chrono>

namespace keyway::ctl {
namespace {

constexpr uint64_t kGigabyte = 1'000'000'000;

ProgressText::Time AtMs(int64_t ms) { return ProgressText::Time(std::chrono::milliseconds(ms)); }

class ProgressTextTest : public testing::Test {
 protected:
  ProgressText log_{ProgressUnit::kBytes, false, AtMs(0)};
  ProgressText terminal_{ProgressUnit::kBytes, true, AtMs(0)};
};

TEST_F(ProgressTextTest, AShortCommandPrintsNothing) {
  log_.Update("saving", 1, 2, AtMs(0));
  terminal_.Update("saving", 1, 2, AtMs(0));

  EXPECT_EQ(log_.Render(AtMs(4999)) + log_.Hide(), "");
  EXPECT_EQ(terminal_.Render(AtMs(249)) + terminal_.Hide(), "");
}

TEST_F(ProgressTextTest, ALogGetsALineEveryFiveSecondsEvenWithoutProgress) {
  log_.Update("saving", 0, 8 * kGigabyte, AtMs(0));
  log_.Update("saving", kGigabyte, 8 * kGigabyte, AtMs(4000));

  EXPECT_EQ(log_.Render(AtMs(5000)), "saving: 12%, 1.0 GB of 8.0 GB, 35s left\n");
  EXPECT_EQ(log_.Render(AtMs(9999)), "");
  EXPECT_EQ(log_.Render(AtMs(10'000)), "saving: 12%, 1.0 GB of 8.0 GB, 1m10s left\n");
  EXPECT_EQ(log_.Hide(), "");
}

TEST_F(ProgressTextTest, ATerminalHasOneLineThatIsErased) {
  terminal_.Update("saving", 2 * kGigabyte, 8 * kGigabyte, AtMs(0));

  EXPECT_EQ(terminal_.Render(AtMs(250)), "\r\x1b[Ksaving [#####               ] 25%, 2.0 GB of 8.0 GB");
  EXPECT_EQ(terminal_.Hide(), "\r\x1b[K");
  EXPECT_EQ(terminal_.Render(AtMs(9000)) + terminal_.Hide(), "");
}

TEST_F(ProgressTextTest, NeverShowsAHundredPercent) {
  log_.Update("restoring", kGigabyte - 1, kGigabyte, AtMs(0));
  EXPECT_EQ(log_.Render(AtMs(5000)), "restoring: 99%, 1000 MB of 1.0 GB\n");
  log_.Update("restoring", kGigabyte, kGigabyte, AtMs(5000));
  EXPECT_EQ(log_.Render(AtMs(10'000)), "restoring: 1.0 GB, finishing\n");
  log_.Update("restoring", 2 * kGigabyte, kGigabyte, AtMs(10'000));
  EXPECT_EQ(log_.Render(AtMs(15'000)), "restoring: 2.0 GB in 15s so far\n");
}

TEST_F(ProgressTextTest, TheEstimateIgnoresTheWaitAndTheBytesOfAnEarlierRun) {
  log_.Update("saving", 0, 0, AtMs(0));
  EXPECT_EQ(log_.Render(AtMs(60'000)), "saving: 1m0s so far\n");
  log_.Update("saving", 4 * kGigabyte, 8 * kGigabyte, AtMs(60'000));
  log_.Update("saving", 6 * kGigabyte, 8 * kGigabyte, AtMs(65'000));

  EXPECT_EQ(log_.Render(AtMs(65'000)), "saving: 75%, 6.0 GB of 8.0 GB, 5s left\n");
}

TEST_F(ProgressTextTest, ANewPhaseOrARestartHasItsOwnEstimate) {
  log_.Update("verifying", 0, 8 * kGigabyte, AtMs(0));
  log_.Update("restoring", 0, 8 * kGigabyte, AtMs(50'000));
  log_.Update("restoring", 4 * kGigabyte, 8 * kGigabyte, AtMs(60'000));
  EXPECT_EQ(log_.Render(AtMs(60'000)), "restoring: 50%, 4.0 GB of 8.0 GB, 10s left\n");
  log_.Update("restoring", 0, 8 * kGigabyte, AtMs(70'000));
  log_.Update("restoring", 4 * kGigabyte, 8 * kGigabyte, AtMs(72'000));
  EXPECT_EQ(log_.Render(AtMs(72'000)), "restoring: 50%, 4.0 GB of 8.0 GB, 2s left\n");
}

TEST_F(ProgressTextTest, CountsKeys) {
  ProgressText keys(ProgressUnit::kKeys, false, AtMs(0));
  keys.Update("comparing", 700, 0, AtMs(0));
  EXPECT_EQ(keys.Render(AtMs(5000)), "comparing: 700 keys in 5s so far\n");
  keys.Update("writing", 0, 400, AtMs(5000));
  keys.Update("writing", 100, 400, AtMs(10'000));
  EXPECT_EQ(keys.Render(AtMs(10'000)), "writing: 25%, 100 of 400 keys, 15s left\n");
}

}  // namespace
}  // namespace keyway::ctl
