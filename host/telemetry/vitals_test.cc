// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/vitals.h"

#include <gtest/gtest.h>

#include <span>
#include <string_view>

#include "kernel/base/bytes.h"

namespace keyway {
namespace {

class VitalsTest : public testing::Test, public Clock {
 protected:
  static constexpr uint64_t kTickNs = 100'000'000;

  uint64_t MonoNs() override { return now_ns_; }
  uint64_t WallNs() override { return now_ns_; }
  void After(uint64_t /*delay_ns*/, kw_completion* /*completion*/) override {}
  void Cancel(kw_completion* /*completion*/) override {}

  void RunTicks(int count, uint64_t step_ns = kTickNs, bool is_serving = true) {
    for (int i = 0; i < count; ++i) {
      now_ns_ += step_ns;
      vitals_.RecordTick({.period_ns = kTickNs, .is_serving = is_serving});
    }
  }
  void EndRequests(int count, std::string_view address, int32_t code, uint32_t detail) {
    const kw_request request = {.kind = KW_REQ_TXN,
                                .caller = {.kind = KW_CALLER_ANONYMOUS, .address = ToSlice(address)}};
    for (int i = 0; i < count; ++i) vitals_.RecordRequest(request, code, detail, now_ns_, {});
  }
  double ReadGauge(std::string_view name, std::string_view label_value = "") {
    double value = -1;
    metrics_.Collect([&](std::span<const kw_sample> samples) {
      for (const kw_sample& sample : samples) {
        if (sample.name == name && (label_value.empty() || ToView(sample.labels[0].value) == label_value))
          value = sample.value;
      }
    });
    return value;
  }

  uint64_t now_ns_ = 1'000'000'000;
  MetricsRegistry metrics_;
  Vitals vitals_{&metrics_, this};
};

TEST_F(VitalsTest, FailuresCountOnlyIfTheyGoOnAndEndWithAnOutage) {
  for (int second = 0; second < 3; ++second) {
    EXPECT_EQ(ReadGauge("keyway_recent_requests", "failed"), 0);
    EndRequests(10, "10.0.0.1:5", KW_DEADLINE_EXCEEDED, 0);
    EndRequests(10, "10.0.0.2:5", KW_UNAVAILABLE, KW_DETAIL_IMPAIRED);
    RunTicks(10);
  }
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "failed"), 30);
  EXPECT_EQ(vitals_.ListSuspects().at("failed_client"), "10.0.0.1");

  RunTicks(1, kTickNs, /*is_serving=*/false);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "failed"), 0);
}

TEST_F(VitalsTest, ASuccessAfterTheClientsDeadlineIsAFailure) {
  kw_request request = {.kind = KW_REQ_TXN, .caller = {.kind = KW_CALLER_ANONYMOUS}};
  for (int second = 0; second < 3; ++second) {
    for (const uint64_t deadline_ns : {uint64_t{0}, now_ns_ - 1, now_ns_ + 1}) {
      request.deadline_ns = deadline_ns;
      vitals_.RecordRequest(request, KW_OK, 0, now_ns_, {.total_ns = 2 * kTickNs});
      vitals_.RecordRequest(request, KW_OK, 0, now_ns_,
                            {.total_ns = kTickNs / 10});  // This client is too impatient.
    }
    RunTicks(10);
  }
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "failed"), 3);
}

TEST_F(VitalsTest, RefusalsEndWithTheWindowOrAChangeOfTheRules) {
  RunTicks(1);
  EndRequests(2, "10.0.0.1:5", KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED);
  EndRequests(5, "10.0.0.2:5", KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED);
  RunTicks(130);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "refused"), 7);
  EXPECT_EQ(vitals_.ListSuspects().at("refused_client"), "10.0.0.2");
  RunTicks(30);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "refused"), 0);

  EndRequests(5, "10.0.0.2:5", KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED);
  vitals_.SetLimits({{"user=a", "requests=5"}});
  RunTicks(1);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "refused"), 0);
}

