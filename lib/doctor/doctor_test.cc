// SPDX-License-Identifier: Apache-2.0
//
// Tests the texts and the advice of single findings.
#include <gtest/gtest.h>

#include <ctime>

#include "doctor/settings.h"
#include "doctor/testing/survey_test_util.h"
#include "keyway/history.h"

namespace keyway::doctor {
namespace {

constexpr char kFlipped[] = "storage-lmdb does not match the entries applied up to index 9";

TEST(Doctor, FindsNothingWhereAllIsWell) { EXPECT_EQ(TextOf(ThreeMembers()), ""); }

TEST(Doctor, ReportsEndpointsThatFollowDifferentLeaders) {
  Survey survey = ThreeMembers();
  survey.led_endpoints["east:2379"].set_leader(1);
  survey.led_endpoints["west:2379"].set_leader(1);
  EXPECT_EQ(TextOf(survey), "");
  survey.led_endpoints["west:2379"].set_leader(4);
  survey.led_endpoints["west:2379"].set_history(EncodeHistory({{.id = 0xab, .kind = ForkKind::kForced}}));
  EXPECT_TRUE(
      Has(TextOf(survey), "(east:2379: leader 1; west:2379: leader 4 in history ab (force_new_cluster))"))
      << TextOf(survey);
}

// Returns the report of a member at `applied_index` that has one option. `more` replaces fields of its settings.
std::string SettingsReport(uint64_t applied_index, const Json& option, const Json& more = Json::object(),
                           bool is_for_admin = true) {
  Json view = {
      {"options", Json::array({option})}, {"unused", Json::array()}, {"pending_restart", Json::array()}};
  view.update(more);
  const Json status = {{"raft_applied_index", applied_index}};
  return Json({{"is_for_admin", is_for_admin}, {"status", status}, {"settings", view}}).dump();
}

Survey SurveyOfReports(const std::vector<std::string>& reports) {
  Survey survey = ThreeMembers();
  SettingsMerger merger;
  for (size_t i = 0; i < reports.size(); ++i) merger.AddReport(i + 1, survey.members[i].name(), reports[i]);
  merger.Finish(&survey.settings);
  return survey;
}

TEST(Doctor, MemberThatHasNotAppliedASettingYetIsNoFinding) {
  const Json before = {{"name", "limits.quota_bytes"}, {"value", "2GiB"}, {"source", "default"}};
  const Json after = {
      {"name", "limits.quota_bytes"}, {"value", "8GiB"}, {"source", "cluster"}, {"cluster_value", "8GiB"}};

  const Survey set =
      SurveyOfReports({SettingsReport(4, before), SettingsReport(5, after), SettingsReport(4, before)});
  EXPECT_EQ(set.settings.settings(0).cluster_value(), "8GiB");
  EXPECT_TRUE(set.settings.settings(0).members_differ());
  EXPECT_EQ(TextOf(set), "");

  const Survey reset = SurveyOfReports({SettingsReport(6, before), SettingsReport(5, after)});
  EXPECT_FALSE(reset.settings.settings(0).is_set());
  EXPECT_EQ(TextOf(reset), "");
}

TEST(Doctor, SettingThatCannotBeAppliedIsReportedAndOnlyRootSeesItsText) {
  const Json option = {{"name", "auth-oidc.name_roles"}, {"value", "alice"},
                       {"file_value", "alice"},          {"source", "file"},
                       {"cluster_value", "alice"},       {"error", "alice is bad"}};
  const Json reload = Json::parse(R"({"last_reload": {"time_ms": 5, "errors": ["line 3: alice"]}})");

  const std::string text = TextOf(SurveyOfReports({SettingsReport(1, option, reload)}));
  EXPECT_TRUE(Has(text, "a cannot apply the setting auth-oidc.name_roles: alice is bad")) << text;
  EXPECT_TRUE(Has(text, "a failed to reload its configuration file: line 3: alice")) << text;

  const Survey hidden = SurveyOfReports({SettingsReport(1, option, reload, false)});
  EXPECT_TRUE(Has(TextOf(hidden), "a cannot apply the setting auth-oidc.name_roles"));
  EXPECT_FALSE(Has(hidden.settings.SerializeAsString(), "alice"));
}

TEST(Doctor, IncompleteAndMalformedReportsHaveNoSettings) {
  const Survey survey = SurveyOfReports({R"({"is_for_admin": true})", R"({"settings": 3})", "{"});
  EXPECT_EQ(survey.settings.members(0).error(), "its report is too large to include them");
  EXPECT_EQ(survey.settings.members(1).error(), "its report is malformed");
  EXPECT_EQ(survey.settings.members(2).error(), "its report is malformed");
  EXPECT_TRUE(Has(TextOf(survey), "did not report its settings")) << TextOf(survey);
}

TEST(Doctor, DamagedMemberIsNamedBeforeOneThatIsDownAndNobodyIsToBeRemoved) {
  Survey survey = ThreeMembers();
  survey.members[1].error = "connection refused";
  survey.members[2].status.add_errors(kFlipped);

  const std::string text = TextOf(survey);

  EXPECT_TRUE(text.starts_with(std::string("c is damaged: ") + kFlipped)) << text;
  EXPECT_TRUE(Has(text, "Replace the member")) << text;
  EXPECT_TRUE(Has(text, "b does not answer: connection refused")) << text;
  EXPECT_FALSE(Has(text, "member remove")) << text;
}

TEST(Doctor, WithoutAMajorityNobodyIsToBeRemoved) {
  Survey survey = ThreeMembers();
  survey.members[0].status.set_leader(0);
  for (const size_t down : {1, 2}) survey.members[down].error = "connection refused";
  EXPECT_FALSE(Has(TextOf(survey), "member remove")) << TextOf(survey);
  EXPECT_TRUE(Has(TextOf(survey), "has no leader: 1 of 3 voters answer")) << TextOf(survey);

  survey = ThreeMembers();
  survey.members[2].error = "connection refused";
  EXPECT_TRUE(Has(TextOf(survey), "member remove 3")) << TextOf(survey);
}

// Three machines with the package's configuration: each listens on its own 127.0.0.1.
TEST(Doctor, AMemberWhoseUrlLeadsToAnotherIsNotSaidToBeDown) {
  Survey survey = ThreeMembers();
  survey.members[2].status.mutable_header()->set_member_id(1);
  survey.members[2].error = "at 127.0.0.1:2379 is member 1";

  const std::string text = TextOf(survey);

  EXPECT_TRUE(Has(text, "c cannot be reached: at 127.0.0.1:2379 is member 1")) << text;
  EXPECT_TRUE(Has(text, "advertise_client_urls") && !Has(text, "Start it")) << text;
}

TEST(Doctor, TwoClustersAreToldFirst) {
  Survey survey = ThreeMembers();
  survey.members[2].error = "at 10.0.0.3:2379 is member 9 of cluster 8";
  survey.clusters = {{7, {"10.0.0.1:2379", "10.0.0.2:2379"}}, {8, {"10.0.0.3:2379"}}};

  const std::string text = TextOf(survey);

  EXPECT_TRUE(text.starts_with("cluster is split: ")) << text;
  EXPECT_TRUE(Has(text, "(7: 10.0.0.1:2379,10.0.0.2:2379; 8: 10.0.0.3:2379)")) << text;
}

TEST(Doctor, NodesThatAnswerAsOneMemberAreNoSoundCluster) {
  Survey survey = ThreeMembers();
  survey.members.resize(1);
  survey.shared_ids = {{1, {"10.0.0.1:2379", "10.0.0.2:2379"}}};

  const std::string text = TextOf(survey);

  EXPECT_TRUE(text.starts_with("cluster is split: several nodes answer as member 1 (10.0.0.1:2379,10.0.0.2"))
      << text;
}

TEST(Doctor, EndpointThatNobodyAnswersAtIsTold) {
  Survey survey = ThreeMembers();
  survey.strangers = {{"10.0.0.9:2379", "connection refused"}};

  EXPECT_TRUE(
      TextOf(survey).starts_with("10.0.0.9:2379 does not answer, and is not the client URL of any member: "))
      << TextOf(survey);
}

TEST(Doctor, MajorityThatRunsWithoutALeaderIsToldItsPeerUrls) {
  Survey survey = ThreeMembers();
  survey.members[2].error = "connection refused";
  for (MemberView& each : survey.members) {
    each.status.set_leader(0);
    each.member.add_peerurls("http://10.0.0." + std::to_string(each.member.id()) + ":2380");
  }

  const std::string text = TextOf(survey);

  EXPECT_TRUE(Has(text, "has no leader: 2 of 3 voters answer -> If this persists")) << text;
  EXPECT_TRUE(Has(text, "(a: http://10.0.0.1:2380; b: http://10.0.0.2:2380; c: http://10.0.0.3:2380)"))
      << text;
  EXPECT_FALSE(Has(text, "Start members until")) << text;
}

TEST(Doctor, WhatWillBreakIsFoundBeforeItDoes) {
  const std::string now = std::to_string(std::time(nullptr)),
                    before = std::to_string(std::time(nullptr) - 9000);
  const std::string backup = "keyway_backup_last_success_timestamp_seconds " + now + "\n";
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"keyway_disk_free_bytes{section=\"log\"} 1e9\nkeyway_disk_size_bytes{section=\"log\"} 1e11",
       "b has 1.0 GB left of 100 GB on the disk of [log]"},
      {"keyway_backup_last_success_timestamp_seconds " + before +
           "\nkeyway_backup_last_failure_timestamp_seconds " + now,
       "b fails to take its scheduled backup; the last success was at 20"},
      {"keyway_backup_last_success_timestamp_seconds 0\nkeyway_backup_last_failure_timestamp_seconds " + now,
       "b fails to take its scheduled backup; no backup has succeeded yet"},
      {backup +
           "keyway_backup_uploader 1\nkeyway_backup_unsaved_seconds 31\nkeyway_backup_unsaved_revisions 7",
       "b is behind with the continuous backup: 7 revisions and the changes of the last 31 s would be lost"},
      {backup + "keyway_backup_unattended 1", "cluster has a [backup] section on b, but the leader has none"},
      {backup + "keyway_backup_destination_differs 1", "b does not see the leader's backups"},
      {backup + "keyway_backup_full_failures 2", "b fails to take a full backup"},
      {backup + "keyway_backup_chain_unusable 1", "b has found its newest backup unusable"},
      {backup + "keyway_backup_undeletable_chains 3", "b cannot delete expired backups"},
      {backup + "keyway_backup_other_histories 1", "b shares its backup destination with another history"},
      {backup + "keyway_backup_listing_failed 1", "b cannot list its backup destination"},
      {"keyway_prefix_quota_used_ratio{prefix=\"/a/\"} 0.5\nkeyway_prefix_quota_used_ratio{prefix=\"/b/\"} "
       "0.9",
       "cluster uses 90 % of the storage quota of /b/ -> See `keywayctl quota list`"},
      {"keyway_tls_files_rejected{port=\"client\"} 0\nkeyway_tls_files_rejected{port=\"peer\"} 1",
       "b rejected its changed certificate files"},
      {"keyway_tls_crl_next_update_timestamp_seconds{port=\"client\"} 0\n"
       "keyway_tls_crl_next_update_timestamp_seconds{port=\"peer\"} " +
           before,
       "b has a revocation list past its next update"},
      {"keyway_tls_certificate_renewal_due_timestamp_seconds{port=\"client\"} 8e9\n"
       "keyway_tls_certificate_renewal_due_timestamp_seconds{port=\"peer\"} 1\n"
       "keyway_tls_certificate_expiry_timestamp_seconds{port=\"client\"} 9e9\n"
       "keyway_tls_certificate_expiry_timestamp_seconds{port=\"peer\"} " +
           std::to_string(std::time(nullptr) + 10 * 86400 + 3600),
       "b has a certificate that expires in 10 days -> Replace the certificate files named in [auth]"},
      {"keyway_tls_certificate_expiry_timestamp_seconds{port=\"client\"} " + before,
       "b has a certificate that has expired"},
      {"etcd_disk_wal_fsync_duration_seconds_sum 30\netcd_disk_wal_fsync_duration_seconds_count 200",
       "b typically needs 150 ms to fsync its log -> Move [log] dir to a faster"},
  };
  for (const auto& [metrics, finding] : cases) {
    Survey survey = ThreeMembers();
    survey.members[1].metrics.AddText("\n" + metrics + "\n");

    EXPECT_TRUE(TextOf(survey).starts_with(finding)) << metrics << "\n" << TextOf(survey);
  }
}

