// SPDX-License-Identifier: Apache-2.0
//
// Runs the real uploader, retention and restore for months of simulated time. KEYWAY_SEED chooses another seed.
#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>
#include <optional>

#include "backup/read/backup_search.h"
#include "testing/simulation_test_util.h"

namespace keyway::backup {
namespace {

constexpr int64_t kMinuteMs = 60'000, kHourMs = 60 * kMinuteMs, kDayMs = 24 * kHourMs;
constexpr int64_t kTickMs = 15 * kMinuteMs;

constexpr Options MakeContinuous(int64_t retention_ms) {
  return {.is_continuous = true,
          .upload_every_ms = 2'000,
          .period_ms = 6 * kHourMs,
          .retention_ms = retention_ms,
          .hold_ms_max = 365 * kDayMs,
          .hold_bytes_max = 1 << 30};
}

class BackupSimulation : public testing::Test {
 protected:
  void SetUp() override {
    const char* const text = std::getenv("KEYWAY_SEED");
    const uint64_t seed = text == nullptr ? 1 : std::strtoull(text, nullptr, 10);
    std::cout << "KEYWAY_SEED=" << seed << "\n";
    world_.random.seed(seed);
  }

  // Advances by one tick, with a write at a random time within it.
  void Step(const std::vector<SimulatedCluster*>& clusters, double write_rate) {
    const int64_t before_ms = 2'000 + world_.DrawBelow(kTickMs - 4'000);
    world_.now_ms += before_ms;
    for (SimulatedCluster* cluster : clusters) {
      if (world_.Draw(write_rate)) cluster->Put();
    }
    world_.now_ms += kTickMs - before_ms;
    for (SimulatedCluster* cluster : clusters) cluster->Tick();
  }
  void Run(SimulatedCluster* cluster, int64_t duration_ms, double write_rate = 1) {
    for (int64_t passed_ms = 0; passed_ms < duration_ms; passed_ms += kTickMs) {
      Step({cluster}, write_rate);
      cluster->Compact();
    }
  }

  // Returns the refusal, or an empty string after comparing the restored state with the cluster's writes.
  std::string Restore(const SimulatedCluster& cluster, std::optional<int64_t> time_ms,
                      bool names_history = true) {
    SimulatedPlace place(&world_, /*may_fail=*/false);
    RestoreTarget target = {.time_ms = time_ms};
    if (names_history) target.histories = ListHistoryLimits(cluster.history, SimulatedCluster::kClusterId);
    FoundBackup found;
    const BackupOptions options = {
        .download_directory = world_.work_dir, .maybe_place = &place, .now_ms = world_.now_ms};
    if (const absl::Status status = FindBackup({"s3://simulated/"}, target, options, &found); !status.ok())
      return std::string(status.message());
    const auto fork = std::ranges::upper_bound(cluster.forks, time_ms.value_or(INT64_MAX), {},
                                               &SimulatedCluster::PastFork::time_ms);
    const auto& writes = fork == cluster.forks.end() ? cluster.writes : fork->writes;
    const auto later =
        std::ranges::upper_bound(writes, time_ms.value_or(INT64_MAX), {}, &SimulatedCluster::Write::time_ms);
    const int64_t revision = later - writes.begin() - 1;
    EXPECT_EQ(found.state->revision(), revision) << "at " << time_ms.value_or(0) << ", now " << world_.now_ms
                                                 << ": " << testing::PrintToString(found.notes);
    std::map<int64_t, std::string> restored, expected;
    const int64_t after = std::max<int64_t>(revision - SimulatedCluster::kKeyCount, 1);
    for (int64_t at = after + 1; at <= revision; ++at) expected[at] = writes[static_cast<size_t>(at)].record;
    EXPECT_EQ(found.state->ReadRecords(after, revision,
                                       [&](const BackupRecord& one) { restored[one.revision] = one.value; }),
              absl::OkStatus());
    EXPECT_EQ(restored, expected);
    return "";
  }

