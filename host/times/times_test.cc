// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "host/times/freshness_probe.h"
#include "host/times/time_file.h"
#include "host/times/time_keeper.h"
#include "host/times/time_map.h"

namespace keyway::times {
namespace {

constexpr int64_t kMs = 1000, kSecond = 1000 * kMs, kHour = 3600 * kSecond;
constexpr int64_t kStartUs = 1'798'000'000 * kSecond;

// A member with a clock of its own. It starts as the leader, at revision 1.
struct TestMember final : Clock {
  explicit TestMember(const SavedNotes& saved = {}, int64_t start_us = kHour)
      : mono_us(start_us), keeper(saved, 100, this, &logger) {}

  uint64_t MonoNs() override { return static_cast<uint64_t>(mono_us) * 1000; }
  uint64_t WallNs() override { return (true_us() + static_cast<uint64_t>(error_us)) * 1000; }
  void After(uint64_t /*delay_ns*/, kw_completion* /*completion*/) override {}
  void Cancel(kw_completion* /*completion*/) override {}

  [[nodiscard]] uint64_t true_us() const { return static_cast<uint64_t>(kStartUs + mono_us); }
  // Lets time pass in ticks of 10 ms.
  void Run(int64_t duration_us) {
    for (const int64_t end_us = mono_us + duration_us; mono_us < end_us;) {
      mono_us += 10 * kMs;
      keeper.NoteProgress(progress);
    }
  }
  void Write() { keeper.NoteRevision(++progress.revision); }