TEST(Doctor, ReportsMembersThatRevokeDifferentCertificates) {
  const auto format_metrics = [](int count, int hash) {
    return "\nkeyway_tls_revoked_certificates{port=\"client\"} " + std::to_string(count) +
           "\nkeyway_tls_revoked_certificates_hash{port=\"client\"} " + std::to_string(hash) + "\n";
  };
  Survey survey = ThreeMembers();
  for (const size_t i : {0, 1}) survey.members[i].metrics.AddText(format_metrics(1, 17));
  EXPECT_EQ(TextOf(survey), "");  // Member c has no TLS, and so lacks these metrics.

  survey.members[2].metrics.AddText(format_metrics(1, 18));

  EXPECT_TRUE(
      Has(TextOf(survey), "CRLs for the client port (1 revoked, hash 11: a b; 1 revoked, hash 12: c)"))
      << TextOf(survey);
}

TEST(Doctor, ReportsUnencryptedPortsOnlyWhileAuthenticationIsEnabled) {
  Survey survey = ThreeMembers();
  MemberView& member = survey.members[0];
  member.member.add_peerurls("http://10.0.0.1:2380");
  member.plugins = ParseInventory(Json::parse(R"({"plugins": [{"id": "api-etcd", "options": [
      {"key": "listen", "value": ["http://127.0.0.1:2379", "https://10.0.0.1:2379", "http://0.0.0.0:4001"]}]}]})"));
  member.metrics.AddText("\nkeyway_auth_enabled 0\n");
  EXPECT_EQ(TextOf(survey), "");

  member.metrics.AddText("\nkeyway_auth_enabled 1\n");

  EXPECT_EQ(Diagnose(survey).findings.size(), 2u);
  EXPECT_TRUE(Has(TextOf(survey), "a accepts passwords and tokens unencrypted at http://0.0.0.0:4001"));
  EXPECT_TRUE(Has(TextOf(survey), "a has the unencrypted peer URL http://10.0.0.1:2380"));
}

