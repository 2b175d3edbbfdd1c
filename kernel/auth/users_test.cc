// SPDX-License-Identifier: Apache-2.0
//
// Source of the rules: etcd 3.7, server/auth/store_test.go and store.go.
#include "kernel/auth/users.h"

#include <gtest/gtest.h>

#include "kernel/auth/coding.h"

namespace keyway::auth {
namespace {

Change OfUser(ChangeKind kind, std::string user, std::string role = "") {
  Change change;
  change.kind = kind;
  change.user = std::move(user);
  change.role = std::move(role);
  return change;
}
Change OfRole(ChangeKind kind, std::string role) { return OfUser(kind, "", std::move(role)); }
Change OfPermission(ChangeKind kind, std::string role, uint32_t of, std::string key, std::string end) {
  Change change = OfRole(kind, std::move(role));
  change.has_permission = true;
  change.permission = {of, std::move(key), std::move(end)};
  return change;
}

class UsersTest : public ::testing::Test {
 protected:
  uint32_t Do(const Change& change) { return users_.Apply(change).detail; }
  void HaveRoot() {
    ASSERT_EQ(Do(OfUser(ChangeKind::kAddUser, "root")), 0u);
    ASSERT_EQ(Do(OfUser(ChangeKind::kGrantRole, "root", "root")), 0u);
  }
  std::vector<std::string> RangesOf(std::string_view role) const {
    std::vector<std::string> ranges;
    for (const Permission& permission : users_.FindRole(role)->permissions) {
      ranges.push_back(std::to_string(permission.kind) + permission.key + "-" + permission.end);
    }
    return ranges;
  }

  Users users_;
};

TEST_F(UsersTest, IsEnabledOnlyWithARootThatHasItsRole) {
  EXPECT_EQ(users_.revision(), 1u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kEnable, "")), uint32_t{KW_DETAIL_ROOT_USER_NOT_EXIST});
  EXPECT_EQ(Do(OfUser(ChangeKind::kAddUser, "root")), 0u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kEnable, "")), uint32_t{KW_DETAIL_ROOT_ROLE_NOT_EXIST});
  EXPECT_EQ(Do(OfUser(ChangeKind::kGrantRole, "root", "root")), 0u);  // Nobody has to add that role.
  EXPECT_EQ(users_.revision(), 3u);

  EXPECT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);

  EXPECT_TRUE(users_.is_enabled());
  EXPECT_EQ(users_.revision(), 3u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kDisable, "")), 0u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kDisable, "")), 0u);
  EXPECT_FALSE(users_.is_enabled());
  EXPECT_EQ(users_.revision(), 4u);
}

TEST_F(UsersTest, NothingTakesRootAwayWhileItIsEnabled) {
  HaveRoot();
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "root")), 0u);
  ASSERT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);
  const Change changes[] = {OfUser(ChangeKind::kDeleteUser, "root"),
                            OfUser(ChangeKind::kRevokeRole, "root", "root"),
                            OfRole(ChangeKind::kDeleteRole, "root")};

  for (const Change& change : changes) EXPECT_EQ(Do(change), uint32_t{KW_DETAIL_INVALID_AUTH_MANAGEMENT});

  ASSERT_EQ(Do(OfUser(ChangeKind::kDisable, "")), 0u);
  EXPECT_EQ(Do(changes[1]), 0u);
  EXPECT_EQ(Do(changes[2]), 0u);
  EXPECT_EQ(Do(changes[0]), 0u);
}

TEST_F(UsersTest, SaysWhatIsWrongWithAChangeOfAUser) {
  HaveRoot();
  EXPECT_EQ(Do(OfUser(ChangeKind::kAddUser, "")), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Do(OfUser(ChangeKind::kAddUser, "root")), uint32_t{KW_DETAIL_USER_EXISTS});
  for (ChangeKind kind : {ChangeKind::kDeleteUser, ChangeKind::kChangePassword, ChangeKind::kGrantRole,
                          ChangeKind::kRevokeRole}) {
    EXPECT_EQ(Do(OfUser(kind, "nobody", "root")), uint32_t{KW_DETAIL_USER_NOT_FOUND});
  }
  EXPECT_EQ(Do(OfUser(ChangeKind::kGrantRole, "root", "none")), uint32_t{KW_DETAIL_ROLE_NOT_FOUND});
  EXPECT_EQ(Do(OfUser(ChangeKind::kRevokeRole, "root", "none")), uint32_t{KW_DETAIL_ROLE_NOT_GRANTED});
  EXPECT_EQ(users_.revision(), 3u);
}

