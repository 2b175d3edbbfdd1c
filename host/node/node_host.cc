// SPDX-License-Identifier: Apache-2.0
#include "host/node/node_host.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <string_view>
#include <utility>

#include "host/common/memory_budget.h"
#include "host/system/real_clock.h"
#include "host/system/stderr_logger.h"
#include "keyway/migration.h"

namespace keyway::core {
namespace {

ReplicationFacts CollectReplicationFacts(const KernelView& kernel, const MemberReports& reports) {
  constexpr uint64_t kPartialQueryTicks = 10;
  const raft::Raft& raft = kernel.raft();
  const std::string primary = kernel.members().PrimarySite();
  ReplicationFacts facts = {.now_ms = kernel.now_ms(),
                            .applied_index = raft.applied_index(),
                            .revision = kernel.keys().revision(),
                            .needed_index = raft.needed_index(),
                            .has_leader = raft.leader() != 0,
                            .is_leader = kernel.is_leader(),
                            .own_site = kernel.config().policy.site,
                            .is_own_site_primary = kernel.config().policy.site == primary};
  for (const raft::PeerProgress& peer : raft.progress()) {
    const Member* const member = kernel.members().Find(peer.id);
    if (member == nullptr || member->site == primary || !kernel.members().IsRemote(*member)) continue;
    // Raft does not tell whether a member keeps its data while it receives a snapshot.
    if ((peer.in_snapshot || reports.IsPartial(peer.id)) && kernel.ticks() % kPartialQueryTicks == 0)
      reports.AskWhetherPartial(peer.id);
    facts.remote_members.push_back(
        {member->site, peer.match_index, peer.recently_active, reports.IsPartial(peer.id)});
  }
  return facts;
}

times::ApplyProgress CollectApplyProgress(const KernelView& kernel) {
  const raft::Raft& raft = kernel.raft();
  const bool is_leader = kernel.is_leader();
  const uint64_t applied = raft.applied_index();
  // A leader's clients learn of a revision only when it is applied, so its backlog does not count. A follower's clients
  // learn of it half a round trip earlier, unless the follower's acknowledgement does not arrive.
  const bool is_caught_up =
      !kernel.is_partial() && raft.TermAt(applied) == raft.term() &&
      (is_leader ? !raft.IsShownIndexOverdue()
                 : applied >= std::max(raft.commit_index(), raft.leader_commit_index()));
  return {kernel.identity().incarnation, kernel.keys().revision(), raft.leader() != 0, is_leader,
          is_caught_up};
}

bool IsWayBackLost(const KernelView& kernel) {
  return !kernel.is_partial() && kernel.leases().Exists(migration::kWayBackExpectedLease) &&
         !kernel.leases().Exists(migration::kWayBackCurrentLease) &&
         kernel.users().FindRole(migration::kCopyRole) == nullptr;
}

// Returns the closed prefix that has refused `request`, or an empty text. A search is left out, because a person makes it,
// and so are the requests of Keyway's tools.
std::string_view FindRefusingPrefix(const KernelView& kernel, const kw_request& request) {
  constexpr size_t kLeaseLookupsMax = 256;
  if ((request.flags & KW_REQ_ACCEPTS_CLOSED) != 0) return {};
  const ClosedPrefixes& closed = kernel.closed_prefixes();
  std::string cursor;
  switch (request.kind) {
    case KW_REQ_RANGE:
      return closed.FindRefusing(request, kernel.keys().revision());
    case KW_REQ_TXN: {
      const std::string_view prefix = closed.FindRefusing(request, kernel.keys().revision());
      if (!prefix.empty()) return prefix;
      return closed.FindEnclosingLease(kernel.keys().index(),
                                       reinterpret_cast<const kw_txn_request&>(request).txn);
    }
    case KW_REQ_LEASE_REVOKE: {
      const int64_t lease = reinterpret_cast<const kw_lease_request&>(request).id;
      return closed.FindHoldingLease(kernel.keys().index(), lease, &cursor, kLeaseLookupsMax).value_or("");
    }
    case KW_REQ_LEASE_KEEP_ALIVE:
      return closed.FindEnclosingLease(kernel.keys().index(),
                                       reinterpret_cast<const kw_lease_request&>(request).id);
    default:
      return {};
  }
}

void NameMembersInLogs(const Membership& membership) {
  for (const auto& [id, member] : membership.members()) NameMemberInLogs(id, member.name);
}

}  // namespace

NodeHost::NodeHost(const Kernel& kernel, const Dependencies& dependencies)
    : PolicyHost(kernel, dependencies.settings),
      deps_(dependencies),
      freshness_(kernel_.start_id() ^ (uint64_t{1} << 63)),  // The kernel's reads start at that ID.
      reporter_(&kernel.config(), kernel.logger(), deps_.clock, deps_.maybe_observers),
      reports_({&kernel_, &reporter_.slow_requests(), deps_.clock, deps_.presenter, deps_.times, deps_.gate,
                deps_.recorder, deps_.connections, deps_.vitals}),
      site_lag_(kernel_.metrics()) {
  Membership initial;  // In a new cluster, peers can connect before the first entry is applied.
  if (initial.Bootstrap(kernel.config().initial_members, kernel.config().cluster_token).ok()) {
    NameMembersInLogs(initial);
  }
}

void NodeHost::OnRulesChanged(uint32_t kind) {
  NameMembersInLogs(kernel_.members());  // The first call precedes the connections to peers.
  PolicyHost::OnRulesChanged(kind);
  FollowClosedPrefixes();
}

void NodeHost::OnTick() {
  is_busy_ = activity_.WasBusy(kernel_.now_ns(), RealClock::ProcessCpuNs());
  NameMembersInLogs(kernel_.members());
  reports_.Tick();
  UpdateAdmission();
  PolicyHost::OnTick();
  FollowMemoryLevel();
  ProbeFreshness();
  clients_.OnTick(kernel_);
  for (const SlowRequest& request : deps_.plugin_ended->Take()) reporter_.OnEndedInPlugin(request);
  RecordVitals();
  FollowClosedPrefixes();
  site_lag_.RecordTick(CollectReplicationFacts(kernel_, reports_));
}

bool NodeHost::IsStarvedOfCpu() {
  const uint64_t tick_ns = uint64_t{kernel_.config().tick_ms} * 1'000'000;
  is_starved_ = wakeup_probe_.WasLate(tick_ns, is_busy_);
  return is_starved_;
}

void NodeHost::FollowMemoryLevel() {
  deps_.memory->NoteTick(std::chrono::milliseconds(kernel_.config().tick_ms), is_busy_);
  kernel_.SetMemoryShort(deps_.memory->is_short());
  kernel_.LimitLargeItems(DeriveMemoryBudget(deps_.memory->usable_bytes()).revision_events_bytes);
  if (!kernel_.is_partial()) deps_.memory->SetKeyCount(kernel_.keys().key_count());
}

void NodeHost::UpdateAdmission() {
  if (kernel_.is_partial()) return;
  if (const uint64_t version = deps_.gate->rules_version();
      std::exchange(limits_version_, version) != version) {
    kernel_.ReadmitWatches();
  }
  const auth::Users& users = kernel_.users();
  if (users.revision() == users_revision_ && users.is_enabled() == was_auth_enabled_) return;
  users_revision_ = users.revision();
  was_auth_enabled_ = users.is_enabled();
  admission::Gate::Administrators administrators;
  if (users.is_enabled()) {
    administrators.emplace();
    for (const auto& [name, user] : users.users()) {
      if (std::ranges::count(user.roles, auth::kRoot) != 0) administrators->insert(name);
    }
  }
  deps_.gate->SetAdministrators(std::move(administrators));
}

void NodeHost::PublishAuthState() const {
  const bool is_disabled = kernel_.has_raft() && !kernel_.users().is_enabled() && !kernel_.is_partial() &&
                           !kernel_.awaits_state() && !kernel_.MayHaveOldUsers();
  if (deps_.is_everyone_admin->load() != is_disabled) deps_.is_everyone_admin->store(is_disabled);
}

void NodeHost::UpdatePolicyUsers() {
  admission::PolicyGate& policy = deps_.gate->policy();
  if (!policy.has_policies() || !kernel_.has_raft()) return;
  if (kernel_.is_partial() || kernel_.awaits_state()) return;
  const auth::Users& users = kernel_.users();
  const std::pair version(users.revision(), users.is_enabled());
  if (std::exchange(policy_users_version_, version) == version) return;
  admission::PolicyGate::Users copy = {.is_known = true, .is_auth_enabled = users.is_enabled()};
  for (const auto& [name, user] : users.users())
    copy.roles_by_user[name].assign(user.roles.begin(), user.roles.end());
  policy.SetUsers(std::move(copy));
}

Outcome NodeHost::AdmitWatch(uint64_t id, const kw_watch& watch, bool* is_paused) {
  kw_watch asked = watch;
  if (asked.start_revision < 0 || asked.start_revision > kernel_.keys().revision()) asked.start_revision = 0;
  return deps_.gate->AdmitWatch(id, asked, kernel_.now_ns(), is_paused);
}

// The times of revisions rely on frequent probes if the leader is in another site. The vitals need one in a second.
uint64_t NodeHost::CountTicksPerProbe() const {
  if (confirmed_us_ == 0) return 1;
  return is_leader_remote_ ? 2 : std::max<uint64_t>(1000 / kernel_.config().tick_ms, 1);
}

void NodeHost::ProbeFreshness() {
  const raft::Raft& raft = kernel_.raft();
  if (raft.leader() == 0) return;
  const std::string& site = kernel_.config().policy.site;
  const Member* const leader = kernel_.members().Find(raft.leader());
  is_leader_remote_ =
      !site.empty() && raft.leader() != raft.id() && (leader == nullptr || leader->site != site);
  if (kernel_.ticks() % CountTicksPerProbe() != 0) return;
  kernel_.RequestReadIndex(freshness_.RecordRequest(deps_.clock->MonoNs() / 1000));
}

void NodeHost::RecordVitals() {
  const uint64_t tick_ns = uint64_t{kernel_.config().tick_ms} * 1'000'000;
  const uint64_t durable_index = kernel_.raft().durable_index();
  deps_.vitals->RecordTick(
      {.period_ns = tick_ns,
       .is_starved = is_starved_,
       .is_serving = kernel_.raft().leader() != 0 && kernel_.published().impairment == KW_IMPAIRED_NONE,
       .leader_term = kernel_.raft().leader() == 0 ? 0 : kernel_.raft().term(),
       .read_valid_until_ns =
           confirmed_us_ == 0 ? 0 : (confirmed_us_ * 1000) + (CountTicksPerProbe() * tick_ns),
       .first_unsynced_index = durable_index < kernel_.raft().last_index() ? durable_index + 1 : 0,
       .is_store_stalled = kernel_.published().impairment == KW_IMPAIRED_APPLY_STALLED,
       .admission_delay_ns = deps_.gate->longest_delay_ns(),
       .temporary_delay_ns = deps_.gate->longest_temporary_delay_ns(),
       .is_way_back_lost = IsWayBackLost(kernel_)});
}

void NodeHost::FollowClosedPrefixes() {
  if (kernel_.is_partial()) return;
  const Closure& closure = kernel_.closure();
  deps_.vitals->SetClosureTexts(
      {{"witness_objection", closure.is_waiting() ? witnesses_.Explain() : ""},
       {"resume_command", closure.progress().has_value() ? closure.progress()->resume_command : ""}});
  deps_.vitals->FollowClosedPrefixes(kernel_.rules().OfKind(KW_RULE_CLOSED_PREFIX), kernel_.now_ns());
}

void NodeHost::OnTurnEnd(bool is_last) {
  if (is_last) wakeup_probe_.Stop();
  reporter_.OnTurnEnd(is_last);
  PublishAuthState();
  UpdatePolicyUsers();
  if (is_last || !kernel_.has_raft() || kernel_.identity().member_id == 0) return;
  times::ApplyProgress progress = CollectApplyProgress(kernel_);
  progress.is_leader_remote = is_leader_remote_;
  if (!kernel_.is_partial())
    progress.confirmed_us = confirmed_us_ = freshness_.FindConfirmedTime(kernel_.raft().applied_index());
  deps_.times->NoteProgress(progress);
}

void NodeHost::RunRequest(Answer* answer) {
  switch (answer->request().kind) {
    case KW_REQ_INSPECT_CLUSTER:
      return reports_.Start(std::move(*answer));
    case KW_REQ_CLOSE_CONNECTIONS:
      return reports_.StartClose(std::move(*answer));
    case KW_REQ_REVISION_TIMES:
      return reports_.StartTimes(std::move(*answer));
    default:
      return PolicyHost::RunRequest(answer);
  }
}

void NodeHost::OnRequestEnded(const kw_request& request, Outcome outcome, const Reply* maybe_reply,
                              const RequestTimes* maybe_times) {
  // The member's own periodic diagnosis would fill the audit log and the traces of an idle cluster.
  const bool is_diagnosis =
      request.kind == KW_REQ_INSPECT_CLUSTER && request.caller.kind == KW_CALLER_INTERNAL;
  if (maybe_times != nullptr && !is_diagnosis)
    reporter_.OnRequestEnded(request, outcome, maybe_reply, *maybe_times, kernel_.now_ns());
  deps_.gate->RecordRequest(request, outcome, maybe_reply, kernel_.now_ns());
  const uint64_t now_ns = kernel_.now_ns();
  const auto measure_since = [&](size_t phase) -> uint64_t {
    return maybe_times == nullptr ? 0 : now_ns - std::min(now_ns, maybe_times->at_ns.at(phase));
  };
  const Vitals::Latency latency = {.total_ns = measure_since(KW_AT_SUBMIT),
                                   .kernel_ns = measure_since(KW_AT_ADMIT)};
  // The memory guard refuses requests in the same way as a rate limit, and has a finding of its own.
  if (outcome.detail != KW_DETAIL_NOT_ADMITTED || !deps_.memory->is_short())
    deps_.vitals->RecordRequest(request, outcome.code, outcome.detail, now_ns, latency);
  // A closed prefix refuses a renewal by reporting the lease as expired.
  const bool is_renewal = request.kind == KW_REQ_LEASE_KEEP_ALIVE && outcome.ok();
  if ((outcome.detail == KW_DETAIL_PREFIX_CLOSED || is_renewal) && !kernel_.is_partial())
    deps_.vitals->RecordClosedPrefixUse(FindRefusingPrefix(kernel_, request), request.caller, now_ns);
  if (outcome.ok() && maybe_reply != nullptr) clients_.OnRequestSucceeded(request, *maybe_reply);
  // The client's next request must find the gate up to date. Other members follow with their next tick.
  const bool may_add_administrator = request.kind == KW_REQ_AUTH_ENABLE ||
                                     request.kind == KW_REQ_AUTH_DISABLE ||
                                     request.kind == KW_REQ_USER_GRANT_ROLE;
  if (may_add_administrator && outcome.ok()) UpdateAdmission();
  if (request.kind == KW_REQ_AUTH_ENABLE) PublishAuthState();
  UpdatePolicyUsers();
}

void NodeHost::OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome) {
  reporter_.OnWatchOpened(id, watch, outcome);
  if (!outcome.ok()) deps_.gate->policy().ForgetWatch(id);
  deps_.gate->RecordWatch(watch, outcome, kernel_.now_ns());
  deps_.vitals->RecordWatch(outcome.code);
  if (outcome.ok()) clients_.OnWatchOpened(id, watch.caller);
}

void NodeHost::OnWatchOfClosedPrefix(const kw_watch& watch, std::string_view prefix) {
  if ((watch.flags & KW_WATCH_ACCEPTS_CLOSED) != 0) return;
  deps_.vitals->RecordClosedPrefixUse(prefix, watch.caller, kernel_.now_ns());
}

}  // namespace keyway::core
