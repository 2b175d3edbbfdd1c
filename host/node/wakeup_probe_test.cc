// SPDX-License-Identifier: Apache-2.0
#include "host/node/wakeup_probe.h"

#include <gtest/gtest.h>

#include <utility>

#include "host/system/activity_meter.h"

namespace keyway::core {
namespace {

class WakeupProbeTest : public testing::Test, public Clock {
 protected:
  static constexpr uint64_t kPeriodNs = 100'000'000;

  uint64_t MonoNs() override { return now_ns_; }
  uint64_t WallNs() override { return now_ns_; }
  void After(uint64_t delay_ns, kw_completion* completion) override {
    due_ns_ = now_ns_ + delay_ns;
    pending_ = completion;
  }
  void Cancel(kw_completion* /*completion*/) override {}

  // Returns the number of probes. Each fires `late_ns` after its time.
  int RunTicks(int count, bool is_busy, uint64_t late_ns) {
    int probe_count = 0;
    for (int i = 0; i < count; ++i) {
      was_late_ = probe_.WasLate(kPeriodNs, is_busy);
      if (kw_completion* const completion = std::exchange(pending_, nullptr)) {
        ++probe_count;
        now_ns_ = due_ns_ + late_ns;
        completion->done(completion, KW_OK, nullptr);
      }
    }
    return probe_count;
  }

  uint64_t now_ns_ = 1, due_ns_ = 0;
  kw_completion* pending_ = nullptr;
  bool was_late_ = false;
  WakeupProbe probe_{this};
};

TEST_F(WakeupProbeTest, AQuietProcessIsProbedRarelyAndABusyOneOnEveryTick) {
  EXPECT_EQ(RunTicks(100, /*is_busy=*/false, 0), 10);
  EXPECT_EQ(RunTicks(100, /*is_busy=*/true, 0), 100);
  EXPECT_FALSE(was_late_);
}

TEST_F(WakeupProbeTest, ALateWakeupMakesTheProbesFrequentForAWhile) {
  EXPECT_EQ(RunTicks(20, /*is_busy=*/false, 30'000'000), 11);
  EXPECT_TRUE(was_late_);
  EXPECT_EQ(RunTicks(50, /*is_busy=*/false, 0), 50);
  EXPECT_FALSE(was_late_);
  EXPECT_EQ(RunTicks(50, /*is_busy=*/false, 0), 5);
}

TEST(ActivityMeter, JudgesOnlyTheTimeSinceThePreviousCall) {
  ActivityMeter meter;
  meter.WasBusy(1'000'000'000, 900'000'000);
  EXPECT_FALSE(meter.WasBusy(1'100'000'000, 901'000'000));
  EXPECT_TRUE(meter.WasBusy(1'200'000'000, 906'000'000));
  EXPECT_FALSE(meter.WasBusy(3'200'000'000, 920'000'000));
}

}  // namespace
}  // namespace keyway::core
