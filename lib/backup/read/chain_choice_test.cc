// SPDX-License-Identifier: Apache-2.0
#include "backup/read/chain_choice.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "backup/continuous/segment_writer.h"
#include "keyway/slice.hpp"

namespace keyway {
namespace {

// Each step adds one revision.
struct TestStep {
  int64_t time_s = 0;
  int64_t written_s = 0;  // The modification time of its file. 0 stands for `time_s`.
  bool is_uncertain = false;
};

struct TestChain {
  uint64_t history = 1, parent = 0;  // A chain with the history 0 has no label.
  int64_t time_s = 0, revision = 1;
  std::vector<TestStep> steps;
  uint64_t cluster = 1, lineage = 0, incarnation = 1;
  std::string record = "record";
  bool shares_base = false;  // Its steps are a second path of the previous chain.
};

// The full backups are not readable, because a choice needs them only to compare histories.
class ChainChoiceTest : public testing::Test {
 protected:
  ChainChoiceTest() { EXPECT_NE(::mkdtemp(directory_.data()), nullptr); }
  ~ChainChoiceTest() override { std::filesystem::remove_all(directory_); }

  // Returns the paths of the full backup and the segments.
  std::vector<std::string> Add(const TestChain& chain) {
    const uint64_t step_id = 1000 * ++chain_count_;
    const uint64_t id = chain.shares_base ? step_id - 1000 : step_id;
    const continuous::BaseName base = {chain.cluster, id, chain.time_s * 1000, 7, chain.revision, 4};
    std::vector<std::string> paths = {directory_ + "/" + base.ToText()};
    std::ofstream(paths[0]) << "full";
    const continuous::ChainLabel label = {chain.cluster, id,           base.time_ms,   7, chain.revision,
                                          chain.history, chain.parent, chain.revision, 60};
    if (chain.history != 0) std::ofstream(directory_ + "/" + label.ToText()) << "label";
    for (uint64_t number = 1; number <= chain.steps.size(); ++number) {
      const TestStep& given = chain.steps[number - 1];
      const int64_t revision = chain.revision + static_cast<int64_t>(number);
      continuous::Step step = {number,
                               number == 1 ? id : step_id + number - 1,
                               step_id + number,
                               revision - 1,
                               revision,
                               0,
                               given.time_s * 1000,
                               number};
      step.times.assign(given.is_uncertain ? 2 : 1, {revision, step.time_ms});
      continuous::SegmentWriter writer(directory_ + "/part", nullptr);
      writer.BeginStep(step);
      const kw_snapshot_record record = {revision, 0, 0, Slice(chain.record)};
      continuous::ResumePoint point = {chain.lineage, {chain.incarnation}};
      point.HashRecord(record);
      writer.AddRecord(record);
      writer.EndStep(point);
      continuous::SegmentName name = {.cluster = chain.cluster, .chain = id};
      EXPECT_EQ(writer.Finish(&name), "");
      paths.push_back(directory_ + "/" + name.ToText());
      std::filesystem::rename(directory_ + "/part", paths.back());
      const std::chrono::sys_seconds written{
          std::chrono::seconds(given.written_s != 0 ? given.written_s : given.time_s)};
      std::filesystem::last_write_time(paths.back(), std::chrono::file_clock::from_sys(written));
    }
    return paths;
  }
  void List() {
    folder_ = {};
    folder_.Open(directory_, {});
    EXPECT_TRUE(folder_.FindChains().ok());
  }
  // Returns the revision that would be restored, or 0 after a refusal.
  int64_t Choose(const RestoreTarget& target) {
    choice_ = ChooseChain(&folder_, target);
    if (choice_.maybe_chain == nullptr) return 0;
    return target.time_ms ? choice_.cut.point.revision : choice_.maybe_chain->last.revision;
  }
  int64_t ChooseAt(int64_t time_s) { return Choose({.time_ms = time_s * 1000}); }
  void SetOrigin(size_t index, ForkKind kind, const std::string& member) {
    BackupHistory& history = folder_.histories.at(index);
    history.has_origin = true;
    history.record = {{.id = history.id, .kind = kind}};
    history.members = {member};
  }
  [[nodiscard]] bool Says(const std::string& part) const {
    std::string text(choice_.status.message());
    for (const std::string& note : choice_.notes) text += note;
    return text.find(part) != std::string::npos;
  }

