// SPDX-License-Identifier: Apache-2.0
#include "output/json.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/dynamic_message.h>

#include <cstdio>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "cli/context.h"
#include "descriptors.h"
#include "keyway/base64.hpp"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl {
namespace {

namespace proto = google::protobuf;

enum class JsonStyle : uint8_t { kEtcd, kOwn };

Json FromMessage(const proto::Message& message, JsonStyle style);

std::string NameOwnField(const proto::FieldDescriptor& field) {
  const std::string& name = field.name();
  if (name == "ID" || name == "memberID") return "member_id";
  if (field.full_name() == "mvccpb.KeyValue.lease") return "lease_id";
  std::string words;
  for (const char c : absl::StrReplaceAll(name, {{"URL", "Url"}, {"ID", "Id"}})) {
    if (absl::ascii_isupper(c) && !words.empty()) words += '_';
    words += absl::ascii_tolower(c);
  }
  return words;
}

// JavaScript and jq round numbers of 64 bits, so an ID must be a string.
Json FormatOwnValue(const std::string& name, Json value) {
  if (!value.is_number_integer()) return value;
  if (name == "lease_id") return PaddedHexId(value.get<uint64_t>());
  const bool is_id = name == "id" || name.ends_with("_id") || name == "leader" || name == "lagging_members" ||
                     name == "disconnected_peers";
  return is_id ? Json(HexId(value.get<uint64_t>())) : value;
}

// One value of a field: the only one, or that at `index` of a repeated one.
Json FromField(const proto::Message& message, const proto::FieldDescriptor* field, int index, JsonStyle style) {
  const proto::Reflection& of = *message.GetReflection();
  const bool is_one = !field->is_repeated();
  std::string scratch;
  switch (field->cpp_type()) {
    case proto::FieldDescriptor::CPPTYPE_INT32:
      return is_one ? of.GetInt32(message, field) : of.GetRepeatedInt32(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_INT64:
      return is_one ? of.GetInt64(message, field) : of.GetRepeatedInt64(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_UINT32:
      return is_one ? of.GetUInt32(message, field) : of.GetRepeatedUInt32(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_UINT64:
      return is_one ? of.GetUInt64(message, field) : of.GetRepeatedUInt64(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_BOOL:
      return is_one ? of.GetBool(message, field) : of.GetRepeatedBool(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_ENUM:
      return is_one ? of.GetEnumValue(message, field) : of.GetRepeatedEnumValue(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_STRING: {
      const std::string& text = is_one ? of.GetStringReference(message, field, &scratch)
                                       : of.GetRepeatedStringReference(message, field, index, &scratch);
      return field->type() == proto::FieldDescriptor::TYPE_BYTES ? EncodeBase64(text) : text;
    }
    case proto::FieldDescriptor::CPPTYPE_MESSAGE:
      return FromMessage(is_one ? of.GetMessage(message, field)
                                : of.GetRepeatedMessage(message, field, index),
                         style);
    case proto::FieldDescriptor::CPPTYPE_DOUBLE:
      return is_one ? of.GetDouble(message, field) : of.GetRepeatedDouble(message, field, index);
    case proto::FieldDescriptor::CPPTYPE_FLOAT:
      break;  // The API has none.
  }
  return nullptr;
}

Json FromMessage(const proto::Message& message, JsonStyle style) {
  const proto::Reflection& of = *message.GetReflection();
  const proto::Descriptor& type = *message.GetDescriptor();
  Json out = Json::object();
  for (int i = 0; i < type.field_count(); ++i) {
    const proto::FieldDescriptor* const field = type.field(i);
    // The format is that of etcdctl 3.7, which does not know this field.
    if (field->full_name() == "etcdserverpb.ResponseHeader.leader_id") continue;
    const std::string name = style == JsonStyle::kOwn ? NameOwnField(*field) : field->name();
    const auto read = [&](int index) {
      Json value = FromField(message, field, index, style);
      return style == JsonStyle::kOwn ? FormatOwnValue(name, std::move(value)) : value;
    };
    if (!field->is_repeated()) {
      if (of.HasField(message, field)) out[name] = read(0);
      continue;
    }
    for (int j = 0; j < of.FieldSize(message, field); ++j) {
      Json item = read(j);
      if (field->is_map()) {
        out[name][item.value("key", "")] = item["value"];
      } else {
        out[name].push_back(std::move(item));
      }
    }
  }
  // The answers of a transaction stand in an object of their own.
  return type.name() == "ResponseOp" ? Json{{"Response", out}} : out;
}

Json FromLiteMessage(const proto::MessageLite& message, JsonStyle style) {
  static proto::DynamicMessageFactory factory;
  const proto::Descriptor* const type = Descriptors().FindMessageTypeByName(message.GetTypeName());
  const std::unique_ptr<proto::Message> dynamic(factory.GetPrototype(type)->New());
  (void)dynamic->ParseFromString(message.SerializeAsString());  // The types are the same.
  return FromMessage(*dynamic, style);
}

}  // namespace

Json ToJson(const proto::MessageLite& message) {
  return FromLiteMessage(message, message.GetTypeName().starts_with("keywaypb.") ? JsonStyle::kOwn : JsonStyle::kEtcd);
}

Json ToOwnJson(const proto::MessageLite& message) { return FromLiteMessage(message, JsonStyle::kOwn); }

Json ToJson(const etcdserverpb::WatchResponse& response) {
  Json events = Json::array();
  for (const auto& event : response.events()) events.push_back(ToJson(event));
  return {{"Header", ToJson(response.header())},
          {"Events", events},
          {"CompactRevision", response.compact_revision()},
          {"Canceled", response.canceled()},
          {"Created", response.created()},
          {"CancelReason", response.cancel_reason()}};
}

Json ToJson(const etcdserverpb::LeaseGrantResponse& response) {
  Json out = ToJson(response.header());
  out["ID"] = response.id();
  out["TTL"] = response.ttl();
  out["Error"] = response.error();
  return out;
}

Json ToJson(const etcdserverpb::LeaseKeepAliveResponse& response) {
  Json out = ToJson(response.header());
  out["ID"] = response.id();
  out["TTL"] = response.ttl();
  return out;
}

Json ToJson(const etcdserverpb::LeaseTimeToLiveResponse& response) {
  Json out = ToJson(response.header());
  out["id"] = response.id();
  out["ttl"] = response.ttl();
  out["granted-ttl"] = response.grantedttl();
  out["keys"] = nullptr;
  for (const auto& key : response.keys()) out["keys"].push_back(EncodeBase64(key));
  return out;
}

Json ToJson(const etcdserverpb::LeaseLeasesResponse& response) {
  Json out = ToJson(response.header());
  out["leases"] = Json::array();
  for (const auto& lease : response.leases()) out["leases"].push_back({{"id", lease.id()}});
  return out;
}

Json WithHexIds(Json json) {
  if (!json.is_structured()) return json;
  for (auto& [name, value] : json.items()) {
    const bool is_id = name == "cluster_id" || name == "member_id" || name == "ID";
    value = is_id && value.is_number() ? Json(HexId(value.get<uint64_t>())) : WithHexIds(value);
  }
  return json;
}

void PrintJson(const Json& json) {
  if (IsJsonResultPending()) return AddToResult(json);
  const std::string text = json.dump(-1, ' ', false, Json::error_handler_t::replace);
  // As Go does, so that the text can stand in a page of HTML.
  const std::string line = absl::StrReplaceAll(text, {{"<", "\\u003c"}, {">", "\\u003e"}, {"&", "\\u0026"}}) + "\n";
  std::fwrite(line.data(), 1, line.size(), stdout);
}

}  // namespace keyway::ctl
