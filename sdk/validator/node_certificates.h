// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>

namespace keyway::validator {

// Writes a new CA to `directory`/ca.pem, and its certificate for 127.0.0.1 to node.pem and node.key.
void WriteNodeCertificates(const std::string& directory);

}  // namespace keyway::validator
