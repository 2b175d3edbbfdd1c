// SPDX-License-Identifier: Apache-2.0
//
// Runs the real uploader, retention and restore for days of simulated time.
#include <gtest/gtest.h>

#include "testing/backup_simulation.h"

namespace keyway::backup {
namespace {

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

TEST_F(BackupSimulation, ReportsAnEmptyStartOnlyAfterAClusterThatHasEnded) {
  const std::string metric = "keyway_backup_cluster_began_empty";
  const Options schedule = {.upload_every_ms = kHourMs, .period_ms = kDayMs, .keep = 9};
  for (const Options& options : {MakeContinuous(kDayMs), schedule}) {
    world_.files.clear();
    SimulatedCluster earlier(&world_, 1, options);
    Run(&earlier, 2 * kHourMs);
    SimulatedCluster later(&world_, 1, options);
    Run(&later, 2 * kHourMs);
    EXPECT_EQ(later.leader().metrics[metric], 1);

    // The earlier cluster turns out to be running, so they only share the destination.
    Run(&earlier, 2 * kHourMs, 0);
    Run(&later, 2 * kHourMs, 0);
    EXPECT_EQ(earlier.leader().metrics[metric], 0);
    EXPECT_EQ(later.leader().metrics[metric], 0);
  }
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

TEST_F(BackupSimulation, UnplannedFullBackupsKeepTheReachOfAScheduleInBoundedSpace) {
  SimulatedCluster cluster(&world_, 2, {.upload_every_ms = kHourMs, .period_ms = kDayMs, .keep = 2});
  for (size_t hour = 0; hour < 96; ++hour) {
    for (int64_t put = 0; put <= SimulatedCluster::kKeyCount; ++put) cluster.Put();
    cluster.Compact();
    if (hour % 17 == 16) cluster.Elect(hour % 2);
    if (hour % 29 == 28) cluster.Restart(hour % 2);
    Run(&cluster, kHourMs, 0);
  }

  int64_t oldest_ms = world_.now_ms;
  for (const std::string& name : ListFiles(".label"))
    oldest_ms = std::min(oldest_ms, continuous::ParseChainLabel(name)->time_ms);
  EXPECT_GE(world_.now_ms - oldest_ms, (2 * kDayMs) - (2 * kHourMs));
  EXPECT_GT(ListFiles(".db").size(), 24);
  EXPECT_LE(ListFiles(".db").size(), (2 * 24) + 1);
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

TEST_F(BackupSimulation, ACorruptAlarmStopsUploadsAndDeletions) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(kHourMs));
  Run(&cluster, 3 * kHourMs);
  const std::vector<std::string> files = ListFiles("");

  cluster.leader().state.corrupt = 1;
  Run(&cluster, 3 * kHourMs);

  EXPECT_EQ(ListFiles(""), files);
  EXPECT_GT(cluster.event_counts["backup_failed"], 0);
}

TEST_F(BackupSimulation, AChainOutlivesAReplacementThatHasLostItsFullBackup) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(7 * kHourMs));
  Run(&cluster, kHourMs);
  const int64_t early_ms = world_.now_ms;
  const std::string first = ListFiles(".db").at(0);
  Run(&cluster, 7 * kHourMs);
  const std::vector<std::string> both = ListFiles(".db");
  ASSERT_EQ(both.size(), 2);
  while (cluster.event_counts["backup_chain_started"] < 3) Run(&cluster, kTickMs);

  world_.files.erase(both[both[0] == first ? 1 : 0]);
  Run(&cluster, 3 * kHourMs);

  EXPECT_EQ(Restore(cluster, early_ms), "");
}

TEST_F(BackupSimulation, ARestartReplacesAChainWhoseEndIsDamaged) {
  SimulatedCluster cluster(&world_, 1, MakeContinuous(kDayMs));
  Run(&cluster, kHourMs);
  world_.files[ListFiles(".seg").back()].back() ^= 1;

  cluster.Restart(0);
  Run(&cluster, kHourMs);

  EXPECT_EQ(cluster.event_counts["backup_gap"], 1);
  EXPECT_EQ(Restore(cluster, std::nullopt), "");
}

TEST_F(BackupSimulation, AScheduleGoesOnIfItCannotDelete) {
  SimulatedCluster cluster(&world_, 1, {.upload_every_ms = kHourMs, .period_ms = kHourMs, .keep = 1});
  world_.is_locked = true;

  Run(&cluster, 3 * kHourMs);
  Run(&cluster, 2 * kHourMs, 0);

  EXPECT_GT(cluster.event_counts["old_backups_not_deleted"], 0);
  EXPECT_EQ(Restore(cluster, std::nullopt), "");
}

}  // namespace
}  // namespace keyway::backup
