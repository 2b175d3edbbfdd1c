// SPDX-License-Identifier: Apache-2.0
#include "tests/sim/world/read_checker.h"

#include <algorithm>
#include <utility>

#include "tests/sim/world/scheduler.h"

namespace keyway::sim {
namespace {

// A request times out after seven seconds, and must be noticed before that.
constexpr uint64_t kReadWaitNsMax = 4 * kSecond;

// As in etcd, these renewals wait for a log entry: one that removes the checkpoint, or the lease.
bool NeedsCommit(const core::Core& core, int64_t lease) {
  const LeaseTable& leases = core.leases();
  return leases.HasCheckpoint(lease) || leases.Remaining(lease, /*now_ms=*/0) == 0;
}

}  // namespace

void ReadChecker::OnRequest(size_t slot, uint64_t id, const kw_request& request, uint64_t now_ns) {
  if (request.kind == KW_REQ_LEASE_KEEP_ALIVE) {
    nodes_[slot].pending[id] = {now_ns, reinterpret_cast<const kw_lease_request&>(request).id};
  } else if (request.kind == KW_REQ_RANGE && (request.flags & KW_REQ_SERIALIZABLE) == 0) {
    const kw_range& range = reinterpret_cast<const kw_range_request&>(request).range;
    nodes_[slot].pending[id] = {.since_ns = now_ns, .is_scan = range.end.len != 0};
  }
}

std::string ReadChecker::CheckTurn(size_t slot, const core::Core& core, Conditions conditions,
                                   uint64_t now_ns) {
  Node& node = nodes_[slot];
  const bool was_paused = now_ns - std::exchange(node.turn_ns, now_ns) > kSecond;
  if (was_paused || !conditions.has_quorum) node.quorum_since_ns = now_ns;
  if (!conditions.can_resolve_announcements) node.resolvable_since_ns = now_ns;
  if (now_ns < node.quorum_since_ns + kReadWaitNsMax) return "";
  for (auto& [id, pending] : node.pending) {
    const bool is_renewal = pending.lease != 0;
    if (is_renewal && NeedsCommit(core, pending.lease)) pending.since_ns = now_ns;
    const uint64_t since_ns = std::max(pending.since_ns, is_renewal ? 0 : node.resolvable_since_ns);
    if (now_ns < since_ns + kReadWaitNsMax + (pending.is_scan ? conditions.scan_ns : 0)) continue;
    return "node " + std::to_string(slot + 1) + " leads a responsive quorum, but a " +
           (is_renewal ? "renewal" : "read") + " has waited for " +
           std::to_string((now_ns - pending.since_ns) / kMillisecond) + " ms";
  }
  return "";
}

}  // namespace keyway::sim
