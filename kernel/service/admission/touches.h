// SPDX-License-Identifier: Apache-2.0
//
// Touches: what each kind of request, and each kind of command, touches, and so who may ask for it: auth/access.h. It is
// asked here when it comes, and on every member when it is applied, with the roles of that moment.
#pragma once

#include <cstddef>
#include <optional>
#include <string_view>

#include "kernel/auth/access.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"
#include "keyway/kernel.h"

namespace keyway::core {

// The request as the struct of its kind.
template <typename T>
const T& AsKind(const kw_request& request) {
  return reinterpret_cast<const T&>(request);
}

// ---- columns of verbs.cc and commands.cc -----------------------------------------------------------------

// `What`: a request or a command.
template <auth::Right kRight, typename What>
Outcome Needs(const What&, auth::Ask ask) {
  return ask({.right = kRight});
}
Outcome TouchesOfLease(int64_t lease, auth::Right right, auth::Ask ask);
Outcome TouchesOfAlarmBy(uint64_t action, auth::Ask ask);

Outcome TouchesOfRange(const kw_request& request, auth::Ask ask);
Outcome TouchesOfTxn(const kw_request& request, auth::Ask ask);
Outcome TouchesOfLeaseChange(const kw_request& request, auth::Ask ask);
Outcome TouchesOfLeaseQuestion(const kw_request& request, auth::Ask ask);
Outcome TouchesOfUser(const kw_request& request, auth::Ask ask);
Outcome TouchesOfRole(const kw_request& request, auth::Ask ask);
Outcome TouchesOfAlarm(const kw_request& request, auth::Ask ask);

// ---- the question ----------------------------------------------------------------------------------------

Outcome AskUsers(const State& state, const kw_request& request);

// Whether the caller may. Errors: those of auth::Access. While users are disabled it costs a branch.
inline Outcome Permission(const State& state, const kw_request& request) {
  return state.users.is_enabled() ? AskUsers(state, request) : Outcome{};
}

// Returns the closed prefix that refuses a range or a transaction, or an empty text.
std::string_view FindClosedPrefix(const State& state, const kw_request& request);

// The permission of a command, while users are enabled. It is not refused for what it costs, so it is asked in slices: nothing
// else changes the state meanwhile.
class CommandPermission {
 public:
  // Both outlive it.
  CommandPermission(const State& state, const Proposal& command)
      : command_(command),
        work_(state.users.work()),
        access_(state.users, *state.leases, command.source.caller, auth::Access::kAnyLooks) {}
  // Asks for one touch, and for more until they have cost `keys_max`. Nothing: it goes on with the next call.
  std::optional<Outcome> Step(size_t keys_max);

 private:
  const Proposal& command_;
  auth::Work& work_;
  const auth::Access access_;
  size_t granted_ = 0;  // Of its touches.
};

}  // namespace keyway::core
