// SPDX-License-Identifier: Apache-2.0
#include "host/start/config_checks.h"

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <future>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "host/config/deployment.h"
#include "host/data/master_keys.h"
#include "host/data/pending_moves.h"
#include "host/start/start_policy.h"
#include "keyway/owner.hpp"
#include "keyway/url.hpp"
#include "layout/directory_access.h"
#include "text/ambiguous_value.h"

namespace keyway {
namespace {

// A backup directory is often a network mount, and one that hangs must not block a reload. So it passes after a while.
int FindWriteErrorUnlessHung(const std::string& directory) {
  constexpr std::chrono::seconds kWaitMax{3};
  std::packaged_task<int()> probe([directory] { return layout::FindDirectoryWriteError(directory); });
  std::future<int> result = probe.get_future();
  std::thread thread(std::move(probe));
  if (result.wait_for(kWaitMax) == std::future_status::timeout) {
    thread.detach();
    return 0;
  }
  thread.join();
  return result.get();
}

// Adds a fault if the file sets the option `key` to a directory in which this process could not create files.
void CheckWritableDirectory(const PluginSection& section, const Options& options, const char* key,
                            int (*find_error)(const std::string&), std::vector<ConfigError>* faults) {
  const Option* const option = options.Find(key);
  if (option == nullptr || option->places.empty()) return;
  const int failure = find_error(options.Text(key));
  if (failure != EACCES && failure != EROFS) return;
  faults->push_back({option->places.front(),
                     absl::StrCat(section.label, ".", key, ": user ", ::geteuid(), " cannot create files in ",
                                  options.Text(key), ": ", std::generic_category().message(failure),
                                  ". Create that directory, and make the service's user its owner")});
}

// Unlike an audit log, a backup that cannot be written does not stop a start.
void CheckBackupDirectories(const Config& config, const PluginSet& plugins,
                            std::vector<ConfigError>* warnings) {
  const std::vector<Options> options = plugins.PluginOptions();
  for (size_t i = 0; i < options.size(); ++i) {
    if (config.plugins[i].kind != "backup") continue;
    for (const char* key : {"to", "dir"}) {
      if (options[i].Text(key).contains("://")) continue;
      CheckWritableDirectory(config.plugins[i], options[i], key, FindWriteErrorUnlessHung, warnings);
    }
  }
}

}  // namespace

void CheckRestoreDirectories(const Config& config, const PluginSet& plugins,
                             std::vector<ConfigError>* errors) {
  if (config.policy.start.restore_from.empty()) return;
  if (MemberPaths::Of(config, plugins.PluginOptions()).HasDefaultDirectories()) return;
  errors->push_back(
      {{},
       "cluster.restore_from: the store and the log must be in their default directories inside "
       "[node] data_dir. Remove the `dir` options, or run `keywayctl snapshot restore` instead"});
}

void CheckAmbiguousQuantities(const Config& config, const PluginSet& plugins,
                              std::vector<ConfigError>* errors) {
  const auto review = [&](const std::string& label, const Options& options,
                          std::span<const kw_config_field> fields) {
    for (const kw_config_field& field : fields) {
      const Option* const option = options.Find(field.key);
      if (option == nullptr || option->places.empty() || option->is_list) continue;
      if (const auto reason = FindAmbiguousQuantity(field.type, option->literal, option->values.front()))
        errors->push_back({option->places.front(), label + "." + option->key + ": " + *reason});
    }
  };
  for (const Config::KernelSection& section : config.kernel_sections) {
    review(section.label, section.options, KernelFields(section.label));
  }
  const std::vector<Options> options = plugins.PluginOptions();
  for (size_t i = 0; i < config.plugins.size(); ++i) {
    const kw_descriptor& descriptor = plugins.DescriptorOf(i);
    review(config.plugins[i].label, options[i], {descriptor.fields, descriptor.field_count});
  }
}

void CheckObserverDirectories(const Config& config, const PluginSet& plugins,
                              std::vector<ConfigError>* faults) {
  const std::vector<Options> options = plugins.PluginOptions();
  for (size_t i = 0; i < options.size(); ++i) {
    if (config.plugins[i].kind != "observer" || options[i].Text("output") == "syslog") continue;
    CheckWritableDirectory(config.plugins[i], options[i], "dir", layout::FindDirectoryWriteError, faults);
  }
}

void StandInForService(const Config& config) {
  // keyway-etcd generates the file in the data directory, and starts the node as the user who checks it.
  if (config.data_dir.empty() || config.file == config.data_dir + "/keyway.toml") return;
  if (OwnerCanRead(config.data_dir, config.file)) (void)BecomeOwnerOf(config.data_dir);
}

void ReviewDeployment(const Config& config, const PluginSet& plugins, std::vector<ConfigError>* errors) {
  std::vector<ConfigError> warnings = plugins.warnings();
  CheckDeployment(config, plugins.ListenClientUrls(), errors, &warnings);
  CheckMasterKeyFile(config, errors);
  if (std::string fault = FindEncryptionLeak(config); !fault.empty())
    errors->push_back({{}, std::move(fault)});
  CheckStartFiles(config, errors, &warnings);
  // These are only warnings, because the service may run as another user than this check.
  CheckObserverDirectories(config, plugins, &warnings);
  CheckBackupDirectories(config, plugins, &warnings);
  PrintWarnings(config, std::move(warnings));
}

void PrintWarnings(const Config& config, std::vector<ConfigError> warnings) {
  for (ConfigError& warning : warnings) warning.message.insert(0, "warning: ");
  std::fputs(FormatErrors(config.file, std::move(warnings)).c_str(), stderr);
}

absl::Status CheckListenUrls(const std::vector<std::string>& urls) {
  for (const std::string& text : urls) {
    Url url;
    Address address;
    std::string ignored;
    if (!ParseUrl(text, &url, &ignored) || url.is_unix || !NumericAddress(url, &address)) continue;
    const int probe = socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0) continue;
    const int on = 1;
    setsockopt(probe, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    const int failure =
        bind(probe, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0 ? 0 : errno;
    close(probe);
    if (failure != 0) return absl::ErrnoToStatus(failure, "cannot listen on " + text);
  }
  return absl::OkStatus();
}

std::vector<ConfigError> CheckMemberUrls(const Config& config, const Role<kw_transport>& transport) {
  std::vector<ConfigError> errors;
  if (transport.plugin == nullptr) return errors;
  for (const MemberConfig& member : config.members) {
    for (const std::string& url : member.urls) {
      if (url.ends_with(":0")) continue;  // Port 0 is valid for a member that no peer dials.
      kw_error error{};
      error.size = sizeof error;
      if (transport.table.check_url(transport.plugin, url.c_str(), &error) == KW_OK) continue;
      errors.push_back({member.place, "cluster.members." + member.name + ": " + error.text});
    }
  }
  return errors;
}

}  // namespace keyway
