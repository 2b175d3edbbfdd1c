// SPDX-License-Identifier: Apache-2.0
//
// Loads the libraries of plugins for keywayd, and remembers their addresses. A bundled plugin is loaded from its file. Any
// other plugin is loaded from a copy (library_copies.h), because its author may deploy a new version with cp.
#pragma once

#include <string>
#include <string_view>

#include "kernel/base/log.h"
#include "supervision/call_stack.h"

namespace keyway {

// Applies to every PluginLoader from now on. The bundled plugins are in `plugin_directory`. `logger` must live as long as
// the process.
void SupervisePluginLibraries(const std::string& plugin_directory, Logger* logger);

// Returns the plugin whose library contains `address`, or NULL. In a library with several plugins, it prefers
// `preferred_id`. check-host does not count, because it is on the stack of every checked call. It is signal-safe.
const supervision::PluginLabel* FindPluginAt(const void* address, std::string_view preferred_id);

}  // namespace keyway
