// SPDX-License-Identifier: Apache-2.0
//
// The guard measures this process, which uses almost none of the limit. The tests create pressure through the number of
// keys, because the reserve for deleting them counts as used memory.
#include "host/memory/memory_guard.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <optional>
#include <string>

#include "host/admission/testing/gate_test_util.h"

namespace keyway {
namespace {

class MemoryGuardTest : public FakeMemberTest {
 protected:
  static constexpr uint64_t kLimitBytes = uint64_t{32} << 30;
  static constexpr Outcome kNearLimit = {KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED};

  MemoryGuardTest() {
    // Without the variable, the guard would follow the machine's limit.
    setenv(resources::kMemoryLimitVariable, std::to_string(kLimitBytes).c_str(), /*overwrite=*/1);
    guard_.emplace(kLimitBytes, &member_, &clock_, &logger_, &metrics_);
  }
  ~MemoryGuardTest() override {
    guard_.reset();
    unsetenv(resources::kMemoryLimitVariable);
  }

  void SetUsedPercent(uint64_t percent) {
    guard_->SetKeyCount(kLimitBytes / 100 * percent / kDeleteReserveBytes);
  }
  [[nodiscard]] bool WaitForPressure(uint64_t pressure) {
    return WaitUntil([&] { return ReadGauge("keyway_memory_pressure") == pressure; });
  }
  bool IsAdmitted(kw_request* request) { return guard_->Admit({&request, 1}) == Requests{request}; }

  // Lets one connection add enough to be refused under pressure.
  void Flood() {
    for (uint64_t bytes = 0; bytes < kLimitBytes / 100; bytes += flood_.key.size()) {
      ASSERT_TRUE(IsAdmitted(flood_.get()));
    }
  }

  TestPut flood_{std::string(1 << 20, 'k'), MakeCaller("flooder", "10.0.0.1:1000")};
  TestPut other_connection_{"key", MakeCaller("flooder", "10.0.0.1:2000")};
  TestPut other_client_{"key", MakeCaller("alice", "10.0.0.2:1000")};
  NullLogger logger_;
  std::optional<MemoryGuard> guard_;
};

TEST_F(MemoryGuardTest, RisingPressureCountsThenSavesThenRefuses) {
  EXPECT_FALSE(guard_->is_counting());

  SetUsedPercent(60);
  ASSERT_TRUE(WaitUntil([&] { return guard_->is_counting(); }));
  EXPECT_FALSE(guard_->is_short());
  Flood();

  SetUsedPercent(78);
  ASSERT_TRUE(WaitForPressure(1));
  EXPECT_TRUE(guard_->is_short());
  EXPECT_TRUE(IsAdmitted(flood_.get()));

  SetUsedPercent(87);
  ASSERT_TRUE(WaitForPressure(2));
  EXPECT_FALSE(IsAdmitted(flood_.get()));
  ExpectRefused(flood_.get(), kNearLimit, "the member is near its memory limit");
  EXPECT_TRUE(IsAdmitted(other_connection_.get()));
  EXPECT_EQ(ReadCounter("keyway_memory_refused_total"), 1U);
}

TEST_F(MemoryGuardTest, AtTheLimitOnlyTheFloodersAdditionsAreRefused) {
  Flood();
  SetUsedPercent(95);
  ASSERT_TRUE(WaitForPressure(2));
  TestPut removal("key", flood_.get()->caller);
  removal.op.kind = KW_OP_DELETE;
  kw_lease_request grant = {
      .req = {.size = sizeof grant, .kind = KW_REQ_LEASE_GRANT, .caller = flood_.get()->caller}};

  const Requests batch = {flood_.get(), removal.get(), other_connection_.get(), other_client_.get(),
                          &grant.req};
  EXPECT_EQ(guard_->Admit(batch), (Requests{removal.get(), other_client_.get()}));
  ExpectRefused(flood_.get(), kNearLimit);
  ExpectRefused(other_connection_.get(), kNearLimit);
  ExpectRefused(&grant.req, kNearLimit);
  EXPECT_EQ(submitted(), Requests{}) << "the caller submits the admitted requests";
}

TEST_F(MemoryGuardTest, FallingPressureAdmitsAtOnceButSavesForFiveSeconds) {
  Flood();
  SetUsedPercent(95);
  ASSERT_TRUE(WaitForPressure(2));
  EXPECT_FALSE(IsAdmitted(flood_.get()));

  SetUsedPercent(0);
  ASSERT_TRUE(WaitForPressure(1));
  EXPECT_TRUE(IsAdmitted(flood_.get()));
  EXPECT_TRUE(guard_->is_short());

  clock_.Advance(5000 * kMillisecondNs);
  ASSERT_TRUE(WaitForPressure(0));
  EXPECT_FALSE(guard_->is_counting());
}

}  // namespace
}  // namespace keyway