TEST_F(UsersTest, SaysWhatIsWrongWithAChangeOfARole) {
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  EXPECT_EQ(Do(OfRole(ChangeKind::kAddRole, "")), uint32_t{KW_DETAIL_ROLE_EMPTY});
  EXPECT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), uint32_t{KW_DETAIL_ROLE_EXISTS});
  EXPECT_EQ(Do(OfRole(ChangeKind::kDeleteRole, "none")), uint32_t{KW_DETAIL_ROLE_NOT_FOUND});
  EXPECT_EQ(Do(OfRole(ChangeKind::kGrantPermission, "r")), uint32_t{KW_DETAIL_PERMISSION_NOT_GIVEN});
  const ChangeKind grant = ChangeKind::kGrantPermission, revoke = ChangeKind::kRevokePermission;
  EXPECT_EQ(Do(OfPermission(grant, "none", 0, "a", "")), uint32_t{KW_DETAIL_ROLE_NOT_FOUND});
  EXPECT_EQ(Do(OfPermission(revoke, "none", 0, "a", "")), uint32_t{KW_DETAIL_ROLE_NOT_FOUND});
  EXPECT_EQ(Do(OfPermission(revoke, "r", 0, "a", "")), uint32_t{KW_DETAIL_PERMISSION_NOT_GRANTED});
  for (const char* key : {"", "b"}) {  // Without a key in it, and that before the role is looked for.
    EXPECT_EQ(Do(OfPermission(grant, "none", 0, key, "a")), uint32_t{KW_DETAIL_INVALID_AUTH_MANAGEMENT});
  }
  EXPECT_EQ(users_.revision(), 2u);
}

TEST_F(UsersTest, RolesOfAUserAndRangesOfARoleAreInOrder) {
  ASSERT_EQ(Do(OfUser(ChangeKind::kAddUser, "u")), 0u);
  for (const char* role : {"b", "c", "a"}) {
    ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, role)), 0u);
    ASSERT_EQ(Do(OfUser(ChangeKind::kGrantRole, "u", role)), 0u);
  }
  const uint64_t revision = users_.revision();
  EXPECT_EQ(Do(OfUser(ChangeKind::kGrantRole, "u", "a")), 0u);
  EXPECT_EQ(users_.revision(), revision);
  EXPECT_EQ(users_.FindUser("u")->roles, (std::vector<std::string>{"a", "b", "c"}));

  const ChangeKind grant = ChangeKind::kGrantPermission;
  ASSERT_EQ(Do(OfPermission(grant, "a", KW_PERMISSION_READ_WRITE, "k", "m")), 0u);
  ASSERT_EQ(Do(OfPermission(grant, "a", KW_PERMISSION_READ_WRITE, "k", "n")), 0u);
  ASSERT_EQ(Do(OfPermission(grant, "a", KW_PERMISSION_WRITE, "b", "")), 0u);
  ASSERT_EQ(Do(OfPermission(grant, "a", KW_PERMISSION_READ, "k", "n")), 0u);

  EXPECT_EQ(RangesOf("a"), (std::vector<std::string>{"1b-", "2k-m", "0k-n"}));
  ASSERT_EQ(Do(OfPermission(ChangeKind::kRevokePermission, "a", 0, "k", "m")), 0u);
  EXPECT_EQ(RangesOf("a"), (std::vector<std::string>{"1b-", "0k-n"}));
}

TEST_F(UsersTest, ADeletedRoleIsNobodysAnyMore) {
  for (const char* user : {"u", "v"}) ASSERT_EQ(Do(OfUser(ChangeKind::kAddUser, user)), 0u);
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  ASSERT_EQ(Do(OfUser(ChangeKind::kGrantRole, "u", "r")), 0u);
  ASSERT_EQ(Do(OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_READ, "a", "")), 0u);
  EXPECT_TRUE(users_.FindUser("u")->HasRole("r"));

  ASSERT_EQ(Do(OfRole(ChangeKind::kDeleteRole, "r")), 0u);
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  ASSERT_EQ(Do(OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_READ, "a", "")), 0u);

  EXPECT_TRUE(users_.FindUser("u")->roles.empty());
  EXPECT_TRUE(users_.FindUser("v")->roles.empty());
}