  std::string directory_ = testing::TempDir() + "choice-XXXXXX";
  uint64_t chain_count_ = 0;
  BackupFolder folder_;
  ChainChoice choice_;
};

TEST_F(ChainChoiceTest, TakesTheOverlappingChainThatReachesFurthest) {
  Add({.time_s = 1, .steps = {{4}, {6}}});
  Add({.time_s = 5, .revision = 2});
  List();
  EXPECT_EQ(Choose({}), 3);
  EXPECT_EQ(ChooseAt(5), 2);
  EXPECT_EQ(Choose({.time_ms = 999}), 0);
}

TEST_F(ChainChoiceTest, AForkReplacesAParentThatHasEnded) {
  Add({.time_s = 1, .steps = {{2}, {3}, {4}}});
  Add({.history = 2, .parent = 1, .time_s = 6, .revision = 2, .steps = {{9}}, .cluster = 2});
  List();
  EXPECT_EQ(Choose({}), 3);
  EXPECT_EQ(ChooseAt(5), 4);
  EXPECT_TRUE(Says("the backup ends at"));
  EXPECT_EQ(Choose({.revision = 3}), 3);
  EXPECT_EQ(Choose({.revision = 4}), 4);
  EXPECT_EQ(Choose({.histories = {{1}}}), 4);
  EXPECT_EQ(Choose({.time_ms = 2000, .histories = {{2}}}), 2);
  EXPECT_EQ(Choose({.revision = 4, .histories = {{2}}}), 0);
}

TEST_F(ChainChoiceTest, AForkBesideALivingParentIsRefusedEvenIfItIsAFailover) {
  Add({.time_s = 1, .steps = {{2}, {9}}});
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{6}, {7}, {8}}});
  List();
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("history 1 of") && Says("history 2 of") && Says("--history"));
  EXPECT_EQ(Choose({.revision = 3}), 0);
  EXPECT_EQ(ChooseAt(4), 2);
  EXPECT_EQ(Choose({.time_ms = 8000, .histories = {{1}, {99}}}), 2);
  SetOrigin(1, ForkKind::kFailover, "b=url");
  EXPECT_EQ(Choose({}), 0);
}

TEST_F(ChainChoiceTest, ADrillIsNoSubstituteForTheExpiredBackupsOfItsAncestor) {
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{6}, {7}}, .cluster = 2});
  Add({.history = 3, .parent = 2, .time_s = 8, .revision = 4, .steps = {{9}}, .cluster = 3});
  Add({.time_s = 20, .revision = 10, .steps = {{21}}});
  List();
  for (const RestoreTarget& target :
       std::vector<RestoreTarget>{{.time_ms = 6000}, {.time_ms = 15'000}, {.revision = 3}, {.revision = 5}}) {
    EXPECT_EQ(Choose(target), 0);
    EXPECT_TRUE(Says("history 1 of") && Says("--history"));
  }
  EXPECT_EQ(Choose({.time_ms = 6000, .histories = {{2}}}), 3);
  EXPECT_EQ(Choose({.revision = 11}), 11);
}

TEST_F(ChainChoiceTest, SuggestsTheDataFromBeforeEmptyStarts) {
  Add({.time_s = 1, .steps = {{2}}});
  Add({.history = 2, .time_s = 3, .steps = {{4}, {5}, {6}}, .cluster = 2});
  Add({.history = 3, .time_s = 7, .steps = {{8}}, .cluster = 3});
  Add({.history = 4, .time_s = 9, .steps = {{10}, {11}, {12}, {13}}, .cluster = 4});
  List();
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("may have begun empty") && !Says("likely"));

  for (size_t i = 0; i < 4; ++i) SetOrigin(i, ForkKind::kBootstrap, "a=url");
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("\n  history 1 of cluster 1, started by bootstrap"));
  EXPECT_TRUE(Says("\n  history 4 of cluster 4, began empty"));
  EXPECT_TRUE(Says("No history is suggested, because a history that began empty has outgrown"));
  folder_.histories[0].key_count = 50;
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("--history=1, because it has the data from before the empty start"));

  for (const RestoreTarget& target : {RestoreTarget{.histories = {{4}}}, RestoreTarget{.cluster = 4}}) {
    EXPECT_EQ(Choose(target), 5);
    EXPECT_TRUE(Says("history 4 began empty"));
  }
  EXPECT_EQ(Choose({.histories = {{1}}}), 2);
  EXPECT_TRUE(choice_.notes.empty());
}

