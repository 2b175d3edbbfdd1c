// SPDX-License-Identifier: Apache-2.0
#include "host/member/node_host.h"

#include <algorithm>
#include <string>
#include <utility>

#include "keyway/migration.h"

namespace keyway::core {
namespace {

ReplicationFacts CollectReplicationFacts(const Self& self, const raft::Raft& raft, const State& state,
                                         const MemberReports& reports) {
  constexpr uint64_t kPartialQueryTicks = 10;
  const std::string primary = state.members.PrimarySite();
  ReplicationFacts facts = {.now_ms = self.now_ms(),
                            .applied_index = raft.applied_index(),
                            .revision = state.mvcc->revision(),
                            .needed_index = raft.needed_index(),
                            .has_leader = raft.leader() != 0,
                            .is_leader = raft.role() == raft::Role::kLeader,
                            .own_site = self.config.policy.site,
                            .is_own_site_primary = self.config.policy.site == primary};
  for (const raft::PeerProgress& peer : raft.progress()) {
    const Member* const member = state.members.Find(peer.id);
    if (member == nullptr || member->site == primary || !state.members.IsRemote(*member)) continue;
    // Raft does not tell whether a member keeps its data while it receives a snapshot.
    if ((peer.in_snapshot || reports.IsPartial(peer.id)) && self.ticks % kPartialQueryTicks == 0)
      reports.AskWhetherPartial(peer.id);
    facts.remote_members.push_back(
        {member->site, peer.match_index, peer.recently_active, reports.IsPartial(peer.id)});
  }
  return facts;
}

times::ApplyProgress CollectApplyProgress(const Self& self, const raft::Raft& raft, const State& state) {
  const bool is_leader = raft.role() == raft::Role::kLeader;
  const uint64_t applied = raft.applied_index();
  // A leader's clients learn of a revision only when it is applied, so its backlog does not count.
  const bool is_caught_up =
      !state.is_partial && raft.TermAt(applied) == raft.term() &&
      (is_leader || applied >= std::max(raft.commit_index(), raft.leader_commit_index()));
  return {self.identity.incarnation, state.mvcc->revision(), raft.leader() != 0, is_leader, is_caught_up};
}

bool IsWayBackLost(const State& state) {
  return !state.is_partial && state.leases->Exists(migration::kWayBackExpectedLease) &&
         !state.leases->Exists(migration::kWayBackCurrentLease) &&
         state.users.FindRole(migration::kCopyRole) == nullptr;
}

}  // namespace

NodeHost::NodeHost(Service* service, const Dependencies& dependencies)
    : PolicyHost(service, dependencies.settings),
      deps_(dependencies),
      freshness_(parts().self->start ^ (uint64_t{1} << 63)),  // The kernel's reads count up from `start`.
      reporter_(parts().self, deps_.clock, deps_.maybe_observers),
      reports_({parts().self, parts().state, parts().port, parts().damage, &service->maintenance,
                &reporter_.slow_requests(), parts().executor, parts().metrics, deps_.clock, deps_.presenter,
                deps_.times, deps_.gate, deps_.recorder, deps_.connections}),
      site_lag_(parts().metrics) {}

void NodeHost::OnTick() {
  reports_.Tick();
  UpdateAdmission();
  PolicyHost::OnTick();
  FollowMemoryLevel();
  ProbeFreshness();
  clients_.OnTick(*parts().state, parts().self->now_ns);
  RecordVitals();
  site_lag_.RecordTick(CollectReplicationFacts(*parts().self, *parts().raft, *parts().state, reports_));
}

bool NodeHost::IsStarvedOfCpu() {
  const uint64_t tick_ns = uint64_t{parts().self->config.tick_ms} * 1'000'000;
  constexpr uint64_t kLateNsMin = 10'000'000;
  is_starved_ = wakeup_probe_.MeasureDelayNs(tick_ns) >= kLateNsMin;
  return is_starved_;
}

void NodeHost::FollowMemoryLevel() {
  const bool is_short = deps_.memory->is_short();
  parts().self->is_short_of_memory = is_short;
  if (parts().state->is_partial) return;
  parts().state->mvcc->SetMemoryShort(is_short);
  deps_.memory->SetKeyCount(parts().state->mvcc->key_count());
}

void NodeHost::UpdateAdmission() {
  if (parts().state->is_partial) return;
  if (const uint64_t version = deps_.gate->rules_version();
      std::exchange(limits_version_, version) != version) {
    AdmitWatchesAgain();
  }
  const auth::Users& users = parts().state->users;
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

void NodeHost::UpdatePolicyUsers() {
  admission::PolicyGate& policy = deps_.gate->policy();
  if (!policy.has_policies() || parts().raft == nullptr) return;
  if (parts().state->is_partial || parts().self->awaits_data || parts().self->awaits_auth) return;
  const auth::Users& users = parts().state->users;
  const std::pair version(users.revision(), users.is_enabled());
  if (std::exchange(policy_users_version_, version) == version) return;
  admission::PolicyGate::Users copy = {.is_known = true, .is_auth_enabled = users.is_enabled()};
  for (const auto& [name, user] : users.users())
    copy.roles_by_user[name].assign(user.roles.begin(), user.roles.end());
  policy.SetUsers(std::move(copy));
}

Outcome NodeHost::AdmitWatch(uint64_t id, const kw_watch& watch, bool* is_paused) {
  kw_watch asked = watch;
  if (asked.start_revision < 0 || asked.start_revision > parts().state->mvcc->revision())
    asked.start_revision = 0;
  return deps_.gate->AdmitWatch(id, asked, parts().self->now_ns, is_paused);
}

// The times of revisions rely on frequent probes if the leader is in another site. The vitals need one in a second.
uint64_t NodeHost::CountTicksPerProbe() const {
  if (confirmed_us_ == 0) return 1;
  return is_leader_remote_ ? 2 : std::max<uint64_t>(1000 / parts().self->config.tick_ms, 1);
}

void NodeHost::ProbeFreshness() {
  raft::Raft& raft = *parts().raft;
  if (raft.leader() == 0) return;
  const std::string& site = parts().self->config.policy.site;
  const Member* const leader = parts().state->members.Find(raft.leader());
  is_leader_remote_ =
      !site.empty() && raft.leader() != raft.id() && (leader == nullptr || leader->site != site);
  if (parts().self->ticks % CountTicksPerProbe() != 0) return;
  raft.ReadIndex(freshness_.RecordRequest(deps_.clock->MonoNs() / 1000));
}

void NodeHost::RecordVitals() {
  const Self& self = *parts().self;
  const uint64_t tick_ns = uint64_t{self.config.tick_ms} * 1'000'000;
  const uint64_t durable_index = parts().raft->durable_index();
  deps_.vitals->RecordTick(
      {.period_ns = tick_ns,
       .is_starved = is_starved_,
       .is_serving = parts().raft->leader() != 0 && self.node.impairment == KW_IMPAIRED_NONE,
       .leader_term = parts().raft->leader() == 0 ? 0 : parts().raft->term(),
       .read_valid_until_ns =
           confirmed_us_ == 0 ? 0 : (confirmed_us_ * 1000) + (CountTicksPerProbe() * tick_ns),
       .first_unsynced_index = durable_index < parts().raft->last_index() ? durable_index + 1 : 0,
       .is_store_stalled = self.node.impairment == KW_IMPAIRED_APPLY_STALLED,
       .is_way_back_lost = IsWayBackLost(*parts().state)});
}

void NodeHost::OnTurnEnd(bool is_last) {
  if (is_last) wakeup_probe_.Stop();
  reporter_.OnTurnEnd(is_last);
  UpdatePolicyUsers();
  if (is_last || parts().raft == nullptr || parts().self->identity.member_id == 0) return;
  times::ApplyProgress progress = CollectApplyProgress(*parts().self, *parts().raft, *parts().state);
  progress.is_leader_remote = is_leader_remote_;
  if (!parts().state->is_partial)
    progress.confirmed_us = confirmed_us_ = freshness_.FindConfirmedTime(parts().raft->applied_index());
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
    reporter_.OnRequestEnded(request, outcome, maybe_reply, *maybe_times);
  deps_.gate->RecordRequest(request, outcome, maybe_reply, parts().self->now_ns);
  const uint64_t now_ns = parts().self->now_ns;
  const uint64_t took_ns =
      maybe_times == nullptr ? 0 : now_ns - std::min(now_ns, maybe_times->at_ns[KW_AT_SUBMIT]);
  // The memory guard refuses requests in the same way as a rate limit, and has a finding of its own.
  if (outcome.detail != KW_DETAIL_NOT_ADMITTED || !deps_.memory->is_short())
    deps_.vitals->RecordRequest(request, outcome.code, outcome.detail, now_ns, took_ns);
  if (outcome.ok() && maybe_reply != nullptr) clients_.OnRequestSucceeded(request, *maybe_reply);
  // The client's next request must find the gate up to date. Other members follow with their next tick.
  const bool may_add_administrator = request.kind == KW_REQ_AUTH_ENABLE ||
                                     request.kind == KW_REQ_AUTH_DISABLE ||
                                     request.kind == KW_REQ_USER_GRANT_ROLE;
  if (may_add_administrator && outcome.ok()) UpdateAdmission();
  UpdatePolicyUsers();
}

void NodeHost::OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome) {
  reporter_.OnWatchOpened(id, watch, outcome);
  if (!outcome.ok()) deps_.gate->policy().ForgetWatch(id);
  deps_.gate->RecordWatch(watch, outcome, parts().self->now_ns);
  deps_.vitals->RecordWatch(outcome.code);
  if (outcome.ok()) clients_.OnWatchOpened(id, watch.caller);
}

}  // namespace keyway::core
