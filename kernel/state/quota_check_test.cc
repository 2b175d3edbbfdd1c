// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/quota_check.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/mvcc/testing/test_support.h"
#include "kernel/state/key_prefix.h"
#include "kernel/state/keys_run.h"

namespace keyway::core {
namespace {

using mvcc::TxnBuilder;

class QuotaTest : public ::testing::Test {
 protected:
  QuotaTest() { state_ = MakeState(); }

  static std::unique_ptr<State> MakeState() {
    auto state = std::make_unique<State>(mvcc::Options{.index_fanout = 4});
    state->members.RaiseVersion(std::to_underlying(ReplayGate::kPrefixQuotas));
    return state;
  }
  static kw_rule MakeQuota(std::string_view name, std::string_view value = {}) {
    return {.kind = KW_RULE_QUOTA, .name = ToSlice(name), .value = ToSlice(value)};
  }
  void SetQuota(std::string_view name, std::string_view value) {
    ASSERT_TRUE(state_->SetRule(MakeQuota(name, value)).ok());
  }
  bool RunCommand(const Proposal& command) {
    KeysRun run(state_.get(), command, nullptr);
    for (steps_ = 1; run.Step(keys_per_step_) != mvcc::Progress::kDone;) ++steps_;
    error_ = run.error_text();
    EXPECT_EQ(run.outcome(), error_.empty() ? Outcome() : Failure(KW_DETAIL_QUOTA_EXCEEDED));
    return run.outcome().ok();
  }
  bool RunTxn(const TxnBuilder& txn) {
    Proposal command;
    command.txn = txn.txn();
    return RunCommand(command);
  }
  bool PutSized(std::string_view key, size_t value_bytes = 1) {
    return RunTxn(TxnBuilder().Put(key, std::string(value_bytes, 'v')));
  }
  mvcc::KeyTotals Measure(std::string_view prefix) const { return SumPrefix(state_->mvcc->index(), prefix); }

