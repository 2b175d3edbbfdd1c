// SPDX-License-Identifier: Apache-2.0
//
// Closed prefixes in a simulated cluster. Clients keep writing and reading while an operator closes, purges and reopens a
// prefix, and while members crash, are cut off, and catch up by snapshots.
#include "keyway/closed_prefix.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "kernel/service/testing/service_test_util.h"
#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr std::string_view kMoved = "/moved/";
constexpr std::string_view kMovedEnd = "/moved0";

class PrefixMove {
 public:
  explicit PrefixMove(uint64_t seed) : random_(seed), cluster_(seed, MakeSwarm(), false), script_(&cluster_) {
    cluster_.StartAll();
    EXPECT_TRUE(script_.Put(0, "first", "1"));
    Pass(kSecond);
  }

  // Closes the prefix under load and a fault, perhaps purges it, and reopens it.
  void RunRound(bool purges) {
    is_loaded_ = true;
    GrantLease();
    Pass(200 * kMillisecond);
    WatchAllMembers();
    InjectFault();
    Pass(random_.Below(50) * kMillisecond);
    ChangeRule(kClosePrefixValue);
    const Closure closure = {.acknowledged_ns = cluster_.now_ns(), .revision = ReadClosingRevision()};
    Pass(300 * kMillisecond);
    Heal();
    for (const std::unique_ptr<Watcher>& watcher : watchers_) EXPECT_TRUE(watcher->has_ended);
    CheckKeys(closure.revision, /*is_purged=*/false);
    if (purges) {
      InjectFault();
      ChangeRule(kPurgePrefixValue);
      Pass(100 * kMillisecond);
      Heal();
      CheckKeys(closure.revision, /*is_purged=*/true);
      purged_until_ = closure.revision;
    }
    EXPECT_EQ(ReadClosingRevision(), closure.revision);
    CheckCalls(closure);
    ChangeRule("");
    Pass(50 * kMillisecond);
  }

  void CheckMembersAgree() {
    is_loaded_ = false;
    std::string why;
    EXPECT_TRUE(cluster_.RunUntil(cluster_.scheduler().now_ns() + 60 * kSecond, [&] {
      return cluster_.IsTogether(&why);
    })) << why;
    EXPECT_EQ(cluster_.failure(), "");
  }

  keyway::Outcome TryRule(size_t slot, std::string_view value) {
    auto& rule = rules_.emplace_back(value.empty() ? KW_REQ_RULE_REMOVE : KW_REQ_RULE_SET);
    rule.request.rule_kind = KW_RULE_CLOSED_PREFIX;
    rule.request.name = ToSlice(kMoved);
    rule.request.value = ToSlice(value);
    return Await(slot, &rule);
  }

  // Cuts the power of all machines, and returns the outcome of a local read of the prefix on the one that restarts.
  keyway::Outcome ReadAfterPowerLoss(size_t slot) {
    for (size_t other = 0; other < 3; ++other) cluster_.KillMachine(other, /*power_loss=*/true);
    EXPECT_TRUE(cluster_.StartAlone(slot));
    Pass(kSecond);
    auto& range = ranges_.emplace_back("/moved/key");
    range.get()->caller = {.kind = KW_CALLER_INTERNAL};
    range.get()->flags = KW_REQ_SERIALIZABLE;
    return Await(slot, &range);
  }

  [[nodiscard]] size_t refused_count() const { return refused_count_; }
  [[nodiscard]] size_t frozen_count() const { return frozen_count_; }

 private:
  struct Closure {
    int64_t acknowledged_ns = 0, revision = 0;
  };
  struct Call {
    explicit Call(Request request) : holder(std::move(request)) {}

