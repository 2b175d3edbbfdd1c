// SPDX-License-Identifier: Apache-2.0
#include "http2/request_head.h"

#include <algorithm>
#include <array>

#include "http2/header_values.h"
#include "keyway/closed_prefix.h"
#include "keyway/migration.h"
#include "keyway/restore.h"

namespace keyway::api_etcd {
namespace {

using Says = HeadField::Says;
using ByteSet = std::array<bool, 256>;

constexpr std::string_view kGrpcType = "application/grpc";
constexpr size_t kTraceBytesMax = 256;  // A traceparent of today has 55.

// All but control characters, with the tab.
constexpr ByteSet kValueBytes = [] {
  ByteSet bytes = {};
  for (size_t i = 0; i < bytes.size(); ++i) bytes[i] = (i >= 0x20 && i != 0x7f) || i == '\t';
  return bytes;
}();
// Those of a token (RFC 9110) without capitals.
constexpr ByteSet kNameBytes = [] {
  ByteSet bytes = {};
  for (const char byte : std::string_view("abcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~")) {
    bytes[static_cast<uint8_t>(byte)] = true;
  }
  return bytes;
}();

enum Part : uint8_t {
  kPartMethod = 1,
  kPartPath = 2,
  kPartScheme = 4,
  kPartAuthority = 8,
  kPartHost = 16,
};

struct KnownName {
  std::string_view name;
  Says says;
  uint8_t part = 0;
};
constexpr KnownName kPseudoNames[] = {
    {":method", Says::kMethod, kPartMethod},
    {":path", Says::kPath, kPartPath},
    {":scheme", Says::kNothing, kPartScheme},
    {":authority", Says::kAuthority, kPartAuthority},
};
constexpr KnownName kNames[] = {
    {"host", Says::kHost, kPartHost},
    {"content-type", Says::kContentType},
    {"grpc-timeout", Says::kTimeout},
    {"grpc-encoding", Says::kEncoding},
    {"token", Says::kToken},
    {"authorization", Says::kAuthorization},
    {"hasleader", Says::kHasLeader},
    {"client-api-version", Says::kClientVersion},
    {"grpcgateway-accept", Says::kGateway},
    {migration::kHeader, Says::kMigration},
    {restore::kHeader, Says::kRestore},
    {kAcceptClosedHeader, Says::kAcceptClosed},
    {"traceparent", Says::kTrace},
};

bool IsOf(const ByteSet& set, std::string_view text) {
  return std::all_of(text.begin(), text.end(), [&](char byte) { return set[static_cast<uint8_t>(byte)]; });
}

bool IsGrpcContentType(std::string_view value) {
  if (!value.starts_with(kGrpcType)) return false;
  return value.size() == kGrpcType.size() || value[kGrpcType.size()] == '+' || value[kGrpcType.size()] == ';';
}

}  // namespace

HeadField ReadField(std::string_view name, std::string_view value) {
  HeadField field = {name, value};
  if (name.empty() || !IsOf(kValueBytes, value)) return field;
  field.is_pseudo = name[0] == ':';
  const auto* const begin = field.is_pseudo ? std::begin(kPseudoNames) : std::begin(kNames);
  const auto* const end = field.is_pseudo ? std::end(kPseudoNames) : std::end(kNames);
  const auto* const known = std::find_if(begin, end, [&](const KnownName& one) { return one.name == name; });
  if (known != end) {
    field.says = known->says;
    field.part = known->part;
  } else if (field.is_pseudo || !IsOf(kNameBytes, name) || name == "connection") {
    return field;
  } else if (name.ends_with("-bin")) {
    field.says = Says::kBinary;
  } else if ((name == "sec-fetch-site" && value == "same-origin") || (name == "origin" && value == "null")) {
    field.says = Says::kOwnPage;
  }
  field.is_sound = true;
  if (field.says == Says::kContentType && IsGrpcContentType(value)) field.says = Says::kGrpc;
  if (field.says == Says::kPath) field.rpc = FindMethod(value);
  if (field.rpc != nullptr) field.says = Says::kRpc;
  return field;
}

bool RequestHead::Keeps(const HeadField& field) const {
  if (field.is_pseudo || rpc_ == nullptr) return !field.is_pseudo;
  const bool is_metadata = field.says == Says::kToken || field.says == Says::kAuthorization ||
                           field.says == Says::kHasLeader || field.says == Says::kClientVersion ||
                           field.says == Says::kGateway;
  const auto& kept = text().fields;  // The first one of a name counts.
  return is_metadata &&
         std::none_of(kept.begin(), kept.end(), [&](const auto& one) { return one.first == field.name; });
}

void RequestHead::ReadTimeout(std::string_view value) {
  std::string error;
  timeout_ns_ = ParseTimeoutNs(value, &error);
  if (!error.empty()) MakeText().error = std::move(error);
}

void RequestHead::Read(const HeadField& field) {
  const std::string_view value = field.value;
  if (keeps_fields_ && Keeps(field)) MakeText().fields.emplace_back(field.name, value);
  switch (field.says) {
    case Says::kNothing:
    case Says::kToken:
    case Says::kAuthorization:
      break;
    case Says::kMethod:
      is_post_ = value == "POST";
      if (!is_post_) MakeText().http_method = value;
      break;
    case Says::kRpc:
      rpc_ = field.rpc;
      keeps_fields_ = IsRecipe(rpc_->rpc);
      break;
    case Says::kPath:
      MakeText().path = value;
      break;
    case Says::kAuthority:
      if (rpc_ == nullptr) MakeText().authority = value;
      break;
    case Says::kHost:
      if (text().authority.empty()) MakeText().authority = value;
      break;
    case Says::kGrpc:
    case Says::kContentType:
      is_grpc_ = field.says == Says::kGrpc;
      if (value != kGrpcType || has_text()) MakeText().content_type = value == kGrpcType ? "" : value;
      break;
    case Says::kTimeout:
      ReadTimeout(value);
      break;
    case Says::kEncoding:
      if (value.empty() || value == "identity") break;
      encoding_ = value == "gzip" ? Encoding::kGzip : Encoding::kOther;
      if (encoding_ == Encoding::kOther) MakeText().encoding = value;
      break;
    case Says::kHasLeader:
      wants_leader_ = value == "true";
      break;
    case Says::kClientVersion:
      has_client_version_ = true;
      if (!IsUtf8(value)) is_client_version_odd_ = true;
      break;
    case Says::kGateway:
      is_of_gateway_ = true;
      break;
    case Says::kRestore:
      is_of_restore_ = true;
      break;
    case Says::kMigration:
      is_of_migration_ = true;
      break;
    case Says::kAcceptClosed:
      accepts_closed_ = true;
      break;
    case Says::kOwnPage:
      is_from_own_page_ = true;
      break;
    case Says::kTrace:
      if (value.size() <= kTraceBytesMax) MakeText().trace = value;
      break;
    case Says::kBinary: {
      std::string error = BinaryFieldError(field.name, value);
      if (!error.empty()) MakeText().error = std::move(error);
      break;
    }
  }
}

const RequestHead::Text RequestHead::kNoText;

bool RequestHead::IsComplete() const {
  constexpr uint8_t kNeeded = kPartMethod | kPartPath;
  return (seen_ & kNeeded) == kNeeded && (seen_ & (kPartAuthority | kPartHost)) != 0;
}

RequestHead::Text& RequestHead::MakeText() {
  if (maybe_text_ == nullptr) maybe_text_ = std::make_unique<Text>();
  return *maybe_text_;
}

}  // namespace keyway::api_etcd
