// SPDX-License-Identifier: Apache-2.0
//
// A light client beside a heavy one, through the whole service. The tests set the clock, and check order and counts.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <string_view>

#include "kernel/base/limits.h"
#include "kernel/base/request_weight.h"
#include "kernel/service/admission/fair_tuning.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class Contention : public testing::Test {
 protected:
  static constexpr std::string_view kHeavy = "127.0.0.1:1";
  static constexpr std::string_view kLight = "127.0.0.1:2";

  ~Contention() override { member_.service.EndAll(); }

  void Submit(kw_request* request, std::string_view address) {
    request->caller.address = ToSlice(address);
    member_.service.Submit(request);
  }
  AskedPut& Put(std::string_view address, std::string_view value = "v") {
    Submit(puts_.emplace_back("k", value).get(), address);
    return puts_.back();
  }
  void Flood(size_t count, std::string_view value = "v") {
    for (size_t i = 0; i < count; ++i) Put(kHeavy, value);
  }
  AskedRange& Read(std::string_view address, std::string_view end = {}) {
    AskedRange& range = ranges_.emplace_back("k");
    range.request.range.end = ToSlice(end);
    range.get()->flags = KW_REQ_SERIALIZABLE;
    Submit(range.get(), address);
    return range;
  }
  void BeginTurnAfter(uint64_t ms) {
    member_.self.now_ns += ms * 1'000'000;
    member_.service.BeginTurn(1000);
  }
  // Leaves the member idle, with a narrow window.
  void StartContention() {
    member_.Lead();
    Flood(500);
    Put(kLight);
    member_.Run();
    BeginTurnAfter(kContentionPeriodMs);
  }
  size_t CountTaken() const { return member_.service.requests.size(); }

  std::deque<AskedPut> puts_;
  std::deque<AskedRange> ranges_;
  ServingMember member_;
};

TEST_F(Contention, ALightWriteWaitsForOneWindowAndNotForTheBacklog) {
  StartContention();
  const int64_t revision = member_.state.mvcc->revision();

  Flood(2000);
  const AskedPut& light = Put(kLight);
  EXPECT_EQ(CountTaken(), kNarrowWindow.small_keys);
  EXPECT_FALSE(member_.service.intake.is_due());
  member_.Run();

  ASSERT_TRUE(light.is_ok());
  EXPECT_EQ(light.reply->revision, revision + static_cast<int64_t>(kNarrowWindow.small_keys) + 1);
  EXPECT_TRUE(std::ranges::all_of(puts_, &AskedPut::is_ok));
}

TEST_F(Contention, ABacklogKeepsItsMinimumRateDuringASlowFsync) {
  StartContention();
  Flood(2000);

  BeginTurnAfter(10);
  EXPECT_EQ(CountTaken(), kNarrowWindow.small_keys + 10 * kSmallBacklogKeysPerMs);
  BeginTurnAfter(0);
  EXPECT_EQ(CountTaken(), kNarrowWindow.small_keys + 10 * kSmallBacklogKeysPerMs);
  EXPECT_FALSE(member_.service.intake.is_due());
}

TEST_F(Contention, ABacklogKeepsItsMinimumRateUntilTheEnginesBufferIsNearlyFull) {
  StartContention();
  const auto add_unstored = [this](size_t bytes) {
    member_.state.changes.Put(kTableMeta, "filler", SharedBytes::Copy(std::string(bytes, 'v')));
  };
  add_unstored(kContendedUnstoredBytesMax);
  BeginTurnAfter(0);
  Flood(2000);
  EXPECT_EQ(CountTaken(), kSmallKeysMax);

  BeginTurnAfter(10);
  EXPECT_EQ(CountTaken(), kSmallKeysMax + 10 * kSmallBacklogKeysPerMs);

  add_unstored(kUnstoredBytesMax / 4 * 3 - kContendedUnstoredBytesMax);
  BeginTurnAfter(10);
  EXPECT_EQ(CountTaken(), kSmallKeysMax + 10 * kSmallBacklogKeysPerMs);
}

TEST_F(Contention, LargeWritesEnterTheLogOneAtATimeBesideALightClient) {
  StartContention();
  const std::string value(1'000'000, 'v');

  Flood(10, value);
  for (int turn = 0; turn < 5; ++turn) BeginTurnAfter(0);
  EXPECT_EQ(CountTaken(), 1U);
  Put(kLight);
  EXPECT_EQ(CountTaken(), 2U);
  member_.service.EndAll();
}

