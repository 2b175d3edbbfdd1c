// SPDX-License-Identifier: Apache-2.0
//
// Changes that need a confirmation. The server first compares those of settings, quotas and limits with the cluster's state.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "cli/command.h"
#include "client/client.h"
#include "keyway/abi.h"

namespace keyway::ctl {

inline constexpr const char* kCanceledText = "canceled. Nothing was changed";
inline constexpr const char* kUnconfirmedText = "nothing was changed. If this is what you meant, add --yes";

// Adds the flag --yes, and returns `command`.
Command* AddYesFlag(Command* command, bool* is_confirmed);

// What a script without --yes does after a warning.
enum class WithoutTerminal : uint8_t { kProceed, kRefuse };

// Prints the warning, and returns whether to go on. It asks on a terminal unless `is_confirmed`.
bool ConfirmWarning(const std::string& warning, bool is_confirmed,
                    WithoutTerminal without_terminal = WithoutTerminal::kProceed);

// Sends the change with a check. If the server has a warning, this sends it again after ConfirmWarning(). Returns the
// result of the last call. `show_affected` may be empty, and runs before the warning is printed.
template <typename Request, typename Response>
int CallChecked(Client* client, const Method<Request, Response>& method, Request request, Response* response,
                bool is_confirmed, const std::function<void()>& show_affected = {}) {
  request.set_check(true);
  const int code = client->Call(method, request, response);
  if (code == kOk || client->status().code != KW_ABORTED) return code;
  if (show_affected) show_affected();
  if (!ConfirmWarning(client->status().text, is_confirmed)) {
    return client->Keep({KW_FAILED_PRECONDITION, kCanceledText});
  }
  request.set_check(false);
  return client->Call(method, request, response);
}

// Sends the removal of a rule with `remove`, and sets `*has_changed`. A member that lags may not know the rule yet, so
// NOT_FOUND counts only if `read_exists`, a linearizable read, confirms it. Both return the result of their last call.
int RemoveRule(Client* client, const std::function<int()>& remove,
               const std::function<int(bool* exists)>& read_exists, bool* has_changed);

}  // namespace keyway::ctl
