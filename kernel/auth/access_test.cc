// SPDX-License-Identifier: Apache-2.0
#include "kernel/auth/access.h"

#include <gtest/gtest.h>

#include <random>
#include <set>

#include "kernel/base/bytes.h"

namespace keyway::auth {
namespace {

constexpr std::string_view kOnward("\0", 1);

// Holds one lease, 7.
class Lease7 final : public mvcc::LeaseKeys, public mvcc::AttachedKeys {
 public:
  Lease7() { Bind(this); }

  std::set<std::string, std::less<>> keys;
  mutable size_t looks = 0;

  bool Exists(int64_t lease) const override { return lease == 7; }
  void Attach(int64_t, std::string_view key) override { keys.emplace(key); }
  void Detach(int64_t, std::string_view) override {}
  void KeysFrom(int64_t, std::string_view from, size_t max, std::vector<std::string>* out) const override {
    ++looks;
    for (auto at = keys.lower_bound(from); at != keys.end() && max > 0; ++at, --max) out->push_back(*at);
  }
  size_t attached_count() const override { return keys.size(); }
  void Forget(int64_t) override {}
};

class AccessTest : public ::testing::Test {
 protected:
  AccessTest() {
    Apply({.kind = ChangeKind::kAddUser, .user = "alice"});
    Apply({.kind = ChangeKind::kAddRole, .role = "r"});
    Apply({.kind = ChangeKind::kGrantRole, .user = "alice", .role = "r"});
  }
  void Apply(const Change& change) { ASSERT_TRUE(users_.Apply(change).ok()); }
  void Grant(uint32_t kind, std::string_view key, std::string_view end, std::string role = "r") {
    Change change{.kind = ChangeKind::kGrantPermission, .role = std::move(role), .has_permission = true};
    change.permission = {kind, std::string(key), std::string(end)};
    Apply(change);
  }
  // The role "k1000" may write that key, and so on.
  void GrantRoles(int count) {
    for (int i = 0; i < count; ++i) {
      const std::string name = "k" + std::to_string(1000 + i);
      Apply({.kind = ChangeKind::kAddRole, .role = name});
      Apply({.kind = ChangeKind::kGrantRole, .user = "alice", .role = name});
      Grant(KW_PERMISSION_WRITE, name, "", name);
    }
  }
  uint32_t Ask(const kw_caller& caller, const Touch& touch) const {
    return Access(users_, leases_, caller)(touch).detail;
  }

