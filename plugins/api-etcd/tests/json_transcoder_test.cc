// SPDX-License-Identifier: Apache-2.0
#include "gateway/json_transcoder.h"

#include <google/protobuf/dynamic_message.h>
#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>

#include <array>
#include <cmath>
#include <cstdint>
#include <format>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "calls/methods.h"
#include "gateway/json_messages.h"

namespace keyway::api_etcd {
namespace {

namespace proto = google::protobuf;
using Field = proto::FieldDescriptor;

// Requires `expected` for every size of the parts.
void ExpectJson(const std::string& type, std::string_view message, std::string_view expected) {
  for (size_t part_bytes = 1; part_bytes <= message.size(); ++part_bytes) {
    JsonTranscoder transcoder(Descriptors().FindMessageTypeByName(type), message.size());
    std::string json;
    for (size_t at = 0; at < message.size(); at += part_bytes) {
      ASSERT_FALSE(transcoder.is_done());
      ASSERT_EQ(transcoder.Add(message.substr(at, part_bytes), &json).code, KW_OK);
    }
    ASSERT_TRUE(transcoder.is_done());
    ASSERT_EQ(transcoder.buffered_bytes(), 0U);
    ASSERT_EQ(json, expected) << "parts of " << part_bytes;
  }
}

void ExpectSameAsWhole(const std::string& type, std::string_view source_json) {
  std::string message;
  std::string whole;
  ASSERT_EQ(MessageFromJson(type, source_json, &message).text, "");
  ASSERT_EQ(MessageToJson(type, message, &whole).code, KW_OK);
  ASSERT_EQ(nlohmann::json::parse(whole), nlohmann::json::parse(source_json));
  ExpectJson(type, message, whole);
}

// Sets every field of the message and of the messages in it. Each repeated field gets two elements.
void FillMessage(proto::Message* message, int levels, uint32_t* counter) {
  const proto::Reflection& access = *message->GetReflection();
  const proto::Descriptor& type = *message->GetDescriptor();
  for (int i = 0; i < type.field_count() * 2; ++i) {
    const Field* const field = type.field(i / 2);
    const uint32_t number = ++*counter;
    const auto store = [&](auto add, auto set, auto value) {
      (access.*(field->is_repeated() ? add : set))(message, field, value);
    };
    using R = proto::Reflection;
    switch (field->cpp_type()) {
      case Field::CPPTYPE_INT32:
        store(&R::AddInt32, &R::SetInt32, -static_cast<int32_t>(number));
        break;
      case Field::CPPTYPE_INT64:
        store(&R::AddInt64, &R::SetInt64, INT64_MIN + number);
        break;
      case Field::CPPTYPE_UINT32:
        store(&R::AddUInt32, &R::SetUInt32, UINT32_MAX - number);
        break;
      case Field::CPPTYPE_UINT64:
        store(&R::AddUInt64, &R::SetUInt64, UINT64_MAX - number);
        break;
      case Field::CPPTYPE_DOUBLE:
        store(&R::AddDouble, &R::SetDouble, std::array{0.1, 1e5, -1e300, 1e-7, HUGE_VAL}[number % 5]);
        break;
      case Field::CPPTYPE_FLOAT:
        store(&R::AddFloat, &R::SetFloat, std::array{0.1F, 1e5F, -HUGE_VALF, NAN}[number % 4]);
        break;
      case Field::CPPTYPE_BOOL:
        store(&R::AddBool, &R::SetBool, true);
        break;
      case Field::CPPTYPE_ENUM:  // Some of these numbers have no name.
        store(&R::AddEnumValue, &R::SetEnumValue, static_cast<int>(number % 5));
        break;
      case Field::CPPTYPE_STRING: {
        const std::string text = std::format("\"\\\n\t<\u00e4{}{}", number, std::string(number % 3, '?'));
        field->is_repeated() ? access.AddString(message, field, text)
                             : access.SetString(message, field, text);
        break;
      }
      case Field::CPPTYPE_MESSAGE:
        if (levels == 0) break;
        FillMessage(
            field->is_repeated() ? access.AddMessage(message, field) : access.MutableMessage(message, field),
            levels - 1, counter);
        break;
    }
  }
}

TEST(JsonTranscoder, EveryResponseEqualsTheJsonOfLibprotobuf) {
  proto::DynamicMessageFactory factory;
  proto::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  uint32_t counter = 0;
  for (size_t i = 0; i < kRpcCount; ++i) {
    const std::string type = SignatureOf(MethodOf(static_cast<Rpc>(i)).path).response_type;
    const std::unique_ptr<proto::Message> message(
        factory.GetPrototype(Descriptors().FindMessageTypeByName(type))->New());
    FillMessage(message.get(), 4, &counter);
    std::string expected;
    std::string json;
    ASSERT_TRUE(proto::util::MessageToJsonString(*message, &expected, options).ok()) << type;
    ASSERT_EQ(MessageToJson(type, message->SerializeAsString(), &json).code, KW_OK) << type;
    EXPECT_EQ(nlohmann::json::parse(json), nlohmann::json::parse(expected)) << type;
  }
}

TEST(JsonTranscoder, MapsAndUnknownFieldsMayArriveInParts) {
  // The second entry has no value, and field 15 is unknown.
  ExpectJson("grpc.health.v1.HealthListResponse",
             "\x0a\x07\x0a\x01k\x12\x02\x08\x01\x0a\x03\x0a\x01l\x7a\x02no",
             R"({"statuses":{"k":{"status":"SERVING"},"l":{}}})");
}

TEST(JsonTranscoder, NestedListsEqualTheWholeConversion) {
  ExpectSameAsWhole("etcdserverpb.TxnResponse", R"({"header":{"revision":"300"},"succeeded":true,"responses":[
      {"response_range":{"header":{},"kvs":[{"key":"YQ==","lease":"-1"},{},{"key":"Yg==","value":"YWJjZGVm"}],
                         "more":true,"count":"70000"}},
      {"response_put":{}},
      {"response_txn":{"responses":[{"response_delete_range":{"deleted":"1","prev_kvs":[{"key":"Yw=="}]}}]}}]})");
}

TEST(JsonTranscoder, ScalarListsAndEnumsEqualTheWholeConversion) {
  ExpectSameAsWhole("etcdserverpb.LeaseTimeToLiveResponse",
                    R"({"ID":"7","TTL":"9","keys":["YQ==","","YmM="]})");
  ExpectSameAsWhole(
      "etcdserverpb.WatchResponse",
      R"({"cancel_reason":"a:\"]}","events":[{"type":"DELETE","kv":{"key":"YQ=="}},{"kv":{}}]})");
}

TEST(JsonTranscoder, FieldThatExceedsItsMessageIsAnError) {
  JsonTranscoder transcoder(Descriptors().FindMessageTypeByName("etcdserverpb.RangeResponse"), 3);
  std::string json;
  EXPECT_EQ(transcoder.Add("\x12\x05\x0a", &json).code, KW_INTERNAL);
}

}  // namespace
}  // namespace keyway::api_etcd