    RequestHolder holder;
    std::string new_key;  // Only this call puts the key, and only a purge deletes it.
    bool writes_prefix = false, reads_prefix = false;
    int64_t begin_ns = 0;
    keyway::Outcome outcome = Failure(KW_DETAIL_TIMEOUT);
    int64_t revision = 0;
  };
  struct Watcher {
    size_t slot = 0;
    bool has_ended = false;  // A watch also ends with its process, or when its member is impaired.
  };

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.finalize_after_ms = 0;
    swarm.log_entries_kept = 0;  // A member that was down then needs a snapshot.
    swarm.log_entries_per_truncation = 1;
    swarm.apply_keys_per_turn = 3;  // A purge takes many turns.
    return swarm;
  }

  // Runs the cluster and the clients.
  void Pass(uint64_t duration_ns) {
    const uint64_t end_ns = cluster_.scheduler().now_ns() + duration_ns;
    while (cluster_.scheduler().now_ns() < end_ns && cluster_.failure().empty()) {
      if (is_loaded_) SubmitRandomCall();
      const uint64_t pause_ns = random_.Chance(950'000) ? kMillisecond : 300 * kMillisecond;
      cluster_.RunUntil(cluster_.scheduler().now_ns() + random_.Between(1, pause_ns), nullptr);
    }
  }

  template <typename Request>
  keyway::Outcome Await(size_t slot, core::Asked<Request>* asked) {
    if (!cluster_.IsUp(slot)) return Failure(KW_DETAIL_STOPPED);
    cluster_.Submit(slot, asked->get());
    const uint64_t end_ns = cluster_.scheduler().now_ns() + 20 * kSecond;
    while (asked->answers == 0 && cluster_.scheduler().now_ns() < end_ns && cluster_.failure().empty())
      Pass(1);
    return asked->answers == 0 ? Failure(KW_DETAIL_TIMEOUT) : asked->outcome;
  }

  void ChangeRule(std::string_view value) {
    for (int attempt = 0; attempt < 20; ++attempt) {
      const keyway::Outcome outcome = TryRule(PickHealthySlot(), value);
      if (outcome.ok() || outcome.detail == KW_DETAIL_RULE_NOT_FOUND) return;
      Pass(kSecond);
    }
    ADD_FAILURE() << "the rule did not become \"" << value << '"';
  }

  int64_t ReadClosingRevision() {
    for (int attempt = 0; attempt < 20; ++attempt, Pass(kSecond)) {
      auto& list = rules_.emplace_back(KW_REQ_RULE_LIST);
      list.request.rule_kind = KW_RULE_CLOSED_PREFIX;
      if (!Await(PickHealthySlot(), &list).ok()) continue;
      if (list.reply->rule_count == 1) return DecodeClosedPrefix(ToView(list.reply->rules[0].value)).revision;
    }
    ADD_FAILURE() << "the rule is not listed";
    return 0;
  }

  size_t PickHealthySlot() { return (victim_ + 1 + random_.Below(2)) % 3; }

  void InjectFault() {
    victim_ = random_.Below(3);
    if (random_.Chance(500'000)) {
      cluster_.KillMachine(victim_, /*power_loss=*/random_.Chance(500'000));
      return ForgetWatchers(victim_);
    }
    for (const size_t other : {(victim_ + 1) % 3, (victim_ + 2) % 3}) {
      cluster_.network().Block(victim_, other, true);
      cluster_.network().Block(other, victim_, true);
    }
  }

  void Heal() {
    if (random_.Chance(500'000)) Pass(3 * kSecond);  // The others truncate their logs.
    cluster_.network().HealAll();
    if (!cluster_.IsUp(victim_)) {
      EXPECT_TRUE(cluster_.StartAlone(victim_)) << cluster_.node(victim_).failure();
    }
    Pass(kSecond);
    CheckMembersAgree();
    Pass(100 * kMillisecond);
    is_loaded_ = true;
  }

  void WatchAllMembers() {
    for (size_t slot = 0; slot < 3; ++slot) {
      watchers_.push_back(std::make_unique<Watcher>(Watcher{.slot = slot}));
      const bool is_wider = random_.Chance(500'000);
      cluster_.WatchOpen(slot, {.size = sizeof(kw_watch),
                                .caller = {.kind = KW_CALLER_ANONYMOUS},
                                .key = ToSlice(is_wider ? "/m" : kMoved),
                                .end = ToSlice(is_wider ? "/n" : kMovedEnd),
                                .credit_bytes = 1 << 20,
                                .sink = &sink_,
                                .ctx = watchers_.back().get()});
    }
  }

  void ForgetWatchers(size_t slot) {
    for (const std::unique_ptr<Watcher>& watcher : watchers_) watcher->has_ended |= watcher->slot == slot;
  }

  // Each round has its own lease, which holds a key in the prefix. A revocation that succeeds therefore writes there.
  void GrantLease() {
    const int64_t lease = static_cast<int64_t>(calls_.size()) + 1;
    Request grant = {.kind = Kind::kLeaseGrant, .lease = lease, .ttl_s = 100'000};
    Request put = {.kind = Kind::kPut};
    put.txn.then_ops.push_back({KW_OP_PUT, 0, "/moved/leased" + std::to_string(lease), "", "v", lease});
    is_loaded_ = false;
    for (Request* request : {&grant, &put}) {
      const Call& call = *Submit(0, *request);
      Pass(500 * kMillisecond);
      EXPECT_TRUE(call.outcome.ok());
    }
    is_loaded_ = true;
    lease_ = lease;
  }

  Call* Submit(size_t slot, Request request) {
    Call& call = calls_.emplace_back(std::move(request));
    call.begin_ns = cluster_.now_ns();
    call.holder.get()->ctx = &call;
    call.holder.get()->done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
      auto* const own = static_cast<Call*>(self->ctx);
      own->outcome = {code, error == nullptr ? 0 : error->detail};
      if (reply == nullptr) return;
      own->revision = reply->revision;
      reply->release(reply);
    };
    cluster_.Submit(slot, call.holder.get());
    return &call;
  }

  void SubmitRandomCall() {
    const uint64_t choice = random_.Below(100);
    const bool is_outside = choice < 20, is_read = choice >= 80;
    const std::string key = std::string(is_outside ? "/stays/" : kMoved) + std::to_string(calls_.size());
    const Op put = {KW_OP_PUT, 0, key, "", "v"};
    Request request = {.kind = Kind::kPut, .txn = {.then_ops = {put}}};
    if (is_read) {
      request = {.kind = Kind::kRange, .txn = {.then_ops = {{KW_OP_RANGE, 0, key, std::string(kMovedEnd)}}}};
    } else if (choice >= 78) {
      request = {.kind = Kind::kLeaseRevoke, .lease = lease_};
    } else if (choice >= 70) {
      // The delete only overlaps the prefix. Its put shows that the transaction ran.
      const Op deletion = {KW_OP_DELETE, 0, "/m", "/moved/0"};
      request = {.kind = Kind::kTxn, .txn = {.then_ops = {deletion, {KW_OP_PUT, 0, "/deleter", "", "v"}}}};
    } else if (choice >= 50) {
      const Op nested = {.kind = KW_OP_TXN, .txn = std::make_shared<Txn>(Txn{.then_ops = {put}})};
      const Compare fails = {.key = "first", .target = KW_CMP_VERSION, .relation = KW_CMP_EQUAL};
      request = {.kind = Kind::kTxn, .txn = {.compares = {fails}, .else_ops = {nested}}};
    }
    Call* const call = Submit(random_.Below(3), std::move(request));
    if (choice < 70) call->new_key = key;
    call->writes_prefix = !is_outside && !is_read;
    call->reads_prefix = is_read;
  }

  // Reads each member through a wide range, which includes the frozen keys.
  void CheckKeys(int64_t closed_at, bool is_purged) {
    for (size_t slot = 0; slot < 3; ++slot) {
      std::vector<std::string> expected;
      for (const Call& call : calls_) {
        const bool is_deleted = call.writes_prefix && (is_purged || call.revision <= purged_until_);
        if (call.outcome.ok() && !call.new_key.empty() && !is_deleted) expected.push_back(call.new_key);
      }
      auto& range = ranges_.emplace_back("/");
      range.request.range.end = ToSlice("0");
      range.get()->flags = KW_REQ_ACCEPTS_CLOSED;
      ASSERT_TRUE(Await(slot, &range).ok());
      const auto response = ToResponse(*range.reply);
      std::set<std::string> found;
      for (const KeyValue& pair : response.results[0].pairs) {
        found.insert(pair.key);
        if (!pair.key.starts_with(kMoved)) continue;
        ASSERT_FALSE(is_purged) << pair.key << " has survived the purge";
        ASSERT_LE(pair.mod_revision, closed_at) << pair.key << " was written after the closing";
        ++frozen_count_;
      }
      for (const std::string& key : expected) ASSERT_TRUE(found.contains(key)) << key << " is lost";
    }
  }

  // The prefix is still closed, so this covers every response so far.
  void CheckCalls(const Closure& closure) {
    for (const Call& call : calls_) {
      const bool is_refused = call.outcome.detail == KW_DETAIL_PREFIX_CLOSED;
      ASSERT_FALSE(is_refused && !call.writes_prefix && !call.reads_prefix);
      if (call.begin_ns > closure.acknowledged_ns && is_refused) ++refused_count_;
      if (!call.outcome.ok()) continue;
      ASSERT_FALSE(call.writes_prefix && call.revision > closure.revision) << "a write at " << call.revision;
      ASSERT_FALSE(call.reads_prefix && call.begin_ns > closure.acknowledged_ns)
          << "a read at " << call.revision;
    }
  }

  // The requests and watches outlive the cluster.
  std::deque<Call> calls_;
  std::deque<core::Asked<kw_rule_request>> rules_;
  std::deque<core::AskedRange> ranges_;
  std::vector<std::unique_ptr<Watcher>> watchers_;
  kw_watch_sink sink_{
      this, [](void*, kw_delivery* delivery) {
        for (const kw_watch_batch& batch : std::span(delivery->batches, delivery->batch_count)) {
          if (batch.kind != KW_WATCH_CANCELED) continue;
          EXPECT_TRUE(batch.compact_revision != 0 || batch.detail == KW_DETAIL_STOPPED);
          static_cast<Watcher*>(batch.watch_ctx)->has_ended = true;
        }
        delivery->release(delivery);
      }};
  Random random_;
  Cluster cluster_;
  Script script_;
  bool is_loaded_ = false;
  size_t victim_ = 0;
  int64_t lease_ = 0;
  int64_t purged_until_ = 0;
  size_t refused_count_ = 0, frozen_count_ = 0;
};

TEST(ClosedPrefix, IsExactUnderFaults) {
  for (uint64_t seed = 1; seed <= 40 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    PrefixMove move(seed);
    for (int round = 0; round < 4 && !HasFailure(); ++round) move.RunRound(/*purges=*/round % 2 == 1);
    move.CheckMembersAgree();
    EXPECT_GT(move.refused_count(), 0U);
    EXPECT_GT(move.frozen_count(), 0U);
  }
}

TEST(ClosedPrefix, SurvivesTheCrashOfAMemberThatHasAppliedIt) {
  for (uint64_t seed = 1; seed <= 6; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    PrefixMove move(seed);
    ASSERT_TRUE(move.TryRule(seed % 3, kClosePrefixValue).ok());
    EXPECT_EQ(move.ReadAfterPowerLoss(seed % 3), Failure(KW_DETAIL_PREFIX_CLOSED));
  }
}

}  // namespace
}  // namespace keyway::sim
