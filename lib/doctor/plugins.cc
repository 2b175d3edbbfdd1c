// SPDX-License-Identifier: Apache-2.0
//
// The rules for plugins that hang, or that ended a member's previous run.
#include <cmath>
#include <string>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

constexpr double kOpenCallSecondsMax = 5, kFaultNotedSeconds = 3600;
// A slow service may still answer after kOpenCallSecondsMax, but most clients have given up after this time.
constexpr double kUnansweredSecondsMax = 15;

std::string FindLabel(const keywaypb::Sample& sample, const std::string& key) {
  const auto found = sample.labels().find(key);
  return found == sample.labels().end() ? "" : found->second;
}

std::string DescribePluginCall(const keywaypb::Sample& sample) {
  return "the plugin " + FindLabel(sample, "plugin") + " " + FindLabel(sample, "version") + " in " +
         FindLabel(sample, "function");
}

std::string ShowSampleSeconds(const keywaypb::Sample& sample) {
  return std::to_string(std::llround(sample.value())) + " s";
}

// Returns whether the call decides about a single client's request, which waits for it.
bool DecidesRequest(const keywaypb::Sample& sample) {
  const std::string function = FindLabel(sample, "function");
  return function.starts_with("authenticator.") || function.starts_with("admission.");
}

// The rest of the member works, so this is no plugin_hung. An earlier finding names these plugins in its advice.
void CheckUnansweredRequests(const MemberView& member, Diagnosis* diagnosis) {
  const std::string calls = DescribeAwaitedPlugins(member, kUnansweredSecondsMax);
  if (calls.empty() || diagnosis->Has(Cause::kRequestsFailing, member.name())) return;
  diagnosis->Add(
      Cause::kRequestsFailing, member.name(), "has waited " + calls,
      std::string("Check the service that the plugin calls. If that responds, the plugin has lost the "
                  "request, and this finding lasts until the member restarts. ") +
          kPluginAdvice);
}

void CheckOpenCalls(const MemberView& member, Diagnosis* diagnosis) {
  std::vector<std::string> hung_calls;
  for (const keywaypb::Sample& sample : member.metrics.samples) {
    if (sample.name() != "keyway_plugin_open_call_seconds" || sample.value() < kOpenCallSecondsMax) continue;
    const std::string call = ShowSampleSeconds(sample) + " for " + DescribePluginCall(sample);
    if (FindLabel(sample, "may_block") == "false") {
      hung_calls.push_back(call);
    } else if (!DecidesRequest(sample) || sample.value() < kUnansweredSecondsMax) {
      diagnosis->AddNote(member.name(),
                         "has waited " + call + ". Unless its disk or service is slow, it hangs");
    }
  }
  if (hung_calls.empty()) return;
  diagnosis->Add(
      Cause::kPluginHung, member.name(), "has waited " + Joined(hung_calls, ", and "),
      std::string("Restart the member, unless it has exited at [check] deadline_stop. ") + kPluginAdvice);
}

}  // namespace

std::string DescribeAwaitedPlugins(const MemberView& member, double seconds_min) {
  std::vector<std::string> calls;
  for (const keywaypb::Sample& sample : member.metrics.samples) {
    if (sample.name() != "keyway_plugin_open_call_seconds" || sample.value() < seconds_min) continue;
    if (DecidesRequest(sample) && FindLabel(sample, "may_block") != "false")
      calls.push_back(ShowSampleSeconds(sample) + " for " + DescribePluginCall(sample));
  }
  return Joined(calls, ", and ");
}

std::string DescribePluginFault(const MemberView& member) {
  for (const keywaypb::Sample& sample : member.metrics.samples) {
    if (sample.name() != "keyway_plugin_fault_age_seconds" || sample.value() > kFaultNotedSeconds) continue;
    return "was ended " + ShowSampleSeconds(sample) + " ago by " + DescribePluginCall(sample) + " (rule " +
           FindLabel(sample, "rule") + ")";
  }
  return "";
}

void CheckPlugins(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    CheckOpenCalls(member, diagnosis);
    CheckUnansweredRequests(member, diagnosis);
    const std::string fault = DescribePluginFault(member);
    if (!fault.empty() && !diagnosis->Has(Cause::kMemberRestarting, member.name()))
      diagnosis->AddNote(member.name(), fault);
  }
}

}  // namespace keyway::doctor