TEST_F(ChainChoiceTest, LargeHistoriesAreComparedByTheirSizes) {
  Add({.time_s = 1, .steps = {{2}}});
  Add({.history = 2, .time_s = 3, .steps = {{4}, {5}, {6}}, .cluster = 2});
  Add({.history = 3, .time_s = 7, .steps = {{8}}, .cluster = 3});
  List();
  for (size_t i = 0; i < 3; ++i) SetOrigin(i, ForkKind::kBootstrap, "a=url");
  folder_.histories[1].key_count = 1;
  folder_.chains[0].segments.segments[0].bytes = 2'000'000'000;
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("history 1 of cluster 1, 2.0 GB to restore") && Says("--history=1, because"));

  folder_.chains[1].segments.segments[0].bytes = 3'000'000'000;
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("No history is suggested, because a history that began empty has outgrown"));
}

TEST_F(ChainChoiceTest, NewAddressesDoNotMakeAnEmptyStartLikely) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.history = 2, .time_s = 5, .steps = {{6}}, .cluster = 2});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "a=old");
  SetOrigin(1, ForkKind::kBootstrap, "a=new");
  EXPECT_EQ(Choose({.members = {"a", "a=new"}}), 0);
  EXPECT_TRUE(Says("--history=1, because it has the data from before the empty start"));
}

TEST_F(ChainChoiceTest, ADescendantOfAnEmptyStartIsNeitherChosenNorSuggested) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.history = 2, .time_s = 5, .steps = {{6}}, .cluster = 2});
  Add({.history = 3, .parent = 2, .time_s = 8, .revision = 1'000'000'002, .steps = {{9}}, .cluster = 3});
  List();
  for (BackupHistory& history : folder_.histories) history.key_count = history.id == 1 ? 50 : 1;
  for (const ForkKind kind :
       {ForkKind::kRestore, ForkKind::kRecovery, ForkKind::kForced, ForkKind::kFailover}) {
    for (const std::string address : {"a=old", "a=new"}) {
      SetOrigin(0, ForkKind::kBootstrap, "a=old");
      SetOrigin(1, ForkKind::kBootstrap, address);
      SetOrigin(2, kind, address);
      HistoryRecord& record = folder_.histories[2].record;
      record.insert(record.begin(), folder_.histories[1].record.front());
      EXPECT_EQ(Choose({.members = {"a", address}}), 0);
      EXPECT_TRUE(Says("--history=1, because") && Says("descends from a history that began empty"));
      EXPECT_NE(Choose({.histories = {{3}}}), 0);
      EXPECT_TRUE(Says("history 3 descends from a history that began empty"));
    }
  }
}

TEST_F(ChainChoiceTest, ARestoreOfTheEarlierDataReplacesTheEmptyStart) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.history = 2, .time_s = 5, .steps = {{6}}, .cluster = 2});
  Add({.history = 3, .parent = 1, .time_s = 8, .revision = 3, .steps = {{9}}, .cluster = 3});
  List();
  for (size_t i = 0; i < 3; ++i) SetOrigin(i, ForkKind::kBootstrap, "a=url");
  folder_.histories[2].record = {folder_.histories[0].record.front(), {.id = 3, .kind = ForkKind::kRestore}};
  EXPECT_EQ(Choose({}), 4);
}

