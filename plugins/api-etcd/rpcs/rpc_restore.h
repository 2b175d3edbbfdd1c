// SPDX-License-Identifier: Apache-2.0
//
// The RPC of keywaypb.Restore. rpc_cold.cc calls these functions by the name of its row in KW_COLD_RPCS.
#pragma once

#include "calls/call.h"
#include "etcd/restore.pb.h"

namespace keyway::api_etcd {

void AskRestoreStep(const keywaypb::RestoreStepRequest& from, Call* call);
void TellRestoreStep(const Call& call, keywaypb::RestoreStepResponse* out);

}  // namespace keyway::api_etcd
