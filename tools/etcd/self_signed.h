// SPDX-License-Identifier: Apache-2.0
//
// Certificates for --auto-tls and --peer-auto-tls.
#pragma once

#include <string>

#include "config.h"

namespace keyway::etcd_flags {

// Makes cert.pem, key.pem and, of a member, ca.pem in the folder, unless they are there and valid. Returns why not.
//
// A client's trust is its own matter: it takes cert.pem with --cacert. Members must trust each other without having met,
// so each makes the same authority from the cluster's token: who knows the token is believed, as without TLS, but nobody
// else can read along.
std::string MakeCertificate(const SelfSigned& wanted);

}  // namespace keyway::etcd_flags
