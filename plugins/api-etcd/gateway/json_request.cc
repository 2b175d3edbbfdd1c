// SPDX-License-Identifier: Apache-2.0
//
// Converts the JSON of a gateway request to protobuf's wire format.
//
// libprotobuf's own JSON parser is not used, because it accepts trailing commas, unquoted names and duplicate fields,
// and it refuses some numbers and base64 strings that etcd accepts. nlohmann-json checks the syntax here, and
// RequestConverter applies the rules of Go's protojson package. No document tree is built, so memory use is
// proportional to the size of the request.
#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>
#include <vector>

#include "codec/wire.h"
#include "gateway/json_messages.h"
#include "gateway/json_scalars.h"
#include "keyway/slice.hpp"

namespace keyway::api_etcd {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

// Each level copies the bytes of the levels within it, so the depth multiplies the work for a request.
constexpr size_t kMessageDepthMax = 63;
// The limit of Go's encoding/json, for the value of an unknown field.
constexpr size_t kSkippedDepthMax = 10000;

const FieldDescriptor* FindJsonField(const Descriptor& type, const std::string& name) {
  for (int i = 0; i < type.field_count(); ++i) {
    if (type.field(i)->json_name() == name || type.field(i)->name() == name) return type.field(i);
  }
  return nullptr;
}

// Returns the varint for `text`, or nothing if `field` is not an integer field or cannot hold the value.
std::optional<uint64_t> ToVarint(const FieldDescriptor& field, std::string_view text) {
  uint64_t positive_max = 0;
  uint64_t negative_max = 0;
  switch (field.type()) {
    case FieldDescriptor::TYPE_INT64:
      positive_max = INT64_MAX;
      negative_max = positive_max + 1;
      break;
    case FieldDescriptor::TYPE_INT32:
    case FieldDescriptor::TYPE_ENUM:
      positive_max = INT32_MAX;
      negative_max = positive_max + 1;
      break;
    case FieldDescriptor::TYPE_UINT64:
      positive_max = UINT64_MAX;
      break;
    case FieldDescriptor::TYPE_UINT32:
      positive_max = UINT32_MAX;
      break;
    default:
      return std::nullopt;  // No request of etcd has a floating-point, fixed-width or zigzag field.
  }
  const std::optional<JsonInteger> integer = ParseJsonInteger(text);
  if (!integer || integer->magnitude > (integer->is_negative ? negative_max : positive_max))
    return std::nullopt;
  return integer->is_negative ? 0 - integer->magnitude : integer->magnitude;
}

// Receives the parser's events. Each handler returns false to refuse the request, after setting error().
class RequestConverter final : public nlohmann::json_sax<nlohmann::json> {
 public:
  RequestConverter(const Descriptor* type, std::string* out) : type_(type), out_(out) {}

  const std::string& error() const { return error_; }

  bool start_object(size_t /*count*/) override {
    if (open_.empty()) return OpenMessage(type_);
    if (IsSkipping()) return EnterSkipped();
    if (field().type() != FieldDescriptor::TYPE_MESSAGE) return RefuseValue();
    return BeginValue() && OpenMessage(field().message_type());
  }

  bool end_object() override {
    if (skipped_depth_ != 0) return LeaveSkipped();
    std::string bytes = std::move(open_.back().bytes);
    open_.pop_back();
    if (!open_.empty()) return WriteBytes(bytes);
    *out_ = std::move(bytes);
    return true;
  }

  bool key(std::string& name) override {
    if (skipped_depth_ != 0) return true;
    Message& message = open_.back();
    message.maybe_field = FindJsonField(*message.type, name);
    if (message.maybe_field == nullptr) return true;
    if (std::ranges::count(message.seen, message.maybe_field) != 0) {
      return Refuse("duplicate field \"" + name + "\"");
    }
    message.seen.push_back(message.maybe_field);
    return true;
  }

  bool start_array(size_t /*count*/) override {
    if (IsSkipping()) return EnterSkipped();
    if (!field().is_repeated() || open_.back().is_in_array) return RefuseValue();
    open_.back().is_in_array = true;
    return true;
  }

  bool end_array() override {
    if (skipped_depth_ != 0) return LeaveSkipped();
    open_.back().is_in_array = false;
    return true;
  }

  // A null leaves its field unset. It is not valid as an element of an array.
  bool null() override { return IsSkipping() || !open_.back().is_in_array || RefuseValue(); }

  bool boolean(bool value) override {
    if (IsSkipping()) return true;
    if (field().type() != FieldDescriptor::TYPE_BOOL) return RefuseValue();
    return BeginValue() && WriteVarint(value ? 1 : 0);
  }

  bool number_integer(int64_t value) override { return WriteNumber(std::to_string(value)); }
  bool number_unsigned(uint64_t value) override { return WriteNumber(std::to_string(value)); }
  bool number_float(double /*rounded*/, const std::string& text) override { return WriteNumber(text); }

