// SPDX-License-Identifier: Apache-2.0
#include "host/admission/policy_gate.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <deque>
#include <map>
#include <mutex>
#include <optional>

#include "host/admission/testing/gate_test_util.h"

namespace keyway::admission {
namespace {

// A policy plugin that decides by the first key of a query. It allows a key unless the test has set another answer.
class FakePolicy {
 public:
  // With KW_PENDING, the test must call Finish().
  void SetAnswer(const std::string& key, int32_t code) {
    const std::lock_guard lock(mutex_);
    answers_[key] = code;
  }
  void Finish(const std::string& key, int32_t code) {
    std::unique_lock lock(mutex_);
    kw_completion* const completion = pending_.at(key);
    lock.unlock();
    completion->done(completion, code, nullptr);
  }
  void ChangeVersion() { ++version_; }
  Strings asked_keys() const {
    const std::lock_guard lock(mutex_);
    return asked_keys_;
  }

  Role<kw_admission> MakeRole() {
    return {reinterpret_cast<kw_plugin*>(this),
            {.size = sizeof(kw_admission), .authorize = Authorize, .policy_version = [](kw_plugin* plugin) {
               return From(plugin).version_.load();
             }}};
  }

 private:
  static FakePolicy& From(kw_plugin* plugin) { return *reinterpret_cast<FakePolicy*>(plugin); }

  static int32_t Authorize(kw_plugin* plugin, const kw_policy_query* query, kw_policy_decision* decision,
                           kw_completion* completion, kw_error* error) {
    FakePolicy& self = From(plugin);
    const std::lock_guard lock(self.mutex_);
    const std::string& key = self.asked_keys_.emplace_back(ToView(query->accesses[0].key));
    const int32_t code = self.answers_.try_emplace(key, KW_OK).first->second;
    if (key == "fleeting") decision->lifetime_ns = 0;
    if (code == KW_PENDING) self.pending_[key] = completion;
    if (code == KW_PERMISSION_DENIED) std::strcpy(error->text, "not your key");
    return code;
  }

  std::atomic<uint64_t> version_ = 0;
  mutable std::mutex mutex_;  // Guards what follows.
  std::map<std::string, int32_t> answers_;
  std::map<std::string, kw_completion*> pending_;
  Strings asked_keys_;
};

class PolicyGateTest : public FakeMemberTest {
 protected:
  void StartGate(const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins) {
    gate_.emplace(&member_, plugins, &groups_, &clock_, &metrics_);
    gate_->Start();
  }
  void StartGate() {
    StartGate({{"first", first_.MakeRole()}, {"second", second_.MakeRole()}});
    gate_->SetUsers({.is_known = true});
  }

  // The request outlives the gate.
  kw_request* MakePut(const std::string& key, const kw_caller& caller = MakeCaller()) {
    return puts_.emplace_back(key, caller).get();
  }
  void Submit(const Requests& requests) {
    gate_->Submit(requests.data(), requests.size(), /*is_in_submit=*/true);
  }
  uint64_t OpenWatch(std::string_view key, const kw_caller& caller = MakeCaller()) {
    return gate_->OpenWatch(
        {.size = sizeof(kw_watch), .caller = caller, .key = ToSlice(key), .credit_bytes = 100});
  }
  // The time of a watch's next check depends on the checks that the gate's thread has already made.
  [[nodiscard]] bool AdvanceUntilWatchCall(const std::string& call) {
    return WaitUntil([&] {
      clock_.Advance(kMillisecondNs);
      return watch_calls().back() == call;
    });
  }

