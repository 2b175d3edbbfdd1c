// SPDX-License-Identifier: Apache-2.0
#include "host/config/bounds.h"

#include <algorithm>
#include <string>

namespace keyway {
namespace {

// Returns the position of the last byte of the string that starts at `at`.
size_t FindStringEnd(std::string_view text, size_t at) {
  const char quote = text[at];
  const std::string triple(3, quote);
  const bool is_multiline = text.substr(at).starts_with(triple);
  for (at += is_multiline ? 3 : 1; at < text.size(); ++at) {
    if (quote == '"' && text[at] == '\\') {
      ++at;
    } else if (!is_multiline && (text[at] == quote || text[at] == '\n')) {
      return at;
    } else if (is_multiline && text.substr(at).starts_with(triple)) {
      // Up to two further quotes belong to the string.
      return std::min({text.find_first_not_of(quote, at), text.size(), at + 5}) - 1;
    }
  }
  return text.size();
}

ConfigError ErrorAtOffset(std::string_view text, size_t at, std::string message) {
  const std::string_view before = text.substr(0, at);
  const size_t line_start = before.rfind('\n') + 1;
  return {{static_cast<uint32_t>(std::ranges::count(before, '\n') + 1),
           static_cast<uint32_t>(at - line_start + 1)},
          std::move(message)};
}

}  // namespace

std::optional<ConfigError> CheckTomlBounds(std::string_view text) {
  size_t parts = 1, depth = 0, items = 0;
  for (size_t at = 0; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '"' || c == '\'') {
      at = FindStringEnd(text, at);
    } else if (c == '#') {
      at = std::min(text.find('\n', at), text.size()) - 1;
    } else if (c == '.' && ++parts > kTomlKeyPartsMax) {
      return ErrorAtOffset(text, at,
                           "a key has more than " + std::to_string(kTomlKeyPartsMax) + " dotted parts");
    } else if ((c == '[' || c == '{') && ++depth > kTomlNestingMax) {
      return ErrorAtOffset(
          text, at, "arrays and tables are nested more than " + std::to_string(kTomlNestingMax) + " deep");
    } else if ((c == ']' || c == '}') && depth > 0) {
      --depth;
    }
    if (c == '\n' || c == '=' || c == ',') parts = 1;
    if ((c == '=' || c == ',' || c == '[') && ++items > kTomlItemsMax) {
      return ErrorAtOffset(
          text, at,
          "the file has more than " + std::to_string(kTomlItemsMax) + " tables, keys and array elements");
    }
  }
  return std::nullopt;
}

}  // namespace keyway
