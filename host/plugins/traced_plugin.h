// SPDX-License-Identifier: Apache-2.0
//
// The host calls each plugin instance through a facade, which records the call on the thread's call stack
// (lib/supervision). The facade checks nothing, and exists at every [check] level.
#pragma once

#include <functional>
#include <string_view>

#include "keyway/abi.h"
#include "supervision/call_stack.h"
#include "supervision/watchdog.h"

namespace keyway {

// Returns the label with these texts, which is never freed. Any thread may call it.
const supervision::PluginLabel& LabelPlugin(std::string_view id, std::string_view version);
// Returns the latest label with this ID.
const supervision::PluginLabel& FindPluginLabel(std::string_view id);

// Calls `create`, which makes an instance of the plugin in `*out`, and replaces that with its facade. An invalid
// instance is left for the caller to refuse. The facade's destroy() frees both.
int32_t CreateTracedPlugin(const kw_descriptor& descriptor, kw_plugin** out,
                           const std::function<int32_t()>& create);

// Returns the pending completions of all facades.
const supervision::CompletionSource& GetTracedCompletions();

}  // namespace keyway
