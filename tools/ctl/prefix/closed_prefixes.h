// SPDX-License-Identifier: Apache-2.0
//
// Helpers for all commands that can meet a closed prefix.
#pragma once

#include <string>
#include <string_view>

#include "client/client.h"
#include "etcd/prefixes.pb.h"

namespace keyway::ctl {

using PrefixRules = keywaypb::ListClosedPrefixesResponse;

inline constexpr Method<keywaypb::ListClosedPrefixesRequest, PrefixRules> kListClosedPrefixes{
    "/keywaypb.Prefixes/ListClosedPrefixes", true};

// Returns no rules if the server has none to tell: it is etcd or an older release, or the caller lacks the role root.
PrefixRules ReadPrefixRules(Client* client, bool is_serializable = false);

// Returns the rule of exactly this prefix, or null.
const keywaypb::PrefixRule* FindPrefixRule(const PrefixRules& rules, std::string_view prefix);
// Returns the widest closed prefix that `key` starts with, or null.
const keywaypb::PrefixRule* FindEnclosingRule(const PrefixRules& rules, std::string_view key);

bool IsClosedPrefixRefusal(const RpcStatus& status);
// Returns whether the server refuses to read the range because it lies inside a closed prefix. The client then has the
// refusal as its status. This needs only the permission to read the range.
bool IsInsideClosedPrefix(Client* client, const std::string& key, const std::string& range_end);

// Prints that etcd will ignore the rule in an exported file.
void WarnOfExportedRule(std::string_view prefix, bool is_purged);

}  // namespace keyway::ctl
