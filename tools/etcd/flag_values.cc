// SPDX-License-Identifier: Apache-2.0
#include "flag_values.h"

#include <algorithm>

namespace keyway::etcd_flags {
namespace {

// Removes and returns the prefix of `text` that ends at `end`, which may be npos.
std::string_view TakePrefix(std::string_view* text, size_t end) {
  const std::string_view prefix = text->substr(0, end);
  text->remove_prefix(prefix.size());
  return prefix;
}

}  // namespace

std::string Lowercase(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return lower;
}

std::vector<std::string> Split(std::string_view text, char separator) {
  std::vector<std::string> parts;
  while (!text.empty()) {
    const std::string_view part = TrimSpace(TakePrefix(&text, text.find(separator)));
    if (!text.empty()) text.remove_prefix(1);
    if (!part.empty()) parts.emplace_back(part);
  }
  return parts;
}

std::string Join(const std::vector<std::string>& parts, char separator) {
  std::string text;
  for (const std::string& part : parts) {
    if (&part != parts.data()) text += separator;
    text += part;
  }
  return text;
}

bool ParseDuration(std::string_view text, int64_t* ms) {
  constexpr int64_t kNsPerMs = 1'000'000;
  int64_t ns = 0;
  if (!go_syntax::ParseDurationNs(text, &ns)) return false;
  *ms = ns / kNsPerMs + (ns % kNsPerMs == 0 ? 0 : ns < 0 ? -1 : 1);
  return true;
}

std::string NormalizeUrl(std::string* url) {
  std::string_view rest = TrimSpace(*url);
  const std::string scheme = Lowercase(TakePrefix(&rest, rest.find(':')));
  rest = rest.substr(0, rest.find_first_of("?#"));
  if (scheme == "unix" || scheme == "unixs") {
    rest.remove_prefix(std::min<size_t>(rest.starts_with("://") ? 3 : 1, rest.size()));
    if (rest.empty()) return "the socket path is missing";
  } else if (scheme == "http" || scheme == "https" || scheme == "tcp") {
    if (!rest.starts_with("://")) return "expected the form " + scheme + "://HOST:PORT";
    rest.remove_prefix(3);
    std::string_view place = rest.substr(0, rest.find('/'));
    if (rest.size() > place.size() + 1) return "the URL must not contain a path";
    const size_t user_bytes = place.rfind('@') + 1;  // Without a user, npos + 1 is 0.
    place.remove_prefix(user_bytes);
    rest.remove_prefix(user_bytes);
    const size_t colon = place.rfind(':');
    uint64_t port = 0;
    if (colon == std::string_view::npos ||
        go_syntax::ParseUint(place.substr(colon + 1), 10, &port) != std::errc() || port > 65535) {
      return "expected HOST:PORT with a port from 0 to 65535";
    }
    const std::string_view host = place.substr(0, colon);
    const bool is_ipv6 = host.starts_with('[') && host.ends_with(']');
    if (host.find_first_of(is_ipv6 ? " \t\r\n" : " \t\r\n:[]") != std::string_view::npos) {
      return "the host must be a name, an IPv4 address or an IPv6 address in brackets";
    }
  } else {
    return "the scheme must be http, https, unix or unixs";
  }
  *url = scheme + "://" + std::string(rest);
  return "";
}

}  // namespace keyway::etcd_flags
