// SPDX-License-Identifier: Apache-2.0
//
// The CA certificates of the operating system.
#pragma once

#include <string>

namespace keyway::auth_mtls {

// Returns the system's CA certificates as a PEM bundle without duplicates, or an empty string if there are none.
// They are read once, from the places that Go reads: SSL_CERT_FILE and SSL_CERT_DIR replace the usual ones.
const std::string& SystemRoots();

}  // namespace keyway::auth_mtls
