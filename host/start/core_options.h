// SPDX-License-Identifier: Apache-2.0
//
// Translates the configuration into the core's options.
#pragma once

#include <string>
#include <vector>

#include "kernel/config/config.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// Each call draws new random seeds.
core::CoreConfig CoreConfigOf(const Config& config, const std::vector<std::string>& listen_client_urls);

}  // namespace keyway
