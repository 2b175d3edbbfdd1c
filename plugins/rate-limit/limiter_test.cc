// SPDX-License-Identifier: Apache-2.0
#include "limiter.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/error.hpp"
#include "keyway/slice.hpp"

namespace keyway::rate_limit {
namespace {

constexpr uint64_t kMs = 1'000'000;

class LimiterTest : public ::testing::Test {
 protected:
  LimiterTest() { SetCaller("alice", "10.1.2.3:4000"); }

  void SetCaller(std::string_view user, std::string_view address) {
    caller_ = {.kind = KW_CALLER_USER,
               .trace_bytes = 0,
               .name = Slice(user),
               .shown_at = 0,
               .address = Slice(address)};
  }
  size_t SetRules(const std::map<std::string, std::string>& rules) {
    std::vector<kw_rule> list;
    list.reserve(rules.size());
    for (const auto& [name, value] : rules) list.push_back({KW_RULE_LIMIT, 0, Slice(name), Slice(value)});
    return limiter_.SetRules(list);
  }
  kw_admission_verdict Admit(const kw_request& request, uint64_t queue, uint64_t bytes = 0) {
    kw_admission_verdict verdict = {};
    kw_error error = NoError();
    code_ = limiter_.AdmitRequest({sizeof(kw_admission_query), 0, &request, bytes, now_ns_, 0, queue},
                                  &verdict, &error);
    return verdict;
  }
  kw_range_request MakeRead(std::string_view key, std::string_view end = {}) const {
    kw_range_request read = {};
    read.req.kind = KW_REQ_RANGE;
    read.req.caller = caller_;
    read.range.key = Slice(key);
    read.range.end = Slice(end);
    return read;
  }
  kw_admission_verdict Read(std::string_view key, uint64_t queue = 0) {
    return Admit(MakeRead(key).req, queue);
  }
  kw_admission_verdict Write(const std::vector<std::string_view>& keys, uint64_t bytes = 0) {
    std::vector<kw_op> ops(keys.size());
    for (size_t i = 0; i < keys.size(); ++i) {
      ops[i].kind = KW_OP_PUT;
      ops[i].key = Slice(keys[i]);
    }
    kw_txn_request write = {};
    write.req.kind = KW_REQ_TXN;
    write.req.caller = caller_;
    write.txn.else_ops = ops.data();
    write.txn.else_count = ops.size();
    return Admit(write.req, 0, bytes);
  }
  void Charge(std::string_view key, int32_t code, uint64_t response_bytes) {
    const kw_range_request read = MakeRead(key);
    limiter_.ChargeResponse({sizeof(kw_admission_cost), code, &read.req, 0, response_bytes, 0, now_ns_});
  }
  uint64_t Deliver(uint64_t bytes) {
    return limiter_.PaceWatch(
        {sizeof(kw_admission_delivery), 0, caller_, Slice("/a/"), Slice("/a0"), 1, bytes, now_ns_});
  }
  // Acts as the host of an endless queue of reads, and returns how many pass.
  int CountPassingReads(uint64_t duration_ns, uint64_t response_bytes = 0) {
    int count = 0;
    uint64_t queue = 0;
    for (const uint64_t end_ns = now_ns_ + duration_ns; now_ns_ < end_ns;) {
      const kw_admission_verdict verdict = Read("/a/k", queue);
      now_ns_ += verdict.delay_ns;
      queue = verdict.queue;
      if (verdict.delay_ns != 0) continue;
      ++count;
      Charge("/a/k", KW_OK, response_bytes);
    }
    return count;
  }

  uint64_t OpenWatch(int64_t start_revision) {
    uint64_t pause_ns = 0;
    const kw_watch watch = {
        .size = sizeof watch, .caller = caller_, .key = Slice("/a/"), .start_revision = start_revision};
    code_ = limiter_.AdmitWatch(watch, now_ns_, &pause_ns);
    return pause_ns;
  }

