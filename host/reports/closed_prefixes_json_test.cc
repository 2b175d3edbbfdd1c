// SPDX-License-Identifier: Apache-2.0
#include "host/reports/closed_prefixes_json.h"

#include <gtest/gtest.h>

#include <string>

#include "host/reports/node_presenter.h"
#include "kernel/base/bytes.h"

namespace keyway {
namespace {

class ClosedPrefixReportTest : public testing::Test {
 protected:
  static constexpr uint64_t kSecondNs = 1'000'000'000;

  void Refuse(std::string_view prefix, std::string_view user, std::string_view address) {
    clients_.RecordRefusal(
        prefix, {.kind = KW_CALLER_USER, .name = ToSlice(user), .address = ToSlice(address)}, now_ns_);
  }
  std::string FormatAfter(uint64_t seconds) {
    now_ns_ += seconds * kSecondNs;
    clients_.ForgetOld(rules_, now_ns_);
    return FormatClosedPrefixFields(rules_, clients_, [](std::string_view) { return 4; }, now_ns_);
  }

  uint64_t now_ns_ = kSecondNs;
  ClosedPrefixClients::Rules rules_ = {{"/", "purged revision=7"}};
  ClosedPrefixClients clients_;
};

TEST_F(ClosedPrefixReportTest, AClientIsListedUntilItHasBeenQuietForAMinute) {
  Refuse("/", "a", "10.0.0.1:5");
  FormatAfter(59);
  Refuse("/", "a", "10.0.0.1:6");
  clients_.RecordRefusal("/", {.kind = KW_CALLER_INTERNAL}, now_ns_);
  EXPECT_EQ(FormatAfter(59),
            R"(,"closed_prefixes":[{"prefix_hex":"2f","state":"purged","revision":7,"keys":4,)"
            R"("has_more_clients":false,"clients":[{"user_hex":"61","address":"10.0.0.1","requests":2,)"
            R"("seconds_ago":59}]}],"has_more_closed_prefixes":false)");
  EXPECT_NE(FormatAfter(1).find(R"("clients":[])"), std::string::npos);
  EXPECT_TRUE(clients_.uses().empty());
}

TEST_F(ClosedPrefixReportTest, ReopeningForgetsTheClientsAtOnce) {
  Refuse("/", "a", "10.0.0.1:5");
  rules_.clear();
  EXPECT_EQ(FormatAfter(0), R"(,"closed_prefixes":[],"has_more_closed_prefixes":false)");
  EXPECT_EQ(clients_.CountClients(), 0U);
}

TEST_F(ClosedPrefixReportTest, ACrowdOfClientsDoesNotHideALaterOneForLong) {
  for (int i = 0; i < 5000; ++i) Refuse("/", std::to_string(i), "10.0.0.1:5");
  EXPECT_EQ(clients_.CountClients(), ClosedPrefixClients::kClientsPerPrefixMax + 1);
  FormatAfter(30);
  Refuse("/", "late", "10.0.0.2:5");
  EXPECT_NE(FormatAfter(30).find(R"("has_more_clients":true,"clients":[])"), std::string::npos);
  Refuse("/", "late", "10.0.0.2:5");
  EXPECT_NE(FormatAfter(30).find(R"("has_more_clients":false,"clients":[{"user_hex":"6c617465")"),
            std::string::npos);
}

TEST_F(ClosedPrefixReportTest, ThousandsOfPrefixesFitAndThoseWithClientsComeFirst) {
  for (int i = 0; i < 10'000; ++i) rules_["/tenant/" + std::to_string(i) + "/"] = "closed revision=1";
  rules_["z/"] = "closed revision=1";
  Refuse("z/", "a", "10.0.0.1:5");
  const std::string json = FormatAfter(0);
  EXPECT_TRUE(json.starts_with(R"(,"closed_prefixes":[{"prefix_hex":"7a2f")"));
  EXPECT_TRUE(json.ends_with(R"("has_more_closed_prefixes":true)"));
  EXPECT_LT(json.size(), kReportBytesMax / 2);

  for (const auto& rule : rules_) Refuse(rule.first, std::string(1000, 'u'), "10.0.0.1:5");
  EXPECT_EQ(clients_.uses().size(), ClosedPrefixClients::kClientsMax);
  EXPECT_LT(FormatAfter(0).size(), kReportBytesMax / 2);
}

}  // namespace
}  // namespace keyway
