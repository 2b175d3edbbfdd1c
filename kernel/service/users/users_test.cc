// SPDX-License-Identifier: Apache-2.0
//
// Who may do what, on the whole way of a request. Those named after a CVE or an advisory are what etcd let through.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/auth/coding.h"
#include "kernel/mvcc/record.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

using std::literals::operator""sv;

constexpr std::string_view kOnward("\0", 1);

kw_caller ByUser(std::string_view name) { return {.kind = KW_CALLER_USER, .name = ToSlice(name)}; }
// `fields` has the name, the stored user and the roles, each followed by a zero byte.
kw_caller ByExternal(std::string_view fields) {
  return {.kind = KW_CALLER_EXTERNAL, .name = ToSlice(fields)};
}
const kw_caller kItself{.kind = KW_CALLER_INTERNAL};
const kw_caller kNobody{.kind = KW_CALLER_ANONYMOUS};

mvcc::RecordFields FieldsOf(kw_slice record) {
  mvcc::RecordFields fields;
  EXPECT_TRUE(mvcc::DecodeRecord(ToView(record), &fields));
  return fields;
}

// What a watch hears, as kind and detail; and of which keys.
struct WatchSink {
  kw_watch_sink sink{this, [](void* self, kw_delivery* delivery) {
                       for (size_t i = 0; i < delivery->batch_count; ++i) {
                         static_cast<WatchSink*>(self)->Hear(delivery->batches[i]);
                       }
                       delivery->release(delivery);
                     }};
  std::vector<std::pair<uint32_t, uint32_t>> heard;
  std::vector<std::string> keys;

  void Hear(const kw_watch_batch& batch) {
    heard.emplace_back(batch.kind, batch.detail);
    for (size_t i = 0; i < batch.event_count; ++i) {
      keys.emplace_back(FieldsOf(batch.events[i]->record).key);
      if (batch.events[i]->prev.len != 0) keys.emplace_back(FieldsOf(batch.events[i]->prev).key);
    }
  }
};

// A leader with users, of whom "root" is one.
class UsersInService : public testing::Test {
 protected:
  UsersInService() {
    member_.Lead();
    User(KW_REQ_USER_ADD, "root");
    User(KW_REQ_USER_GRANT_ROLE, "root", "root");
    Enable(true);
  }
  template <typename Request>
  uint32_t Ask(Asked<Request>* asked, const kw_caller& by) {
    asked->get()->caller = by;
    member_.service.Submit(asked->get());
    member_.Run();
    EXPECT_EQ(asked->answers, 1);
    return asked->outcome.detail;
  }
  // Takes the submitted commands to the point at which the next turn applies them.
  void Commit() {
    member_.service.proposals.Flush();
    member_.Drain();
    member_.lanes.Run();
    member_.raft->SaveCommit(member_.raft->commit_index());
    member_.Drain();
    member_.lanes.Run();
  }
  uint32_t Do(const kw_caller& by, const kw_op& op) {
    Asked<kw_txn_request> txn(KW_REQ_TXN);
    txn.request.txn = {.then_ops = &op, .then_count = 1};
    return Ask(&txn, by);
  }
  uint32_t AskLease(const kw_caller& by, uint16_t kind, int64_t lease, uint64_t flags = 0) {
    Asked<kw_lease_request> asked(kind);
    asked.request.id = lease;
    asked.request.ttl_s = 600;
    asked.request.lease_flags = flags;
    return Ask(&asked, by);
  }
  void Enable(bool is_enabled) {
    Asked<kw_request> asked(is_enabled ? KW_REQ_AUTH_ENABLE : KW_REQ_AUTH_DISABLE);
    EXPECT_EQ(Ask(&asked, kItself), 0u);
  }
  uint32_t User(uint16_t kind, std::string_view name, std::string_view role = {}) {
    Asked<kw_user_request> asked(kind);
    asked.request.name = ToSlice(name);
    asked.request.role = ToSlice(role);
    return Ask(&asked, kItself);
  }
  uint32_t Role(uint16_t kind, std::string_view name, uint32_t of = 0, std::string_view key = {},
                std::string_view end = {}) {
    const kw_permission permission{of, 0, ToSlice(key), ToSlice(end)};
    Asked<kw_role_request> asked(kind);
    asked.request.name = ToSlice(name);
    asked.request.permission = &permission;
    return Ask(&asked, kItself);
  }
  // A user with a role of the same name.
  void Add(std::string_view name) {
    ASSERT_EQ(User(KW_REQ_USER_ADD, name), 0u);
    ASSERT_EQ(Role(KW_REQ_ROLE_ADD, name), 0u);
    ASSERT_EQ(User(KW_REQ_USER_GRANT_ROLE, name, name), 0u);
  }
  void Grant(std::string_view role, uint32_t kind, std::string_view key, std::string_view end = {}) {
    ASSERT_EQ(Role(KW_REQ_ROLE_GRANT_PERMISSION, role, kind, key, end), 0u);
  }
  void OpenWatch(uint64_t id, const kw_caller& by, std::string_view key, std::string_view end,
                 WatchSink* sink = nullptr, uint32_t flags = 0) {
    const kw_watch watch{.size = sizeof(kw_watch),
                         .flags = flags,
                         .caller = by,
                         .key = ToSlice(key),
                         .end = ToSlice(end),
                         .credit_bytes = 1 << 20,
                         .sink = &(sink == nullptr ? &watched_ : sink)->sink};
    member_.service.watches.Open(id, watch);
  }
  std::vector<std::pair<uint32_t, uint32_t>> Heard() {
    while (member_.service.watches.Step()) {
    }
    member_.service.watches.Flush();
    return std::exchange(watched_.heard, {});
  }

