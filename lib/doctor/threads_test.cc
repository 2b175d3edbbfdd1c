// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

std::string FormatLoad(const std::string& thread, double busy, double waiting = 0) {
  const std::string label = "{thread=\"" + thread + "\"} ";
  return "\nkeyway_thread_busy_ratio" + label + std::to_string(busy) + "\nkeyway_thread_cpu_wait_ratio" +
         label + std::to_string(waiting);
}

Json DiagnoseMetrics(const std::string& metrics) {
  Survey survey = ThreeMembers();
  survey.members[0].metrics.AddText(metrics);
  return FormatFindings(Diagnose(survey).findings);
}

void ExpectFinding(const std::string& metrics, const std::string& finding, const std::string& advice) {
  const Json findings = DiagnoseMetrics(metrics);
  ASSERT_EQ(findings.size(), 1U) << findings;
  EXPECT_NE(findings[0].value("finding", "").find(finding), std::string::npos) << findings;
  EXPECT_NE(findings[0].value("do", "").find(advice), std::string::npos) << findings;
}

TEST(DoctorThreadsTest, MissingMetricsAndBackgroundWorkHaveNoFindings) {
  EXPECT_TRUE(DiagnoseMetrics("\nprocess_cpu_seconds_total 900").empty());
  EXPECT_TRUE(DiagnoseMetrics(FormatLoad("kw-core", 0.7, 0.1) + FormatLoad("kw-sweep", 1) +
                              FormatLoad("kw-backup-full", 1) + FormatLoad("kw-scan", 0.1, 0.9) +
                              "\nkeyway_cpu_throttled_ratio 0.1")
                  .empty());
}

TEST(DoctorThreadsTest, TheAdviceFitsTheThread) {
  ExpectFinding(FormatLoad("kw-core", 0.95), "kw-core ran for 95 %", "several clusters");
  ExpectFinding(FormatLoad("api-etcd/0", 0.85, 0.1) + FormatLoad("api-etcd/tls", 0), "api-etcd/0",
                "Raise [[api]] io_threads");
  ExpectFinding(FormatLoad("api-etcd/1", 0.95) + FormatLoad("api-etcd/10", 0.1), "api-etcd/1 ",
                "more connections");
  ExpectFinding(FormatLoad("api-etcd/tls", 1), "api-etcd/tls", "reuse their connections");
  ExpectFinding(FormatLoad("my-plugin", 1), "my-plugin", "the plugin that runs this thread");
}

TEST(DoctorThreadsTest, ALackOfCpusIsNotBlamedOnTheThread) {
  const std::string loads = FormatLoad("api-etcd/0", 0.4, 0.55) + FormatLoad("kw-core", 0.1, 0.2);
  ExpectFinding(loads, "waited for a CPU for 55 %", "Add CPUs");
  ExpectFinding(loads + "\nkeyway_cpu_throttled_ratio 0.8", "busiest thread is api-etcd/0", "CPU limit");
}

}  // namespace
}  // namespace keyway::doctor
