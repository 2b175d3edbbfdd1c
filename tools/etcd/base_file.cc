// SPDX-License-Identifier: Apache-2.0
#include "base_file.h"

#include <algorithm>
#include <filesystem>

#include "draft.h"
#include "layout/engine_files.h"
#include "text/ambiguous_value.h"

namespace keyway::etcd_flags {
namespace {

using base_config::BaseConfig;

struct FlagOption {
  std::string_view flag, section, key;
};

// The options of the base that stand in for a flag.
constexpr FlagOption kAdoptedOptions[] = {{"name", "node", "name"},
                                          {"data-dir", "node", "data_dir"},
                                          {"advertise-client-urls", "node", "advertise_client_urls"},
                                          {"wal-dir", "log", "dir"},
                                          {"initial-cluster-token", "cluster", "token"},
                                          {"initial-cluster-state", "cluster", "state"},
                                          {"listen-peer-urls", "transport", "listen_urls"},
                                          {"listen-client-urls", "api", "listen"},
                                          {"listen-client-http-urls", "api", "http_listen"},
                                          {"listen-metrics-urls", "api", "probe_listen"}};

// The options that a flag decides even if it does not write them, as when its value is the default. The flags of
// Fate::kOption name theirs in the table.
constexpr FlagOption kDecidedOptions[] = {
    {"initial-cluster-state", "cluster", "state"},
    {"quota-backend-bytes", "limits", "quota_bytes"},
    {"auto-compaction-retention", "compaction", "history_kept"},
    {"auto-compaction-retention", "compaction", "revisions_kept"},
    {"max-concurrent-streams", "api", "max_concurrent_streams"},
    {"host-whitelist", "api", "host_names_enforced"},
    {"auth-token", "auth-password", "tokens"},
    {"auth-token-ttl", "auth-password", "token_ttl"},
    {"bcrypt-cost", "auth-password", "bcrypt_cost"},
    {"tls-min-version", "auth-mtls", "min_version"},
    {"tls-max-version", "auth-mtls", "max_version"},
    {"peer-skip-client-san-verification", "transport", "peer_name_check"}};

// keywayd takes all paths of a generated configuration as they are written, because some come from etcd's flags.
std::string FindAmbiguousBasePath(const BaseConfig& base) {
  for (const base_config::Section& section : base.sections) {
    for (const base_config::Option& option : section.options) {
      for (const std::string& text : option.texts) {
        if (const auto reason = FindAmbiguousPath(text, IsPathName(option.name)))
          return section.name + "." + option.key + " in " + section.file + ": " + *reason;
      }
    }
  }
  return "";
}

std::string AdoptValue(std::string_view flag, const std::string& value, const std::string& source,
                       Settings* settings) {
  return settings->IsGiven(flag) ? "" : SetFlag(*FindFlag(flag), value, source, settings);
}

std::string AdoptOptions(const BaseConfig& base, Settings* settings) {
  for (const auto& [flag, name, key] : kAdoptedOptions) {
    const base_config::Section* const section = base.Find(name, name == "api" ? "api-etcd" : "");
    const base_config::Option* const option = section == nullptr ? nullptr : section->Find(key);
    if (option == nullptr) continue;
    const std::string source = option->key + " in " + section->file;
    if (option->texts.empty() && option->literal != "[]") return source + ": expected text in quotes";
    std::string error = AdoptValue(flag, Join(option->texts, ','), source, settings);
    if (!error.empty()) return error;
  }
  return "";
}

// As in any keyway.toml, a member without listen_urls listens on its own URLs in the list.
std::string AdoptMembers(const BaseConfig& base, Settings* settings) {
  const base_config::Section* const section = base.Find("cluster.members");
  if (section == nullptr || settings->IsGiven("initial-cluster") || settings->IsGiven("discovery-srv") ||
      settings->IsGiven("discovery-endpoints")) {
    return "";
  }
  const std::string source = "[cluster.members] in " + section->file;
  std::vector<Member> members;
  for (const base_config::Option& member : section->options) {
    if (member.texts.empty() || member.key != KeyToml(member.name)) {
      return source + ": " + member.key + ": expected NAME = \"http://HOST:PORT\" or an array of such URLs";
    }
    members.push_back({member.name, member.texts});
    if (member.name != settings->Value("name")) continue;
    std::string error = AdoptValue("listen-peer-urls", Join(member.texts, ','), source, settings);
    if (!error.empty()) return error;
  }
  return AdoptValue("initial-cluster", FormatMembers(members), source, settings);
}

// A member that has an LMDB store keeps that engine until its own base file names another one.
void KeepLmdbStore(Settings* settings, BaseConfig* base) {
  const base_config::Section* const storage = base->Find("storage");
  if (storage == nullptr || !storage->is_shipped || storage->GetPlugin() == "storage-lmdb") return;
  const std::filesystem::path store = StoreDirOf(*settings, *base);
  std::error_code ignored;
  const bool has_lmdb = std::filesystem::exists(store / layout::kLmdbData, ignored) ||
                        std::filesystem::exists(store / KW_ENCRYPTED_DATA_DIR / layout::kLmdbData, ignored);
  if (!has_lmdb || !base->HasPlugin("storage-lmdb")) return;
  settings->warnings.push_back("[storage] in " + storage->file + ": ignored, because " + store.string() +
                               " holds a store of storage-lmdb");
  std::erase_if(base->sections,
                [](const base_config::Section& section) { return section.name == "storage"; });
}

// A base that lists its authenticators has chosen whether passwords are among them.
void LeaveOutPasswords(Draft* draft, const BaseConfig& base) {
  if (draft->toml.FindBase("auth-password") != nullptr) return;
  if (base.Find("auth") == nullptr && base.HasPlugin("auth-password")) return;
  draft->toml.Remove("auth-password");
  const auto own = std::ranges::find_if(base.sections, [](const base_config::Section& section) {
    return section.name == "auth" && !section.is_shipped;
  });
  if (own != base.sections.end() && base.HasPlugin("auth-password")) {
    draft->settings.warnings.push_back(
        "password logins are off, because " + own->file +
        " has [[auth]] sections but none for auth-password. Add one if users log in with passwords");
  }
  for (const std::string_view flag : {"auth-token", "auth-token-ttl", "bcrypt-cost"}) {
    if (!draft->settings.IsGiven(flag)) continue;
    draft->Warn(flag, "no effect: the base configuration has no [[auth]] section for auth-password");
  }
}

// The launcher rewrites an adopted option in its own form, so only the flag's value shows whether the option applies.
bool IsOverridden(const Draft& draft, std::string_view name, const base_config::Option& option) {
  for (const auto& [flag, section, key] : kAdoptedOptions) {
    if (section == name && key == option.key) return draft.settings.Value(flag) != Join(option.texts, ',');
  }
  if (name == "cluster.members") return !draft.Source("initial-cluster").starts_with("[cluster.members]");
  const bool is_nested = option.key != KeyToml(option.name);  // No flag sets such an option.
  return !is_nested && draft.toml.Get(name, option.name) != option.literal;
}

// A shipped configuration only provides defaults, so only its security options are worth a warning.
void WarnOfOverriddenOptions(Draft* draft, const BaseConfig& base) {
  for (const base_config::Section& section : base.sections) {
    const std::string_view name = draft->toml.NameOf(section);
    if (name.empty() || (section.is_shipped && section.name != "auth")) continue;
    for (const base_config::Option& option : section.options) {
      if (!IsOverridden(*draft, name, option)) continue;
      draft->settings.warnings.push_back(option.key + " of " + std::string(name) + " in " + section.file +
                                         ":" + std::to_string(option.line) +
                                         ": ignored: a flag takes precedence");
    }
  }
}

}  // namespace

Failure LoadBase(const std::string& root, Settings* settings, BaseConfig* base) {
  const std::string file = settings->Value("base-config");
  std::string error(base_config::Load(root, file, base).message());
  if (error.empty()) error = FindAmbiguousBasePath(*base);
  if (error.empty()) error = AdoptOptions(*base, settings);
  if (error.empty()) error = AdoptMembers(*base, settings);
  if (!error.empty()) return {1, error};
  std::error_code ignored;
  if (std::filesystem::equivalent(file, DataDirOf(*settings) + "/keyway.toml", ignored)) {
    return {1, "the base file " + file +
                   " would be overwritten by the generated configuration. Move it out of " +
                   DataDirOf(*settings)};
  }
  KeepLmdbStore(settings, base);
  return {};
}

std::string StoreDirOf(const Settings& settings, const BaseConfig& base) {
  const base_config::Section* const storage = base.Find("storage");
  const std::string dir = storage == nullptr ? "" : storage->GetText("dir");
  return dir.empty() ? MemberDirOf(settings) + "/storage" : dir;
}

void UnsetOverriddenOptions(Draft* draft) {
  for (const auto& [name, given] : draft->settings.given) {
    const Flag& flag = *FindFlag(name);
    const size_t dot = flag.text.rfind('.');
    if (flag.fate == Fate::kOption) draft->toml.Unset(flag.text.substr(0, dot), flag.text.substr(dot + 1));
  }
  for (const auto& [flag, section, key] : kDecidedOptions) {
    if (draft->settings.IsGiven(flag)) draft->toml.Unset(section, key);
  }
  if (const base_config::Section* const members = draft->toml.FindBase("cluster.members")) {
    for (const base_config::Option& member : members->options)
      draft->toml.Unset("cluster.members", member.name);
  }
}

void FitToBase(Draft* draft, const BaseConfig& base) {
  LeaveOutPasswords(draft, base);
  WarnOfOverriddenOptions(draft, base);
  for (const auto& [section, plugin] :
       {std::pair("metrics", "metrics-prometheus"), std::pair("transport", "transport-tcp")}) {
    if (draft->toml.FindBase(section) == nullptr && !base.HasPlugin(plugin)) draft->toml.Remove(section);
  }
}

}  // namespace keyway::etcd_flags
