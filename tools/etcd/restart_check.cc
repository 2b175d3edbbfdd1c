// SPDX-License-Identifier: Apache-2.0
#include "restart_check.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <set>

#include "host/common/restart_check.h"

namespace keyway::etcd_flags {

void ExportRestartInputs(const std::vector<std::string>& arguments, const Settings& settings,
                         const base_config::BaseConfig& base, const DataDir& data_dir) {
  constexpr size_t kArgumentsBytesMax = 64 << 10;  // exec() refuses a variable of 128 KiB.
  const std::string words = JoinQuotedWords(arguments);
  if (words.size() > kArgumentsBytesMax) return;
  std::set<std::string> inputs = {settings.config_file, settings.Value("base-config"),
                                  data_dir.MemberStampPath()};
  for (const base_config::Section& section : base.sections) inputs.insert(section.file);
  inputs.erase("");
  ::setenv(kLauncherArgumentsVariable, words.c_str(), 1);
  ::setenv(kLauncherInputsVariable, JoinQuotedWords({inputs.begin(), inputs.end()}).c_str(), 1);
}

bool ImportRestartArguments(std::vector<std::string>* arguments) {
  const auto recorded = ReadQuotedWords(kLauncherArgumentsVariable);
  if (std::getenv(kRestartCheckVariable) == nullptr || !recorded) return false;
  arguments->insert(arguments->end(), recorded->begin(), recorded->end());
  return true;
}

int CheckRestart(const Plan& plan, const base_config::BaseConfig& base, const DataDir& data_dir,
                 int review_code, const std::string& review_report) {
  if (plan.needs_discovery_service)
    return 0;  // The configuration is incomplete until the service has answered.
  std::string fault = data_dir.CheckContents();
  if (fault.empty()) fault = data_dir.CheckPlaces(base);
  if (!fault.empty()) {
    std::fprintf(stderr, "%s\n", fault.c_str());
    return 1;
  }
  bool has_fault = false;
  for (const std::string& line : Split(review_report, '\n')) {
    // A start issues its generated certificates again.
    const auto is_named = [&](const SelfSigned& own) {
      return line.find(own.folder + "/") != std::string::npos;
    };
    if (std::ranges::any_of(plan.certificates, is_named)) continue;
    std::fprintf(stderr, "%s\n", line.c_str());
    has_fault = true;
  }
  return has_fault ? review_code : 0;
}

}  // namespace keyway::etcd_flags
