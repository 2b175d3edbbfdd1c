// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace keyway {

// Calls `visit(field, number, bytes)` for each field of a Protobuf message that has only varints and byte strings.
// Returns false if the message is malformed.
template <typename Visit>
bool VisitMessageFields(std::string_view message, const Visit& visit) {
  const auto read_varint = [&message](uint64_t* number) {
    for (int shift = 0; shift < 64 && !message.empty(); shift += 7) {
      const auto byte = static_cast<uint8_t>(message[0]);
      message.remove_prefix(1);
      *number |= uint64_t{byte & 0x7fU} << shift;
      if (byte < 0x80) return true;
    }
    return false;
  };
  while (!message.empty()) {
    uint64_t tag = 0, number = 0;
    if (!read_varint(&tag) || !read_varint(&number)) return false;
    const bool is_bytes = (tag & 7) == 2;
    if ((tag & 7) != 0 && (!is_bytes || number > message.size())) return false;
    visit(static_cast<uint32_t>(tag >> 3), number, message.substr(0, is_bytes ? number : 0));
    if (is_bytes) message.remove_prefix(number);
  }
  return true;
}

// The last values of a small message's fields, by their numbers. An absent field is 0 or empty.
struct MessageFields {
  static constexpr size_t kFieldsMax = 18;

  explicit MessageFields(std::string_view message) {
    is_valid = VisitMessageFields(message, [this](uint32_t field, uint64_t number, std::string_view value) {
      if (field == 0 || field >= kFieldsMax) return;
      numbers[field] = number;
      bytes[field] = value;
    });
  }

  std::array<uint64_t, kFieldsMax> numbers = {};  // For a byte string, this is its length.
  std::array<std::string_view, kFieldsMax> bytes = {};
  bool is_valid = false;
};

}  // namespace keyway
