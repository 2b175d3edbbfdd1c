// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "keyway/slice.hpp"
#include "state_table.h"
#include "upkeep_plan.h"

namespace keyway::backup {
namespace {

using continuous::Chain;
using continuous::SegmentName;

void AppendFiles(int count, uint64_t steps_each, uint64_t bytes_each, std::vector<SegmentName>* path) {
  for (int i = 0; i < count; ++i) {
    const uint64_t before = path->empty() ? 0 : path->back().last_step;
    path->push_back({.first_step = before + 1, .last_step = before + steps_each, .bytes = bytes_each});
  }
}

Chain MakeChain(int64_t begin_ms, int64_t end_ms) {
  return {.base = continuous::BaseName{.time_ms = begin_ms},
          .segments = {{.time_ms = end_ms}},
          .newest_time_ms = end_ms};
}

TEST(UpkeepPlan, MergesOnlySmallFilesOfOneLevel) {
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

TEST(UpkeepPlan, KeepsTheChainOfAnIdleClusterUntilTheNextOneCoversTheRetention) {
  const std::vector<Chain> chains = {MakeChain(100, 200), MakeChain(900, 950)};

  EXPECT_FALSE(IsExpired(chains[0], chains, 899));
  EXPECT_TRUE(IsExpired(chains[0], chains, 900));
  EXPECT_FALSE(IsExpired(chains[1], chains, 99'999));
}

TEST(UpkeepPlan, KeepsAChainThatOutlastsItsSuccessorOrWhoseSuccessorIsBroken) {
  std::vector<Chain> chains = {MakeChain(100, 500), MakeChain(200, 300)};
  EXPECT_FALSE(IsExpired(chains[0], chains, 1'000));

  chains[1] = MakeChain(400, 600);
  EXPECT_TRUE(IsExpired(chains[0], chains, 1'000));
  chains[1].fault = "a file is missing";
  EXPECT_FALSE(IsExpired(chains[0], chains, 1'000));
}

TEST(UpkeepPlan, DeletesFromTheEndAndSparesFilesOfTheWrongSize) {
  Chain chain = MakeChain(100, 200);
  AppendFiles(1, 1, 100, &chain.segments);
  chain.damaged = {"foreign"};

  EXPECT_EQ(ListForDeletion(chain),
            (std::vector{chain.segments[1].ToText(), chain.segments[0].ToText(), chain.base->ToText()}));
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