// Ten thousand of them are ten milliseconds.
TEST_F(UsersTest, ARoleOfManyIsDeletedInSlices) {
  constexpr size_t kUsers = 100;
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  for (size_t i = 0; i < kUsers; ++i) {
    ASSERT_EQ(Do(OfUser(ChangeKind::kAddUser, "u" + std::to_string(i))), 0u);
    ASSERT_EQ(Do(OfUser(ChangeKind::kGrantRole, "u" + std::to_string(i), "r")), 0u);
  }
  users_.TakeItems();

  ASSERT_TRUE(users_.Begin(OfRole(ChangeKind::kDeleteRole, "r")).ok());
  EXPECT_EQ(users_.FindRole("r"), nullptr);
  EXPECT_EQ(users_.TakeItems().size(), 2u);  // The role and the settings.
  size_t steps = 1;
  for (; users_.Step(10); ++steps) ASSERT_LE(users_.TakeItems().size(), 10u);

  EXPECT_EQ(steps, kUsers / 10);
  for (const auto& [name, user] : users_.users()) EXPECT_TRUE(user.roles.empty());
}

TEST_F(UsersTest, TheKeyOfTokensIsTheFirstThatIsOffered) {
  Change change = OfUser(ChangeKind::kAddUser, "u");
  change.token_key = "first";
  ASSERT_EQ(Do(change), 0u);
  change.user = "v";
  change.token_key = "second";
  ASSERT_EQ(Do(change), 0u);

  EXPECT_EQ(users_.token_key(), "first");
}

// Who had read the key from a data directory could sign tokens of root for good.
TEST_F(UsersTest, DisablingUsersTakesANewKeyOfTokens) {
  Change change = OfUser(ChangeKind::kGiveTokenKey, "");
  change.token_key = "read by somebody";
  ASSERT_EQ(Do(change), 0u);
  HaveRoot();
  ASSERT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);
  change.kind = ChangeKind::kDisableAndRekey;
  change.token_key = "new";

  ASSERT_EQ(Do(change), 0u);

  EXPECT_FALSE(users_.is_enabled());
  EXPECT_EQ(users_.token_key(), "new");
  Users restored;
  for (const Users::Item& item : users_.AllItems()) ASSERT_TRUE(restored.Restore(item.id, item.after));
  EXPECT_EQ(restored.token_key(), "new");
}

// A log may be older than the new key. Members that do not know the kind refuse it, instead of going on with the old key.
TEST_F(UsersTest, DisablingUsersAsOlderBuildsDidLeavesTheKeyOfTokens) {
  Change change = OfUser(ChangeKind::kAddUser, "u");
  change.token_key = "first";
  ASSERT_EQ(Do(change), 0u);
  HaveRoot();
  ASSERT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);

  ASSERT_EQ(Do(OfUser(ChangeKind::kDisable, "")), 0u);

  EXPECT_FALSE(users_.is_enabled());
  EXPECT_EQ(users_.token_key(), "first");
}

TEST_F(UsersTest, APasswordIsOfThoseWhoMayHaveOne) {
  Change change = OfUser(ChangeKind::kAddUser, "u");
  change.secret = "s";
  change.no_password = true;
  ASSERT_EQ(Do(change), 0u);
  change.kind = ChangeKind::kChangePassword;
  ASSERT_EQ(Do(change), 0u);
  EXPECT_EQ(users_.FindUser("u")->secret, "");
  EXPECT_EQ(users_.FindUser("u")->since, 3u);
}

