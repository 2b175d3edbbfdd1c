// SPDX-License-Identifier: Apache-2.0
#pragma once

namespace keyway {

// Makes the plugins that were linked into this program (CMake's KEYWAY_STATIC_PLUGINS) known to the loader.
void RegisterStaticPlugins();

}  // namespace keyway
