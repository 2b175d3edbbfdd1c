// SPDX-License-Identifier: Apache-2.0
#include "kernel/lease/lease_table.h"

#include <gtest/gtest.h>
#include <time.h>

#include <map>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "kernel/mvcc/revoke_run.h"
#include "kernel/mvcc/testing/test_support.h"
#include "kernel/mvcc/txn_run.h"
#include "tests/runner/run_mode.h"

namespace keyway {
namespace {

// A table with the store that holds its keys.
class TableWithKeys {
 public:
  // A key has one lease, so the same name under two leases stands for two keys.
  void Attach(int64_t id, const std::string& key) { Run(mvcc::TxnBuilder().Put(NameOf(id, key), "", 0, id)); }
  void Detach(int64_t id, const std::string& key) { Run(mvcc::TxnBuilder().Put(NameOf(id, key), "")); }
  void Revoke(int64_t id) {
    mvcc::RevokeRun run(&store_, id);
    while (run.Step(2) != mvcc::Progress::kDone) {
    }
  }
  std::vector<std::string> KeysOf(int64_t id) const {
    std::vector<std::string> keys;
    table.attached_keys().KeysFrom(id, {}, SIZE_MAX, &keys);
    for (std::string& key : keys) key = WithoutLease(key);
    return keys;
  }
  static std::string WithoutLease(const std::string& name) { return name.substr(0, name.find(' ')); }

  LeaseTable table;

 private:
  static std::string NameOf(int64_t id, const std::string& key) { return key + ' ' + std::to_string(id); }
  void Run(const mvcc::TxnBuilder& builder) {
    mvcc::TxnRun run(&store_, builder.txn(), nullptr);
    ASSERT_EQ(run.Step(SIZE_MAX), mvcc::Progress::kDone);
  }

  mvcc::Mvcc store_{{.index_fanout = 4}, &table};
};

void Forget(LeaseTable* table, int64_t id) { table->Forget(id); }

TEST(LeaseTable, GrantRefusesWhatEtcdRefuses) {
  LeaseTable table;
  EXPECT_TRUE(table.Grant(7, 10, 0).ok());

  EXPECT_EQ(table.Grant(7, 10, 0), Failure(KW_DETAIL_LEASE_EXISTS));
  EXPECT_EQ(table.Grant(8, kLeaseTtlMaxSeconds + 1, 0), Failure(KW_DETAIL_LEASE_TTL_TOO_LARGE));
  EXPECT_TRUE(table.Grant(9, kLeaseTtlMaxSeconds, 0).ok());
  EXPECT_FALSE(table.Exists(8));
  EXPECT_EQ(table.Ids(), (std::vector<int64_t>{7, 9}));
  EXPECT_EQ(table.GrantedTtl(7), 10);
  EXPECT_EQ(table.GrantedTtl(8), 0);
}

TEST(LeaseTable, RestartedClocksGiveTheFullTtlAndKeepExpectedGrants) {
  LeaseTable table;
  ASSERT_TRUE(table.Grant(7, 10, 0).ok());
  ASSERT_TRUE(table.Grant(9, 10, 0).ok());
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(8, 10, 1000).ok());
  table.ExpectGrant(9);

