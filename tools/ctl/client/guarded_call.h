// SPDX-License-Identifier: Apache-2.0
//
// A change that must not take effect long after its precondition was checked.
//
// Only transactions have conditions in etcd's API. Any other request can be delayed between the caller's check and its
// arrival, by a suspended process or by a network that delivers it after an outage. A guarded call limits that delay:
//
//   1. It sends only the headers. A gRPC server starts the call's timeout when they arrive.
//   2. A round trip on the same connection proves that they have arrived.
//   3. It checks the precondition.
//   4. It sends the message. A server drops a message that arrives after the timeout.
//
// So the server accepts the change at most one timeout after the check, by its own clock. This does not limit the time
// that the server takes to commit a change that it has accepted.
#pragma once

#include <chrono>
#include <functional>
#include <memory>

#include "client/client.h"
#include "output/output.h"

namespace keyway::ctl {

// The server's timeout is this much longer than the caller's.
inline constexpr std::chrono::milliseconds kServerTimeoutSlack{100};

// Returns an exit code, like Client::Call(). If `may_send` returns false, the call fails with ABORTED and has no effect.
// `may_send` may use the client, and runs again if the request is repeated.
template <typename Request, typename Response>
int CallGuarded(Client* client, const Method<Request, Response>& method, const Request& request,
                Response* response, std::chrono::nanoseconds timeout, const std::function<bool()>& may_send) {
  RetryPolicy policy = RetryPolicy::AtMostOnce();
  return client->Retry(&policy, [&]() -> int {
    const Deadline deadline = std::chrono::steady_clock::now() + timeout;
    const std::unique_ptr<Rpc> call = client->Start(method, deadline);
    const std::unique_ptr<Rpc> probe = client->Start(kMemberList, deadline);
    probe->Send(etcdserverpb::MemberListRequest(), true);
    etcdserverpb::MemberListResponse ignored;
    // A refusal is a round trip too. After a timeout or a lost connection, one of the next two conditions fails.
    const bool has_answer = probe->Receive(&ignored) || probe->has_ended();
    if (has_answer && !call->has_ended() && std::chrono::steady_clock::now() < deadline) {
      if (!may_send()) return client->Keep({RpcStatus::kAborted, "the request was withdrawn"});
      call->Send(request, true);
    }
    if (call->Receive(response)) return client->Keep({});
    const bool is_silent = call->status().code == RpcStatus::kDeadlineExceeded && call->status().text.empty();
    // The client's own message would name --command-timeout.
    if (is_silent && timeout != client->context().command_timeout)
      return client->Keep({RpcStatus::kUnavailable, "no answer within " + Duration(timeout)});
    return client->KeepEndOf(*call);
  });
}

}  // namespace keyway::ctl
