// SPDX-License-Identifier: Apache-2.0
//
// The simulations of the slow tier.
#include <gtest/gtest.h>

#include "testing/backup_simulation.h"
#include "testing/branch_scenario.h"

namespace keyway::backup {
namespace {

TEST_F(BackupSimulation, EveryRetainedTimeRestoresTheModelForNinetyDays) {
  constexpr int64_t kRetentionMs = 7 * kDayMs;
  SimulatedCluster cluster(&world_, 3, MakeContinuous(kRetentionMs));
  std::optional<SimulatedCluster> twin;
  Run(&cluster, kHourMs);
  const int64_t first_ms = world_.now_ms;
  int64_t twin_end_ms = 0;
  world_.failure_rate = 0.02;
  for (int day = 0; day < 90 && !HasFailure(); ++day) {
    SCOPED_TRACE(day);
    if (day == 20) twin.emplace(&world_, 1, MakeContinuous(kDayMs));
    std::vector<SimulatedCluster*> running = {&cluster};
    if (day >= 20 && day < 30) running.push_back(&*twin);
    const double write_rate = world_.Draw(0.2) ? 0 : 0.5;
    for (int64_t tick = 0; tick < kDayMs / kTickMs; ++tick) {
      Disturb(&cluster);
      Step(running, write_rate);
    }
    if (running.size() == 2) twin_end_ms = world_.now_ms;
    // The only true reason to miss a time is that it is not uploaded yet.
    const auto saved = static_cast<int64_t>(cluster.leader().metrics["keyway_backup_saved_revision"]);
    const int64_t oldest_ms = std::max(first_ms, world_.now_ms - kRetentionMs);
    const int64_t end_ms =
        saved == cluster.revision() ? world_.now_ms : cluster.writes[static_cast<size_t>(saved) + 1].time_ms;
    for (int i = 0; i < 3 && end_ms > oldest_ms; ++i) {
      EXPECT_EQ(Restore(cluster, oldest_ms + (i == 0 ? 0 : world_.DrawBelow(end_ms - oldest_ms))), "");
    }
    if (day == 19) {
      EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 0);
    }
    if (day == 25) {
      EXPECT_NE(Restore(cluster, world_.now_ms - kDayMs, /*names_history=*/false).find("--history"),
                std::string::npos);
    }
    if (day % 16 == 15) {
      // A fork loses whatever is not uploaded, so it waits for the upload.
      do {
        Step({&cluster}, 0);
      } while (
          std::cmp_not_equal(cluster.leader().metrics["keyway_backup_saved_revision"], cluster.revision()));
      cluster.ForkWithLoss();
      while (cluster.leader().metrics["keyway_backup_saved_revision"] == 0) Step({&cluster}, 0);
      // The backups learn of a fork with its first full backup.
      cluster.forks.back().time_ms = FindNewestLabelTime(cluster.history.back().id);
    }
  }
  EXPECT_EQ(cluster.event_counts["backup_gap"], 0);
  EXPECT_EQ(cluster.event_counts["backup_forked"], 0);
  EXPECT_GT(cluster.event_counts["backup_chain_expired"], 100);
  EXPECT_LT(ListFiles(".db").size(), 70);
  EXPECT_EQ(Restore(*twin, twin_end_ms - kDayMs), "");
}

TEST_F(BackupSimulation, AWrongClockOfALoneMemberDeletesNothingAndStopsNoFullBackup) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(7 * kDayMs));
  cluster.is_majority_wrong = true;
  Run(&cluster, 3 * kDayMs);

  cluster.leader().clock_step_ms = 400 * kDayMs;
  for (int restart = 0; restart < 3; ++restart) {
    Run(&cluster, 8 * kHourMs);
    cluster.Restart(0);
  }
  cluster.leader().clock_step_ms = 0;
  const int taken = cluster.event_counts["backup_taken"];
  Run(&cluster, kDayMs);

  EXPECT_EQ(cluster.event_counts["backup_chain_expired"], 0);
  EXPECT_GE(cluster.event_counts["backup_taken"], taken + 3);
  Run(&cluster, 10 * kDayMs);
  EXPECT_LE(ListFiles(".db").size(), 30);
}

TEST_F(BackupSimulation, RequestsDoNotGrowWithTheAgeOfTheBackups) {
  for (const bool is_locked : {false, true}) {
    world_.is_locked = is_locked;
    const int64_t young = CountDailyRequests(1), old = CountDailyRequests(30);
    std::cout << "locked: " << is_locked << ", requests per hour with 1 and 30 days: " << young / 24.0 << ", "
              << old / 24.0 << "\n";
    EXPECT_LE(old, young * 6 / 5);
  }
}

TEST_F(BackupSimulation, AScheduleKeepsItsNumberOfFullBackupsAndExpiresThoseOfRelease04) {
  for (const char* name :
       {"20200101T000000Z-0000000000000001-1.db", "20200101T010000Z-0000000000000001-1.inc"}) {
    world_.files[continuous::MakeClusterPrefix(SimulatedCluster::kClusterId) + name] =
        std::string((4 * 4096) + 32, 'x');
  }
  SimulatedCluster cluster(&world_, 3, {.upload_every_ms = kHourMs, .period_ms = kDayMs, .keep = 3});
  const auto run_days = [&](int days) {
    for (int64_t tick = 0; tick < days * kDayMs / kTickMs; ++tick) {
      if (tick % 50 == 49) cluster.Restart(0);
      Step({&cluster}, 1);
    }
  };

  run_days(2);
  EXPECT_EQ(ListFiles("-20200101T").size(), 2);
  run_days(4);

  EXPECT_EQ(ListFiles("-20200101T").size(), 0);
  EXPECT_EQ(ListFiles(".db").size(), 3);
  EXPECT_NEAR(cluster.event_counts["backup_taken"], 6 * 24, 12);
  EXPECT_EQ(cluster.leader().held_revision, 0);
  Run(&cluster, 2 * kHourMs, 0);
  EXPECT_EQ(Restore(cluster, std::nullopt), "");
}

TEST(BranchSimulation, ThreeEvents) { RunAllSequences(3); }

TEST(BranchSimulation, NoFailedCallHidesAForkOrLeavesAGap) {
  for (const Event event : {Event::kRestart, Event::kClone, Event::kRollback, Event::kDrill}) {
    for (const int64_t count : {1, 3}) {
      for (int64_t skipped = 0;; ++skipped) {
        SCOPED_TRACE(testing::Message() << kEventNames[static_cast<size_t>(event)] << ", " << count
                                        << " calls after " << skipped);
        Scenario scenario(event == Event::kDrill ? Writers::kStrays : Writers::kAll);
        scenario.Begin(event);
        if (!scenario.FinishWithFailures(skipped, count)) break;
        scenario.Check();
        EXPECT_EQ(scenario.Restore({}).has_value(), event == Event::kRestart);
      }
    }
  }
}

}  // namespace
}  // namespace keyway::backup
