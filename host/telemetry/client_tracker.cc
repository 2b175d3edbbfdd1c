// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/client_tracker.h"

#include <optional>

#include "kernel/base/bytes.h"
#include "keyway/ended_token.h"
#include "limits/rule.h"

namespace keyway::core {

std::string DescribeClosedClient(const kw_close_request& request) {
  return limits::EncodeName({.user = std::string(ToView(request.user)),
                             .address = limits::ParseNetwork(ToView(request.address)),
                             .prefix = ""});
}

void ClientTracker::OnTick(const KernelView& kernel) {
  if (!kernel.is_partial()) {
    gate_->ranking().holders().SweepLeases([&kernel](int64_t id) { return kernel.leases().Exists(id); });
  }
  if (!recorder_->is_set()) return;
  if (const std::optional<admission::Ranking::Report> report =
          gate_->ranking().TakeFinishedWindow(kernel.now_ns())) {
    recorder_->NoteUsage(report->duration_ns, admission::ListUsage(*report));
  }
}

void ClientTracker::OnRequestSucceeded(const kw_request& request, const kw_reply& reply) {
  switch (request.kind) {
    case KW_REQ_LEASE_GRANT:
      if (reply.lease != nullptr) gate_->ranking().holders().AddLease(reply.lease->id, request.caller);
      break;
    case KW_REQ_LEASE_REVOKE:
      gate_->ranking().holders().RemoveLease(reinterpret_cast<const kw_lease_request&>(request).id);
      break;
    case KW_REQ_RULE_SET:
    case KW_REQ_RULE_REMOVE:
      NoteRuleChange(reinterpret_cast<const kw_rule_request&>(request));
      break;
    case KW_REQ_CLOSE_CONNECTIONS: {
      const std::string client = DescribeClosedClient(reinterpret_cast<const kw_close_request&>(request));
      const kw_field field = {"client", ToSlice(client)};
      recorder_->NoteEvent(KW_LOG_INFO, "connections_closed", {&field, 1});
      break;
    }
    default:
      break;
  }
}

// These events bypass the log, which never has the names of keys.
void ClientTracker::NoteRuleChange(const kw_rule_request& request) const {
  if (request.rule_kind == kRuleEndedToken) return;  // A logout is no event of the cluster.
  const std::string_view kind = request.rule_kind == KW_RULE_QUOTA           ? "quota"
                                : request.rule_kind == KW_RULE_LIMIT         ? "limit"
                                : request.rule_kind == KW_RULE_CLOSED_PREFIX ? "closed_prefix"
                                                                             : "rule";
  const kw_field fields[] = {{"rule", ToSlice(kind)}, {"name", request.name}, {"value", request.value}};
  recorder_->NoteEvent(KW_LOG_INFO, request.req.kind == KW_REQ_RULE_SET ? "rule_set" : "rule_removed",
                       fields);
}

}  // namespace keyway::core
