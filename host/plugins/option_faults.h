// SPDX-License-Identifier: Apache-2.0
//
// Asks a plugin which of its options it would refuse at its start: see check() in keyway/abi.h.
#pragma once

#include <vector>

#include "host/config/config.h"
#include "keyway/abi.h"

namespace keyway {

// Lets an authenticator's check() give warnings. It gets an item "keyway.own_peer_urls" for each peer URL of this
// member, and a last item "keyway.warnings". A fault that it adds for that item is a warning and stops nothing.
struct Advice {
  std::vector<std::string> own_peer_urls;
  std::vector<ConfigError>* warnings = nullptr;
};

// `options` are those of `section`, well-formed by the plugin's schema. Each fault becomes an error at the place of
// the value. Does nothing if the plugin has no check(). [control]
void FindOptionFaults(const kw_descriptor& plugin, const PluginSection& section, const Options& options,
                      std::vector<ConfigError>* errors, const Advice* maybe_advice = nullptr);

}  // namespace keyway
