// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/alarms.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

struct AskedAlarm : Asked<kw_alarm_request> {
  explicit AskedAlarm(uint64_t action, kw_alarm alarm = {}) : Asked(KW_REQ_ALARM) {
    request.action = action;
    request.alarm = alarm;
  }
};

struct FullMember : ServingMember {
  static constexpr size_t kQuotaBytes = 10'000;
  explicit FullMember(std::vector<raft::NodeId> voters = {1})
      : ServingMember(std::move(voters), 1, CoreConfig{{.quota_bytes = kQuotaBytes}}) {}
  void Fill() { Put("large", std::string(kQuotaBytes, 'v')); }
  // The engine has it, and says that it takes nothing.
  void MakeRoom() { state.changes = {}; }
  void Ask(kw_request* request) {
    service.Submit(request);
    Run();
  }
};

constexpr kw_alarm kOwn = {.member_id = 1, .kind = KW_ALARM_NO_SPACE};

// Go's text of the message, which leaves out what is 0.
TEST(AlarmText, IsThatOfEtcd) {
  EXPECT_EQ(AlarmText({KW_ALARM_NO_SPACE, 7}), "memberID:7 alarm:NOSPACE");
  EXPECT_EQ(AlarmText({KW_ALARM_CORRUPT, 0}), "alarm:CORRUPT");
  EXPECT_EQ(AlarmText({3, 7}), "memberID:7 alarm:3");
}

TEST(SpaceAlarm, IsNotRaisedByAMemberThatMayLackTheClustersQuota) {
  FullMember member;
  member.Lead();
  member.Fill();
  ASSERT_TRUE(member.service.admission.IsOverQuota());
  for (bool* const is_behind : {&member.state.is_partial, &member.self.awaits_data, &member.state.is_staging}) {
    *is_behind = true;
    EXPECT_FALSE(member.service.admission.IsOverQuota());
    *is_behind = false;
  }
}

TEST(SpaceAlarm, IsNotRaisedByAMemberThatDoesNotVote) {
  FullMember member({2});
  member.Fill();
  EXPECT_FALSE(member.service.admission.IsOverQuota());
}

TEST(SpaceAlarm, IsOnWhenTheFirstPutIsRefusedAndStaysUntilItIsDisarmed) {
  FullMember member;
  member.Lead();
  member.Fill();
  AskedPut first("k"), second("k"), third("k");
  AskedAlarm get(KW_ALARM_GET), disarm(KW_ALARM_DEACTIVATE, kOwn);

  member.Ask(first.get());
  EXPECT_EQ(first.outcome, Failure(KW_DETAIL_NO_SPACE));
  EXPECT_TRUE(member.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE));
  member.MakeRoom();
  member.Ask(second.get());
  EXPECT_EQ(second.outcome, Failure(KW_DETAIL_NO_SPACE));
  member.Ask(get.get());
  ASSERT_EQ(get.reply->alarm_count, 1u);
  EXPECT_EQ(get.reply->alarms[0].member_id, 1u);
  member.Ask(disarm.get());
  member.Ask(third.get());

  EXPECT_EQ(disarm.reply->alarm_count, 1u);
  EXPECT_TRUE(third.is_ok());
}

TEST(SpaceAlarm, ThoseThatHaveWaitedForItAreRefusedInSlices) {
  FullMember member;
  member.Lead();
  member.Fill();
  std::deque<AskedPut> puts;
  const auto refused = [&puts] {
    return static_cast<size_t>(std::ranges::count(puts, Failure(KW_DETAIL_NO_SPACE), &AskedPut::outcome));
  };
  member.service.BeginTurn(SIZE_MAX);
  for (int i = 0; i < 3000; ++i) member.service.Submit(puts.emplace_back("k").get());

  for (int turn = 0; turn < 10 && refused() == 0; ++turn) member.Turn();

  EXPECT_EQ(refused(), member.self.config.steps.requests_per_turn());
  while (member.service.is_due()) member.Turn();
  EXPECT_EQ(refused(), puts.size());
}

// Others write to it through the log, and it may have less room than they.
TEST(SpaceAlarm, IsRaisedWithoutARequestAndNotAgainAfterItWasDisarmed) {
  FullMember member;
  member.Lead();
  member.Fill();
  const auto tick = [&] {
    member.Pass(2000);
    member.service.Tick();
    member.Run();
  };
  AskedAlarm disarm(KW_ALARM_DEACTIVATE, kOwn);

  tick();
  EXPECT_TRUE(member.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE));
  tick();
  member.Ask(disarm.get());
  tick();

  EXPECT_TRUE(disarm.is_ok());
  EXPECT_FALSE(member.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE));
}

