// SPDX-License-Identifier: Apache-2.0
#include "host/common/store_engine.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <mutex>
#include <optional>
#include <span>
#include <utility>

#include "absl/strings/str_cat.h"
#include "host/common/installation.h"
#include "host/plugins/plugin_stack.h"
#include "host/system/real_clock.h"
#include "kernel/base/bytes.h"
#include "layout/programs.h"

namespace keyway {

// Lines of an engine on stderr. What one says while it opens may be part of every open, such as a look for a
// file that a new store does not have: it is held back, and told only if the open fails.
class EngineLog : public Logger {
 public:
  bool Enabled(uint32_t level) const override { return level >= KW_LOG_WARN; }
  void Write(uint32_t level, std::string_view, std::string_view event, std::span<const kw_field> fields) override {
    std::string line = (level >= KW_LOG_ERROR ? "error: " : "warning: ") + std::string(event);
    for (const kw_field& field : fields) line.append(" ").append(field.key).append("=").append(ToView(field.value));
    std::lock_guard lock(mutex_);
    if (!is_held_) {
      std::fprintf(stderr, "%s\n", line.c_str());
    } else if (held_.size() < kHeldLinesMax) {
      held_.push_back(line);
    }
  }
  void Hold() {
    std::lock_guard lock(mutex_);
    is_held_ = true;
  }
  void EndHold(bool is_told) {
    std::lock_guard lock(mutex_);
    for (const std::string& line : held_) {
      if (is_told) std::fprintf(stderr, "%s\n", line.c_str());
    }
    held_.clear();
    is_held_ = false;
  }

 private:
  static constexpr size_t kHeldLinesMax = 1000;

  std::mutex mutex_;  // Engines log on threads of their own.
  std::vector<std::string> held_;
  bool is_held_ = false;
};

namespace {

// Removes the options that start with `prefix`, and returns them without it.
std::vector<std::string> TakeOptionsBelow(std::string_view prefix, std::vector<std::string>* options) {
  std::vector<std::string> taken;
  for (const std::string& option : *options) {
    if (option.starts_with(prefix)) taken.push_back(option.substr(prefix.size()));
  }
  std::erase_if(*options, [&](const std::string& option) { return option.starts_with(prefix); });
  return taken;
}

// Fills the section of a configuration file that has the meaning of the plugin `name` with the options KEY=VALUE.
absl::Status FillSection(PluginLoader* loader, const std::string& name, std::vector<std::string> options,
                         PluginSection* section) {
  section->kind = "storage";
  section->label = section->raw.label = name;
  section->plugin = name.find('/') == std::string::npos ? name : std::filesystem::absolute(name).string();
  const absl::StatusOr<const kw_descriptor*> plugin = loader->Load(section->plugin);
  if (!plugin.ok()) {
    return {plugin.status().code(), absl::StrCat(plugin.status().message(), layout::AdviseOnMissingPlugin(name))};
  }
  if (kw_has_id((*plugin)->provides, KW_KV_STORE) == 0) {
    return absl::InvalidArgumentError(name + " does not provide " KW_KV_STORE);
  }
  std::string known;
  for (const kw_config_field& field : std::span((*plugin)->fields, (*plugin)->field_count)) {
    absl::StrAppend(&known, known.empty() ? "" : ", ", field.key);
    const std::vector<std::string> texts = TakeOptionsBelow(absl::StrCat(field.key, "="), &options);
    if (texts.empty()) continue;
    const OptionType type = ParseOptionType(field.type).value_or(OptionType());
    RawValue value = {.kind = RawValue::Kind::kString, .text = texts[0]};
    if (type.kind == OptionType::Kind::kStrings) {
      value = {.kind = RawValue::Kind::kStrings, .elements = texts};
    } else if (texts.size() > 1) {
      return absl::InvalidArgumentError(absl::StrCat(name, ": the option \"", field.key, "\" is given twice"));
    } else if (type.kind == OptionType::Kind::kBool || type.kind == OptionType::Kind::kInt) {
      value = ReadValueText(type, texts[0]);
    }
    value.key = field.key;
    value.path = {field.key};
    value.places.assign(texts.size(), {});
    section->raw.values.push_back(std::move(value));
  }
  if (options.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(absl::StrCat("\"", options[0].substr(0, options[0].find('=')), "\": ", name,
                                                 " has no such option. Give KEY=VALUE with one of: ", known));
}

std::string TextOf(const kw_error& error, int32_t code) {
  return error.text[0] != '\0' ? error.text : "code " + std::to_string(code);
}

}  // namespace

struct StoreEngine::Stack {
  // Validates the section, and prepares its plugins for an instance in `dir`.
  absl::Status Prepare(const std::string& dir) {
    std::ranges::find(section.raw.values, "dir", &RawValue::key)->text = dir;
    const Config config = {.data_dir = dir};
    const kw_descriptor& engine = **loader->Load(section.plugin);
    std::vector<ConfigError> errors;
    Options options = CheckPluginOptions(config, section, {engine.fields, engine.field_count}, &errors);
    plugins.emplace(config, section, engine, std::move(options), &services).Load(config, loader, &errors);
    return errors.empty() ? absl::OkStatus() : absl::InvalidArgumentError(errors[0].message);
  }

