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

}  // namespace
}  // namespace keyway::doctor