  ServingMember member_;
  WatchSink watched_;
};

const kw_op kPutSecret{.kind = KW_OP_PUT, .key = ToSlice("secret"), .value = ToSlice("v")};
constexpr uint32_t kDenied = KW_DETAIL_PERMISSION_DENIED;
using Batches = std::vector<std::pair<uint32_t, uint32_t>>;

TEST_F(UsersInService, WhatACommandMayIsAskedInSlicesToItsLastKey) {
  Add("alice");
  std::vector<std::string> keys;
  for (int i = 0; i < 100; ++i) {
    const std::string& key = keys.emplace_back("k" + std::to_string(999 - i));
    ASSERT_EQ(Role(KW_REQ_ROLE_ADD, key), 0u);
    ASSERT_EQ(User(KW_REQ_USER_GRANT_ROLE, "alice", key), 0u);
    Grant(key, KW_PERMISSION_WRITE, key);
  }
  std::vector<kw_op> puts;
  for (const std::string& key : keys) puts.push_back({.kind = KW_OP_PUT, .key = ToSlice(key)});

  for (const bool is_revoked : {false, true}) {
    Asked<kw_role_request> revoke(KW_REQ_ROLE_DELETE);
    revoke.request.name = ToSlice(keys.back());
    revoke.get()->caller = kItself;
    if (is_revoked) member_.service.Submit(revoke.get());
    Asked<kw_txn_request> txn(KW_REQ_TXN);
    txn.request.txn = {.then_ops = puts.data(), .then_count = puts.size()};
    txn.get()->caller = ByUser("alice");
    member_.service.Submit(txn.get());
    Commit();
    const int64_t revision = member_.state.mvcc->revision();
    int turns = 0;
    for (; txn.answers == 0 && turns < 1000; ++turns) {
      member_.service.applier.BeginTurn(150);
      member_.service.applier.Run();
    }

    EXPECT_GT(turns, 5);
    EXPECT_EQ(txn.answers, 1);
    EXPECT_EQ(txn.outcome.detail, is_revoked ? uint32_t{KW_DETAIL_PERMISSION_DENIED} : 0u);
    EXPECT_EQ(member_.state.mvcc->revision(), is_revoked ? revision : revision + 1);
    member_.Run();
  }
}

TEST_F(UsersInService, CVE_2026_33343_ANestedTxnIsLookedInto) {
  Add("eve");
  kw_range range{.key = ToSlice("secret")};
  const kw_op ops[] = {kPutSecret, {.kind = KW_OP_RANGE, .range = &range}};
  for (const kw_op& op : ops) {
    const kw_txn then{.then_ops = &op, .then_count = 1}, otherwise{.else_ops = &op, .else_count = 1};
    for (const kw_txn* nested : {&then, &otherwise}) {
      EXPECT_EQ(Do(ByUser("eve"), {.kind = KW_OP_TXN, .txn = nested}), kDenied);
    }
  }
  EXPECT_EQ(member_.state.mvcc->revision(), 1);
}

