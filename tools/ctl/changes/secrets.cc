// SPDX-License-Identifier: Apache-2.0
#include "changes/secrets.h"

#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <optional>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "changes/value_fields.h"
#include "client/http_get.h"
#include "console/site.h"
#include "etcd/inspect.pb.h"
#include "keyway/abi.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::InspectClusterRequest, keywaypb::InspectClusterResponse> kInspectPlugins{
    "/keywaypb.Inspect/InspectCluster", true};

// Returns whether a line of the text starts with `kind: Secret`.
bool HasYamlSecretKind(std::string_view text) {
  constexpr std::string_view kName = "kind:";
  constexpr std::string_view kKind = "Secret";
  for (size_t at = text.find(kName); at != std::string_view::npos; at = text.find(kName, at + 1)) {
    // A byte order mark and the line separators of Unicode end in a byte that is not ASCII.
    const auto before = static_cast<unsigned char>(at == 0 ? '\n' : text[at - 1]);
    if (before != '\n' && before != '\r' && before < 0x80) continue;
    std::string_view rest = text.substr(at + kName.size());
    rest.remove_prefix(std::min(rest.find_first_not_of(' '), rest.size()));
    if (rest.starts_with('"') || rest.starts_with('\'')) rest.remove_prefix(1);
    if (rest.starts_with(kKind) && (rest == kKind || !absl::ascii_isalnum(rest[kKind.size()]))) return true;
  }
  return false;
}

bool IsKubernetesSecret(std::string_view value) {
  const bool is_protobuf = value.starts_with(kKubernetesProtobufMagic);
  if (!is_protobuf && !value.starts_with(kCborMagic) && !StartsLikeJson(value))
    return HasYamlSecretKind(value);
  const std::optional<std::vector<ValueField>> fields = DecodeValueFields(value);
  if (!fields) return value.contains("Secret") && (is_protobuf || value.contains("apiVersion"));
  const auto is_secret_kind = [](const ValueField& field) {
    return field.path == "kind" && field.text == "Secret";
  };
  return std::ranges::any_of(*fields, is_secret_kind) &&
         std::ranges::contains(*fields, "apiVersion", &ValueField::path);
}

std::optional<std::vector<std::string>> ParseSecretPrefixes(const std::string& page) {
  const nlohmann::json config = nlohmann::json::parse(page, nullptr, /*allow_exceptions=*/false);
  if (!config.contains("secret_prefixes")) return std::nullopt;
  std::vector<std::string> prefixes;
  for (const nlohmann::json& item : config["secret_prefixes"]) {
    if (!item.is_string() || !absl::Base64Unescape(item.get<std::string>(), &prefixes.emplace_back()))
      return std::nullopt;
  }
  return prefixes;
}

// Every user may learn which plugins the members have, but only root may read their options.
bool MayHaveConsole(Client* client) {
  keywaypb::InspectClusterResponse cluster;
  if (client->Call(kInspectPlugins, {}, &cluster) != kOk) return client->status().code != KW_UNIMPLEMENTED;
  return std::ranges::any_of(cluster.members(), [](const keywaypb::MemberReport& member) {
    return std::ranges::contains(member.plugins(), "console", &keywaypb::PluginInfo::id);
  });
}

}  // namespace

bool IsSecretVersion(std::string_view key, std::string_view value,
                     const std::vector<std::string>& secret_prefixes) {
  const auto has_prefix = [key](std::string_view prefix) { return key.starts_with(prefix); };
  return has_prefix(kKubernetesSecretsPrefix) || std::ranges::any_of(secret_prefixes, has_prefix) ||
         IsKubernetesSecret(value);
}

std::vector<std::string> ReadSecretPrefixes(Client* client) {
  const std::string path = std::string(console::kMountPath).append(console::kApiPrefix).append("config");
  std::string page;
  std::string error = "the page " + path + " is malformed";
  if (std::string failure; HttpGet(client->context(), client->endpoint(), path, &page, &failure) != kOk) {
    error = failure;
  } else if (const std::optional<std::vector<std::string>> prefixes = ParseSecretPrefixes(page)) {
    return *prefixes;
  }
  if (!MayHaveConsole(client)) return {};
  std::fprintf(stderr,
               "Warning: all values are masked, because the console's secret_prefixes cannot be read: %s.\n",
               EscapeControls(error).c_str());
  return {""};
}

}  // namespace keyway::ctl
