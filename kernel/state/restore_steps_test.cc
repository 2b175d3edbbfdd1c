// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/restore_steps.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "kernel/state/history.h"
#include "keyway/features.h"
#include "keyway/migration.h"
#include "keyway/restore.h"

namespace keyway::core {
namespace {

constexpr restore::Sender kTestSender = {.history = 5, .run = 1};

class RestoreStepsTest : public testing::Test {
 protected:
  RestoreStepsTest() {
    EXPECT_TRUE(state.members.Bootstrap({{"a", {"http://a:1"}}}, "token").ok());
    state.members.RaiseVersion(kClusterVersionNewest);
    EXPECT_TRUE(
        state.SetRule(MakeHistoryRule(EncodeHistory({{.id = kTestSender.history, .derived_id = 4}}))).ok());
  }

  template <typename Body>
  std::string Apply(uint64_t action, const Body& body) {
    return ApplyRestoreStep({.action = action, .body = restore::Encode(body)}, &state);
  }
  void Start() {
    ASSERT_EQ(Apply(KW_RESTORE_FREEZE, restore::Freeze{kTestSender}), "");
    ASSERT_EQ(Apply(KW_RESTORE_START, restore::Start{kTestSender, 1, 100}), "");
  }
  void SetRule(uint32_t kind, std::string_view name, std::string_view value) {
    ASSERT_TRUE(state.SetRule({.kind = kind, .name = ToSlice(name), .value = ToSlice(value)}).ok());
  }

