// SPDX-License-Identifier: Apache-2.0
//
// doctor: surveys all members, and prints what the rules in lib/doctor find.
#include <algorithm>
#include <chrono>
#include <cmath>
#include <memory>
#include <string>
#include <thread>

#include "cluster/cluster_version.h"
#include "commands.h"
#include "diagnose/survey.h"
#include "doctor/catalog.h"
#include "doctor/sites.h"
#include "output/output.h"
#include "text/calendar_time.h"

namespace keyway::ctl {
namespace {

// An election or a member's start causes these for a moment.
bool MayBeTransient(const keywaypb::Finding& finding) {
  using doctor::Cause;
  constexpr Cause kCauses[] = {Cause::kNoQuorum, Cause::kMemberCutOff, Cause::kMemberLagging, Cause::kNotChecked};
  return std::ranges::any_of(kCauses, [&](Cause cause) { return finding.name() == doctor::GetKind(cause).name; });
}

void PrintFinding(const keywaypb::Finding& finding) {
  PrintLine(finding.member() + " " + finding.finding());
  PrintLine("    " + finding.advice());
  const std::string since =
      finding.since_ms() == 0 ? "" : FormatCalendarTime(", since %F %T UTC", finding.since_ms() / 1000);
  PrintLine("    [" + finding.name() + ", " + finding.severity() + since + "]");
}

void PrintChecks(const doctor::Report& report, bool is_verbose) {
  std::vector<std::string> unchecked;
  for (const keywaypb::Check& check : report.checks) {
    if (check.state() == "could_not_run") unchecked.push_back(check.name());
    if (!is_verbose) continue;
    std::string state = check.state();
    std::ranges::replace(state, '_', ' ');
    state.resize(15, ' ');
    PrintLine(state + check.name() + ": " + check.promise() + (check.detail().empty() ? "" : " (" + check.detail() + ")"));
  }
  if (is_verbose || unchecked.empty()) return;
  PrintLine("Could not be verified: " + Joined(unchecked, ", ") + ". --verbose shows why.");
}

// Prints how much a disaster would lose, and the state of an upgrade.
void PrintDoctorNotes(const Context& context, const Survey& survey) {
  for (const keywaypb::SiteStatus& site : survey.sites) {
    if (!site.has_lag() || site.is_lag_estimated()) continue;
    const std::chrono::milliseconds age(std::llround(site.lag_seconds() * 1000));
    PrintLine("Site " + doctor::ShowSiteName(site.name()) + " lags by " + std::to_string(site.lag_revisions()) +
              (site.lag_revisions() == 1 ? " revision and " : " revisions and ") +
              (age.count() == 0 ? "0s" : Duration(age)) + ".");
  }
  for (const MemberView& member : survey.members) {
    if (member.Count("keyway_backup_uploader") != 1) continue;
    const bool had_gap = member.Count("keyway_backup_last_gap_timestamp_seconds") > 0;
    PrintLine("Continuous backup by " + member.name() + ": " + doctor::DescribeUnsavedChanges(member) +
              (had_gap ? ". It has had a gap: look for backup_gap in the log." : "."));
  }
  if (const std::string upgrade = DescribePendingUpgrade(context, survey); !upgrade.empty()) PrintLine(upgrade);
}

void PrintReportAsJson(const doctor::Report& report, bool is_verbose) {
  const Json findings = doctor::FormatFindings(report.findings);
  if (!is_verbose) return PrintJson(findings);
  Json checks = Json::array();
  for (const keywaypb::Check& one : report.checks) {
    checks.push_back(
        {{"name", one.name()}, {"state", one.state()}, {"promise", one.promise()}, {"detail", one.detail()}});
  }
  PrintJson({{"findings", findings}, {"checks", checks}, {"notes", report.notes}});
}

int RunDoctor(const Context& context, bool is_verbose) {
  Survey survey;
  if (const int code = TakeSurvey(context, &survey); code != kOk) return code;
  doctor::Report report = doctor::Diagnose(survey);
  if (std::ranges::all_of(survey.members, &MemberView::answers) &&
      std::ranges::any_of(report.findings, MayBeTransient)) {
    std::this_thread::sleep_for(std::chrono::seconds(2));
    survey = {};
    if (const int code = TakeSurvey(context, &survey); code != kOk) return code;
    report = doctor::Diagnose(survey);
  }
  if (context.flags.is_json()) {
    PrintReportAsJson(report, is_verbose);
  } else {
    if (report.findings.empty()) PrintLine("Nothing is wrong.");
    std::ranges::for_each(report.findings, PrintFinding);
    PrintChecks(report, is_verbose);
    for (const std::string& note : report.notes) PrintLine("Note: " + note + ".");
    PrintDoctorNotes(context, survey);
  }
  return report.findings.empty() ? kOk : kError;
}

}  // namespace

void AddDoctorCommand(Command* root, const Context* context) {
  const auto is_verbose = std::make_shared<bool>(false);
  root->Add("doctor", "Check all members for problems and suggest fixes",
            [=](const Arguments&) { return RunDoctor(ShareLogin(AllowLocalLogin(*context)), *is_verbose); })
      ->Add("verbose", is_verbose.get(),
            "List each promise as verified, violated or not checked. JSON output is then an object with findings, checks and notes.")
      ->Explain(
          "The command verifies one history, the quorum, linearizable reads, redundancy, the clients' requests,\n"
          "capacity, backups, standby sites, security and the configuration. It needs no quorum.\n"
          "The exit status is 1 if a problem is found, or if a check could not run.\n"
          "See /usr/share/doc/keyway/operate/doctor.md.");
}

}  // namespace keyway::ctl
