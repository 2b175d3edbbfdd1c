// SPDX-License-Identifier: Apache-2.0
//
// Decodes the protobuf objects of the Kubernetes API server. A value is "k8s\0" and an envelope, whose field 1 has the API
// version and the kind, and whose field 2 has the object. plugins/console/make_kubernetes_schema.py describes the schema.
#include <google/protobuf/unknown_field_set.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <format>
#include <map>
#include <nlohmann/json.hpp>
#include <string>

#include "changes/value_fields.h"
#include "console/assets.h"

namespace keyway::ctl {
namespace {

using WireField = google::protobuf::UnknownField;
using WireMessage = google::protobuf::UnknownFieldSet;

const nlohmann::json& GetKubernetesSchema() {
  static const nlohmann::json schema = nlohmann::json::parse(
      std::ranges::find(console::ListAssets(), "data/kubernetes-schema.json", &console::Asset::path)->bytes);
  return schema;
}

bool ParseWireMessage(std::string_view bytes, WireMessage* out) {
  return out->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

// As in protobuf, the last occurrence of a field counts.
const WireField* FindWireField(const WireMessage& message, int number, WireField::Type type) {
  for (int i = message.field_count() - 1; i >= 0; --i) {
    if (message.field(i).number() == number && message.field(i).type() == type) return &message.field(i);
  }
  return nullptr;
}

std::string_view GetWireBytes(const WireMessage& message, int number) {
  const WireField* const field = FindWireField(message, number, WireField::TYPE_LENGTH_DELIMITED);
  return field == nullptr ? std::string_view() : std::string_view(field->length_delimited());
}

int64_t GetWireInteger(const WireMessage& message, int number) {
  const WireField* const field = FindWireField(message, number, WireField::TYPE_VARINT);
  return field == nullptr ? 0 : static_cast<int64_t>(field->varint());
}

std::string FormatKubernetesTime(const WireMessage& time, bool has_microseconds) {
  constexpr int64_t kSecondsMax = 253'402'300'799;  // This is the end of the year 9999.
  const int64_t seconds = GetWireInteger(time, 1);
  if (time.empty()) return "null";
  if (seconds < 0 || seconds > kSecondsMax) return std::to_string(seconds);
  return std::format("{:%FT%T}{}Z", std::chrono::sys_seconds(std::chrono::seconds(seconds)),
                     has_microseconds ? std::format(".{:06}", GetWireInteger(time, 2) / 1000) : "");
}

class KubernetesFlattener {
 public:
  explicit KubernetesFlattener(FieldList* out) : out_(out) {}

  // `rows` is the schema's list of the message's fields, each as [number, name, type, flags].
  bool AddMessage(const nlohmann::json& rows, std::string_view bytes, const std::string& path, size_t depth) {
    WireMessage message;
    if (!ParseWireMessage(bytes, &message)) return false;
    std::map<int, size_t> counts;
    for (int i = 0; i < message.field_count(); ++i) {
      const WireField& field = message.field(i);
      const auto row = std::find_if(rows.begin(), rows.end(),
                                    [&](const nlohmann::json& each) { return each[0] == field.number(); });
      const bool is_added =
          row == rows.end()
              ? AddValue("bytes", field, JoinFieldPath(path, std::to_string(field.number())), depth)
              : AddField(*row, field, counts[field.number()]++, path, depth);
      if (!is_added) return false;
    }
    return true;
  }

 private:
  bool AddField(const nlohmann::json& row, const WireField& field, size_t index, const std::string& parent,
                size_t depth) {
    const std::string flags = row.size() > 3 ? row[3].get<std::string>() : "";
    const bool has_bytes = field.type() == WireField::TYPE_LENGTH_DELIMITED;
    const bool is_zero = has_bytes ? field.length_delimited().empty()
                                   : field.type() == WireField::TYPE_VARINT && field.varint() == 0;
    if (flags == "o" && is_zero) return true;
    const std::string path = flags == "i" ? parent : JoinFieldPath(parent, row[1].get<std::string>());
    if (flags != "m") return AddValue(row[2], field, flags == "r" ? JoinItemPath(path, index) : path, depth);
    WireMessage entry;
    if (!has_bytes || !ParseWireMessage(field.length_delimited(), &entry)) return false;
    const WireField* value = FindWireField(entry, 2, WireField::TYPE_VARINT);
    if (value == nullptr) value = FindWireField(entry, 2, WireField::TYPE_LENGTH_DELIMITED);
    const std::string entry_path = JoinFieldPath(path, GetWireBytes(entry, 1));
    if (value != nullptr) return AddValue(row[2], *value, entry_path, depth);
    return out_->CountElement(entry_path, depth) && out_->Add(entry_path, "", /*is_string=*/true);
  }

  bool AddValue(const nlohmann::json& type, const WireField& field, const std::string& path, size_t depth) {
    if (!out_->CountElement(path, depth) || field.type() == WireField::TYPE_GROUP) return false;
    if (field.type() == WireField::TYPE_FIXED32) return out_->Add(path, std::to_string(field.fixed32()));
    if (field.type() == WireField::TYPE_FIXED64) return out_->Add(path, std::to_string(field.fixed64()));
    if (field.type() == WireField::TYPE_VARINT) {
      if (type == "bool") return out_->Add(path, field.varint() != 0 ? "true" : "false");
      return out_->Add(path, std::to_string(static_cast<int64_t>(field.varint())));
    }
    const std::string_view bytes = field.length_delimited();
    if (type.is_number()) {
      if (bytes.empty()) return out_->Add(path, "{}");
      return AddMessage(GetKubernetesSchema().at("messages").at(type.get<size_t>()), bytes, path, depth + 1);
    }
    if (type == "string" || type == "bytes" || type == "int" || type == "bool")
      return out_->Add(path, bytes, /*is_string=*/true);
    WireMessage message;
    return ParseWireMessage(bytes, &message) && AddSpecial(type.get<std::string>(), message, path, depth + 1);
  }

  // Adds a message whose JSON form is not an object with the message's fields.
  bool AddSpecial(const std::string& type, const WireMessage& message, const std::string& path,
                  size_t depth) {
    if (type == "Time" || type == "MicroTime")
      return out_->Add(path, FormatKubernetesTime(message, type == "MicroTime"));
    if (type == "Duration")
      return out_->Add(path, std::format("{}s", static_cast<double>(GetWireInteger(message, 1)) / 1e9));
    if (type == "IntOrString") {
      return GetWireInteger(message, 1) == 0 ? out_->Add(path, std::to_string(GetWireInteger(message, 2)))
                                             : out_->Add(path, GetWireBytes(message, 3), /*is_string=*/true);
    }
    if (type == "Strings") {
      for (int i = 0; i < message.field_count(); ++i) {
        if (!AddValue("string", message.field(i), JoinItemPath(path, i), depth)) return false;
      }
      return true;
    }
    const std::string_view bytes = GetWireBytes(message, 1);
    if (type == "Json" && StartsLikeJson(bytes)) return AddJsonFields(bytes, path, depth, out_);
    return out_->Add(path, bytes, /*is_string=*/true);
  }

  FieldList* const out_;
};

}  // namespace

bool AddKubernetesFields(std::string_view value, FieldList* out) {
  WireMessage envelope;
  WireMessage type;
  if (!ParseWireMessage(value.substr(kKubernetesProtobufMagic.size()), &envelope) ||
      !ParseWireMessage(GetWireBytes(envelope, 1), &type)) {
    return false;
  }
  out->Add("apiVersion", GetWireBytes(type, 1), /*is_string=*/true);
  out->Add("kind", GetWireBytes(type, 2), /*is_string=*/true);
  const nlohmann::json& kinds = GetKubernetesSchema().at("kinds");
  const auto kind = kinds.find(std::format("{}/{}", GetWireBytes(type, 1), GetWireBytes(type, 2)));
  const bool is_known = kind != kinds.end();
  const nlohmann::json& rows =
      GetKubernetesSchema().at("messages").at((is_known ? *kind : kinds.at("v1/Pod")).get<size_t>());
  KubernetesFlattener flattener(out);
  if (is_known) return flattener.AddMessage(rows, GetWireBytes(envelope, 2), "", 0);
  // Every stored kind has its metadata in field 1, so that field is readable even for an unknown kind.
  return flattener.AddMessage(nlohmann::json::array({rows.front()}), GetWireBytes(envelope, 2), "", 0);
}

}  // namespace keyway::ctl
