// SPDX-License-Identifier: Apache-2.0
//
// Closed prefixes on one member, from the request to its response. tests/sim/world has them in a cluster with faults.
#include <gtest/gtest.h>

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "host/policy/policy_host.h"
#include "kernel/service/testing/service_test_util.h"
#include "keyway/migration.h"

namespace keyway::core {
namespace {

constexpr Outcome kPrefixClosed = Failure(KW_DETAIL_PREFIX_CLOSED);

struct AskedRule : Asked<kw_rule_request> {
  // An empty value removes the rule.
  AskedRule(std::string_view prefix, std::string_view value)
      : Asked(value.empty() ? KW_REQ_RULE_REMOVE : KW_REQ_RULE_SET) {
    request.rule_kind = KW_RULE_CLOSED_PREFIX;
    request.name = ToSlice(prefix);
    request.value = ToSlice(value);
  }
};

struct RecordedWatch {
  void Record(kw_delivery* delivery) {
    for (const kw_watch_batch& batch : std::span(delivery->batches, delivery->batch_count)) {
      kinds.push_back(batch.kind);
      event_count += batch.event_count;
      compact_revision = batch.compact_revision;
      detail = batch.detail;
    }
    delivery->release(delivery);
  }
  [[nodiscard]] bool IsCompacted() const {
    return kinds == std::vector<uint32_t>{KW_WATCH_CREATED, KW_WATCH_CANCELED} &&
           detail == KW_DETAIL_COMPACTED && compact_revision > 0;
  }

  kw_watch_sink sink{
      this, [](void* self, kw_delivery* delivery) { static_cast<RecordedWatch*>(self)->Record(delivery); }};
  std::vector<uint32_t> kinds;
  size_t event_count = 0;
  int64_t compact_revision = 0;
  uint32_t detail = 0;
};

class ClosedPrefixTest : public ::testing::Test {
 protected:
  ClosedPrefixTest() {
    member_.service.SetHost(std::make_unique<PolicyHost>(Kernel(&member_.service), nullptr));
    member_.Lead();
    member_.state.members.RaiseVersion(kClusterVersionNewest);
    for (const char* key : {"/a", "/p/1", "/p/2", "/p0"}) EXPECT_TRUE(Put(key).ok());
  }

  template <typename Request>
  Outcome Submit(Asked<Request>* asked) {
    asked->get()->caller = caller_;
    if (accepts_closed_) asked->get()->flags |= KW_REQ_ACCEPTS_CLOSED;
    member_.service.Submit(asked->get());
    member_.Run();
    while (member_.service.watches.Step()) member_.Run();
    member_.service.watches.Flush();
    EXPECT_EQ(asked->answers, 1);
    error_ = asked->text;
    return asked->outcome;
  }
  Outcome SetRule(std::string_view prefix, std::string_view value) {
    AskedRule rule(prefix, value);
    return Submit(&rule);
  }
  Outcome Put(std::string_view key, int64_t lease = 0) {
    AskedPut put(key);
    put.op.lease = lease;
    return Submit(&put);
  }
  Outcome Read(std::string_view key, std::string_view end = {}, bool is_serializable = false) {
    AskedRange range(key);
    range.request.range.end = ToSlice(end);
    if (is_serializable) range.get()->flags = KW_REQ_SERIALIZABLE;
    return Submit(&range);
  }
  Outcome Transact(const kw_txn& txn) {
    Asked<kw_txn_request> asked(KW_REQ_TXN);
    asked.request.txn = txn;
    return Submit(&asked);
  }
  Outcome ChangeLease(uint16_t kind, int64_t id) {
    Asked<kw_lease_request> lease(kind);
    lease.request.id = id;
    lease.request.ttl_s = 60;
    return Submit(&lease);
  }
  int64_t Renew(int64_t id) {
    Asked<kw_lease_request> renewal(KW_REQ_LEASE_KEEP_ALIVE);
    renewal.request.id = id;
    EXPECT_TRUE(Submit(&renewal).ok());
    return renewal.reply->lease->ttl_s;
  }
  Outcome Browse(uint16_t kind, std::string_view prefix) {
    Asked<kw_browse_request> browse(kind);
    browse.request.prefix = ToSlice(prefix);
    browse.request.text = ToSlice("v");
    browse.request.find_flags = KW_FIND_IN_VALUES;
    return Submit(&browse);
  }
  void ChangeUser(uint16_t kind, std::string_view name) {
    Asked<kw_user_request> change(kind);
    change.request.name = change.request.role = ToSlice(name);
    ASSERT_TRUE(Submit(&change).ok());
  }
  void Watch(RecordedWatch* recorded, std::string_view key, std::string_view end, int64_t start_revision = 0,
             uint64_t credit_bytes = 1 << 20) {
    member_.service.watches.Open(++watch_count_,
                                 {.size = sizeof(kw_watch),
                                  .flags = accepts_closed_ ? uint32_t{KW_WATCH_ACCEPTS_CLOSED} : 0,
                                  .caller = caller_,
                                  .key = ToSlice(key),
                                  .end = ToSlice(end),
                                  .start_revision = start_revision,
                                  .credit_bytes = credit_bytes,
                                  .sink = &recorded->sink});
    while (member_.service.watches.Step()) member_.Run();
    member_.service.watches.Flush();
  }
  [[nodiscard]] std::string GetRule(const std::string& prefix) const {
    return member_.state.rules.OfKind(KW_RULE_CLOSED_PREFIX).at(prefix);
  }
  [[nodiscard]] size_t key_count() const { return member_.state.mvcc->key_count(); }
  [[nodiscard]] int64_t revision() const { return member_.state.mvcc->revision(); }

