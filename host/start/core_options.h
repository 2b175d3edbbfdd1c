// SPDX-License-Identifier: Apache-2.0
//
// Translates the configuration into the core's options.
#pragma once

#include <string>
#include <vector>

#include "host/common/protocol.h"
#include "host/config/config.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// Each call draws new random seeds.
core::CoreConfig CoreConfigOf(const Config& config, const std::vector<std::string>& listen_client_urls);

// Adds the aliases that keyway-etcd has found to the initial members, if the store in `deps` has no member ID yet.
void AddPeerAliases(const protocol::Start& start, const core::CoreDeps& deps, core::CoreConfig* core);

}  // namespace keyway
