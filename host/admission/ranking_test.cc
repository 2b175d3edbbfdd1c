// SPDX-License-Identifier: Apache-2.0
#include "host/admission/ranking.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "keyway/slice.hpp"

namespace keyway::admission {
namespace {

kw_caller MakeCaller(std::string_view user, std::string_view address) {
  kw_caller caller = {};
  caller.kind = user.find('\0') == std::string_view::npos ? KW_CALLER_USER : KW_CALLER_EXTERNAL;
  caller.name = Slice(user);
  caller.address = Slice(address);
  return caller;
}

Load FindLoad(const Ranking::Rows& rows, const std::string& name) {
  const auto row = std::ranges::find(rows, name, &Ranking::Rows::value_type::first);
  return row == rows.end() ? Load() : row->second;
}

TEST(RankingTest, CutsPrefixes) {
  EXPECT_EQ(CutPrefix("/registry/pods/default/web", 2), "/registry/pods/");
  EXPECT_EQ(CutPrefix("/registry/pods/default/web", 4), "/registry/pods/default/");
  EXPECT_EQ(CutPrefix("app/a/b", 1), "app/");
  EXPECT_EQ(CutPrefix("user:7", 2), "user:");
  EXPECT_EQ(CutPrefix("key0042", 2), "key");
  EXPECT_EQ(CutPrefix("/lock", 2), "/lock");
  EXPECT_EQ(CutPrefix("", 2), "");
  EXPECT_EQ(CutPrefix(std::string_view("\0", 1), 2), "");
}

TEST(RankingTest, ReportsOnlyTheClientsOfAPrefix) {
  Ranking ranking(0);
  ranking.AddLoad(MakeCaller("blue", "10.0.0.1:1"), "/blue/pods/default/a/b/c", {.requests = 2}, 0);
  ranking.AddLoad(MakeCaller("green", "10.0.0.2:1"), "/green/pods/a", {.requests = 1}, 0);
  ranking.AddLoad(MakeCaller("probe", "10.0.0.3:1"), "/health", {.requests = 1}, 0);
  const Holders::Clients holders = {{{"idle", "10.0.0.1"}, {.watches = 3}}};

  for (const char* prefix : {"/blue/", "/blue/po", "/blue/pods/default/a/b/"}) {
    const Ranking::Report report = ranking.BuildPrefixReport(prefix, holders, Ranking::kWindowNs);
    EXPECT_EQ(report.users.size(), 2U) << prefix;
    EXPECT_EQ(FindLoad(report.users, "blue").requests, 2U);
    ASSERT_EQ(report.addresses.size(), 1U);
    EXPECT_EQ(FindLoad(report.addresses, "10.0.0.1").watches, 3U);
  }
  EXPECT_TRUE(ranking.BuildPrefixReport("/blue/", {}, 2 * Ranking::kWindowNs).users.empty());
}

TEST(RankingTest, RanksIdleHoldersUntilTheyLetGo) {
  Ranking ranking(0);
  ranking.SetConnectionLister(
      [](const Ranking::ConnectionVisitor& visit) { visit(Slice("bob"), Slice("[::1]:0"), 7); });
  Holders& holders = ranking.holders();
  for (int64_t id = 0; id < 3000; ++id) {
    holders.AddWatch(static_cast<uint64_t>(id), MakeCaller("bob", "10.0.0.1:" + std::to_string(id)));
    holders.AddLease(id - 1500, MakeCaller("eve", "10.0.0.1:1"));
  }
  holders.RemoveWatch(5);
  holders.RemoveWatch(5);
  holders.RemoveLease(0);
  const Ranking::Report report = ranking.BuildReport(1, 100 * Ranking::kWindowNs);
  EXPECT_EQ(FindLoad(report.users, "bob").watches, 2999U);
  EXPECT_EQ(FindLoad(report.users, "bob").connections, 7U);
  EXPECT_EQ(FindLoad(report.addresses, "::1").connections, 7U);
  EXPECT_EQ(FindLoad(report.addresses, "10.0.0.1").leases, 2999U);
  for (int i = 0; i < 2; ++i) holders.SweepLeases([](int64_t id) { return id == 1400; });
  EXPECT_EQ(ranking.BuildReport(1, 100 * Ranking::kWindowNs).total.leases, 1U);
  holders.RemoveLease(1400);
  EXPECT_EQ(holders.clients().size(), 1U);
}

TEST(RankingTest, HandsEachWindowToTheRecorderOnce) {
  Ranking ranking(0);
  ranking.AddLoad(MakeCaller("bob", "10.0.0.1:1"), "/a/b/c/d", {.requests = 2, .logins = 1}, 1);
  EXPECT_FALSE(ranking.TakeFinishedWindow(2).has_value());
  ranking.AddLoad(MakeCaller("bob", "10.0.0.1:1"), "/a/b/c/d", {.requests = 5}, Ranking::kWindowNs);
  const Ranking::Report report = ranking.TakeFinishedWindow(Ranking::kWindowNs).value();
  EXPECT_EQ(FindLoad(report.prefixes, "/a/b/").requests, 2U);
  EXPECT_EQ(ListUsage(report).at(1).figures[KW_USAGE_LOGINS], 1U);
  EXPECT_FALSE(ranking.TakeFinishedWindow(Ranking::kWindowNs + 1).has_value());
}

TEST(RankingTest, GroupsPortsAndNamesExternalUsers) {
  using namespace std::string_view_literals;
  Ranking ranking(0);
  ranking.AddLoad(MakeCaller("bob\0\0dev\0"sv, "[fd00::1]:1"), "/a/b/1", {.requests = 1}, 1);
  ranking.AddLoad(MakeCaller("bob", "[fd00::1]:"), "/a/c/2", {.watch_bytes = 9}, 1);
  const Ranking::Report report = ranking.BuildReport(1, 1);
  for (const Load& load : {FindLoad(report.users, "bob"), FindLoad(report.addresses, "fd00::1"),
                           FindLoad(report.prefixes, "/a/")}) {
    EXPECT_EQ(load.requests, 1U);
    EXPECT_EQ(load.watch_bytes, 9U);
  }
}

TEST(RankingTest, HeavyConsumersSurviveManyLightOnesAndSampling) {
  Ranking ranking(0);
  const kw_caller caller = MakeCaller("alice", "10.0.0.1:1");
  for (int i = 0; i < 50'000; ++i) {
    ranking.AddLoad(caller, "/light" + std::to_string(i) + "/k", {.requests = 1}, 1);
    if (i % 2 == 0) ranking.AddLoad(caller, "/often/k", {.requests = 1}, 1);
    if (i % 10'000 == 0) ranking.AddLoad(caller, "/large/k", {.requests = 1, .response_bytes = 1 << 22}, 1);
  }
  const Ranking::Report report = ranking.BuildReport(2, 1);
  EXPECT_EQ(report.total.requests, 75'005U);
  EXPECT_NEAR(static_cast<double>(FindLoad(report.prefixes, "/often/").requests), 25'000, 2'500);
  EXPECT_EQ(FindLoad(report.prefixes, "/large/").response_bytes, 5U << 22);
  EXPECT_LE(report.prefixes.size(), 4 * Ranking::kRowsPerOrder);
}

TEST(RankingTest, ForgetsLoadAfterTwoWindows) {
  Ranking ranking(0);
  ranking.AddLoad(MakeCaller("alice", "unix"), "k", {.requests = 1}, 1);
  const Ranking::Report recent = ranking.BuildReport(2, Ranking::kWindowNs + 5);
  EXPECT_EQ(recent.duration_ns, Ranking::kWindowNs + 5);
  EXPECT_EQ(FindLoad(recent.addresses, "unix").requests, 1U);
  EXPECT_TRUE(ranking.BuildReport(2, 2 * Ranking::kWindowNs).users.empty());
}

}  // namespace
}  // namespace keyway::admission