// A new cluster has no record while a member is absent. It gets its label later, and its first chains may expire.
TEST_F(ChainChoiceTest, NeverSuggestsAnUnknownOriginOverEarlierData) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  for (const TestChain& later : std::vector<TestChain>{{.history = 0, .time_s = 5},
                                                       {.history = 2, .time_s = 5, .steps = {{6}}},
                                                       {.history = 2, .time_s = 5, .revision = 5000}}) {
    Add(later);
    List();
    SetOrigin(0, ForkKind::kBootstrap, "a=url");
    SetOrigin(1, ForkKind::kUnknown, "a=url");
    BackupHistory& unknown = folder_.histories[1];
    for (const HistoryRecord& record : {HistoryRecord(unknown.record), HistoryRecord()}) {
      unknown.record = record;
      EXPECT_EQ(Choose({.members = {"a", "a=url"}}), 0);
      EXPECT_TRUE(Says("No history is suggested") && Says("descends from history 1.") && !Says("likely"));
      EXPECT_NE(Choose({.histories = {{unknown.id}}}), 0);
      EXPECT_TRUE(Says("may have begun empty") && Says("\n  history 1 of"));
      EXPECT_EQ(Choose({.histories = {{1}}}), 3);
      EXPECT_TRUE(choice_.notes.empty());
    }
    const std::string prefix = continuous::MakeChainPrefix(1, 1000 * chain_count_);
    for (const BackupPlace::File& file : folder_.listing) {
      if (file.name.starts_with(prefix)) std::filesystem::remove(directory_ + "/" + file.name);
    }
  }
}

TEST_F(ChainChoiceTest, ARecoveryOfAnUnknownOriginReplacesOnlyItsAncestors) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.history = 3, .parent = 2, .time_s = 8, .revision = 2});
  List();
  for (size_t i = 0; i < 2; ++i) SetOrigin(i, ForkKind::kUnknown, "a=url");
  HistoryRecord& record = folder_.histories[1].record;
  record = {{.id = 2}, {.id = 3, .kind = ForkKind::kRecovery}};
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("No history is suggested"));
  EXPECT_EQ(Choose({.histories = {{3}}}), 2);
  EXPECT_TRUE(Says("history 3 may have begun empty"));

  record.insert(record.begin(), {.id = 1});
  EXPECT_EQ(Choose({}), 2);
  EXPECT_FALSE(Says("empty"));
}

TEST_F(ChainChoiceTest, SuggestsTheConfiguredMembersAndOtherwiseTheLastWriter) {
  Add({.time_s = 1, .steps = {{2}, {6}}});
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{8}}, .cluster = 2});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "a=url");
  SetOrigin(1, ForkKind::kRestore, "drill=url");
  EXPECT_EQ(Choose({.members = {"a", "a=url"}}), 0);
  EXPECT_TRUE(Says("started by restore from 1 at revision 2") && Says("--history=1, because"));
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("--history=2, because") && Says("not a drill"));
}

TEST_F(ChainChoiceTest, AHistoryWhoseFirstChainsHaveExpiredIsNoEmptyStart) {
  Add({.time_s = 1, .steps = {{2}}});
  Add({.history = 2, .time_s = 5, .revision = 5000, .steps = {{6}}, .cluster = 2});
  List();
  for (size_t i = 0; i < 2; ++i) SetOrigin(i, ForkKind::kBootstrap, "a=url");
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("--history=2, because") && !Says("began empty"));
}

TEST_F(ChainChoiceTest, ARepeatedUploadIsNoFork) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.time_s = 1, .steps = {{4}}, .shares_base = true});
  List();
  EXPECT_EQ(Choose({}), 3);
}