  PluginLoader* loader = nullptr;
  PluginSection section;
  EngineLog log;
  RealClock clock;
  MetricsRegistry metrics;
  NodeServices services;
  std::optional<PluginStack> plugins;
};

StoreEngine::StoreEngine() : stack_(std::make_unique<Stack>()) {
  stack_->services.clock = &stack_->clock;
  stack_->services.logger = &stack_->log;
  stack_->services.metrics = &stack_->metrics;
  stack_->services.SetLogLevel(KW_LOG_WARN);
}

StoreEngine::~StoreEngine() { Stop(); }

absl::Status StoreEngine::Load(const std::string& directory, const std::string& name,
                               std::vector<std::string> options, const kw_keys* maybe_keys) {
  if (name.empty()) return absl::InvalidArgumentError("the name of a storage plugin is empty");
  const absl::StatusOr<PluginLoader*> loader = GetToolLoader(directory);
  if (!loader.ok()) return loader.status();
  stack_->loader = *loader;
  stack_->services.keys = maybe_keys;
  PluginSection& engine = stack_->section;
  if (maybe_keys != nullptr) {
    engine.wrappers.push_back({.kind = "storage", .label = "encryption", .plugin = "encryption", .is_encryption = true});
  }
  PluginSection* section = &engine;
  for (std::string plugin = name;; section = &engine.wrappers.emplace_back()) {
    const std::vector<std::string> wrapper = TakeOptionsBelow("wrapper.plugin=", &options);
    if (wrapper.size() > 1) {
      return absl::InvalidArgumentError("the option wrapper.plugin is given twice; a second wrapper is wrapper.wrapper.plugin");
    }
    std::vector<std::string> outer = wrapper.empty() ? wrapper : TakeOptionsBelow("wrapper.", &options);
    if (absl::Status status = FillSection(*loader, plugin, std::move(options), section); !status.ok()) return status;
    if (wrapper.empty()) break;
    plugin = wrapper[0];
    options = std::move(outer);
  }
  if (IsWrapper(**stack_->loader->Load(engine.plugin))) {
    return absl::InvalidArgumentError(name + " is a wrapper. Name the engine as the plugin, and add the option wrapper.plugin=" +
                                      name + ". For encryption, add --encryption-key-file instead");
  }
  const auto dir = std::ranges::find(engine.raw.values, "dir", &RawValue::key);
  if (dir == engine.raw.values.end()) return absl::InvalidArgumentError(name + ": the option \"dir\" is missing");
  directory_ = dir->text;
  const absl::Status status = stack_->Prepare(directory_);
  if (!status.ok()) return status;
  id_ = (*stack_->loader->Load(engine.plugin))->id;
  for (const PluginSection& wrapper : engine.wrappers) {
    id_ = absl::StrCat((*stack_->loader->Load(wrapper.plugin))->id, " around ", id_);
  }
  return absl::OkStatus();
}

std::string StoreEngine::Start() {
  stack_->log.Hold();
  const std::string error = Open();
  stack_->log.EndHold(!error.empty());
  return error;
}

std::string StoreEngine::Open() {
  kw_error error = {.size = sizeof(kw_error)};
  if (const absl::Status status = stack_->Prepare(directory_); !status.ok()) return std::string(status.message());
  const auto create = [](const kw_descriptor& plugin, const kw_host* host, const Options& options, kw_plugin** out,
                         kw_error* failure) {
    const std::vector<kw_config_item> items = options.Items();
    return plugin.create(host, items.data(), items.size(), out, failure);
  };
  int32_t code = stack_->plugins->Create(create, &plugin_, &error);
  if (code != KW_OK) {
    plugin_ = nullptr;
    return id_ + ": " + TextOf(error, code);
  }
  code = plugin_->start(plugin_, &error);
  if (code == KW_OK) {
    table_ = static_cast<const kw_kv_store*>(plugin_->get(plugin_, KW_KV_STORE));
    if (table_ != nullptr) return "";
    plugin_->stop(plugin_);
  }
  plugin_->destroy(plugin_);
  plugin_ = nullptr;
  return id_ + ": " + (code == KW_OK ? "does not provide " KW_KV_STORE : TextOf(error, code));
}

void StoreEngine::Stop() {
  if (plugin_ == nullptr) return;
  plugin_->stop(plugin_);
  plugin_->destroy(plugin_);
  plugin_ = nullptr;
}

std::string StoreEngine::Write(const std::vector<kw_kv_op>& ops) {
  kw_error error = {.size = sizeof(kw_error)};
  const int32_t code = table_->write(plugin_, ops.data(), ops.size(), &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::Sync() {
  kw_error error = {.size = sizeof(kw_error)};
  const int32_t code = table_->sync(plugin_, &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::OpenView(kw_kv_view** out) {
  kw_error error = {.size = sizeof(kw_error)};
  const int32_t code = table_->view_open(plugin_, out, &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::Scan(kw_kv_view* view, uint32_t table,
                              const std::function<std::string(kw_slice, kw_slice)>& visit) {
  kw_error error = {.size = sizeof(kw_error)};
  kw_kv_cursor* cursor = nullptr;
  int32_t code = table_->cursor_open(plugin_, view, table, {}, {}, 0, &cursor, &error);
  if (code != KW_OK) return id_ + ": " + TextOf(error, code);
  kw_kv_pair pairs[64];
  size_t count = 0;
  std::string failed;
  do {
    code = table_->cursor_next(plugin_, cursor, pairs, std::size(pairs), &count, &error);
    if (code != KW_OK) failed = id_ + ": " + TextOf(error, code);
    for (size_t i = 0; failed.empty() && i < count; ++i) failed = visit(pairs[i].key, pairs[i].value);
  } while (failed.empty() && count != 0);
  table_->cursor_close(plugin_, cursor);
  return failed;
}

}  // namespace keyway
