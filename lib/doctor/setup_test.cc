// SPDX-License-Identifier: Apache-2.0
#include "doctor/setup.h"

#include <gtest/gtest.h>

#include <ctime>
#include <string>
#include <utility>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

constexpr char kPackageLabels[] = R"(manager="systemd",options="file",service="keyway")";
constexpr char kEtcdServiceLabels[] = R"(manager="systemd",options="etcd_flags",service="etcd")";
constexpr char kChartLabels[] = R"(manager="helm",options="file")";

// Returns three members, of which "c" is down. The others have these labels.
Survey SurveySetups(const std::string& of_a, const std::string& of_b) {
  Survey survey = ThreeMembers();
  survey.members[0].metrics.AddText("keyway_start_info{" + of_a + "} 1\n");
  survey.members[1].metrics.AddText("keyway_start_info{" + of_b + "} 1\n");
  survey.members[2].error = "connection refused";
  survey.members[2].member.add_clienturls("http://10.0.0.3:2379");
  return survey;
}

TEST(Setups, AMemberThatIsDownIsStartedLikeTheOthers) {
  const std::pair<const char*, const char*> cases[] = {
      {kPackageLabels, "systemctl start keyway"},
      {kEtcdServiceLabels, "systemctl start etcd"},
      {R"x(manager="systemd",options="file",service="$(reboot)")x", "systemctl start SERVICE"},
      {R"(manager="container",options="file")", "docker start CONTAINER"},
      {R"(manager="kubernetes",options="etcd_flags")", "kubectl describe pod POD"},
      {kChartLabels, "kubectl describe pod c"},
      {R"(manager="none",options="file")", "keywayd --config FILE"}};
  for (const auto& [labels, command] : cases) {
    const Report report = Diagnose(SurveySetups(labels, labels));

    ASSERT_EQ(report.findings.size(), 1U) << labels;
    EXPECT_EQ(report.findings[0].command(), command);
  }
}

TEST(Setups, MembersThatDifferLeaveTheSetupOfAnotherOneOpen) {
  const Survey survey = SurveySetups(kPackageLabels, kEtcdServiceLabels);

  EXPECT_TRUE(Has(TextOf(survey), kHowToStart));
  EXPECT_EQ(FindSetup(survey, "b").service, "etcd");
}

TEST(Setups, OptionsPagesLogsAndRestartsGetTheSetupsWords) {
  const auto adapt = [](const char* labels, Cause cause, const char* advice) {
    return AdaptAdvice(FindSetup(SurveySetups(labels, labels), "a"), cause, "a", advice);
  };
  EXPECT_EQ(adapt(kPackageLabels, Cause::kDiskSlow, "Move [log] dir"), "Move [log] dir");
  EXPECT_EQ(adapt(kEtcdServiceLabels, Cause::kDiskSlow, "Move [log] dir"), "Move --wal-dir");
  EXPECT_EQ(adapt(kChartLabels, Cause::kDiskSlow, "Move [log] dir"), "Move its volume");
  EXPECT_TRUE(
      Has(adapt(kEtcdServiceLabels, Cause::kThreadSaturated, "Raise [cache] bytes"), "--base-config"));
  EXPECT_TRUE(
      Has(adapt(kChartLabels, Cause::kThreadSaturated, "Raise [[api]] io_threads"), "`helm upgrade`"));
  EXPECT_EQ(adapt(kChartLabels, Cause::kNotJoined, "Read its log. See /usr/share/doc/keyway/operate/tls.md"),
            "Read its log. See the manual's page operate/tls.md. To read the log, run `kubectl logs a`");
  EXPECT_TRUE(
      Has(adapt(kEtcdServiceLabels, Cause::kRestartPending, "Restart it"), "`systemctl restart etcd`"));
  EXPECT_EQ(adapt(kPackageLabels, Cause::kCannotRestart, "Do not restart it"), "Do not restart it");
}

TEST(Setups, AReloadIsNotOfferedUnderEtcdsFlags) {
  Survey survey = SurveySetups(kEtcdServiceLabels, kEtcdServiceLabels);
  survey.members[2].error.clear();
  keywaypb::MemberConfig* const config = survey.settings.add_members();
  config->set_name("a");
  config->add_pending_restart("cache.bytes");

  EXPECT_TRUE(
      Has(TextOf(survey), "cache.bytes -> Restart the member, or undo the changes in its file. To restart"));
}

TEST(Certificates, AreReportedOnlyOnceTheirRenewalIsDue) {
  const auto diagnose = [](int64_t due_in_s, int64_t expires_in_s) {
    const auto format = [](const std::string& name, int64_t in_s) {
      return "keyway_tls_certificate_" + name + "_timestamp_seconds{port=\"peer\"} " +
             std::to_string(std::time(nullptr) + in_s) + "\n";
    };
    Survey survey = ThreeMembers();
    survey.members[0].metrics.AddText(format("renewal_due", due_in_s) + format("expiry", expires_in_s));
    return TextOf(survey);
  };
  EXPECT_EQ(diagnose(3000, 3600), "");
  EXPECT_TRUE(Has(diagnose(-1, 11'759), "a has a certificate that expires in 3 h 15 min"));
  EXPECT_TRUE(Has(diagnose(-1, 599), "expires in 9 min"));
  EXPECT_TRUE(Has(diagnose(-1, 100'000), "expires in 1 day ->"));
}

TEST(Certificates, TheOneWhoseRenewalIsDueIsNamed) {
  const auto format = [](const std::string& series, int64_t in_s) {
    return "keyway_tls_" + series + " " + std::to_string(in_s == 0 ? 0 : std::time(nullptr) + in_s) + "\n";
  };
  Survey survey = ThreeMembers();
  survey.members[0].metrics.AddText(
      format(R"(certificate_expiry_timestamp_seconds{port="peer"})", 3600) +
      format(R"(certificate_renewal_due_timestamp_seconds{port="peer"})", -1) +
      format(R"(due_certificate_expiry_timestamp_seconds{port="peer",certificate="CN=a in peer_cert_file"})",
             0) +
      format(R"(due_certificate_expiry_timestamp_seconds{port="peer",certificate="CA CN=b in peer_ca_file"})",
             900'000));
  EXPECT_TRUE(
      Has(TextOf(survey), "a has a certificate that expires in 10 days (CA CN=b in peer_ca_file) ->"));
}

TEST(EvenVoters, AJoiningLearnerNeedsNoFurtherChange) {
  Survey survey = ThreeMembers();
  survey.members[2].member.set_islearner(true);
  EXPECT_TRUE(Has(TextOf(survey), "Change no member yet: the number becomes odd when the learner c"));

  survey.members[2].metrics.AddText("keyway_is_read_replica 1\n");
  EXPECT_TRUE(Has(TextOf(survey), "Add or remove a member"));
}

}  // namespace
}  // namespace keyway::doctor