TEST_F(ChainChoiceTest, TwoPathsWithDifferentRecordsNeedAChoiceAlthoughNoWriterHasNoticed) {
  for (const bool shares_base : {true, false}) {
    const uint64_t id = shares_base ? 1 : 2;
    Add({.history = id, .time_s = 1, .steps = {{2}, {3}}, .cluster = id});
    Add({.history = id,
         .time_s = 1,
         .steps = {{4}},
         .cluster = id,
         .record = "other",
         .shares_base = shares_base});
    List();
    EXPECT_EQ(Choose({.cluster = id}), 0);
    EXPECT_EQ(Choose({.revision = 3, .histories = {{id}}}), 0);
    EXPECT_TRUE(absl::IsFailedPrecondition(choice_.status) && Says("written by member 7"));
    std::set<int64_t> revisions;
    for (const BackupHistory& branch : folder_.histories)
      revisions.insert(Choose({.histories = {{branch.id}}}));
    EXPECT_EQ(revisions, (std::set<int64_t>{2, 3}));
  }
}

TEST_F(ChainChoiceTest, AnIoErrorHidesNoRival) {
  // A listed file that has become a loop of links cannot be opened.
  const auto make_unreadable = [](const std::string& path) {
    std::filesystem::remove(path);
    std::filesystem::create_symlink(path, path);
  };
  const std::vector<std::string> paths = Add({.time_s = 1, .steps = {{2}}});
  const std::string later_base = Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2})[0];
  List();
  make_unreadable(later_base);
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("try again") && Says(later_base));
  EXPECT_EQ(Choose({.histories = {{1}}}), 2);

  Add({.time_s = 1, .steps = {{2}, {3}}});
  List();
  EXPECT_EQ(Choose({}), 3);
  make_unreadable(paths[1]);
  folder_.FindHistories();
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("try again") && Says(paths[1]));
  EXPECT_EQ(Choose({.histories = {{1}}}), 3);
}

TEST_F(ChainChoiceTest, AnAnnouncedBranchCountsBeforeItsFullBackup) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  const continuous::BranchMark mark = {
      .cluster = 1, .chain = 5, .time_ms = 9000, .revision = 8, .history = 1, .branch = 5};
  std::ofstream(directory_ + "/" + mark.ToText()) << "mark";
  List();
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says(mark.ToText()));
  EXPECT_EQ(folder_.FindHighestRevision(), 8);
}

TEST_F(ChainChoiceTest, AnIdleClusterIsNotReplacedByAStrangerOrByItsRestoreDrill) {
  Add({.time_s = 1, .steps = {{2}}});
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{6}}, .cluster = 2});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "production=url");
  SetOrigin(1, ForkKind::kRestore, "drill=url");
  EXPECT_EQ(Choose({.members = {"production=url"}}), 0);
  EXPECT_EQ(Choose({.members = {"drill=url"}}), 3);

  Add({.history = 3, .time_s = 8, .cluster = 3});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "same=url");
  SetOrigin(1, ForkKind::kRestore, "same=url");
  SetOrigin(2, ForkKind::kBootstrap, "same=url");
  EXPECT_EQ(Choose({}), 0);
  EXPECT_EQ(Choose({.cluster = 2}), 3);
  SetOrigin(2, ForkKind::kRestore, "same=url");
  EXPECT_EQ(Choose({}), 1);
}

TEST_F(ChainChoiceTest, ARecoveryOfAConfiguredMemberReplacesItsLargerParent) {
  Add({.time_s = 1, .steps = {{2}}});
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{6}}, .cluster = 2});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "a");
  SetOrigin(1, ForkKind::kRecovery, "a");
  const RestoreTarget target = {.members = {"a", "a=one", "b", "b=two", "c", "c=three"}};
  folder_.histories[0].members = target.members;
  folder_.histories[1].members = {"a", "a=one"};
  EXPECT_EQ(Choose(target), 3);
  EXPECT_TRUE(Says("history 1 of"));

  folder_.histories[1].members = {"a", "a=drill"};
  EXPECT_EQ(Choose(target), 0);
}

