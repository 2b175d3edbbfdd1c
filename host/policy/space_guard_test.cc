// SPDX-License-Identifier: Apache-2.0
#include "host/policy/space_guard.h"

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "host/policy/policy_host.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

constexpr size_t kStoreBytes = 1'000'000;
constexpr size_t kValueBytes = 10'000;

// The test's engine reports no size, so the store's size is that of the changes that were applied.
class SpaceGuardTest : public ::testing::Test {
 protected:
  SpaceGuardTest() {
    member_.service.SetHost(std::make_unique<PolicyHost>(Kernel(&member_.service), nullptr));
    member_.Lead();
    member_.state.members.RaiseVersion(kClusterVersionNewest);
  }

  void SetQuota(std::string_view name, std::string_view value = "bytes=500000") {
    ASSERT_TRUE(member_.state.SetRule({KW_RULE_QUOTA, 0, ToSlice(name), ToSlice(value)}).ok());
  }
  void Submit(kw_request* request) {
    member_.service.Submit(request);
    member_.Run();
  }
  void PassTicks(int count) {
    for (int i = 0; i < count; ++i) {
      member_.Pass(100);
      member_.service.Tick();
      member_.Run();
    }
  }
  uint32_t Put(const std::string& key, size_t value_bytes = kValueBytes) {
    const std::string value(value_bytes, 'v');
    AskedPut put(key, value);
    Submit(put.get());
    error_ = put.text;
    return put.outcome.detail;
  }
  void Delete(const std::string& key) {
    AskedPut deletion(key, "");
    deletion.op.kind = KW_OP_DELETE;
    Submit(deletion.get());
    ASSERT_TRUE(deletion.is_ok());
  }
  // Returns the first refusal.
  uint32_t RewriteUntilRefused(const std::string& key, size_t value_bytes = kValueBytes) {
    for (;; PassTicks(1)) {
      if (const uint32_t detail = Put(key, value_bytes); detail != KW_DETAIL_NONE) return detail;
    }
  }
  void RaiseAlarm(uint64_t member_id) {
    Asked<kw_alarm_request> alarm(KW_REQ_ALARM);
    alarm.request.action = KW_ALARM_ACTIVATE;
    alarm.request.alarm = {.member_id = member_id, .kind = KW_ALARM_NO_SPACE};
    Submit(alarm.get());
  }
  [[nodiscard]] bool HasAlarm() const { return member_.state.upkeep.HasAlarm(KW_ALARM_NO_SPACE); }

  ServingMember member_{{1}, 1, CoreConfig{{.quota_bytes = kStoreBytes, .disarms_space_alarm = true}}};
  std::string error_;
};

TEST_F(SpaceGuardTest, RefusesOnlyThePrefixWhoseHistoryFillsTheStore) {
  SetQuota("prefix:/");
  SetQuota("children:/");
  EXPECT_EQ(RewriteUntilRefused("/blue/state"), KW_DETAIL_QUOTA_EXCEEDED);
  EXPECT_NE(error_.find("\"/blue/\""), std::string::npos) << error_;
  EXPECT_EQ(Put("/green/a"), KW_DETAIL_NONE);
  EXPECT_EQ(Put("/blue/heartbeat", 500), KW_DETAIL_NONE);

  EXPECT_EQ(RewriteUntilRefused("/blue/heartbeat", 500), KW_DETAIL_QUOTA_EXCEEDED);
  EXPECT_EQ(Put("/green/a"), KW_DETAIL_NONE);
  Delete("/blue/state");
  EXPECT_FALSE(HasAlarm());
}

TEST_F(SpaceGuardTest, StopsAClientThatFillsTheStoreBetweenTwoTicks) {
  SetQuota("prefix:/blue/");
  for (int i = 0; i < 200; ++i) Put("/blue/state");
  EXPECT_EQ(Put("/green/a"), KW_DETAIL_NONE);
}

