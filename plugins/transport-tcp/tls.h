// SPDX-License-Identifier: Apache-2.0
//
// Sessions of OpenSSL over the sockets of this transport.
#pragma once

#include <string>
#include <string_view>

#include "keyway/tls_role.hpp"
#include "keyway/uri_san.hpp"

namespace keyway::transport_tcp {

// A connection's state for this role, from its newest material. `server_name`, of the dialing end, is checked
// against the acceptor's certificate. NULL: `*error` says why there is none.
tls::SessionPtr NewTlsSession(tls::Role* role, std::string_view server_name, std::string* error);

}  // namespace keyway::transport_tcp