  table.RestartClocks(60'000);

  EXPECT_TRUE(table.Expired(69'999, 9).empty());
  EXPECT_EQ(table.Expired(70'000, 9), (std::vector<int64_t>{7, 8}));
}

TEST(LeaseTable, ARevivedLeaseHasItsFullTtlAndCanBeRenewed) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(7, 10, 0).ok());
  ASSERT_EQ(table.Expired(10'000, 1), std::vector<int64_t>{7});

  table.Revive(7, 10'000);

  EXPECT_TRUE(table.Expired(19'999, 1).empty());
  EXPECT_EQ(table.Renew(7, 19'999), 10);
}

TEST(LeaseTable, KeysAreSortedAndUnique) {
  TableWithKeys store;
  ASSERT_TRUE(store.table.Grant(1, 10, 0).ok());
  for (const char* key : {"b", "a", "c", "b", ""}) store.Attach(1, key);
  store.Detach(1, "c");
  store.Detach(1, "nothing");
  store.Attach(99, "lost");  // Unknown lease.

  EXPECT_EQ(store.KeysOf(1), (std::vector<std::string>{"", "a", "b"}));
  EXPECT_EQ(store.table.key_count(), 3u);
  store.Revoke(1);
  EXPECT_FALSE(store.table.Exists(1));
  EXPECT_TRUE(store.KeysOf(1).empty());
  store.Revoke(1);
}

TEST(LeaseTable, OnlyThePrimaryExpires) {
  LeaseTable table;
  table.Restore(1, 5, 0);
  table.Restore(2, 60, 0);
  EXPECT_TRUE(table.Expired(1'000'000, 10).empty());
  EXPECT_EQ(table.Renew(1, 0), 0);
  EXPECT_EQ(table.Remaining(1, 0), 5);

  table.Promote(100'000, 0);

  EXPECT_TRUE(table.Expired(104'999, 10).empty());
  EXPECT_EQ(table.Remaining(1, 104'001), 0);  // 0.999 s, rounded down.
  EXPECT_EQ(table.Remaining(1, 104'000), 1);
  EXPECT_EQ(table.Remaining(3, 104'000), -1);
  EXPECT_EQ(table.Expired(105'000, 10), (std::vector<int64_t>{1}));
  table.Demote();
  EXPECT_TRUE(table.Expired(1'000'000, 10).empty());
}

TEST(LeaseTable, ReportsAnExpiredLeaseAgainUntilRevoked) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 2, 0).ok());

  EXPECT_EQ(table.Expired(2000, 10), (std::vector<int64_t>{1}));
  EXPECT_TRUE(table.Expired(2000, 10).empty());
  EXPECT_TRUE(table.Expired(2000 + kLeaseReportAgainMs - 1, 10).empty());
  EXPECT_EQ(table.Expired(2000 + kLeaseReportAgainMs, 10), (std::vector<int64_t>{1}));
  EXPECT_EQ(table.Renew(1, 2001), 0);
  EXPECT_EQ(table.Remaining(1, 9000), 0);
  Forget(&table, 1);
  EXPECT_TRUE(table.Expired(1'000'000, 10).empty());
}

// Revoked and granted anew, both on their way through the log: the revocation of the old one would end the new one.
TEST(LeaseTable, AnExpiryDoesNotEndALeaseThatWasJustGrantedUnderItsId) {
  LeaseTable table;
  ASSERT_TRUE(table.Grant(7, 10, 0).ok());
  table.Promote(0, 0);

  table.ExpectGrant(7);
  EXPECT_TRUE(table.Expired(10'000, 100).empty());
  Forget(&table, 7);
  ASSERT_TRUE(table.Grant(7, 60, 10'000).ok());

  EXPECT_TRUE(table.Expired(20'000, 100).empty());
  EXPECT_EQ(table.Expired(70'000, 100), std::vector<int64_t>{7});
}

TEST(LeaseTable, RenewGivesTheFullTtlAgain) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 10, 1000).ok());

  EXPECT_EQ(table.Renew(1, 10'999), 10);
  EXPECT_TRUE(table.Expired(20'998, 10).empty());
  EXPECT_EQ(table.Renew(1, 20'999), 0);  // Due, though not reported yet.
  EXPECT_EQ(table.Renew(2, 0), 0);
  EXPECT_EQ(table.Expired(20'999, 10), (std::vector<int64_t>{1}));
}

TEST(LeaseTable, NewPrimaryExtendsEveryLease) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 10, 0).ok());
  EXPECT_EQ(table.Expired(10'000, 10).size(), 1u);
  table.Demote();

  table.Promote(50'000, 1500);

  EXPECT_TRUE(table.Expired(61'499, 10).empty());
  EXPECT_EQ(table.Renew(1, 61'499), 10);
}

TEST(LeaseTable, BoundsWhatItReportsAtOnce) {
  LeaseTable table;
  table.Promote(0, 0);
  for (int64_t id = 1; id <= 10; ++id) {
    ASSERT_TRUE(table.Grant(id, 11 - id, 0).ok());
  }

  EXPECT_EQ(table.Expired(60'000, 4), (std::vector<int64_t>{10, 9, 8, 7}));
  EXPECT_EQ(table.Expired(60'000, 100).size(), 6u);
}

// A member that leads again has leases from its first time, which ended too early or not at all.
TEST(LeaseTable, EveryPromotionGivesTheFullTtlWhateverWasRenewedBefore) {
  LeaseTable table;
  table.Restore(1, 10, 0);
  table.Restore(2, 20, 0);
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(3, 10, 1000).ok());
  ASSERT_EQ(table.Renew(2, 5000), 20);
  ASSERT_EQ(table.Expired(10'000, 10), (std::vector<int64_t>{1}));
  table.Demote();
  ASSERT_TRUE(table.Grant(4, 10, 11'000).ok());

  table.Promote(12'000, 0);

  EXPECT_EQ(table.Remaining(1, 12'000), 10);
  EXPECT_EQ(table.Remaining(2, 12'000), 20);
  EXPECT_EQ(table.Renew(3, 13'000), 10);
  EXPECT_TRUE(table.Expired(21'999, 10).empty());
  EXPECT_EQ(table.Expired(22'000, 10), (std::vector<int64_t>{1, 4}));
  EXPECT_EQ(table.Expired(23'000, 10), (std::vector<int64_t>{3}));
  Forget(&table, 1);
  EXPECT_EQ(table.Expired(100'000, 10), (std::vector<int64_t>{4, 3, 2}));
}

// Processor time of this thread for a thousand elections.
double ElectionSeconds(int64_t lease_count) {
  LeaseTable table;
  for (int64_t id = 1; id <= lease_count; ++id) table.Restore(id, 10, 0);
  timespec begin, end;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &begin);
  for (int64_t now_ms = 0; now_ms < 1000; ++now_ms) {
    table.Promote(now_ms, 0);
    table.Demote();
  }
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &end);
  return static_cast<double>(end.tv_sec - begin.tv_sec) +
         static_cast<double>(end.tv_nsec - begin.tv_nsec) / 1e9;
}

// An election with a million leases was one turn of seconds.
TEST(LeaseTable, WhatALeadershipLeftBehindMovesInSlices) {
  LeaseTable table;
  table.Promote(0, 0);
  constexpr int64_t kLeases = 10'000;
  for (int64_t id = 1; id <= kLeases; ++id) {
    ASSERT_TRUE(table.Grant(id, 10, 0).ok());
  }
  table.Demote();
  table.Promote(1'000'000, 0);

  int calls = 0;
  std::vector<int64_t> expired;
  for (; expired.empty(); ++calls) expired = table.Expired(1'010'000, kLeases);
  EXPECT_GT(calls, 5);
  EXPECT_EQ(expired.size(), size_t{kLeases});
  if (IsTimedRun()) {
    EXPECT_LT(ElectionSeconds(1'000'000), 10 * ElectionSeconds(1'000) + 0.01);
  }
}

TEST(LeaseTable, ReadersSeeOneMomentWhateverChanges) {
  for (uint32_t seed = 1; seed <= 200; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    TableWithKeys store;
    LeaseTable& table = store.table;
    auto change = [&] {
      const int64_t id = 1 + random() % 30;
      const std::string key = std::to_string(random() % 30);
      switch (random() % 4) {
        case 0:
          return (void)table.Grant(id, 10, 0);
        case 1:
          return random() % 4 == 0 ? store.Revoke(id) : void();
        case 2:
          return store.Detach(1, key);
        default:
          return store.Attach(1, key);
      }
    };
    for (int i = 0; i < 60; ++i) change();
    const std::vector<int64_t> ids = table.Ids();
    const std::vector<std::string> keys = store.KeysOf(1);

    LeaseIdReader id_reader(&table);
    LeaseKeyReader key_reader(&table, 1);
    std::vector<int64_t> read_ids;
    std::vector<std::string> read_keys;
    while (id_reader.Step(1 + random() % 4, [&](int64_t id) { read_ids.push_back(id); })) change();
    while (key_reader.Step(1 + random() % 4,
                           [&](const std::string& key) { read_keys.push_back(store.WithoutLease(key)); })) {
      change();
    }

    EXPECT_EQ(read_ids, ids);
    EXPECT_EQ(read_keys, keys);
  }
}

// Against the obvious model: a lease is reported exactly if its time has come.
TEST(LeaseTable, AgreesWithModel) {
  for (uint32_t seed = 1; seed <= 20; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    struct ModelLease {
      int64_t ttl_s, expiry_ms, report_ms;
      std::set<std::string> keys;
    };
    std::map<int64_t, ModelLease> model;
    TableWithKeys store;
    LeaseTable& table = store.table;
    table.Promote(0, 0);
    int64_t now_ms = 0;
    for (int step = 0; step < 3000; ++step) {
      now_ms += random() % 50;
      int64_t id = 1 + random() % 40;
      auto at = model.find(id);
      switch (random() % 6) {
        case 0: {
          int64_t ttl_s = 1 + random() % 5;
          EXPECT_EQ(table.Grant(id, ttl_s, now_ms).ok(), at == model.end());
          int64_t expiry_ms = now_ms + ttl_s * 1000;
          if (at == model.end()) model[id] = {ttl_s, expiry_ms, expiry_ms, {}};
          break;
        }
        case 1: {
          bool alive = at != model.end() && now_ms < at->second.expiry_ms;
          EXPECT_EQ(table.Renew(id, now_ms), alive ? at->second.ttl_s : 0);
          if (alive) at->second.expiry_ms = at->second.report_ms = now_ms + at->second.ttl_s * 1000;
          break;
        }
        case 2: {
          std::string key = std::to_string(random() % 20);
          store.Attach(id, key);
          if (at != model.end()) at->second.keys.insert(key);
          break;
        }
        case 3: {
          std::string key = std::to_string(random() % 20);
          store.Detach(id, key);
          if (at != model.end()) at->second.keys.erase(key);
          break;
        }
        case 4: {
          std::set<int64_t> due;
          for (auto& [other, lease] : model) {
            if (lease.report_ms > now_ms) continue;
            due.insert(other);
            lease.report_ms = now_ms + kLeaseReportAgainMs;
          }
          std::vector<int64_t> expired = table.Expired(now_ms, 1000);
          EXPECT_EQ(std::set<int64_t>(expired.begin(), expired.end()), due);
          break;
        }
        case 5: {
          if (at == model.end() || now_ms < at->second.expiry_ms) break;
          const std::vector<std::string> keys = store.KeysOf(id);
          store.Revoke(id);
          EXPECT_EQ(keys, std::vector<std::string>(at->second.keys.begin(), at->second.keys.end()));
          model.erase(at);
          break;
        }
      }
      ASSERT_EQ(table.count(), model.size());
    }
  }
}

// What the next leader knows of a lease that nobody renews.
TEST(LeaseTable, ANewLeaderGivesWhatIsLeft) {
  LeaseTable leader, next;
  for (LeaseTable* table : {&leader, &next}) table->Restore(1, 80, 0);
  leader.Promote(0, 0);

  EXPECT_TRUE(leader.DueCheckpoints(39'000, 1, 10).empty());
  std::vector<LeaseTable::Left> due = leader.DueCheckpoints(40'500, 1, 10);
  ASSERT_EQ(due.size(), 1u);
  EXPECT_EQ(due[0].left_s, 40);
  EXPECT_TRUE(leader.DueCheckpoints(60'000, 1, 10).empty()) << "one is on its way";
  leader.SetCheckpoint(1, 40);
  EXPECT_TRUE(leader.DueCheckpoints(49'000, 1, 10).empty());
  EXPECT_TRUE(leader.DueCheckpoints(50'000, 11, 10).empty());
  due = leader.DueCheckpoints(50'000, 10, 10);
  ASSERT_EQ(due.size(), 1u);
  EXPECT_TRUE(leader.Expired(79'999, 10).empty()) << "a checkpoint does not concern who wrote it";
  next.SetCheckpoint(1, due[0].left_s);
  next.Promote(100'000, 0);

  EXPECT_EQ(next.Remaining(1, 100'000), 30);
  EXPECT_TRUE(next.Expired(129'999, 10).empty());
  EXPECT_EQ(next.Expired(130'000, 10), std::vector<int64_t>{1});
  EXPECT_EQ(next.GrantedTtl(1), 80);
}

// The next leader would end it at its old time until the log has forgotten that.
TEST(LeaseTable, ARenewalIsNotToldWhileThereIsACheckpoint) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 80, 0).ok());
  EXPECT_FALSE(table.HasCheckpoint(1));
  ASSERT_EQ(table.DueCheckpoints(50'000, 1, 10).size(), 1u);

  EXPECT_EQ(table.Renew(1, 50'000), 80);
  EXPECT_TRUE(table.HasCheckpoint(1)) << "it is on its way";
  EXPECT_EQ(table.Remaining(1, 50'000), 30);
  table.SetCheckpoint(1, 30);
  EXPECT_TRUE(table.HasCheckpoint(1));
  EXPECT_EQ(table.Remaining(1, 50'000), 30);
  EXPECT_TRUE(table.Expired(81'000, 10).empty());
  table.SetCheckpoint(1, 0);
  EXPECT_FALSE(table.HasCheckpoint(1));
  EXPECT_EQ(table.Remaining(1, 50'000), 80);
}

// The checkpoint would come behind the grant, and be taken for the new lease's.
TEST(LeaseTable, OneThatIsGrantedAnewGetsNoCheckpoint) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 80, 0).ok());
  table.ExpectGrant(1);

  EXPECT_TRUE(table.DueCheckpoints(50'000, 1, 10).empty());
}

TEST(LeaseTable, CheckpointsAreLookedForInTurn) {
  LeaseTable table;
  table.Promote(0, 0);
  for (int64_t id : {1, 2, 3}) ASSERT_TRUE(table.Grant(id, 80, 0).ok());

  EXPECT_EQ(table.DueCheckpoints(50'000, 1, 2).size(), 2u);
  EXPECT_EQ(table.DueCheckpoints(50'000, 1, 2).size(), 1u);
  EXPECT_TRUE(table.DueCheckpoints(50'000, 1, 2).empty());
}

// So an idle cluster with leases writes nothing.
TEST(LeaseTable, OneThatIsKeptAliveGetsNoCheckpoint) {
  LeaseTable table;
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(1, 90, 0).ok());

  for (int64_t now_ms = 0; now_ms < 900'000; now_ms += 100) {
    if (now_ms % 30'000 == 0) {
      ASSERT_EQ(table.Renew(1, now_ms), 90);
    }
    EXPECT_TRUE(table.DueCheckpoints(now_ms, 1, 10).empty());
  }
}

TEST(LeaseTable, APauseDelaysEveryExpiryByExactlyItsDuration) {
  LeaseTable table;
  ASSERT_TRUE(table.Grant(1, 10, 0).ok());
  table.Promote(0, 0);
  ASSERT_TRUE(table.Grant(2, 10, 1000).ok());
  ASSERT_TRUE(table.Grant(3, 10, 1000).ok());

  table.SkipPause(60'000);

  EXPECT_EQ(table.Remaining(2, 62'000), 9);
  EXPECT_TRUE(table.DueCheckpoints(62'000, 1, 10).empty());
  EXPECT_EQ(table.Renew(3, 62'000), 10);
  ASSERT_TRUE(table.Grant(4, 10, 63'000).ok());
  table.HoldAt(69'999);
  EXPECT_TRUE(table.Expired(70'000, 10).empty());
  table.HoldAt(INT64_MAX);
  for (const int64_t id : {1, 2, 3, 4}) {
    EXPECT_TRUE(table.Expired(68'999 + id * 1000, 10).empty());
    EXPECT_EQ(table.Expired(69'000 + id * 1000, 10), std::vector<int64_t>{id});
    table.Forget(id);
  }
  ASSERT_TRUE(table.Grant(5, 10, 75'000).ok());
  table.Promote(80'000, 0);
  EXPECT_EQ(table.Remaining(5, 80'000), 10);
}

}  // namespace
}  // namespace keyway
