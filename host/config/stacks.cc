// SPDX-License-Identifier: Apache-2.0
#include "host/config/stacks.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace keyway {
namespace {

constexpr std::string_view kWrapperTable = "wrapper";
constexpr size_t kWrappersMax = 8;

void CheckWrapperName(const PluginSection& section, std::vector<ConfigError>* errors) {
  if (IsPluginName(section.plugin)) return;
  errors->push_back({section.place, section.label +
                                        ".plugin: expected a plugin's name or an absolute path, got " +
                                        QuoteToml(section.plugin)});
}

// Takes the table `wrapper` out of `inner`. Without the key `plugin` the table is left to the inner plugin's schema.
std::optional<PluginSection> TakeWrapper(PluginSection* inner) {
  const auto is_nested = [](const RawValue& value) {
    return value.path.size() > 1 && value.path.front() == kWrapperTable;
  };
  const auto name = std::ranges::find(inner->raw.values, "wrapper.plugin", &RawValue::key);
  if (name == inner->raw.values.end() || !is_nested(*name)) return std::nullopt;
  PluginSection wrapper;
  wrapper.kind = wrapper.raw.name = inner->kind;
  wrapper.label = wrapper.raw.label = inner->label + ".wrapper";
  wrapper.plugin = name->kind == RawValue::Kind::kString ? name->text : "";
  wrapper.place = wrapper.raw.place = name->key_place;
  for (const RawValue& value : inner->raw.values) {
    if (!is_nested(value)) continue;
    RawValue& moved = wrapper.raw.values.emplace_back(value);
    moved.path.erase(moved.path.begin());
    moved.key.erase(0, kWrapperTable.size() + 1);
  }
  std::erase_if(inner->raw.values, is_nested);
  return wrapper;
}

void ReadWrappers(PluginSection* section, std::vector<ConfigError>* errors) {
  std::vector<PluginSection>& wrappers = section->wrappers;
  while (auto wrapper = TakeWrapper(wrappers.empty() ? section : &wrappers.back())) {
    CheckWrapperName(*wrapper, errors);
    const auto dir = std::ranges::find(wrapper->raw.values, "dir", &RawValue::key);
    if (dir != wrapper->raw.values.end()) {
      errors->push_back({dir->key_place, wrapper->label + ".dir: a stack has one directory; set dir in [" +
                                             section->kind + "]"});
    }
    if (wrappers.size() == kWrappersMax) {
      errors->push_back(
          {wrapper->place, section->kind + ": more than " + std::to_string(kWrappersMax) + " wrappers"});
      return;
    }
    wrappers.push_back(*std::move(wrapper));
  }
}

// Returns the section of the encrypting wrapper, without its kind.
std::optional<PluginSection> ReadEncryption(const Document& document, Config* config,
                                            std::vector<ConfigError>* errors) {
  const auto checked =
      std::ranges::find(config->kernel_sections, "encryption", &Config::KernelSection::label);
  if (checked == config->kernel_sections.end()) return std::nullopt;
  const Options& options = checked->options;
  EncryptionConfig& encryption = config->encryption.emplace();
  encryption.place = std::ranges::find(document.sections, "encryption", &RawSection::name)->place;
  encryption.key_file = options.Text("key_file");
  encryption.key_command = options.Strings("key_command");
  encryption.key_command_timeout_ms = static_cast<uint64_t>(options.Number("key_command_timeout"));
  encryption.decrypts = options.Text("mode") == "decrypt";
  encryption.covers_backups = !encryption.decrypts && options.Text("backups") == "encrypted";
  encryption.refuses_clear_members = !encryption.decrypts && options.Text("allow_clear_members") != "true";
  encryption.allows_core_dumps = options.Text("allow_core_dumps") == "true";
  const bool has_type_error = options.Find("key_file") == nullptr || options.Find("key_command") == nullptr;
  if (!has_type_error && encryption.key_file.empty() == encryption.key_command.empty()) {
    errors->push_back({encryption.place, "encryption: set exactly one of key_file and key_command"});
  }
  PluginSection wrapper;
  wrapper.label = wrapper.raw.label = "encryption";
  wrapper.plugin = options.Text("plugin");
  wrapper.place = wrapper.raw.place = encryption.place;
  wrapper.is_encryption = true;
  if (options.Find("plugin") == nullptr) return std::nullopt;
  CheckWrapperName(wrapper, errors);
  return wrapper;
}

}  // namespace

void ReadStacks(const Document& document, Config* config, std::vector<ConfigError>* errors) {
  std::optional<PluginSection> encryption = ReadEncryption(document, config, errors);
  for (PluginSection& section : config->plugins) {
    if (section.kind != "storage" && section.kind != "log") continue;
    ReadWrappers(&section, errors);
    if (encryption) {
      encryption->kind = section.kind;
      section.wrappers.insert(section.wrappers.begin(), *encryption);
    }
    std::erase_if(section.wrappers,
                  [](const PluginSection& wrapper) { return !IsPluginName(wrapper.plugin); });
  }
}

std::string DefaultDirectory(const Config& config, const PluginSection& section) {
  const std::string parent =
      section.kind == "storage" || section.kind == "log" ? config.member_dir() : config.data_dir;
  return parent + (parent.ends_with('/') ? "" : "/") + section.kind;
}

std::string StackDirectory(const Config& config, const PluginSection& section) {
  const auto dir = std::ranges::find(section.raw.values, "dir", &RawValue::key);
  if (dir != section.raw.values.end()) return dir->text;
  return DefaultDirectory(config, section);
}

}  // namespace keyway
