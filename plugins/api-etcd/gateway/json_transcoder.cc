// SPDX-License-Identifier: Apache-2.0
#include "gateway/json_transcoder.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/io/coded_stream.h>
#include <openssl/evp.h>

#include <array>
#include <bit>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <optional>
#include <utility>

#include "codec/wire.h"
#include "text/quote_json.h"

namespace keyway::api_etcd {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::io::CodedInputStream;

// It covers the responses of the key-value API, apart from nested transactions.
constexpr size_t kUsualDepth = 4;
constexpr size_t kUsualHeaderBytes = 256;

struct WireValue {
  uint64_t number = 0;
  std::string_view bytes;
};

struct FieldHead {
  int number = 0;
  uint32_t wire_type = 0;
  uint64_t value = 0;     // A number, or the length of the body.
  size_t head_bytes = 0;  // The tag, and the value that follows it.

  [[nodiscard]] size_t bytes() const { return head_bytes + (wire_type == kWireBytes ? value : 0); }
  // `input` starts with the complete field.
  [[nodiscard]] WireValue ReadValue(std::string_view input) const {
    return {.number = value, .bytes = input.substr(head_bytes, bytes() - head_bytes)};
  }
};

CodedInputStream OpenStream(std::string_view input) {
  return CodedInputStream(reinterpret_cast<const uint8_t*>(input.data()), static_cast<int>(input.size()));
}

bool ReadNumber(CodedInputStream* stream, uint32_t wire_type, uint64_t* number) {
  if (wire_type == kWireVarint) return stream->ReadVarint64(number);
  if (wire_type == kWireBytes) return stream->ReadVarint64(number) && *number <= INT32_MAX;
  if (wire_type == kWireFixed64) return stream->ReadLittleEndian64(number);
  uint32_t narrow = 0;
  if (wire_type != kWireFixed32 || !stream->ReadLittleEndian32(&narrow)) return false;
  *number = narrow;
  return true;
}

// Returns nothing if the head is incomplete or malformed.
std::optional<FieldHead> ReadFieldHead(std::string_view input) {
  CodedInputStream stream = OpenStream(input);
  const uint32_t tag = stream.ReadTag();
  FieldHead head = {.number = static_cast<int>(tag >> 3U), .wire_type = tag & 7U};
  if (tag == 0 || !ReadNumber(&stream, head.wire_type, &head.value)) return std::nullopt;
  head.head_bytes = static_cast<size_t>(stream.CurrentPosition());
  return head;
}

uint32_t FindWireType(const FieldDescriptor& field) {
  switch (field.type()) {
    case FieldDescriptor::TYPE_BYTES:
    case FieldDescriptor::TYPE_STRING:
    case FieldDescriptor::TYPE_MESSAGE:
      return kWireBytes;
    case FieldDescriptor::TYPE_DOUBLE:
      return kWireFixed64;
    case FieldDescriptor::TYPE_FLOAT:
      return kWireFixed32;
    default:
      return kWireVarint;
  }
}

void AppendNumber(std::string* json, auto number, auto... format) {
  std::array<char, 32> digits;  // NOLINT(cppcoreguidelines-pro-type-member-init): to_chars() fills it.
  json->append(digits.data(),
               std::to_chars(digits.data(), digits.data() + digits.size(), number, format...).ptr);
}

void AppendQuotedNumber(std::string* json, auto number) {
  json->push_back('"');
  AppendNumber(json, number);
  json->push_back('"');
}

// OpenSSL encodes in place, and several times faster than the SDK's portable function.
void AppendQuotedBase64(std::string* json, std::string_view bytes) {
  json->push_back('"');
  const size_t begin = json->size();
  const size_t end = begin + ((bytes.size() + 2) / 3 * 4);
  json->resize_and_overwrite(end + 1, [&](char* text, size_t /*capacity*/) {
    EVP_EncodeBlock(reinterpret_cast<uint8_t*>(text + begin), reinterpret_cast<const uint8_t*>(bytes.data()),
                    static_cast<int>(bytes.size()));
    text[end] = '"';  // It replaces OpenSSL's terminator.
    return end + 1;
  });
}

// Uses an exponent for the same numbers as Go's protojson package.
template <typename Real>
void AppendReal(std::string* json, Real number) {
  if (std::isnan(number)) {
    json->append(R"("NaN")");
  } else if (std::isinf(number)) {
    json->append(number > 0 ? R"("Infinity")" : R"("-Infinity")");
  } else {
    const Real size = std::abs(number);
    const bool is_plain = size == 0 || (size >= static_cast<Real>(1e-6) && size < static_cast<Real>(1e21));
    AppendNumber(json, number, is_plain ? std::chars_format::fixed : std::chars_format::scientific);
  }
}

// Returns false for the fixed-width and zigzag integers, which no message in lib/proto has.
bool AppendValue(const FieldDescriptor& field, const WireValue& value, std::string* json) {
  switch (field.type()) {
    case FieldDescriptor::TYPE_BYTES:
      AppendQuotedBase64(json, value.bytes);
      return true;
    case FieldDescriptor::TYPE_STRING:
      AppendQuotedJson(value.bytes, json);
      return true;
    case FieldDescriptor::TYPE_INT64:
      AppendQuotedNumber(json, static_cast<int64_t>(value.number));
      return true;
    case FieldDescriptor::TYPE_UINT64:
      AppendQuotedNumber(json, value.number);
      return true;
    case FieldDescriptor::TYPE_ENUM:
      if (const auto* const named =
              field.enum_type()->FindValueByNumber(static_cast<int32_t>(value.number))) {
        AppendQuotedJson(named->name(), json);
        return true;
      }
      [[fallthrough]];
    case FieldDescriptor::TYPE_INT32:
      AppendNumber(json, static_cast<int32_t>(value.number));
      return true;
    case FieldDescriptor::TYPE_UINT32:
      AppendNumber(json, static_cast<uint32_t>(value.number));
      return true;
    case FieldDescriptor::TYPE_BOOL:
      json->append(value.number != 0 ? "true" : "false");
      return true;
    case FieldDescriptor::TYPE_DOUBLE:
      AppendReal(json, std::bit_cast<double>(value.number));
      return true;
    case FieldDescriptor::TYPE_FLOAT:
      AppendReal(json, std::bit_cast<float>(static_cast<uint32_t>(value.number)));
      return true;
    case FieldDescriptor::TYPE_MESSAGE:  // Only the value of a map is converted in one piece.
      return JsonTranscoder(field.message_type(), value.bytes.size()).Add(value.bytes, json).code == KW_OK;
    default:
      return false;
  }
}

// Every map in lib/proto has strings as keys. A missing key or value has its type's default.
bool AppendMapEntry(const FieldDescriptor& field, std::string_view entry, std::string* json) {
  WireValue key;
  WireValue value;
  while (!entry.empty()) {
    const std::optional<FieldHead> head = ReadFieldHead(entry);
    if (!head || head->bytes() > entry.size()) return false;
    (head->number == 1 ? key : value) = head->ReadValue(entry);
    entry.remove_prefix(head->bytes());
  }
  AppendQuotedJson(key.bytes, json);
  json->push_back(':');
  return AppendValue(*field.message_type()->map_value(), value, json);
}

bool AppendPackedNumbers(const FieldDescriptor& field, std::string_view packed, std::string* json) {
  CodedInputStream stream = OpenStream(packed);
  for (WireValue value;
       ReadNumber(&stream, FindWireType(field), &value.number) && AppendValue(field, value, json);) {
    if (std::cmp_equal(stream.CurrentPosition(), packed.size())) return true;
    json->push_back(',');
  }
  return false;
}

}  // namespace

