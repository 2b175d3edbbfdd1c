// SPDX-License-Identifier: Apache-2.0
#include "host/common/member_summary.h"

#include <filesystem>
#include <system_error>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "host/common/config_file.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
#include "host/config/stacks.h"

namespace keyway {
namespace {

std::string FindDataDirectory(const Config& config, const PluginSection& section, PluginLoader* loader,
                              std::vector<ConfigError>* errors) {
  const absl::StatusOr<const kw_descriptor*> plugin = loader->Load(section.plugin);
  // The plugin may be linked into keywayd, or be trusted only by the data's owner. keywayd reports a real fault itself.
  if (!plugin.ok()) return StackDirectory(config, section);
  const Options options =
      CheckPluginOptions(config, section, {(*plugin)->fields, (*plugin)->field_count}, errors);
  return options.Find("dir") == nullptr ? "" : options.Text("dir");
}

}  // namespace

absl::StatusOr<MemberSummary> ReadMemberSummary(const std::string& path, const std::string& data_dir) {
  const absl::StatusOr<PluginLoader*> loader = GetToolLoader();
  if (!loader.ok()) return loader.status();
  std::vector<ConfigError> errors;
  std::string text;
  const Config config = ReadConfigFile(path, data_dir, **loader, &errors, &text);
  // The state in a generated file is that of the last start. The flags decide the next one.
  const bool is_state_new = !config.join_existing && !config.policy.start.is_auto && !IsGeneratedConfig(text);
  MemberSummary summary = {.data_dir = config.data_dir,
                           .member_count = config.members.size(),
                           .is_state_new = is_state_new,
                           .restore_from = config.policy.start.restore_from,
                           .restore_flags = config.policy.start.restore_flags,
                           .quota_bytes = config.quota_bytes,
                           .request_bytes_max = config.request_bytes_max,
                           .txn_ops_max = config.txn_ops_max};
  for (const MemberConfig& member : config.members) {
    for (const std::string& url : member.urls) summary.peers.push_back(absl::StrCat(member.name, "=", url));
  }
  for (const PluginSection& section : config.plugins) {
    if (section.plugin == "auth-password") summary.has_password_plugin = true;
    if (section.kind == "backup") {
      for (const RawValue& value : section.raw.values) summary.backup_options[value.key] = value.text;
    }
    if (section.kind != "storage" && section.kind != "log") continue;
    if (section.plugin.starts_with('/')) summary.needed_files.push_back(section.plugin);
    for (const PluginSection& wrapper : section.wrappers) {
      if (wrapper.plugin.starts_with('/')) summary.needed_files.push_back(wrapper.plugin);
    }
    if (section.kind == "storage") {
      summary.store_dir = FindDataDirectory(config, section, *loader, &errors);
      summary.store_plugin = section.plugin;
    }
    if (section.kind == "log") summary.log_dir = FindDataDirectory(config, section, *loader, &errors);
  }
  if (!errors.empty()) {
    std::string message = path + " has errors:\n" + FormatErrors(path, errors);
    absl::StripTrailingAsciiWhitespace(&message);
    return absl::InvalidArgumentError(message);
  }
  if (config.encryption) {
    summary.encrypts_data = !config.encryption->decrypts;
    summary.key_file = config.encryption->key_file;
    std::error_code ignored;  // A pipe is left out, because trying to open it could block or consume it.
    if (std::filesystem::is_regular_file(summary.key_file, ignored))
      summary.needed_files.push_back(summary.key_file);
    summary.key_command = config.encryption->key_command;
    summary.key_command_timeout_ms = config.encryption->key_command_timeout_ms;
  }
  return summary;
}

}  // namespace keyway