  bool string(std::string& text) override {
    if (IsSkipping()) return true;
    switch (field().type()) {
      case FieldDescriptor::TYPE_STRING:
        return BeginValue() && WriteBytes(text);
      case FieldDescriptor::TYPE_BYTES: {
        const std::optional<std::string> bytes = DecodeJsonBytes(std::move(text));
        return bytes ? BeginValue() && WriteBytes(*bytes) : RefuseValue();
      }
      case FieldDescriptor::TYPE_ENUM: {
        // An unknown name is skipped, like an unknown field.
        const auto* const value = field().enum_type()->FindValueByName(text);
        return BeginValue() && (value == nullptr || WriteVarint(static_cast<uint64_t>(value->number())));
      }
      default:
        return WriteNumber(text);
    }
  }

  bool binary(binary_t& /*bytes*/) override { return RefuseValue(); }  // JSON text has no such value.

  bool parse_error(size_t position, const std::string& /*token*/,
                   const nlohmann::json::exception& /*cause*/) override {
    return Refuse("invalid JSON at byte " + std::to_string(position));
  }

 private:
  // A JSON object whose closing brace has not been read yet.
  struct Message {
    const Descriptor* type = nullptr;
    std::string bytes;
    const FieldDescriptor* maybe_field = nullptr;  // Null while the current name is unknown.
    bool is_in_array = false;
    std::vector<const FieldDescriptor*> seen;
    std::vector<const google::protobuf::OneofDescriptor*> set_oneofs;
  };

  const FieldDescriptor& field() const { return *open_.back().maybe_field; }
  bool IsSkipping() const { return open_.back().maybe_field == nullptr; }

  bool EnterSkipped() {
    if (++skipped_depth_ + open_.size() <= kSkippedDepthMax) return true;
    return Refuse("the JSON is nested more than " + std::to_string(kSkippedDepthMax) + " levels deep");
  }

  bool LeaveSkipped() {
    --skipped_depth_;
    return true;
  }

  bool OpenMessage(const Descriptor* type) {
    if (open_.size() == kMessageDepthMax) {
      return Refuse("the request has more than " + std::to_string(kMessageDepthMax) +
                    " nested objects, which is the limit for JSON. Send it over gRPC.");
    }
    open_.emplace_back().type = type;
    return true;
  }

  // Checks that the current field may have a value at this point.
  bool BeginValue() {
    Message& message = open_.back();
    if (field().is_repeated() != message.is_in_array) return RefuseValue();
    const auto* const oneof = field().containing_oneof();
    if (oneof == nullptr) return true;
    if (std::ranges::count(message.set_oneofs, oneof) != 0) {
      return Refuse("error parsing \"" + std::string(field().name()) + "\", oneof " +
                    std::string(oneof->full_name()) + " is already set");
    }
    message.set_oneofs.push_back(oneof);
    return true;
  }

  bool WriteNumber(std::string_view text) {
    if (IsSkipping()) return true;
    const std::optional<uint64_t> varint = ToVarint(field(), text);
    return varint ? BeginValue() && WriteVarint(*varint) : RefuseValue();
  }

  bool WriteVarint(uint64_t value) {
    WriteField(kWireVarint, value, {});
    return true;
  }

  bool WriteBytes(std::string_view bytes) {
    WriteField(kWireBytes, bytes.size(), bytes);
    return true;
  }

  // `number` is the value of a varint field, or the length of `bytes`. Defaults are omitted, as in proto3.
  void WriteField(uint32_t wire_type, uint64_t number, std::string_view bytes) {
    if (number == 0 && !field().is_repeated() && !field().has_presence()) return;
    uint8_t head[20];
    const uint8_t* const end =
        PutVarint(PutVarint(head, Tag(static_cast<uint32_t>(field().number()), wire_type)), number);
    open_.back().bytes.append(View({head, static_cast<size_t>(end - head)})).append(bytes);
  }

  bool RefuseValue() {
    return Refuse(std::string("invalid value for ") + (field().is_repeated() ? "repeated " : "") +
                  std::string(field().type_name()) + " field " + std::string(field().name()));
  }

  bool Refuse(std::string text) {
    error_ = std::move(text);
    return false;
  }

  const Descriptor* const type_;
  std::string* const out_;
  std::vector<Message> open_;
  size_t skipped_depth_ = 0;  // Open arrays and objects inside the value of an unknown field.
  std::string error_;
};

}  // namespace

Status MessageFromJson(const std::string& type, std::string_view json, std::string* message) {
  // This check also refuses a byte order mark, which nlohmann-json would skip and etcd refuses.
  const size_t first = json.find_first_not_of(" \t\r\n");
  if (first == std::string_view::npos || json[first] != '{') {
    return {KW_INVALID_ARGUMENT, "the request body is not a JSON object"};
  }
  RequestConverter converter(Descriptors().FindMessageTypeByName(type), message);
  if (nlohmann::json::sax_parse(json.begin(), json.end(), &converter)) return {};
  return {KW_INVALID_ARGUMENT, converter.error()};
}

}  // namespace keyway::api_etcd
