// SPDX-License-Identifier: Apache-2.0
#include "host/restart/restart_schedule.h"

#include <gtest/gtest.h>

#include <vector>

namespace keyway {
namespace {

constexpr int kLooksPerHour = 720;

class RestartScheduleTest : public testing::Test {
 protected:
  int CountChecks(int looks, bool has_fault = false) {
    int checks = 0;
    for (int i = 0; i < looks; ++i) checks += schedule_.IsCheckDue(stamps_, has_fault) ? 1 : 0;
    return checks;
  }
  void ChangeFile(size_t file) { ++stamps_[file][0]; }

 private:
  std::vector<RestartSchedule::FileStamp> stamps_{2};
  RestartSchedule schedule_{stamps_};
};

TEST_F(RestartScheduleTest, UnchangedFilesAreCheckedHourlyAndAFaultEveryMinute) {
  EXPECT_EQ(CountChecks(kLooksPerHour - 1), 0);
  EXPECT_EQ(CountChecks(1), 1);
  EXPECT_EQ(CountChecks(kLooksPerHour, /*has_fault=*/true), 60);
}

TEST_F(RestartScheduleTest, AChangeIsCheckedOnceWhenItHasSettled) {
  ChangeFile(0);
  EXPECT_EQ(CountChecks(1), 0);
  EXPECT_EQ(CountChecks(1), 1);
  EXPECT_EQ(CountChecks(100), 0);
}

TEST_F(RestartScheduleTest, AFileThatNeverSettlesDoesNotHideAnother) {
  ChangeFile(1);
  int checks = 0;
  for (int i = 0; i < 100; ++i) {
    ChangeFile(0);
    checks += CountChecks(1);
  }
  EXPECT_EQ(checks, 1);
}

TEST_F(RestartScheduleTest, FrequentChangesHaveABoundedCostAndTheLastOneIsStillChecked) {
  int checks = 0;
  for (int i = 0; i < 300; ++i) {
    ChangeFile(0);
    checks += CountChecks(2);
  }
  EXPECT_EQ(checks, RestartSchedule::kChangesPerHourMax + 9);
  EXPECT_EQ(CountChecks(60), 1);
}

}  // namespace
}  // namespace keyway
