// SPDX-License-Identifier: Apache-2.0
//
// Helpers for the administrative RPCs that only Keyway has.
#pragma once

#include <algorithm>
#include <chrono>
#include <string>

#include "cli/context.h"
#include "client/client.h"
#include "etcd/inspect.pb.h"
#include "keyway/abi.h"
#include "keyway/detail.h"
#include "keyway/etcd_error.h"

namespace keyway::ctl {

inline constexpr Method<keywaypb::ListKeysRequest, keywaypb::KeysResponse> kListKeys{
    "/keywaypb.Keys/ListKeys", true};

// Returns a context for a read that needs a leader, in a command that must also work without one.
inline Context LimitQuorumWait(Context context) {
  context.command_timeout =
      std::min<decltype(context.command_timeout)>(context.command_timeout, std::chrono::seconds(2));
  return context;
}

// Explains the error of the client's last call. `lack` describes a server without the RPC, as in "has no quotas by prefix".
inline std::string ExplainOwnCall(const Client& client, const std::string& lack) {
  const RpcStatus& status = client.status();
  if (status.code == KW_UNIMPLEMENTED)
    return "the server is etcd or an older release of Keyway, which " + lack;
  if (status.detail() == KW_DETAIL_PERMISSION_DENIED) {
    // Only a policy appends a reason to etcd's text.
    const bool has_reason = status.text != kw_find_etcd_error(KW_DETAIL_PERMISSION_DENIED)->text;
    if (has_reason) return client.error() + " (denied by an access policy)";
    return client.error() +
           ": this command needs the role root. If you have it, an access policy denied the request";
  }
  const bool is_refusal = status.code == KW_INVALID_ARGUMENT || status.code == KW_FAILED_PRECONDITION;
  return is_refusal ? status.text : client.ErrorWithSilentMembers();
}

inline int FailOwnCall(int code, const Client& client, const std::string& lack) {
  return Fail(code, ExplainOwnCall(client, lack));
}

}  // namespace keyway::ctl
