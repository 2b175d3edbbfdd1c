// SPDX-License-Identifier: Apache-2.0
#include "host/live/option_table.h"

#include <algorithm>
#include <map>
#include <utility>

#include "host/auth/identity_mapping.h"
#include "keyway/live.h"

namespace keyway {
namespace {

constexpr char kMaskedValue[] = "***";
constexpr char kAuthOrderName[] = "auth.order";

const kw_config_field* FindField(std::span<const kw_config_field> fields, std::string_view key) {
  const auto found =
      std::ranges::find_if(fields, [&](const kw_config_field& field) { return field.key == key; });
  return found == fields.end() ? nullptr : &*found;
}

NamedOption& AddOption(const std::string& section, const Option& option,
                       std::span<const kw_config_field> fields, OptionTable* table) {
  NamedOption& entry = table->emplace_back();
  entry.section = section;
  entry.option = option;
  entry.field = FindField(fields, option.key);
  entry.source = option.line == 0 ? OptionSource::kDefault : OptionSource::kFile;
  return entry;
}

// Adds a part of the file that no schema describes, so that a change of it is noticed.
void AddPlainEntry(const std::string& section, const std::string& key, std::vector<std::string> values,
                   OptionSource source, OptionTable* table) {
  Option option;
  option.key = key;
  option.is_list = values.size() != 1;
  option.values = std::move(values);
  AddOption(section, option, {}, table).source = source;
}

// An authenticator is identified by its issuer and its other required strings, unless they are live or secret. Paths
// and optional values may differ between members and over time. Cluster settings store the result, so keep its form.
std::string DescribeAuthority(const kw_descriptor& descriptor, const Options& options) {
  std::map<std::string, std::string> values;
  for (const Option& option : options.list) {
    const kw_config_field* const field = FindField({descriptor.fields, descriptor.field_count}, option.key);
    if (field == nullptr || std::string_view(field->type) != "string" || option.is_secret) continue;
    if (kw_find_live_option(&descriptor, field->key) != nullptr) continue;
    const bool is_required =
        field->fallback == nullptr && option.line != 0;  // The kernel supplies some others.
    // The prefix tells the sections of one login plugin apart.
    const bool is_login_prefix =
        option.key == "name_prefix" && IdentityMapping::IsLiveOption(descriptor, "login_timeout");
    if (is_required || is_login_prefix || option.key == "issuer") values[option.key] = option.values.front();
  }
  std::string authority = descriptor.id;
  for (const auto& [key, value] : values)
    authority.append(" ").append(key).append("=").append(QuoteToml(value));
  return authority;
}

void AddPluginOptions(const std::string& name, const PluginSection& section, const kw_descriptor& descriptor,
                      const Options& options, size_t index, OptionTable* table) {
  AddPlainEntry(name, "plugin", {section.plugin}, OptionSource::kFile, table);
  const std::string authority = section.kind == "auth" ? DescribeAuthority(descriptor, options) : "";
  table->back().authority = authority;
  for (const Option& option : options.list) {
    NamedOption& entry = AddOption(name, option, {descriptor.fields, descriptor.field_count}, table);
    // Wrappers create the instances below them, so the host cannot reach those.
    if (!section.wrappers.empty()) continue;
    entry.plugin = index;
    entry.authority = authority;
    entry.is_safeguard = section.kind == "backup" || section.kind == "observer";
    entry.follows_request_limit =
        section.kind == "api" && option.key == "max_request_bytes" && option.line == 0;
    const kw_live_option* const live = kw_find_live_option(&descriptor, option.key.c_str());
    if (live == nullptr && section.kind == "auth" && IdentityMapping::IsLiveOption(descriptor, option.key)) {
      entry.liveness = Liveness::kCluster;
    }
    if (live == nullptr) continue;
    const bool is_shared = (live->flags & KW_LIVE_CLUSTER) != 0 && !option.is_secret;
    entry.liveness = is_shared ? Liveness::kCluster : Liveness::kReload;
  }
}

bool HasSameValue(const NamedOption& entry, const NamedOption* other) {
  return other != nullptr && entry.option.values == other->option.values;
}

// Returns whether the section of this name configures the same plugin instance in both tables. The sections of one
// plugin are numbered by position, so only their other options show that none was moved or removed. Otherwise one
// issuer could get the identity rules of another.
bool IsSameInstance(const std::string& section, const OptionTable& running, const OptionTable& file) {
  const NamedOption* const plugin = FindOption(running, section + ".plugin");
  if (plugin == nullptr) return true;  // The section is the kernel's.
  const NamedOption* const next = FindOption(file, plugin->Name());
  if (!HasSameValue(*plugin, next) || plugin->authority != next->authority) return false;
  const auto is_of_plugin = [&](const NamedOption& entry) {
    return entry.option.key == "plugin" && HasSameValue(entry, plugin);
  };
  if (std::ranges::count_if(running, is_of_plugin) == 1 && std::ranges::count_if(file, is_of_plugin) == 1) {
    return true;
  }
  return std::ranges::all_of(running, [&](const NamedOption& entry) {
    if (entry.section != section || entry.liveness != Liveness::kRestart) return true;
    const NamedOption* const other = FindOption(file, entry.Name());
    return HasSameValue(entry, other) ||
           (other != nullptr && entry.source == OptionSource::kDefault && other->source == entry.source);
  });
}

}  // namespace

const char* SourceName(OptionSource source) {
  constexpr const char* kNames[] = {"default", "file", "flag", "cluster"};
  return kNames[static_cast<size_t>(source)];
}

std::string NamedOption::Value() const {
  if (option.is_secret) return kMaskedValue;
  if (option.is_list) {
    RawValue list;
    list.kind = RawValue::Kind::kStrings;
    list.elements = option.values;
    return list.Literal();
  }
  const std::optional<OptionType> type = field == nullptr ? std::nullopt : ParseOptionType(field->type);
  return type ? type->Show(option.values.front()) : option.values.front();
}

std::string NamedOption::LoggedValue() const {
  const bool is_text = field != nullptr && std::string_view(field->type).starts_with("string");
  const bool is_of_wrapper = field == nullptr && option.key.starts_with("wrapper.");
  return (is_text || is_of_wrapper) && liveness != Liveness::kCluster ? kMaskedValue : Value();
}

OptionTable ListOptions(const Config& config, std::span<const Options> options,
                        std::span<const kw_descriptor* const> descriptors) {
  OptionTable table;
  for (const Config::KernelSection& section : config.kernel_sections) {
    for (const Option& option : section.options.list) {
      NamedOption& entry = AddOption(section.label, option, KernelFields(section.label), &table);
      if (std::ranges::count(kLiveOptions, entry.Name()) != 0) entry.liveness = Liveness::kCluster;
    }
  }
  for (const MemberConfig& member : config.members) {
    AddPlainEntry("cluster", "members." + member.name, member.urls, OptionSource::kFile, &table);
  }
  std::map<std::string, int> counts;
  std::vector<std::string> authenticators;
  for (size_t i = 0; i < config.plugins.size(); ++i) {
    const PluginSection& section = config.plugins[i];
    const bool is_single = section.kind == "storage" || section.kind == "log" ||
                           section.kind == "transport" || section.kind == "backup";
    std::string name = is_single ? section.kind : descriptors[i]->id;
    if (const int number = ++counts[name]; number > 1) name.append("-").append(std::to_string(number));
    AddPluginOptions(name, section, *descriptors[i], options[i], i, &table);
    if (section.kind == "auth") authenticators.push_back(name);
    if (section.kind == "transport" && options[i].Find("listen_urls") == nullptr) {
      const bool is_set = std::ranges::count(section.raw.values, "listen_urls", &RawValue::key) != 0;
      AddPlainEntry(name, "listen_urls", config.listen_peer_urls,
                    is_set ? OptionSource::kFile : OptionSource::kDefault, &table);
    }
  }
  AddPlainEntry("auth", "order", std::move(authenticators), OptionSource::kFile, &table);
  return table;
}

const NamedOption* FindOption(const OptionTable& table, std::string_view name) {
  const auto found = std::ranges::find_if(table, [&](const NamedOption& entry) {
    return name.ends_with(entry.option.key) && entry.Name() == name;
  });
  return found == table.end() ? nullptr : &*found;
}

NamedOption* FindOption(OptionTable* table, std::string_view name) {
  const NamedOption* const found = FindOption(*table, name);
  return found == nullptr ? nullptr : &(*table)[static_cast<size_t>(found - table->data())];
}

Options OptionsOfPlugin(const OptionTable& table, size_t plugin) {
  Options options;
  for (const NamedOption& entry : table) {
    if (entry.plugin == plugin) options.list.push_back(entry.option);
  }
  return options;
}

OptionTable MergeReloadedFile(const OptionTable& running, const OptionTable& file,
                              std::vector<OptionChange>* pending_restart) {
  // A default is not reported. It differs only with an option that it derives from, or with its whole section.
  const auto is_set = [](const NamedOption* entry) {
    return entry != nullptr && entry->source != OptionSource::kDefault;
  };
  OptionTable merged = running;
  for (NamedOption& entry : merged) {
    const NamedOption* const next = FindOption(file, entry.Name());
    if (next != nullptr && entry.liveness != Liveness::kRestart &&
        IsSameInstance(entry.section, running, file)) {
      entry.option = next->option;
      entry.source = next->source;
      entry.follows_request_limit = next->follows_request_limit;
      continue;
    }
    if (HasSameValue(entry, next) || (!is_set(&entry) && !is_set(next))) continue;
    if (entry.Name() == kAuthOrderName &&
        !std::ranges::is_permutation(entry.option.values, next->option.values)) {
      continue;  // The added and removed sections are reported.
    }
    pending_restart->push_back(
        {entry.Name(), entry.LoggedValue(), next == nullptr ? "" : next->LoggedValue()});
  }
  for (const NamedOption& added : file) {
    if (is_set(&added) && FindOption(running, added.Name()) == nullptr) {
      pending_restart->push_back({added.Name(), "", added.LoggedValue()});
    }
  }
  return merged;
}

}  // namespace keyway
