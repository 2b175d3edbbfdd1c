// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/option_faults.h"

#include <cstddef>
#include <string>

#include "host/plugins/traced_plugin.h"
#include "kernel/base/bytes.h"

namespace keyway {
namespace {

class Question {
 public:
  Question(const PluginSection& section, const Options& options, std::vector<ConfigError>* errors,
           const Advice* maybe_advice)
      : section_(section), errors_(*errors), maybe_advice_(maybe_advice), items_(options.Items()) {
    for (const Option& option : options.list) {
      for (size_t i = 0; i < option.values.size(); ++i) {
        const SourcePlace place = i < option.places.size() ? option.places[i] : section.place;
        sources_.push_back({section.label + "." + option.key, place});
      }
    }
    for (const Demand& demand : section.demands) {
      items_.push_back({demand.key, ToSlice(demand.value), demand.place.line, 0});
      sources_.push_back({demand.label, demand.place});
    }
    if (maybe_advice == nullptr) return;
    for (const std::string& url : maybe_advice->own_peer_urls) {
      items_.push_back({"keyway.own_peer_urls", ToSlice(url), 0, 0});
      sources_.push_back({section.label, section.place});
    }
    items_.push_back({"keyway.warnings", ToSlice(std::string_view("")), 0, 0});
    sources_.push_back({section.label, section.place});
  }

  void Ask(const kw_descriptor& plugin) {
    const kw_faults faults = {this, [](void* self, const kw_config_item* item, const char* text) {
                                static_cast<Question*>(self)->Add(item, text);
                              }};
    static constexpr supervision::Function kCheck = {.name = "kw_descriptor.check", .thread = KW_THREAD_CONTROL};
    const auto text = [](const char* maybe_text) { return maybe_text == nullptr ? "" : maybe_text; };
    const supervision::CallScope scope(LabelPlugin(text(plugin.id), text(plugin.version)), kCheck);
    plugin.check(items_.data(), items_.size(), &faults);
  }

 private:
  struct Source {
    std::string label;
    SourcePlace place;
  };

  void Add(const kw_config_item* item, const char* text) {
    if (maybe_advice_ != nullptr && item == &items_.back()) {
      return maybe_advice_->warnings->push_back({section_.place, section_.label + ": " + text});
    }
    for (size_t i = 0; i < items_.size(); ++i) {
      if (&items_[i] != item) continue;
      errors_.push_back({sources_[i].place, sources_[i].label + ": " + text});
      return;
    }
    errors_.push_back({section_.place, section_.label + ": " + text});
  }

  const PluginSection& section_;
  std::vector<ConfigError>& errors_;
  const Advice* const maybe_advice_;
  std::vector<kw_config_item> items_;
  std::vector<Source> sources_;  // [i] is where items_[i] comes from.
};

}  // namespace

void FindOptionFaults(const kw_descriptor& plugin, const PluginSection& section, const Options& options,
                      std::vector<ConfigError>* errors, const Advice* maybe_advice) {
  const bool has_check = plugin.size >= offsetof(kw_descriptor, check) + sizeof plugin.check;
  if (has_check && plugin.check != nullptr) Question(section, options, errors, maybe_advice).Ask(plugin);
}

}  // namespace keyway
