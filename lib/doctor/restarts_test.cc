// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

TEST(Restarts, ALostMasterKeyIsCriticalAndCallsForABackupBeforeAnythingElse) {
  Survey survey = ThreeMembers();
  survey.members[1].metrics.AddText("keyway_restart_blocked{cause=\"master_key\"} 1\n");
  survey.members[1].suspects["restart_fault"] = "cannot read /etc/master.key";

  const Report report = Diagnose(survey);

  ASSERT_EQ(report.findings.size(), 1U);
  const keywaypb::Finding& finding = report.findings[0];
  EXPECT_EQ(finding.name() + " " + finding.severity() + " " + finding.member(), "master_key_lost critical b");
  EXPECT_TRUE(Has(finding.finding(), "/etc/master.key"));
  EXPECT_TRUE(finding.advice().starts_with("Do not restart"));
  EXPECT_TRUE(finding.command().starts_with("keywayctl snapshot save"));
}

TEST(Restarts, ACallerWithoutTheReasonIsSentToTheLog) {
  Survey survey = ThreeMembers();
  survey.members[0].metrics.AddText("keyway_restart_blocked{cause=\"configuration\"} 1\n");

  EXPECT_TRUE(Has(TextOf(survey), "a could not start again: its log has the reason as restart_check_failed"));
}

TEST(Restarts, ARejectedCertificateExplainsTheBlockedStartButNotALostKey) {
  Survey survey = ThreeMembers();
  for (MemberView& member : survey.members) member.metrics.AddText("keyway_tls_files_rejected 1\n");
  survey.members[0].metrics.AddText("keyway_restart_blocked{cause=\"configuration\"} 1\n");
  survey.members[1].metrics.AddText("keyway_restart_blocked{cause=\"master_key\"} 1\n");

  EXPECT_FALSE(Has(TextOf(survey), "a could not start again"));
  EXPECT_TRUE(Has(TextOf(survey), "b has lost its master key"));
}

TEST(Restarts, FailingProbesNameThePeerOnceAndNotIfItIsDown) {
  Survey survey = ThreeMembers();
  for (const size_t member : {0U, 1U})
    survey.members[member].metrics.AddText(
        "keyway_peer_probe_failing{To=\"3\"} 1\nkeyway_peer_probe_failing{To=\"1\"} 0\n");

  EXPECT_EQ(Diagnose(survey).findings.size(), 1U);
  EXPECT_TRUE(Has(TextOf(survey), "c accepts no new peer connection from a, b"));
  survey.members[2].error = "connection refused";
  EXPECT_FALSE(Has(TextOf(survey), "accepts no new"));
}

TEST(DialErrors, AreQuotedInPlaceOfGuesses) {
  Survey survey = ThreeMembers();
  for (const size_t member : {0U, 1U}) {
    survey.members[member].metrics.AddText(
        "keyway_peer_probe_failing{To=\"3\"} 1\n"
        "keyway_peer_dial_failing{To=\"3\",reason=\"name \\\"c\\\": no such host, `rm`\"} 1\n"
        "keyway_peer_dial_failing{To=\"3\",reason=\"an earlier error\"} 0\n");
  }
  const auto expect_quote = [&survey](const std::string& finding) {
    const std::string text = TextOf(survey);
    EXPECT_TRUE(Has(text, finding)) << text;
    EXPECT_TRUE(Has(text, "Connections from a, b to c (")) << text;
    EXPECT_TRUE(Has(text, "fail with \"name 'c': no such host, 'rm'\"")) << text;
    EXPECT_FALSE(Has(text, "an earlier error") || Has(text, "firewall") || Has(text, "the network")) << text;
  };

  expect_quote("c accepts no new peer connection");
  survey.members[2].status.set_leader(0);
  survey.members[2].read_error = "no leader";
  expect_quote("c has no contact with the leader");
  for (MemberView& member : survey.members) {
    member.status.set_leader(0);
    member.read_error = "no leader";
  }
  expect_quote("has no leader");
  survey.members[2].error = "connection refused";
  survey.members[2].status.Clear();
  survey.members[1].error = "connection refused";
  survey.members[1].status.Clear();
  expect_quote("c does not answer");
}

}  // namespace
}  // namespace keyway::doctor
