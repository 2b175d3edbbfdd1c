// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "keyway/slice.hpp"
#include "retention.h"
#include "state_table.h"
#include "upkeep.h"

namespace keyway::backup {
namespace {

using continuous::SegmentName;

void AppendFiles(int count, uint64_t steps_each, uint64_t bytes_each, std::vector<SegmentName>* path) {
  for (int i = 0; i < count; ++i) {
    const uint64_t before = path->empty() ? 0 : path->back().last_step;
    path->push_back({.first_step = before + 1, .last_step = before + steps_each, .bytes = bytes_each});
  }
}

constexpr int64_t kHourMs = 3'600'000, kDayMs = 24 * kHourMs;
constexpr int64_t kFirstMs = 20'000 * kDayMs;

// Returns chains with ascending revisions, which began at these hours.
std::vector<RetainedChain> MakeChains(const std::vector<int64_t>& hours) {
  std::vector<RetainedChain> chains;
  for (const int64_t hour : hours) {
    const int64_t time_ms = kFirstMs + (hour * kHourMs);
    chains.push_back(
        {{.label = {.cluster = 1, .time_ms = time_ms, .revision = std::ssize(chains)}, .has_base = true},
         time_ms});
  }
  return chains;
}

// Both clocks of a reading agree unless the wall clock has stepped.
ClockReading At(int64_t hour, int64_t step_hours = 0) {
  return {kFirstMs + (hour * kHourMs), kFirstMs + ((hour + step_hours) * kHourMs)};
}

std::vector<size_t> ListExpired(std::vector<RetainedChain> chains, const Options& options, ClockReading now) {
  std::vector<size_t> expired;
  for (size_t at = 0; at < chains.size(); ++at) {
    if (FindReplacement(chains, at, options, now) != nullptr) expired.push_back(at);
  }
  return expired;
}

using Positions = std::vector<size_t>;
constexpr Options kDailyRetention = {.is_continuous = true, .period_ms = 6 * kHourMs, .retention_ms = kDayMs};
constexpr Options kKeepTwo = {.period_ms = 6 * kHourMs, .keep = 2};

TEST(Upkeep, MergesOnlySmallFilesOfOneLevel) {
  std::vector<SegmentName> path;
  AppendFiles(15, 16, 100, &path);
  AppendFiles(15, 1, 100, &path);
  AppendFiles(1, 1, 4 << 20, &path);
  AppendFiles(20, 1, 100, &path);

  const auto groups = PlanMerges(path);

  ASSERT_EQ(groups.size(), 1);
  EXPECT_EQ(groups[0].data(), &path[31]);
  EXPECT_EQ(groups[0].size(), 16);
}

TEST(Retention, KeepsTheChainOfAnIdleClusterUntilTheNextOneCoversTheRetention) {
  const auto chains = MakeChains({0, 900});

  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(923)), Positions{});
  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(924)), Positions{0});
  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(99'999)), Positions{0});
}

TEST(Retention, AChainWithoutItsFullBackupReplacesNothing) {
  auto chains = MakeChains({0, 6, 12});
  chains[1].has_base = chains[2].has_base = false;

  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(100)), Positions{});
  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(100)), Positions{});
}

TEST(Retention, NoStepOfTheClockExpiresAChainEvenAcrossARestart) {
  for (const int64_t step_hours : {1, 7, 720, -720}) {
    auto chains = MakeChains({0, 6, 12, 18, 24, 29});
    chains.back().label.time_ms += step_hours * kHourMs;
    const ClockReading now = At(29, step_hours);
    EXPECT_EQ(ListExpired(chains, kDailyRetention, now), Positions{}) << step_hours;

    EstimateBeginnings(chains, 6 * kHourMs, now);

    EXPECT_EQ(ListExpired(chains, kDailyRetention, now), Positions{}) << step_hours;
  }
}

TEST(Retention, ARestartDelaysAnExpiryByOnePeriod) {
  auto chains = MakeChains({0, 6, 12, 18, 24, 30, 36});

  EstimateBeginnings(chains, 6 * kHourMs, At(36));

  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(36)), Positions{0});
}

