// SPDX-License-Identifier: Apache-2.0
//
// Certificates for --auto-tls and --peer-auto-tls.
#pragma once

#include <string>

#include "config.h"

namespace keyway::etcd_flags {

// Provides cert.pem and key.pem in the folder, for the hosts of this start. Returns an error text.
//
// Members must trust each other without having met, so each derives the same CA from the cluster token, and writes it to
// ca.pem. A holder of the token can act as a member, as without TLS, but others cannot read the traffic.
//
// The client port has a random CA, which stays in ca-key.pem. cert.pem contains that CA too, so a client that trusts one copy
// of the file accepts all later certificates. One is issued only if the hosts change or the last one is due.
// A valid certificate without such a CA, such as etcd's, is kept until it expires.
std::string MakeCertificate(const SelfSigned& wanted);

}  // namespace keyway::etcd_flags
