// SPDX-License-Identifier: Apache-2.0
//
// Helpers for the tests of the classes that stand between the API plugins and a member.
#pragma once

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "kernel/api/testing/fake_member.h"
#include "kernel/base/bytes.h"
#include "kernel/base/clock.h"
#include "kernel/base/metrics.h"

namespace keyway {

using Requests = std::vector<kw_request*>;
using Strings = std::vector<std::string>;

inline constexpr uint64_t kMillisecondNs = 1'000'000;

// Only the test moves this clock. The gates' threads still wait in real time before they read it again.
class ManualClock final : public Clock {
 public:
  void Advance(uint64_t ns) { now_ns_ += ns; }

  uint64_t MonoNs() override { return now_ns_; }
  uint64_t WallNs() override { return now_ns_; }
  void After(uint64_t /*delay_ns*/, kw_completion* /*completion*/) override {
    ADD_FAILURE() << "unexpected timer";
  }
  void Cancel(kw_completion* /*completion*/) override {}

 private:
  std::atomic<uint64_t> now_ns_ = 1000 * kMillisecondNs;
};

// Returns whether another thread has made `condition` true. The deadline only ends a test that would hang.
[[nodiscard]] inline bool WaitUntil(absl::FunctionRef<bool()> condition) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::yield();
  }
  return true;
}

// The strings must outlive the result.
inline kw_caller MakeCaller(std::string_view user = "alice", std::string_view address = "10.0.0.1:1000") {
  return {.kind = KW_CALLER_USER, .name = ToSlice(user), .address = ToSlice(address)};
}

// A client's put of one key.
struct TestPut {
  explicit TestPut(std::string name, const kw_caller& caller = MakeCaller()) : key(std::move(name)) {
    txn.req.caller = caller;
  }
  TestPut(const TestPut&) = delete;
  TestPut& operator=(const TestPut&) = delete;

  kw_request* get() { return &txn.req; }

  const std::string key;
  kw_op op = {.kind = KW_OP_PUT, .key = ToSlice(key)};
  kw_txn_request txn = {.req = {.size = sizeof(kw_txn_request), .kind = KW_REQ_TXN},
                        .txn = {.then_ops = &op, .then_count = 1}};
};

// The dependencies that the gates and the memory guard have in common.
class FakeMemberTest : public testing::Test {
 protected:
  [[nodiscard]] Requests submitted() const { return member_.calls().submitted; }
  [[nodiscard]] Strings watch_calls() const { return member_.calls().watches; }

  uint64_t ReadGauge(std::string_view name) { return std::atomic_ref(*metrics_.Gauge(name, "")).load(); }
  uint64_t ReadCounter(std::string_view name, const MetricLabels& labels = {}) {
    return std::atomic_ref(*metrics_.Counter(name, "", labels)).load();
  }

  // Checks that `request` was refused once, with this outcome and a text that contains `text`, and was not submitted.
  void ExpectRefused(const kw_request* request, Outcome outcome, std::string_view text = "") const {
    const core::FakeMember::Calls calls = member_.calls();
    size_t count = 0;
    for (const core::FakeMember::Refusal& refusal : calls.refused) {
      if (refusal.request != request) continue;
      ++count;
      EXPECT_EQ(refusal.outcome.code, outcome.code);
      EXPECT_EQ(refusal.outcome.detail, outcome.detail);
      EXPECT_NE(refusal.text.find(text), std::string::npos) << refusal.text;
    }
    EXPECT_EQ(count, 1U);
    for (const kw_request* other : calls.submitted) EXPECT_NE(other, request);
  }

  core::FakeMember member_;
  ManualClock clock_;
  MetricsRegistry metrics_;
};

}  // namespace keyway
