// SPDX-License-Identifier: Apache-2.0
//
// The rules that judge the last minutes by their outcomes, whatever the cause. Trouble that lasts or recurs is a finding,
// and other trouble is a note. host/telemetry/vitals.h measures the symptoms.
#include <algorithm>
#include <cmath>
#include <ctime>
#include <string>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

constexpr double kLastingSeconds = 4.5, kNotedSeconds = 300;
constexpr double kElectionsMin = 4, kElectionWindowSeconds = 60;
constexpr double kCrashesMin = 3, kStartsMin = 5, kSteadyUptimeSecondsMin = 30;
constexpr char kStabilityAdvice[] =
    "List the incidents with `keywayctl events`. Check the network between the members, their disks and "
    "their CPUs";

struct Symptom {
  const char* name;
  Cause cause;
  double episodes_min;
  const char* text;
  const char* maybe_advice = nullptr;  // The default is AdviseOnRequests().
};

constexpr Symptom kSymptoms[] = {
    {"stalled_disk", Cause::kDiskSlow, 3, "waited for a stalled disk",
     "Run `dmesg` on its machine, and move [log] dir and [storage] dir to a faster or dedicated disk"},
    {"impaired", Cause::kMemberUnstable, 3, "was impaired or had no leader", kStabilityAdvice},
    {"failed_requests", Cause::kRequestsFailing, 3, "failed requests, logins or watches"},
    // A client's wrong certificate looks like a member's wrong CA, so the finding blames neither side. A person who
    // tries out certificates fails a few handshakes too.
    {"failed_handshakes", Cause::kRequestsRefused, 5, "failed TLS handshakes with clients",
     "Look for client_refused in its log, which has the addresses and the reasons. If one client fails, "
     "correct or stop it. Otherwise check the member's certificate and CAs"},
    {"refused_connections", Cause::kConnectionsExhausted, 3, "refused client connections",
     "Run `keywayctl top --sort connections`. Check [[api]] max_connections, its limit of open files and its "
     "memory"},
    {"delayed_requests", Cause::kRequestsDelayed, 3, "delayed requests by more than 500 ms"},
    {"slow_requests", Cause::kRequestsSlow, 3,
     "answered requests slowly, or not before their clients gave up,"},
    {"late_reads", Cause::kRequestsSlow, 3, "was late with linearizable reads and watch events"},
};

std::string ShowWhole(double number) { return std::to_string(std::llround(std::ceil(number))); }

// Returns how many others have restarted while `member` ran. In a rolling restart, each may disturb it once.
double CountRestartedPeers(const Survey& survey, const MemberView& member, double window_s) {
  const double since_s = std::min(window_s, member.Count("keyway_uptime_seconds") - 1);
  return static_cast<double>(std::ranges::count_if(survey.members, [&](const MemberView& other) {
    return other.metrics.Sum("keyway_uptime_seconds").value_or(0) < since_s;
  }));
}

std::string DescribeTroubleTime(const MemberView& member, const Label& label) {
  return " during " + ShowWhole(member.Count("keyway_trouble_seconds", label)) +
         " s of the last 5 minutes, most recently " +
         ShowWhole(member.Count("keyway_trouble_age_seconds", label)) + " s ago";
}

// A limit with an expiry was set on purpose and cannot be forgotten, so its delays are no finding.
void NoteThrottling(const MemberView& member, Diagnosis* diagnosis) {
  const Label label = {"symptom", "throttled_requests"};
  if (member.Count("keyway_trouble_seconds", label) == 0) return;
  const std::string rule = member.FindSuspect("throttling_rule");
  diagnosis->AddNote(member.name(),
                     "delayed requests by more than 500 ms because of " +
                         (rule.empty() ? "a temporary rate limit" : "the temporary limit for " + rule) +
                         DescribeTroubleTime(member, label));
}

