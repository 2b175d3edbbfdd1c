// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

std::string FormatOpenCall(const std::string& may_block, int seconds,
                           const std::string& function = "admission.admit") {
  return R"(keyway_plugin_open_call_seconds{plugin="quota",version="1.2.0",function=")" + function +
         R"(",may_block=")" + may_block + "\"} " + std::to_string(seconds) + "\n";
}

TEST(PluginRules, AHungPluginExplainsAnUnreachableClientPort) {
  Survey survey = ThreeMembers();
  MemberView& member = survey.members[1];
  member.endpoint = "10.0.0.2:2379";
  member.error = "deadline exceeded";
  member.answers_peers = true;
  member.metrics = {};
  EXPECT_TRUE(Has(TextOf(survey), "The cause is unknown. Look for plugin_call_slow"));
  EXPECT_FALSE(Has(TextOf(survey), "firewall"));

  member.metrics.AddText(FormatOpenCall("false", 12));
  const Report report = Diagnose(survey);
  ASSERT_EQ(report.findings.size(), 1U) << TextOf(survey);
  EXPECT_EQ(report.findings[0].name(), "plugin_hung");
  EXPECT_TRUE(Has(report.findings[0].finding(), "12 s for the plugin quota 1.2.0 in admission.admit"));
}

TEST(PluginRules, AShortCallOrOneThatMayBlockIsNoFinding) {
  Survey survey = ThreeMembers();
  survey.members[0].metrics.AddText(FormatOpenCall("false", 2));
  survey.members[1].metrics.AddText(FormatOpenCall("true", 30, "kv-store.reclaim"));
  const Report report = Diagnose(survey);
  EXPECT_TRUE(report.findings.empty());
  ASSERT_EQ(report.notes.size(), 1U);
  EXPECT_TRUE(Has(report.notes[0], "b has waited 30 s for the plugin quota 1.2.0"));
}

TEST(PluginRules, ARequestThatAPluginLeavesUnansweredIsANoteAndThenAFinding) {
  for (const std::string function : {"authenticator.authenticate", "admission.authorize"}) {
    Survey early = ThreeMembers(), late = ThreeMembers();
    early.members[1].metrics.AddText(FormatOpenCall("true", 6, function));
    EXPECT_TRUE(Diagnose(early).findings.empty());
    EXPECT_EQ(Diagnose(early).notes.size(), 1U);

    late.members[1].metrics.AddText(FormatOpenCall("true", 20, function));
    const Report report = Diagnose(late);
    ASSERT_EQ(report.findings.size(), 1U);
    EXPECT_EQ(report.findings[0].name(), "requests_failing");
    EXPECT_TRUE(Has(report.findings[0].finding(), "20 s for the plugin quota 1.2.0 in " + function));
  }
}

TEST(PluginRules, ACrashLoopNamesThePlugin) {
  Survey survey = ThreeMembers();
  survey.members[1].metrics.AddText(
      R"(keyway_plugin_fault_age_seconds{plugin="quota",version="1.2.0",function="admission.admit",rule="no-crash"} 9)"
      "\nkeyway_recent_starts 4\nkeyway_recent_starts_span_seconds 60\nkeyway_recent_crashes 3\n"
      "keyway_uptime_seconds 8\n");
  EXPECT_TRUE(Has(TextOf(survey), "was ended 9 s ago by the plugin quota 1.2.0 in admission.admit"));
  EXPECT_FALSE(Has(TextOf(survey), "liveness probe"));
}

TEST(PluginRules, ClientsAreNotBlamedForMemoryThatTheDataCannotExplain) {
  Survey survey = ThreeMembers();
  MemberView& member = survey.members[1];
  member.metrics.AddText("keyway_memory_limit_bytes 1e9\nkeyway_memory_used_bytes 2e9\n");
  for (const auto& [id, version] : {std::pair("api-etcd", "0.7.0"), std::pair("quota", "1.2.0")}) {
    keywaypb::PluginInfo* const plugin = member.plugins.Add();
    plugin->set_id(id);
    plugin->set_version(version);
  }
  member.status.set_dbsizeinuse(40'000);
  EXPECT_TRUE(Has(TextOf(survey), "A plugin may leak memory, such as quota 1.2.0.")) << TextOf(survey);
  EXPECT_FALSE(Has(TextOf(survey), "client that leaks"));

  member.status.set_dbsizeinuse(900'000'000);
  EXPECT_TRUE(Has(TextOf(survey), "client that leaks"));
}

}  // namespace
}  // namespace keyway::doctor