TEST(Retention, AChainFromTheFutureExpiresInItsTurn) {
  auto chains = MakeChains({0, 6, 12, 18});
  chains[1].label.time_ms += 400 * kDayMs;

  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(35)), Positions{});
  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(36)), (Positions{0, 1}));
  // A schedule cannot tell how long that chain has lasted, and waits for one more.
  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(19)), Positions{0});
  chains.push_back(MakeChains({0, 6, 12, 18, 24}).back());
  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(25)), (Positions{0, 1, 2}));
}

TEST(Retention, ChainsOfRevisionsThatWereRolledBackReplaceNoNewerChain) {
  const auto chains = MakeChains({100, 106, 0, 6, 12});

  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(107)), Positions{2});
  EXPECT_EQ(ListExpired(chains, kDailyRetention, At(107)), (Positions{2, 3}));
}

TEST(Retention, CopiesOfSeveralMembersCountOnce) {
  auto chains = MakeChains({0, 1, 6, 7, 12, 13});
  for (size_t at = 0; at < chains.size(); ++at) chains[at].label.member = at % 2;

  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(14)), (Positions{0, 1}));
}

TEST(Retention, UnplannedFullBackupsExpireNothingEarly) {
  EXPECT_EQ(ListExpired(MakeChains({0, 1, 2, 3, 4, 11}), kKeepTwo, At(11)), Positions{});
  EXPECT_EQ(ListExpired(MakeChains({0, 1, 2, 3, 7, 13}), kKeepTwo, At(13)), (Positions{0, 1}));
  // Neither does an outage before them.
  EXPECT_EQ(ListExpired(MakeChains({0, 6, 900, 901, 902}), kKeepTwo, At(902)), Positions{0});
}

TEST(Retention, AStepOfTheClockMakesNoUnplannedFullBackupCount) {
  auto chains = MakeChains({0, 6, 7});
  chains[2].label.time_ms += kDayMs;
  chains[2].clock_offset_ms = kDayMs;

  EXPECT_EQ(ListExpired(chains, kKeepTwo, At(7, 24)), Positions{});
}

TEST(Retention, NoOtherOptionShortensIt) {
  Options options = {.is_continuous = true, .period_ms = kHourMs, .keep = 28};
  EXPECT_EQ(options.ComputeRetentionMs(0), 7 * kDayMs);
  options.keep = 3;
  EXPECT_EQ(options.ComputeRetentionMs(0), 3 * kHourMs);
  EXPECT_EQ(options.ComputeRetentionMs(kDayMs / 1000), 3 * kDayMs);
  options.is_continuous = false;
  EXPECT_EQ(options.ComputeRetentionMs(kDayMs / 1000), 3 * kDayMs);
  options.retention_ms = kHourMs;
  EXPECT_EQ(options.ComputeRetentionMs(kDayMs / 1000), kHourMs);
}

StateTable MakeTable(const std::vector<kw_snapshot_lease>& leases, const std::vector<kw_rule>& rules) {
  StateTable table;
  table.Add({.leases = leases.data(),
             .lease_count = leases.size(),
             .rules = rules.data(),
             .rule_count = rules.size()});
  return table;
}

TEST(StateTable, ListsOnlyChanges) {
  struct ChangeLog final : continuous::StepVisitor {
    bool ChangeState(const continuous::StateChange& change) override {
      text.append(change.is_delete ? "-" : "+").append(1, change.key.back());
      return true;
    }
    std::string text;
  } log;
  const kw_rule same = {1, 0, Slice("s"), Slice("1")};
  const StateTable before = MakeTable({{'a', 5}, {'b', 5}, {'c', 5}, {'e', 5}},
                                      {same, {1, 0, Slice("t"), Slice("1")}, {1, 0, Slice("u"), Slice("1")}});
  // Negative IDs sort last.
  const StateTable after =
      MakeTable({{'b', 5}, {'c', 6}, {'d', 5}, {INT64_MIN + 'f', 5}}, {same, {1, 0, Slice("u"), Slice("2")}});

  EXPECT_TRUE(after.VisitChanges(before, &log));

  EXPECT_EQ(log.text, "-t+u-a+c+d-e+f");
  EXPECT_NE(after.ComputeDigest(), before.ComputeDigest());
}

}  // namespace
}  // namespace keyway::backup
