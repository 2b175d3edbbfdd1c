// SPDX-License-Identifier: Apache-2.0
//
// A fixture that runs the real uploader, retention and restore in simulated time. KEYWAY_SEED chooses another seed.
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>
#include <optional>

#include "backup/read/backup_search.h"
#include "plugins/backup/testing/simulation_test_util.h"

namespace keyway::backup {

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

}  // namespace keyway::backup