TEST(Doctor, MemberThatLagsIsTold) {
  Survey survey = ThreeMembers();
  for (MemberView& each : survey.members) each.status.set_raftappliedindex(5000);
  survey.members[1].status.set_raftappliedindex(3999);
  EXPECT_EQ(TextOf(survey), "");  // Its read has reached the commits in time.

  survey.members[1].read_error = "timed out";

  EXPECT_TRUE(TextOf(survey).starts_with("b is 1001 log entries behind -> ")) << TextOf(survey);
}

TEST(Doctor, QuotaThatIsNearlyUsedUpIsTold) {
  Survey survey = ThreeMembers();
  for (MemberView& each : survey.members) each.status.set_dbsizequota(2'000'000'000);
  survey.members[0].status.set_dbsizeinuse(1'600'000'000);
  EXPECT_EQ(TextOf(survey), "");

  survey.members[1].status.set_dbsizeinuse(1'800'000'000);

  EXPECT_TRUE(TextOf(survey).starts_with("cluster uses 90 % of its quota of 2.0 GB -> ")) << TextOf(survey);
}

TEST(Doctor, ClockThatIsOffIsTold) {
  for (const auto& [ahead_s, finding] : std::vector<std::pair<int64_t, std::string>>{
           {-2, ""},
           {-3, "b has a clock that is 3 s behind this machine's -> "},
           {7200, "b has a clock that is 7200 s ahead of this machine's -> "}}) {
    Survey survey = ThreeMembers();
    survey.members[1].clock_ahead_s = ahead_s;

    EXPECT_EQ(TextOf(survey).empty(), finding.empty());
    EXPECT_TRUE(TextOf(survey).starts_with(finding)) << TextOf(survey);
  }
}

TEST(Doctor, MembersThatDifferInVersionOrTransportAreToldButNotInTheirEngine) {
  const auto plugins = [](const char* engine, const char* transport, const char* version) {
    return Json{{"plugins",
                 {{{"section", "storage"}, {"id", engine}, {"version", "1.0.0"}},
                  {{"section", "transport"}, {"id", transport}, {"version", version}}}}};
  };
  Survey survey = ThreeMembers();
  for (MemberView& each : survey.members) {
    each.status.set_version("3.7.0");
    each.plugins = ParseInventory(plugins("storage-lmdb", "transport-tcp", "1.0.0"));
  }
  survey.members[1].plugins = ParseInventory(plugins("storage-rocksdb", "transport-tcp", "1.0.0"));
  EXPECT_EQ(TextOf(survey), "");

  survey.members[1].status.set_version("3.6.0");
  survey.members[1].plugins = ParseInventory(plugins("storage-lmdb", "transport-tcp", "1.1.0"));
  survey.members[2].plugins = ParseInventory(plugins("storage-lmdb", "transport-grpc", "1.0.0"));

  const std::string text = TextOf(survey);
  for (const char* finding :
       {"cluster has members that differ in etcd's API (3.6.0: b; 3.7.0: a c), ",
        "plugin transport-tcp (1.0.0: a; 1.1.0: b), ",
        "transport (transport-grpc: c; transport-tcp: a b) -> Bring all members to the same release"}) {
    EXPECT_TRUE(Has(text, finding)) << finding << "\n" << text;
  }
}

TEST(Doctor, BackupThatAnotherMemberHasTakenSinceCounts) {
  Survey survey = ThreeMembers();
  survey.members[1].metrics.AddText(
      "\nkeyway_backup_last_failure_timestamp_seconds 1000\n"
      "keyway_backup_last_success_timestamp_seconds 0\n");
  survey.members[0].metrics.AddText("\nkeyway_backup_last_success_timestamp_seconds 2000\n");

  EXPECT_EQ(TextOf(survey), "");
}

TEST(Doctor, RunningMemberIsNotAdvisedToStartOrBeRemoved) {
  Survey survey = ThreeMembers();
  survey.members[1].error = "unknown_ca";
  survey.members[1].has_tls_failure = true;
  survey.members[2].error = "not joined";
  survey.members[2].status.mutable_header();

  const std::string text = TextOf(survey);

  EXPECT_TRUE(Has(text, "b is running, but TLS to its client port fails: unknown_ca")) << text;
  EXPECT_TRUE(Has(text, "c is not serving: not joined") && Has(text, "peer certificate")) << text;
  EXPECT_FALSE(Has(text, "Start it") || Has(text, "member remove")) << text;
}

TEST(Doctor, PlainPeerUrlAmongEncryptedOnesIsReported) {
  Survey survey = ThreeMembers();
  survey.members[1].member.add_peerurls("http://b:2380");
  EXPECT_EQ(TextOf(survey), "");

  survey.members[0].member.add_peerurls("https://a:2380");

  EXPECT_TRUE(TextOf(survey).starts_with("b has the unencrypted peer URL http://b:2380")) << TextOf(survey);
}

TEST(Doctor, PlainClientPortBesideACaFileIsReportedUnlessItIsLocal) {
  const auto diagnose = [](const std::string& ca_file, const std::string& url) {
    Survey survey = ThreeMembers();
    survey.members[1].plugins = ParseInventory(Json::parse(
        R"({"plugins":[{"id":"auth-mtls","options":[{"key":"ca_file","value":")" + ca_file + R"("}]},)" +
        R"({"id":"api-etcd","options":[{"key":"listen","value":["https://b:1",")" + url + R"("]}]}]})"));
    return TextOf(survey);
  };
  EXPECT_EQ(diagnose("", "http://0.0.0.0:2"), "");
  EXPECT_EQ(diagnose("ca.pem", "http://127.0.0.1:2"), "");
  EXPECT_TRUE(diagnose("ca.pem", "http://0.0.0.0:2")
                  .starts_with("b accepts clients without a certificate at http://0.0.0.0:2"));
}

TEST(Doctor, ApiPluginWithoutTheMembersTlsIsReportedUnlessItIsLocal) {
  const auto diagnose = [](const Json& options, const std::string& metrics) {
    Json api = {{"section", "api[1]"}, {"id", "my-api"}, {"options", Json::array()}};
    for (const auto& [key, value] : options.items())
      api["options"].push_back({{"key", key}, {"value", value}});
    Survey survey = ThreeMembers();
    survey.members[1].plugins = ParseInventory({{"plugins", Json::array({api})}});
    survey.members[1].metrics.AddText("\n" + metrics);
    return TextOf(survey);
  };
  const std::string required = "keyway_tls_client_certificate_required 1\n";
  const std::string taken = required + "keyway_tls_client_material_taken{plugin=\"my-api\"} 1\n";
  const std::string other = required + "keyway_tls_client_material_taken{plugin=\"api-etcd\"} 1\n";
  const Json open = {{"listen", "0.0.0.0:7"}};
  EXPECT_EQ(diagnose(open, ""), "");
  EXPECT_EQ(diagnose(open, taken), "");
  EXPECT_EQ(diagnose(Json::object(), taken), "");
  for (const char* local : {"127.0.0.1:7", "[::1]:7", "tcp://localhost:7", "unix:///run/a", "/run/a"})
    EXPECT_EQ(diagnose({{"listen", local}}, other), "") << local;

  EXPECT_TRUE(
      Has(diagnose(open, other), "b runs the API plugin my-api at 0.0.0.0:7 without the member's TLS"));
  EXPECT_TRUE(Has(diagnose(Json::object(), other), "my-api without the member's TLS, so it bypasses"));
  EXPECT_TRUE(Has(diagnose({{"listen", "[::]:7"}, {"tls", "off"}}, taken), "with tls = \"auto\""));
  EXPECT_TRUE(
      Has(diagnose({{"listen", Json::array({"https://b:1", "http://b:2"})}}, taken), "at http://b:2"));
  EXPECT_TRUE(Has(diagnose(open, "keyway_auth_enabled 1\n"), "may cross the network unencrypted"));
}

TEST(Doctor, LargeDiskMayBeNearlyFull) {
  Survey survey = ThreeMembers();
  survey.members[1].metrics.AddText(
      "\nkeyway_disk_free_bytes{section=\"log\"} 2e11\nkeyway_disk_size_bytes{section=\"log\"} 1e13\n");

  EXPECT_EQ(TextOf(survey), "");
}

}  // namespace
}  // namespace keyway::doctor