  [[nodiscard]] std::vector<std::string> ListFiles(std::string_view part) const {
    std::vector<std::string> names;
    for (const auto& [name, bytes] : world_.files) {
      if (name.find(part) != std::string::npos) names.push_back(name);
    }
    return names;
  }

  [[nodiscard]] int64_t FindNewestLabelTime(uint64_t history) const {
    int64_t time_ms = 0;
    for (const std::string& name : ListFiles(".label")) {
      const continuous::ChainLabel label = *continuous::ParseChainLabel(name);
      if (label.history == history) time_ms = std::max(time_ms, label.time_ms);
    }
    return time_ms;
  }

  void Disturb(SimulatedCluster* cluster) {
    constexpr int64_t kSteps[] = {10 * kMinuteMs, 8 * kHourMs, 400 * kDayMs, -10 * kMinuteMs, -30 * kDayMs};
    const auto draw_member = [&] {
      return static_cast<size_t>(world_.DrawBelow(std::ssize(cluster->members)));
    };
    for (SimulatedCluster::Member& member : cluster->members) {
      if (world_.Draw(0.1)) member.clock_step_ms = 0;
    }
    if (world_.Draw(0.01)) cluster->leader().clock_step_ms = kSteps[world_.DrawBelow(std::ssize(kSteps))];
    if (world_.Draw(0.01)) cluster->Elect(draw_member());
    if (world_.Draw(0.01)) cluster->Restart(draw_member());
    if (world_.Draw(0.1)) cluster->Compact();
    if (world_.Draw(0.002)) world_.down_until_ms = world_.now_ms + world_.DrawBelow(9 * kHourMs);
  }

  // Returns the requests of one day, after the retention has begun to expire chains.
  int64_t CountDailyRequests(int64_t retention_days) {
    world_.files.clear();
    SimulatedCluster cluster(&world_, 3, MakeContinuous(retention_days * kDayMs));
    Run(&cluster, (retention_days + 1) * kDayMs);
    world_.request_count = 0;
    Run(&cluster, kDayMs);
    const int64_t count = world_.request_count;
    EXPECT_EQ(Restore(cluster, world_.now_ms - (retention_days * kDayMs)), "");
    EXPECT_EQ(cluster.leader().metrics["keyway_backup_undeletable_chains"] != 0, world_.is_locked);
    return count;
  }

  SimulatedWorld world_;
};

// These run in the slow tier.
using LongBackupSimulation = BackupSimulation;

TEST_F(LongBackupSimulation, EveryRetainedTimeRestoresTheModelForNinetyDays) {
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

TEST_F(LongBackupSimulation, AWrongClockOfALoneMemberDeletesNothingAndStopsNoFullBackup) {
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

TEST_F(LongBackupSimulation, RequestsDoNotGrowWithTheAgeOfTheBackups) {
  for (const bool is_locked : {false, true}) {
    world_.is_locked = is_locked;
    const int64_t young = CountDailyRequests(1), old = CountDailyRequests(30);
    std::cout << "locked: " << is_locked << ", requests per hour with 1 and 30 days: " << young / 24.0 << ", "
              << old / 24.0 << "\n";
    EXPECT_LE(old, young * 6 / 5);
  }
}

TEST_F(BackupSimulation, ReportsASecondHistoryWhileItMakesARestoreRefuse) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(kDayMs));
  Run(&cluster, kHourMs);
  const std::vector<std::string> own_files = ListFiles("keyway-");
  EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 0);

  SimulatedCluster twin(&world_, 1, MakeContinuous(kDayMs));
  Run(&twin, kHourMs);
  Run(&cluster, kHourMs, 0);
  EXPECT_NE(Restore(cluster, std::nullopt, /*names_history=*/false).find("--history"), std::string::npos);
  EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 1);

  std::erase_if(world_.files,
                [&](const auto& file) { return std::ranges::count(own_files, file.first) == 0; });
  Run(&cluster, kHourMs, 0);
  EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 0);
}