TEST(SpaceAlarm, IsNotRaisedByAnAnonymousPutAfterRootHasDisarmedIt) {
  FullMember member;
  member.Lead();
  member.Fill();
  for (const auth::ChangeKind kind :
       {auth::ChangeKind::kAddUser, auth::ChangeKind::kGrantRole, auth::ChangeKind::kEnable}) {
    ASSERT_TRUE(member.state.ApplyAuthChange({.kind = kind, .user = "root", .role = "root"}).ok());
  }
  AskedPut of_root("k"), of_nobody("k");
  AskedAlarm disarm(KW_ALARM_DEACTIVATE, kOwn);
  of_root.get()->caller = disarm.get()->caller = {.kind = KW_CALLER_USER, .name = ToSlice("root")};

  member.Ask(of_root.get());
  EXPECT_EQ(of_root.outcome, Failure(KW_DETAIL_NO_SPACE));
  member.Ask(disarm.get());
  ASSERT_TRUE(disarm.is_ok());
  member.Ask(of_nobody.get());

  EXPECT_EQ(of_nobody.outcome, Failure(KW_DETAIL_USER_EMPTY));
  EXPECT_FALSE(member.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE));
}

// An operator must be able to give somebody the permission to delete keys.
TEST(SpaceAlarm, DoesNotRefuseUsersAndRoles) {
  FullMember member;
  member.Lead();
  member.Fill();
  AskedPut put("k");
  member.Ask(put.get());
  ASSERT_TRUE(member.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE));
  const kw_permission permission = {.kind = KW_PERMISSION_WRITE, .key = ToSlice("large")};

  for (const uint16_t kind : {KW_REQ_ROLE_ADD, KW_REQ_ROLE_GRANT_PERMISSION}) {
    Asked<kw_role_request> role(kind);
    role.request.name = ToSlice("cleaner");
    role.request.permission = &permission;
    member.Ask(role.get());
    EXPECT_TRUE(role.is_ok()) << kind;
  }
  for (const uint16_t kind : {KW_REQ_USER_ADD, KW_REQ_USER_GRANT_ROLE}) {
    Asked<kw_user_request> user(kind);
    user.request.name = user.request.role = ToSlice("cleaner");
    member.Ask(user.get());
    EXPECT_TRUE(user.is_ok()) << kind;
  }
}

TEST(SpaceAlarm, WaitsForALeaderToRefuse) {
  FullMember member({1, 2});
  member.Fill();
  AskedPut put("k");

  member.Ask(put.get());
  EXPECT_EQ(put.answers, 0);
  member.Follow(5);
  member.service.Tick();
  member.service.proposals.Flush();

  bool is_raised = false;
  for (const SentFrames::Frame& frame : member.sent.Take()) {
    if (frame.header().kind != FrameKind::kPropose) continue;
    Arena arena;
    Proposal proposal;
    ProposalReader reader(frame.body().substr(9));  // Behind the term and the kind of proposals.
    while (reader.Next(&arena, &proposal)) is_raised |= proposal.kind == ProposalKind::kAlarm;
  }
  EXPECT_TRUE(is_raised);
  EXPECT_EQ(put.answers, 0);
  member.service.EndAll();
}

TEST(Alarms, AreAnsweredAsEtcdDoes) {
  ServingMember member;
  member.Lead();
  const auto count = [&](uint64_t action, kw_alarm alarm) {
    AskedAlarm asked(action, alarm);
    member.service.Submit(asked.get());
    member.Run();
    EXPECT_TRUE(asked.is_ok());
    return asked.reply->alarm_count;
  };
  const kw_alarm corrupt = {.member_id = 5, .kind = KW_ALARM_CORRUPT};

  EXPECT_EQ(count(KW_ALARM_ACTIVATE, {.member_id = 5}), 0u);
  EXPECT_EQ(count(KW_ALARM_ACTIVATE, corrupt), 1u);
  EXPECT_EQ(count(KW_ALARM_ACTIVATE, corrupt), 1u);
  EXPECT_EQ(count(KW_ALARM_GET, {}), 1u);
  EXPECT_EQ(count(KW_ALARM_GET, {.kind = KW_ALARM_NO_SPACE}), 0u);
  AskedPut put("k");
  member.service.Submit(put.get());
  member.Run();
  EXPECT_EQ(put.outcome, Failure(KW_DETAIL_CORRUPT));
  EXPECT_EQ(count(KW_ALARM_DEACTIVATE, corrupt), 1u);
  EXPECT_EQ(count(KW_ALARM_DEACTIVATE, corrupt), 0u);
}

}  // namespace
}  // namespace keyway::core
