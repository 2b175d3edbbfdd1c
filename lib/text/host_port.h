// SPDX-License-Identifier: Apache-2.0
//
// The HOST[:PORT] part of a URL. Each parser keeps its own schemes and error texts, because they imitate different programs.
#pragma once

#include <arpa/inet.h>

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway {

struct HostPort {
  std::string_view host;  // An IPv6 address keeps its brackets.
  std::optional<std::string_view> port_text;
  std::optional<uint16_t> port;  // It is set if the text is a number up to 65535.

  [[nodiscard]] bool HasBrackets() const { return host.starts_with('[') && host.ends_with(']'); }
  [[nodiscard]] bool IsLoopback() const {
    in_addr address = {};
    return host == "localhost" || host == "[::1]" ||
           (host.starts_with("127.") && ::inet_pton(AF_INET, std::string(host).c_str(), &address) == 1);
  }
};

// The result points into `text`.
inline HostPort SplitHostPort(std::string_view text) {
  const size_t colon = text.find_last_of(":]");
  if (colon == std::string_view::npos || text[colon] == ']') return {text, std::nullopt, std::nullopt};
  const std::string_view digits = text.substr(colon + 1);
  uint16_t port = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), port);
  const bool is_port = error == std::errc() && end == digits.data() + digits.size();
  return {text.substr(0, colon), digits, is_port ? std::optional(port) : std::nullopt};
}

}  // namespace keyway