TEST_F(BackupSimulation, LostResponsesAndElectionsAreNoFork) {
  SimulatedCluster cluster(&world_, 2, MakeContinuous(kDayMs));
  world_.failure_rate = 0.15;
  for (size_t round = 0; round < 20; ++round) {
    cluster.Elect(round % 2);
    Run(&cluster, 2 * kHourMs, 0.5);
  }
  world_.failure_rate = 0;
  Run(&cluster, kHourMs, 0);
  EXPECT_EQ(cluster.event_counts["backup_forked"], 0);
  EXPECT_EQ(Restore(cluster, std::nullopt, /*names_history=*/false), "");
}

TEST_F(BackupSimulation, ARolledBackClusterExpiresOnlyItsOwnBranch) {
  for (const bool is_on_all : {false, true}) {
    world_.files.clear();
    Options options = MakeContinuous(kHourMs);
    options.is_on_all = is_on_all;
    SimulatedCluster abandoned(&world_, 2, options);
    SimulatedCluster cluster(&world_, abandoned.TakeImage(), options);
    Run(&abandoned, kHourMs);
    const std::vector<std::string> abandoned_files = ListFiles("keyway-");

    Run(&cluster, 3 * kHourMs);
    cluster.Elect(1);
    cluster.Restart(0);
    Run(&cluster, 3 * kHourMs);

    EXPECT_EQ(cluster.event_counts["backup_forked"], 1);
    EXPECT_GT(cluster.event_counts["backup_chain_expired"], 0);
    EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 1);
    for (const std::string& name : abandoned_files) EXPECT_EQ(world_.files.erase(name), 1) << name;
    Run(&cluster, kHourMs, 0);
    EXPECT_EQ(cluster.leader().metrics["keyway_backup_other_histories"], 0);
    EXPECT_EQ(Restore(cluster, std::nullopt), "");
  }
}

TEST_F(BackupSimulation, AScheduleNoticesACloneThatIsBehindTheCluster) {
  for (const int64_t period_ms : {kHourMs, kDayMs}) {
    world_.files.clear();
    const Options options = {.upload_every_ms = kHourMs, .period_ms = period_ms, .keep = 9};
    SimulatedCluster cluster(&world_, 1, options);
    Run(&cluster, 2 * kHourMs);
    SimulatedCluster clone(&world_, cluster.TakeImage(), options);
    Run(&clone, 2 * kHourMs);
    for (int i = 0; i < 20; ++i) cluster.Put();
    // The upkeep runs many times before the next backup is due.
    cluster.leader().parts->upkeep.Tick();
    Run(&cluster, kHourMs, 0);

    EXPECT_EQ(cluster.event_counts["backup_forked"], 1) << period_ms;
    EXPECT_NE(Restore(cluster, std::nullopt).find("--history"), std::string::npos);
  }
}

TEST_F(BackupSimulation, AResumedScheduleNoticesACloneBeforeItsNextBackup) {
  Options options = {.upload_every_ms = kTickMs, .period_ms = 7 * kDayMs, .keep = 9};
  SimulatedCluster cluster(&world_, 1, options);
  Run(&cluster, kHourMs);
  SimulatedCluster clone(&world_, cluster.TakeImage(), options);
  for (int i = 0; i < 20; ++i) cluster.Put();
  options.upload_every_ms = kDayMs;
  const auto restart_and_count_forks = [&] {
    SimulatedCluster restarted(&world_, cluster.TakeImage(), options);
    Run(&restarted, kHourMs, 0);
    return restarted.event_counts["backup_forked"];
  };
  const std::vector<std::string> files = ListFiles("keyway-");
  EXPECT_EQ(restart_and_count_forks(), 0);
  EXPECT_EQ(ListFiles("keyway-"), files);

  Run(&clone, 2 * kTickMs);

  EXPECT_EQ(restart_and_count_forks(), 1);
  EXPECT_NE(Restore(cluster, std::nullopt).find("--history"), std::string::npos);
}