  std::unique_ptr<State> state_;
  size_t keys_per_step_ = 1, steps_ = 0;
  std::string error_;
};

TEST_F(QuotaTest, MalformedRulesAreRejected) {
  EXPECT_TRUE(ParseQuota(MakeQuota("prefix:", "keys=1 bytes=0 report-only")).has_value());
  EXPECT_FALSE(ParseQuota(MakeQuota("/a/", "keys=1")).has_value());
  for (const char* value : {"", "keys=0 bytes=0", "keys=-1", "keys=", "keys=1x", "keys=1  bytes=1",
                            "keys=1 more", "report-only", "bytes=9223372036854775807"}) {
    EXPECT_FALSE(ParseQuota(MakeQuota("prefix:/a/", value)).has_value()) << value;
  }
}

TEST_F(QuotaTest, HasNoEffectBeforeItsClusterVersion) {
  state_ = std::make_unique<State>(mvcc::Options());
  SetQuota("prefix:/a/", "bytes=1");
  EXPECT_TRUE(PutSized("/a/1"));
}

TEST_F(QuotaTest, ATransactionIsJudgedByTheNetEffectOfItsExecutedBranch) {
  SetQuota("prefix:/a/", "keys=2");
  ASSERT_TRUE(PutSized("/a/1"));
  const int64_t revision = state_->mvcc->revision();
  EXPECT_FALSE(RunTxn(TxnBuilder().Put("/b", "v").Put("/a/2", "v").Nested(TxnBuilder().Put("/a/3", "v"))));
  EXPECT_TRUE(error_.starts_with("storage quota exceeded: prefix \"/a/\" is limited to 2 keys.")) << error_;
  EXPECT_EQ(state_->mvcc->revision(), revision);
  EXPECT_EQ(Measure("").keys, 1);

  EXPECT_TRUE(RunTxn(TxnBuilder().Put("/a/2", "v").Put("/a/3", "v").Delete("/a/1")));
  EXPECT_TRUE(RunTxn(
      TxnBuilder().If("/a/2", KW_CMP_VERSION, KW_CMP_EQUAL, 0).Put("/a/4", "v").Else().Put("/a/2", "w")));
  EXPECT_FALSE(RunTxn(TxnBuilder().Delete("/a/2").Delete("/a/", "/a/3").Put("/a/4", "v").Put("/a/5", "v")));
  // The duplicate check accepts a put inside an open-ended delete, as in etcd.
  EXPECT_FALSE(RunTxn(TxnBuilder().Delete("/a/3", mvcc::AllKeys()).Put("/a/3", "v").Put("/a/4", "v")));
}

TEST_F(QuotaTest, AChildsOwnRuleReplacesTheDefaultButNotTheRulesAroundIt) {
  SetQuota("children:/t/", "keys=1");
  SetQuota("prefix:/t/", "keys=5");
  SetQuota("prefix:/t/large/", "keys=10");
  SetQuota("prefix:/t/trial/", "keys=10 report-only");
  EXPECT_TRUE(PutSized("/t/trial/1"));
  EXPECT_FALSE(PutSized("/t/trial/2"));
  EXPECT_NE(error_.find("\"/t/trial/\""), std::string::npos) << error_;
  for (const char* key : {"/t/large/1", "/t/large/2", "/t/plain1", "/t/plain2"})
    EXPECT_TRUE(PutSized(key)) << key;
  EXPECT_FALSE(PutSized("/t/large/3"));
  EXPECT_NE(error_.find("\"/t/\""), std::string::npos) << error_;
}

TEST_F(QuotaTest, TwoRulesWithTheSameChildBothApply) {
  SetQuota("children:/t", "keys=1");
  SetQuota("children:/t/", "bytes=1000");
  EXPECT_FALSE(PutSized("/t/a/1", 1000));
  EXPECT_TRUE(PutSized("/t/a/1"));
  EXPECT_FALSE(RunTxn(TxnBuilder().Put("/t/b/1", "v").Put("/t/b/2", "v")));
}

TEST_F(QuotaTest, LargeUpdatesLeaveAMarginForSmallOnes) {
  SetQuota("prefix:/a/", "bytes=100000");
  ASSERT_TRUE(PutSized("/a/1", 99'900));
  EXPECT_FALSE(PutSized("/a/2", 100));
  EXPECT_FALSE(PutSized("/a/1", 111'000));
  EXPECT_TRUE(PutSized("/a/1", 109'000));
  size_t size = 109'000;
  while (size < 200'000 && PutSized("/a/1", size + 1000)) size += 1000;
  EXPECT_EQ(size, 124'000U);
}

TEST_F(QuotaTest, EveryKeyCanGetADeletionMarkAfterOtherUpdatesUsedUpTheirMargin) {
  SetQuota("prefix:/a/", "bytes=20000");
  const auto name_key = [](size_t number) { return "/a/" + std::to_string(number); };
  std::vector<size_t> sizes;
  while (PutSized(name_key(sizes.size()), 300)) sizes.push_back(300);
  ASSERT_GT(sizes.size(), 50U);
  while (PutSized(name_key(0), sizes[0] + 129)) sizes[0] += 129;
  for (size_t i = 0; i < sizes.size(); ++i) EXPECT_TRUE(PutSized(name_key(i), sizes[i] += 110)) << i;
  // This margin ends too.
  for (int i = 0; i < 1000 && PutSized(name_key(0), sizes[0] + 100); ++i) sizes[0] += 100;
  EXPECT_LE(Measure("/a/").record_bytes, 25'000 + 129 * Measure("/a/").keys);
}

TEST_F(QuotaTest, APrefixFarAboveItsLimitCanBeCleanedUp) {
  ASSERT_TRUE(PutSized("/a/1", 50'000));
  ASSERT_TRUE(PutSized("/a/2", 50'000));
  SetQuota("prefix:/a/", "keys=1 bytes=100");
  for (int i = 0; i < 300; ++i)
    ASSERT_TRUE(PutSized("/a/1", 50'000));  // Its version and revision get longer.
  EXPECT_TRUE(RunTxn(TxnBuilder().Put("/a/1", "", KW_PUT_IGNORE_VALUE)));
  SetQuota("prefix:/a/", "keys=1 bytes=100 initial-bytes=100040");
  EXPECT_TRUE(PutSized("/a/1", 50'100));
  EXPECT_FALSE(PutSized("/a/1", 60'000));
  EXPECT_TRUE(RunTxn(TxnBuilder().Delete("/a/1")));
}

TEST_F(QuotaTest, TheMessageIsPrintableAndFitsAnError) {
  const std::string prefix(4000, '\xff');
  SetQuota("prefix:" + prefix, "bytes=1152921504606846976 keys=1");
  ASSERT_TRUE(PutSized(prefix + "1"));
  EXPECT_FALSE(PutSized(prefix + "2"));
  EXPECT_LT(error_.size() + 20, sizeof(kw_error::text));  // A limit has at most 19 digits.
  EXPECT_TRUE(std::ranges::all_of(error_, [](char c) { return c >= ' ' && c <= '~'; })) << error_;
}

TEST_F(QuotaTest, ALargeCheckRunsInStepsAndAWriteFarFromItsLimitNeedsNoCount) {
  SetQuota("children:/t/", "keys=100");
  TxnBuilder txn;
  for (int i = 0; i < 1000; ++i) txn.Put("/t/" + std::to_string(i) + "/key", "v");
  keys_per_step_ = 100;
  ASSERT_TRUE(RunTxn(txn));
  const size_t steps_with_counts = steps_;
  ASSERT_TRUE(RunTxn(txn));
  EXPECT_GT(steps_with_counts, 200U);
  EXPECT_LT(steps_, 25U);
}

// The model applies a transaction to a copy of a map, and then recounts every prefix.
class QuotaModelTest : public QuotaTest {
 protected:
  struct Version {
    std::string value;
    int64_t created = 0, modified = 0, version = 0, lease = 0;
  };
  using Keys = std::map<std::string, Version>;
  struct Limits {
    int64_t keys = 0, bytes = 0;
    bool is_report_only = false;
  };

  static mvcc::KeyTotals Count(const Keys& keys, const std::string& prefix) {
    mvcc::KeyTotals totals;
    for (const auto& [key, one] : keys) {
      if (!key.starts_with(prefix)) continue;
      const size_t bytes =
          mvcc::RecordSize({key, one.value, one.created, one.modified, one.version, one.lease});
      totals.Add({1, static_cast<int64_t>(bytes)});
    }
    return totals;
  }

  int64_t Draw(int64_t end) { return static_cast<int64_t>(random_() % static_cast<uint64_t>(end)); }
  std::string DrawText(int64_t length) {
    std::string text;
    for (; length > 0; --length) text.push_back("a//\xff"[Draw(4)]);
    return text;
  }

  void ChangeRule() {
    const std::string name = (Draw(2) == 0 ? "prefix:" : "children:") + DrawText(Draw(4));
    if (rules_.size() > 4) {
      const auto removed = std::next(rules_.begin(), Draw(4));
      state_->RemoveRule(MakeQuota(removed->first));
      rules_.erase(removed);
    }
    Limits limits = {.keys = Draw(3) * 4, .bytes = Draw(3) * 3000, .is_report_only = Draw(5) == 0};
    if (limits.bytes == 0) ++limits.keys;
    rules_[name] = limits;
    SetQuota(name, "keys=" + std::to_string(limits.keys) + " bytes=" + std::to_string(limits.bytes) +
                       (limits.is_report_only ? " report-only" : ""));
  }

  // `after` has the old revisions and leases of the updated keys.
  bool Fits(const Keys& after, const std::string& prefix, const Limits& limits) const {
    const mvcc::KeyTotals old_usage = Count(keys_, prefix), usage = Count(after, prefix);
    const int64_t growth = usage.record_bytes - old_usage.record_bytes;
    const bool creates = std::ranges::any_of(after, [&](const auto& item) {
      return item.first.starts_with(prefix) && !keys_.contains(item.first);
    });
    const int64_t update_percent = growth > 1024 ? 110 : 125;
    const int64_t marks = creates || growth > 128 ? 0 : 128 * old_usage.keys;
    if (limits.keys != 0 && usage.keys > std::max(limits.keys, old_usage.keys)) return false;
    return limits.bytes == 0 || growth <= 0 ||
           usage.record_bytes <= limits.bytes * (creates ? 100 : update_percent) / 100 + marks;
  }

  bool FitsAllRules(const Keys& after, const Keys& puts) const {
    for (const auto& [name, limits] : rules_) {
      for (const auto& [key, put] : puts) {
        std::string prefix = name.substr(name.find(':') + 1);
        if (limits.is_report_only || !key.starts_with(prefix)) continue;
        if (name.starts_with("children:")) {
          const size_t end = key.find('/', prefix.size() + 1);
          if (end == std::string::npos) continue;
          prefix = key.substr(0, end + 1);
          const auto own = rules_.find("prefix:" + prefix);
          if (own != rules_.end() && !own->second.is_report_only) continue;
        }
        if (!Fits(after, prefix, limits)) return false;
      }
    }
    return true;
  }

  // Adds random operations to the current branch of `txn`, and applies them to `after`.
  void AddOperations(TxnBuilder* txn, Keys* after, Keys* puts) {
    const int64_t revision = state_->mvcc->revision() + 1;
    for (int64_t count = 1 + Draw(4); count > 0; --count) {
      const std::string key = DrawText(1 + Draw(5));
      if (Draw(6) == 0) {
        const std::string end = Draw(2) == 0 ? "" : DrawText(1 + Draw(3));
        txn->Delete(key, end);
        std::erase_if(*after, [&](const auto& item) {
          return end.empty() ? item.first == key : key <= item.first && item.first < end;
        });
        continue;
      }
      const Version put = {std::string(static_cast<size_t>(Draw(Draw(3) == 0 ? 2500 : 200)), 'v'), revision,
                           revision, 1, Draw(3) == 0 ? lease_ : 0};
      txn->Put(key, put.value, 0, put.lease);
      (*puts)[key] = put;
      after->try_emplace(key, put).first->second.value = put.value;
    }
  }

  void RunRandomTxn() {
    Keys after = keys_, puts, ignored;
    const std::string compared = DrawText(2);
    const bool holds = keys_.contains(compared);
    TxnBuilder txn;
    txn.If(compared, KW_CMP_VERSION, KW_CMP_GREATER, 0);
    AddOperations(&txn.Then(), holds ? &after : &ignored, holds ? &puts : &ignored);
    AddOperations(&txn.Else(), holds ? &ignored : &after, holds ? &ignored : &puts);
    if (!mvcc::Mvcc::CheckTxn(txn.txn(), 128).ok()) return;
    const bool fits = FitsAllRules(after, puts);
    keys_per_step_ = static_cast<size_t>(1 + Draw(80));
    ASSERT_EQ(RunTxn(txn), fits) << error_;
    ++(fits ? accepted_ : refused_);
    if (!fits) return;
    for (const auto& [key, put] : puts) {
      Version& stored = after[key];
      stored.version += keys_.contains(key) ? 1 : 0;
      stored.modified = put.modified;
      stored.lease = put.lease;
    }
    keys_ = std::move(after);
  }

  void GrantNextLease() { ASSERT_TRUE(state_->ApplyGrant(++lease_, 60, 0).ok()); }
  void ExpireLease() {
    Proposal command;
    command.kind = ProposalKind::kLeaseExpire;
    command.lease = lease_;
    ASSERT_TRUE(RunCommand(command));
    std::erase_if(keys_, [&](const auto& item) { return item.second.lease == lease_; });
    GrantNextLease();
  }

  void SaveChanges() {
    state_->CollectChanges(SIZE_MAX);
    std::string memory;
    for (const kw_kv_op& op : state_->changes.Ops(&memory)) {
      const auto key = std::pair(op.table, std::string(ToView(op.key)));
      stored_.erase(key);
      if (op.kind == KW_KV_PUT) stored_[key] = ToView(op.value);
    }
    state_->changes = {};
  }

  void Compact() {
    SaveChanges();
    if (!state_->mvcc->ApplyCompact(state_->mvcc->revision()).ok()) return;
    std::vector<mvcc::Revision> deleted;
    while (state_->mvcc->compacting()) state_->mvcc->CompactStep(10, &deleted);
    for (const mvcc::Revision revision : deleted) {
      std::string key(mvcc::kRevisionKeyBytes, '\0');
      mvcc::EncodeRevisionKey(revision, key.data());
      ASSERT_EQ(stored_.erase({kTableRevisions, key}), 1U);
    }
  }

  // A restart loads the tables into a new state, and a snapshot loads them into a cleared one.
  void Reload(bool is_restart) {
    SaveChanges();
    const int64_t revision = state_->mvcc->revision(), compacted = state_->mvcc->compact_revision();
    SetQuota("prefix:", "keys=1");  // The tables do not have this rule, so it must disappear.
    if (is_restart) state_ = MakeState();
    (void)state_->ClearKeys();
    for (const auto& [key, value] : stored_) {
      ASSERT_TRUE(state_->Restore(key.first, key.second, value, &state_->members, &state_->users));
    }
    state_->mvcc->FinishRestore(revision, compacted, true);
  }

  std::mt19937_64 random_;
  Keys keys_;
  std::map<std::string, Limits> rules_;
  std::map<std::pair<uint32_t, std::string>, std::string> stored_;
  int64_t lease_ = 0;
  int accepted_ = 0, refused_ = 0;
};

TEST_F(QuotaModelTest, DecisionsAndUsageMatchAPlainModel) {
  const auto seed = static_cast<uint64_t>(GTEST_FLAG_GET(random_seed));
  SCOPED_TRACE("seed " + std::to_string(seed));
  random_.seed(seed);
  GrantNextLease();
  for (int step = 0; step < 20'000 && !HasFailure(); ++step) {
    const int64_t choice = Draw(200);
    if (choice < 4) ChangeRule();
    if (choice == 4) ExpireLease();
    if (choice == 5) Compact();
    if (choice == 6) Reload(Draw(2) == 0);
    RunRandomTxn();
    const std::string prefix = DrawText(Draw(4));
    const mvcc::KeyTotals expected = Count(keys_, prefix);
    ASSERT_EQ(Measure(prefix).keys, expected.keys) << "step " << step;
    ASSERT_EQ(Measure(prefix).record_bytes, expected.record_bytes) << "step " << step;
  }
  EXPECT_GT(accepted_, 1000);
  EXPECT_GT(refused_, 1000);
}

}  // namespace
}  // namespace keyway::core
