// SPDX-License-Identifier: Apache-2.0
//
// JSON strings for code that writes JSON without a library.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace keyway {

// Returns the length of the valid UTF-8 character at the start of `text`, or 0 if there is none.
inline size_t MeasureUtf8Character(std::string_view text) {
  if (text.empty()) return 0;
  const auto byte = [text](size_t at) { return static_cast<uint8_t>(text[at]); };
  const uint8_t lead = byte(0);
  if (lead < 0x80) return 1;
  const size_t length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  if (lead < 0xc2 || lead > 0xf4 || length > text.size()) return 0;
  for (size_t at = 1; at < length; ++at) {
    if ((byte(at) & 0xc0) != 0x80) return 0;
  }
  const bool is_overlong = (lead == 0xe0 && byte(1) < 0xa0) || (lead == 0xf0 && byte(1) < 0x90);
  const bool is_surrogate = lead == 0xed && byte(1) >= 0xa0;
  const bool is_beyond_unicode = lead == 0xf4 && byte(1) >= 0x90;
  return is_overlong || is_surrogate || is_beyond_unicode ? 0 : length;
}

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

}  // namespace keyway
