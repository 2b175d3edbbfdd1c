// SPDX-License-Identifier: Apache-2.0
#include "flag_values.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "text/host_port.h"

namespace keyway::etcd_flags {

std::string Lowercase(std::string_view text) { return absl::AsciiStrToLower(std::string(text)); }

std::vector<std::string> Split(std::string_view text, char separator) {
  std::vector<std::string> parts;
  for (const auto& piece : absl::StrSplit(std::string(text), separator)) {
    const std::string_view part = TrimSpace({piece.data(), piece.size()});
    if (!part.empty()) parts.emplace_back(part);
  }
  return parts;
}

std::string Join(const std::vector<std::string>& parts, char separator) {
  return absl::StrJoin(parts, std::string(1, separator));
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
  const std::string scheme = Lowercase(rest.substr(0, rest.find(':')));
  rest.remove_prefix(scheme.size());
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
    const HostPort split = SplitHostPort(place);
    if (!split.port.has_value()) return "expected HOST:PORT with a port from 0 to 65535";
    if (split.host.find_first_of(split.HasBrackets() ? " \t\r\n" : " \t\r\n:[]") != std::string_view::npos) {
      return "the host must be a name, an IPv4 address or an IPv6 address in brackets";
    }
  } else {
    return "the scheme must be http, https, unix or unixs";
  }
  *url = scheme + "://" + std::string(rest);
  return "";
}

}  // namespace keyway::etcd_flags