TEST_F(VitalsTest, WritesOverAQuotaAreCountedApart) {
  RunTicks(1);
  EndRequests(6, "10.0.0.1:5", KW_RESOURCE_EXHAUSTED, KW_DETAIL_QUOTA_EXCEEDED);
  RunTicks(1);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "over_quota"), 6);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "other"), 0);
  EXPECT_EQ(vitals_.ListSuspects().at("over_quota_client"), "10.0.0.1");
  RunTicks(160);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "over_quota"), 0);
}

TEST_F(VitalsTest, OnlyAPolicysContinuingDenialsAreCounted) {
  for (int second = 0; second < 3; ++second) {
    EXPECT_EQ(ReadGauge("keyway_recent_requests", "denied"), 0);
    EndRequests(10, "10.0.0.1:5", KW_PERMISSION_DENIED, KW_DETAIL_NOT_ADMITTED);
    EndRequests(1, "10.0.0.1:5", KW_PERMISSION_DENIED, KW_DETAIL_PERMISSION_DENIED);
    RunTicks(10);
  }
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "denied"), 30);
  EXPECT_EQ(ReadGauge("keyway_recent_requests", "other"), 3);

  vitals_.SetLimits({{"user=a", "block=1"}});
  for (int second = 0; second < 4; ++second) {
    EndRequests(10, "10.0.0.1:5", KW_PERMISSION_DENIED, KW_DETAIL_NOT_ADMITTED);
    RunTicks(10);
    EXPECT_EQ(ReadGauge("keyway_recent_requests", "denied"), 0);
  }
}

TEST_F(VitalsTest, ElectionsAfterTheFirstLeaderCountForAMinute) {
  for (const uint64_t term : {0U, 2U, 2U, 0U, 2U, 0U, 5U, 6U})
    vitals_.RecordTick({.period_ns = kTickNs, .is_serving = term != 0, .leader_term = term});
  RunTicks(590);
  EXPECT_EQ(ReadGauge("keyway_recent_elections"), 2);
  RunTicks(10);
  EXPECT_EQ(ReadGauge("keyway_recent_elections"), 0);
}

TEST_F(VitalsTest, ABlockingRuleCountsUntilItExpires) {
  vitals_.SetLimits({{"user=a", "block=1 expires_ms=2000"}, {"user=b", "requests=5"}});
  EXPECT_EQ(vitals_.ListSuspects().at("blocking_rule"), "user=a");
  RunTicks(11);
  EXPECT_EQ(ReadGauge("keyway_admission_blocking_rules"), 0);
}

TEST_F(VitalsTest, AQuietClustersFailuresGoOnUntilTheyStayAway) {
  for (int i = 0; i < 3; ++i) {
    EndRequests(1, "10.0.0.1:5", KW_UNAVAILABLE, KW_DETAIL_NOT_ADMITTED);
    RunTicks(200);
  }
  EXPECT_EQ(ReadGauge("keyway_trouble_ongoing_episodes", "failed_requests"), 3);
  RunTicks(250);
  EXPECT_EQ(ReadGauge("keyway_trouble_ongoing_episodes", "failed_requests"), 0);
  EXPECT_NEAR(ReadGauge("keyway_trouble_seconds", "failed_requests"), 3, 0.01);
  RunTicks(3000);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds"), -1);
}

TEST(EpisodesTest, AShortBreakDoesNotEndLastingTrouble) {
  Episodes episodes;
  episodes.Add(100, 120);
  episodes.Add(122, 123);
  EXPECT_EQ(episodes.Summarize(124).ongoing_s, 20);
  EXPECT_EQ(episodes.Summarize(134).ongoing_s, 0);
  episodes.Add(140, 141);
  EXPECT_EQ(episodes.Summarize(141).ongoing_s, 1);
}

TEST_F(VitalsTest, AStartClientsMistakesAndRareFailuresAreNoTrouble) {
  RunTicks(100, kTickNs, /*is_serving=*/false);
  for (int i = 0; i < 10; ++i) {
    for (const int32_t code : {KW_INVALID_ARGUMENT, KW_PERMISSION_DENIED, KW_NOT_FOUND, KW_OUT_OF_RANGE})
      EndRequests(50, "10.0.0.1:5", code, 0);
    EndRequests(1, "10.0.0.1:5", KW_UNAVAILABLE, 0);
    RunTicks(10);
  }
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds"), -1);
}

