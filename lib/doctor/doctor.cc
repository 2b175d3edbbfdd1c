// SPDX-License-Identifier: Apache-2.0
#include "doctor/doctor.h"

#include <algorithm>

#include "doctor/diagnosis.h"
#include "doctor/rules.h"

namespace keyway::doctor {

std::string MemberView::Damage() const {
  for (const std::string& error : status.errors()) {
    if (error.find("alarm:") == std::string::npos && !error.starts_with("etcdserver:")) return error;
  }
  return "";
}

std::vector<std::string> MemberView::OptionValues(const std::string& plugin_id,
                                                  const std::string& key) const {
  std::vector<std::string> values;
  for (const keywaypb::PluginInfo& plugin : plugins) {
    for (const keywaypb::PluginOption& option : plugin.options()) {
      if (plugin.id() == plugin_id && option.key() == key)
        values.insert(values.end(), option.values().begin(), option.values().end());
    }
  }
  std::erase(values, "");
  return values;
}

std::string DescribeUnsavedChanges(const MemberView& uploader) {
  const auto show = [&](const char* metric) {
    return std::to_string(static_cast<int64_t>(uploader.Count(metric)));
  };
  return show("keyway_backup_unsaved_revisions") + " revisions and the changes of the last " +
         show("keyway_backup_unsaved_seconds") + " s would be lost";
}

bool MemberView::IsImpaired(const std::string& reason) const {
  return Count("keyway_impaired", {"reason", reason}) > 0;
}

std::string MemberView::DescribeImpairment() const {
  constexpr std::string_view kPrefix = "etcdserver: member ";
  for (const std::string& text : status.errors()) {
    if (text.starts_with(kPrefix)) return text.substr(kPrefix.size());
  }
  return "";
}

std::string MemberView::FindSuspect(const std::string& key) const {
  const auto found = suspects.find(key);
  return found == suspects.end() ? "" : found->second;
}

Report Diagnose(const Survey& survey) {
  Diagnosis diagnosis(survey);
  CheckHistory(survey, &diagnosis);
  CheckAvailability(survey, &diagnosis);
  CheckRestarts(survey, &diagnosis);
  CheckSites(survey, &diagnosis);
  CheckClients(survey, &diagnosis);
  CheckClosedPrefixes(survey, &diagnosis);
  CheckCapacity(survey, &diagnosis);
  CheckOutcomes(survey, &diagnosis);
  CheckPlugins(survey, &diagnosis);
  CheckThreads(survey, &diagnosis);
  CheckBackups(survey, &diagnosis);
  CheckSecurity(survey, &diagnosis);
  CheckConfiguration(survey, &diagnosis);
  CheckDifferences(survey, &diagnosis);
  return diagnosis.Finish();
}

Json FormatFindings(const std::vector<keywaypb::Finding>& findings) {
  Json list = Json::array();
  for (const keywaypb::Finding& one : findings) {
    list.push_back({{"member", one.member()},
                    {"finding", one.finding()},
                    {"do", one.advice()},
                    {"name", one.name()},
                    {"severity", one.severity()},
                    {"since_ms", one.since_ms()},
                    {"client", one.client()},
                    {"command", one.command()}});
  }
  return list;
}

}  // namespace keyway::doctor
