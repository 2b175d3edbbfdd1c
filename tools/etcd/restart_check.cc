// SPDX-License-Identifier: Apache-2.0
#include "restart_check.h"

#include <unistd.h>

#include <algorithm>
#include <print>
#include <set>

#include "host/common/channel.h"
#include "host/common/etcd_layout.h"
#include "layout/disk_files.h"

namespace keyway::etcd_flags {

protocol::LauncherInputs ListRestartInputs(const std::vector<std::string>& arguments,
                                           const Settings& settings, const base_config::BaseConfig& base) {
  std::set<std::string> files = {settings.config_file, settings.Value("base-config"),
                                 DataDirOf(settings) + kEtcdLayoutMark};
  for (const base_config::Section& section : base.sections) files.insert(section.file);
  files.erase("");
  return {arguments, {files.begin(), files.end()}};
}

bool ReceiveRestartArguments(std::vector<std::string>* arguments) {
  const auto descriptor =
      protocol::ParseDescriptorFlag(arguments->size() == 1 ? arguments->front() : "", protocol::kKeywaydFlag);
  if (!descriptor) return false;
  // After a failure the flag stays, and is rejected.
  const auto inputs =
      protocol::Channel(protocol::TakeDescriptor(*descriptor), "keywayd").Receive<protocol::LauncherInputs>();
  if (!inputs.ok()) return false;
  *arguments = {"--print-config"};
  arguments->append_range(inputs->arguments);
  return true;
}

int AnswerRestartCheck(const Plan& plan, const base_config::BaseConfig& base, const DataDir& data_dir) {
  protocol::GeneratedConfig generated;
  if (!plan.needs_discovery_service) {
    if (const absl::Status status = data_dir.CheckRestart(base); !status.ok()) {
      std::println(stderr, "{}", std::string(status.message()));
      return 1;
    }
    generated.text = std::string(kConfigHeader) + plan.toml;
    generated.base_lines.append_range(ListBaseLines(plan));
    for (const SelfSigned& own : plan.certificates) generated.certificate_folders.push_back(own.folder);
  }
  return layout::WriteAll(STDOUT_FILENO, protocol::Encode(generated)) ? 0 : 1;
}

std::map<int64_t, std::string> ListBaseLines(const Plan& plan) {
  std::map<int64_t, std::string> lines;
  for (const auto& [number, origin] : plan.base_lines)
    lines[number + std::ranges::count(kConfigHeader, '\n')] = origin;
  return lines;
}

}  // namespace keyway::etcd_flags
