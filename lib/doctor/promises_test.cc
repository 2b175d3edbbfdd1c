// SPDX-License-Identifier: Apache-2.0
//
// Tests that a promise counts as verified only if it was checked, and that one cause gives one finding.
#include <gtest/gtest.h>

#include <ctime>
#include <string>
#include <vector>

#include "doctor/testing/survey_test_util.h"
#include "keyway/migration.h"

namespace keyway::doctor {
namespace {

class Promises : public testing::Test {
 protected:
  // Returns the findings as "name subject, name subject".
  [[nodiscard]] std::string ListCauses() const {
    const Report report = Diagnose(survey_);
    std::vector<std::string> causes;
    for (const keywaypb::Finding& one : report.findings) causes.push_back(one.name() + " " + one.member());
    bool is_all_verified = true;
    for (const keywaypb::Check& check : report.checks)
      is_all_verified = is_all_verified && check.state() == "verified";
    EXPECT_EQ(causes.empty(), is_all_verified);
    return Joined(causes, ", ");
  }
  [[nodiscard]] std::string FindState(const std::string& promise) const {
    for (const keywaypb::Check& check : Diagnose(survey_).checks) {
      if (check.name() == promise) return check.state();
    }
    return "absent";
  }
  [[nodiscard]] std::string ListNotes() const { return Joined(Diagnose(survey_).notes, "\n"); }
  void AddTrouble(size_t member, const std::string& symptom, int episodes, int ongoing_s) {
    const std::string label = "{symptom=\"" + symptom + "\"} ";
    AddMetric(member, "keyway_trouble_seconds" + label + "20\nkeyway_trouble_age_seconds" + label + "3");
    AddMetric(member, "keyway_trouble_ongoing_episodes" + label + std::to_string(episodes));
    AddMetric(member, "keyway_trouble_ongoing_seconds" + label + std::to_string(ongoing_s));
  }
  void AddPlugin(size_t member, const char* section, const char* id, const char* key, const char* value,
                 int line = 1) {
    const Json option = {{"key", key}, {"value", value}, {"line", line}};
    const Json plugin = {{"section", section}, {"id", id}, {"options", Json::array({option})}};
    survey_.members[member].plugins.MergeFrom(ParseInventory({{"plugins", Json::array({plugin})}}));
  }
  void AddMetric(size_t member, const std::string& line) {
    survey_.members[member].metrics.AddText(line + "\n");
  }
  void AddAlarm(const std::string& text) {
    for (MemberView& member : survey_.members) member.status.add_errors(text);
  }
  // Puts the voters into the site "east", and adds the standby "w" in "west".
  void MakeSites() {
    survey_.members.push_back(survey_.members[2]);
    for (MemberView& member : survey_.members) member.site = "east";
    MemberView& standby = survey_.members.back();
    standby.member.set_id(4);
    standby.member.set_name("w");
    standby.member.set_islearner(true);
    standby.site = "west";
    AddMetric(3, "keyway_is_read_replica 1");
    survey_.sites.resize(2);
    survey_.sites[0].set_name("east");
    survey_.sites[0].set_is_primary(true);
    survey_.sites[0].set_members(3);
    survey_.sites[0].set_voters(3);
    survey_.sites[0].set_reachable_members(3);
    survey_.sites[1].set_name("west");
    survey_.sites[1].set_members(1);
    survey_.sites[1].set_reachable_members(1);
    survey_.sites[1].set_has_lag(true);
  }

