// SPDX-License-Identifier: Apache-2.0
//
// Grants and revocations race with writes, reads, watches and changes of leader, while members die, are cut off, freeze and
// come back, by way of a snapshot if need be. What was answered to the one who grants holds for whoever asks afterwards, at
// any member. `make sim-users SEEDS=n` runs n seeds.
#include <gtest/gtest.h>

#include <array>
#include <cstdlib>
#include <deque>
#include <string>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/mvcc/record.h"
#include "kernel/service/testing/service_test_util.h"
#include "tests/sim/history/random.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

using core::Asked;

constexpr std::string_view kSecret = "secret ";  // And the round in which it was written.
constexpr uint32_t kDenied = KW_DETAIL_PERMISSION_DENIED;
constexpr std::array<std::string_view, 3> kUsers = {"alice", "bob",
                                                    "carol"};  // Each with a role and a key of that name.

// Carol is an external identity, whose role travels with her commands. She has the name "root", which must grant nothing.
kw_caller CallerOf(std::string_view user) {
  using std::literals::operator""sv;
  if (user == "carol") return {.kind = KW_CALLER_EXTERNAL, .name = ToSlice("root\0\0carol\0"sv)};
  return {.kind = user.empty() ? KW_CALLER_INTERNAL : KW_CALLER_USER, .name = ToSlice(user)};
}

// A watch, and what it has heard. Whoever is granted a key again may read all that was in it, so a secret is told too early
// only if its round is after that of the last grant.
struct Watched {
  size_t node = 0;
  const size_t* granted = nullptr;
  size_t refused = 0, secrets = 0;
  bool is_lost = false;  // With its node, or because that was impaired.

  void Hear(const kw_watch_batch& batch) {
    refused += batch.kind == KW_WATCH_CANCELED && batch.detail == kDenied ? 1 : 0;
    is_lost = is_lost || (batch.kind == KW_WATCH_CANCELED && batch.detail == KW_DETAIL_STOPPED);
    for (size_t i = 0; i < batch.event_count; ++i) {
      mvcc::RecordFields fields;
      EXPECT_TRUE(mvcc::DecodeRecord(ToView(batch.events[i]->record), &fields));
      if (!fields.value.starts_with(kSecret)) continue;
      secrets += std::stoul(std::string(fields.value.substr(kSecret.size()))) > *granted ? 1 : 0;
    }
  }
};

enum class Answer { kDone, kDenied, kNone };  // kNone: the leader was lost, say.

class UsersInCluster {
 public:
  explicit UsersInCluster(uint64_t seed)
      : random_(seed), cluster_(seed, Settings(seed), false), script_(&cluster_) {
    cluster_.StartAll();
    for (const std::string_view name : {std::string_view("root"), kUsers[0], kUsers[1], kUsers[2]}) {
      EXPECT_TRUE(script_.Put(0, std::string(name), "0"));
      Asked<kw_user_request> add(KW_REQ_USER_ADD), grant(KW_REQ_USER_GRANT_ROLE);
      Asked<kw_role_request> role(KW_REQ_ROLE_ADD);
      add.request.name = role.request.name = grant.request.name = grant.request.role = ToSlice(name);
      EXPECT_EQ(Ask(0, &add), Answer::kDone);
      EXPECT_EQ(Ask(0, &role), Answer::kDone);
      EXPECT_EQ(Ask(0, &grant), Answer::kDone);
    }
    Asked<kw_request> finalize(KW_REQ_FINALIZE_UPGRADE);
    EXPECT_EQ(Ask(0, &finalize), Answer::kDone);
    Asked<kw_request> enable(KW_REQ_AUTH_ENABLE);
    EXPECT_EQ(Ask(0, &enable), Answer::kDone);
  }