  State state{mvcc::Options()};
};

TEST_F(RestoreStepsTest, ARefusedStepChangesNothing) {
  EXPECT_NE(Apply(KW_RESTORE_FREEZE, restore::Freeze{{.history = 6, .run = 1}}), "");
  EXPECT_NE(Apply(KW_RESTORE_START, restore::Start{kTestSender, 1, 100}), "");
  Start();
  const uint64_t digest = state.digest();
  const restore::Key good = {.key = "good", .create_revision = 2, .version = 1, .lease = 7, .lease_ttl_s = 5};
  for (const restore::Key& bad :
       std::vector<restore::Key>{{.create_revision = 2, .version = 1},
                                 {.key = "k", .create_revision = 101, .version = 1},
                                 {.key = "k", .create_revision = -1, .version = 1},
                                 {.key = "k", .create_revision = 2},
                                 {.key = "k", .create_revision = 2, .version = 1, .lease_ttl_s = -1}}) {
    EXPECT_NE(Apply(KW_RESTORE_WRITE, restore::Write{kTestSender, {good, bad}}), "");
  }
  EXPECT_NE(Apply(KW_RESTORE_FREEZE, restore::Freeze{{.history = 5, .run = 2}}), "");
  EXPECT_NE(Apply(KW_RESTORE_FINISH, restore::Finish{kTestSender, 0, 0, {.is_auth_enabled = true}}), "");
  EXPECT_NE(Apply(KW_RESTORE_FINISH, restore::Finish{kTestSender, 0, 0, {.users = {{}}}}), "");
  EXPECT_NE(
      Apply(KW_RESTORE_FINISH, restore::Finish{kTestSender, 0, 0, {.rules = {{KW_RULE_SETTING, "", "v"}}}}),
      "");
  const std::string whole = restore::Encode(restore::Write{kTestSender, {good}});
  for (size_t size = 0; size < whole.size(); ++size)
    EXPECT_NE(ApplyRestoreStep({.action = KW_RESTORE_WRITE, .body = whole.substr(0, size)}, &state), "");
  EXPECT_EQ(state.digest(), digest);
  EXPECT_EQ(state.mvcc->revision(), 100);
}

TEST_F(RestoreStepsTest, AFinishKeepsClosedPrefixesAndTheStateOfAMigration) {
  SetRule(KW_RULE_CLOSED_PREFIX, "/moved/", "closed revision=1");
  SetRule(KW_RULE_SETTING, "later", "1");
  SetRule(KW_RULE_RESTORE, NameWaitingRule("a"), "");
  const std::string migration_role = std::string(migration::kRolePrefix) + "retired";
  ASSERT_TRUE(state.ApplyAuthChange({.kind = auth::ChangeKind::kAddRole, .role = migration_role}).ok());
  Start();
  const restore::Target target = {
      .rules = {{KW_RULE_SETTING, "earlier", "1"},
                {KW_RULE_HISTORY, std::string(kHistoryRuleName), "of the backup"},
                {KW_RULE_RESTORE, std::string(restore::kProgressRule), "of the backup"}}};
  ASSERT_EQ(Apply(KW_RESTORE_FINISH, restore::Finish{kTestSender, 0, 9, target}), "");
  EXPECT_EQ(state.rules.OfKind(KW_RULE_SETTING), (Rules::ValuesByName{{"earlier", "1"}}));
  EXPECT_EQ(state.rules.OfKind(KW_RULE_RESTORE),
            (Rules::ValuesByName{{std::string(restore::kLockDelayRule), "101"}}));
  EXPECT_TRUE(state.closed_prefixes.HasRule("/moved/"));
  EXPECT_NE(state.users.FindRole(migration_role), nullptr);
  EXPECT_FALSE(state.closure.is_closed());
  EXPECT_EQ(state.mvcc->compact_revision(), 101);
  EXPECT_EQ(ReadHistory(state, 0).back(), (Fork{.id = restore::MakeHistoryId(kTestSender),
                                                .derived_id = 4,
                                                .kind = ForkKind::kOnlineRestore,
                                                .fork_revision = 1,
                                                .start_revision = 101,
                                                .restored_id = 9}));
}

// These bytes are in the logs and stores of cluster version 9.
TEST_F(RestoreStepsTest, ReadsTheStoredFormatsOfVersion9) {
  using std::string_view_literals::operator""sv;
  const auto apply = [this](uint64_t action, std::string_view body) {
    return ApplyRestoreStep({action, body}, &state);
  };
  ASSERT_EQ(apply(KW_RESTORE_FREEZE, "\5\1\0\1b\1r"sv), "");
  ASSERT_EQ(apply(KW_RESTORE_START, "\5\1\1\x64\1u"sv), "");
  EXPECT_EQ(state.rules.OfKind(KW_RULE_RESTORE).at("restore"), "\1\1\x64\1b\1r\1u"sv);
  ASSERT_EQ(apply(KW_RESTORE_WRITE, "\5\1\1\1k\1v\2\3\7\x1e"sv), "");
  const auto item = state.mvcc->index().Find("k");
  ASSERT_TRUE(item.has_value());
  EXPECT_EQ(std::tuple(item->create_revision(), item->version(), item->lease()), std::tuple(2, 3, 7));
  EXPECT_EQ(state.LeaseValue(7), "\x1e\0\1"sv);
  ASSERT_EQ(apply(KW_RESTORE_FINISH, "\5\1\1\0\0\1\1u\1s\0\1\1r\1\1r\1\2\1k\1l\1\1\1n\1v"sv), "");
  EXPECT_TRUE(state.users.FindUser("u")->HasRole("r"));
  EXPECT_EQ(state.users.FindRole("r")->permissions,
            (std::vector<auth::Permission>{{KW_PERMISSION_READ_WRITE, "k", "l"}}));
  EXPECT_EQ(state.rules.OfKind(KW_RULE_SETTING).at("n"), "v");

  State reopened{mvcc::Options()};
  ASSERT_TRUE(reopened.Restore(kTableLeases, "\0\0\0\0\0\0\0\7"sv, "\x1e\0\1"sv, nullptr, nullptr));
  ASSERT_TRUE(reopened.Restore(kTableLeases, "\0\0\0\0\0\0\0\6"sv, "\x1e\5"sv, nullptr, nullptr));
  EXPECT_TRUE(reopened.leases->IsEnded(7));
  EXPECT_FALSE(reopened.leases->IsEnded(6));
}

}  // namespace
}  // namespace keyway::core
