// SPDX-License-Identifier: Apache-2.0
//
// Validation and percent-encoding of http:// and https:// URLs.
#pragma once

#include <string>
#include <string_view>

namespace keyway::http {

struct Url {
  std::string scheme;  // "http" or "https".
  std::string host;    // An IPv6 address keeps its brackets.
  std::string port;    // Empty if the URL names none.
  std::string path;    // Without a trailing slash.
  bool has_query = false;

  [[nodiscard]] bool IsTls() const { return scheme == "https"; }
  [[nodiscard]] bool IsIpAddress() const;
  [[nodiscard]] bool IsLoopback() const;
};

// Parses `text` with libcurl's parser, so `out->host` is the host that a request would connect to. The scheme is
// mandatory, and a user name is refused. Returns an error text, which never quotes the URL: it may hold a password.
std::string ParseUrl(const std::string& text, Url* out);

// Encodes every byte except the unreserved characters of RFC 3986 and those in `kept`.
std::string PercentEncode(std::string_view text, std::string_view kept = "");
// Decodes each %XX. Malformed escapes and plus signs stay unchanged.
std::string PercentDecode(std::string_view text);

}  // namespace keyway::http