TEST_F(UsersInService, CVE_2026_44283_APutInATxnAsksForWhatItShowsAndForItsLease) {
  Add("eve");
  Grant("eve", KW_PERMISSION_WRITE, "secret");
  Grant("eve", KW_PERMISSION_WRITE, "other");
  ASSERT_EQ(AskLease(kItself, KW_REQ_LEASE_GRANT, 7), 0u);
  ASSERT_EQ(Do(kItself, {.kind = KW_OP_PUT, .key = ToSlice("hers"), .lease = 7}), 0u);

  EXPECT_EQ(Do(ByUser("eve"), kPutSecret), 0u);
  kw_op put = kPutSecret;
  put.flags = KW_PUT_PREV_KV;
  EXPECT_EQ(Do(ByUser("eve"), put), kDenied);
  put.flags = 0;
  put.lease = 7;
  EXPECT_EQ(Do(ByUser("eve"), put), kDenied);
  EXPECT_EQ(AskLease(ByUser("eve"), KW_REQ_LEASE_REVOKE, 7), kDenied);
  EXPECT_EQ(AskLease(ByUser("eve"), KW_REQ_LEASE_KEEP_ALIVE, 7), kDenied);

  Grant("eve", KW_PERMISSION_WRITE, "hers");
  EXPECT_EQ(Do(ByUser("eve"), put), 0u);
  EXPECT_EQ(AskLease(ByUser("eve"), KW_REQ_LEASE_TIME_TO_LIVE, 7), 0u);
  EXPECT_EQ(AskLease(ByUser("eve"), KW_REQ_LEASE_TIME_TO_LIVE, 7, KW_LEASE_WITH_KEYS), kDenied);
  Asked<kw_request> list(KW_REQ_LEASE_LIST);
  EXPECT_EQ(Ask(&list, ByUser("eve")), kDenied);
  EXPECT_EQ(AskLease(ByUser("eve"), KW_REQ_LEASE_REVOKE, 7), 0u);
}

TEST_F(UsersInService, GHSA_xg4h_6gfc_h4m8_WhoMayReadAKeyMayNotWatchAllThatFollow) {
  Add("eve");
  Grant("eve", KW_PERMISSION_READ, "a");

  OpenWatch(1, ByUser("eve"), "a", kOnward);
  OpenWatch(2, ByUser("eve"), "a", "b");
  OpenWatch(3, ByUser("eve"), "", kOnward);
  EXPECT_EQ(Heard(), Batches(3, {KW_WATCH_CANCELED, kDenied}));

  OpenWatch(4, ByUser("eve"), "a", "");
  EXPECT_EQ(Heard(), (Batches{{KW_WATCH_CREATED, 0}}));
}

