// SPDX-License-Identifier: Apache-2.0
#include "host/admission/gate.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <deque>
#include <optional>

#include "host/admission/testing/gate_test_util.h"
#include "keyway/request_arrival.h"
#include "limits/rule.h"

namespace keyway::admission {
namespace {

// An admission plugin that refuses the user `refused_user`, and delays each request of the user "slow" once.
struct FakeLimiter {
  static FakeLimiter& From(kw_plugin* plugin) { return *reinterpret_cast<FakeLimiter*>(plugin); }

  static int32_t Admit(kw_plugin* plugin, const kw_admission_query* query, kw_admission_verdict* verdict,
                       kw_error* error) {
    FakeLimiter& self = From(plugin);
    ++self.admit_count;
    self.waited_ns = query->waited_ns;
    const std::string_view user = ToView(query->request->caller.name);
    if (user == self.refused_user) {
      std::strcpy(error->text, "over the limit");
      return KW_RESOURCE_EXHAUSTED;
    }
    if (user == "slow" && query->waited_ns == 0) {
      verdict->delay_ns = self.delay_ns;
      verdict->queue = self.queue;
      verdict->queue_requests_max = 3;
    }
    return KW_OK;
  }

  Role<kw_admission> MakeRole() {
    return {reinterpret_cast<kw_plugin*>(this),
            {.size = sizeof(kw_admission),
             .caps = caps,
             .admit = Admit,
             .pace_watch = [](kw_plugin* plugin, const kw_admission_delivery*) {
               return From(plugin).delay_ns;
             }}};
  }

  uint32_t caps = 0;
  std::string refused_user = "mallory";
  uint64_t delay_ns = kMillisecondNs, queue = 7;
  std::atomic<int> admit_count = 0;
  std::atomic<uint64_t> waited_ns = 0;  // Of the latest query.
};

class GateTest : public FakeMemberTest {
 protected:
  void StartGate(const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins) {
    gate_.emplace(&member_, plugins, &groups_, &clock_, &metrics_);
    gate_->Start();
  }
  void StartGate() { StartGate({{"first", first_.MakeRole()}}); }

  // The request outlives the gate.
  kw_request* MakePut(std::string_view user) { return puts_.emplace_back("key", MakeCaller(user)).get(); }
  void Submit(const Requests& requests) { gate_->Submit(requests.data(), requests.size()); }

