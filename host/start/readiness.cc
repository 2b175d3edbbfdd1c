// SPDX-License-Identifier: Apache-2.0
#include "host/start/readiness.h"

#include <algorithm>

#include "host/system/service_manager.h"

namespace keyway {
namespace {

// A service manager that starts the members one after the other must not wait for the first one until it serves: it
// never would. So a member counts as started, with the status "not ready", after it has been unable to go on for this long.
constexpr uint64_t kAloneMaxNs = 10'000'000'000;
constexpr uint64_t kExtendEveryNs = 10'000'000'000;
constexpr uint64_t kLookEveryNs = 2'000'000'000;       // For members that are silent.
constexpr uint64_t kForcedWaitBaseNs = 6'000'000'000;  // Four election timeouts are added.

// Returns the status that a service manager shows for a node without a leader.
std::string WaitingStatus(const SilentMembers::Names& names) {
  return "STATUS=not ready: waiting for a majority of the members" +
         (names.silent.empty() ? "" : "; no response from " + names.silent) +
         (names.one_way.empty() ? "" : "; no incoming connection from " + names.one_way);
}

}  // namespace

Readiness::Readiness(const Config& config, const Role<kw_transport>& transport, bool is_first_start,
                     Clock* clock, Logger* logger)
    : name_(config.name),
      clock_(clock),
      logger_(logger),
      silent_(transport, std::max(kLookEveryNs, 2'000'000 * config.election_ms)),
      forced_wait_ns_(kForcedWaitBaseNs + 4'000'000 * config.election_ms),
      needs_leader_(config.force_new_cluster && !is_first_start) {}

void Readiness::Poll(core::MemberHandle* node) {
  if (notify_at_ns_ == 0) {
    notify_at_ns_ = clock_->MonoNs() + kAloneMaxNs;
    extend_at_ns_ = clock_->MonoNs() + kExtendEveryNs;
  }
  const kw_node_state& state = *node->state();
  const bool is_serving = __atomic_load_n(&state.serving, __ATOMIC_RELAXED) != 0;
  const bool is_closed = is_serving && __atomic_load_n(&state.closed, __ATOMIC_RELAXED) != KW_CLOSED_NONE;
  if (!is_ready_ && is_serving && !is_closed) {
    is_ready_ = has_notified_ = true;
    TellServiceManager("READY=1\nSTATUS=serves clients");
    // Start scripts wait for these two lines of etcd.
    Log(logger_, KW_LOG_INFO, "published local member to cluster through raft", {{"name", name_}});
    Log(logger_, KW_LOG_INFO, "ready to serve client requests",
        {{"name", name_},
         {"member_id", HexId(__atomic_load_n(&state.member_id, __ATOMIC_RELAXED))},
         {"cluster_id", HexId(__atomic_load_n(&state.cluster_id, __ATOMIC_RELAXED))}});
  }
  if (silent_.Look(node, clock_->MonoNs())) ReportSilentMembers(silent_.names());
  const bool may_fail = CheckForcedStart(*node);
  if (has_notified_) return;
  // A damaged, fenced or closed member waits for an operator, and one without a leader for the other members.
  const bool needs_operator = is_closed || __atomic_load_n(&state.corrupt, __ATOMIC_RELAXED) != 0 ||
                              __atomic_load_n(&state.impairment, __ATOMIC_RELAXED) == KW_IMPAIRED_FENCED;
  if (!needs_operator && __atomic_load_n(&state.leader_id, __ATOMIC_RELAXED) != 0)
    return ExtendStart(clock_->MonoNs());
  if (may_fail || clock_->MonoNs() <= notify_at_ns_) return;
  has_notified_ = true;
  TellServiceManager("READY=1\n" +
                     (needs_operator ? "STATUS=not ready: damaged, fenced or closed; run `keywayctl doctor`"
                                     : WaitingStatus(silent_.names())));
}

void Readiness::ExtendStart(uint64_t now_ns) {
  notify_at_ns_ = now_ns + kAloneMaxNs;
  if (now_ns < extend_at_ns_) return;
  extend_at_ns_ = now_ns + kExtendEveryNs;
  TellServiceManager("EXTEND_TIMEOUT_USEC=60000000\nSTATUS=not ready: catching up with the leader");
}

// A member on which the option has just acted has no other members, so none is silent. A new member waits, as in etcd.
bool Readiness::CheckForcedStart(const core::MemberHandle& node) {
  if (node.started_empty() || __atomic_load_n(&node.state()->leader_id, __ATOMIC_RELAXED) != 0)
    needs_leader_ = false;
  const SilentMembers::Names& names = silent_.names();
  if (!needs_leader_ || names.empty()) {
    silent_since_ns_ = 0;
    return false;
  }
  if (silent_since_ns_ == 0) silent_since_ns_ = clock_->MonoNs();
  if (clock_->MonoNs() - silent_since_ns_ < forced_wait_ns_) return true;
  failure_ =
      "force_new_cluster (--force-new-cluster) did not act, because it was set at the previous start too or "
      "the data was "
      "just restored. The member has no quorum without " +
      (names.silent.empty() ? names.one_way : names.silent) +
      ". If the option was forgotten, remove it and start all members. To remove the other members, start "
      "this one "
      "without the option, stop it, and start it with the option again, or run `keywayctl member recover`";
  return true;
}

void Readiness::ReportSilentMembers(const SilentMembers::Names& names) {
  if (names.empty()) return TellServiceManager(is_ready_ ? "STATUS=serves clients" : WaitingStatus(names));
  TellServiceManager(WaitingStatus(names));
  if (!names.silent.empty()) {
    Log(logger_, KW_LOG_WARN, "waiting_for_majority",
        {{"no_answer_from", names.silent},
         {"hint", "these members are unreachable; start them, or check the network"}});
  }
  if (!names.one_way.empty()) {
    Log(logger_, KW_LOG_WARN, "waiting_for_majority",
        {{"not_reached_by", names.one_way},
         {"hint",
          "these peers cannot open connections to this member; check its firewall, and its peer URL in "
          "`keywayctl member list`"}});
  }
}

}  // namespace keyway