  Survey survey_ = ThreeMembers();
};

TEST_F(Promises, ThoseThatDoNotApplyAreNotListed) {
  EXPECT_EQ(ListCauses(), "");
  EXPECT_EQ(FindState("reads"), "verified");
  EXPECT_EQ(FindState("backup"), "absent");
  EXPECT_EQ(FindState("standby"), "absent");
}

TEST_F(Promises, MissingInputIsNeverAPass) {
  survey_.members[1].metrics = {};
  survey_.members[1].read_error = "";
  EXPECT_EQ(ListCauses(), "not_checked b");
  EXPECT_EQ(FindState("capacity"), "could_not_run");
  EXPECT_EQ(FindState("quorum"), "verified");

  survey_.members[1].error = "connection refused";
  EXPECT_EQ(ListCauses(), "member_down b");
  EXPECT_EQ(FindState("redundancy"), "violated");
  EXPECT_EQ(FindState("reads"), "could_not_run");
}

TEST_F(Promises, AMemberThatTheLeaderReachesIsNotDown) {
  survey_.members[2].error = "no report";
  survey_.members[2].metrics = {};
  AddMetric(1, "etcd_network_active_peers{Local=\"2\",Remote=\"3\"} 0");
  EXPECT_EQ(ListCauses(), "member_down c");

  AddMetric(0, "etcd_network_active_peers{Local=\"1\",Remote=\"3\"} 1");
  EXPECT_EQ(ListCauses(), "peer_link_down b");
  EXPECT_EQ(FindState("capacity"), "could_not_run");

  // A peer link does not explain a silent client port.
  survey_.members[2].endpoint = "10.0.0.3:2379";
  EXPECT_EQ(ListCauses(), "member_down c");
  survey_.members[2].answers_peers = true;
  EXPECT_EQ(ListCauses(), "member_unreachable c");
  survey_.members[1].metrics = ParseMetrics(kHealthyMetrics);
  survey_.members[2].endpoint.clear();
  EXPECT_EQ(ListCauses(), "member_lagging c");
}

TEST_F(Promises, AMemberThatIsCutOffNamesItsLinkAndDoesNotBlameTheLeader) {
  survey_.members[0].error = "no report";
  survey_.members[0].metrics = {};
  survey_.members[2].status.set_leader(0);
  AddMetric(2, "etcd_network_active_peers{Local=\"3\",Remote=\"2\"} 1");
  EXPECT_TRUE(Has(ListCauses(), "member_down a"));

  AddMetric(1, "etcd_network_active_peers{Local=\"2\",Remote=\"1\"} 1");
  EXPECT_EQ(ListCauses(), "member_cut_off c");
  EXPECT_TRUE(Has(TextOf(survey_), "c has no contact with the leader a, although it is connected to b"));

  AddMetric(2, "etcd_network_active_peers{Local=\"3\",Remote=\"1\"} 1");
  EXPECT_TRUE(Has(TextOf(survey_), "the link may drop large packets"));
}

TEST_F(Promises, AnEmptyStartBesideBackupsIsCriticalAndMovesNoFile) {
  const std::string backup =
      "keyway_backup_last_success_timestamp_seconds 1\nkeyway_backup_other_histories 1";
  AddMetric(0, backup);
  EXPECT_EQ(ListCauses(), "backup_ambiguous a");
  EXPECT_TRUE(Has(TextOf(survey_), "Keep all their files"));

  AddMetric(0, "keyway_backup_cluster_began_empty 1");
  EXPECT_EQ(ListCauses(), "cluster_began_empty cluster");
  EXPECT_EQ(Diagnose(survey_).findings.front().severity(), "critical");
  EXPECT_TRUE(Has(TextOf(survey_), "keywayctl restore FOLDER"));
}

TEST_F(Promises, AMemberThatReceivesASnapshotShowsItsProgress) {
  AddMetric(2, "keyway_snapshot_phase 1\nkeyway_snapshot_done_bytes 2e9");
  EXPECT_EQ(ListCauses(), "member_lagging c");
  EXPECT_TRUE(Has(TextOf(survey_), "c is catching up from a snapshot: received 2.0 GB -> Wait."));

  AddMetric(2, "keyway_snapshot_expected_bytes 8e9\nkeyway_snapshot_remaining_seconds 45");
  EXPECT_TRUE(Has(TextOf(survey_), "snapshot: received 2.0 GB of 8.0 GB (25%), about 45 s left"));

  // A new member has no client URL yet.
  survey_.members[2].error = "it has no client URL";
  survey_.members[2].answers_peers = true;
  EXPECT_EQ(ListCauses(), "member_lagging c");
  EXPECT_TRUE(Has(TextOf(survey_), "(25%), about 45 s left"));
}

TEST_F(Promises, AReportThatASnapshotDelaysIsNoFailure) {
  survey_.members[2].error = "it sent no report over its peer connection in time";
  AddMetric(0, "etcd_network_snapshot_send_inflights_total{To=\"3\"} 1");
  EXPECT_EQ(ListCauses(), "member_down c");
  AddMetric(0, "etcd_network_active_peers{Local=\"1\",Remote=\"3\"} 1");
  EXPECT_EQ(ListCauses(), "member_lagging c");

  // The receiver surveys the sender.
  survey_ = ThreeMembers();
  survey_.members[0].error = "it sent no report over its peer connection in time";
  AddMetric(2, "etcd_network_active_peers{Local=\"3\",Remote=\"1\"} 1");
  EXPECT_EQ(ListCauses(), "member_down a");
  AddMetric(2, "etcd_network_snapshot_receive_inflights_total{From=\"1\"} 1\nkeyway_snapshot_phase 1");
  EXPECT_EQ(ListCauses(), "member_lagging c");
}

TEST_F(Promises, ALateReportLeavesTheConfigurationUnchecked) {
  AddMetric(1, "keyway_uptime_seconds 60");
  keywaypb::MemberConfig* const config = survey_.settings.add_members();
  config->set_id(2);
  config->set_error("unreachable");
  EXPECT_EQ(ListCauses(), "not_checked b");

  survey_.members[1].status.set_leader(0);
  EXPECT_EQ(ListCauses(), "member_cut_off b");
  EXPECT_EQ(FindState("configuration"), "could_not_run");
}

TEST_F(Promises, AReadThatFailsIsFoundByEitherProbe) {
  survey_.members[1].read_error = "timed out";
  AddMetric(2, "keyway_read_probe_wait_seconds 8");
  EXPECT_EQ(ListCauses(), "reads_failing b, reads_failing c");
}

TEST_F(Promises, AHungDiskHidesItsConsequences) {
  for (MemberView& member : survey_.members) member.status.set_raftappliedindex(9000);
  survey_.members[2].status.set_raftappliedindex(5);
  survey_.members[2].read_error = "impaired";
  AddMetric(2, "keyway_impaired{reason=\"log_stalled\"} 1\nkeyway_log_fsync_age_seconds 40");
  AddMetric(2, "keyway_log_fsync_median_microseconds 900000");
  AddMetric(0, "keyway_recent_requests{outcome=\"failed\"} 50");
  EXPECT_EQ(ListCauses(), "disk_stalled c");
  EXPECT_EQ(FindState("redundancy"), "violated");
  EXPECT_EQ(FindState("requests"), "violated");
}

TEST_F(Promises, AStalledScrubIsASlowDisk) {
  AddMetric(1, "keyway_scrub_running 1\nkeyway_scrub_stalled 0");
  AddMetric(2, "keyway_scrub_running 1\nkeyway_scrub_stalled 1");
  EXPECT_EQ(ListCauses(), "disk_slow c");
}

TEST_F(Promises, AFullStoreIsOneFinding) {
  for (const char* id : {"1", "2", "3"}) AddAlarm(std::string("memberID:") + id + " alarm:NOSPACE");
  for (MemberView& member : survey_.members) {
    member.status.set_dbsizequota(100);
    member.status.set_dbsizeinuse(101);
  }
  EXPECT_EQ(ListCauses(), "store_full cluster");
  EXPECT_EQ(Diagnose(survey_).findings[0].command(), "keywayctl settings set limits.quota_bytes SIZE");
}

TEST_F(Promises, ACorruptAlarmNamesItsMemberAndAMigrationsFenceIsNeverDisarmed) {
  AddAlarm("memberID:2 alarm:CORRUPT");
  EXPECT_EQ(ListCauses(), "member_damaged b");

  AddAlarm("memberID:" + std::to_string(migration::kFenceMemberId) + " alarm:CORRUPT");
  EXPECT_EQ(ListCauses(), "member_damaged b, migration_fence cluster");
  EXPECT_FALSE(Has(TextOf(survey_), "disarm"));
}

TEST_F(Promises, AFullStoreDoesNotAdviseLiftingAMigrationsFence) {
  AddAlarm("memberID:1 alarm:NOSPACE");
  EXPECT_TRUE(Has(TextOf(survey_), "disarm"));
  EXPECT_EQ(FindState("requests"), "violated");

  AddAlarm("memberID:" + std::to_string(migration::kFenceMemberId) + " alarm:CORRUPT");
  EXPECT_EQ(ListCauses(), "migration_fence cluster, store_full cluster");
  EXPECT_FALSE(Has(TextOf(survey_), "disarm"));
}

TEST_F(Promises, AQuotaThatRefusesWritesIsFoundAtAnyUsage) {
  AddMetric(1, "keyway_recent_requests{outcome=\"over_quota\"} 40");
  survey_.members[1].suspects["over_quota_client"] = "10.0.0.9";
  ASSERT_EQ(ListCauses(), "requests_refused cluster");
  EXPECT_EQ(Diagnose(survey_).findings[0].client(), "10.0.0.9");
  EXPECT_EQ(Diagnose(survey_).findings[0].command(), "keywayctl quota list");

  AddMetric(1, "keyway_prefix_quota_used_ratio{prefix=\"/a/\"} 1");
  EXPECT_EQ(ListCauses(), "prefix_near_quota cluster");
  EXPECT_EQ(FindState("requests"), "violated");
}

TEST_F(Promises, ADamagedMajorityIsNotToBeReplaced) {
  AddAlarm("memberID:2 alarm:CORRUPT");
  AddAlarm("memberID:3 alarm:CORRUPT");
  EXPECT_TRUE(Has(TextOf(survey_), "disaster-recovery.md") && !Has(TextOf(survey_), "Replace the member"));
}

TEST_F(Promises, ASecondClusterIsFoundWithoutItsEndpoints) {
  AddMetric(0, "keyway_cluster_conflict 1");
  AddMetric(1, "keyway_cluster_conflict 1");
  EXPECT_EQ(ListCauses(), "cluster_split cluster");
}

TEST_F(Promises, ABusyMachineIsNoFindingButOneStarvedMemberIs) {
  AddMetric(0, "keyway_cpu_starved_ratio 0.7");
  AddMetric(1, "keyway_cpu_starved_ratio 0.5");
  EXPECT_EQ(ListCauses(), "");

  AddMetric(2, "keyway_cpu_starved_ratio 0.15");
  EXPECT_EQ(ListCauses(), "cpu_starved a");
}

TEST_F(Promises, MemoryNearOrAboveTheLimitIsFound) {
  AddMetric(0, "keyway_memory_limit_bytes 1000\nkeyway_memory_used_bytes 600\nkeyway_memory_pressure 0");
  AddMetric(1, "keyway_memory_limit_bytes 1000\nkeyway_memory_used_bytes 900\nkeyway_memory_pressure 2");
  AddMetric(2, "keyway_memory_limit_bytes 1000\nkeyway_memory_used_bytes 2100\nkeyway_memory_pressure 0");
  EXPECT_EQ(ListCauses(), "memory_exhausted b, memory_exhausted c");
  EXPECT_TRUE(Has(TextOf(survey_), "b is near its memory limit") &&
              Has(TextOf(survey_), "the most keys and leases"));
  EXPECT_TRUE(Has(TextOf(survey_), "c is above its memory limit"));
}

TEST_F(Promises, RefusalsNameTheClientAndTheRule) {
  AddMetric(0, "keyway_recent_requests{outcome=\"refused\"} 100");
  AddMetric(1, "keyway_recent_requests{outcome=\"refused\"} 84");
  survey_.members[0].suspects = {{"refused_client", "10.0.0.9"}, {"refusing_rule", "user=bob prefix=/a/"}};
  EXPECT_EQ(ListCauses(), "requests_refused cluster");
  const keywaypb::Finding finding = Diagnose(survey_).findings[0];
  EXPECT_TRUE(Has(finding.finding(), "(38 %)")) << finding.finding();
  EXPECT_EQ(finding.client(), "10.0.0.9");
  EXPECT_EQ(finding.command(), "keywayctl limit remove --for-user=bob --prefix=/a/");

  survey_.members[0].suspects["refusing_rule"] = "user=$(reboot)";
  EXPECT_EQ(Diagnose(survey_).findings[0].command(), "keywayctl limit list");
}

TEST_F(Promises, ALoginServiceThatKeepsFailingIsFound) {
  for (size_t i = 0; i < 3; ++i) AddMetric(i, "keyway_auth_last_failure_streak{plugin=\"webhook\"} 4");
  AddTrouble(0, "failed_requests", 1, 1);
  AddTrouble(1, "failed_requests", 0, 0);
  AddTrouble(2, "failed_requests", 1, 5);
  EXPECT_EQ(ListCauses(), "requests_failing c");
  EXPECT_TRUE(Has(TextOf(survey_), "the plugin webhook, which has failed to decide logins"));
  EXPECT_TRUE(Has(ListNotes(), "b failed requests, logins or watches during 20 s"));
}

TEST_F(Promises, RefusedCertificatesNeitherHideNorHideBehindAMembersOwnTrouble) {
  for (const size_t i : {0U, 1U}) AddTrouble(i, "failed_handshakes", 1, 20);
  AddTrouble(2, "failed_handshakes", 4, 1);
  EXPECT_EQ(ListCauses(), "requests_refused a, requests_refused b");
  AddTrouble(0, "slow_requests", 1, 20);
  AddTrouble(1, "failed_requests", 1, 20);
  EXPECT_EQ(ListCauses(), "requests_refused a, requests_refused b, requests_failing b, requests_slow a");
}

TEST_F(Promises, RecurringTroubleIsFoundUnlessARollingRestartExplainsIt) {
  AddMetric(0, "keyway_uptime_seconds 900");
  for (const size_t i : {1U, 2U}) AddMetric(i, "keyway_uptime_seconds 20");
  for (const size_t i : {0U, 1U}) AddTrouble(i, "impaired", 4, 1);
  AddTrouble(2, "impaired", 1, 20);
  EXPECT_EQ(ListCauses(), "member_unstable b");
  AddTrouble(1, "stalled_disk", 4, 1);
  AddTrouble(2, "late_reads", 1, 20);
  AddTrouble(2, "slow_requests", 3, 1);
  EXPECT_EQ(ListCauses(), "disk_slow b, requests_slow c");
}

TEST_F(Promises, ACrashLoopIsFoundUntilTheMemberStaysUp) {
  for (size_t i = 0; i < 3; ++i)
    AddMetric(i, "keyway_recent_starts 4\nkeyway_recent_starts_span_seconds 150");
  AddMetric(0, "keyway_recent_crashes 3\nkeyway_uptime_seconds 99");
  AddMetric(1, "keyway_recent_crashes 3\nkeyway_uptime_seconds 101");
  EXPECT_EQ(ListCauses(), "member_restarting a");
  EXPECT_EQ(ListNotes(),
            "b started 4 times within 150 s (3 after a crash or a failure), most recently 101 s ago");
}

TEST_F(Promises, AnIdleMembersHungDiskIsFound) {
  AddMetric(0, "keyway_disk_probe_age_seconds{section=\"log\"} 4");
  AddMetric(1, "keyway_disk_probe_age_seconds{section=\"log\"} 20");
  EXPECT_EQ(ListCauses(), "disk_stalled b");
}

TEST_F(Promises, DifferencesAreFindingsOnlyIfTheyAffectAccessOrData) {
  for (const size_t i : {0U, 1U}) {
    const char* const value = i == 0 ? "1" : "2";
    AddPlugin(i, "api[0]", "api-etcd", "listen", value);
    AddPlugin(i, "auth[0]", "auth-mtls", "cert_file", value);
    AddPlugin(i, "auth[1]", "custom", "derived", value, /*line=*/0);
    AddPlugin(i, "auth[2]", "upgraded", i == 0 ? "old" : "new", value);
    AddPlugin(i, "log", "custom", "unheard_of", value);
  }
  EXPECT_EQ(ListCauses(), "");
  EXPECT_EQ(ListNotes(), "cluster has members that differ in log.custom.unheard_of (1: a; 2: b)");
  AddPlugin(0, "admission[0]", "policy", "mode", "strict");
  EXPECT_TRUE(Has(TextOf(survey_), "admission.policy (loaded: a; not loaded: b)"));
  AddPlugin(1, "admission[1]", "policy", "mode", "lax");
  EXPECT_EQ(ListCauses(), "settings_differ cluster");
  EXPECT_TRUE(Has(TextOf(survey_), "admission.policy.mode (lax: b; strict: a)"));
}

TEST_F(Promises, ARefusedTokenCountsOnlyIfAllMembersAreCurrent) {
  survey_.members[1].refuses_token = true;
  EXPECT_EQ(ListCauses(), "");
  for (MemberView& member : survey_.members) member.read_error = "";
  EXPECT_EQ(ListCauses(), "settings_differ cluster");
}

TEST(MetricsTest, LabelsMatchExactlyAndAbsenceIsNoNumber) {
  const Metrics metrics =
      ParseMetrics("# m 7\nm{a=\"} \\\",\",xb=\"1\"} 2\nm{b=\"1\",} -1\nm{b=\"1\nm_total 9\n<html>");
  EXPECT_EQ(metrics.Sum("m"), 1);
  EXPECT_EQ(metrics.Sum("m", {"b", "1"}), -1);
  EXPECT_EQ(metrics.Sum("m", {"a", "} \","}), 2);
  EXPECT_EQ(metrics.Sum("m", {"b", "2"}), std::nullopt);
}

TEST_F(Promises, ALimitThatDelaysRequestsIsNamedOnce) {
  for (const size_t i : {0U, 1U}) {
    AddTrouble(i, "delayed_requests", 1, 20);
    AddTrouble(i, "slow_requests", 1, 20);
  }
  EXPECT_EQ(ListCauses(), "requests_delayed cluster");
  EXPECT_TRUE(Has(TextOf(survey_), "because of a rate limit"));

  survey_.members[0].suspects["delaying_plugin"] = "quota";
  EXPECT_TRUE(Has(TextOf(survey_), "because of the admission plugin quota"));

  survey_.members[0].suspects = {{"delaying_rule", "user=batch"}};
  EXPECT_EQ(Diagnose(survey_).findings[0].command(), "keywayctl limit remove --for-user=batch");
}

TEST_F(Promises, ATemporaryLimitIsANoteAndHidesNoOtherLimit) {
  AddTrouble(0, "throttled_requests", 1, 20);
  survey_.members[0].suspects = {{"throttling_rule", "user=batch"}, {"delaying_rule", "prefix=/app/"}};
  EXPECT_EQ(ListCauses(), "");
  EXPECT_TRUE(Has(ListNotes(),
                  "a delayed requests by more than 500 ms because of the temporary limit for user=batch"));

  AddTrouble(0, "delayed_requests", 1, 20);
  EXPECT_EQ(ListCauses(), "requests_delayed cluster");
  EXPECT_TRUE(Has(TextOf(survey_), "the limit for prefix=/app/"));
}

TEST_F(Promises, AClusterWithoutBackupsGetsANoteThatSaysOnlyWhatIsKnown) {
  for (const size_t i : {0U, 1U}) AddMetric(i, "keyway_uptime_seconds 1000");
  EXPECT_EQ(ListNotes(), "") << "the third member may take backups";

  AddMetric(2, "keyway_uptime_seconds 1000");
  EXPECT_EQ(ListCauses(), "");
  EXPECT_TRUE(Has(ListNotes(), "cluster takes no backups itself, and no client has requested a snapshot"));

  for (const size_t i : {1U, 2U}) AddMetric(i, "etcd_disk_backend_snapshot_duration_seconds_count 2");
  EXPECT_TRUE(Has(ListNotes(), "Clients have requested 4 snapshots"));

  for (size_t i = 0; i < 3; ++i) AddPlugin(i, "backup", "tape", "drive", "1");
  EXPECT_EQ(ListNotes(), "");
}

TEST_F(Promises, AnUnwritableBackupDirectoryIsNamedWithItsCause) {
  const auto diagnose = [&](const std::string& option, int code) {
    survey_.members[0].metrics = ParseMetrics(kHealthyMetrics);
    AddMetric(
        0, "keyway_backup_last_success_timestamp_seconds 0\nkeyway_backup_last_failure_timestamp_seconds 9");
    AddMetric(0, "keyway_backup_last_failure_errno{option=\"" + option + "\"} " + std::to_string(code));
    return TextOf(survey_);
  };
  EXPECT_TRUE(Has(diagnose("to", 0), "Look for backup_failed"));
  EXPECT_TRUE(
      Has(diagnose("dir", EROFS), "cannot write to the directory of [backup] dir: Read-only file system"));
  AddPlugin(0, "backup", "backup", "to", "/backups");
  EXPECT_TRUE(
      Has(diagnose("to", EACCES), "cannot write to /backups: Permission denied -> Create that directory"));
  EXPECT_TRUE(Has(diagnose("to", ENOSPC), "/backups: its disk is nearly full -> Free space"));
}

TEST_F(Promises, BlockingRulesAndLeaksAreFound) {
  for (size_t i = 0; i < 3; ++i) AddMetric(i, "keyway_admission_blocking_rules 1");
  AddMetric(1, "keyway_client_streams_exhausted 1");
  AddMetric(2, "keyway_client_connections 89\nkeyway_client_connections_max 100");
  survey_.members[1].suspects["watches_holder"] = "10.0.0.9";
  EXPECT_EQ(ListCauses(), "client_blocked cluster, watches_exhausted b, connections_exhausted c");
  EXPECT_EQ(Diagnose(survey_).findings[1].command(), "keywayctl disconnect --address=10.0.0.9");
}

TEST_F(Promises, EtcdsRequestsAreJudgedByTwoScrapes) {
  MemberView& member = survey_.members[0];
  member.read_error = "";
  member.metrics = ParseMetrics("\ngrpc_server_handled_total{grpc_code=\"Unavailable\"} 500\n");
  EXPECT_EQ(ListCauses(), "not_checked a");
  member.earlier_metrics = member.metrics;
  EXPECT_EQ(ListCauses(), "");
  member.metrics = ParseMetrics("\ngrpc_server_handled_total{grpc_code=\"Unavailable\"} 530\n");
  EXPECT_EQ(ListCauses(), "requests_failing a");
}

TEST_F(Promises, AScheduleMustHaveARecentBackup) {
  const std::string base = kHealthyMetrics;
  const auto diagnose = [&](int64_t success_s, int64_t failure_s) {
    survey_.members[0].metrics =
        ParseMetrics(base + "keyway_backup_last_success_timestamp_seconds " + std::to_string(success_s) +
                     "\nkeyway_backup_last_failure_timestamp_seconds " + std::to_string(failure_s));
    return ListCauses();
  };
  survey_.members[0].plugins = ParseInventory(
      Json::parse(R"({"plugins": [{"id": "backup", "options": [{"key": "every", "value": "3600000"}]}]})"));
  const int64_t now_s = std::time(nullptr);
  EXPECT_EQ(diagnose(now_s - 4000, 0), "");
  EXPECT_EQ(FindState("backup"), "verified");
  EXPECT_EQ(diagnose(now_s - 8000, 0), "backup_stale a");
  EXPECT_EQ(diagnose(0, 0), "not_checked cluster");
  EXPECT_EQ(diagnose(now_s + 90'000, now_s), "backup_failing a");
}

TEST_F(Promises, OtherMembersBackupsCountOnlyIfTheLeaderTakesThem) {
  const int64_t now_s = std::time(nullptr);
  AddMetric(0, "keyway_backup_last_success_timestamp_seconds " + std::to_string(now_s));
  AddMetric(1, "keyway_backup_last_success_timestamp_seconds 0");
  AddMetric(1, "keyway_backup_last_failure_timestamp_seconds " + std::to_string(now_s - 5));
  EXPECT_EQ(ListCauses(), "");

  survey_.members[1].plugins = ParseInventory(
      Json::parse(R"({"plugins": [{"id": "backup", "options": [{"key": "members", "value": "all"}]}]})"));
  EXPECT_EQ(ListCauses(), "backup_failing b");
}

TEST_F(Promises, AFollowerThatKeepsItsOwnBackupsCanBeOverdue) {
  const int64_t now_s = std::time(nullptr);
  AddMetric(0, "keyway_backup_last_success_timestamp_seconds " + std::to_string(now_s));
  AddMetric(1, "keyway_backup_last_success_timestamp_seconds " + std::to_string(now_s - 8000));
  AddMetric(2, "keyway_backup_last_success_timestamp_seconds 0\nkeyway_uptime_seconds 5");
  for (MemberView& member : survey_.members) {
    member.plugins = ParseInventory(
        Json::parse(R"({"plugins": [{"id": "backup", "options": [{"key": "every", "value": "3600000"}]}]})"));
  }
  EXPECT_EQ(ListCauses(), "");

  for (size_t i = 0; i < 3; ++i) AddPlugin(i, "backup", "backup", "members", "all");
  EXPECT_EQ(ListCauses(), "backup_stale b");
}

TEST_F(Promises, AMissingListOfPluginsIsNeverAPass) {
  AddMetric(0, "keyway_backup_last_success_timestamp_seconds " + std::to_string(std::time(nullptr)));
  survey_.members[0].plugins_error = "HTTP/1.1 503";
  EXPECT_EQ(ListCauses(), "not_checked a");
  for (const char* promise : {"backup", "security", "configuration"})
    EXPECT_EQ(FindState(promise), "could_not_run") << promise;
}

TEST_F(Promises, AMemberThatLacksSeveralMetricsIsUncheckedOnce) {
  survey_.members[1].metrics = ParseMetrics("\nkeyway_is_read_replica 0\n");
  EXPECT_EQ(ListCauses(), "not_checked b");
  EXPECT_TRUE(Has(TextOf(survey_), "linearizable read. It also does not report"));
  EXPECT_EQ(FindState("reads"), "could_not_run");
  EXPECT_EQ(FindState("requests"), "could_not_run");
}

TEST_F(Promises, APolicyIsFoundOnlyIfItDeniesMostRequests) {
  AddMetric(1, "keyway_recent_requests{outcome=\"denied\"} 40");
  survey_.members[2].metrics =
      ParseMetrics("\nkeyway_recent_requests{outcome=\"denied\"} 9\nkeyway_read_probe_wait_seconds 0\n");
  EXPECT_EQ(ListCauses(), "");

  AddMetric(0, "keyway_recent_requests{outcome=\"denied\"} 900");
  EXPECT_EQ(ListCauses(), "requests_refused cluster");
  EXPECT_TRUE(Has(TextOf(survey_), "(90 %) on a because of an access policy"));
}

TEST_F(Promises, AFlappingLeaderIsFoundButAFailoverOrARollingRestartIsNot) {
  const std::string base = kHealthyMetrics;
  const auto diagnose = [&](int elections, int uptime_s) {
    for (MemberView& member : survey_.members) {
      const int seen = member.name() == "c" ? 0 : elections;  // A restart resets the count.
      member.metrics =
          ParseMetrics(base + "keyway_recent_elections " + std::to_string(seen) + "\nkeyway_uptime_seconds " +
                       std::to_string(member.name() == "c" ? uptime_s : 600) + "\n");
    }
    return ListCauses();
  };
  EXPECT_EQ(diagnose(1, 600), "");
  EXPECT_EQ(diagnose(5, 4), "");
  EXPECT_EQ(diagnose(6, 4), "member_unstable cluster");
  EXPECT_EQ(diagnose(4, 600), "requests_failing cluster");
}

TEST_F(Promises, AStandbyWithoutDataIsOneFinding) {
  MakeSites();
  EXPECT_EQ(ListCauses(), "");
  EXPECT_EQ(FindState("standby"), "verified");

  survey_.sites[1].set_has_no_data(true);
  AddMetric(3, "etcd_server_snapshot_apply_in_progress_total 1");
  EXPECT_EQ(ListCauses(), "standby_unusable site west");

  survey_.sites[1].set_has_no_data(false);
  survey_.sites[1].set_reachable_members(0);
  EXPECT_TRUE(Has(TextOf(survey_), "w has a partial store"));
}

TEST_F(Promises, ALostPrimarySiteIsOneFindingThatNamesTheFailover) {
  MakeSites();
  for (size_t i = 0; i < 3; ++i) survey_.members[i].error = "connection refused";
  survey_.members[3].status.set_leader(0);
  survey_.sites[0].set_reachable_members(0);
  survey_.sites[1].set_is_lag_estimated(true);
  EXPECT_EQ(ListCauses(), "primary_site_lost site east");
  EXPECT_EQ(Diagnose(survey_).findings[0].command(), "keywayctl site failover west");
}

}  // namespace
}  // namespace keyway::doctor
