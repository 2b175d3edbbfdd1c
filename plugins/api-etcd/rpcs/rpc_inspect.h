// SPDX-License-Identifier: Apache-2.0
//
// The RPCs of keywaypb.Inspect. rpc_cold.cc calls these functions by the names of their rows in KW_COLD_RPCS.
#pragma once

#include "calls/call.h"
#include "etcd/inspect.pb.h"

namespace keyway::doctor {
class ReportParser;
}

namespace keyway::api_etcd {

void AskWhoAmI(const keywaypb::WhoAmIRequest& from, Call* call);
void TellWhoAmI(const Call& call, keywaypb::WhoAmIResponse* out);

// These two fill in a KW_REQ_INSPECT_CLUSTER, and diagnose the cluster from its reply. No finding needs the figures of
// requests.
void PrepareInspection(kw_inspect_request* request, bool has_request_figures);
void ReadInspection(const kw_reply& reply, doctor::ReportParser* parser,
                    keywaypb::InspectClusterResponse* out);

void AskInspectCluster(const keywaypb::InspectClusterRequest& from, Call* call);
void TellInspectCluster(const Call& call, keywaypb::InspectClusterResponse* out);

}  // namespace keyway::api_etcd