  FakePolicy first_, second_;
  CallerGroups groups_;
  std::deque<TestPut> puts_;
  std::optional<PolicyGate> gate_;
};

constexpr Outcome kDenied = {KW_PERMISSION_DENIED, KW_DETAIL_NOT_ADMITTED};
constexpr Outcome kUndecided = {KW_UNAVAILABLE, KW_DETAIL_NOT_ADMITTED};

TEST_F(PolicyGateTest, WithoutPoliciesEveryCallIsForwarded) {
  StartGate({});
  const Requests batch = {MakePut("a"), MakePut("b")};
  Submit(batch);
  EXPECT_EQ(submitted(), batch);

  const uint64_t id = OpenWatch("a");
  gate_->CreditWatch(id, 5);
  gate_->RequestProgress(nullptr, {&id, 1}, nullptr);
  gate_->CloseWatch(id);
  EXPECT_EQ(watch_calls(), (Strings{"open 1 with credit 100", "credit 1 with 5", "progress 1", "close 1"}));
}

TEST_F(PolicyGateTest, OnlyRequestsThatAllPoliciesAllowPass) {
  first_.SetAnswer("b", KW_PERMISSION_DENIED);
  second_.SetAnswer("c", KW_PERMISSION_DENIED);
  second_.SetAnswer("d", KW_INTERNAL);
  StartGate();
  const Requests batch = {MakePut("a"), MakePut("b"), MakePut("c"), MakePut("d"), MakePut("e")};
  Submit(batch);
  EXPECT_EQ(submitted(), (Requests{batch[0], batch[4]}));
  ExpectRefused(batch[1], kDenied, "etcdserver: permission denied: not your key");
  ExpectRefused(batch[2], kDenied);
  ExpectRefused(batch[3], kUndecided, "the policy plugin second gave no decision");
  EXPECT_EQ(second_.asked_keys(), (Strings{"a", "c", "d", "e"}));
  EXPECT_EQ(ReadCounter("keyway_policy_denied_total", {{"plugin", "second"}}), 1U);
  EXPECT_EQ(ReadCounter("keyway_policy_failed_total", {{"plugin", "second"}}), 1U);
}

TEST_F(PolicyGateTest, RootPassesAndAnAnonymousCallerFailsWithoutAQuery) {
  StartGate();
  const Requests batch = {MakePut("a", MakeCaller("root")), MakePut("a", {.kind = KW_CALLER_ANONYMOUS})};
  Submit(batch);
  EXPECT_EQ(submitted(), Requests{batch[0]});
  ExpectRefused(batch[1], Failure(KW_DETAIL_USER_EMPTY));
  EXPECT_EQ(first_.asked_keys(), Strings{});
}

TEST_F(PolicyGateTest, ARequestWaitsUntilTheUsersAreKnown) {
  StartGate({{"first", first_.MakeRole()}});
  const Requests batch = {MakePut("a")};
  Submit(batch);
  EXPECT_EQ(first_.asked_keys(), Strings{});

  gate_->SetUsers({.is_known = true});
  EXPECT_TRUE(WaitUntil([&] { return submitted() == batch; }));
}

TEST_F(PolicyGateTest, ALaterAnswerContinuesWithTheNextPolicy) {
  first_.SetAnswer("a", KW_PENDING);
  first_.SetAnswer("b", KW_PENDING);
  second_.SetAnswer("a", KW_PERMISSION_DENIED);
  StartGate();
  const Requests batch = {MakePut("a"), MakePut("b"), MakePut("c")};
  Submit(batch);
  EXPECT_EQ(submitted(), Requests{batch[2]});

  first_.Finish("a", KW_OK);
  first_.Finish("b", KW_OK);
  ASSERT_TRUE(WaitUntil([&] { return submitted().size() >= 2; }));
  EXPECT_EQ(submitted(), (Requests{batch[2], batch[1]}));
  ExpectRefused(batch[0], kDenied);
}

TEST_F(PolicyGateTest, AnAnswerAfterFiveSecondsIsIgnored) {
  first_.SetAnswer("late", KW_PENDING);
  first_.SetAnswer("next", KW_PENDING);
  StartGate();
  kw_request* const late = MakePut("late");
  Submit({late});
  clock_.Advance(5000 * kMillisecondNs);
  ASSERT_TRUE(WaitUntil([&] { return !member_.calls().refused.empty(); }));

  // The gate handles answers in order, so the second one shows that it is done with the first.
  first_.Finish("late", KW_OK);
  Submit({MakePut("next")});
  first_.Finish("next", KW_OK);
  ASSERT_TRUE(WaitUntil([&] { return !submitted().empty(); }));
  ExpectRefused(late, kUndecided, "it did not answer in time");
}

TEST_F(PolicyGateTest, StopFailsTheRequestsThatWaitOrWouldHaveTo) {
  first_.SetAnswer("a", KW_PENDING);
  first_.SetAnswer("b", KW_PENDING);
  StartGate();
  const Requests requests = {MakePut("a"), MakePut("b")};
  Submit({requests[0]});
  gate_->Stop();
  Submit({requests[1]});
  first_.Finish("a", KW_OK);
  first_.Finish("b", KW_OK);
  ExpectRefused(requests[0], Failure(KW_DETAIL_STOPPED));
  ExpectRefused(requests[1], Failure(KW_DETAIL_STOPPED));
}

TEST_F(PolicyGateTest, TheWatchesOfAConnectionOpenInOrder) {
  first_.SetAnswer("a", KW_PENDING);
  StartGate();
  const uint64_t pending = OpenWatch("a");
  const uint64_t behind = OpenWatch("b");
  OpenWatch("b", MakeCaller("alice", "10.0.0.1:2000"));
  gate_->CreditWatch(pending, 5);
  gate_->RequestProgress(nullptr, {&pending, 1}, nullptr);
  gate_->CloseWatch(behind);
  EXPECT_EQ(watch_calls(), Strings{"open 3 with credit 100"});

  first_.SetAnswer("a", KW_OK);  // The gate may ask again about an open watch.
  first_.Finish("a", KW_OK);
  ASSERT_TRUE(WaitUntil([&] { return watch_calls().size() >= 4; }));
  EXPECT_EQ(watch_calls(), (Strings{"open 3 with credit 100", "open 1 with credit 105",
                                    "open 2 with credit 100", "close 2"}));
}

TEST_F(PolicyGateTest, TheKernelLearnsTheDecisionAboutANewWatch) {
  second_.SetAnswer("b", KW_PERMISSION_DENIED);
  StartGate();
  EXPECT_EQ(gate_->GetWatchOutcome(OpenWatch("a")).code, KW_OK);
  EXPECT_EQ(gate_->GetWatchOutcome(OpenWatch("b")).code, KW_PERMISSION_DENIED);
  EXPECT_EQ(watch_calls(), (Strings{"open 1 with credit 100", "open 2 with credit 100"}));
}

TEST_F(PolicyGateTest, AWatchIsPausedUntilThereIsADecision) {
  first_.SetAnswer("a", KW_UNAVAILABLE);
  StartGate();
  const uint64_t id = OpenWatch("a");
  gate_->RequestProgress(nullptr, {&id, 1}, nullptr);
  EXPECT_EQ(watch_calls(), (Strings{"open 1 with credit 0", "pause 1", "credit 1 with 100"}));

  first_.SetAnswer("a", KW_OK);
  EXPECT_TRUE(AdvanceUntilWatchCall("resume 1"));
}

TEST_F(PolicyGateTest, ADecisionWithALifetimeOfZeroIsCheckedAgain) {
  Role<kw_admission> role = first_.MakeRole();
  role.abi_minor = KW_ABI_MINOR;
  StartGate({{"first", role}});
  gate_->SetUsers({.is_known = true});
  OpenWatch("fleeting");

  first_.SetAnswer("fleeting", KW_PERMISSION_DENIED);

  EXPECT_TRUE(WaitUntil([&] {
    clock_.Advance(100 * kMillisecondNs);
    return watch_calls().back() == absl::StrCat("fail 1 with ", int32_t{KW_PERMISSION_DENIED});
  }));
}

TEST_F(PolicyGateTest, AChangedPolicyEndsAnOpenWatch) {
  StartGate();
  OpenWatch("a");
  ASSERT_EQ(watch_calls(), Strings{"open 1 with credit 100"});

  first_.SetAnswer("a", KW_PERMISSION_DENIED);
  first_.ChangeVersion();
  EXPECT_TRUE(AdvanceUntilWatchCall(absl::StrCat("fail 1 with ", int32_t{KW_PERMISSION_DENIED})));
}

}  // namespace
}  // namespace keyway::admission
