// SPDX-License-Identifier: Apache-2.0
//
// The files of plugins/console/web. CMakeLists.txt generates the source that embeds them.
#pragma once

#include <span>
#include <string_view>

namespace keyway::console {

struct Asset {
  std::string_view path;  // Relative to plugins/console/web.
  std::string_view bytes;
};

std::span<const Asset> ListAssets();

}  // namespace keyway::console
