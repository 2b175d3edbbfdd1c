// SPDX-License-Identifier: Apache-2.0
#include "host/restart/restart_faults.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <span>
#include <system_error>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "host/common/installation.h"
#include "host/config/deployment.h"
#include "host/data/directory_files.h"
#include "host/data/master_keys.h"
#include "host/start/config_checks.h"
#include "host/start/path_options.h"
#include "host/start/start_policy.h"
#include "host/system/exit_codes.h"
#include "kernel/base/bytes.h"
#include "kernel/base/sha256.h"
#include "layout/disk_files.h"
#include "process/scratch_file.h"

namespace keyway {
namespace {

std::string DigestKey(kw_slice key) { return Sha256("restart check " + std::string(ToView(key))).Hex(); }

bool IsProgramMissing(const std::string& name) {
  const auto is_missing = [](const std::string& path) {
    return ::access(path.c_str(), F_OK) != 0 && errno == ENOENT;
  };
  if (name.find('/') != std::string::npos) return is_missing(name);
  const char* const search_path = std::getenv("PATH");
  const std::vector<std::string> directories =
      absl::StrSplit(search_path == nullptr ? "/bin:/usr/bin" : search_path, ':');
  return std::ranges::all_of(directories, [&](const std::string& directory) {
    return is_missing(std::filesystem::path(directory) / name);
  });
}

bool HasDeniedInput(const Config& config, const PluginSet& plugins) {
  std::vector<std::string> paths = ListNamedPaths(config, plugins);
  if (config.encryption) std::erase(paths, config.encryption->key_file);  // No plugin reads it.
  for (const std::filesystem::path& library : layout::ListEntries(FindPluginDirectory()))
    paths.push_back(library);
  return std::ranges::any_of(paths, IsAccessDenied);
}

// Only the directories in use have all of the member's writes, so a copy is a fault too.
std::string FindDirectoryFault(const Config& config, const PluginSet& plugins,
                               const RestartCheckRequest& request) {
  std::string changes;
  for (const PluginDirectory& directory : ListPluginDirectories(config, plugins.PluginOptions())) {
    const std::string& in_use = directory.kind == "storage" ? request.store_dir : request.log_dir;
    std::error_code code;
    const std::filesystem::path next = std::filesystem::absolute(directory.path, code);
    if (in_use.empty() || next == in_use || std::filesystem::equivalent(next, in_use, code)) continue;
    if (request.has_left_root && IsAccessDenied(next)) continue;
    absl::StrAppend(&changes, changes.empty() ? "" : ", and ", "[", directory.kind, "] would use ",
                    next.string(), ", but its data is in ", in_use);
  }
  if (changes.empty()) return "";
  return changes + ". Check [node] data_dir and the options `dir`. To move the data, stop the member first";
}

// A plugin's own check cannot see another plugin's files inside an encrypted directory.
void CheckDataPlugins(const Config& config, const PluginSet& plugins, const RestartCheckRequest& request,
                      std::vector<ConfigError>* errors) {
  for (const PluginSection& section : config.plugins) {
    if (section.kind != "storage" && section.kind != "log") continue;
    const bool is_store = section.kind == "storage";
    const std::string& writer = is_store ? request.store_plugin : request.log_plugin;
    const std::string next = FindPluginId(config, plugins, section.kind);
    if ((is_store ? request.store_dir : request.log_dir).empty() || writer.empty() || next == writer)
      continue;
    errors->push_back(
        {section.place, absl::StrCat("[", section.kind, "] would use ", next, ", but ", writer,
                                     " has written its data. Name ", writer, " again",
                                     is_store ? ", or stop the member and convert the store with "
                                                "`keywayctl store rewrite`"
                                              : "")});
  }
}

// The running member occupies its own ports, so a new URL with one of those is tested only for its address.
void CheckNewListeners(const Config& config, const PluginSet& plugins, const RestartCheckRequest& request,
                       std::vector<ConfigError>* errors) {
  for (const std::string& url : ListListenUrls(config, plugins)) {
    const size_t colon = url.rfind(':');
    if (colon == std::string::npos || std::ranges::count(request.listen_urls, url) != 0) continue;
    const std::string port = url.substr(colon, url.find('/', colon) - colon);
    const bool is_own_port = std::ranges::any_of(request.listen_urls, [&](const std::string& own) {
      return own.ends_with(port) || own.ends_with(port + "/");
    });
    const std::string tested = is_own_port ? url.substr(0, colon) + ":0" : url;
    const absl::Status status = CheckListenUrls({tested});
    if (status.ok() || (request.has_left_root && absl::IsPermissionDenied(status))) continue;
    errors->push_back({{}, absl::StrReplaceAll(status.message(), {{tested, url}})});
  }
}

}  // namespace

std::string FindPluginId(const Config& config, const PluginSet& plugins, const std::string& kind) {
  const auto section = std::ranges::find(config.plugins, kind, &PluginSection::kind);
  if (section == config.plugins.end()) return "";
  return plugins.DescriptorOf(static_cast<size_t>(section - config.plugins.begin())).id;
}

std::vector<std::string> ListListenUrls(const Config& config, const PluginSet& plugins) {
  std::vector<std::string> urls = config.listen_peer_urls;
  for (const Options& section : plugins.PluginOptions()) {
    for (const Option& option : section.list) {
      if (option.key == "listen" || option.key.ends_with("_listen"))
        urls.insert(urls.end(), option.values.begin(), option.values.end());
    }
  }
  return urls;
}

std::string DigestCurrentKey(const kw_keys& keys) {
  return keys.key_count == 0 || (keys.flags & KW_KEYS_DECRYPT) != 0 ? "" : DigestKey(keys.keys[0]);
}

bool IsAccessDenied(const std::string& path) {
  return ::faccessat(AT_FDCWD, path.c_str(), R_OK, AT_EACCESS) != 0 && errno == EACCES;
}

std::string FindMasterKeyFault(const Config& config, const RestartCheckRequest& request) {
  if (!config.encryption) return "";
  if (const std::vector<std::string>& command = config.encryption->key_command; !command.empty()) {
    return IsProgramMissing(command[0]) ? "the master key command " + command[0] + " does not exist" : "";
  }
  const std::string& path = config.encryption->key_file;
  std::error_code ignored;
  if (request.has_key_from_pipe || process::IsDescriptorPath(path) ||
      std::filesystem::is_other(path, ignored))
    return "";
  if (request.has_left_root && IsAccessDenied(path)) return "";
  KeySource source;
  source.set_allows_core_dumps(config.encryption->allows_core_dumps);
  std::string error = source.ReadFile(path);
  if (!error.empty() && IsAccessDenied(path))
    error += ". Correct the owner and the mode of the file and its directory";
  if (!error.empty() || request.key_digest.empty()) return error;
  const std::span<const kw_slice> keys(source.table()->keys, source.table()->key_count);
  if (std::ranges::count(keys, request.key_digest, DigestKey) != 0) return "";
  return "the master key file " + path + " no longer contains the key of this member's data";
}

bool IsKeyFaultLoss(const Config& config, const RestartCheckRequest& request) {
  return !request.key_digest.empty() && !(config.encryption && IsAccessDenied(config.encryption->key_file));
}

int FinishRestartCheck(const RestartCheckRequest& request, const Config& config, const PluginSet& plugins,
                       std::vector<ConfigError> errors, size_t file_error_count) {
  const std::string key_fault = file_error_count == 0 ? FindMasterKeyFault(config, request) : "";
  if (!key_fault.empty()) {
    std::fprintf(stderr, "%s\n", key_fault.c_str());
    return IsKeyFaultLoss(config, request) ? kRestartCheckKeyLostCode : kExitUsage;
  }
  std::vector<ConfigError> certain;  // Root would get these errors too.
  if (errors.empty()) {
    if (std::string fault = FindDirectoryFault(config, plugins, request); !fault.empty())
      certain.push_back({{}, std::move(fault)});
    if (certain.empty()) CheckDataPlugins(config, plugins, request, &certain);
    CheckNewListeners(config, plugins, request, &certain);
    if (!request.has_left_root) CheckObserverDirectories(config, plugins, &certain);
    std::vector<ConfigError> warnings;
    CheckDeployment(config, plugins.ListenClientUrls(), &errors, &warnings);
    CheckStartFiles(config, &errors, &warnings);
    if (std::string fault = FindEncryptionLeak(config); !fault.empty())
      errors.push_back({{}, std::move(fault)});
  }
  // A plugin does not say why it rejects a file, so any of its errors may be one that root would not get.
  if (request.has_left_root && HasDeniedInput(config, plugins)) errors.resize(file_error_count);
  errors.insert(errors.end(), certain.begin(), certain.end());
  std::fputs(FormatErrors(config.file, errors).c_str(), stderr);
  return errors.empty() ? kExitOk : kExitUsage;
}

}  // namespace keyway
