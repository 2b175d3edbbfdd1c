// SPDX-License-Identifier: Apache-2.0
#include "host/common/base_config.h"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "absl/status/statusor.h"
#include "host/config/config.h"
#include "keyway/text_file.hpp"

namespace keyway::base_config {
namespace {

namespace fs = std::filesystem;
using NamePair = std::pair<std::string_view, std::string_view>;

constexpr size_t kFileBytesMax = size_t{1} << 20;
constexpr char kMembers[] = "cluster.members";

constexpr NamePair kDefaultPlugins[] = {{"auth", "auth-password"},
                                        {"storage", "storage-lmdb"},
                                        {"log", "log-segmented"},
                                        {"transport", "transport-tcp"}};

// The sections and keys of the options that describe one member or its cluster.
constexpr NamePair kMemberOptions[] = {{"node", "name"},
                                       {"node", "data_dir"},
                                       {"node", "advertise_client_urls"},
                                       {"cluster", "token"},
                                       {"cluster", "state"},
                                       {"cluster", "join_only"},
                                       {"cluster", "standby_peer_urls"},
                                       {"cluster", "restore_from"},
                                       {"cluster", "restore_flags"},
                                       {"cluster", "force_new_cluster"},
                                       {"storage", "dir"},
                                       {"log", "dir"},
                                       {"transport", "listen_urls"},
                                       {"transport", "token_file"},
                                       {"api", "listen"},
                                       {"api", "http_listen"},
                                       {"api", "probe_listen"}};

absl::StatusOr<Document> ParseFile(const std::string& file) {
  std::string text;
  if (const std::string error = ReadDocumentFile(file, kFileBytesMax, &text); !error.empty()) {
    return absl::NotFoundError("cannot read " + file + ": " + error);
  }
  std::vector<ConfigError> errors;
  Document document = ParseDocument(text, &errors);
  if (!errors.empty()) return absl::InvalidArgumentError(FormatError(file, errors[0]));
  return document;
}

// Leaves out the first `skipped_parts` of the value's key.
Option MakeOption(const RawValue& value, size_t skipped_parts) {
  Option option = {"", value.path.back(), value.Literal(), value.elements, value.key_place.line};
  for (size_t i = skipped_parts; i < value.path.size(); ++i) {
    option.key.append(option.key.empty() ? "" : ".").append(KeyToml(value.path[i]));
  }
  if (value.kind == RawValue::Kind::kString) option.texts = {value.text};
  return option;
}

absl::Status ReadSections(const std::string& file, std::vector<Section>* out) {
  const absl::StatusOr<Document> document = ParseFile(file);
  if (!document.ok()) return document.status();
  Section members = {kMembers, false, false, file, {}};
  for (const RawSection& raw : document->sections) {
    if (const auto error = CheckSectionName(raw))
      return absl::InvalidArgumentError(FormatError(file, *error));
    // [auth] is a list of one.
    Section& section = out->emplace_back(
        Section{KeyToml(raw.name), raw.is_element || raw.name == "auth", false, file, {}, raw.place.line});
    for (const RawValue& value : raw.values) {
      if (value.kind == RawValue::Kind::kOther && value.text == "a table") continue;  // It is empty.
      if (value.kind == RawValue::Kind::kOther) {
        return absl::InvalidArgumentError(FormatError(
            file,
            {value.place, value.key + ": expected a string, a number, a boolean or an array of strings"}));
      }
      const bool is_member = raw.name == "cluster" && value.path.size() > 1 && value.path[0] == "members";
      (is_member ? members : section).options.push_back(MakeOption(value, is_member ? 1 : 0));
    }
  }
  if (!members.options.empty()) out->push_back(std::move(members));
  return absl::OkStatus();
}

void RemoveMemberOptions(std::vector<Section>* sections) {
  // The console would open a second way to the API on a port that etcd's flags configure.
  std::erase_if(*sections, [](const Section& section) {
    return section.name == kMembers || (section.name == "http" && section.GetPlugin() == "console");
  });
  bool has_seen_api = false;
  for (Section& section : *sections) {
    section.is_shipped = true;
    // The flags replace only the listeners of the first api-etcd.
    if (section.name == "api" && (section.GetPlugin() != "api-etcd" || std::exchange(has_seen_api, true))) {
      continue;
    }
    std::erase_if(section.options, [&](const Option& option) {
      return std::ranges::count(kMemberOptions, NamePair(section.name, option.key)) != 0;
    });
  }
}

absl::Status LoadShipped(const std::string& root, BaseConfig* out) {
  const std::string lock_file = root + "/share/keyway/dist.lock";
  std::error_code code;
  if (!fs::exists(lock_file, code) && !code) return absl::OkStatus();
  const absl::StatusOr<Document> lock = ParseFile(lock_file);
  if (!lock.ok()) return lock.status();
  std::set<std::string>& plugins = out->distribution_plugins.emplace();
  for (const RawSection& section : lock->sections) {
    const auto id = std::ranges::find(section.values, "id", &RawValue::key);
    if (section.name == "plugin" && id != section.values.end()) plugins.insert(id->text);
  }
  const absl::Status status = ReadSections(root + "/etc/keyway/keyway.toml", &out->sections);
  if (const Section* const node = out->Find("node")) out->shipped_data_dir = node->GetText("data_dir");
  if (const Section* const storage = out->Find("storage")) out->shipped_store_dir = storage->GetText("dir");
  RemoveMemberOptions(&out->sections);
  return status;
}

}  // namespace

const Option* Section::Find(std::string_view key) const {
  const auto found = std::ranges::find(options, key, &Option::key);
  return found == options.end() ? nullptr : &*found;
}

std::string Section::GetText(std::string_view key) const {
  const Option* const option = Find(key);
  return option == nullptr || option->texts.empty() ? "" : option->texts.front();
}

std::string Section::GetPlugin() const {
  std::string plugin = GetText("plugin");
  if (plugin.starts_with('/')) return fs::path(plugin).stem();
  for (const auto& [kind, fallback] : kDefaultPlugins) {
    if (plugin.empty() && kind == name) return std::string(fallback);
  }
  return plugin;
}

const Section* BaseConfig::Find(std::string_view name, std::string_view plugin) const {
  const auto found = std::ranges::find_if(sections, [&](const Section& section) {
    return section.name == name && (plugin.empty() || section.GetPlugin() == plugin);
  });
  return found == sections.end() ? nullptr : &*found;
}

bool BaseConfig::HasPlugin(const std::string& id) const {
  return !distribution_plugins || distribution_plugins->contains(id);
}

std::string BaseConfig::FormatDataSection(const std::string& name, const std::string& directory) const {
  std::string text = "[" + name + "]\n";
  if (!directory.empty()) text += "dir = " + QuoteToml(directory) + "\n";
  const Section* const section = Find(name);
  if (section == nullptr) return text;
  for (const Option& option : section->options) {
    if (option.key != "dir" || directory.empty()) text += option.key + " = " + option.literal + "\n";
  }
  return text;
}

absl::Status Load(const std::string& root, const std::string& file, BaseConfig* out) {
  absl::Status status = LoadShipped(root, out);
  if (!status.ok() || file.empty()) return status;
  // A restore reads the file several times, and a pipe would then seem to have no [encryption].
  if (std::error_code ignored; fs::is_other(file, ignored)) {
    return absl::InvalidArgumentError("cannot read " + file +
                                      ": the base file must be a regular file, not a pipe or a device");
  }
  BaseConfig own;
  status = ReadSections(file, &own.sections);
  for (Section& section : own.sections) {
    const Section* const shipped = section.is_list ? nullptr : out->Find(section.name);
    const Option* const plugin = shipped == nullptr ? nullptr : shipped->Find("plugin");
    if (plugin != nullptr && section.Find("plugin") == nullptr)
      section.options.emplace_back(*plugin).line = section.line;
  }
  std::erase_if(out->sections, [&](const Section& shipped) {
    return own.Find(shipped.name, shipped.is_list ? shipped.GetPlugin() : "") != nullptr;
  });
  out->sections.insert(out->sections.end(), own.sections.begin(), own.sections.end());
  return status;
}

}  // namespace keyway::base_config