  int64_t mono_us, error_us = 0;
  ApplyProgress progress = {7, 1, true, true, true};
  NullLogger logger;
  TimeKeeper keeper;
};

struct Found {
  int64_t revision;
  uint64_t current_until_us;
  Note time;
};

struct Merged {
  kw_revision_times head;
  std::vector<Note> entries;
  bool is_enough;  // In a cluster of three.
};

// The first member receives the request.
Merged Merge(const std::vector<TestMember*>& members, const kw_times_request& request) {
  const std::string query = members[0]->keeper.EncodeQuery(request);
  std::vector<std::string> answers;
  answers.reserve(members.size());
  for (const TestMember* member : members) answers.push_back(member->keeper.AnswerQuery(query));
  std::vector<std::string_view> views(answers.begin(), answers.end());
  views.insert(views.end(), {"", R"({"product":"an older member"})", "!times\xff"});
  Arena arena;
  const kw_revision_times* const merged = members[0]->keeper.MergeAnswers(request, views, &arena);
  return {*merged,
          {merged->entries, merged->entries + merged->entry_count},
          TimeKeeper::AreAnswersEnough(request, views, 2)};
}

Found Query(const std::vector<TestMember*>& members, uint64_t time_us, int64_t revision = 1) {
  const Merged merged = Merge(members, {.time_us = time_us, .revisions = &revision, .revision_count = 1});
  return {merged.head.revision, merged.head.current_until_us, merged.entries[0]};
}

TEST(Freshness, AnIndexThatTheNextLeaderDroppedDelaysNoLaterProbe) {
  FreshnessProbe probe(1);
  probe.RecordAnswer(probe.RecordRequest(100), 20);
  probe.RecordAnswer(probe.RecordRequest(200), 15);
  EXPECT_EQ(probe.FindConfirmedTime(15), 200U);
}

TEST(Freshness, AStandbyIsCurrentOnlyAsOfAReadIndexThatItHasApplied) {
  TestMember standby;
  standby.progress.is_leader = false;
  standby.progress.is_leader_remote = true;
  FreshnessProbe probe(UINT64_MAX);
  std::vector<uint64_t> asked_us;
  for (const uint64_t index : {10, 20}) {
    standby.Run(5 * kSecond);
    asked_us.push_back(standby.true_us());
    probe.RecordAnswer(probe.RecordRequest(static_cast<uint64_t>(standby.mono_us)), index);
  }
  probe.RecordAnswer(77, 1);
  EXPECT_EQ(probe.FindConfirmedTime(9), 0U);
  for (const uint64_t applied : {19, 20}) {
    standby.progress.confirmed_us = probe.FindConfirmedTime(applied);
    standby.Run(5 * kSecond);
    standby.Write();
    EXPECT_EQ(Query({&standby}, standby.true_us()).current_until_us, asked_us[applied - 19]);
  }
}

TEST(TimeMapTest, StaysBoundedAndPreciseToAThousandthOfTheAge) {
  constexpr int64_t kCount = 400'000;
  const auto time_of = [](int64_t revision) { return static_cast<uint64_t>(kStartUs + revision * 7 * kMs); };
  TimeMap map;
  for (int64_t revision = 1; revision <= kCount; ++revision) {
    ASSERT_TRUE(map.Add({revision, time_of(revision), time_of(revision)}));
  }
  EXPECT_LE(map.notes().size(), TimeMap::kNotesMax);
  for (int64_t revision = 1000; revision <= kCount; revision += 997) {
    const int64_t found = map.FindUpToTime(time_of(revision)).back().revision;
    EXPECT_LE(found, revision);
    EXPECT_LE(revision - found, (kCount - revision) / 1000);
    const Note note = map.FindAfterRevision(revision - 1).front();
    EXPECT_LE(note.earliest_us, time_of(revision));
    EXPECT_GE(note.latest_us, time_of(revision));
  }
}

TEST(TimeMapTest, ThinningKeepsTheEndOfEachBurst) {
  std::vector<Note> notes;
  for (int64_t revision = 1; revision <= 2000; ++revision) {
    const auto time_us = static_cast<uint64_t>(kStartUs + revision * kMs + (revision > 1000 ? kHour : 0));
    notes.push_back({revision, time_us, time_us});
  }
  ThinEvenly(8, &notes);
  ASSERT_LE(notes.size(), 8U);
  TimeMap map;
  for (const Note& note : notes) ASSERT_TRUE(map.Add(note));
  EXPECT_EQ(map.FindUpToTime(kStartUs + kHour / 2).back().revision, 1000);
  EXPECT_EQ(map.newest().revision, 2000);
}

TEST(TimeKeeperTest, ResolvesATimeBetweenTwoWrites) {
  TestMember member;
  const uint64_t before_start_us = member.true_us();
  member.Run(kSecond);
  member.Write();
  const uint64_t written_us = member.true_us();
  member.Run(20 * kMs);
  member.Write();
  const Found found = Query({&member}, written_us + kMs, 2);
  EXPECT_EQ(found.revision, 2);
  EXPECT_EQ(found.current_until_us, written_us + kMs);
  EXPECT_EQ(found.time.earliest_us, written_us);
  EXPECT_EQ(found.time.latest_us, written_us);
  EXPECT_EQ(Query({&member}, before_start_us).revision, 0);
  EXPECT_EQ(Query({&member}, 0, 4).time.latest_us, 0U);
  EXPECT_EQ(Query({&member}, 0, -1).time.latest_us, 0U);
}

TEST(TimeKeeperTest, AFollowerThatWasPausedClaimsNoTimeAndThePeersFillTheGap) {
  TestMember leader, follower;
  follower.progress.is_leader = false;
  for (TestMember* member : {&leader, &follower}) member->Run(5 * kSecond);
  const uint64_t paused_us = leader.true_us();
  leader.Run(kSecond);
  leader.Write();
  const uint64_t written_us = leader.true_us();
  leader.Run(9 * kSecond);
  follower.mono_us += 10 * kSecond;
  follower.Write();

  const Found alone = Query({&follower}, written_us + kSecond, 2);
  EXPECT_EQ(alone.revision, 1);
  EXPECT_EQ(alone.current_until_us, paused_us);
  EXPECT_EQ(alone.time.earliest_us, paused_us);
  const Found merged = Query({&follower, &leader}, written_us + kSecond, 2);
  EXPECT_EQ(merged.revision, 2);
  EXPECT_EQ(merged.current_until_us, written_us + kSecond);
  EXPECT_EQ(merged.time.latest_us, written_us);
}

TEST(TimeKeeperTest, WrongClocksOfOtherMembersDateNoRevisionTooEarly) {
  TestMember right, slow, wrong;
  slow.error_us = -300 * kMs;
  wrong.error_us = -5 * kSecond;
  for (TestMember* member : {&right, &slow, &wrong}) {
    member->Run(10 * kSecond);
    member->Write();
  }
  EXPECT_EQ(Query({&right, &slow, &wrong}, right.true_us() - kMs).revision, 1);
  EXPECT_EQ(Query({&right, &slow, &wrong}, right.true_us()).revision, 2);
  EXPECT_EQ(Query({&wrong, &right, &right}, right.true_us() - kMs).revision, 1);
}

TEST(TimeKeeperTest, AClockJumpThatIsUndoneLeavesNoFalseNote) {
  for (const int64_t error_us : {kHour, -kHour}) {
    for (const int64_t duration_us : {kSecond, 100 * kSecond}) {
      TestMember member;
      member.Run(kSecond);
      member.error_us = error_us;
      member.Run(duration_us);
      const uint64_t written_us = member.true_us();
      member.Write();
      member.Run(kSecond);
      member.error_us = 0;
      member.Run(kSecond);
      member.Write();
      const Found found = Query({&member}, written_us - kMs, 2);
      EXPECT_LE(found.revision, 1);
      EXPECT_LE(found.time.earliest_us, written_us);
      EXPECT_GE(found.time.latest_us, written_us);
      EXPECT_EQ(Query({&member}, member.true_us(), 3).time.earliest_us, member.true_us());
    }
  }
}

TEST(TimeKeeperTest, NotesAndTheTimeOfDayComeFromTheMajority) {
  for (const int64_t error_us : {kHour, -kHour}) {
    TestMember wrong, second, third;
    wrong.error_us = error_us;
    for (TestMember* member : {&wrong, &second, &third}) {
      member->Run(kSecond);
      member->Write();
      member->Run(kSecond);
    }
    const Merged all = Merge({&wrong, &second, &third}, {.after_revision = 1});
    ASSERT_EQ(all.entries.size(), 1U);
    EXPECT_EQ(all.entries[0].latest_us, second.true_us() - kSecond);
    EXPECT_EQ(all.head.now_us, second.true_us());
    EXPECT_TRUE(all.is_enough && all.head.is_now_uncertain == 0);

    const Merged tie = Merge({&wrong, &second}, {.after_revision = 1});
    EXPECT_TRUE(!tie.is_enough && tie.head.is_now_uncertain != 0);
    EXPECT_EQ(tie.entries.at(0).earliest_us, 0U);
  }
}

TEST(TimeKeeperTest, MembersThatMissedRevisionsWaitForOneThatSawThem) {
  TestMember leader, paused;
  paused.progress.is_leader = false;
  for (TestMember* member : {&leader, &paused}) member->Run(5 * kSecond);
  for (int i = 0; i < 3; ++i) {
    leader.Write();
    leader.Run(kSecond);
  }
  paused.mono_us = leader.mono_us;
  paused.keeper.NoteRevision(4);

  EXPECT_FALSE(Merge({&paused, &paused}, {.after_revision = 1}).is_enough);
  const Merged merged = Merge({&paused, &leader}, {.after_revision = 1});
  EXPECT_TRUE(merged.is_enough);
  ASSERT_EQ(merged.entries.size(), 3U);
  EXPECT_EQ(merged.entries[1].revision, 3);
  EXPECT_EQ(merged.entries[1].latest_us, leader.true_us() - (2 * kSecond));
}

TEST(TimeKeeperTest, ALoneClockThatFallsBackIsDoubtedForAMinute) {
  TestMember member;
  member.Run(kSecond);
  member.error_us = -kHour;
  member.Run(kSecond);
  const kw_revision_times doubted = Merge({&member}, {.after_revision = INT64_MAX}).head;
  EXPECT_EQ(doubted.now_us, member.true_us());
  EXPECT_NE(doubted.is_now_uncertain, 0U);
  member.Run(61 * kSecond);
  const kw_revision_times accepted = Merge({&member}, {.after_revision = INT64_MAX}).head;
  EXPECT_EQ(accepted.now_us, member.true_us() - kHour);
  EXPECT_EQ(accepted.is_now_uncertain, 0U);
}

// Returns notes of consecutive revisions, at these offsets from the start of a TestMember.
SavedNotes MakeSavedNotes(const std::vector<int64_t>& offsets_us) {
  SavedNotes saved = {.incarnation = 7};
  for (const int64_t offset_us : offsets_us) {
    const auto time_us = static_cast<uint64_t>(kStartUs + kHour + offset_us);
    saved.notes.push_back({std::ssize(saved.notes) + 1, time_us, time_us});
  }
  return saved;
}

TEST(TimeKeeperTest, AStartAfterARunWithAFastClockBelievesTheClockAtOnce) {
  for (const int64_t first_us : {-10 * kSecond, 2 * kHour}) {
    TestMember member(MakeSavedNotes({first_us, (2 * kHour) + kSecond, (2 * kHour) + (5 * kSecond)}));
    member.progress.revision = 3;
    member.Run(kSecond);
    member.Write();
    EXPECT_EQ(Query({&member}, member.true_us()).revision, 4);
    EXPECT_EQ(Merge({&member}, {.after_revision = INT64_MAX}).head.now_us, member.true_us());
  }
}

TEST(TimeKeeperTest, AStartWithASlowClockKeepsTheNotes) {
  for (const SavedNotes& saved :
       {MakeSavedNotes({-kSecond, kSecond, kHour}), MakeSavedNotes({100 * kHour})}) {
    TestMember member(saved);
    member.progress.revision = saved.notes.back().revision;
    member.Run(kSecond);
    EXPECT_GE(Merge({&member}, {.after_revision = INT64_MAX}).head.now_us, saved.notes.back().latest_us);
    EXPECT_EQ(Query({&member}, saved.notes.back().latest_us).revision, member.progress.revision);
  }
}

TEST(TimeFileTest, KeepsTheNotesOfTheSameStoreUpToATornTail) {
  std::string directory = testing::TempDir() + "times-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  TestMember member;
  {
    const TimeFileWriter writer(directory, &member.keeper, &member.logger);
    for (int i = 0; i < 3; ++i) {
      member.Run(kSecond);
      member.Write();
    }
  }
  ASSERT_EQ(ReadTimeFile(directory).notes.size(), 4U);
  const std::string path = directory + "/revision-times";
  std::filesystem::resize_file(path, std::filesystem::file_size(path) - 1);
  for (const uint64_t incarnation : {7U, 8U}) {
    TestMember restarted(ReadTimeFile(directory), member.mono_us + kHour);
    restarted.progress = {incarnation, 4, true, true, true};
    restarted.Run(kSecond);
    EXPECT_EQ(Query({&restarted}, member.true_us()).revision, incarnation == 7 ? 3 : 0);
  }
  std::filesystem::remove_all(directory);
}

}  // namespace
}  // namespace keyway::times
