// SPDX-License-Identifier: Apache-2.0
//
// Parsing of member URLs; the forms are in url.h.
#include "url.h"

#include <charconv>

namespace keyway::transport_grpc {

std::string Url::ListenAddress() const {
  if (is_unix) return "unix:" + host;
  const bool is_ipv6 = host.find(':') != std::string::npos;
  return (is_ipv6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

std::string FormatTarget(const Address& address) {
  std::string text = address.ToString();
  if (address.storage.ss_family == AF_UNIX) return text;
  if (address.storage.ss_family == AF_INET) return "ipv4:" + text;
  const uint32_t zone = reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_scope_id;
  if (zone != 0) text.insert(text.find(']'), "%25" + std::to_string(zone));
  return "ipv6:" + text;
}

std::string PlainAddress(std::string_view grpc_address) {
  std::string out;
  for (size_t i = 0; i < grpc_address.size(); ++i) {
    unsigned value = 0;
    if (grpc_address[i] == '%' && i + 2 < grpc_address.size() &&
        std::from_chars(&grpc_address[i + 1], &grpc_address[i + 1] + 2, value, 16).ec == std::errc()) {
      out.push_back(static_cast<char>(value));
      i += 2;
    } else {
      out.push_back(grpc_address[i]);
    }
  }
  if (out.starts_with("ipv4:") || out.starts_with("ipv6:")) out.erase(0, 5);
  return out;
}

}  // namespace keyway::transport_grpc
