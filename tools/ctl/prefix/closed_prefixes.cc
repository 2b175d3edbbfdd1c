// SPDX-License-Identifier: Apache-2.0
#include "prefix/closed_prefixes.h"

#include <cstdio>

#include "output/quoting.h"

namespace keyway::ctl {

PrefixRules ReadPrefixRules(Client* client, bool is_serializable) {
  keywaypb::ListClosedPrefixesRequest request;
  request.set_serializable(is_serializable);
  PrefixRules rules;
  return client->Call(kListClosedPrefixes, request, &rules) == kOk ? rules : PrefixRules();
}

const keywaypb::PrefixRule* FindPrefixRule(const PrefixRules& rules, std::string_view prefix) {
  for (const keywaypb::PrefixRule& rule : rules.prefixes()) {
    if (rule.prefix() == prefix) return &rule;
  }
  return nullptr;
}

// The rules are in key order, so a prefix comes before those inside it.
const keywaypb::PrefixRule* FindEnclosingRule(const PrefixRules& rules, std::string_view key) {
  for (const keywaypb::PrefixRule& rule : rules.prefixes()) {
    if (key.starts_with(rule.prefix())) return &rule;
  }
  return nullptr;
}

// Like etcd's errors, this one is identified on the wire by the fixed start of its text.
bool IsClosedPrefixRefusal(const RpcStatus& status) {
  return status.code == RpcStatus::kFailedPrecondition && status.text.starts_with("keyway: prefix is closed");
}

bool IsInsideClosedPrefix(Client* client, const std::string& key, const std::string& range_end) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_range_end(range_end);
  request.set_count_only(true);
  request.set_serializable(true);
  etcdserverpb::RangeResponse ignored;
  return client->Call(kRange, request, &ignored) != kOk && IsClosedPrefixRefusal(client->status());
}

void WarnOfExportedRule(std::string_view prefix, bool is_purged) {
  std::fprintf(stderr,
               "Warning: the prefix %s is closed, but etcd has no closed prefixes. After a restore in etcd, "
               "clients can read and write it again, and will see %s.\n",
               QuoteForTerminal(prefix).c_str(), is_purged ? "it as empty" : "its old keys");
}

}  // namespace keyway::ctl
