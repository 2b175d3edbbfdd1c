// SPDX-License-Identifier: Apache-2.0
//
// Keeps root from leaving files that the owner of the data cannot open. Call the functions while there is one thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "host/config/config.h"
#include "host/config/schema.h"

namespace keyway {

// Root becomes the owner of the data. If the configuration needs root's rights, root keeps them and creates its files in the
// owner's name. `options[i]` belongs to `config.plugins[i]`.
absl::Status ActAsDataOwner(const Config& config, const std::vector<Options>& options);

// See BecomeOwnerOf().
absl::Status BecomeOwnerOfPath(const std::string& path);

}  // namespace keyway
