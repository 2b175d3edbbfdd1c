// SPDX-License-Identifier: Apache-2.0
//
// Writes the closed prefixes of an administrator's report. lib/doctor/closed_prefixes.h reads them.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "host/telemetry/closed_prefix_clients.h"

namespace keyway {

// Returns these fields of a JSON object, with a leading comma:
//
//   "closed_prefixes": [{"prefix_hex", "state", "revision", "keys", "has_more_clients",
//                        "clients": [{"user_hex", "address", "requests", "seconds_ago"}]}],
//   "has_more_closed_prefixes": whether prefixes were left out for lack of room. Those with clients come first.
std::string FormatClosedPrefixFields(const ClosedPrefixClients::Rules& rules,
                                     const ClosedPrefixClients& clients,
                                     const std::function<int64_t(std::string_view prefix)>& count_keys,
                                     uint64_t now_ns);

}  // namespace keyway
