// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>

#include "backup/s3/environment_test_util.h"
#include "keyway/testing/faults.hpp"
#include "schedule.h"

extern "C" const kw_entry* kw_plugin_entry_backup(void);

namespace keyway::backup {
namespace {

constexpr Rules kRules = {.every_s = 100, .full_every_s = 250, .full_kept = 2};

BackupName Full(int64_t time_s, int64_t revision) { return {.time_s = time_s, .revision = revision}; }
BackupName Increment(int64_t time_s, int64_t revision) {
  return {.time_s = time_s, .revision = revision, .is_increment = true};
}
std::vector<int64_t> Times(const std::vector<BackupName>& names) {
  std::vector<int64_t> times;
  for (const BackupName& name : names) times.push_back(name.time_s);
  return times;
}

TEST(Schedule, GoesOnFromTheNewestThatIsThere) {
  EXPECT_EQ(Schedule(kRules, {}).DueAt(1000), 0);
  EXPECT_EQ(Schedule(kRules, {Full(900, 5), Full(700, 4)}).DueAt(950), 1000);
  EXPECT_EQ(Schedule(kRules, {Full(900, 5)}).DueAt(5000), 1000);  // One that was missed is made up for, once.
}

TEST(Schedule, WaitsForNoTimeThatAClockHadByMistake) {
  const Schedule schedule(kRules, {Full(900, 5), Full(90'000, 6)});

  EXPECT_EQ(schedule.DueAt(950), 1000);
  EXPECT_FALSE(schedule.Base(950).has_value());
  const Schedule next({.every_s = 100, .full_kept = 1}, {Full(90'000, 6), Full(1000, 7)});
  EXPECT_EQ(Times(next.Expired(Full(1000, 7))), std::vector<int64_t>{90'000});
}

TEST(Schedule, TakesIncrementsUntilAFullOneIsDue) {
  EXPECT_FALSE(Schedule(kRules, {}).Base(1000).has_value());
  EXPECT_FALSE(Schedule(kRules, {Increment(900, 5)}).Base(1000).has_value());
  EXPECT_EQ(Schedule(kRules, {Full(900, 5)}).Base(1000)->time_s, 900);
  EXPECT_EQ(Schedule(kRules, {Full(900, 5), Increment(1000, 5)}).Base(1100)->time_s, 1000);
  EXPECT_FALSE(Schedule(kRules, {Full(900, 5), Increment(1100, 5)}).Base(1150).has_value());
  EXPECT_FALSE(Schedule({.every_s = 100}, {Full(900, 5)}).Base(900).has_value());
}

// Every set of up to eight backups: what stays begins with a full one, and is no less than what was asked for.
TEST(Schedule, NoIncrementLosesItsBase) {
  for (size_t count = 0; count <= 8; ++count) {
    for (size_t kinds = 0; kinds < size_t{1} << count; ++kinds) {
      std::vector<BackupName> kept;
      for (size_t i = 0; i < count; ++i) {
        const auto at = static_cast<int64_t>(i + 1);
        kept.push_back((kinds >> i & 1) != 0 ? Full(at, at) : Increment(at, at));
      }
      const auto full_count = static_cast<size_t>(__builtin_popcountll(kinds));

      const std::vector<BackupName> expired =
          Schedule(kRules, kept).Expired(kept.empty() ? BackupName() : kept.back());

      const auto left = kept.begin() + static_cast<ptrdiff_t>(expired.size());
      EXPECT_EQ(Times(expired), Times({kept.begin(), left}));  // The oldest ones.
      EXPECT_EQ(std::count_if(left, kept.end(), [](const auto& each) { return !each.is_increment; }),
                std::min<ptrdiff_t>(static_cast<ptrdiff_t>(full_count), 2));
      if (!expired.empty()) {
        EXPECT_FALSE(left->is_increment);
      }
    }
  }
}

// Three names with high revisions in the folder: each backup was deleted as soon as it was taken, and all before it.
TEST(Schedule, NoneGoesForOneThatOnlyIsCalledNewer) {
  const std::vector<BackupName> kept = {Full(100, 1), Full(200, 2), Full(300, 3),
                                        Full(1, 999), Full(2, 999), Full(3, 999)};

  EXPECT_EQ(Times(Schedule(kRules, kept).Expired(Full(300, 3))), std::vector<int64_t>{100});
  EXPECT_TRUE(Schedule(kRules, kept).Expired(Full(400, 4)).empty());  // It is not there after all.
}

// A lost history ended at revision 9, and the cluster continued from revision 3.
TEST(Schedule, ReusedRevisionsDoNotMixTwoHistories) {
  constexpr Rules kKeepOne = {.every_s = 100, .full_every_s = 1000, .full_kept = 1};
  std::vector<BackupName> kept = {Full(100, 3), Increment(200, 6), Full(300, 8), Increment(400, 9)};
  EXPECT_EQ(Schedule(kKeepOne, kept).DueAt(450, 4), 200);

  kept.insert(kept.end(), {Full(500, 4), Increment(600, 7)});
  EXPECT_EQ(Schedule(kKeepOne, kept).Base(700), Increment(600, 7));
  EXPECT_TRUE(Schedule(kKeepOne, kept).Expired(Full(500, 4)).empty());

  kept.push_back(Increment(700, 12));
  EXPECT_EQ(Times(Schedule(kKeepOne, kept).Expired(kept.back())), (std::vector<int64_t>{100, 200}));
  kept.push_back(Full(800, 13));
  EXPECT_EQ(Schedule(kKeepOne, kept).Expired(kept.back()).size(), kept.size() - 1);
}

BackupName TakenBy(uint64_t member, BackupName name) {
  name.member = member;
  return name;
}

TEST(Schedule, CopiesOfSeveralMembersCountOnce) {
  std::vector<BackupName> kept;
  for (const int64_t time_s : {100, 200, 300}) {
    for (const int member : {1, 2, 3}) kept.push_back(TakenBy(member, Full(time_s + member, time_s)));
  }
  kept.push_back(TakenBy(1, Full(403, 400)));
  EXPECT_EQ(Times(Schedule({.every_s = 100, .full_kept = 3}, kept).Expired(kept.back())),
            (std::vector<int64_t>{101, 102, 103}));
}

TEST(Schedule, InterleavedChainsKeepTheirBases) {
  const std::vector<BackupName> kept = {TakenBy(1, Full(10, 1)), TakenBy(2, Full(100, 2)),
                                        TakenBy(1, Full(400, 3)), TakenBy(2, Increment(410, 4)),
                                        TakenBy(1, Increment(510, 5))};
  const Schedule schedule({.every_s = 100, .full_every_s = 250, .full_kept = 1}, kept);
  EXPECT_EQ(Times(schedule.Expired(kept.back())), std::vector<int64_t>{10});
}

TEST(BackupOptions, FaultsSayWhatIsMissing) {
  s3::IsolateFromCloud();
  const kw_descriptor& plugin = *kw_plugin_entry_backup()->plugins[0];

  EXPECT_EQ(FaultsOf(plugin, {{"to", "/tmp/new"}}), "");
  EXPECT_EQ(FaultsOf(plugin, {{"to", "/dev/null/x"}}),
            "to: \"/dev/null\" is not a directory: use an existing directory or a new path\n");
  EXPECT_EQ(FaultsOf(plugin, {{"to", "s3:///x"}}), "to: expected s3://BUCKET/FOLDER, got \"s3:///x\"\n");
  EXPECT_NE(FaultsOf(plugin, {{"to", "s3://b"}}).find("no S3 credentials found"), std::string::npos);
  EXPECT_NE(FaultsOf(plugin, {{"to", "s3://b"}, {"s3_access_key", "a"}}).find("s3_secret_key is not set"),
            std::string::npos);
}

TEST(BackupOptions, SecuritySettingThatCannotBeEnforcedIsRefused) {
  s3::IsolateFromCloud();
  const auto faults_of = [](const std::string& endpoint, const std::string& ca_file) {
    return FaultsOf(*kw_plugin_entry_backup()->plugins[0], {{"to", "s3://b"},
                                                            {"s3_access_key", "a"},
                                                            {"s3_secret_key", "b"},
                                                            {"s3_endpoint", endpoint},
                                                            {"s3_ca_file", ca_file}});
  };

  EXPECT_EQ(faults_of("http://127.0.0.1:1", ""), "");
  EXPECT_EQ(faults_of("127.0.0.1:1", ""),
            "s3_endpoint: the URL must begin with https://, or with http:// for an unencrypted connection\n");
  EXPECT_NE(faults_of("http://127.0.0.1:1", "/ca.pem").find("is not encrypted"), std::string::npos);
  EXPECT_NE(faults_of("https://127.0.0.1:1", "/nowhere").find("cannot read /nowhere"), std::string::npos);
  EXPECT_NE(faults_of("https://127.0.0.1:1", "/etc/passwd").find("no certificate"), std::string::npos);
}

}  // namespace
}  // namespace keyway::backup
