// SPDX-License-Identifier: Apache-2.0
//
// Decides which values are masked. The rule is the console's, and secret_cases.json is tested against both. For a malformed
// value, this rule may mask more than the console's, but never less.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "client/client.h"

namespace keyway::ctl {

inline constexpr std::string_view kKubernetesSecretsPrefix = "/registry/secrets/";

// Returns whether the key has one of the secret prefixes, or the value is a Kubernetes Secret.
bool IsSecretVersion(std::string_view key, std::string_view value,
                     const std::vector<std::string>& secret_prefixes);

// Returns the option secret_prefixes of the member's console. If the cluster has a console whose option cannot be read, it
// warns and returns the empty prefix, which masks every value.
std::vector<std::string> ReadSecretPrefixes(Client* client);

}  // namespace keyway::ctl