  ServingMember member_;
  kw_caller caller_ = {.kind = KW_CALLER_ANONYMOUS};
  bool accepts_closed_ = false;
  std::string error_;
  uint64_t watch_count_ = 0;
};

TEST_F(ClosedPrefixTest, RefusesWritesThatOverlapAndReadsInside) {
  ASSERT_TRUE(SetRule("/p/", "closed").ok());

  EXPECT_EQ(Put("/p/new"), kPrefixClosed);
  EXPECT_TRUE(error_.starts_with("keyway: prefix is closed: \"/p/\"")) << error_;
  const kw_op deletion = {.kind = KW_OP_DELETE, .key = ToSlice("/a"), .end = ToSlice(auth::kToTheLast)};
  EXPECT_EQ(Transact({.else_ops = &deletion, .else_count = 1}), kPrefixClosed);
  const kw_cmp comparison = {.key = ToSlice("/p/1"), .target = KW_CMP_VERSION, .relation = KW_CMP_EQUAL};
  EXPECT_EQ(Transact({.cmps = &comparison, .cmp_count = 1}), kPrefixClosed);
  EXPECT_EQ(Read("/p/1"), kPrefixClosed);
  EXPECT_EQ(Read("/p/", "/p0", /*is_serializable=*/true), kPrefixClosed);
  EXPECT_EQ(Browse(KW_REQ_FIND_KEYS, "/p/"), kPrefixClosed);
  caller_ = {.kind = KW_CALLER_INTERNAL};
  EXPECT_EQ(Put("/p/1"), kPrefixClosed);
  EXPECT_EQ(revision(), 5);

  EXPECT_TRUE(Put("/p0").ok());
  EXPECT_TRUE(Read("/", "0").ok());
  EXPECT_TRUE(Browse(KW_REQ_LIST_KEYS, "/p/").ok());
  ASSERT_TRUE(SetRule("/p/", "").ok());
  EXPECT_TRUE(Put("/p/new").ok());
  EXPECT_TRUE(Read("/p/1").ok());
}

TEST_F(ClosedPrefixTest, RefusesWiderReadsUntilThePurge) {
  const kw_range wide = {.key = ToSlice("/p"), .end = ToSlice("/q")};
  const kw_op ops[] = {{.kind = KW_OP_RANGE, .range = &wide}, {.kind = KW_OP_PUT, .key = ToSlice("/a")}};
  const kw_cmp comparison = {
      .key = wide.key, .end = wide.end, .target = KW_CMP_VERSION, .relation = KW_CMP_EQUAL};
  const auto read_in_every_way = [&] {
    return std::vector<Outcome>{
        Read("/p", "/q"), Read("/p/2", auth::kToTheLast, /*is_serializable=*/true),
        Transact({.then_ops = ops, .then_count = 1}), Transact({.else_ops = ops, .else_count = 2}),
        Transact({.cmps = &comparison, .then_ops = ops + 1, .cmp_count = 1, .then_count = 1})};
  };
  const std::vector<Outcome> refused(5, kPrefixClosed), served(5, Outcome{});
  ASSERT_TRUE(SetRule("/p/", "closed").ok());

  EXPECT_EQ(read_in_every_way(), refused);
  EXPECT_TRUE(Read("/", "/p/").ok());
  EXPECT_TRUE(Read("/p0", auth::kToTheLast).ok());
  accepts_closed_ = true;
  EXPECT_EQ(read_in_every_way(), served);
  EXPECT_EQ(Read("/p/", "/p0"), kPrefixClosed);
  accepts_closed_ = false;

  ASSERT_TRUE(SetRule("/p/", "purged").ok());
  EXPECT_EQ(read_in_every_way(), served);
  ASSERT_TRUE(SetRule("/p1/", "closed").ok());
  EXPECT_EQ(Read("/p", "/q"), kPrefixClosed);
  EXPECT_TRUE(error_.contains("\"/p1/\"")) << error_;
}

TEST_F(ClosedPrefixTest, RefusesAWriteThatWasAdmittedBeforeTheRuleWasApplied) {
  AskedRule rule("/p/", "closed");
  member_.service.Submit(rule.get());
  while (member_.raft->last_index() == member_.raft->applied_index()) member_.Turn();
  ASSERT_TRUE(member_.state.closed_prefixes.empty());

  EXPECT_EQ(Put("/p/1"), kPrefixClosed);
  EXPECT_TRUE(rule.is_ok());
}

TEST_F(ClosedPrefixTest, BindsRootAndIsHiddenFromUsersWithoutPermission) {
  ChangeUser(KW_REQ_USER_ADD, "root");
  ChangeUser(KW_REQ_USER_GRANT_ROLE, "root");
  ChangeUser(KW_REQ_USER_ADD, "other");
  ASSERT_TRUE(SetRule("/p/", "closed").ok());
  Asked<kw_request> enable(KW_REQ_AUTH_ENABLE);
  ASSERT_TRUE(Submit(&enable).ok());

  caller_ = {.kind = KW_CALLER_USER, .name = ToSlice("root")};
  EXPECT_EQ(Put("/p/1"), kPrefixClosed);
  EXPECT_EQ(Read("/p/1"), kPrefixClosed);

  caller_.name = ToSlice("other");
  const Outcome denied = Failure(KW_DETAIL_PERMISSION_DENIED);
  EXPECT_EQ(Put("/p/1"), denied);
  EXPECT_EQ(Read("/p/1"), denied);
  EXPECT_EQ(SetRule("/p/", ""), denied);
  EXPECT_NE(Browse(KW_REQ_FIND_KEYS, "/p/"), kPrefixClosed);
}

TEST_F(ClosedPrefixTest, RefusesToRevokeALeaseWithAClosedKeyButLetsItExpire) {
  for (const int64_t lease : {1, 2}) ASSERT_TRUE(ChangeLease(KW_REQ_LEASE_GRANT, lease).ok());
  // The search for lease 1 passes more prefixes than one turn allows.
  for (int i = 100; i < 200; ++i) {
    ASSERT_TRUE(Put("/l" + std::to_string(i), 1).ok());
    ASSERT_TRUE(SetRule("/l" + std::to_string(i) + "/", "closed").ok());
  }
  ASSERT_TRUE(Put("/p/1", 1).ok());
  ASSERT_TRUE(Put("/a", 2).ok());
  ASSERT_TRUE(SetRule("/p/", "closed").ok());

  EXPECT_EQ(ChangeLease(KW_REQ_LEASE_REVOKE, 1), kPrefixClosed);
  EXPECT_NE(error_.find("\"/p/\" holds keys of this lease. Let the lease expire"), std::string::npos)
      << error_;
  EXPECT_EQ(key_count(), 104U);
  EXPECT_TRUE(ChangeLease(KW_REQ_LEASE_REVOKE, 2).ok());
  EXPECT_EQ(ChangeLease(KW_REQ_LEASE_REVOKE, 2), Failure(KW_DETAIL_LEASE_NOT_FOUND));

  std::string expiry;
  EncodeExpireProposal(member_.raft->term(), 1, &expiry);
  member_.service.proposals.AddOwn(expiry);
  member_.Run();
  EXPECT_EQ(key_count(), 2U);
}

TEST_F(ClosedPrefixTest, RenewsALeaseUnlessAllItsKeysAreClosed) {
  for (const int64_t lease : {1, 2, 3, 4}) ASSERT_TRUE(ChangeLease(KW_REQ_LEASE_GRANT, lease).ok());
  for (const char* key : {"/p/1", "/p/2", "/q/1"}) ASSERT_TRUE(Put(key, 1).ok());
  for (const char* key : {"/p/3", "/p0"}) ASSERT_TRUE(Put(key, 2).ok());
  for (const char* key : {"/a", "/q/2"}) ASSERT_TRUE(Put(key, 3).ok());
  for (const char* prefix : {"/p/", "/q/"}) ASSERT_TRUE(SetRule(prefix, "closed").ok());

  EXPECT_EQ(Renew(1), 0);
  for (const int64_t lease : {2, 3, 4}) EXPECT_EQ(Renew(lease), 60) << lease;
  ASSERT_TRUE(SetRule("/q/", "").ok());
  EXPECT_EQ(Renew(1), 60);
}

TEST_F(ClosedPrefixTest, NoLaterWriteMakesAClosedLeaseRenewable) {
  for (const int64_t lease : {1, 2}) ASSERT_TRUE(ChangeLease(KW_REQ_LEASE_GRANT, lease).ok());
  ASSERT_TRUE(Put("/p/1", 1).ok());
  for (const char* key : {"/p/2", "/a"}) ASSERT_TRUE(Put(key, 2).ok());
  ASSERT_TRUE(SetRule("/p/", "closed").ok());

  EXPECT_EQ(Put("/worker", 1), kPrefixClosed);
  EXPECT_TRUE(error_.contains("Use a new lease")) << error_;
  EXPECT_EQ(Renew(1), 0);
  // A lease with an open key cannot be copied. That changes when it loses the key.
  EXPECT_TRUE(Put("/a", 2).ok());
  EXPECT_EQ(Renew(2), 60);
  ASSERT_TRUE(Put("/a").ok());
  EXPECT_EQ(Put("/a", 2), kPrefixClosed);
  EXPECT_EQ(Renew(2), 0);
}

TEST_F(ClosedPrefixTest, APurgeRevokesTheLeasesThatHaveNoOtherKeys) {
  constexpr int64_t kLeases = 1000;  // This needs several turns.
  for (int64_t lease = 1; lease <= kLeases; ++lease) {
    ASSERT_TRUE(ChangeLease(KW_REQ_LEASE_GRANT, lease).ok());
    if (lease != 1) {
      ASSERT_TRUE(Put("/p/lock" + std::to_string(lease), lease).ok());
    }
  }
  ASSERT_TRUE(Put("/a", 2).ok());
  ASSERT_TRUE(Put("/p0", 3).ok());
  ASSERT_TRUE(Put("/q/1", 4).ok());
  for (const char* prefix : {"/p/", "/q/"}) ASSERT_TRUE(SetRule(prefix, "closed").ok());

  ASSERT_TRUE(SetRule("/p/", "purged").ok());

  EXPECT_EQ(member_.state.leases->Ids(), (std::vector<int64_t>{1, 2, 3, 4}));
  for (const int64_t lease : {1, 2, 3}) EXPECT_EQ(Renew(lease), 60) << lease;
  for (const int64_t lease : {int64_t{4}, kLeases}) EXPECT_EQ(Renew(lease), 0) << lease;
  ASSERT_TRUE(SetRule("/q/", "purged").ok());
  EXPECT_EQ(Renew(4), 0);
  EXPECT_EQ(key_count(), 2U);
}

TEST_F(ClosedPrefixTest, MarksTheClosedPrefixesInsideAPurgedOne) {
  for (const char* prefix : {"/p/", "/p/x/", "/p0/", "/"}) ASSERT_TRUE(SetRule(prefix, "closed").ok());
  ASSERT_TRUE(SetRule("/", "").ok());

  ASSERT_TRUE(SetRule("/p/", "purged").ok());

  EXPECT_EQ(GetRule("/p/x/"), "purged revision=5 purged_at=6");
  EXPECT_EQ(GetRule("/p0/"), "closed revision=5");
}

TEST_F(ClosedPrefixTest, EndsWatchesInsideAsCompactedUntilItIsReopened) {
  RecordedWatch current, lagging, future, wide, fresh, resumed, reopened;
  Watch(&current, "/p/", "/p0");
  Watch(&lagging, "/p/1", "", 2, /*credit_bytes=*/0);
  Watch(&future, "/p/", "/p0", 100);
  accepts_closed_ = true;
  Watch(&wide, "/", "0");
  accepts_closed_ = false;

  ASSERT_TRUE(SetRule("/p/", "closed").ok());
  Watch(&fresh, "/p/1", "");
  Watch(&resumed, "/p/", "/p0", 3);
  for (const RecordedWatch* watch : {&current, &lagging, &future, &fresh, &resumed}) {
    EXPECT_TRUE(watch->IsCompacted());
  }

  ASSERT_TRUE(SetRule("/p/", "").ok());
  Watch(&reopened, "/p/", "/p0", 3);
  ASSERT_TRUE(Put("/p/3").ok());
  EXPECT_EQ(reopened.event_count, 3U);
  EXPECT_EQ(wide.event_count, 1U);
}

TEST_F(ClosedPrefixTest, NoWiderWatchSeesThePurgeAsDeletions) {
  RecordedWatch open, fresh, beside, resumed, later;
  Watch(&open, "/p", "/q");
  Watch(&beside, "/", "/p/");
  ASSERT_TRUE(SetRule("/p/", "closed").ok());
  Watch(&fresh, "", auth::kToTheLast);
  ASSERT_TRUE(SetRule("/p/", "purged").ok());
  Watch(&resumed, "/p", "/q", revision());
  Watch(&later, "/p", "/q");

  for (const char* key : {"/a", "/p0"}) ASSERT_TRUE(Put(key).ok());

  for (const RecordedWatch* watch : {&open, &fresh, &resumed}) EXPECT_TRUE(watch->IsCompacted());
  EXPECT_EQ(beside.event_count, 1U);
  EXPECT_EQ(later.event_count, 1U);
}

TEST_F(ClosedPrefixTest, PurgesInOneRevisionEvenWithoutSpace) {
  constexpr size_t kKeys = 2500;  // This needs several turns.
  for (size_t i = 2; i < kKeys; ++i) ASSERT_TRUE(Put("/p/x" + std::to_string(i)).ok());
  const int64_t closed_at = revision();
  ASSERT_TRUE(SetRule("/p/", "closed").ok());
  ASSERT_TRUE(Put("/a").ok());
  Asked<kw_alarm_request> alarm(KW_REQ_ALARM);
  alarm.request.action = KW_ALARM_ACTIVATE;
  alarm.request.alarm = {.member_id = 1, .kind = KW_ALARM_NO_SPACE};
  ASSERT_TRUE(Submit(&alarm).ok());
  RecordedWatch wide;
  accepts_closed_ = true;
  Watch(&wide, "/", "0");

  for (const char* value : {"closed", "purged", "purged", "closed"}) ASSERT_TRUE(SetRule("/p/", value).ok());

  EXPECT_EQ(GetRule("/p/"),
            "purged revision=" + std::to_string(closed_at) + " purged_at=" + std::to_string(closed_at + 2));
  EXPECT_EQ(revision(), closed_at + 2);
  EXPECT_EQ(key_count(), 2U);
  EXPECT_EQ(wide.event_count, kKeys);
  EXPECT_EQ(Read("/p/1"), kPrefixClosed);
}

TEST_F(ClosedPrefixTest, PurgesOnlyKeysThatNothingElseProtects) {
  EXPECT_EQ(SetRule("/p/", "purged").code, KW_FAILED_PRECONDITION);
  EXPECT_TRUE(error_.starts_with("cannot purge \"/p/\": it is not closed")) << error_;

  ASSERT_TRUE(SetRule("/p/", "closed").ok());
  ASSERT_TRUE(SetRule("/", "closed").ok());
  EXPECT_EQ(SetRule("/p/", "purged"), kPrefixClosed);
  ASSERT_TRUE(SetRule("/", "").ok());

  Asked<kw_role_request> role(KW_REQ_ROLE_ADD);
  role.request.name = ToSlice(migration::kCopyRole);
  ASSERT_TRUE(Submit(&role).ok());
  EXPECT_EQ(SetRule("/p/", "purged").code, KW_FAILED_PRECONDITION);
  EXPECT_TRUE(error_.starts_with("this cluster is a read-only copy")) << error_;

  EXPECT_EQ(GetRule("/p/"), "closed revision=5");
  EXPECT_EQ(key_count(), 4U);
}

TEST_F(ClosedPrefixTest, RefusesMalformedRules) {
  const Outcome bad_rule = Failure(KW_DETAIL_BAD_RULE);
  EXPECT_EQ(SetRule("/p", "closed"), bad_rule);
  EXPECT_EQ(SetRule("", "closed"), bad_rule);
  EXPECT_EQ(SetRule("/p/", "closed revision=1"), bad_rule);
  EXPECT_EQ(SetRule("/p/", ""), Failure(KW_DETAIL_RULE_NOT_FOUND));
}

}  // namespace
}  // namespace keyway::core
