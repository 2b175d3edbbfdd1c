// SPDX-License-Identifier: Apache-2.0
//
// The RPCs of keywaypb.Prefixes. rpc_cold.cc calls these functions by the names of their rows in KW_COLD_RPCS.
#pragma once

#include "calls/call.h"
#include "etcd/prefixes.pb.h"

namespace keyway::api_etcd {

void AskListClosedPrefixes(const keywaypb::ListClosedPrefixesRequest& from, Call* call);
void TellListClosedPrefixes(const Call& call, keywaypb::ListClosedPrefixesResponse* out);

void AskClosePrefix(const keywaypb::ClosePrefixRequest& from, Call* call);
inline void TellClosePrefix(const Call& /*call*/, keywaypb::ClosePrefixResponse* /*out*/) {}

void AskReopenPrefix(const keywaypb::ReopenPrefixRequest& from, Call* call);
inline void TellReopenPrefix(const Call& /*call*/, keywaypb::ReopenPrefixResponse* /*out*/) {}

void AskPurgePrefix(const keywaypb::PurgePrefixRequest& from, Call* call);
inline void TellPurgePrefix(const Call& /*call*/, keywaypb::PurgePrefixResponse* /*out*/) {}

}  // namespace keyway::api_etcd
