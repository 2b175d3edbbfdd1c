// SPDX-License-Identifier: Apache-2.0
//
// Base64 and base64url (RFC 4648, sections 4 and 5).
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway {

class Base64Alphabet {
 public:
  static constexpr uint8_t kNoDigit = 0xff;

  constexpr explicit Base64Alphabet(std::string_view digits) : digits_(digits) {
    values_.fill(kNoDigit);
    for (size_t i = 0; i < digits.size(); ++i)
      values_[static_cast<uint8_t>(digits[i])] = static_cast<uint8_t>(i);
  }
  [[nodiscard]] constexpr std::string_view digits() const { return digits_; }
  [[nodiscard]] constexpr uint8_t ValueOf(char digit) const { return values_[static_cast<uint8_t>(digit)]; }

 private:
  std::string_view digits_;
  std::array<uint8_t, 256> values_ = {};
};

inline constexpr Base64Alphabet kBase64Standard{
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"};
inline constexpr Base64Alphabet kBase64Url{
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"};

inline std::string EncodeUnpaddedBase64(std::string_view bytes, const Base64Alphabet& alphabet) {
  std::string text;
  text.reserve((bytes.size() + 2) / 3 * 4);
  for (size_t at = 0; at < bytes.size(); at += 3) {
    const size_t count = std::min<size_t>(3, bytes.size() - at);
    uint32_t group = 0;
    for (size_t i = 0; i < 3; ++i)
      group = group << 8 | (i < count ? static_cast<uint8_t>(bytes[at + i]) : 0U);
    for (size_t i = 0; i <= count; ++i) text += alphabet.digits()[group >> (18 - 6 * i) & 63];
  }
  return text;
}

// Uses the standard alphabet, with padding.
inline std::string EncodeBase64(std::string_view bytes) {
  std::string text = EncodeUnpaddedBase64(bytes, kBase64Standard);
  text.resize((text.size() + 3) / 4 * 4, '=');
  return text;
}

// Uses the URL-safe alphabet, without padding.
inline std::string EncodeBase64Url(std::string_view bytes) { return EncodeUnpaddedBase64(bytes, kBase64Url); }

// Returns nothing if `text` has an impossible length or a character that is not a digit. Unused trailing bits are ignored.
inline std::optional<std::string> DecodeUnpaddedBase64(std::string_view text,
                                                       const Base64Alphabet& alphabet) {
  if (text.size() % 4 == 1) return std::nullopt;
  std::string bytes(text.size() * 3 / 4, '\0');
  char* out = bytes.data();
  uint32_t bits = 0, bit_count = 0;
  for (const char digit : text) {
    const uint8_t value = alphabet.ValueOf(digit);
    if (value == Base64Alphabet::kNoDigit) return std::nullopt;
    bits = bits << 6 | value;
    bit_count += 6;
    if (bit_count < 8) continue;
    bit_count -= 8;
    *out++ = static_cast<char>(bits >> bit_count);
  }
  return bytes;
}

// The same, but `text` must be padded to a multiple of four characters.
inline std::optional<std::string> DecodeBase64(std::string_view text,
                                               const Base64Alphabet& alphabet = kBase64Standard) {
  if (text.size() % 4 != 0) return std::nullopt;
  for (int i = 0; i < 2 && text.ends_with('='); ++i) text.remove_suffix(1);
  return DecodeUnpaddedBase64(text, alphabet);
}

}  // namespace keyway