  FakeLimiter first_, second_;
  CallerGroups groups_;
  std::deque<TestPut> puts_;
  std::optional<Gate> gate_;
};

constexpr Outcome kOverLimit = {KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED};

TEST_F(GateTest, WithoutPluginsABatchReachesTheMemberInOneCall) {
  StartGate({});
  const Requests batch = {MakePut("alice"), MakePut("mallory"), MakePut("slow")};
  Submit(batch);
  EXPECT_EQ(submitted(), batch);
  EXPECT_EQ(member_.calls().submit_count, 1U);
}

TEST_F(GateTest, ARefusalLeavesTheRestOfALargeBatchInOrder) {
  StartGate();
  Requests passing(600);
  for (kw_request*& request : passing) request = MakePut("alice");
  Requests batch = passing;
  kw_request* const refused = *batch.insert(batch.begin() + 300, MakePut("mallory"));
  Submit(batch);
  EXPECT_EQ(submitted(), passing);
  ExpectRefused(refused, kOverLimit, "over the limit");
}

TEST_F(GateTest, EachPluginMustPassARequestInTurn) {
  second_.refused_user = "bob";
  StartGate({{"first", first_.MakeRole()}, {"second", second_.MakeRole()}});
  const Requests batch = {MakePut("mallory"), MakePut("bob"), MakePut("alice")};
  Submit(batch);
  EXPECT_EQ(submitted(), Requests{batch[2]});
  ExpectRefused(batch[0], kOverLimit);
  ExpectRefused(batch[1], kOverLimit);
  EXPECT_EQ(second_.admit_count, 2) << "the second plugin must not see a request that the first has refused";
  EXPECT_EQ(ReadCounter("keyway_admission_refused_total", {{"plugin", "second"}}), 1U);
}

TEST_F(GateTest, InternalAndCleanupRequestsPassUnasked) {
  StartGate();
  const Requests batch = {MakePut("mallory"), MakePut("mallory")};
  batch[0]->caller.kind = KW_CALLER_INTERNAL;
  batch[1]->flags = KW_REQ_CLEANUP;
  Submit(batch);
  EXPECT_EQ(submitted(), batch);
  EXPECT_EQ(first_.admit_count, 0);
}

TEST_F(GateTest, DelayedRequestsKeepTheirOrderAndHoldUpNoOthers) {
  StartGate();
  const Requests batch = {MakePut("slow"), MakePut("slow"), MakePut("alice"), MakePut("slow")};
  Submit(batch);
  EXPECT_EQ(submitted(), Requests{batch[2]});
  EXPECT_EQ(ReadGauge("keyway_admission_waiting_requests"), 3U);

  clock_.Advance(first_.delay_ns);
  ASSERT_TRUE(WaitUntil([&] { return submitted().size() == 4; }));
  EXPECT_EQ(submitted(), (Requests{batch[2], batch[0], batch[1], batch[3]}));
  EXPECT_EQ(first_.waited_ns, first_.delay_ns);
}

TEST_F(GateTest, ADelayIsMeasuredAndCountsFromTheArrival) {
  first_.delay_ns = 2000 * kMillisecondNs;
  StartGate();
  const uint64_t submitted_ns = clock_.MonoNs();
  const Requests batch = {MakePut("slow"), MakePut("slow")};
  RecordArrival(batch[1], submitted_ns - 5);
  Submit(batch);

  clock_.Advance(1990 * kMillisecondNs);
  ASSERT_TRUE(WaitUntil([&] { return gate_->longest_delay_ns() == 1990 * kMillisecondNs; }));
  EXPECT_EQ(gate_->FindDelayCause().plugin, "first");

  clock_.Advance(10 * kMillisecondNs);
  ASSERT_TRUE(WaitUntil([&] { return submitted().size() == 2 && gate_->longest_delay_ns() == 0; }));
  EXPECT_EQ(TakeArrival(batch[0], 0), submitted_ns);
  EXPECT_EQ(TakeArrival(batch[1], 0), submitted_ns - 5);
}

TEST_F(GateTest, ATemporaryLimitDoesNotHideTheShorterDelayOfAnother) {
  first_.delay_ns = 9000 * kMillisecondNs;
  StartGate();
  const uint64_t version = gate_->rules_version();
  gate_->SetRules({{"user=a", "requests=1 expires_ms=99"}, {"user=b", "requests=1"}});
  ASSERT_TRUE(WaitUntil([&] { return gate_->rules_version() != version; }));
  for (const char* rule : {"user=a", "user=b"}) {
    first_.queue = limits::HashName(rule);
    Submit({MakePut("slow")});
    clock_.Advance(1000 * kMillisecondNs);
  }

  ASSERT_TRUE(WaitUntil([&] { return gate_->longest_temporary_delay_ns() == 2000 * kMillisecondNs; }));
  EXPECT_EQ(gate_->longest_delay_ns(), 1000 * kMillisecondNs);
  EXPECT_EQ(gate_->FindTemporaryDelayRule(), "user=a");
  EXPECT_EQ(gate_->FindDelayCause().rule, "user=b");
}

TEST_F(GateTest, AFullQueueRefusesTheNewestRequest) {
  StartGate();
  const Requests batch = {MakePut("slow"), MakePut("slow"), MakePut("slow"), MakePut("slow")};
  Submit(batch);
  ExpectRefused(batch[3], kOverLimit, "the admission plugin first is delaying too many requests");
  EXPECT_EQ(member_.calls().refused.size(), 1U);
}

TEST_F(GateTest, ADelayedRequestEndsAtItsDeadline) {
  first_.delay_ns = 60'000 * kMillisecondNs;
  StartGate();
  kw_request* const request = MakePut("slow");
  request->deadline_ns = clock_.MonoNs() + 100 * kMillisecondNs;
  Submit({request});

  clock_.Advance(100 * kMillisecondNs);
  ASSERT_TRUE(WaitUntil([&] { return !member_.calls().refused.empty(); }));
  ExpectRefused(request, {KW_DEADLINE_EXCEEDED, KW_DETAIL_NOT_ADMITTED},
                "waited 100 ms for the admission plugin first");
}

TEST_F(GateTest, StopFailsTheRequestsThatWaitOrWouldHaveTo) {
  StartGate();
  kw_request* const waiting = MakePut("slow");
  Submit({waiting});
  gate_->Stop();
  ExpectRefused(waiting, Failure(KW_DETAIL_STOPPED));

  const Requests late = {MakePut("slow"), MakePut("alice")};
  Submit(late);
  ExpectRefused(late[0], Failure(KW_DETAIL_STOPPED));
  EXPECT_EQ(submitted(), Requests{late[1]});
}

TEST_F(GateTest, APluginThatNeedsRulesIsAskedOnlyWhileThereAreSome) {
  first_.caps = KW_ADMISSION_NEEDS_RULES;
  StartGate();
  const Requests requests = {MakePut("mallory"), MakePut("mallory")};
  Submit({requests[0]});
  EXPECT_EQ(submitted(), Requests{requests[0]});

  const uint64_t version = gate_->rules_version();
  gate_->SetRules({{"name", "value"}});
  ASSERT_TRUE(WaitUntil([&] { return gate_->rules_version() != version; }));
  Submit({requests[1]});
  ExpectRefused(requests[1], kOverLimit);
}

TEST_F(GateTest, APluginCannotLockOutAnAdministrator) {
  first_.caps = KW_ADMISSION_SEES_ALL;
  StartGate();
  kw_request status = {.size = sizeof status, .kind = KW_REQ_STATUS, .caller = MakeCaller("mallory")};
  kw_request admin_status = status;
  gate_->SetAdministrators(std::set<std::string, std::less<>>{"root"});
  Submit({&status});
  ExpectRefused(&status, kOverLimit);

  gate_->SetAdministrators(std::set<std::string, std::less<>>{"root", "mallory"});
  kw_request* const admin_put = MakePut("mallory");
  Submit({&admin_status, admin_put});
  EXPECT_EQ(submitted(), Requests{&admin_status});
  ExpectRefused(admin_put, kOverLimit);
}

TEST_F(GateTest, APausedWatchResumesUnlessItHasEnded) {
  StartGate();
  const kw_admission_delivery delivery = {
      .size = sizeof delivery, .caller = MakeCaller(), .now_ns = clock_.MonoNs()};
  EXPECT_TRUE(gate_->RecordDelivery(1, delivery));
  EXPECT_TRUE(gate_->RecordDelivery(2, delivery));
  gate_->RecordWatchEnd(1);
  EXPECT_EQ(watch_calls(), Strings{});

  clock_.Advance(first_.delay_ns);
  ASSERT_TRUE(WaitUntil([&] { return !watch_calls().empty(); }));
  EXPECT_EQ(watch_calls(), Strings{"resume 2"});
}

}  // namespace
}  // namespace keyway::admission
