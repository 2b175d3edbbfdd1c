// SPDX-License-Identifier: Apache-2.0
//
// For tests of plugins: what check() of a descriptor says to some options.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "keyway/abi.h"
#include "keyway/slice.hpp"

namespace keyway {

// "KEY: TEXT", a line for each fault.
inline std::string FaultsOf(const kw_descriptor& plugin,
                            const std::vector<std::pair<std::string, std::string>>& options) {
  std::vector<kw_config_item> items;
  for (const auto& [key, value] : options) items.push_back({key.c_str(), Slice(value), 0, 0});
  std::string lines;
  const kw_faults faults = {&lines, [](void* self, const kw_config_item* item, const char* text) {
                              *static_cast<std::string*>(self) +=
                                  std::string(item == nullptr ? "" : item->key) + ": " + text + "\n";
                            }};
  plugin.check(items.data(), items.size(), &faults);
  return lines;
}

}  // namespace keyway
