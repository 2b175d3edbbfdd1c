// SPDX-License-Identifier: Apache-2.0
//
// JSON strings for code that writes JSON without a library.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/utf8.hpp"

namespace keyway {

// Appends `text` as a JSON string, with its quotes. Each byte that is not valid UTF-8 becomes U+FFFD.
inline void AppendQuotedJson(std::string_view text, std::string* out) {
  constexpr std::string_view kHex = "0123456789abcdef";
  out->push_back('"');
  while (!text.empty()) {
    const auto byte = static_cast<uint8_t>(text[0]);
    const size_t length = MeasureUtf8Character(text);
    if (byte == '"' || byte == '\\') {
      out->append({'\\', text[0]});
    } else if (byte == '\n') {
      out->append("\\n");
    } else if (byte < 0x20 || byte == 0x7f) {
      out->append("\\u00").append({kHex[byte >> 4], kHex[byte & 15]});
    } else {
      out->append(length == 0 ? "\\ufffd" : text.substr(0, length));
    }
    text.remove_prefix(length == 0 ? 1 : length);
  }
  out->push_back('"');
}

inline std::string QuoteJson(std::string_view text) {
  std::string quoted;
  AppendQuotedJson(text, &quoted);
  return quoted;
}

inline std::string JoinJsonArray(const std::vector<std::string>& items) {
  std::string text;
  for (const std::string& item : items) text.append(text.empty() ? "" : ",").append(item);
  return "[" + text + "]";
}

}  // namespace keyway