TEST_F(VitalsTest, RequestsThatARateLimitDelaysAreSlow) {
  const auto run = [this](uint64_t delay_ns) {
    for (int i = 0; i < 100; ++i) {
      if (delay_ns >= 500'000'000)
        Add(metrics_.Counter("keyway_client_troubles_total", "", {{"symptom", "slow_requests"}}), 1);
      now_ns_ += kTickNs;
      vitals_.RecordTick({.period_ns = kTickNs, .admission_delay_ns = delay_ns});
    }
  };
  run(400'000'000);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds"), -1);
  run(4'000'000'000);
  EXPECT_GE(ReadGauge("keyway_trouble_ongoing_seconds", "slow_requests"), 8);
  EXPECT_GE(ReadGauge("keyway_trouble_ongoing_seconds", "delayed_requests"), 8);

  vitals_.SetLimits({{"user=a", "requests=5"}});
  RunTicks(1);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds", "delayed_requests"), -1);
}

TEST_F(VitalsTest, ATemporaryLimitExcusesOnlyTheWaitBeforeTheKernel) {
  const auto run = [this](uint64_t kernel_ns) {
    const kw_request write = {.kind = KW_REQ_TXN, .caller = {.kind = KW_CALLER_ANONYMOUS}};
    for (int i = 0; i < 100; ++i) {
      now_ns_ += kTickNs;
      vitals_.RecordTick({.period_ns = kTickNs, .temporary_delay_ns = 4'000'000'000});
      Add(metrics_.Counter("keyway_client_troubles_total", "", {{"symptom", "slow_requests"}}), 1);
      vitals_.RecordRequest(write, KW_OK, 0, now_ns_, {.total_ns = 4'000'000'000, .kernel_ns = kernel_ns});
    }
  };
  RunTicks(1);
  run(1'000'000);
  EXPECT_GE(ReadGauge("keyway_trouble_ongoing_seconds", "throttled_requests"), 8);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds", "delayed_requests"), -1);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds", "slow_requests"), -1);
  run(600'000'000);
  EXPECT_GE(ReadGauge("keyway_trouble_ongoing_seconds", "slow_requests"), 8);
}

TEST_F(VitalsTest, OnlyALogWithoutProgressIsAStalledDisk) {
  for (const uint64_t ticks_per_fsync : {3U, 20U}) {
    EXPECT_EQ(ReadGauge("keyway_trouble_seconds"), -1);
    for (uint64_t i = 0; i < 100; ++i) {
      now_ns_ += kTickNs;
      vitals_.RecordTick({.period_ns = kTickNs, .first_unsynced_index = 1 + (i / ticks_per_fsync)});
    }
  }
  EXPECT_NEAR(ReadGauge("keyway_trouble_ongoing_seconds", "stalled_disk"), 9.5, 0.01);
}

TEST_F(VitalsTest, SlightlyLateTicksAreNotLateReads) {
  const auto wait_for_probe = [&](int ticks, uint64_t step_ns) {
    const uint64_t valid_until_ns = now_ns_ + (10 * kTickNs);
    for (int i = 0; i < ticks; ++i) {
      now_ns_ += step_ns;
      vitals_.RecordTick({.period_ns = kTickNs, .read_valid_until_ns = valid_until_ns});
    }
  };
  for (int i = 0; i < 5; ++i) wait_for_probe(10, 2 * kTickNs);
  EXPECT_EQ(ReadGauge("keyway_trouble_seconds"), -1);
  wait_for_probe(24, kTickNs);
  EXPECT_NEAR(ReadGauge("keyway_trouble_seconds", "late_reads"), 1, 0.01);
  wait_for_probe(1, 30 * kTickNs);  // A pause of the process does delay the clients.
  EXPECT_NEAR(ReadGauge("keyway_trouble_seconds", "late_reads"), 4, 0.01);
}

TEST_F(VitalsTest, OneLongStallIsNotStarvation) {
  RunTicks(10);
  RunTicks(1, 80 * kTickNs);
  EXPECT_LE(ReadGauge("keyway_cpu_starved_ratio"), 0.2);
  RunTicks(12, 9 * kTickNs);
  EXPECT_GE(ReadGauge("keyway_cpu_starved_ratio"), 0.9);
}

}  // namespace
}  // namespace keyway