  // Until it is so.
  void Let(std::string_view user, bool may, size_t node) {
    for (int tries = 0; tries < 10; ++tries) {
      Asked<kw_role_request> change(may ? KW_REQ_ROLE_GRANT_PERMISSION : KW_REQ_ROLE_REVOKE_PERMISSION);
      const kw_permission permission{KW_PERMISSION_READ_WRITE, 0, ToSlice(user), {}};
      change.request.name = ToSlice(user);
      change.request.permission = &permission;
      const Answer answer = Ask(node, &change);
      if (answer == Answer::kDone || change.outcome.detail == KW_DETAIL_PERMISSION_NOT_GRANTED) return;
    }
    ADD_FAILURE() << "no answer to a change of " << user;
  }
  Answer Put(size_t node, std::string_view by, std::string_view key, std::string_view value) {
    core::AskedPut put(key, value);
    return Ask(node, &put, by);
  }
  Answer Get(size_t node, std::string_view by, std::string_view key) {
    core::AskedRange get(key);
    return Ask(node, &get, by);
  }
  // Asks for everything that a member can give without the leader, and returns how much of it succeeded.
  int CountLocalSuccesses(size_t node, std::string_view by) {
    core::AskedRange get(by);
    get.get()->flags = KW_REQ_SERIALIZABLE;
    Asked<kw_snapshot_request> backup(KW_REQ_SNAPSHOT);
    Asked<kw_compact_request> hash(KW_REQ_HASH_KV);
    const std::array<kw_request*, 3> requests = {get.get(), backup.get(), hash.get()};
    for (kw_request* request : requests) {
      request->caller = CallerOf(by);
      cluster_.Submit(node, request);
    }
    KW_CHECK(cluster_.RunUntil(cluster_.scheduler().now_ns() + 60 * kSecond,
                               [&] { return get.answers + backup.answers + hash.answers == 3; }));
    return int{get.is_ok()} + int{backup.is_ok()} + int{hash.is_ok()};
  }
  // Returns whether the member takes the user for an administrator in a diagnosis.
  bool MayDiagnoseAsAdministrator(size_t node, std::string_view by) {
    Asked<kw_rule_request> limits(KW_REQ_RULE_LIST);
    limits.request.rule_kind = KW_RULE_LIMIT;
    limits.get()->flags = KW_REQ_SERIALIZABLE;
    limits.get()->caller = CallerOf(by);
    cluster_.Submit(node, limits.get());
    KW_CHECK(cluster_.RunUntil(cluster_.scheduler().now_ns() + 60 * kSecond, [&] { return limits.answers == 1; }));
    return limits.is_ok();
  }
  void SetAdministrator(std::string_view user, bool is_admin, size_t node) {
    Asked<kw_user_request> change(is_admin ? KW_REQ_USER_GRANT_ROLE : KW_REQ_USER_REVOKE_ROLE);
    change.request.name = ToSlice(user);
    change.request.role = ToSlice("root");
    EXPECT_EQ(Ask(node, &change), Answer::kDone);
  }
  // `granted`: the round in which the user was given the key the last time. Outlives this.
  void Watch(size_t node, std::string_view user, const size_t* granted) {
    if (!cluster_.IsUp(node)) return;
    kw_watch watch{.size = sizeof watch, .key = ToSlice(user), .credit_bytes = 1 << 20, .sink = &sink_};
    watch.caller = CallerOf(user);
    watch.ctx = &watches_.emplace_back(Watched{.node = node, .granted = granted});
    cluster_.WatchOpen(node, watch);
  }
  void MoveLeader() {
    for (size_t slot = 0; slot < 3; ++slot) {
      const size_t next = (slot + 1) % 3;
      if (!IsHere(slot) || !IsHere(next)) continue;
      if (cluster_.node(slot).core()->raft()->role() != raft::Role::kLeader) continue;
      Asked<kw_member_request> move(KW_REQ_MOVE_LEADER);
      move.request.id = cluster_.node(next).core()->member_id();
      (void)Ask(slot, &move);  // It may have lost the lead by itself.
      return;
    }
  }

