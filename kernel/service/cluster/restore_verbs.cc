// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/restore_verbs.h"

#include <iterator>
#include <string_view>

#include "kernel/service/admission/touches.h"
#include "keyway/features.h"

namespace keyway::core {

bool IsRestoreQuery(const kw_request& request) {
  return AsKind<kw_restore_request>(request).action < KW_RESTORE_FREEZE;
}

// A preview is as large as the commit will be, so the command learns of the limit before it closes the cluster.
Outcome CheckRestore(const Admission& admission, const kw_request& request) {
  const auto& asked = AsKind<kw_restore_request>(request);
  if (asked.action > KW_RESTORE_ABORT) return {KW_INVALID_ARGUMENT, KW_DETAIL_NONE};
  if (asked.action == KW_RESTORE_WITNESS && request.caller.kind != KW_CALLER_INTERNAL)
    return Failure(KW_DETAIL_PERMISSION_DENIED);
  return admission.CheckRestoreSize(asked.action, asked.body.len);
}

Outcome ChooseRestore(const Chooser& chooser, const kw_request& /*request*/, Chosen* /*chosen*/) {
  return chooser.state->members.IsActive(kFeatureOnlineRecovery) ? Outcome{}
                                                                 : Failure(KW_DETAIL_FEATURE_NOT_ACTIVE);
}

void EncodeRestore(const ProposalSource& source, const kw_request& request, const Chosen& /*chosen*/,
                   std::string* out) {
  const auto& asked = AsKind<kw_restore_request>(request);
  EncodeRestoreProposal(source, asked.action, ToView(asked.body), out);
}

std::string_view NameRestoreAction(uint64_t action) {
  static constexpr std::string_view kActions[] = {"status", "preview", "start-empty", "witness", "freeze",
                                                  "start",  "write",   "finish",      "abort"};
  return action < std::size(kActions) ? kActions[action] : "";
}

void DescribeRestore(const kw_request& request, const kw_reply* /*maybe_reply*/, kw_observed* out,
                     std::vector<kw_touch>* /*touches*/) {
  out->subject = ToSlice(NameRestoreAction(AsKind<kw_restore_request>(request).action));
}

bool IsRefusedWhile(uint32_t reason, const kw_request& request) {
  const bool hides_keys = reason != KW_CLOSED_FROZEN;
  switch (request.kind) {
    case KW_REQ_TXN:
      return hides_keys || !VerbOf(request)->only_reads(request);
    case KW_REQ_COMPACT:
    case KW_REQ_LEASE_GRANT:
    case KW_REQ_LEASE_REVOKE:
      return true;
    case KW_REQ_RANGE: {
      // A supervisor must not restart a member because its liveness probe fails.
      const bool is_probe =
          request.caller.kind == KW_CALLER_INTERNAL && (request.flags & KW_REQ_SERIALIZABLE) != 0;
      // `endpoint health` reads this key to learn whether writes would succeed. `snapshot save` only counts it.
      const kw_range& range = AsKind<kw_range_request>(request).range;
      const bool asks_for_health =
          ToView(range.key) == "health" && range.end.len == 0 && (range.flags & KW_RANGE_COUNT_ONLY) == 0;
      return (hides_keys || asks_for_health) && !is_probe && (request.flags & KW_REQ_RESTORING) == 0;
    }
    case KW_REQ_SNAPSHOT:
      return hides_keys && (AsKind<kw_snapshot_request>(request).snapshot_flags & KW_SNAPSHOT_HOLD) == 0;
    case KW_REQ_LEASE_KEEP_ALIVE:
    case KW_REQ_LEASE_TIME_TO_LIVE:
    case KW_REQ_LEASE_LIST:
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
      return hides_keys;
    default:
      return false;
  }
}

}  // namespace keyway::core
