// SPDX-License-Identifier: Apache-2.0
//
// KernelView is everything that the host can read of a running member. Nothing that it returns can change the member.
// kernel.h adds the operations.
//
// A view is a handle, not a snapshot: it is cheap to copy, and always shows the present. Use it only on the core thread.
// Do not keep references into the replicated state beyond the current call, because a snapshot may replace that state.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "kernel/auth/access.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"
#include "kernel/state/restore_target.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Service;

struct PeerStatus {
  bool is_impaired = false;
  std::optional<uint64_t> slowness;  // The peer's Kernel::ReportSlowness(). It is absent until then.
  bool is_in_contact = false;
  bool is_damaged = false;
};

class KernelView {
 public:
  // ---- This member ----

  // The LiveOptions within the configuration change while the member runs.
  const CoreConfig& config() const { return self_->config; }
  // The member ID is 0 until the member has joined a cluster.
  const Identity& identity() const { return self_->identity; }
  // Returns a random number that differs after each restart.
  uint64_t start_id() const { return self_->start; }
  // Returns the state that the plugins see, such as the reason for an impairment.
  const kw_node_state& published() const { return self_->node; }
  // The time is monotonic, and stands still during an iteration of the event loop. A tick is one heartbeat interval.
  uint64_t now_ns() const { return self_->now_ns; }
  uint64_t now_ms() const { return self_->now_ms(); }
  uint64_t ticks() const { return self_->ticks; }
  bool IsDamaged() const;
  // Returns the size of the store as limits.quota_bytes counts it.
  uint64_t MeasureStoreBytes() const;
  // Returns whether so many changes wait for the storage engine that the kernel throttles writes.
  bool IsStoreBacklogged() const;
  const kw_status* MakeStatus(Arena* arena) const;
  // Calls `visit` with the caller of each open watch that includes keys under `prefix`.
  void VisitWatchers(std::string_view prefix, absl::FunctionRef<void(const kw_caller&)> visit) const;

  // ---- The cluster ----

  // Raft exists once the member has its ID, and therefore in every Host::OnTick().
  bool has_raft() const { return *raft_ != nullptr; }
  const raft::Raft& raft() const { return **raft_; }
  bool is_leader() const { return raft().role() == raft::Role::kLeader; }
  PeerStatus GetPeerStatus(uint64_t member) const;
  // Adds the members, the active alarms and this member's status to `reply`.
  void DescribeCluster(Reply* reply) const;

  // ---- The replicated state, as far as this member has applied it ----

  // While a snapshot is being installed, the state is partial, and only members() and users() are complete.
  bool is_partial() const { return state_->is_partial; }
  // Returns whether this member still waits for the cluster's data, for its initial users, or for a confirmation that is near.
  bool awaits_state() const;
  const mvcc::Mvcc& keys() const { return *state_->mvcc; }
  const LeaseTable& leases() const { return *state_->leases; }
  const Membership& members() const { return state_->members; }
  const auth::Users& users() const { return state_->users; }
  const Upkeep& alarms() const { return state_->upkeep; }
  const Rules& rules() const { return state_->rules; }
  const Quotas& quotas() const { return state_->quotas; }
  const ClosedPrefixes& closed_prefixes() const { return state_->closed_prefixes; }
  const Closure& closure() const { return state_->closure; }
  std::expected<TargetChanges, std::string> PreviewRestore(const restore::Target& target) const;
  // Visits the prefixes of `key` that have an enforced quota, innermost first, until `visit` returns false.
  void VisitEnforcedPrefixes(std::string_view key, absl::FunctionRef<bool(std::string_view)> visit) const;

  // ---- Authorization ----

  // The kernel authorizes each request before the host sees it. Work that takes several steps repeats the check.
  Outcome Authorize(const kw_request& request) const;
  // Returns whether users() may be outdated, because no quorum has confirmed this member's state since its start.
  bool MayHaveOldUsers() const;
  // Returns the caller's rights. This and the next function require that authentication is enabled.
  auth::Access GetAccess(const kw_caller& caller) const { return {users(), leases(), caller}; }
  // Returns a range that the caller may read and that holds `key`, or else the next one after `key`, or null.
  const auth::Span* FindReadableSpan(const kw_caller& caller, std::string_view key) const;
  // Returns the cost of the latest checks in visited keys. A ReadTask counts it against its step.
  size_t CountAuthorizationWork() const;

 private:
  friend class Kernel;
  explicit KernelView(Service* service);

  Service* service_;
  const Self* self_;
  const State* state_;
  const std::unique_ptr<raft::Raft>* raft_;
};

// Calls `visit` for each key range and right that `request` needs, until it returns a failure.
void VisitAccessSet(const kw_request& request, auth::Ask visit);
// Adds the request's subject, such as a user or a lease, to the record for the observer plugins.
void DescribeSubject(const kw_request& request, const kw_reply* maybe_reply, kw_observed* observed,
                     std::vector<kw_touch>* touches);

}  // namespace keyway::core