// By what is told of each change, and as a whole: a restart, and a member that gets a snapshot.
TEST_F(UsersTest, ItemsHoldAllThatThereIs) {
  HaveRoot();
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "s")), 0u);
  ASSERT_EQ(Do(OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_READ, "a", "b")), 0u);
  ASSERT_EQ(Do(OfUser(ChangeKind::kGrantRole, "root", "s")), 0u);
  ASSERT_EQ(Do(OfUser(ChangeKind::kEnable, "")), 0u);
  ASSERT_EQ(Do(OfRole(ChangeKind::kDeleteRole, "s")), 0u);
  std::map<uint64_t, std::string> stored;
  for (const Users::Item& item : users_.TakeItems()) {
    EXPECT_EQ(stored[item.id], item.before);
    stored[item.id] = item.after;
  }
  std::erase_if(stored, [](const auto& item) { return item.second.empty(); });

  Users restored;
  for (const auto& [id, value] : stored) ASSERT_TRUE(restored.Restore(id, value)) << id;

  std::map<uint64_t, std::string> all;
  for (const Users::Item& item : restored.AllItems()) all[item.id] = item.after;
  EXPECT_EQ(all, stored);
  EXPECT_TRUE(restored.is_enabled());
  EXPECT_EQ(restored.revision(), users_.revision());
  EXPECT_TRUE(restored.FindUser("root")->HasRole("root"));
  EXPECT_EQ(restored.FindRole("r")->permissions[0].end, "b");
  for (const auto& [id, value] : stored) {
    EXPECT_FALSE(Users().Restore(id, std::string_view(value).substr(0, value.size() - 1))) << id;
  }
}

TEST_F(UsersTest, LostSettingsAreMadeAnewWithoutGivingAnIdTwice) {
  HaveRoot();
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  Users left;
  for (const Users::Item& item : users_.AllItems()) {
    if (item.id == 0) continue;
    ASSERT_TRUE(left.Restore(item.id, item.after));
  }

  EXPECT_TRUE(left.MendSettings("key"));

  EXPECT_TRUE(left.is_enabled());
  EXPECT_EQ(left.token_key(), "key");
  left.TakeItems();
  ASSERT_TRUE(left.Apply(OfUser(ChangeKind::kAddUser, "u")).ok());
  EXPECT_GT(left.FindUser("u")->id, users_.FindRole("r")->id);
  EXPECT_FALSE(left.MendSettings("other"));
  EXPECT_FALSE(Users().MendSettings("key"));
}

TEST_F(UsersTest, ARoleGrowsOnlyAsFarAsEachChangeOfItCanBeStored) {
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  const auto grant = [&](char first) {
    const std::string key(80 << 10, first);
    return Do(OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_READ, key, ""));
  };
  for (char first : {'a', 'b', 'c'}) ASSERT_EQ(grant(first), 0u);

  EXPECT_EQ(grant('d'), uint32_t{KW_DETAIL_REQUEST_TOO_LARGE});
  EXPECT_EQ(RangesOf("r").size(), 3u);
}

TEST_F(UsersTest, AChangeOfALargeRoleCostsAWholeTurn) {
  ASSERT_EQ(Do(OfRole(ChangeKind::kAddRole, "r")), 0u);
  users_.TakeItems();
  EXPECT_LE(users_.work().Take(), 1u);

  ASSERT_EQ(Do(OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_READ,
                            std::string(255 << 10, 'k'), "")),
            0u);
  users_.TakeItems();

  EXPECT_GE(users_.work().Take(), 2000u);
  EXPECT_EQ(users_.work().Take(), 0u);
}

TEST_F(UsersTest, NamesAreNotEndless) {
  const std::string longest(1024, 'u'), longer = longest + "u";
  EXPECT_EQ(Do(OfRole(ChangeKind::kAddRole, longest)), 0u);
  EXPECT_EQ(Do(OfRole(ChangeKind::kAddRole, longer)), uint32_t{KW_DETAIL_REQUEST_TOO_LARGE});
  EXPECT_EQ(Do(OfUser(ChangeKind::kAddUser, longest)), 0u);
  EXPECT_EQ(Do(OfUser(ChangeKind::kAddUser, longer)), uint32_t{KW_DETAIL_REQUEST_TOO_LARGE});
}

TEST(UsersCoding, AChangeIsReadAsItWasWritten) {
  Change change = OfPermission(ChangeKind::kGrantPermission, "r", KW_PERMISSION_WRITE, "a", "b");
  change.user = "u";
  change.secret = "s";
  change.token_key = "t";
  change.no_password = true;
  const std::string bytes = Encode(change);

  Change read;
  ASSERT_TRUE(Decode(bytes, &read));

  EXPECT_EQ(Encode(read), bytes);
  EXPECT_EQ(read.permission.end, "b");
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(Decode(std::string_view(bytes).substr(0, size), &read)) << size;
  }
}

}  // namespace
}  // namespace keyway::auth