TEST_F(Contention, OneClientAloneKeepsTheWideWindow) {
  member_.Lead();
  Flood(500);
  Put(kHeavy);
  member_.Run();
  BeginTurnAfter(kContentionPeriodMs);

  Flood(1000);

  EXPECT_EQ(CountTaken(), 1000U);
}

TEST_F(Contention, ManyLightConnectionsKeepTheWideWindow) {
  member_.Lead();
  std::deque<std::string> addresses;
  for (int i = 0; i < 500; ++i) Put(addresses.emplace_back("127.0.0.1:" + std::to_string(10 + i)));
  member_.Run();
  BeginTurnAfter(kContentionPeriodMs);

  Flood(1000);

  EXPECT_EQ(CountTaken(), 1000U);
}

TEST_F(Contention, TheWindowWidensAfterTheLightClientHasLeft) {
  StartContention();
  BeginTurnAfter(kContentionHoldMs);

  Flood(1000);

  EXPECT_EQ(CountTaken(), 1000U);
}

TEST_F(Contention, TheWindowGrowsWithTheCommitLatency) {
  WriteWindow window;
  window.Add(1, 5000);
  window.OnApplied(5000, 5050);
  EXPECT_EQ(window.GetFreeKeys(100, 8, 5050), 100U + 8 * 50 - 1);
  window.OnApplied(5000, 5500);  // One slow commit does not widen it.
  window.Remove(1);
  EXPECT_EQ(window.GetFreeKeys(100, 8, 5500), 100U + 8 * 50);
  window.OnApplied(5000, 9000);  // Lasting overload widens it only up to a limit.
  EXPECT_EQ(window.GetFreeKeys(100, 8, 9000), 100U + 8 * kLatencyMsMax);
}

TEST_F(Contention, AStalledWindowOpensSoThatRequestsCanTimeOut) {
  member_.Lead();
  Flood(kWideWindow.small_keys + 500);
  while (member_.service.intake.is_due()) BeginTurnAfter(0);
  EXPECT_EQ(member_.service.intake.size(), 500U);

  BeginTurnAfter(kWindowStallMs);

  EXPECT_EQ(member_.service.intake.size(), 0U);
}

TEST_F(Contention, AdministrationAndHighPriorityPassTheBacklogOfTheirOwnConnection) {
  StartContention();
  const int64_t revision = member_.state.mvcc->revision();
  Asked<kw_alarm_request> alarms(KW_REQ_ALARM);
  AskedPut preferred("k");
  SetRequestWeight(preferred.get(), kWeightMax);

  Flood(2000);
  Submit(preferred.get(), kHeavy);
  Submit(alarms.get(), kHeavy);
  EXPECT_EQ(CountTaken(), kNarrowWindow.small_keys + 1);
  member_.Run();

  EXPECT_TRUE(alarms.is_ok());
  ASSERT_TRUE(preferred.is_ok());
  EXPECT_EQ(preferred.reply->revision, revision + static_cast<int64_t>(kNarrowWindow.small_keys) + 1);
}

TEST_F(Contention, AFloodThatTakesAllPlacesLeavesAReserve) {
  member_.Lead();
  Flood(kRequestsWaitingMax);

  EXPECT_EQ(Put(kHeavy).outcome, Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  const AskedPut& light = Put(kLight);
  for (int turn = 0; turn < 3; ++turn) member_.Turn();

  EXPECT_TRUE(light.is_ok());
}

TEST_F(Contention, ALightReadPassesABacklogOfReads) {
  member_.Lead();
  for (int i = 0; i < 2000; ++i) Read(kHeavy);
  member_.service.reads.Run(100);

  const AskedRange& light = Read(kLight);
  member_.service.reads.Run(1);

  EXPECT_TRUE(light.is_ok());
  member_.Run();
  EXPECT_TRUE(std::ranges::all_of(ranges_, &AskedRange::is_ok));
}

TEST_F(Contention, OneListDoesNotShareItsTimeWithEachListOfAFlood) {
  member_.Lead();
  std::deque<std::string> keys;
  for (int i = 0; i < 4000; ++i)
    Submit(puts_.emplace_back(keys.emplace_back("k" + std::to_string(i))).get(), kHeavy);
  member_.Run();
  for (int i = 0; i < 10; ++i) Read(kHeavy, "l");

  const AskedRange& light = Read(kLight, "l");
  while (light.answers == 0) member_.service.reads.Run(1000);

  EXPECT_EQ(light.found(), 4000U);
  EXPECT_EQ(std::ranges::count_if(ranges_, &AskedRange::is_ok), 1);
}

}  // namespace
}  // namespace keyway::core