TEST_F(BackupSimulation, ARunningDrillOrCloneSparesThePastOfProduction) {
  for (const bool is_drill : {true, false}) {
    SCOPED_TRACE(is_drill);
    world_.files.clear();
    Options options = {.upload_every_ms = kHourMs, .period_ms = kHourMs, .keep = 99};
    SimulatedCluster cluster(&world_, 1, options);
    Run(&cluster, 2 * kHourMs);
    const std::vector<std::string> past = ListFiles(".db");
    SimulatedCluster::Image image = cluster.TakeImage();
    if (is_drill)
      image.history.push_back({.id = 7, .kind = ForkKind::kFailover, .fork_revision = cluster.revision()});
    options.keep = 4;
    SimulatedCluster stray(&world_, image, options);
    Run(&stray, kHourMs);

    for (int tick = 0; tick < 28; ++tick) {
      stray.Put();
      if (tick == 0) cluster.leader().parts->upkeep.Tick();
      Step({&cluster, &stray}, 0);
    }

    EXPECT_GT(stray.event_counts["backup_chain_expired"], 0);
    for (const std::string& name : past) EXPECT_TRUE(world_.files.contains(name)) << name;
  }
}

TEST_F(BackupSimulation, AScheduleReplacesDeletedBackupsWithinMinutes) {
  SimulatedCluster cluster(&world_, 1, {.upload_every_ms = kDayMs, .period_ms = kDayMs, .keep = 3});
  Run(&cluster, kHourMs);
  ASSERT_EQ(ListFiles(".db").size(), 1);

  world_.files.clear();
  world_.now_ms += 2 * kMinuteMs;
  for (int tick = 0; tick < 5; ++tick, world_.now_ms += 1'000) cluster.Tick();

  EXPECT_EQ(cluster.event_counts["backup_gap"], 1);
  EXPECT_EQ(ListFiles(".db").size(), 1);
}

TEST_F(BackupSimulation, ExpiryCatchesUpWhenALockEnds) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(kDayMs));
  world_.is_locked = true;
  Run(&cluster, 5 * kDayMs);

  world_.is_locked = false;
  Run(&cluster, 2 * kHourMs);

  EXPECT_LE(ListFiles(".db").size(), 6);
  EXPECT_EQ(ListFiles(".label").size(), ListFiles(".db").size());
  EXPECT_EQ(cluster.leader().metrics["keyway_backup_undeletable_chains"], 0);
}

TEST_F(BackupSimulation, AnIdleClusterReplacesItsDamagedOrArchivedChain) {
  for (const std::string_view fault : {".db", ".seg", "archived"}) {
    SCOPED_TRACE(fault);
    world_.files.clear();
    SimulatedCluster cluster(&world_, 1, MakeContinuous(7 * kDayMs));
    cluster.Put();
    Run(&cluster, kDayMs, 0);
    ASSERT_EQ(ListFiles(".db").size(), 1);
    if (fault == "archived") {
      world_.archived = ListFiles(".db")[0];
    } else {
      world_.files[ListFiles(fault)[0]][30] ^= 1;
    }

    Run(&cluster, 3 * kHourMs, 0);

    EXPECT_EQ(cluster.event_counts["backup_gap"], 1);
    EXPECT_EQ(ListFiles(".db").size(), 2);
    EXPECT_EQ(cluster.leader().metrics["keyway_backup_chain_unusable"], 0);
    EXPECT_EQ(Restore(cluster, std::nullopt), "");
  }
}

TEST_F(LongBackupSimulation, AScheduleKeepsItsNumberOfFullBackupsAndExpiresThoseOfRelease04) {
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

}  // namespace
}  // namespace keyway::backup
