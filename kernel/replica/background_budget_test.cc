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
  static constexpr uint64_t kSliceBytes = 2'000'000;

  // A pass whose slices take a millisecond.
  struct Reader {
    BackgroundPass pass;
    bool is_scheduled = false, is_running = false;
  };

  const BackgroundPass& AddReader(WorkKind kind) {
    return readers_.emplace_back(Reader{budget_.BeginPass(kind)}).pass;
  }
  // Runs one turn each millisecond, beside a client whose appends take `append_ms`. With 0, there is no client.
  void RunFor(int ms, uint64_t append_ms, uint64_t stored_per_ms = 0) {
    for (int i = 0; i < ms; ++i) {
      now_ns_ += kMs;
      if (is_appending_ && now_ns_ >= append_begun_ns_ + (append_ms * kMs)) {
        budget_.EndAppend();
        is_appending_ = false;
      }
      if (append_ms != 0 && !is_appending_) {
        budget_.BeginAppend();
        is_appending_ = true;
        append_begun_ns_ = now_ns_;
      }
      budget_.NoteBacklog(has_backlog_);
      budget_.NoteStored(stored_per_ms);
      for (Reader& reader : readers_) Step(&reader);
      budget_.Update();
    }
  }
  void Step(Reader* reader) {
    if (reader->is_running) budget_.FinishSlice(&reader->pass, now_ns_ - kMs, kSliceBytes);
    if (reader->is_scheduled && !reader->is_running) return;
    reader->is_scheduled = true;
    reader->is_running = false;
    budget_.Schedule(reader->pass, [reader] { reader->is_running = true; });
  }
  // Each step takes ten times its estimate. Returns the percentage of the time that the steps have taken.
  double CheckpointFor10Seconds() {
    int steps = 0;
    for (const uint64_t end_ns = now_ns_ + (10'000 * kMs); now_ns_ < end_ns;) {
      budget_.Update();
      const bool is_admitted = budget_.Admit(WorkKind::kCheckpoint);
      if (is_admitted) budget_.ChargeTurn(WorkKind::kCheckpoint, kMs, 0);
      steps += is_admitted ? 1 : 0;
      now_ns_ += is_admitted ? 10 * kMs : kMs;
    }
    return steps / 10.0;
  }
  // Returns the percentage of ten seconds in which the pass has run.
  static double PercentOf(const BackgroundPass& pass) {
    return static_cast<double>(pass.read_bytes) / kSliceBytes / 100;
  }

  uint64_t now_ns_ = 1000 * kMs, append_begun_ns_ = 0;
  bool is_appending_ = false, has_backlog_ = false;
  MetricsRegistry registry_;
  BackgroundBudget budget_{&now_ns_, &registry_};
  std::deque<Reader> readers_;
};

TEST_F(BackgroundBudgetTest, AttendedWorkRunsAtFullSpeedBesideRequestsThatAreOnlySlightlyLate) {
  RunFor(1000, 1);
  const BackgroundPass& backup = AddReader(WorkKind::kBackup);
  const BackgroundPass& snapshot = AddReader(WorkKind::kSnapshot);
  RunFor(10'000, 20);

  EXPECT_NEAR(PercentOf(backup), 100, 0.1);
  EXPECT_NEAR(PercentOf(snapshot), 100, 0.1);
  EXPECT_TRUE(budget_.Admit(WorkKind::kCompaction));
}

TEST_F(BackgroundBudgetTest, AttendedWorkYieldsForAsLongAsAppendsAreDelayed) {
  RunFor(1000, 1);
  const BackgroundPass& backup = AddReader(WorkKind::kBackup);
  RunFor(10'000, 25);

  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMin);
  EXPECT_NEAR(PercentOf(backup), BackgroundBudget::kShareMin, 2.5);
}

TEST_F(BackgroundBudgetTest, TheFullSpeedReturnsWithinASecond) {
  for (const uint64_t append_ms : {1U, 0U}) {
    RunFor(1000, 1);
    RunFor(300, 60);
    ASSERT_EQ(budget_.share(), BackgroundBudget::kShareMin);

    RunFor(800, append_ms);

    EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);
  }
}

TEST_F(BackgroundBudgetTest, AnAppendThatHangsCountsBeforeItEnds) {
  RunFor(1000, 1);
  RunFor(300, 10'000);

  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMin);
}

TEST_F(BackgroundBudgetTest, OnlyALastingBacklogCounts) {
  for (int burst = 0; burst < 50; ++burst) {
    has_backlog_ = true;
    RunFor(15, 0);
    has_backlog_ = false;
    RunFor(1, 0);
  }
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);

  has_backlog_ = true;
  RunFor(300, 0);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMin);
}

TEST_F(BackgroundBudgetTest, ADiskThatIsAlwaysSlowDoesNotCountAsADelay) {
  RunFor(3000, 80);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);

  RunFor(1000, 1);
  RunFor(30'000, 80);
  EXPECT_EQ(budget_.share(), BackgroundBudget::kShareMax);
}

TEST_F(BackgroundBudgetTest, AScrubHasTheSameSmallShareOnAnIdleAndOnABusyMember) {
  for (const uint64_t append_ms : {0U, 1U, 60U}) {
    readers_.clear();
    budget_.Clear();
    const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
    RunFor(10'000, append_ms);

    EXPECT_NEAR(PercentOf(scrub), 5, 0.5);
  }
}

TEST_F(BackgroundBudgetTest, ASliceInATurnCostsItsRealDuration) {
  EXPECT_NEAR(CheckpointFor10Seconds(), 10, 1.5);
}

TEST_F(BackgroundBudgetTest, ACheckpointRunsAtFullSpeedDuringACompaction) {
  budget_.SetCompacting(true);

  EXPECT_NEAR(CheckpointFor10Seconds(), 100, 0.1);
}

TEST_F(BackgroundBudgetTest, APassKeepsUpWithTheWrites) {
  const BackgroundPass& scrub = AddReader(WorkKind::kScrub);
  RunFor(1000, 1, 500'000);

  EXPECT_NEAR(static_cast<double>(scrub.read_bytes), 500e6, 25e6);
}

TEST_F(BackgroundBudgetTest, AVeryLongSliceDelaysItsKindOnlyBriefly) {
  budget_.Charge(WorkKind::kCheckpoint, 10'000 * kMs, 0);
  EXPECT_FALSE(budget_.Admit(WorkKind::kCheckpoint));
  EXPECT_TRUE(budget_.TakeRefusal());

  RunFor(1000, 0);

  EXPECT_TRUE(budget_.Admit(WorkKind::kCheckpoint));
  EXPECT_FALSE(budget_.TakeRefusal());
}

TEST_F(BackgroundBudgetTest, AnUrgentSliceDoesNotWaitAndAStopReleasesTheOthers) {
  BackgroundPass pass = budget_.BeginPass(WorkKind::kScrub);
  budget_.FinishSlice(&pass, now_ns_ - (50 * kMs), kSliceBytes);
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
