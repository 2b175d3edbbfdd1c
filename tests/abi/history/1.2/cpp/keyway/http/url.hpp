// SPDX-License-Identifier: Apache-2.0
//
// Validation and percent-encoding of http:// and https:// URLs.
#pragma once

#include <arpa/inet.h>
#include <strings.h>

#include <charconv>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "keyway/http/curl.hpp"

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
inline std::string ParseUrl(const std::string& text, Url* out);

// Encodes every byte except the unreserved characters of RFC 3986 and those in `kept`.
inline std::string PercentEncode(std::string_view text, std::string_view kept = "");
// Decodes each %XX. Malformed escapes and plus signs stay unchanged.
inline std::string PercentDecode(std::string_view text);

// ---- implementation ----

inline bool Url::IsIpAddress() const {
  in_addr address = {};
  return host.starts_with('[') || inet_pton(AF_INET, host.c_str(), &address) == 1;
}

inline bool Url::IsLoopback() const {
  // libcurl resolves localhost and its subdomains itself, as RFC 6761 asks.
  return host == "localhost" || host.ends_with(".localhost") || host == "[::1]" ||
         (IsIpAddress() && host.starts_with("127."));
}

inline std::string ParseUrl(const std::string& text, Url* out) {
  if (strncasecmp(text.c_str(), "http://", 7) != 0 && strncasecmp(text.c_str(), "https://", 8) != 0) {
    return "the URL must begin with https://, or with http:// for an unencrypted connection";
  }
  std::string error;
  const Curl* const curl = LoadCurl(&error);
  if (curl == nullptr) return error;
  const std::unique_ptr<CURLU, decltype(curl->url_cleanup)> url(curl->url(), curl->url_cleanup);
  if (url == nullptr || text.find_first_of(std::string_view("#\0", 2)) != std::string::npos ||
      curl->url_set(url.get(), CURLUPART_URL, text.c_str(), CURLU_PATH_AS_IS) != CURLUE_OK) {
    return "the URL is malformed: expected https://HOST[:PORT][/PATH]";
  }
  const auto read_part = [&](CURLUPart part) {
    char* value = nullptr;
    std::string copy = curl->url_get(url.get(), part, &value, 0) == CURLUE_OK ? value : "";
    curl->free(value);
    return copy;
  };
  if (!read_part(CURLUPART_USER).empty() || !read_part(CURLUPART_PASSWORD).empty()) {
    return "the URL must not contain a user name or password, because it appears in logs";
  }
  *out = {.scheme = read_part(CURLUPART_SCHEME),
          .host = read_part(CURLUPART_HOST),
          .port = read_part(CURLUPART_PORT),
          .path = read_part(CURLUPART_PATH),
          .has_query = text.find('?') != std::string::npos};
  while (out->path.ends_with('/')) out->path.pop_back();
  return "";
}

inline std::string PercentEncode(std::string_view text, std::string_view kept) {
  constexpr std::string_view kUnreserved = "-._~", kHexDigits = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    const bool is_alphanumeric = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    if (is_alphanumeric || kUnreserved.find(c) != std::string_view::npos ||
        kept.find(c) != std::string_view::npos) {
      out += c;
    } else {
      const auto byte = static_cast<uint8_t>(c);
      out.append({'%', kHexDigits[byte >> 4], kHexDigits[byte & 15]});
    }
  }
  return out;
}

inline std::string PercentDecode(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    uint8_t byte = 0;
    const char* const digits = text.data() + i + 1;
    if (text[i] == '%' && i + 2 < text.size() &&
        std::from_chars(digits, digits + 2, byte, 16).ptr == digits + 2) {
      out += static_cast<char>(byte);
      i += 2;
    } else {
      out += text[i];
    }
  }
  return out;
}

}  // namespace keyway::http