void CheckSymptom(const Survey& survey, const MemberView& member, const Symptom& symptom,
                  Diagnosis* diagnosis) {
  const Label label = {"symptom", symptom.name};
  if (!member.metrics.Sum("keyway_trouble_seconds", label).has_value()) return;
  const bool is_delay = symptom.cause == Cause::kRequestsDelayed;
  const std::string reason = is_delay ? " because of " + DescribeDelayCause(member) : "";
  const std::string text = symptom.text + reason + DescribeTroubleTime(member, label);
  const bool recurs = member.Count("keyway_trouble_ongoing_episodes", label) >=
                      symptom.episodes_min + CountRestartedPeers(survey, member, kNotedSeconds);
  // An impairment has a finding of its own while it lasts.
  const bool lasts = member.Count("keyway_trouble_ongoing_seconds", label) >= kLastingSeconds &&
                     symptom.cause != Cause::kMemberUnstable;
  // A standby is far from the leader by design.
  const bool is_expected = member.is_standby && symptom.cause == Cause::kRequestsSlow;
  if ((!recurs && !lasts) || is_expected) return diagnosis->AddNote(member.name(), text);
  if (is_delay) return ReportDelays(member, text, diagnosis);
  if (diagnosis->Has(symptom.cause, member.name())) return;
  diagnosis->Add(symptom.cause, member.name(), text,
                 symptom.maybe_advice == nullptr ? AdviseOnRequests(member) : symptom.maybe_advice);
}

void CheckRestarts(const MemberView& member, Diagnosis* diagnosis) {
  const double starts = member.Count("keyway_recent_starts"), crashes = member.Count("keyway_recent_crashes");
  const double span_s = member.Count("keyway_recent_starts_span_seconds"),
               uptime_s = member.Count("keyway_uptime_seconds");
  const std::string last = ShowWhole(uptime_s) + " s ago";
  if (crashes < kCrashesMin && starts < kStartsMin) {
    if (crashes > 0 && uptime_s < kNotedSeconds)
      diagnosis->AddNote(member.name(), "crashed or failed, and last started " + last);
    return;
  }
  const std::string text = "started " + ShowWhole(starts) + " times within " + ShowWhole(span_s) + " s (" +
                           ShowWhole(crashes) + " after a crash or a failure), most recently " + last;
  // The loop has ended when this run has lasted twice as long as the earlier ones.
  if (uptime_s < std::max(kSteadyUptimeSecondsMin, 2 * span_s / (starts - 1))) {
    if (const std::string fault = DescribePluginFault(member); !fault.empty())
      return diagnosis->Add(Cause::kMemberRestarting, member.name(), text + ". It " + fault, kPluginAdvice);
    diagnosis->Add(Cause::kMemberRestarting, member.name(), text,
                   "List the restarts with `keywayctl events --kind restart`. Read its log, and check its "
                   "memory limit and its liveness probe");
  } else if (uptime_s < kNotedSeconds) {
    diagnosis->AddNote(member.name(), text);
  }
}

void CheckElections(const Survey& survey, Diagnosis* diagnosis) {
  // Elections among members that all keep running are reported as requests_failing.
  const bool have_all_run = std::ranges::all_of(survey.members, [](const MemberView& member) {
    return member.Count("keyway_uptime_seconds") > kElectionWindowSeconds;
  });
  for (const MemberView& member : survey.members) {
    const double elections = member.Count("keyway_recent_elections");
    // A preferred leader that restarts causes two elections.
    const double excused = 2 * CountRestartedPeers(survey, member, kElectionWindowSeconds);
    if (elections < kElectionsMin + excused) continue;
    return diagnosis->Add(
        have_all_run ? Cause::kRequestsFailing : Cause::kMemberUnstable, "cluster",
        "has had " + ShowWhole(elections) + " elections in the last minute, and each one interrupts requests",
        kStabilityAdvice);
  }
}

}  // namespace

void CheckOutcomes(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    for (const Symptom& symptom : kSymptoms) CheckSymptom(survey, member, symptom, diagnosis);
    NoteThrottling(member, diagnosis);
    CheckRestarts(member, diagnosis);
  }
  CheckElections(survey, diagnosis);
}

}  // namespace keyway::doctor
