// SPDX-License-Identifier: Apache-2.0
#include "doctor/closed_prefixes.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

class ClosedPrefixesTest : public testing::Test {
 protected:
  // The prefix is "/p/".
  static Json MakeRule(const std::string& state, const std::string& clients = "[]") {
    return {{"prefix_hex", "2f702f"},
            {"state", state},
            {"revision", 9},
            {"keys", 3},
            {"clients", Json::parse(clients)}};
  }
  void AddReport(uint64_t member_id, uint64_t applied_index, const std::vector<Json>& rules,
                 bool is_cut = false) {
    Json report = Json::object();
    report["status"]["raft_applied_index"] = applied_index;
    report["closed_prefixes"] = rules;
    report["has_more_closed_prefixes"] = is_cut;
    merger_.AddReport(member_id, report);
    survey_.closed_prefixes = merger_.Merge();
  }
  [[nodiscard]] std::string ListNotes() const { return Joined(Diagnose(survey_).notes, "\n"); }

  Survey survey_ = ThreeMembers();
  ClosedPrefixMerger merger_;
};

TEST_F(ClosedPrefixesTest, AnUnusedPrefixIsOnlyANote) {
  merger_.AddReport(3, Json::object());  // A report may lack the field.
  AddReport(1, 20, {MakeRule("closed")});
  AddReport(2, 19, {MakeRule("closed")});
  EXPECT_EQ(TextOf(survey_), "");
  EXPECT_EQ(ListNotes(), "cluster closed the prefix /p/ at revision 9, and keeps its 3 keys");
}

TEST_F(ClosedPrefixesTest, TheClientsOfAllMembersGiveOneFinding) {
  AddReport(1, 20, {MakeRule("purged", R"([{"user_hex":"","address":"10.0.0.8","requests":6,"seconds_ago":0},
                                           {"user_hex":"61","address":"10.0.0.7","requests":5,"seconds_ago":30}])")});
  AddReport(2, 20,
            {MakeRule("purged", R"([{"user_hex":"61","address":"10.0.0.7","requests":4,"seconds_ago":1}])")});
  const Report report = Diagnose(survey_);
  ASSERT_EQ(report.findings.size(), 1U);
  EXPECT_EQ(report.findings[0].name(), "closed_prefix_in_use");
  EXPECT_EQ(report.findings[0].finding(),
            "refuses the closed prefix /p/ to user a at 10.0.0.7 (9 requests, the last 1 s ago), 10.0.0.8 (6 "
            "requests, the last 0 s ago)");
  EXPECT_EQ(report.findings[0].client(), "user a at 10.0.0.7");
  EXPECT_EQ(report.findings[0].command(), "keywayctl prefix list");
}

TEST_F(ClosedPrefixesTest, NamesCannotControlATerminalOrPoseAsACommand) {
  Json rule =
      MakeRule("closed", R"([{"user_hex":"60726d600a","address":"::1","requests":1,"seconds_ago":0}])");
  rule["prefix_hex"] = "1bff5c2f";
  AddReport(1, 20, {rule});
  EXPECT_TRUE(Has(TextOf(survey_), R"(prefix \x1b\xff\x5c/ to user \x60rm\x60\x0a at ::1 (1 request,)"));
  EXPECT_TRUE(Has(ListNotes(), R"(prefix \x1b\xff\x5c/ at)"));
}

TEST_F(ClosedPrefixesTest, WithoutTheNamesTheMetricsStillGiveTheFinding) {
  for (MemberView& member : survey_.members) member.metrics.AddText("keyway_closed_prefixes 1\n");
  EXPECT_EQ(TextOf(survey_), "");
  EXPECT_TRUE(Has(ListNotes(), "has closed prefixes"));
  survey_.members[1].metrics.AddText("keyway_closed_prefix_clients 2\n");
  EXPECT_TRUE(Has(TextOf(survey_), "cluster refuses a closed prefix to clients of b"));
}

TEST_F(ClosedPrefixesTest, AMemberThatLacksTheRuleIsNamed) {
  AddReport(3, 18, {});
  AddReport(1, 20, {MakeRule("closed")});
  AddReport(2, 20, {}, /*is_cut=*/true);
  const Report report = Diagnose(survey_);
  ASSERT_EQ(report.findings.size(), 1U);
  EXPECT_EQ(report.findings[0].name(), "member_lagging");
  EXPECT_TRUE(Has(TextOf(survey_), "c has not yet applied that /p/ is closed"));
}

TEST_F(ClosedPrefixesTest, AMemberThatHasMissedAReopeningIsNamed) {
  AddReport(2, 18, {MakeRule("closed")});
  AddReport(1, 20, {});
  EXPECT_EQ(ListNotes(), "b has not yet applied that /p/ is reopened");
}

TEST_F(ClosedPrefixesTest, TheMetricsShowADifferenceOfAMemberWithoutAReport) {
  survey_.members[0].metrics.AddText("keyway_closed_prefixes 1\n");
  survey_.members[2].metrics.AddText("keyway_closed_prefixes 0\n");
  EXPECT_TRUE(Has(ListNotes(), "number of closed prefixes (0: c; 1: a)"));
}

}  // namespace
}  // namespace keyway::doctor
