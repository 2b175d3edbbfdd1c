// SPDX-License-Identifier: Apache-2.0
//
// The groups of rules that Diagnose() runs. A rule reports whatever it sees, and Diagnosis hides the consequences of other
// findings. A rule that lacks its input must say so, unless CheckAvailability() has: that covers members without a
// response and without metrics.
#pragma once

#include <string>

#include "doctor/diagnosis.h"
#include "doctor/doctor.h"

namespace keyway::doctor {

inline constexpr char kRecoveryPage[] = "/usr/share/doc/keyway/operate/disaster-recovery.md";
inline constexpr char kTlsPage[] = "/usr/share/doc/keyway/operate/tls.md";
inline constexpr char kPluginAdvice[] =
    "Send its log to the plugin's author, and roll the plugin back or remove it. See "
    "/usr/share/doc/keyway/extend/upgrade-plugin.md";

void CheckHistory(const Survey& survey, Diagnosis* diagnosis);
void CheckAvailability(const Survey& survey, Diagnosis* diagnosis);
void CheckRestarts(const Survey& survey, Diagnosis* diagnosis);
void CheckSites(const Survey& survey, Diagnosis* diagnosis);
void CheckClients(const Survey& survey, Diagnosis* diagnosis);
void CheckClosedPrefixes(const Survey& survey, Diagnosis* diagnosis);
void CheckCapacity(const Survey& survey, Diagnosis* diagnosis);
void CheckThreads(const Survey& survey, Diagnosis* diagnosis);
void CheckBackups(const Survey& survey, Diagnosis* diagnosis);
void CheckSecurity(const Survey& survey, Diagnosis* diagnosis);
void CheckConfiguration(const Survey& survey, Diagnosis* diagnosis);
void CheckDifferences(const Survey& survey, Diagnosis* diagnosis);
// It must follow the rules that know a cause, because it adds nothing to their findings.
void CheckOutcomes(const Survey& survey, Diagnosis* diagnosis);
// It must follow CheckOutcomes(), whose finding about restarts may name the plugin already.
void CheckPlugins(const Survey& survey, Diagnosis* diagnosis);

// Returns "was ended ... by the plugin ..." if a plugin recently ended the member's previous run, and otherwise "".
std::string DescribePluginFault(const MemberView& member);
// Returns "7 s for the plugin ..." for the authenticators and admission plugins that keep a request waiting, or "".
std::string DescribeAwaitedPlugins(const MemberView& member, double seconds_min);
// Returns the limit or the plugin that has delayed the member's requests.
std::string DescribeDelayCause(const MemberView& member);
// Adds the cluster's finding about delayed requests, unless another finding covers them.
void ReportDelays(const MemberView& member, const std::string& text, Diagnosis* diagnosis);
bool HasLeader(const MemberView& member);
// Returns the advice for a member whose requests fail or are slow.
std::string AdviseOnRequests(const MemberView& member);

// Returns whether an error of Status is this alarm. etcd's format is "memberID:7 alarm:NOSPACE".
inline bool IsAlarm(const std::string& error, const std::string& alarm) {
  return error.find("alarm:" + alarm) != std::string::npos;
}

}  // namespace keyway::doctor