JsonTranscoder::JsonTranscoder(const google::protobuf::Descriptor* type, size_t message_bytes) {
  open_messages_.reserve(kUsualDepth);
  open_messages_.push_back({.type = type, .bytes_left = message_bytes});
}

Status JsonTranscoder::Add(std::string_view bytes, std::string* json) {
  // Base64 makes four bytes of three, and the rest is an estimate for the names.
  json->reserve(json->size() + (bytes.size() * 7 / 4) + kUsualHeaderBytes);
  if (!std::exchange(has_begun_, true)) json->push_back('{');
  const bool is_buffered = !buffer_.empty();
  std::string_view rest = is_buffered ? buffer_.append(bytes) : bytes;
  while (!open_messages_.empty()) {
    const size_t bytes_left = open_messages_.back().bytes_left;
    if (bytes_left == 0) {
      CloseList(json);
      json->push_back('}');
      open_messages_.pop_back();
      continue;
    }
    const size_t used_bytes = ConvertNext(rest.substr(0, bytes_left), json);
    if (used_bytes == 0 && rest.size() >= bytes_left) {
      return {KW_INTERNAL, "internal error: the response has a malformed field"};
    }
    if (used_bytes == 0) break;
    rest.remove_prefix(used_bytes);
  }
  if (!is_buffered || rest.size() != buffer_.size()) std::string(rest).swap(buffer_);
  return {};
}

size_t JsonTranscoder::ConvertNext(std::string_view input, std::string* json) {
  OpenMessage& message = open_messages_.back();
  const std::optional<FieldHead> head = ReadFieldHead(input);
  if (!head || head->bytes() > message.bytes_left) return 0;
  const FieldDescriptor* const field = message.type->FindFieldByNumber(head->number);
  const bool is_single = field != nullptr && head->wire_type == FindWireType(*field);
  if (is_single && field->type() == FieldDescriptor::TYPE_MESSAGE && !field->is_map()) {
    BeginValue(*field, json);
    json->push_back('{');
    message.bytes_left -= head->bytes();
    open_messages_.push_back({.type = field->message_type(), .bytes_left = head->value});
    return head->head_bytes;
  }
  if (head->bytes() > input.size()) return 0;
  const WireValue value = head->ReadValue(input);
  // JSON omits unknown fields.
  if (is_single || (field != nullptr && field->is_packable() && !value.bytes.empty())) {
    BeginValue(*field, json);
    const bool is_valid = !is_single        ? AppendPackedNumbers(*field, value.bytes, json)
                          : field->is_map() ? AppendMapEntry(*field, value.bytes, json)
                                            : AppendValue(*field, value, json);
    if (!is_valid) return 0;
  }
  message.bytes_left -= head->bytes();
  return head->bytes();
}

void JsonTranscoder::BeginValue(const FieldDescriptor& field, std::string* json) {
  OpenMessage& message = open_messages_.back();
  if (message.maybe_open_list == &field) {
    json->push_back(',');
    return;
  }
  CloseList(json);
  if (std::exchange(message.has_field, true)) json->push_back(',');
  json->append("\"").append(field.name()).append("\":");
  if (!field.is_repeated()) return;
  json->push_back(field.is_map() ? '{' : '[');
  message.maybe_open_list = &field;
}

void JsonTranscoder::CloseList(std::string* json) {
  const FieldDescriptor* const maybe_list = std::exchange(open_messages_.back().maybe_open_list, nullptr);
  if (maybe_list != nullptr) json->push_back(maybe_list->is_map() ? '}' : ']');
}

}  // namespace keyway::api_etcd