TEST_F(SpaceGuardTest, CountsDeletedKeysAcrossChildren) {
  SetQuota("prefix:/blue/");
  SetQuota("children:/blue/");
  uint32_t detail = KW_DETAIL_NONE;
  for (int i = 0; detail == KW_DETAIL_NONE; ++i) {
    const std::string key = "/blue/" + std::to_string(i) + "/job";
    detail = Put(key);
    Delete(key);
    PassTicks(1);
  }
  EXPECT_EQ(detail, KW_DETAIL_QUOTA_EXCEEDED);
  EXPECT_EQ(Put("/green/a"), KW_DETAIL_NONE);
}

TEST_F(SpaceGuardTest, EndsItsOwnAlarmOnlyWhenSpaceIsFreeAndTheOptionIsOn) {
  SetQuota("prefix:/blue/", "bytes=500000 report-only");
  EXPECT_EQ(RewriteUntilRefused("/blue/state"), KW_DETAIL_NO_SPACE);
  PassTicks(50);
  EXPECT_TRUE(HasAlarm());

  member_.self.SetLiveOptions({.quota_bytes = 2 * kStoreBytes});
  PassTicks(50);
  EXPECT_TRUE(HasAlarm());

  member_.self.SetLiveOptions({.quota_bytes = 2 * kStoreBytes, .disarms_space_alarm = true});
  PassTicks(50);
  EXPECT_EQ(Put("/blue/state"), KW_DETAIL_NONE);
}

TEST_F(SpaceGuardTest, KeepsAnAlarmThatAClientHasRaisedOrRepeated) {
  EXPECT_EQ(RewriteUntilRefused("key"), KW_DETAIL_NO_SPACE);
  RaiseAlarm(1);
  RaiseAlarm(7);
  member_.self.SetLiveOptions({.quota_bytes = 2 * kStoreBytes, .disarms_space_alarm = true});
  PassTicks(50);
  EXPECT_EQ(member_.state.upkeep.alarms.size(), 2U);
}

TEST_F(SpaceGuardTest, TheLeaderEndsTheAlarmOfARemovedMember) {
  ASSERT_TRUE(member_.state.ApplyAlarm(KW_ALARM_ACTIVATE, {KW_ALARM_NO_SPACE, 7}, true));
  PassTicks(50);
  EXPECT_FALSE(HasAlarm());
}

TEST_F(SpaceGuardTest, HistoryIsListedByChildInPages) {
  constexpr size_t kSmallBytes = 100;
  for (int i = 0; i < 600; ++i) {
    for (int version = 0; version < 2; ++version)
      member_.Put("/a/" + std::to_string(i), std::string(kSmallBytes, 'v'));
  }
  member_.Put("/b/unchanged");
  for (const size_t bytes : {kValueBytes, 3 * kValueBytes}) member_.Put("/c", std::string(bytes, 'v'));
  Delete("/c");

  std::map<std::string, kw_key_entry> entries;
  std::string start;
  do {
    Asked<kw_browse_request> list(KW_REQ_LIST_KEYS);
    list.request.req.flags = KW_REQ_HISTORY;
    list.request.prefix = ToSlice("/");
    list.request.start = ToSlice(start);
    list.request.limit = 1;
    Submit(list.get());
    ASSERT_TRUE(list.is_ok());
    ASSERT_EQ(list.reply->listing->entry_count, 1U);
    entries[std::string(ToView(list.reply->listing->entries[0].key))] = list.reply->listing->entries[0];
    start = ToView(list.reply->listing->next);
  } while (!start.empty());

  EXPECT_EQ(entries.size(), 2U);
  EXPECT_EQ(entries["/a/"].count, 600);
  EXPECT_NEAR(static_cast<double>(entries["/a/"].bytes), 600.0 * (kSmallBytes + 20), 600.0 * 10);
  EXPECT_EQ(entries["/c"].count, 3);
  EXPECT_NEAR(static_cast<double>(entries["/c"].bytes), 4.0 * kValueBytes, 100);
}

}  // namespace
}  // namespace keyway::core
