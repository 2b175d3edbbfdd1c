// SPDX-License-Identifier: Apache-2.0
//
// New sessions for peer connections.
#include "tls.h"

namespace keyway::transport_tcp {

tls::SessionPtr NewTlsSession(tls::Role* role, std::string_view server_name, std::string* error) {
  if (!role->Refresh(error) && role->generation() == 0) return nullptr;
  tls::SessionPtr session = role->NewSession(error);
  if (session != nullptr && !server_name.empty()) tls::ExpectHost(session.get(), std::string(server_name));
  return session;
}

}  // namespace keyway::transport_tcp