  // ---- members that are away for a while, one at a time ----
  bool IsHere(size_t node) {
    return node != away_ || (cluster_.scheduler().now_ns() >= back_ns_ && cluster_.IsUp(node));
  }
  size_t AnyHere() {
    size_t node = random_.Below(3);
    while (!IsHere(node)) node = (node + 1) % 3;
    return node;
  }
  // Soon, so that what is asked next is under way.
  void TakeAway(size_t node) {
    const uint64_t begin_ns = random_.Below(20) * kMillisecond;
    const uint64_t for_ns = static_cast<uint64_t>(random_.Between(20, 3000)) * kMillisecond;
    away_ = node;
    back_ns_ = cluster_.scheduler().now_ns() + begin_ns + for_ns;
    cluster_.scheduler().After(begin_ns, [this, node, for_ns, how = random_.Below(4)] {
      if (how == 0) return cluster_.node(node).Pause(back_ns_);
      if (how == 1) {
        Cut(node, true);
        return cluster_.scheduler().After(for_ns, [this, node] { Cut(node, false); });
      }
      for (Watched& watch : watches_)
        watch.is_lost = watch.is_lost || (watch.node == node && watch.refused == 0);
      if (how == 2) return cluster_.StopMachine(node, for_ns);
      cluster_.KillMachine(node, /*power_loss=*/true);
      cluster_.PlanRestart(node, for_ns);
    });
  }
  void AwaitAll() {
    EXPECT_TRUE(cluster_.RunUntil(cluster_.scheduler().now_ns() + 60 * kSecond,
                                  [&] { return IsHere(0) && IsHere(1) && IsHere(2); }));
  }

  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }
  HistoryRandom& random() { return random_; }
  Cluster& cluster() { return cluster_; }
  const std::deque<Watched>& watches() const { return watches_; }

 private:
  // Who was away is often given a snapshot.
  static Swarm Settings(uint64_t seed) {
    Swarm swarm;
    swarm.spares = 0;
    swarm.log_entries_kept = seed % 2 == 0 ? 1000 : 2;
    swarm.log_entries_per_truncation = 1;
    return swarm;
  }
  void Cut(size_t node, bool is_cut) {
    for (size_t other = 0; other < 3; ++other) {
      if (other == node) continue;
      cluster_.network().Block(node, other, is_cut);
      cluster_.network().Block(other, node, is_cut);
    }
  }
  // By a user, or by the kernel itself.
  template <typename Request>
  Answer Ask(size_t node, Asked<Request>* asked, std::string_view by = {}) {
    asked->get()->caller = CallerOf(by);
    cluster_.Submit(node, asked->get());
    // Each request is answered, at the latest when it has waited for too long.
    cluster_.RunUntil(cluster_.scheduler().now_ns() + 60 * kSecond, [&] { return asked->answers != 0; });
    KW_CHECK(asked->answers == 1);
    if (asked->outcome.ok()) return Answer::kDone;
    if (asked->outcome.detail == kDenied) return Answer::kDenied;
    Pass(10 * kSecond);  // It may still be applied.
    return Answer::kNone;
  }

  HistoryRandom random_;
  kw_watch_sink sink_{this, [](void*, kw_delivery* delivery) {
                        for (size_t i = 0; i < delivery->batch_count; ++i) {
                          static_cast<Watched*>(delivery->batches[i].watch_ctx)->Hear(delivery->batches[i]);
                        }
                        delivery->release(delivery);
                      }};
  std::deque<Watched> watches_;  // Outlive the cluster.
  size_t away_ = 0;
  uint64_t back_ns_ = 0;
  Cluster cluster_;
  Script script_;
};

// Returns how many requests of users have got an answer.
size_t Race(uint64_t seed) {
  std::array<size_t, kUsers.size()> granted{};
  UsersInCluster users(seed);
  HistoryRandom& random = users.random();
  std::array<bool, kUsers.size()> may{};
  size_t answers = 0;
  for (size_t round = 0; round < 24 && !testing::Test::HasFailure(); ++round) {
    const size_t nth = random.Below(kUsers.size());
    const std::string_view user = kUsers[nth], neighbour = kUsers[(nth + 1) % kUsers.size()];
    may[nth] = !may[nth];
    if (may[nth]) granted[nth] = round;
    if (random.Percent(25)) users.MoveLeader();
    const size_t victim = random.Below(3);
    const bool are_all_here = users.IsHere(0) && users.IsHere(1) && users.IsHere(2);
    if (are_all_here && random.Percent(40)) users.TakeAway(victim);
    const size_t admin = users.AnyHere(), other = users.AnyHere();
    // It has still to hear of the change when the user comes.
    if (other != admin) users.cluster().node(other).KeepCoreBusy(random.Below(80) * kMillisecond);
    users.Let(user, may[nth], admin);

    const Answer wrong = may[nth] ? Answer::kDenied : Answer::kDone;
    for (const Answer answer : {users.Put(other, user, user, "own"), users.Get(other, user, user)}) {
      EXPECT_NE(answer, wrong) << user << " in round " << round;
      answers += answer != Answer::kNone ? 1 : 0;
    }
    EXPECT_NE(users.Get(other, user, neighbour), Answer::kDone) << user << " in round " << round;
    (void)users.Put(admin, "root", user, may[nth] ? "shared" : std::string(kSecret) + std::to_string(round));
    users.Pass(200 * kMillisecond);
    for (size_t node = 0; may[nth] && node < 3; ++node) users.Watch(node, user, &granted[nth]);
    users.Pass(50 * kMillisecond);
  }
  users.AwaitAll();
  for (const std::string_view user : kUsers) users.Let(user, false, 0);
  users.Pass(5 * kSecond);
  for (const Watched& watch : users.watches()) {
    EXPECT_EQ(watch.refused, watch.is_lost ? 0u : 1u) << "on node " << watch.node + 1;
    EXPECT_EQ(watch.secrets, 0u);
  }
  EXPECT_EQ(users.cluster().failure(), "");
  std::string why;
  EXPECT_TRUE(users.cluster().RunUntil(users.cluster().scheduler().now_ns() + 20 * kSecond, [&] {
    return users.cluster().IsTogether(&why);
  })) << why;  // And of one digest.
  return answers;
}