TEST_F(ChainChoiceTest, ALoneForcedMemberDoesNotReplaceAnIdleMajority) {
  Add({.time_s = 1, .steps = {{2}, {3}}});
  Add({.history = 2, .parent = 1, .time_s = 5, .revision = 2, .steps = {{6}, {7}}});
  List();
  SetOrigin(0, ForkKind::kBootstrap, "a");
  SetOrigin(1, ForkKind::kForced, "a");
  EXPECT_EQ(Choose({}), 4);

  folder_.histories[0].members = {"a", "a=url", "b", "c"};
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("history 1 of") && Says("history 2 of") && Says("--history"));
  EXPECT_EQ(ChooseAt(4), 3);
  EXPECT_EQ(Choose({.histories = {{2}}}), 4);

  folder_.histories[1].members = {"a", "d"};
  EXPECT_EQ(Choose({}), 4);
}

TEST_F(ChainChoiceTest, TheRecoveryOfAnEmptyStartDoesNotReplaceTheEarlierData) {
  Add({.time_s = 1, .steps = {{2}, {3}, {4}}});
  Add({.history = 2, .time_s = 5, .steps = {{6}}});
  Add({.history = 3, .parent = 2, .time_s = 8, .revision = 2, .steps = {{9}}});
  List();
  for (size_t i = 0; i < 3; ++i) SetOrigin(i, ForkKind::kBootstrap, "same=url");
  HistoryRecord& record = folder_.histories[2].record;
  record = {{.id = 2, .kind = ForkKind::kBootstrap}, {.id = 3, .kind = ForkKind::kRecovery}};
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("history 1 of") && Says("history 3 of"));

  record.back().kind = ForkKind::kRestore;
  EXPECT_EQ(Choose({}), 0);
  record.front().id = 9;  // The backup comes from another folder.
  EXPECT_EQ(Choose({}), 3);
}

TEST_F(ChainChoiceTest, OldChainsGetTheirHistoryFromLineageIncarnationsAndJumps) {
  constexpr int64_t kJumped = 1'000'000'000'000;
  Add({.history = 0, .time_s = 1, .steps = {{2}}});
  Add({.history = 0, .time_s = 3, .revision = 2, .steps = {{4}, {50}}});
  Add({.history = 0, .time_s = 10, .revision = 3, .steps = {{11}, {12}}, .lineage = 5});
  Add({.history = 0, .time_s = 20, .revision = 4, .steps = {{21}}, .incarnation = 2});
  List();
  EXPECT_EQ(folder_.histories.size(), 3U);
  EXPECT_EQ(ChooseAt(5), 3);
  EXPECT_EQ(ChooseAt(15), 0);
  const HistoryRecord forced = {{.id = 77, .derived_id = DeriveHistoryId(1, 5, 0)}};
  EXPECT_EQ(Choose({.histories = ListHistoryLimits(forced, 1)}), 5);

  const std::vector<std::string> overlapping =
      Add({.history = 0, .time_s = 30, .revision = kJumped, .steps = {{31}}});
  List();
  EXPECT_EQ(Choose({}), 0);
  Add({.history = 0, .time_s = 60, .revision = kJumped + 1});
  for (const std::string& path : overlapping) std::filesystem::remove(path);
  List();
  EXPECT_EQ(Choose({}), kJumped + 1);
  EXPECT_FALSE(Says("empty"));
}

TEST_F(ChainChoiceTest, AnUpgradedClusterKeepsItsOldChains) {
  Add({.history = 0, .time_s = 1, .steps = {{2}}});
  Add({.history = 9, .time_s = 3, .revision = 2, .steps = {{4}}});
  List();
  EXPECT_EQ(Choose({.time_ms = 1000, .histories = {{9}}}), 1);
  EXPECT_EQ(folder_.histories.size(), 1U);
}

