// SPDX-License-Identifier: Apache-2.0
//
// The proxy that HTTP_PROXY, HTTPS_PROXY and NO_PROXY select, by Go's rules, and the messages that open a tunnel through it
// (RFC 9110, section 9.3.6).
#pragma once

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>
#include <string_view>

#include "keyway/base64.hpp"
#include "keyway/dns/config.hpp"
#include "keyway/url.hpp"

namespace keyway::http_proxy {

inline constexpr size_t kResponseBytesMax = 16 << 10;
inline constexpr std::string_view kResponseEnd = "\r\n\r\n";

struct Proxy {
  Url url;                  // Its text has no password.
  std::string credentials;  // "USER:PASSWORD", or empty.
};

namespace detail {

inline std::string_view ReadVariable(const char* upper, const char* lower) {
  for (const char* const name : {upper, lower}) {
    if (const char* const value = std::getenv(name); value != nullptr && *value != '\0') return value;
  }
  return "";
}

// An IPv4 address is mapped into IPv6.
using Ip = std::array<uint8_t, 16>;
inline std::optional<Ip> ParseIp(std::string_view text) {
  Ip ip = {};
  const std::string mapped = (text.find(':') == std::string_view::npos ? "::ffff:" : "") + std::string(text);
  return inet_pton(AF_INET6, mapped.c_str(), ip.data()) == 1 ? std::optional(ip) : std::nullopt;
}

inline bool IsInNetwork(const Ip& ip, std::string_view network) {
  const std::string_view base = network.substr(0, network.find('/')),
                         length = network.substr(base.size() + 1);
  const std::optional<Ip> first = ParseIp(base);
  uint8_t given = 0;
  if (!first.has_value() ||
      std::from_chars(length.data(), length.data() + length.size(), given).ec != std::errc())
    return false;
  const size_t bits = given + (base.find(':') == std::string_view::npos ? 96 : 0);
  if (bits > ip.size() * 8) return false;
  for (size_t bit = 0; bit < bits; ++bit) {
    if (((ip[bit / 8] ^ (*first)[bit / 8]) & (0x80 >> bit % 8)) != 0) return false;
  }
  return true;
}

// `entry` is one element of NO_PROXY: *, a network, or an address or domain with an optional port.
inline bool IsExemptedBy(std::string_view entry, const Url& target) {
  const std::optional<Ip> ip = ParseIp(target.host);
  if (entry == "*") return true;
  if (entry.find('/') != std::string_view::npos) return ip.has_value() && IsInNetwork(*ip, entry);
  Url listed;
  if (std::string ignored; ParseUrl("tcp://" + std::string(entry), &listed, &ignored)) {
    if (listed.port != target.port) return false;
    entry = listed.host;
  }
  if (ip.has_value()) return ParseIp(entry) == ip;
  if (entry.starts_with("*.")) entry.remove_prefix(1);
  const std::string suffix = (entry.starts_with('.') ? "" : ".") + std::string(entry);
  const std::string_view host = target.host;
  return dns::IsSameName(host, entry) ||
         (host.size() > suffix.size() && dns::IsSameName(host.substr(host.size() - suffix.size()), suffix));
}

inline std::string DecodePercents(std::string_view text) {
  std::string decoded;
  for (size_t at = 0; at < text.size(); ++at) {
    auto byte = static_cast<uint8_t>(text[at]);
    if (byte == '%' && at + 2 < text.size() &&
        std::from_chars(&text[at + 1], &text[at + 1] + 2, byte, 16).ec == std::errc()) {
      at += 2;
    }
    decoded.push_back(static_cast<char>(byte));
  }
  return decoded;
}

}  // namespace detail

// Returns the proxy for `target`: that of HTTPS_PROXY if `target.is_tls`, and else that of HTTP_PROXY. There is none for
// this machine, for a host in NO_PROXY, or if the variable has another scheme than http://.
inline std::optional<Proxy> FindProxy(const Url& target) {
  std::string_view text = target.is_tls ? detail::ReadVariable("HTTPS_PROXY", "https_proxy")
                                        : detail::ReadVariable("HTTP_PROXY", "http_proxy");
  if (text.empty() || target.is_unix || target.host.empty()) return std::nullopt;
  const std::string exempt =
      "localhost,127.0.0.0/8,::1,0.0.0.0,::," + std::string(detail::ReadVariable("NO_PROXY", "no_proxy"));
  for (const std::string_view entry : dns::SplitFields(exempt, ", \t")) {
    if (detail::IsExemptedBy(entry, target)) return std::nullopt;
  }
  constexpr std::string_view kScheme = "http://";
  if (text.starts_with(kScheme)) text.remove_prefix(kScheme.size());
  if (text.find("://") != std::string_view::npos) return std::nullopt;
  text = text.substr(0, text.find('/'));
  Proxy proxy;
  if (const size_t at = text.rfind('@'); at != std::string_view::npos) {
    proxy.credentials = detail::DecodePercents(text.substr(0, at));
    if (text.substr(0, at).find(':') == std::string_view::npos) proxy.credentials += ':';
    text.remove_prefix(at + 1);
  }
  const std::string url = std::string(kScheme).append(text);
  std::string ignored;
  if (!ParseUrl(url, &proxy.url, &ignored) && !ParseUrl(url + ":80", &proxy.url, &ignored))
    return std::nullopt;
  return proxy;
}

inline std::string FormatTunnelRequest(const Proxy& proxy, const Url& target) {
  const bool is_ipv6 = target.host.find(':') != std::string::npos;
  const std::string authority =
      (is_ipv6 ? "[" + target.host + "]" : target.host) + ":" + std::to_string(target.port);
  std::string request = "CONNECT " + authority + " HTTP/1.1\r\nHost: " + authority + "\r\n";
  if (!proxy.credentials.empty())
    request += "Proxy-Authorization: Basic " + EncodeBase64(proxy.credentials) + "\r\n";
  return request + "\r\n";
}

// Takes the proxy's response up to kResponseEnd, or up to its end. Returns why there is no tunnel, or nothing if it is open.
inline std::optional<std::string> FindTunnelRefusal(std::string_view response) {
  const auto fields = dns::SplitFields(response.substr(0, response.find('\r')));
  const bool is_http = response.ends_with(kResponseEnd) && fields.size() >= 2 &&
                       fields[0].starts_with("HTTP/") && fields[1].size() == 3 &&
                       fields[1].find_first_not_of("0123456789") == std::string_view::npos;
  if (!is_http) return "no valid response to CONNECT";
  if (fields[1].starts_with('2')) return std::nullopt;
  return "status " + std::string(fields[1]) + " in response to CONNECT";
}

}  // namespace keyway::http_proxy