TEST(Users, WhatWasRevokedIsOverAtEveryMember) {
  const char* text = std::getenv("KEYWAY_USERS_SEEDS");
  const uint64_t seeds = text == nullptr ? 5 : std::strtoull(text, nullptr, 10);
  size_t answers = 0;
  for (uint64_t seed = 1; seed <= seeds && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    answers += Race(seed);
  }
  EXPECT_TRUE(HasFailure() || answers > 40 * seeds) << answers;  // Of 48 each.
}

// The member returns by its log or by a snapshot, and the user comes at any moment from its start on.
TEST(Users, AReturningMemberGrantsNothingByItsOldUsers) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    UsersInCluster users(seed);
    const size_t granted = 0;
    users.SetAdministrator("alice", true, 0);
    users.Pass(2 * kSecond);
    ASSERT_EQ(users.CountLocalSuccesses(2, "alice"), 3);
    users.cluster().KillMachine(2, /*power_loss=*/seed % 3 == 0);
    users.Pass(3 * kSecond);
    for (int i = 0; i < 10; ++i) ASSERT_EQ(users.Put(0, "root", "alice", "shared"), Answer::kDone);
    users.SetAdministrator("alice", false, 0);

    ASSERT_TRUE(users.cluster().StartAlone(2));
    users.cluster().node(2).log_hangs_until_ns = users.cluster().scheduler().now_ns() + seed / 4 * kSecond;
    users.Pass(seed % 4 * 150 * kMillisecond);
    users.Watch(2, "alice", &granted);

    EXPECT_EQ(users.CountLocalSuccesses(2, "alice"), 0);
    users.Pass(kSecond);
    EXPECT_EQ(users.watches().back().refused, 1U);
    EXPECT_EQ(users.CountLocalSuccesses(2, "root"), 3);
    EXPECT_EQ(users.cluster().failure(), "");
  }
}

TEST(Users, AMemberThatKnowsItIsBehindGrantsNothingAfterItLosesTheLeader) {
  UsersInCluster users(1);
  users.SetAdministrator("alice", true, 0);
  users.Pass(2 * kSecond);
  users.cluster().KillMachine(2, /*power_loss=*/false);
  users.Pass(3 * kSecond);
  users.SetAdministrator("alice", false, 0);
  ASSERT_TRUE(users.cluster().StartAlone(2));
  users.cluster().node(2).log_hangs_until_ns = users.cluster().scheduler().now_ns() + 6 * kSecond;
  users.Pass(kSecond);

  for (const size_t slot : {0, 1}) users.cluster().KillMachine(slot, /*power_loss=*/false);
  users.Pass(4 * kSecond);
  for (const size_t slot : {0, 1}) ASSERT_TRUE(users.cluster().StartAlone(slot));

  EXPECT_EQ(users.CountLocalSuccesses(2, "alice"), 0);
  EXPECT_EQ(users.cluster().failure(), "");
}

TEST(Users, AMemberThatRestartsAloneServesNoDataUntilItHasAQuorum) {
  UsersInCluster users(1);
  users.SetAdministrator("alice", true, 0);
  users.Pass(2 * kSecond);
  users.cluster().KillMachine(2, /*power_loss=*/false);
  users.Pass(3 * kSecond);
  users.SetAdministrator("alice", false, 0);
  for (const size_t slot : {0, 1}) users.cluster().KillMachine(slot, /*power_loss=*/false);

  ASSERT_TRUE(users.cluster().StartAlone(2));
  users.Pass(60 * kSecond);
  EXPECT_EQ(users.CountLocalSuccesses(2, "alice"), 0);
  EXPECT_EQ(users.CountLocalSuccesses(2, "root"), 0);

  ASSERT_TRUE(users.cluster().StartAlone(0));
  users.Pass(10 * kSecond);
  EXPECT_EQ(users.CountLocalSuccesses(2, "alice"), 0);
  EXPECT_EQ(users.CountLocalSuccesses(2, "root"), 3);
  EXPECT_EQ(users.cluster().failure(), "");
}

// The power fails as soon as the member has applied the revocation, and it restarts without a quorum.
TEST(Users, AChangeThatAMemberHasAppliedSurvivesItsCrash) {
  for (uint64_t seed = 1; seed <= 6; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    UsersInCluster users(seed);
    const size_t node = seed % 3;
    users.SetAdministrator("alice", true, 0);
    users.Pass(2 * kSecond);
    users.SetAdministrator("alice", false, node);
    for (size_t slot = 0; slot < 3; ++slot) users.cluster().KillMachine(slot, /*power_loss=*/true);

    ASSERT_TRUE(users.cluster().StartAlone(node));

    EXPECT_FALSE(users.MayDiagnoseAsAdministrator(node, "alice"));
    EXPECT_TRUE(users.MayDiagnoseAsAdministrator(node, "root"));
    EXPECT_EQ(users.cluster().failure(), "");
  }
}

}  // namespace
}  // namespace keyway::sim
