// SPDX-License-Identifier: Apache-2.0
#include "config_file.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <utility>

#include "yaml_tree.h"

namespace keyway::etcd_flags {
namespace {

constexpr std::string_view kClientGroup = "client-transport-security.";
constexpr std::string_view kPeerGroup = "peer-transport-security.";

// Nested keys, with dots between the levels, and their flags. FlagOfKey() has the rule for the other TLS keys.
constexpr std::pair<std::string_view, std::string_view> kNestedKeys[] = {
    {"client-transport-security.allowed-cn", "client-cert-allowed-cn"},
    {"client-transport-security.allowed-hostname", "client-cert-allowed-hostname"},
    {"client-transport-security.crl-file", "client-crl-file"},
    {"peer-transport-security.allowed-cn", "peer-cert-allowed-cn"},
    {"peer-transport-security.allowed-hostname", "peer-cert-allowed-hostname"},
    {"peer-transport-security.skip-client-san-verification", "peer-skip-client-san-verification"},
    // etcd has no key for a CRL. Its JSON decoder accepts the names of the Go fields.
    {"clienttlsinfo.crlfile", "client-crl-file"},
    {"peertlsinfo.crlfile", "peer-crl-file"},
    {"socket-options.reuse-port", "socket-reuse-port"},
    {"socket-options.reuse-address", "socket-reuse-address"},
    {"discovery-config.token", "discovery-token"},
    {"discovery-config.client.endpoints", "discovery-endpoints"},
    {"discovery-config.client.request-timeout", "discovery-request-timeout"},
    {"discovery-config.client.dial-timeout", "discovery-dial-timeout"},
    {"discovery-config.client.keepalive-time", "discovery-keepalive-time"},
    {"discovery-config.client.keepalive-timeout", "discovery-keepalive-timeout"},
    {"discovery-config.client.secure.cert", "discovery-cert"},
    {"discovery-config.client.secure.key", "discovery-key"},
    {"discovery-config.client.secure.cacert", "discovery-cacert"},
    {"discovery-config.client.secure.insecure-transport", "discovery-insecure-transport"},
    {"discovery-config.client.secure.insecure-skip-tls-verify", "discovery-insecure-skip-tls-verify"},
    {"discovery-config.client.auth.username", "discovery-user"},
    {"discovery-config.client.auth.password", "discovery-password"},
};

// etcd enforces further keys of these groups. Keyway has no equivalent, so it must not ignore them.
constexpr std::string_view kStrictGroups[] = {
    "clienttlsinfo.", "peertlsinfo.", "discovery-config.client.secure.", "discovery-config.client.auth."};

// Without these keys, discovery verifies the endpoint's own name, or is refused by the service. Neither opens anything.
constexpr std::string_view kIgnoredDiscoveryKeys[] = {"discovery-config.client.secure.server-name",
                                                      "discovery-config.client.auth.token"};

bool IsGroup(const std::string& key) {
  const std::string prefix = key + ".";
  return std::any_of(std::begin(kNestedKeys), std::end(kNestedKeys),
                     [&](const auto& nested) { return nested.first.starts_with(prefix); });
}

const Flag* FlagOfKey(std::string_view key) {
  for (const auto& [nested, flag] : kNestedKeys) {
    if (key == nested) return FindFlag(flag);
  }
  const bool is_peer = key.starts_with(kPeerGroup);
  if (!is_peer && !key.starts_with(kClientGroup)) return FindFlag(key);
  const std::string name(key.substr(key.find('.') + 1));
  const Flag* const flag = FindFlag(is_peer && !name.starts_with("peer-") ? "peer-" + name : name);
  return flag != nullptr && IsSecurityFlag(flag->name) ? flag : nullptr;
}

// Returns a YAML number in decimal. Like etcd, it accepts a float without a fraction, such as Helm's 8.589934592e+09.
// Any other text is returned unchanged.
std::string DecimalOf(const std::string& text) {
  std::string digits = text;
  std::erase(digits, '_');
  int64_t whole = 0;
  uint64_t large = 0;
  if (ParseSignedLiteral(digits, &whole)) return std::to_string(whole);
  if (ParseUnsignedLiteral(digits, &large)) return std::to_string(large);
  if (digits.starts_with('+')) digits.erase(0, 1);
  double real = 0;
  const char* const end = digits.data() + digits.size();
  const auto parsed = std::from_chars(digits.data(), end, real);
  if (parsed.ec != std::errc() || parsed.ptr != end || real != std::trunc(real)) return text;
  if (std::abs(real) < 0x1p63) return std::to_string(static_cast<int64_t>(real));
  return real > 0 && real < 0x1p64 ? std::to_string(static_cast<uint64_t>(real)) : text;
}

// Returns a scalar as it would be written on the command line.
std::string FlagTextOf(const Flag& flag, const std::string& text) {
  if (flag.kind == Kind::kBool) {
    for (const std::string_view word : {"y", "Y", "yes", "Yes", "YES", "on", "On", "ON"}) {
      if (text == word) return "true";
    }
    for (const std::string_view word : {"n", "N", "no", "No", "NO", "off", "Off", "OFF"}) {
      if (text == word) return "false";
    }
    return text;
  }
  if (IsTextual(flag.kind)) return text;
  std::string decimal = DecimalOf(text);
  int64_t nanoseconds = 0;
  if (flag.kind == Kind::kDuration && ParseNumber(decimal, &nanoseconds)) decimal += "ns";
  return decimal;
}

// Returns what is wrong with the value, or an empty string.
std::string TakeValue(const Flag& flag, const YamlNode& node, const std::string& source, Settings* out) {
  if (node.type == YamlNode::Type::kScalar) {
    if (node.text.empty() && flag.kind != Kind::kBool && flag.name != "auth-token") return "";
    if (node.text == "0" && flag.name == "self-signed-cert-validity") return "";  // etcd takes the default.
    return SetFlag(flag, FlagTextOf(flag, node.text), source, out);
  }
  const auto is_scalar = [](const YamlNodePtr& item) { return item->type == YamlNode::Type::kScalar; };
  if (node.type == YamlNode::Type::kMap || !IsTextual(flag.kind) ||
      !std::all_of(node.items.begin(), node.items.end(), is_scalar)) {
    return "invalid value for " + source + ": expected " +
           (flag.kind == Kind::kList ? "a list of strings" : "a single value");
  }
  std::vector<std::string> items;
  items.reserve(node.items.size());
  for (const YamlNodePtr& item : node.items) items.push_back(item->text);
  if (items.empty()) return "";
  std::string error = SetFlag(flag, Join(items, ','), source, out);
  if (error.empty() && flag.kind == Kind::kList) {  // An item of a YAML list may contain commas.
    out->given[std::string(flag.name)] = {Join(items, ','), source, items};
  }
  return error;
}

bool IsUnset(const YamlNode& node) {
  return node.type == YamlNode::Type::kNull ||
         (node.type == YamlNode::Type::kScalar && (node.text.empty() || node.text == "false"));
}

// Whether an unknown key of `map` is in a transport-security group, or looks like the name of one. etcd ignores such a
// key, so a typing error can leave a port open.
bool IsMisspeltSecurityKey(const std::string& key, const YamlNode& map) {
  if (!key.starts_with("client") && !key.starts_with("peer")) return false;
  if (key.find("transport") == std::string::npos && key.find("secur") == std::string::npos) return false;
  if (key == "client-transport-security.skip-client-san-verification")
    return false;  // It has no effect in etcd.
  // Files from older versions of etcd have ca-file beside its replacement.
  const auto trusted = map.entries.find("trusted-ca-file");
  return !key.ends_with(".ca-file") || trusted == map.entries.end() || IsUnset(*trusted->second);
}

// `key` is in lower case, because etcd matches keys without regard to case.
std::string TakeEntry(const std::string& key, const YamlNode& node, const std::string& source,
                      Settings* out) {
  if (std::ranges::count(kIgnoredDiscoveryKeys, key) != 0) {
    if (!IsUnset(node))
      out->warnings.push_back(source +
                              ": no effect: use the service's own name, and a user or a certificate");
    return "";
  }
  const Flag* const flag = FlagOfKey(key);
  if (flag == nullptr) {
    const bool is_strict = std::any_of(std::begin(kStrictGroups), std::end(kStrictGroups),
                                       [&](std::string_view group) { return key.starts_with(group); });
    if (is_strict && !IsUnset(node))
      return source + ": Keyway cannot enforce this security setting. Remove it";
    out->warnings.push_back(source + ": ignored: etcd has no such setting");
    return "";
  }
  std::string error = TakeValue(*flag, node, source, out);
  WarnIfRemoved(key, *flag, source, out);
  if (!error.empty() && IsRemoved(key) && flag->fate != Fate::kRefused && !IsSecurityFlag(flag->name))
    return "";
  return error;
}

// Groups are read last, so that a key in its proper group overrides the same flag at the top level.
std::string ReadMap(const YamlNode& map, const std::string& prefix, const std::string& path, Settings* out) {
  for (const bool wants_groups : {false, true}) {
    for (const auto& [name, node] : map.entries) {
      const std::string key = prefix + Lowercase(name);
      if (node->type == YamlNode::Type::kNull || IsGroup(key) != wants_groups) continue;
      std::string source = key;
      source += " in " + path;
      std::string error;
      const bool has_dot = name.find('.') != std::string::npos;
      const bool is_unknown = has_dot || (!wants_groups && FlagOfKey(key) == nullptr);
      if (is_unknown && !IsUnset(*node) && IsMisspeltSecurityKey(key, map)) {
        error = source +
                ": unknown security setting, which cannot be enforced. Correct its spelling or nesting, or "
                "remove it";
      } else if (has_dot) {
        out->warnings.push_back(source + ": ignored: write nested keys on separate, indented lines");
      } else if (!wants_groups) {
        error = TakeEntry(key, *node, source, out);
      } else if (node->type == YamlNode::Type::kMap) {
        if (error = ReadMap(*node, key + ".", path, out); !error.empty()) return error;
      } else {
        error = "invalid value for " + source + ": expected a map of settings";
      }
      if (!error.empty()) return error + " (line " + std::to_string(node->line) + ")";
    }
  }
  return "";
}

}  // namespace

Failure ReadConfigFile(const std::string& path, Settings* out) {
  std::string error;
  const YamlNodePtr root = LoadYaml(path, &error);
  if (root != nullptr && root->type == YamlNode::Type::kMap) {
    error = ReadMap(*root, "", path, out);
  } else if (root != nullptr && root->type != YamlNode::Type::kNull) {
    error = "cannot read " + path + ": expected a YAML map of etcd's settings, such as \"name: a\"";
  }
  return {error.empty() ? 0 : 1, error};
}

}  // namespace keyway::etcd_flags
