// SPDX-License-Identifier: Apache-2.0
#include "cli/endpoint_address.h"

#include <strings.h>

#include "text/host_port.h"

namespace keyway::ctl {
namespace {

// Removes `scheme` from the start of `text` if it is there in any case, and returns whether it was.
bool ConsumeScheme(std::string_view scheme, std::string_view* text) {
  if (text->size() < scheme.size() || ::strncasecmp(text->data(), scheme.data(), scheme.size()) != 0)
    return false;
  text->remove_prefix(scheme.size());
  return true;
}

std::optional<EndpointAddress> ParseUnixPath(std::string_view path, EndpointAddress::Tls tls) {
  if (path.starts_with("//")) path.remove_prefix(2);
  if (path.empty()) return std::nullopt;
  // As in etcd, the file name without a ":port" suffix is the name that the certificate must have.
  const std::string_view file = path.substr(path.rfind('/') + 1);
  return EndpointAddress{std::string(file.substr(0, file.rfind(':'))), "", std::string(path), tls};
}

}  // namespace

std::optional<EndpointAddress> ParseEndpoint(std::string_view endpoint) {
  using Tls = EndpointAddress::Tls;
  if (ConsumeScheme("unix:", &endpoint)) return ParseUnixPath(endpoint, Tls::kIfConfigured);
  if (ConsumeScheme("unixs:", &endpoint)) return ParseUnixPath(endpoint, Tls::kAlways);
  EndpointAddress address;
  if (ConsumeScheme("http://", &endpoint)) {
    address.tls = Tls::kNever;
  } else if (ConsumeScheme("https://", &endpoint)) {
    address.tls = Tls::kAlways;
  }
  const bool is_url = address.tls != Tls::kIfConfigured;
  if (is_url) {
    endpoint = endpoint.substr(0, endpoint.find_first_of("/?#"));
    endpoint.remove_prefix(endpoint.rfind('@') + 1);
  } else if (endpoint.ends_with('/')) {
    endpoint.remove_suffix(1);
  }
  const HostPort place = SplitHostPort(endpoint);
  address.host = place.HasBrackets() ? place.host.substr(1, place.host.size() - 2) : place.host;
  address.port = place.port_text.value_or("");
  if (address.port.empty() || endpoint.find('/') != std::string_view::npos) return std::nullopt;
  // A URL writes the zone of an IPv6 address as "%25eth0".
  if (const size_t zone = address.host.find("%25"); is_url && zone != std::string::npos) {
    address.host.erase(zone + 1, 2);
  }
  return address;
}

bool IsLocalEndpoint(std::string_view endpoint) {
  const std::optional<EndpointAddress> address = ParseEndpoint(endpoint);
  return address.has_value() && (!address->path.empty() || address->host.starts_with("127.") ||
                                 address->host == "localhost" || address->host == "::1");
}

}  // namespace keyway::ctl
