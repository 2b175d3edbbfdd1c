// SPDX-License-Identifier: Apache-2.0
#include "gateway/gateway_metadata.h"

#include <algorithm>
#include <cctype>
#include <charconv>
#include <optional>
#include <string>
#include <utility>

#include "http2/header_values.h"
#include "keyway/closed_prefix.h"

namespace keyway::api_etcd {
namespace {

// The HTTP fields that the RPC receives, and their names as metadata.
constexpr std::pair<std::string_view, std::string_view> kForwardedFields[] = {
    {"authorization", "authorization"},
    {"grpc-metadata-authorization", "authorization"},
    {"traceparent", "traceparent"},
    {"grpc-metadata-token", "token"},
    {"grpc-metadata-hasleader", "hasleader"},
    {"grpc-metadata-client-api-version", "client-api-version"},
    {"grpc-metadata-keyway-accept-closed", kAcceptClosedHeader},
};

// Converts a Grpc-Timeout field to gRPC's stricter format of at most eight digits. The gateway also allows a sign and
// any 64-bit number. Zero means no timeout, for which the result is empty. Returns nothing if `text` is malformed.
std::optional<std::string> NormalizeTimeout(std::string_view text) {
  constexpr int64_t kCountMax = 99'999'999;
  constexpr std::string_view kUnits = "numSMH";
  constexpr int64_t kPerNextUnit[] = {1000, 1000, 1000, 60, 60};
  size_t unit = kUnits.find(text.back());
  text.remove_suffix(1);
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  int64_t count = 0;
  const auto [end, code] = std::from_chars(text.data(), text.data() + text.size(), count);
  if (unit == std::string_view::npos || code != std::errc() || end != text.data() + text.size())
    return std::nullopt;
  if (count == 0) return "";
  if (count < 0) return "1n";
  for (; count > kCountMax && unit + 1 < kUnits.size(); ++unit) count /= kPerNextUnit[unit];
  return std::to_string(std::min(count, kCountMax)) + kUnits[unit];
}

bool IsPrintableAscii(std::string_view text) {
  return std::ranges::all_of(text, [](unsigned char byte) { return byte >= 0x20 && byte <= 0x7e; });
}

}  // namespace

Status ReadGatewayMetadata(const HttpRequest& request, LocalCall::Metadata* out) {
  if (const std::string_view field = request.Field("grpc-timeout"); !field.empty()) {
    const std::optional<std::string> timeout = NormalizeTimeout(field);
    if (!timeout) return {KW_INVALID_ARGUMENT, "invalid grpc-timeout: " + std::string(field)};
    if (!timeout->empty()) out->emplace_back("grpc-timeout", *timeout);
  }
  for (const auto& [given_name, value] : request.fields) {
    std::string name(given_name);
    for (char& character : name)
      character = static_cast<char>(std::tolower(static_cast<unsigned char>(character)));
    const bool is_metadata = name.starts_with("grpc-metadata-");
    if (is_metadata && name.ends_with("-bin") && !BinaryFieldError(name, value).empty()) {
      return {KW_INVALID_ARGUMENT,
              "invalid binary header " + std::string(given_name) + ": illegal base64 data"};
    }
    if (is_metadata && !IsPrintableAscii(value)) continue;
    for (const auto& [http_name, metadata_name] : kForwardedFields) {
      // An empty token is forwarded too: it is an invalid token, not a missing one.
      if (name == http_name) out->emplace_back(metadata_name, value);
    }
  }
  return {};
}

}  // namespace keyway::api_etcd
