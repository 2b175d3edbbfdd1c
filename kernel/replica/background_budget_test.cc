// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/background_budget.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <deque>

namespace keyway::core {
namespace {

class BackgroundBudgetTest : public testing::Test {
 protected:
  static constexpr uint64_t kMs = 1'000'000;
  static constexpr uint64_t kSliceBytes = 400'000;  // It costs 2 ms.

  enum class Load : uint8_t { kNone, kServed, kWaiting };
  struct Reader {
    BackgroundPass pass;
    bool is_scheduled = false;
  };

  const BackgroundPass& AddReader(WorkKind kind) {
    return readers_.emplace_back(Reader{budget_.BeginPass(kind)}).pass;
  }
  // Runs one turn each millisecond. A slice completes at once.
  void RunFor(int ms, Load load, uint64_t stored_per_ms = 0) {
    for (int i = 0; i < ms; ++i) {
      now_ns_ += kMs;
      if (load != Load::kNone) budget_.NoteAppend(load == Load::kWaiting && i % 10 == 9 ? 20 * kMs : kMs);
      budget_.NoteStored(stored_per_ms);
      for (Reader& reader : readers_) Schedule(&reader);
      budget_.Update();
    }
  }
  void Schedule(Reader* reader) {
    if (reader->is_scheduled) return;
    reader->is_scheduled = true;
    budget_.Schedule(reader->pass, [this, reader] {
      reader->is_scheduled = false;
      budget_.FinishSlice(&reader->pass, now_ns_, kSliceBytes);
    });
  }
  // Each step takes ten times its estimate. Returns the percentage of the time that the steps have taken.
  double CompactFor10Seconds() {
    int steps = 0;
    for (const uint64_t end_ns = now_ns_ + (10'000 * kMs); now_ns_ < end_ns;) {
      budget_.NoteRequests();
      budget_.NoteWaiting();
      budget_.Update();
      const bool is_admitted = budget_.Admit(WorkKind::kCompaction);
      if (is_admitted) budget_.ChargeTurn(WorkKind::kCompaction, kMs, 0);
      steps += is_admitted ? 1 : 0;
      now_ns_ += is_admitted ? 10 * kMs : kMs;
    }
    return steps / 10.0;
  }
  // Returns the percentage of ten seconds that the pass has cost.
  static double PercentOf(const BackgroundPass& pass) {
    return static_cast<double>(pass.read_bytes) / kSliceBytes * 2 / 100;
  }

  uint64_t now_ns_ = 1000 * kMs;
  MetricsRegistry registry_;
  BackgroundBudget budget_{&now_ns_, &registry_};
  std::deque<Reader> readers_;
};

TEST_F(BackgroundBudgetTest, AnIdleMemberDoesNotPaceEvenAfterOneRequest) {
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  RunFor(1, Load::kServed);
  RunFor(999, Load::kNone);

  EXPECT_EQ(scrub.read_bytes, 1000 * kSliceBytes);
  EXPECT_TRUE(budget_.Admit(WorkKind::kCompaction));
}

TEST_F(BackgroundBudgetTest, TheShareFallsWhileRequestsWaitAndRecovers) {
  RunFor(1000, Load::kServed);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);
  RunFor(500, Load::kWaiting);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMin);
  RunFor(3000, Load::kServed);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);
  RunFor(600, Load::kNone);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareIdle);
}

TEST_F(BackgroundBudgetTest, ADiskThatIsAlwaysSlowDoesNotCountAsWaiting) {
  for (int i = 0; i < 100; ++i) {
    now_ns_ += 30 * kMs;
    budget_.NoteAppend(30 * kMs);
    budget_.Update();
  }
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);
}

TEST_F(BackgroundBudgetTest, WorkYieldsWhileRequestsWait) {
  RunFor(1000, Load::kWaiting);
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  RunFor(10'000, Load::kWaiting);

  EXPECT_NEAR(PercentOf(scrub), BackgroundBudget::kShareMin, 0.5);
}

TEST_F(BackgroundBudgetTest, AllKindsShareOneBudget) {
  RunFor(1000, Load::kServed);
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  const BackgroundPass& backup = AddReader(WorkKind::kBackup);
  RunFor(10'000, Load::kServed);

  EXPECT_NEAR(PercentOf(scrub) + PercentOf(backup), BackgroundBudget::kShareMax, 1);
  EXPECT_NEAR(PercentOf(scrub), PercentOf(backup), 1);
}

TEST_F(BackgroundBudgetTest, EachKindKeepsItsMinimumShare) {
  RunFor(1000, Load::kWaiting);
  const BackgroundPass& snapshot = AddReader(WorkKind::kSnapshot);
  const BackgroundPass& backup = AddReader(WorkKind::kBackup);
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  RunFor(10'000, Load::kWaiting);

  EXPECT_NEAR(PercentOf(snapshot), 33, 5);
  EXPECT_NEAR(PercentOf(backup), 5, 0.5);
  EXPECT_NEAR(PercentOf(scrub), 3, 0.5);
}

TEST_F(BackgroundBudgetTest, ASliceInATurnCostsItsRealDuration) {
  RunFor(1000, Load::kWaiting);

  EXPECT_NEAR(CompactFor10Seconds(), 10, 1.5);
}

TEST_F(BackgroundBudgetTest, AnOldCompactionGetsALargerShare) {
  RunFor(1000, Load::kWaiting);
  budget_.SetCompactionAge(15'000 * kMs);

  EXPECT_NEAR(CompactFor10Seconds(), 40, 4);
}

TEST_F(BackgroundBudgetTest, APassKeepsUpWithTheWrites) {
  RunFor(1000, Load::kWaiting, 100'000);
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  RunFor(1000, Load::kWaiting, 100'000);

  EXPECT_NEAR(static_cast<double>(scrub.read_bytes), 100e6, 5e6);
}

TEST_F(BackgroundBudgetTest, AVeryLongSliceDelaysItsKindOnlyBriefly) {
  RunFor(1000, Load::kWaiting);
  budget_.Charge(WorkKind::kCompaction, 10'000 * kMs, 0);
  EXPECT_FALSE(budget_.Admit(WorkKind::kCompaction));
  EXPECT_TRUE(budget_.TakeRefusal());

  RunFor(200, Load::kWaiting);

  EXPECT_TRUE(budget_.Admit(WorkKind::kCompaction));
  EXPECT_FALSE(budget_.TakeRefusal());
}

TEST_F(BackgroundBudgetTest, AnUrgentSliceDoesNotWaitAndAStopReleasesTheOthers) {
  RunFor(1000, Load::kWaiting);
  BackgroundPass pass = budget_.BeginPass(WorkKind::kBackup);
  budget_.FinishSlice(&pass, now_ns_, 100 * kSliceBytes);
  int started = 0;
  budget_.Schedule(pass, [&] { ++started; });
  budget_.Update();
  EXPECT_EQ(started, 0);

  pass.is_urgent = true;
  budget_.Schedule(pass, [&] { ++started; });
  EXPECT_EQ(started, 1);
  budget_.Close();
  EXPECT_EQ(started, 2);
}

}  // namespace
}  // namespace keyway::core