TEST_F(ChainChoiceTest, RefusesATimeInAGapButNotInAnIdlePeriod) {
  Add({.time_s = 1, .steps = {{4}}});
  Add({.time_s = 8, .revision = 2, .steps = {{9}}});
  Add({.time_s = 12, .revision = 4});
  List();
  EXPECT_EQ(ChooseAt(6), 2);
  EXPECT_TRUE(choice_.notes.empty());
  EXPECT_EQ(ChooseAt(10), 0);
  EXPECT_TRUE(Says("--time 1970-01-01T00:00:09"));
}

TEST_F(ChainChoiceTest, NeverFallsBackToAnOlderStateBehindAFault) {
  Add({.time_s = 1, .steps = {{5}}});
  const std::vector<std::string> paths = Add({.time_s = 5, .revision = 2, .steps = {{7}, {8}, {9}}});
  std::filesystem::remove(paths[2]);
  std::filesystem::resize_file(paths[3], 10);
  List();
  for (const RestoreTarget& target : std::vector<RestoreTarget>{{}, {.time_ms = 7001}, {.revision = 4}}) {
    EXPECT_EQ(Choose(target), 0);
    EXPECT_TRUE(Says("--time 1970-01-01T00:00:07"));
  }
  EXPECT_EQ(ChooseAt(7), 3);

  folder_.chains[1].CutAfter(0, {.error = "slow down", .place_code = PlaceStatus::Code::kTemporary});
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("try again") && !Says("accept the loss"));

  std::filesystem::remove(paths[0]);
  List();
  EXPECT_EQ(Choose({}), 0);
  EXPECT_TRUE(Says("--time 1970-01-01T00:00:05"));

  Add({.time_s = 20, .revision = 5});
  List();
  EXPECT_EQ(Choose({}), 5);
  EXPECT_EQ(ChooseAt(8), 0);
}

TEST_F(ChainChoiceTest, TheChainOfAMemberThatWasDownDoesNotHideEarlierDates) {
  Add({.time_s = 1, .steps = {{10}, {60}}});
  Add({.time_s = 2, .steps = {{50, 0, true}, {60}}});
  List();
  EXPECT_EQ(ChooseAt(20), 2);
  EXPECT_TRUE(choice_.notes.empty());
}

TEST_F(ChainChoiceTest, ReportsAnUncertainDate) {
  Add({.time_s = 2, .steps = {{50, 0, true}, {60}}});
  List();
  EXPECT_EQ(ChooseAt(20), 1);
  EXPECT_TRUE(Says("uncertain"));
  EXPECT_EQ(ChooseAt(55), 2);
  EXPECT_TRUE(choice_.notes.empty());
}

TEST_F(ChainChoiceTest, ADateFromTheFutureDoesNotHideLaterRevisions) {
  Add({.time_s = 90, .steps = {{100}, {9000}, {110}, {120}}});
  List();
  EXPECT_EQ(ChooseAt(115), 4);
  EXPECT_EQ(ChooseAt(105), 2);
  EXPECT_TRUE(Says("uncertain"));
}

TEST_F(ChainChoiceTest, ADateFromThePastNeverGivesALaterState) {
  Add({.time_s = 90, .steps = {{100}, {400}, {700}, {110}, {720}}});
  List();
  EXPECT_EQ(ChooseAt(500), 3);
  EXPECT_TRUE(Says("contradict"));
  EXPECT_EQ(ChooseAt(710), 4);
  EXPECT_TRUE(Says("uncertain"));
}

TEST_F(ChainChoiceTest, FrozenDatesOfAnOldReleaseAreTakenFromTheFiles) {
  Add({.time_s = 90, .steps = {{100}, {9000, 105}, {9000, 110}, {9000, 120}}});
  Add({.history = 2, .time_s = 90, .steps = {{100}, {100, 110}, {100, 120}, {700}}, .cluster = 2});
  List();
  EXPECT_EQ(Choose({.time_ms = 115'000, .cluster = 1}), 4);
  EXPECT_FALSE(choice_.notes.empty());
  EXPECT_EQ(Choose({.time_ms = 115'000, .cluster = 2}), 3);
  EXPECT_TRUE(Says("uncertain"));
}

}  // namespace
}  // namespace keyway