TEST_F(UsersInService, CVE_2026_33413_WhoIsNobodyLearnsNothing) {
  for (uint16_t kind : {KW_REQ_MEMBER_LIST, KW_REQ_STATUS, KW_REQ_LEASE_LIST, KW_REQ_USER_LIST,
                        KW_REQ_ROLE_LIST, KW_REQ_AUTH_DISABLE}) {
    Asked<kw_request> asked(kind);
    EXPECT_EQ(Ask(&asked, kNobody), uint32_t{KW_DETAIL_USER_EMPTY}) << kind;
  }
  Asked<kw_compact_request> compact(KW_REQ_COMPACT), hash(KW_REQ_HASH_KV);
  EXPECT_EQ(Ask(&compact, kNobody), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Ask(&hash, kNobody), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(AskLease(kNobody, KW_REQ_LEASE_GRANT, 7), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(AskLease(kNobody, KW_REQ_LEASE_KEEP_ALIVE, 7), uint32_t{KW_DETAIL_USER_EMPTY});
  EXPECT_EQ(Do(kNobody, kPutSecret), uint32_t{KW_DETAIL_USER_EMPTY});
  Asked<kw_request> status(KW_REQ_AUTH_STATUS);
  EXPECT_EQ(Ask(&status, kNobody), 0u);
  EXPECT_EQ(status.reply->auth->is_enabled, 1u);
}

TEST_F(UsersInService, AVoidTokenIsRefusedAlsoWhereNoKeyIsTouched) {
  Asked<kw_txn_request> txn(KW_REQ_TXN), again(KW_REQ_TXN);
  EXPECT_EQ(Ask(&txn, {.kind = KW_CALLER_ANONYMOUS, .shown_at = 1}), uint32_t{KW_DETAIL_INVALID_AUTH_TOKEN});
  EXPECT_EQ(Ask(&again, kNobody), 0u);
}

// Such a token is from before a restore, and no later change of the password would be newer than it.
TEST_F(UsersInService, ATokenFromAFutureRevisionIsRefused) {
  kw_caller caller = ByUser("root");
  const kw_op put = {.kind = KW_OP_PUT, .key = ToSlice("k")};
  for (const uint64_t ahead : {0, 1}) {
    caller.shown_at = member_.state.users.revision() + ahead;
    const uint32_t expected = ahead == 0 ? KW_DETAIL_NONE : KW_DETAIL_INVALID_AUTH_TOKEN;
    AskedRange serializable("k"), linearizable("k");
    serializable.get()->flags = KW_REQ_SERIALIZABLE;
    Asked<kw_request> leases(KW_REQ_LEASE_LIST);
    EXPECT_EQ(Ask(&serializable, caller), expected);
    EXPECT_EQ(Ask(&linearizable, caller), expected);
    EXPECT_EQ(Ask(&leases, caller), expected);
    EXPECT_EQ(Do(caller, put), expected);

    WatchSink heard;
    member_.service.watches.Open(1 + ahead,
                                 {.size = sizeof(kw_watch), .caller = caller, .sink = &heard.sink});
    member_.service.watches.hub().Close(1 + ahead);
    member_.service.watches.Flush();
    EXPECT_EQ(heard.heard.at(0).second, expected);
  }
}

// Between the door and its turn somebody has taken the right away.
TEST_F(UsersInService, ACommandIsAskedForAgainWhenItIsApplied) {
  Add("eve");
  Grant("eve", KW_PERMISSION_WRITE, "secret");
  AskedPut put("secret");
  put.get()->caller = ByUser("eve");
  Asked<kw_user_request> revoke(KW_REQ_USER_REVOKE_ROLE);
  revoke.request.name = revoke.request.role = ToSlice("eve");
  revoke.get()->caller = kItself;

  member_.service.Submit(revoke.get());
  member_.service.Submit(put.get());
  member_.Run();

  EXPECT_TRUE(revoke.is_ok());
  EXPECT_EQ(put.outcome.detail, kDenied);
  EXPECT_EQ(member_.state.mvcc->revision(), 1);
}

TEST_F(UsersInService, WhoIsGrantedARightMeanwhileIsHeldToTheLimits) {
  const std::string value(1'400'000, 'v');
  for (const std::string_view key : {"a", "b", "c", "d", "e", "f", "g"}) {
    ASSERT_EQ(Do(kItself, {.kind = KW_OP_PUT, .key = ToSlice(key), .value = ToSlice(value)}), 0u);
  }
  ASSERT_EQ(User(KW_REQ_USER_ADD, "eve"), 0u);
  Asked<kw_user_request> grant(KW_REQ_USER_GRANT_ROLE);
  grant.request.name = ToSlice("eve");
  grant.request.role = ToSlice("root");
  grant.get()->caller = kItself;
  const std::vector<kw_cmp> compares(
      128, {.key = ToSlice("a"), .end = ToSlice("z"), .target = KW_CMP_VALUE, .relation = KW_CMP_NOT_EQUAL});
  Asked<kw_txn_request> txn(KW_REQ_TXN);
  txn.request.txn = {
      .cmps = compares.data(), .then_ops = &kPutSecret, .cmp_count = compares.size(), .then_count = 1};

  member_.service.Submit(grant.get());
  Commit();

  EXPECT_EQ(Ask(&txn, ByUser("eve")), KW_DETAIL_TOO_MANY_OPS);
}

TEST_F(UsersInService, AWatchEndsWithTheRightToIt) {
  Add("eve");
  Grant("eve", KW_PERMISSION_READ, "a");
  Grant("eve", KW_PERMISSION_READ, "b", "c");
  OpenWatch(1, ByUser("eve"), "a", "");
  OpenWatch(2, ByUser("eve"), "b", "c");
  OpenWatch(3, kItself, "", kOnward);
  EXPECT_EQ(Heard(), Batches(3, {KW_WATCH_CREATED, 0}));

  ASSERT_EQ(Role(KW_REQ_ROLE_REVOKE_PERMISSION, "eve", 0, "a"), 0u);
  ASSERT_EQ(Do(kItself, {.kind = KW_OP_PUT, .key = ToSlice("a")}), 0u);

  EXPECT_EQ(Heard(), (Batches{{KW_WATCH_CANCELED, kDenied}, {KW_WATCH_EVENTS, 0}}));
  ASSERT_EQ(Do(kItself, {.kind = KW_OP_PUT, .key = ToSlice("b")}), 0u);
  EXPECT_EQ(Heard(), Batches(2, {KW_WATCH_EVENTS, 0}));
}

TEST_F(UsersInService, AWatchOfNobodyEndsWhenUsersAreEnabled) {
  Enable(false);
  OpenWatch(1, kNobody, "a", "");
  EXPECT_EQ(Heard(), (Batches{{KW_WATCH_CREATED, 0}}));

  Enable(true);

  EXPECT_EQ(Heard(), (Batches{{KW_WATCH_CANCELED, KW_DETAIL_USER_EMPTY}}));
}

// Whoever knows the name of another member's user does not get by that way.
TEST_F(UsersInService, TheLeaderAsksForTheRightToALeaseOfAnotherMember) {
  Add("eve");
  ASSERT_EQ(AskLease(kItself, KW_REQ_LEASE_GRANT, 7), 0u);
  ASSERT_EQ(Do(kItself, {.kind = KW_OP_PUT, .key = ToSlice("hers"), .lease = 7}), 0u);
  std::string question;
  PutFixed64(&question, 99);
  question.push_back(1);
  PutFixed64(&question, 7);
  PutCaller(ByUser("eve"), &question);
  PutFixed64(&question, 0);
  member_.sent.Take();

  member_.Hear(FrameKind::kLeaseQuery, question);
  member_.Run();

  const std::vector<SentFrames::Frame> told = member_.sent.Take();
  ASSERT_EQ(told.size(), 1u);
  Reader reader(told[0].body());
  reader.Raw(24);
  EXPECT_EQ(reader.Fixed32(), kDenied);
}

TEST_F(UsersInService, OnlyThisNodeLearnsASecret) {
  Asked<kw_user_request> own(KW_REQ_USER_SECRET), of_root(KW_REQ_USER_SECRET);
  own.request.name = of_root.request.name = ToSlice("root");

  EXPECT_EQ(Ask(&of_root, ByUser("root")), kDenied);
  EXPECT_EQ(Ask(&own, kItself), 0u);
  EXPECT_EQ(own.reply->auth->token_key.len, 32u);
}

TEST_F(UsersInService, ALoginToARestoredClusterWaitsForTheTokenKey) {
  auth::Users& users = member_.state.users;
  ASSERT_TRUE(users.Restore(0, auth::Encode(auth::Settings{true, users.revision(), 1, ""})));
  Asked<kw_user_request> login(KW_REQ_USER_SECRET);
  login.request.name = ToSlice("root");
  login.get()->caller = kItself;
  member_.service.Submit(login.get());
  member_.Run();
  EXPECT_EQ(login.answers, 0);

  for (int i = 0; i < 2; ++i) {
    member_.service.Tick();
    member_.Run();
  }

  ASSERT_TRUE(login.is_ok());
  EXPECT_EQ(login.reply->auth->token_key.len, 32u);
}

TEST_F(UsersInService, AListOfManyUsersHoldsNoTurn) {
  std::vector<std::string> names = {"root"};
  for (int i = 0; i < 50; ++i) {
    names.push_back("user" + std::to_string(100 + i));
    ASSERT_EQ(User(KW_REQ_USER_ADD, names.back()), 0u);
  }
  Asked<kw_request> list(KW_REQ_USER_LIST);
  list.get()->caller = kItself;
  const auto turn = [this] { member_.service.reads.Run(10); };
  member_.service.Submit(list.get());
  member_.service.reads.Ask();
  member_.Drain();

  for (int i = 0; i < 3; ++i) turn();
  EXPECT_EQ(list.answers, 0);
  Asked<kw_user_request> remove(KW_REQ_USER_DELETE);
  remove.request.name = ToSlice(names.back());
  remove.get()->caller = kItself;
  member_.service.Submit(remove.get());
  Commit();
  member_.Run();  // All turns that it needs, and those of the list.
  ASSERT_TRUE(remove.is_ok());
  names.pop_back();

  ASSERT_TRUE(list.is_ok());
  std::vector<std::string> found;
  for (size_t i = 0; i < list.reply->auth->name_count; ++i) {
    found.emplace_back(ToView(list.reply->auth->names[i]));
  }
  EXPECT_EQ(found, names);
}

// ---- external identities ---------------------------------------------------------------------------------

TEST_F(UsersInService, AnExternalNameGrantsNothingOfTheStoredUserWithThatName) {
  Add("alice");
  ASSERT_EQ(Role(KW_REQ_ROLE_ADD, "dev"), 0u);
  const auto ask_user = [this](uint16_t kind, std::string_view name, std::string_view fields) {
    Asked<kw_user_request> asked(kind);
    asked.request.name = ToSlice(name);
    return Ask(&asked, ByExternal(fields));
  };
  const auto get_role = [this](std::string_view name, std::string_view fields) {
    Asked<kw_role_request> asked(KW_REQ_ROLE_GET);
    asked.request.name = ToSlice(name);
    return Ask(&asked, ByExternal(fields));
  };

  EXPECT_EQ(Do(ByExternal("root\0\0dev\0"sv), kPutSecret), kDenied);
  EXPECT_EQ(ask_user(KW_REQ_USER_GET, "alice", "alice\0\0dev\0"sv), kDenied);
  EXPECT_EQ(ask_user(KW_REQ_USER_GET, "", "alice\0\0dev\0"sv), kDenied);
  EXPECT_EQ(ask_user(KW_REQ_USER_CHANGE_PASSWORD, "alice", "alice\0\0dev\0"sv), kDenied);
  EXPECT_EQ(get_role("alice", "alice\0\0dev\0"sv), kDenied);
  EXPECT_EQ(get_role("dev", "alice\0\0dev\0"sv), 0u);
  // These are mapped to a stored user.
  EXPECT_EQ(ask_user(KW_REQ_USER_GET, "alice", "ada\0alice\0"sv), 0u);
  EXPECT_EQ(Do(ByExternal("ada\0root\0"sv), kPutSecret), 0u);
  EXPECT_EQ(Do(ByExternal("ada\0deleted\0"sv), kPutSecret), kDenied);
}

// ---- nobody observes or changes more than was granted ----------------------------------------------------

// Right and key by key, from the changes alone.
struct NaiveRights {
  struct Range {
    uint32_t kind;
    std::string key, end;
    bool Has(std::string_view of) const {
      if (end.empty()) return of == key;
      return of >= key && (end == kOnward || of < end);
    }
  };
  std::map<std::string, std::vector<Range>, std::less<>> ranges;  // By role.
  // By the name in the caller. The external identities have the names of stored users, whose rights they must not get.
  const std::map<std::string_view, std::vector<std::string>> roles = {
      {"alice", {"alice"}},
      {"bob", {"bob"}},
      {"root\0\0bob\0ops\0unknown\0"sv, {"bob", "ops"}},
      {"alice\0\0ops\0"sv, {"ops"}},
      {"bob\0alice\0ops\0"sv, {"alice", "ops"}}};
  bool May(std::string_view user, uint32_t kind, std::string_view key) const {
    return std::ranges::any_of(roles.at(user), [&](const std::string& role) {
      const auto at = ranges.find(role);
      return at != ranges.end() && std::any_of(at->second.begin(), at->second.end(), [&](const Range& range) {
               return (range.kind == kind || range.kind == KW_PERMISSION_READ_WRITE) && range.Has(key);
             });
    });
  }
};

class UsersAgainstAModel : public UsersInService {
 protected:
  struct Pair {
    int64_t mod_revision = 0, lease = 0;
    friend bool operator==(const Pair&, const Pair&) = default;
  };
  using Pairs = std::map<std::string, Pair>;

  kw_caller caller() const { return user_.ends_with('\0') ? ByExternal(user_) : ByUser(user_); }
  size_t Draw(size_t below) { return random_() % below; }
  std::string DrawKey() { return std::string(1, static_cast<char>('a' + Draw(6))); }
  std::string DrawEnd(std::string_view key) {
    const size_t what = Draw(4);
    if (what == 0) return std::string(kOnward);
    return what == 1 ? std::string(1, static_cast<char>(key[0] + 1 + Draw(3))) : "";
  }
  Pairs Everything() {
    AskedRange all("a");
    all.request.range.end = ToSlice(kOnward);
    EXPECT_EQ(Ask(&all, kItself), 0u);
    Pairs pairs;
    for (size_t i = 0; i < all.found(); ++i) {
      const mvcc::RecordFields fields = FieldsOf(all.reply->results[0].records[i]);
      pairs[std::string(fields.key)] = {fields.mod_revision, fields.lease};
    }
    return pairs;
  }
  // Those of the range, or none if one of them was not granted.
  size_t CountGranted(const Pairs& pairs, const NaiveRights::Range& range) const {
    size_t count = 0;
    for (const auto& [key, pair] : pairs) {
      if (!range.Has(key)) continue;
      if (!model_.May(user_, range.kind, key)) return SIZE_MAX;
      ++count;
    }
    return count;
  }
  // A number tells of keys, too.
  void CheckCount(const kw_op_result* result, const Pairs& before, std::string_view key,
                  std::string_view end) {
    while (result->nested_count != 0) result = result->nested;
    if (result->kind == KW_OP_PUT) return;
    const uint32_t kind = result->kind == KW_OP_RANGE ? KW_PERMISSION_READ : KW_PERMISSION_WRITE;
    const size_t granted = CountGranted(before, {kind, std::string(key), std::string(end)});
    EXPECT_EQ(static_cast<size_t>(result->count), granted) << user_ << " is told of " << key << " to " << end;
  }
  // All that the reply shows was granted.
  void CheckSeen(const kw_op_result* results, size_t count) {
    for (size_t i = 0; i < count; ++i) {
      for (size_t j = 0; j < results[i].record_count; ++j) {
        const mvcc::RecordFields fields = FieldsOf(results[i].records[j]);
        EXPECT_TRUE(model_.May(user_, KW_PERMISSION_READ, fields.key)) << user_ << " sees " << fields.key;
      }
      CheckSeen(results[i].nested, results[i].nested_count);
    }
  }
  void CheckChanged(const Pairs& before) {
    const Pairs after = Everything();
    std::set<std::string> changed;
    for (const auto& [key, pair] : before) {
      if (!after.contains(key) || after.at(key) != pair) changed.insert(key);
    }
    for (const auto& [key, pair] : after) {
      if (!before.contains(key)) changed.insert(key);
    }
    for (const std::string& key : changed) {
      EXPECT_TRUE(model_.May(user_, KW_PERMISSION_WRITE, key)) << user_ << " changes " << key;
    }
  }
  // What has happened since the last call was heard by those only who may know.
  void CheckHeard() {
    (void)Heard();
    for (auto& [user, sink] : sinks_) {
      for (const std::string& key : std::exchange(sink.keys, {})) {
        EXPECT_TRUE(model_.May(user, KW_PERMISSION_READ, key)) << user << " hears of " << key;
        ++heard_;
      }
    }
  }
  void AskForKeysOfALease() {
    Asked<kw_lease_request> asked(KW_REQ_LEASE_TIME_TO_LIVE);
    asked.request.id = static_cast<int64_t>(1 + Draw(2));
    asked.request.lease_flags = KW_LEASE_WITH_KEYS;
    if (Ask(&asked, caller()) != 0) return;
    for (size_t i = 0; i < asked.reply->lease->key_count; ++i) {
      const std::string_view key = ToView(asked.reply->lease->keys[i]);
      EXPECT_TRUE(model_.May(user_, KW_PERMISSION_READ, key)) << user_ << " is told of " << key;
    }
  }
  void AskForARange() {
    const std::string key = DrawKey(), end = DrawEnd(key);
    AskedRange range(key);
    range.request.range.end = ToSlice(end);
    range.request.range.flags = Draw(2) == 0 ? KW_RANGE_COUNT_ONLY : 0;
    range.get()->flags = Draw(2) == 0 ? KW_REQ_SERIALIZABLE : 0;
    const Pairs all = Everything();
    const uint32_t detail = Ask(&range, caller());
    const bool may = model_.May(user_, KW_PERMISSION_READ, key);
    EXPECT_TRUE(!end.empty() || (detail == 0) == may) << user_ << " asks for " << key << ": " << detail;
    if (detail != 0) return;
    CheckSeen(range.reply->results, range.reply->result_count);
    CheckCount(range.reply->results, all, key, end);
  }
  // Granted if all keys of these leases are, and only then.
  void ExpectOfLeases(uint32_t detail, uint32_t kind, std::initializer_list<int64_t> leases) {
    bool may = true;
    for (const auto& [key, pair] : Everything()) {
      const bool is_held = std::find(leases.begin(), leases.end(), pair.lease) != leases.end();
      may = may && (!is_held || model_.May(user_, kind, key));
    }
    EXPECT_EQ(detail, may ? 0 : kDenied) << user_;
  }
  void AskForLeases() {
    const int64_t lease = static_cast<int64_t>(1 + Draw(2));
    ExpectOfLeases(AskLease(caller(), KW_REQ_LEASE_KEEP_ALIVE, lease), KW_PERMISSION_WRITE, {lease});
    Asked<kw_request> list(KW_REQ_LEASE_LIST);
    ExpectOfLeases(Ask(&list, caller()), KW_PERMISSION_READ, {1, 2});
  }
  void ChangeRights() {
    NaiveRights::Range range{static_cast<uint32_t>(Draw(3)), DrawKey(), ""};
    range.end = DrawEnd(range.key);
    const std::vector<std::string>& roles = model_.roles.at(user_);
    const std::string& role = roles[Draw(roles.size())];
    std::vector<NaiveRights::Range>& ranges = model_.ranges[role];
    const auto known = std::find_if(ranges.begin(), ranges.end(), [&](const NaiveRights::Range& one) {
      return one.key == range.key && one.end == range.end;
    });
    if (Draw(2) == 0) {
      Grant(role, range.kind, range.key, range.end);
      if (known == ranges.end()) {
        ranges.push_back(range);
      } else {
        known->kind = range.kind;
      }
      return;
    }
    const uint32_t detail = Role(KW_REQ_ROLE_REVOKE_PERMISSION, role, 0, range.key, range.end);
    EXPECT_EQ(detail == 0, known != ranges.end());
    if (known != ranges.end()) ranges.erase(known);
  }
  // One operation, plain or in a txn within a txn, maybe with a compare.
  void AskForSomething() {
    const std::string key = DrawKey(), end = DrawEnd(key);
    const kw_range range{.key = ToSlice(key), .end = ToSlice(end)};
    kw_op op{.kind = static_cast<uint32_t>(KW_OP_RANGE + Draw(3)), .key = ToSlice(key)};
    op.flags = Draw(2) == 0 ? 1 : 0;  // The previous pair.
    if (op.kind == KW_OP_RANGE) op.range = &range;
    if (op.kind == KW_OP_DELETE) op.end = ToSlice(end);
    if (op.kind == KW_OP_PUT) op.lease = static_cast<int64_t>(Draw(3));
    const std::string compared = DrawKey();
    const kw_cmp compare{.key = ToSlice(compared), .target = KW_CMP_VERSION, .relation = KW_CMP_EQUAL};
    kw_txn inner{.cmps = &compare, .then_ops = &op, .else_ops = &op, .then_count = 1, .else_count = 1};
    inner.cmp_count = Draw(2);
    const kw_op nested{.kind = KW_OP_TXN, .txn = &inner};
    Asked<kw_txn_request> asked(KW_REQ_TXN);
    asked.request.txn = Draw(2) == 0 ? inner : kw_txn{.then_ops = &nested, .then_count = 1};
    const Pairs before = Everything();

    const uint32_t detail = Ask(&asked, caller());

    if (asked.is_ok()) {
      CheckSeen(asked.reply->results, asked.reply->result_count);
      CheckCount(asked.reply->results, before, key, end);
      EXPECT_TRUE(inner.cmp_count == 0 || model_.May(user_, KW_PERMISSION_READ, compared));
      for (const auto& [held, pair] : before) {
        const bool is_tied = op.kind == KW_OP_PUT && op.lease != 0 && pair.lease == op.lease;
        EXPECT_TRUE(!is_tied || model_.May(user_, KW_PERMISSION_WRITE, held)) << held;
      }
    }
    CheckChanged(before);
    // Nor is anything refused that was granted.
    const bool is_simple = inner.cmp_count == 0 && op.flags == 0 && op.lease == 0 && op.end.len == 0 &&
                           (op.kind != KW_OP_RANGE || end.empty());
    const uint32_t kind = op.kind == KW_OP_RANGE ? KW_PERMISSION_READ : KW_PERMISSION_WRITE;
    const bool may = model_.May(user_, kind, key);
    EXPECT_TRUE(!is_simple || (detail == 0) == may) << user_ << " asks for " << key << ": " << detail;
  }

  // KEYWAY_SEED=N draws others.
  static uint32_t Seed() {
    const char* const text = std::getenv("KEYWAY_SEED");
    return text == nullptr ? 20261223 : static_cast<uint32_t>(std::strtoul(text, nullptr, 10));
  }

  std::mt19937 random_{Seed()};
  NaiveRights model_;
  std::string user_;
  std::map<std::string, WatchSink> sinks_;  // By user.
  size_t heard_ = 0;
};

TEST_F(UsersAgainstAModel, NobodyObservesOrChangesMoreThanWasGranted) {
  SCOPED_TRACE("KEYWAY_SEED=" + std::to_string(Seed()));
  for (const char* user : {"alice", "bob"}) Add(user);
  ASSERT_EQ(Role(KW_REQ_ROLE_ADD, "ops"), 0u);
  for (int64_t lease : {1, 2}) ASSERT_EQ(AskLease(kItself, KW_REQ_LEASE_GRANT, lease), 0u);
  for (int step = 0; step < 6000 && !HasFailure(); ++step) {
    user_ = std::next(model_.roles.begin(), static_cast<ptrdiff_t>(Draw(model_.roles.size())))->first;
    const size_t what = Draw(17);
    if (what < 3) {
      ChangeRights();
    } else if (what == 3) {
      const Pairs before = Everything();
      const int64_t lease = static_cast<int64_t>(1 + Draw(2));
      (void)AskLease(caller(), KW_REQ_LEASE_REVOKE, lease);
      CheckChanged(before);
      (void)AskLease(kItself, KW_REQ_LEASE_GRANT, lease);
    } else if (what == 4) {
      AskForKeysOfALease();
    } else if (what == 5) {
      const std::string key = DrawKey();
      OpenWatch(static_cast<uint64_t>(step + 1), caller(), key, DrawEnd(key), &sinks_[user_],
                Draw(2) == 0 ? KW_WATCH_PREV_KV : 0);
    } else if (what == 6) {
      AskForLeases();
    } else if (what < 9) {
      AskForARange();
    } else {
      AskForSomething();
    }
    CheckHeard();
  }
  EXPECT_GT(heard_, 100u);
}

}  // namespace
}  // namespace keyway::core