  int32_t code_ = KW_OK;  // Of the last request or watch.
  uint64_t now_ns_ = 1000 * kMs;
  kw_caller caller_ = {};
  Limiter limiter_{[this] { return now_ns_ / kMs; }};
};

TEST_F(LimiterTest, HoldsRequestsToTheStrictestRate) {
  SetRules({{"user=alice", "requests=500"}, {"prefix=/a/", "requests=100"}});
  EXPECT_NEAR(CountPassingReads(10'000 * kMs), 1010, 5);
}

TEST_F(LimiterTest, ChargesRequestAndResponseBytes) {
  SetRules({{"address=10.0.0.0/8", "bytes=100000"}});
  EXPECT_NEAR(CountPassingReads(10'000 * kMs, 10'000), 100, 3);
  now_ns_ += 5000 * kMs;
  EXPECT_EQ(Write({"k"}, 1'000'000).delay_ns,
            0U);  // A request larger than the allowance passes, and leaves a debt.
  now_ns_ += 9000 * kMs;
  EXPECT_NE(Write({"k"}).delay_ns, 0U);
}

TEST_F(LimiterTest, ReleasesLargeReadsOneAtATime) {
  SetRules({{"user=alice", "bytes=1000"}});
  Charge("k", KW_OK, 1000);
  Charge("k", KW_OK, 1000);
  now_ns_ += 2000 * kMs;
  EXPECT_EQ(Read("k").delay_ns, 0U);
  EXPECT_NE(Read("k").delay_ns, 0U);
}

TEST_F(LimiterTest, NewRequestsQueueBehindWaitingOnes) {
  SetRules({{"user=alice", "requests=5 queue=7"}});
  Read("k");
  const kw_admission_verdict waiting = Read("k");
  EXPECT_EQ(waiting.queue, limits::HashName("user=alice"));
  EXPECT_EQ(waiting.queue_requests_max, 7U);
  now_ns_ += waiting.delay_ns;
  EXPECT_EQ(Read("k").queue, waiting.queue);
  EXPECT_EQ(Read("k", waiting.queue).delay_ns, 0U);
}

TEST_F(LimiterTest, AllSelectorsMustMatch) {
  SetRules({{"user=alice address=fd00::/16 prefix=/a/", "priority=low"}});
  EXPECT_EQ(Read("/a/k").priority, KW_PRIORITY_NORMAL);
  SetCaller("bob", "[fd00::1]:1");
  EXPECT_EQ(Read("/a/k").priority, KW_PRIORITY_NORMAL);
  SetCaller("alice", "[fd00::1]:1");
  EXPECT_EQ(Read("/b/k").priority, KW_PRIORITY_NORMAL);
  EXPECT_EQ(Read("/a/k").priority, KW_PRIORITY_LOW);
}

TEST_F(LimiterTest, AFavoredPrefixMustCoverTheWholeRequest) {
  SetRules({{"user=alice", "requests=1 priority=low"}, {"prefix=/leases/", "exempt=1 priority=high"}});
  EXPECT_EQ(Write({"k"}).priority, KW_PRIORITY_LOW);
  const kw_admission_verdict heartbeat = Write({"/leases/a", "/leases/b"});
  EXPECT_EQ(heartbeat.delay_ns, 0U);
  EXPECT_EQ(heartbeat.priority, KW_PRIORITY_HIGH);
  EXPECT_EQ(Admit(MakeRead("/leases/", "/leases0").req, 0).delay_ns, 0U);
  EXPECT_NE(Admit(MakeRead("/leases/", "/m").req, 0).delay_ns, 0U);
  EXPECT_NE(Write({"/leases/a", "k"}).delay_ns, 0U);
}

TEST_F(LimiterTest, HealthChecksPassButAFloodOfThemDoesNot) {
  SetRules({{"prefix=/registry/", "requests=1"}});
  Read("/registry/k");
  EXPECT_EQ(Read("/registry/health").delay_ns, 0U);
  for (int i = 0; i < 50; ++i) Read("/registry/health");
  EXPECT_NE(Read("/registry/health").delay_ns, 0U);
}

TEST_F(LimiterTest, DeniedRequestsDoNotUseASharedAllowance) {
  SetRules({{"prefix=/a/", "requests=1"}});
  Read("/a/k");
  Charge("/a/k", KW_PERMISSION_DENIED, 0);
  EXPECT_EQ(Read("/a/k").delay_ns, 0U);
}

TEST_F(LimiterTest, DebtsSurviveOtherChangesButNotTheExpiry) {
  SetRules({{"user=alice", "requests=1 expires_ms=1500"}});
  Read("k");
  EXPECT_EQ(SetRules({{"user=alice", "requests=1 expires_ms=1500"}, {"planet=mars", "requests=1"}}), 1U);
  EXPECT_NE(Read("k").delay_ns, 0U);
  now_ns_ = 1500 * kMs;
  EXPECT_EQ(Read("k").delay_ns, 0U);
}

TEST_F(LimiterTest, WatchesHaveTheirOwnAllowance) {
  SetRules({{"prefix=/a/", "bytes=1000 expires_ms=6000"}});
  EXPECT_EQ(Deliver(100), 0U);
  EXPECT_EQ(Deliver(2000), 2000 * kMs);
  EXPECT_EQ(Deliver(100'000), 5000 * kMs);
  EXPECT_EQ(Read("/a/k").delay_ns, 0U);
}

TEST_F(LimiterTest, AnExemptionLiftsOnlyRulesThatAreNotNarrower) {
  const auto is_lifted = [this](const std::string& exemption, const std::string& rule) {
    SetRules({});
    SetRules({{exemption, "exempt=1"}, {rule, "requests=1"}});
    Read("/a/b/k");
    return Read("/a/b/k").delay_ns == 0;
  };
  EXPECT_TRUE(is_lifted("prefix=/a/b/", "prefix=/a/"));
  EXPECT_TRUE(is_lifted("prefix=/a/", "user=alice"));
  EXPECT_TRUE(is_lifted("user=alice", "prefix=/a/"));
  EXPECT_TRUE(is_lifted("address=10.1.2.3", "address=10.0.0.0/8"));
  EXPECT_FALSE(is_lifted("prefix=/a/", "prefix=/a/b/"));
  EXPECT_FALSE(is_lifted("user=alice prefix=/a/", "prefix=/a/b/"));
  EXPECT_FALSE(is_lifted("prefix=/a/", "user=alice prefix=/a/"));
  EXPECT_FALSE(is_lifted("user=alice", "user=alice prefix=/a/"));
  EXPECT_FALSE(is_lifted("address=10.0.0.0/8", "address=10.1.2.3"));
}

TEST_F(LimiterTest, ABlockOverridesExemptionsUntilItExpires) {
  SetRules({{"user=alice", "block=1 expires_ms=2000"}, {"user=alice prefix=/a/", "exempt=1"}});
  Read("/a/k");
  EXPECT_EQ(code_, KW_PERMISSION_DENIED);
  OpenWatch(0);
  EXPECT_EQ(code_, KW_PERMISSION_DENIED);
  now_ns_ = 2000 * kMs;
  Read("/a/k");
  EXPECT_EQ(code_, KW_OK);
}

TEST_F(LimiterTest, LoginsAndOtherKindsHaveTheirOwnAllowancesAndRenewalsNeedNone) {
  SetRules({{"user=alice", "requests=1"}});
  const auto count_passing = [this](const kw_request& request) {
    int count = 0;
    while (count < 100 && Admit(request, 0).delay_ns == 0) ++count;
    return count;
  };
  const kw_user_request login = {
      .req = {.kind = KW_REQ_USER_SECRET, .flags = KW_REQ_LOGIN, .caller = {.kind = KW_CALLER_INTERNAL}},
      .name = Slice("alice")};
  EXPECT_EQ(count_passing(login.req), 9);
  EXPECT_EQ(count_passing({.kind = KW_REQ_STATUS, .caller = caller_}), 9);
  EXPECT_EQ(count_passing({.kind = KW_REQ_LEASE_KEEP_ALIVE, .caller = caller_}), 100);
  EXPECT_EQ(Read("k").delay_ns, 0U);
}

TEST_F(LimiterTest, WatchesThatReplayHistoryTakeTurns) {
  SetRules({{"prefix=/a/", "bytes=1000"}});
  EXPECT_EQ(OpenWatch(1), 0U);
  Deliver(2100);
  EXPECT_EQ(OpenWatch(0), 0U);
  EXPECT_EQ(OpenWatch(1), 2000 * kMs);
  OpenWatch(1);
  EXPECT_EQ(OpenWatch(1), 4100 * kMs);
  for (int i = 0; i < 1000; ++i) OpenWatch(1);
  EXPECT_LT(OpenWatch(1), 13'000 * kMs);
}

TEST(RuleIndexTest, FindsTheSameRulesAsAScan) {
  const auto seed = static_cast<unsigned>(GTEST_FLAG_GET(random_seed));
  SCOPED_TRACE(seed);
  std::mt19937 random(seed);
  const auto make_key = [&random] {
    std::string key(random() % 6, 'a');
    for (char& byte : key) byte = "a/\xff"[random() % 3];
    return key;
  };
  std::vector<std::shared_ptr<ActiveRule>> rules;
  for (int i = 0; i < 60; ++i) {
    limits::Rule rule;
    rule.selector.prefix = make_key();
    rules.push_back(std::make_shared<ActiveRule>(rule));
  }
  const RuleIndex index(rules);
  std::vector<const RuleIndex::PrefixList*> lists;
  index.FindLists({}, &lists);
  for (int i = 0; i < 500; ++i) {
    const std::string key = make_key();
    std::vector<ActiveRule*> found;
    for (const RuleIndex::PrefixList* list : lists) list->FindRules(key, &found);
    std::multiset<ActiveRule*> expected;
    for (const auto& active : rules) {
      if (key.starts_with(active->rule.selector.prefix)) expected.insert(active.get());
    }
    EXPECT_EQ(std::multiset<ActiveRule*>(found.begin(), found.end()), expected) << key;
  }
}

TEST(RuleTest, KeepsItsStoredForm) {
  const std::string name = "user=a%20b%25 address=10.0.0.0/9 prefix=/%00%FF=";
  const std::string value = "requests=1 bytes=2 priority=high exempt=1 block=1 queue=3 expires_ms=4";
  const limits::Rule rule = limits::DecodeRule(name, value + " future=1").value_or(limits::Rule());
  EXPECT_EQ(rule.selector.user, "a b%");
  EXPECT_EQ(rule.selector.prefix, std::string("/\0\xff=", 4));
  EXPECT_EQ(limits::EncodeName(rule.selector), name);
  EXPECT_EQ(limits::EncodeValue(rule), value);
  for (const char* bad : {"", "user=", "prefix=%4", "prefix=%zz", "address=x"}) {
    EXPECT_FALSE(limits::DecodeRule(bad, value).has_value()) << bad;
  }
}

TEST(RuleTest, ParsesNetworks) {
  const auto normalize = [](std::string_view text) {
    const auto network = limits::ParseNetwork(text);
    return network.has_value() ? limits::FormatNetwork(*network) : "invalid";
  };
  EXPECT_EQ(normalize("10.255.2.3/9"), "10.128.0.0/9");
  EXPECT_EQ(normalize("10.1.2.3/32"), "10.1.2.3");
  EXPECT_EQ(normalize("FD00:0::1"), "fd00::1");
  EXPECT_EQ(normalize("::ffff:10.1.2.3"), "10.1.2.3");
  EXPECT_EQ(normalize("::ffff:10.1.2.3/104"), "10.0.0.0/8");
  EXPECT_EQ(normalize("unix"), "unix");
  for (const char* bad : {"", "10.1.2.3:80", "10.1.2.3/33", "10.1.2.3/", "::/300", "localhost"}) {
    EXPECT_EQ(normalize(bad), "invalid") << bad;
  }
}

}  // namespace
}  // namespace keyway::rate_limit
