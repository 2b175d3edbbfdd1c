// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/touches.h"

#include "kernel/service/commands.h"
#include "kernel/service/verbs.h"

namespace keyway::core {

Outcome TouchesOfLease(int64_t lease, auth::Right right, auth::Ask ask) {
  const Outcome outcome = ask({.right = auth::Right::kSomebody});
  return outcome.ok() ? ask({.right = right, .lease = lease}) : outcome;
}

Outcome TouchesOfAlarmBy(uint64_t action, auth::Ask ask) {
  return ask({.right = action == KW_ALARM_GET ? auth::Right::kSomebody : auth::Right::kRoot});
}

Outcome TouchesOfRange(const kw_request& request, auth::Ask ask) {
  const kw_range& range = AsKind<kw_range_request>(request).range;
  if ((request.flags & KW_REQ_RESTORING) != 0) {
    if (const Outcome outcome = ask({.right = auth::Right::kRoot}); !outcome.ok()) return outcome;
  }
  return ask({.right = auth::Right::kRead, .key = range.key, .end = range.end});
}

Outcome TouchesOfTxn(const kw_request& request, auth::Ask ask) {
  const Outcome outcome =
      ask({.right = auth::Right::kNone});  // A void token, also if there is no key to be asked for.
  return outcome.ok() ? auth::TouchesOf(AsKind<kw_txn_request>(request).txn, ask) : outcome;
}

Outcome TouchesOfLeaseChange(const kw_request& request, auth::Ask ask) {
  return TouchesOfLease(AsKind<kw_lease_request>(request).id, auth::Right::kWriteLease, ask);
}

Outcome TouchesOfLeaseQuestion(const kw_request& request, auth::Ask ask) {
  const auto& asked = AsKind<kw_lease_request>(request);
  const bool has_keys = (asked.lease_flags & KW_LEASE_WITH_KEYS) != 0;
  return TouchesOfLease(asked.id, has_keys ? auth::Right::kReadLease : auth::Right::kNone, ask);
}

Outcome TouchesOfUser(const kw_request& request, auth::Ask ask) {
  return ask({.right = auth::Right::kUser, .name = AsKind<kw_user_request>(request).name});
}

Outcome TouchesOfRole(const kw_request& request, auth::Ask ask) {
  return ask({.right = auth::Right::kRole, .name = AsKind<kw_role_request>(request).name});
}

Outcome TouchesOfAlarm(const kw_request& request, auth::Ask ask) {
  return TouchesOfAlarmBy(AsKind<kw_alarm_request>(request).action, ask);
}

Outcome AskUsers(const State& state, const kw_request& request) {
  return VerbOf(request)->touches(request, auth::Access(state.users, *state.leases, request.caller));
}

std::string_view FindClosedPrefix(const State& state, const kw_request& request) {
  return state.closed_prefixes.FindRefusing(request, state.mvcc->revision());
}

std::optional<Outcome> CommandPermission::Step(size_t keys_max) {
  const size_t granted_before = granted_;
  size_t skipped = 0;
  bool is_over = false;
  const Outcome outcome = CommandOf(command_.kind).touches(command_, [&](const auth::Touch& touch) {
    if (skipped < granted_before) {
      ++skipped;
      return Outcome{};
    }
    is_over = granted_ != granted_before && work_.keys() >= keys_max;
    if (is_over) return Failure(KW_DETAIL_PERMISSION_DENIED);  // No further one is asked for.
    const Outcome of_touch = access_(touch);
    granted_ += of_touch.ok() ? 1 : 0;
    return of_touch;
  });
  if (!is_over) return outcome;
  work_.Take();  // It has taken all that was left.
  return std::nullopt;
}

}  // namespace keyway::core
