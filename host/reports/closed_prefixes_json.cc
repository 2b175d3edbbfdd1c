// SPDX-License-Identifier: Apache-2.0
#include "host/reports/closed_prefixes_json.h"

#include <algorithm>
#include <cstddef>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "keyway/closed_prefix.h"
#include "text/quote_json.h"

namespace keyway {
namespace {

// The list must leave room for the report's metrics.
constexpr size_t kClosedPrefixListBytesMax = 256u << 10;

std::string FormatRefusedClients(const ClosedPrefixClients::Use& use, uint64_t now_ns) {
  std::vector<std::string> items;
  for (const auto& [name, client] : use.clients) {
    items.push_back(absl::StrCat(R"({"user_hex":")", absl::BytesToHexString(name.first), R"(","address":)",
                                 QuoteJson(name.second), R"(,"requests":)", client.requests,
                                 R"(,"seconds_ago":)",
                                 (now_ns - std::min(now_ns, client.last_ns)) / 1'000'000'000, "}"));
  }
  return JoinJsonArray(items);
}

}  // namespace

std::string FormatClosedPrefixFields(const ClosedPrefixClients::Rules& rules,
                                     const ClosedPrefixClients& clients,
                                     const std::function<int64_t(std::string_view prefix)>& count_keys,
                                     uint64_t now_ns) {
  std::vector<std::string> items;
  size_t bytes = 0;
  const auto add = [&](const std::string& prefix, const std::string& value,
                       const ClosedPrefixClients::Use& use) {
    if (bytes >= kClosedPrefixListBytesMax) return false;
    const ClosedPrefix rule = DecodeClosedPrefix(value);
    items.push_back(absl::StrCat(R"({"prefix_hex":")", absl::BytesToHexString(prefix), R"(","state":")",
                                 rule.is_purged ? "purged" : "closed", R"(","revision":)", rule.revision,
                                 R"(,"keys":)", count_keys(prefix), R"(,"has_more_clients":)",
                                 use.unlisted_ns != 0 ? "true" : "false", R"(,"clients":)",
                                 FormatRefusedClients(use, now_ns), "}"));
    bytes += items.back().size();
    return true;
  };
  for (const auto& [prefix, use] : clients.uses()) {
    if (const auto rule = rules.find(prefix); rule != rules.end()) add(prefix, rule->second, use);
  }
  for (const auto& [prefix, value] : rules) {
    if (!clients.uses().contains(prefix) && !add(prefix, value, {})) break;
  }
  return absl::StrCat(R"(,"closed_prefixes":)", JoinJsonArray(items), R"(,"has_more_closed_prefixes":)",
                      items.size() < rules.size() ? "true" : "false");
}

}  // namespace keyway
