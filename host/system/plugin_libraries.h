// SPDX-License-Identifier: Apache-2.0
//
// Loads the libraries of plugins so that overwriting their files cannot harm the process, and remembers their addresses.
//
// A library is loaded from its own path, so $ORIGIN, dladdr() and debuggers work as usual. Its pages are then replaced
// with a copy in memory, at the same addresses. The same happens to the libraries that it loads from its own directory
// or through $ORIGIN. No temporary file is needed.
#pragma once

#include <string_view>

#include "kernel/base/log.h"
#include "supervision/call_stack.h"

namespace keyway {

// Applies to every PluginLoader from now on. `logger` must live as long as the process.
void ProtectPluginLibraries(Logger* logger);

// If the calling thread is loading a plugin, makes the copy now. Call it before the thread starts another one, whose
// writes to the library's variables would otherwise race with the copy.
void CopyLibrariesBeingLoaded();

// Returns the plugin whose library contains `address`, or NULL. In a library with several plugins, it prefers
// `preferred_id`. check-host does not count, because it is on the stack of every checked call. It is signal-safe.
const supervision::PluginLabel* FindPluginAt(const void* address, std::string_view preferred_id);

}  // namespace keyway