  Users users_;
  Lease7 leases_;
  const kw_caller alice_{.kind = KW_CALLER_USER, .name = ToSlice("alice")};
  const kw_caller stranger_{.kind = KW_CALLER_USER, .name = ToSlice("eve")};
  const kw_caller nobody_{.kind = KW_CALLER_ANONYMOUS};
  const kw_caller itself_{.kind = KW_CALLER_INTERNAL};
};

TEST_F(AccessTest, SaysWhyNot) {
  const Touch admin{.right = Right::kRoot}, read{.right = Right::kRead, .key = ToSlice("a")};

  EXPECT_EQ(Ask(nobody_, admin), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Ask(nobody_, read), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Ask(nobody_, {.right = Right::kSomebody}), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Ask(nobody_, {.right = Right::kNone}), 0u);
  EXPECT_EQ(Ask(stranger_, admin), uint32_t{KW_DETAIL_USER_NOT_FOUND});
  EXPECT_EQ(Ask(stranger_, read), uint32_t{KW_DETAIL_PERMISSION_DENIED});
  EXPECT_EQ(Ask(alice_, admin), uint32_t{KW_DETAIL_PERMISSION_DENIED});
  EXPECT_EQ(Ask(alice_, read), uint32_t{KW_DETAIL_PERMISSION_DENIED});
  EXPECT_EQ(Ask(itself_, admin), 0u);
}

TEST_F(AccessTest, RangesAreTakenTogetherAlsoThoseOfSeveralRoles) {
  Apply({.kind = ChangeKind::kAddRole, .role = "s"});
  Apply({.kind = ChangeKind::kGrantRole, .user = "alice", .role = "s"});
  Grant(KW_PERMISSION_READ, "c", "e");
  Grant(KW_PERMISSION_READ, "a", "b");
  Grant(KW_PERMISSION_READ, "b", "c", "s");
  Grant(KW_PERMISSION_READ, "g", "", "s");
  Grant(KW_PERMISSION_READ, "x", kOnward);
  const auto may = [this](std::string_view key, std::string_view end) {
    return Ask(alice_, {.right = Right::kRead, .key = ToSlice(key), .end = ToSlice(end)}) == 0;
  };

  EXPECT_TRUE(may("a", "e"));
  EXPECT_TRUE(may("d", ""));
  EXPECT_FALSE(may("e", ""));
  EXPECT_FALSE(may("a", "f"));
  EXPECT_FALSE(may("a", kOnward));
  EXPECT_TRUE(may("g", ""));
  EXPECT_TRUE(may("g", std::string_view("g\0", 2)));
  EXPECT_FALSE(may("g", "h"));
  EXPECT_TRUE(may("y", kOnward));
  EXPECT_TRUE(may("y", "z"));
  EXPECT_TRUE(may("d", "b"));   // No key is in it.
  EXPECT_FALSE(may("h", "b"));  // The same, but nobody who has nothing there is told so.
}

TEST_F(AccessTest, OnesOwnUserAndRolesMayBeLookedAt) {
  EXPECT_EQ(Ask(alice_, {.right = Right::kUser, .name = ToSlice("alice")}), 0u);
  EXPECT_EQ(Ask(alice_, {.right = Right::kRole, .name = ToSlice("r")}), 0u);
  EXPECT_EQ(Ask(alice_, {.right = Right::kUser, .name = ToSlice("bob")}),
            uint32_t{KW_DETAIL_PERMISSION_DENIED});
  EXPECT_EQ(Ask(nobody_, {.right = Right::kRole, .name = ToSlice("r")}), uint32_t{KW_DETAIL_USER_EMPTY});
}

TEST_F(AccessTest, ATokenIsVoidAfterAnotherPasswordAndForAnotherUserOfTheName) {
  kw_caller with_token = alice_;
  with_token.shown_at = users_.revision();
  EXPECT_EQ(Ask(with_token, {}), 0u);

  Apply({.kind = ChangeKind::kChangePassword, .user = "alice"});
  EXPECT_EQ(Ask(with_token, {}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
  EXPECT_EQ(Ask(alice_, {}), 0u);

  with_token.shown_at = users_.revision();
  EXPECT_EQ(Ask(with_token, {}), 0u);
  Apply({.kind = ChangeKind::kDeleteUser, .user = "alice"});
  EXPECT_EQ(Ask(with_token, {}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
  Apply({.kind = ChangeKind::kAddUser, .user = "alice"});
  EXPECT_EQ(Ask(with_token, {}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
}

TEST_F(AccessTest, TokensAreVoidOnceUsersWereDisabled) {
  Apply({.kind = ChangeKind::kAddUser, .user = "root"});
  Apply({.kind = ChangeKind::kGrantRole, .user = "root", .role = "root"});
  Apply({.kind = ChangeKind::kEnable});
  kw_caller with_token = alice_;
  with_token.shown_at = users_.revision();
  EXPECT_EQ(Ask(with_token, {}), 0u);

  Apply({.kind = ChangeKind::kDisable});
  Apply({.kind = ChangeKind::kEnable});

  EXPECT_EQ(Ask(with_token, {}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
  EXPECT_EQ(Ask(alice_, {}), 0u);
}

TEST_F(AccessTest, ATokenThatIsNobodysIsVoid) {
  const kw_caller with_token{.kind = KW_CALLER_ANONYMOUS, .shown_at = 1};
  EXPECT_EQ(Ask(with_token, {}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
}

// A million keys in one range cost as much as one.
TEST_F(AccessTest, ALeaseIsLookedAtRangeByRange) {
  for (char letter = 'a'; letter <= 'z'; ++letter) {
    for (int i = 0; i < 100; ++i) leases_.Attach(7, std::string(1, letter) + std::to_string(i));
  }
  Grant(KW_PERMISSION_WRITE, "a", "k");
  Grant(KW_PERMISSION_WRITE, "k", "m");
  Grant(KW_PERMISSION_WRITE, "m", kOnward);

  EXPECT_EQ(Ask(alice_, {.right = Right::kWriteLease, .lease = 7}), 0u);
  EXPECT_LE(leases_.looks, 2u);
  EXPECT_EQ(Ask(alice_, {.right = Right::kReadLease, .lease = 7}), uint32_t{KW_DETAIL_PERMISSION_DENIED});
  EXPECT_EQ(Ask(alice_, {.right = Right::kReadLease, .lease = 8}), 0u);  // There is no such lease.
}

TEST_F(AccessTest, KeysOfOneRoleAreNotLookedForInAllOthersEachTime) {
  GrantRoles(1000);
  const Access access(users_, leases_, alice_, 1200);

  for (int i = 0; i < 128; ++i) EXPECT_TRUE(access({.right = Right::kWrite, .key = ToSlice("k1999")}).ok());
}

TEST_F(AccessTest, ALeaseWithAKeyOfEachRoleCostsTheirSumAndNotTheirProduct) {
  GrantRoles(1000);
  for (int i = 0; i < 1000; ++i) leases_.Attach(7, "k" + std::to_string(1000 + i));
  const Touch renewal{.right = Right::kWriteLease, .lease = 7};
  users_.work().Take();

  EXPECT_EQ(Ask(alice_, renewal), 0u);

  EXPECT_LT(users_.work().Take(), 2000u);
  leases_.Attach(7, "k1500+");
  EXPECT_EQ(Ask(alice_, renewal), uint32_t{KW_DETAIL_PERMISSION_DENIED});
}

TEST_F(AccessTest, AUserWithFewRolesMayTouchAnyNumberOfKeys) {
  GrantRoles(4);
  const Access access(users_, leases_, alice_);
  size_t granted = 0;

  for (int i = 0; i < 100'000; ++i) {
    const std::string key = "k" + std::to_string(1003 - i % 4);
    granted += access({.right = Right::kWrite, .key = ToSlice(key)}).ok() ? 1 : 0;
  }

  EXPECT_EQ(granted, 100'000u);
}

// Or a lease would run out because somebody has got one more role.
TEST_F(AccessTest, OnlyWhatComesAfterTooManyLooksIsRefused) {
  GrantRoles(100);
  leases_.Attach(7, "k1099");
  const Access access(users_, leases_, alice_, 10);

  EXPECT_TRUE(access({.right = Right::kSomebody}).ok());
  EXPECT_TRUE(access({.right = Right::kWriteLease, .lease = 7}).ok());

  EXPECT_EQ(access({.right = Right::kWrite, .key = ToSlice("k1099")}).detail,
            uint32_t{KW_DETAIL_TOO_MANY_OPS});
}

TEST_F(AccessTest, ARangeAndALeaseOverManyRolesAreDecidedAsEachOfTheirKeys) {
  std::mt19937 random(2);
  const auto draw = [&random] { return std::string(1, static_cast<char>('a' + random() % 20)); };
  const auto may = [this](const Touch& touch) { return Ask(alice_, touch) == 0; };
  size_t granted = 0;
  for (int round = 0; round < 3000; ++round) {
    const std::string role = "of" + std::to_string(random() % 5), key = draw(), from = draw(), to = draw();
    if (random() % 12 == 0) (void)users_.Apply({.kind = ChangeKind::kDeleteRole, .role = role});
    (void)users_.Apply({.kind = ChangeKind::kAddRole, .role = role});
    Apply({.kind = ChangeKind::kGrantRole, .user = "alice", .role = role});
    const std::string end(1, static_cast<char>(key[0] + 1 + random() % 2));
    Grant(KW_PERMISSION_READ, key, random() % 100 == 0 ? kOnward : end, role);
    leases_.keys.clear();
    bool may_range = from < to, may_lease = true;
    for (std::string one = from; one < to; ++one[0]) {
      const bool may_key = may({.right = Right::kRead, .key = ToSlice(one)});
      may_range = may_range && may_key;
      if (random() % 3 == 0) leases_.Attach(7, one), may_lease = may_lease && may_key;
    }
    if (from >= to) continue;
    ASSERT_EQ(may({.right = Right::kRead, .key = ToSlice(from), .end = ToSlice(to)}), may_range) << round;
    ASSERT_EQ(may({.right = Right::kReadLease, .lease = 7}), may_lease) << round;
    granted += may_range ? 1 : 0;
  }
  EXPECT_GT(granted, 200u);
  EXPECT_LT(granted, 1300u);
}

TEST_F(AccessTest, ALeaseIsAskedForKeyByKey) {
  std::mt19937 random(1);
  const auto draw = [&random] { return std::string(1, static_cast<char>('a' + random() % 8)); };
  for (int round = 0; round < 500; ++round) {
    const std::string from = draw(), to = draw();
    if (from < to) Grant(random() % 3, from, to);
    leases_.keys.clear();
    for (int i = 0; i < 3; ++i) leases_.keys.insert(draw());
    bool may_all = true;
    for (const std::string& key : leases_.keys) {
      may_all = may_all && Ask(alice_, {.right = Right::kWrite, .key = ToSlice(key)}) == 0;
    }
    EXPECT_EQ(Ask(alice_, {.right = Right::kWriteLease, .lease = 7}) == 0, may_all) << round;
    if (round % 20 != 19) continue;
    Apply({.kind = ChangeKind::kDeleteRole, .role = "r"});
    Apply({.kind = ChangeKind::kAddRole, .role = "r"});
    Apply({.kind = ChangeKind::kGrantRole, .user = "alice", .role = "r"});
  }
}

}  // namespace
}  // namespace keyway::auth
