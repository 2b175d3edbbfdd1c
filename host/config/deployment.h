// SPDX-License-Identifier: Apache-2.0
//
// The checks of `keywayd --check-config` that compare the URLs of several sections.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"

namespace keyway {

// Adds an error for each client URL that cannot be bound beside the peer URLs. Adds a warning for each setting that
// works but is probably a mistake. `config` must be free of errors.
void CheckDeployment(const Config& config, const std::vector<std::string>& listen_client_urls,
                     std::vector<ConfigError>* errors, std::vector<ConfigError>* warnings);

}  // namespace keyway
