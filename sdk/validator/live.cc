// SPDX-License-Identifier: Apache-2.0
//
// Tests of keyway.live/1, for plugins whose descriptor names live options.
#include "keyway/live.h"

#include <string>
#include <vector>

#include "keyway/descriptor.h"
#include "running.h"
#include "subject.h"

namespace keyway::validator {
namespace {

// Returns values at the edges of a type, as they are written on the command line.
std::vector<std::string> ListSampleValues(const char* type_text) {
  kw_option_type type;
  if (kw_parse_option_type(type_text, &type) == 0 || type.kind == KW_OPTION_PATH) return {};
  if (type.kind == KW_OPTION_BOOL) return {"true", "false"};
  if (type.kind < KW_OPTION_INT) return {"test", ""};
  if (type.kind == KW_OPTION_ENUM) {
    const std::string choices(View(type.choices));
    return {choices.substr(0, choices.find('|')), choices.substr(choices.rfind('|') + 1)};
  }
  const std::string unit = type.kind == KW_OPTION_DURATION ? "ms" : "";
  return {std::to_string(type.min) + unit, std::to_string(type.max) + unit};
}

std::vector<kw_config_item> ToItems(const ctl::PluginOptions& options) {
  std::vector<kw_config_item> items;
  for (const auto& [key, value] : options) items.push_back({key.c_str(), Slice(value), 1, 0});
  return items;
}

// Returns the faults that `check` reports, one on each line.
template <typename Check>
std::string CollectFaults(Check check) {
  std::string all;
  const kw_faults faults = {&all, [](void* self, const kw_config_item*, const char* text) {
                              static_cast<std::string*>(self)->append(text).append("\n");
                            }};
  check(&faults);
  return all;
}

class LiveOptions : public ::testing::Test {
 protected:
  void SetUp() override {
    if (kw_live_options(&Provider(nullptr)) == nullptr) GTEST_SKIP() << "the plugin has no live options";
    plugin_ = &CheckedProvider(Provider(nullptr).provides[0]);
    ASSERT_EQ(CollectFaults([&](const kw_faults* faults) { kw_check_live_options(plugin_, faults); }), "");
    ASSERT_EQ(running_.Start(*plugin_), KW_OK) << running_.error.text;
    const void* const table = running_.plugin->get(running_.plugin, KW_LIVE);
    ASSERT_EQ(CollectFaults([&](const kw_faults* faults) { kw_check_table(KW_LIVE, table, faults); }), "");
    table_ = TableOf<kw_live>(running_.plugin, KW_LIVE);
  }

  [[nodiscard]] bool PassesCheck(const ctl::PluginOptions& options) const {
    const std::vector<kw_config_item> items = ToItems(options);
    const auto check = [&](const kw_faults* faults) { plugin_->check(items.data(), items.size(), faults); };
    return plugin_->check == nullptr || CollectFaults(check).empty();
  }

  int32_t Apply(const ctl::PluginOptions& options) {
    const std::vector<kw_config_item> items = ToItems(options);
    running_.error = NoError();
    return table_.apply(running_.plugin, items.data(), items.size(), &running_.error);
  }

  const kw_descriptor* plugin_ = nullptr;
  kw_live table_ = {};
  Running running_;
};

PROMISE(LiveOptions, TakesNewValuesAndTheOldOnesAgain,
        "apply: takes values that passed check(), or fails with a filled error and keeps working") {
  const ctl::PluginOptions original = ListProviderOptions({});
  ASSERT_EQ(Apply(original), KW_OK) << "the values of the start: " << running_.error.text;
  for (size_t i = 0; i < plugin_->field_count; ++i) {
    const kw_config_field& field = plugin_->fields[i];
    if (kw_find_live_option(plugin_, field.key) == nullptr) continue;
    for (const std::string& value : ListSampleValues(field.type)) {
      const ctl::PluginOptions changed = ListProviderOptions({{field.key, Slice(value), 1, 0}});
      if (!PassesCheck(changed)) continue;
      Apply(changed);  // It may fail. The checking host verifies the error.
      ASSERT_EQ(Apply(original), KW_OK)
          << "the values of the start, after " << field.key << "=" << value << ": " << running_.error.text;
    }
  }
  if (table_.identities_changed != nullptr) table_.identities_changed(running_.plugin);
}

}  // namespace
}  // namespace keyway::validator
