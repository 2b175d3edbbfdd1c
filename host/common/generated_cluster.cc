// SPDX-License-Identifier: Apache-2.0
//
// tools/etcd/data_dir.h describes the files that are read here.
#include "host/common/generated_cluster.h"

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "host/common/etcd_layout.h"
#include "host/common/generated_config.h"
#include "host/config/config.h"
#include "keyway/files.hpp"

namespace keyway {
namespace {

constexpr size_t kLauncherFileBytesMax = 1U << 20;
constexpr char kLastStartFile[] = "initial-cluster.yaml";

using UrlsByName = std::map<std::string, std::vector<std::string>>;

// Returns --initial-cluster as the last start has used it, or no members. The file's first line has it as a TOML string.
UrlsByName ReadLastMembers(const std::filesystem::path& path) {
  constexpr std::string_view kKey = "initial-cluster: ";
  std::string text;
  if (!ReadNamedFile(path, kLauncherFileBytesMax, &text).empty() || !text.starts_with(kKey)) return {};
  const std::string literal = text.substr(0, text.find('\n')).substr(kKey.size());
  std::vector<ConfigError> errors;
  const Document document = ParseDocument("[last]\nmembers = " + literal, &errors);
  if (document.sections.empty() || document.sections.back().values.empty()) return {};
  const std::vector<std::string> entries = absl::StrSplit(document.sections.back().values.front().text, ',');
  UrlsByName members;
  for (const std::string& entry : entries) {
    const size_t equals = entry.find('=');
    if (equals != std::string::npos) members[entry.substr(0, equals)].push_back(entry.substr(equals + 1));
  }
  return members;
}

void RemoveAliases(const std::filesystem::path& last_start, bool may_have_aliases, Config* config,
                   std::vector<ConfigError>* errors) {
  UrlsByName last_members = ReadLastMembers(last_start);
  for (MemberConfig& member : config->members) {
    const std::vector<std::string>& own = last_members[member.name];
    if (!own.empty() && std::ranges::mismatch(own, member.urls).in1 == own.end()) {
      member.urls = own;
    } else if (may_have_aliases && member.urls.size() > 1) {
      errors->push_back(
          {member.place,
           absl::StrCat(
               "cluster.members.", member.name,
               ": these URLs may include DNS aliases, which would give this member another cluster ID, and ",
               last_start.string(),
               " does not list its real URLs. Restore with --name, --data-dir, --initial-cluster and "
               "--initial-cluster-token instead of --config")});
      return;
    }
  }
}

}  // namespace

void CorrectGeneratedCluster(std::string_view text, Config* config, std::vector<ConfigError>* errors) {
  if (!IsGeneratedConfig(text)) return;
  std::error_code ignored;
  // The launcher's files lie beside the configuration, unless that is a copy.
  std::filesystem::path directory =
      FindMemberDirectory(std::filesystem::absolute(config->file, ignored).parent_path());
  if (!std::filesystem::exists(directory / kLastStartFile, ignored)) directory = config->member_dir();
  const bool may_have_aliases = config->join_existing && text.find(kNoAliasesLine) == std::string_view::npos;
  RemoveAliases(directory / kLastStartFile, may_have_aliases, config, errors);
  const std::string token_file = directory / "cluster-token";
  const char* const given_token = std::getenv("KEYWAY_CLUSTER_TOKEN");
  if ((given_token != nullptr && *given_token != '\0') || !std::filesystem::exists(token_file, ignored))
    return;
  const std::string error = ReadNamedFile(token_file, kLauncherFileBytesMax, &config->cluster_token);
  if (!error.empty())
    errors->push_back({{}, absl::StrCat("cluster.token: cannot read ", token_file, ": ", error)});
}

}  // namespace keyway
