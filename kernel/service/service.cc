// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/service.h"

#include <utility>

#include "kernel/base/caller.h"
#include "kernel/base/limits.h"
#include "kernel/base/request_weight.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/users/initial_auth.h"

namespace keyway::core {
namespace {

constexpr uint64_t kEndingWaitMs = 1000;  // Less than the API plugins wait for their last answers.

// Whether it becomes a command.
bool Writes(const Verb& verb, const kw_request& request) {
  return verb.way == Way::kPropose && (verb.only_reads == nullptr || !verb.only_reads(request));
}

// Whether it is a liveness probe of this node, or asks for the members. Both are needed while there is no quorum.
bool IsProbe(const kw_request& request) {
  return request.kind == KW_REQ_MEMBER_LIST || request.kind == KW_REQ_INSPECT_CLUSTER ||
         (request.kind == KW_REQ_RANGE && request.caller.kind == KW_CALLER_INTERNAL);
}

// API plugins enforce their clients' deadlines, but a plugin's own thread blocks until the kernel responds. The read of a
// health probe keeps etcd's timeout, and a write must stay open while its entry may commit.
bool HasStrictDeadline(const kw_request& request) {
  return request.caller.kind == KW_CALLER_INTERNAL && request.kind != KW_REQ_RANGE && !Writes(*VerbOf(request), request);
}

}  // namespace

Service::Service(const Parts& parts, std::function<void(const raft::Entry&)> on_applied)
    : parts_(parts),
      metrics_(parts.metrics),
      availability(
          {parts.self, parts.raft, parts.state, parts.checkpointer, parts.damage, parts.peers, parts.metrics}),
      trails(parts.self),
      intake(parts.self, parts.raft, parts.checkpointer),
      requests(parts.self, parts.raft, parts.state, &trails),
      admission({parts.self, parts.raft, parts.state, parts.checkpointer, parts.peers}),
      reads({parts.self, parts.raft, parts.state, parts.engine, parts.damage, parts.executor},
            {[this](Answer answer) { Begin(std::move(answer)); },
             [this](Answer answer) { Restart(std::move(answer)); }}),
      leases({parts.self, parts.raft, parts.state, parts.port, parts.peers, &reads, &proposals}),
      changes(
          {parts.self, parts.raft, parts.state, parts.port, parts.peers, parts.farewells, parts.incarnations},
          [this](const ProposalSource& source, const MemberChange& change) {
            parts_.self->host->OnMemberChange(source, change);
          }),
      proposals({parts.self, parts.raft, parts.state, parts.port, &changes, &intake, &admission}),
      forwarded({parts.self, parts.raft, parts.state, parts.port, parts.peers, parts.incarnations, &admission,
                 &changes}),
      own_proposals({parts.self, parts.raft, parts.state, parts.damage, &availability, &proposals}),
      space_alarm({parts.self, parts.raft, parts.state, &admission, &proposals}),
      watches({parts.self, parts.raft, parts.state, parts.engine, parts.damage, &availability}),
      applier({parts.self, parts.raft, parts.state, parts.engine, parts.checkpointer, parts.damage,
               parts.marks, &watches, &proposals, &reads, &changes, &trails, &metrics_, &availability},
              std::move(on_applied)),
      hashes({parts.self, parts.state, parts.engine, parts.compaction, parts.checkpointer, parts.damage,
              &metrics_}),
      snapshots({parts.self, parts.raft, parts.state, parts.engine, parts.checkpointer, &applier,
                 parts.executor, &metrics_, parts.damage}),
      maintenance(
          {parts.self, parts.raft, parts.state, parts.engine, parts.checkpointer, parts.damage, &metrics_,
           &availability}),
      upgrade({parts.self, parts.raft, parts.state, parts.peers}, parts.metrics) {}

// ---- the door --------------------------------------------------------------------------------------------

void Service::ResetBudgets(size_t keys) {
  applier.BeginTurn(keys);
  intake.BeginTurn(keys);
  proposals.BeginTurn(keys / 2);
}

void Service::TakeWaiting() {
  while (kw_request* request = intake.Next()) {
    Take(request, /*has_place=*/true);
    intake.Charge(parts_.state->users.work().Take());
  }
}

// Who comes when all places are taken is told so at once.
void Service::Submit(kw_request* request) {
  const size_t taken = requests.size() + intake.size();
  const bool has_place = taken < kRequestsWaitingMax ||
                         (taken < kRequestsWaitingMax + kRequestsReserved && intake.MayUseReserve(*request));
  // The writes that fill the intake's window may never finish on an impaired member.
  const Verb* const verb = availability.is_impaired() ? VerbOf(*request) : nullptr;
  const bool is_refused = verb != nullptr && !availability.CheckRequest(*request, *verb).ok();
  if (!has_place || is_refused || !intake.Holds(request)) Take(request, has_place);
}

void Service::Take(kw_request* request, bool has_place) {
  const uint32_t weight = GetRequestWeight(*request);  // Opening the request overwrites it.
  Answer answer = requests.Open(request);
  answer.set_weight(weight);
  const Verb* verb = VerbOf(*request);
  const bool is_redirectable = (request->flags & KW_REQ_REDIRECTABLE) != 0;
  // During a shutdown, clients that take an error as final are served until the API plugins close their connections.
  const bool is_too_late = is_closed_ && (is_redirectable || verb == nullptr || verb->way == Way::kRun);
  if (parts_.self->failed() || is_too_late || parts_.peers->is_leaving()) {
    if (is_redirectable) answer.Fail(Failure(KW_DETAIL_IMPAIRED), "the member has stopped");
    return;  // STOPPED
  }
  if (!IsSound(request->caller)) {
    return answer.Fail({KW_INVALID_ARGUMENT, 0},
                       "the request has no caller: the API plugin must set caller.kind");
  }
  if (parts_.self->host->IsBacklogged() && request->caller.kind != KW_CALLER_INTERNAL) {
    return answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  }
  if (answer.IsLeft()) return answer.Fail(kLeft);
  if (verb == nullptr) {
    return answer.Fail({KW_UNIMPLEMENTED, 0}, "this release of keywayd does not support the request kind");
  }
  if (request->kind == KW_REQ_STATUS && is_redirectable && availability.IsStatusOutdated()) {
    return answer.Fail(Failure(KW_DETAIL_IMPAIRED), availability.Describe());
  }
  if (verb->is_for_strangers) {
    if (!availability.AwaitsConfirmation(*request, *verb)) return RunAtOnce(*verb, std::move(answer));
    return has_place ? Start(*verb, std::move(answer)) : answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  }
  const Outcome outcome = CheckDoor(*request, *verb, has_place);
  if (outcome.detail == KW_DETAIL_IMPAIRED) return answer.Fail(outcome, availability.Describe());
  if (!outcome.ok()) return answer.Fail(outcome);
  Start(*verb, std::move(answer));
}

void Service::RunAtOnce(const Verb& verb, Answer&& answer) {
  const Outcome permission = Permission(*parts_.state, answer.request());
  permission.ok() ? verb.run(this, std::move(answer)) : answer.Fail(permission);
}

Outcome Service::CheckDoor(const kw_request& request, const Verb& verb, bool has_place) const {
  if (const Outcome outcome = availability.CheckRequest(request, verb); !outcome.ok()) return outcome;
  if (!has_place) return Failure(KW_DETAIL_TOO_MANY_REQUESTS);
  if (parts_.raft == nullptr) return Failure(KW_DETAIL_NO_LEADER);
  const bool is_local =
      request.caller.kind == KW_CALLER_INTERNAL && (request.flags & KW_REQ_SERIALIZABLE) != 0;
  if (parts_.self->awaits_auth && !is_local)
    return Failure(KW_DETAIL_NO_LEADER);  // Clients retry after this.
  const bool is_for_learners = verb.is_for_learners && (request.flags & KW_REQ_SERIALIZABLE) != 0;
  if (parts_.raft->IsVoter() || is_for_learners) return {};
  const Self& self = *parts_.self;
  if (self.config.policy.IsReadReplica(parts_.state->members, self.identity.member_id)) return {};
  // As in etcd, a learner refuses the linearizable reads of clients, but completes those of its health checks.
  const bool is_probe = request.kind == KW_REQ_RANGE && request.caller.kind == KW_CALLER_INTERNAL;
  if (is_probe && self.node.serving != 0) return {};
  if (self.node.is_learner != 0) return Failure(KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER);
  // This member has not applied its own addition or promotion yet. Clients retry after both refusals.
  return Failure((request.flags & KW_REQ_REDIRECTABLE) != 0 ? KW_DETAIL_IMPAIRED : KW_DETAIL_NO_LEADER);
}

void Service::Start(const Verb& verb, Answer&& answer) {
  const kw_request& request = answer.request();
  if (availability.AwaitsConfirmation(request, verb)) return unconfirmed_.push_back(std::move(answer));
  const Outcome outcome = verb.check == nullptr ? Outcome{} : verb.check(admission, request);
  const bool has_room = outcome.detail != KW_DETAIL_NO_SPACE;
  if (has_room && !outcome.ok()) return answer.Fail(outcome);
  // How many keys there are is told only to who may read them; all others are refused later on.
  if (has_room && verb.may_visit_too_much != nullptr && verb.may_visit_too_much(admission, request) &&
      Permission(*parts_.state, request).ok()) {
    return reads.Continue(std::make_shared<VisitsTask>(
        std::move(answer), *parts_.state->mvcc,
        [this, &verb](Answer counted) { Admit(verb, std::move(counted), true); }));
  }
  Admit(verb, std::move(answer), has_room);
}

void Service::Admit(const Verb& verb, Answer&& answer, bool has_room) {
  const kw_request& request = answer.request();
  // Before an alarm is raised: that is not for those who may not write.
  if (IsAskedFirst(verb, request)) return reads.AddLinearizable(std::move(answer));
  if (!has_room) return space_alarm.Refuse(std::move(answer));
  Go(verb, std::move(answer));
}

// Reads ask for permission when their turn comes. What else is refused by what this member knows may have been granted
// meanwhile: it is asked again on a state that has everything up to now. The leader authorizes lease requests again.
bool Service::IsAskedFirst(const Verb& verb, const kw_request& request) const {
  const auth::Users& users = parts_.state->users;
  if (verb.is_linearizable && (request.flags & KW_REQ_SERIALIZABLE) == 0) return true;
  // The cluster may have opened already.
  if (IsRefusedByClosure(*parts_.state, request) && (Writes(verb, request) || (request.flags & KW_REQ_SERIALIZABLE) == 0))
    return true;
  if (request.caller.shown_at > users.revision()) return true;  // Of a user that is not known here yet.
  if (parts_.self->awaits_data && !Writes(verb, request) && !IsProbe(request)) return true;
  if (verb.begin != nullptr && !Writes(verb, request)) return false;
  // Its keys are those of this member. A leader asks its quorum for the lease anyway.
  const bool asks_keys =
      verb.way == Way::kAskLease && (AsKind<kw_lease_request>(request).lease_flags & KW_LEASE_WITH_KEYS) != 0;
  if (asks_keys && parts_.raft->role() != raft::Role::kLeader) return true;
  return users.is_enabled() && !Permission(*parts_.state, request).ok();
}

void Service::Go(const Verb& verb, Answer&& answer) {
  const kw_request& request = answer.request();
  const bool is_serializable = (request.flags & KW_REQ_SERIALIZABLE) != 0;
  switch (verb.way) {
    case Way::kRead:
      return StartRead(verb, std::move(answer), is_serializable);
    case Way::kLocalRead:
      return StartRead(verb, std::move(answer), true);
    case Way::kPropose:
      if (Writes(verb, request)) return StartProposal(verb, std::move(answer));
      return StartRead(verb, std::move(answer), is_serializable);
    case Way::kRenewLease:
    case Way::kAskLease:
      answer.OnProposed();
      return leases.Start(std::move(answer));
    case Way::kRun:
      answer.OnBegun();
      return verb.run(this, std::move(answer));
    case Way::kUnset:
      break;
  }
  KW_UNREACHABLE();
}

void Service::StartProposal(const Verb& verb, Answer&& answer) {
  if (!verb.heals && parts_.damage->IsCorrupt()) return answer.Fail(Failure(KW_DETAIL_CORRUPT));
  const bool is_cleanup = (answer.request().flags & KW_REQ_CLEANUP) != 0;
  if (!is_cleanup && admission.IsLagging()) return answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  if (verb.leaderless == KW_DETAIL_UNHEALTHY_CLUSTER && IsWithoutQuorum()) {
    return answer.Fail(Failure(verb.leaderless));
  }
  if (verb.kind == KW_REQ_TXN) {
    const std::string refusal = admission.ExplainOversizedResponse(answer.As<kw_txn_request>().txn);
    if (!refusal.empty()) return answer.Fail({KW_RESOURCE_EXHAUSTED, KW_DETAIL_NONE}, refusal);
    // The log does not record whether a client accepts closed prefixes, so Applier cannot check the wider reads.
    const std::string_view closed = parts_.state->closed_prefixes.FindVisibleTo(answer.request(), parts_.state->mvcc->revision());
    if (!closed.empty()) return answer.Fail(Failure(KW_DETAIL_PREFIX_CLOSED), ExplainClosedPrefix(closed));
  }
  parts_.self->host->CheckProposal(&answer);
  if (!answer) return;
  Chosen chosen;
  if (verb.choose != nullptr) {
    const Chooser chooser = {parts_.self, parts_.state, parts_.port};
    const Outcome outcome = verb.choose(chooser, answer.request(), &chosen);
    if (!outcome.ok()) return answer.Fail(outcome);
  }
  proposals.Add(std::move(answer), std::move(chosen));
}

// ---- reads -----------------------------------------------------------------------------------------------

// Whether the answer to a read of keys can be known. An index that lacks something is not built upon: its state
// stays that of the start, and it may lack the newest version of a key.
bool Service::IsAnswerKnown(const Verb& verb, const kw_request& request) const {
  const Damage& damage = *parts_.damage;
  if ((!damage.is_incomplete() && !damage.is_apply_stuck()) || !verb.is_of_keys) return true;
  if ((request.flags & KW_REQ_SERIALIZABLE) == 0) return false;
  if (!damage.is_incomplete()) return true;
  return verb.takes_what_is_left != nullptr && verb.takes_what_is_left(request) && damage.IsCorrupt();
}

void Service::StartRead(const Verb& verb, Answer&& answer, bool is_local) {
  if (is_local) return reads.AddLocal(std::move(answer));
  if (!IsAnswerKnown(verb, answer.request())) return answer.Fail(Failure(KW_DETAIL_CORRUPT));
  reads.AddLinearizable(std::move(answer));
}

// The state is what the read has to see.
void Service::Begin(Answer answer) {
  const Verb& verb = *VerbOf(answer.request());
  if (upgrade.IsFinalizingNewCluster() && verb.way != Way::kLocalRead &&
      (answer.request().flags & KW_REQ_SERIALIZABLE) == 0) {
    return upgrade.Hold(std::move(answer));
  }
  const auth::Users& users = parts_.state->users;
  if (verb.kind == KW_REQ_USER_SECRET && users.is_enabled() && users.token_key().empty())
    return early_logins_.push_back(std::move(answer));
  answer.OnBegun();
  if (!IsAnswerKnown(verb, answer.request())) return answer.Fail(Failure(KW_DETAIL_CORRUPT));
  if (auth::IsTokenAhead(parts_.state->users, answer.request().caller)) {
    return answer.Fail(Failure(KW_DETAIL_INVALID_AUTH_TOKEN));
  }
  // `endpoint health` takes a denial for success, so the closure comes first.
  if (IsRefusedByClosure(*parts_.state, answer.request())) return answer.Fail(kClusterClosed, parts_.state->closure.Explain());
  const Outcome permission = Permission(*parts_.state, answer.request());
  if (!permission.ok()) return answer.Fail(permission);
  if (verb.way == Way::kRenewLease || verb.way == Way::kAskLease) return leases.Run(std::move(answer));
  const bool writes = Writes(verb, answer.request());
  // Limits that tell of keys were not asked while it might not.
  const bool is_known = answer.request().caller.shown_at <= parts_.state->users.revision();
  if (writes && is_known) return Start(verb, std::move(answer));
  if (verb.begin == nullptr || writes) return Go(verb, std::move(answer));  // It came for that only.
  if (const std::string_view closed = FindClosedPrefix(*parts_.state, answer.request()); !closed.empty()) {
    return answer.Fail(Failure(KW_DETAIL_PREFIX_CLOSED), ExplainClosedPrefix(closed));
  }
  if (verb.counter != nullptr) Add(parts_.self->metrics.*verb.counter, 1);
  std::shared_ptr<ReadTask> task = verb.begin(std::move(answer), *parts_.state);
  if (task != nullptr) reads.Continue(std::move(task));
}

// ---- what happens meanwhile ------------------------------------------------------------------------------

bool Service::Step() {
  if (requests.has_overdue()) Expire();
  if (reads.has_confirmed()) availability.set_confirmed(true);
  if (!availability.HoldsRequests()) ResumeUnconfirmed();
  space_alarm.Step();
  upgrade.Step();
  own_proposals.NameHistory();
  if (upgrade.is_due()) {
    for (Answer& answer : upgrade.TakeHeld()) reads.AddHeld(std::move(answer));
  }
  const bool has_restarted = reads.RestartHeld();
  return leases.Step() || has_restarted;
}

// Continues the requests and watches that no longer wait for a confirmation, and refuses those whose clients can go
// elsewhere.
void Service::ResumeUnconfirmed() {
  watches.OpenHeld();
  for (Answer& answer : std::exchange(unconfirmed_, {})) {
    if (!answer) continue;
    const Verb& verb = *VerbOf(answer.request());
    if (answer.IsLeft()) {
      answer.Fail(kLeft);
    } else if (!availability.AwaitsConfirmation(answer.request(), verb)) {
      verb.is_for_strangers ? RunAtOnce(verb, std::move(answer)) : reads.AddHeld(std::move(answer));
    } else if (const Outcome outcome = availability.CheckRequest(answer.request(), verb); !outcome.ok()) {
      answer.Fail(outcome, availability.Describe());
    } else {
      unconfirmed_.push_back(std::move(answer));
    }
  }
}

bool Service::is_due() const {
  return reads.is_due() || applier.is_due() || watches.is_due() || proposals.is_due() || intake.is_due() ||
         requests.has_overdue() || leases.is_due() || space_alarm.is_due() || upgrade.is_due();
}

void Service::Tick() {
  availability.Tick(applier.is_due());
  if (availability.is_impaired()) RedirectClients();
  ResumeUnconfirmed();
  requests.OfferWaiting([](Answer* answer) {
    if (HasStrictDeadline(answer->request()) && answer->IsLeft()) answer->Fail(kLeft);
  });
  Expire();
  leases.Tick();
  maintenance.Tick();
  proposals.Tick();
  own_proposals.ExpireLeases();
  own_proposals.CheckpointLeases();
  own_proposals.GiveTokenKey();
  for (Answer& answer : std::exchange(early_logins_, {})) reads.AddHeld(std::move(answer));
  own_proposals.EnableInitialAuth();
  own_proposals.PublishSelf();
  space_alarm.Tick();
  parts_.self->host->OnTick();
  upgrade.Tick(reads.has_confirmed());
  hashes.Step();
  snapshots.Tick();
  if (parts_.checkpointer->hold().IsStalled()) applier.OnStored();
  SetMetrics();
}

// Ends the watches and the waiting requests that belong on another member now. A write that has left for the leader stays,
// because it may still be committed.
void Service::RedirectClients() {
  availability.Publish();  // A plugin handles these outcomes according to the reason.
  // STOPPED makes a client resume its watch. Any other outcome would end it permanently.
  if (availability.EndsWatches(/*is_redirectable=*/false)) {
    watches.hub().CancelAll(Failure(KW_DETAIL_STOPPED));
  } else if (availability.EndsWatches(/*is_redirectable=*/true)) {
    watches.hub().CancelRedirectable(Failure(KW_DETAIL_STOPPED));
  }
  if (availability.reason() == KW_IMPAIRED_FENCED) return;  // EndAll() has run, and only diagnosis is admitted.
  const std::string text = availability.Describe();
  const auto refuse = [&](Answer* answer) {
    const Outcome outcome = availability.CheckRequest(answer->request(), *VerbOf(answer->request()));
    // A renewal may have reached the leader, so its client must not hear that it had no effect.
    if (!outcome.ok()) answer->Fail(IsRenewal(answer->request()) ? Failure(KW_DETAIL_TIMEOUT) : outcome, text);
  };
  proposals.OfferUnsent(refuse);
  requests.OfferWaiting([&](Answer* answer) {
    const Verb* const verb = VerbOf(answer->request());
    if (verb->way != Way::kRun && !Writes(*verb, answer->request())) refuse(answer);
  });
}

void Service::SetMetrics() {
  const RareMetrics& rare = parts_.self->rare_metrics;
  const uint64_t id = parts_.self->identity.member_id;  // It is not known from the start.
  if (std::exchange(metrics_.published_member_id, id) != id) rare.SetServerId(id);
  if (std::vector<Alarm> alarms = ActiveAlarms(parts_.state->upkeep, *parts_.damage);
      alarms != metrics_.published_alarms) {
    for (const Alarm& over : std::exchange(metrics_.published_alarms, std::move(alarms))) {
      rare.SetAlarm(over.member, AlarmName(over.kind), false);
    }
    for (const Alarm& alarm : metrics_.published_alarms) {
      rare.SetAlarm(alarm.member, AlarmName(alarm.kind), true);
    }
  }
  Set(metrics_.auth_revision, static_cast<int64_t>(parts_.state->users.revision()));
  Set(metrics_.is_auth_enabled, parts_.state->users.is_enabled() ? 1 : 0);
  Set(metrics_.lagging_watches, static_cast<int64_t>(watches.hub().stats().lagging));
  Set(metrics_.is_installing, parts_.state->is_partial ? 1 : 0);
}

// All that waits for the cluster does so for the same time: as etcd, 5 s and two elections. A node that ends does not
// wait as long for a leader that may never come.
void Service::Expire() {
  const uint64_t limit_ms = is_closed_ ? kEndingWaitMs : 5000 + 2 * ElectionMs();
  const auto outcome_of = [this](const kw_request& request, uint64_t since_ms) {
    if (Writes(*VerbOf(request), request)) {
      Add(parts_.self->metrics.proposals_failed, 1);
    } else if (!is_closed_ && availability.reason() == KW_IMPAIRED_CATCHING_UP && !IsPast(request, parts_.self->now_ns)) {
      return Outcome{};  // As in etcd, a read waits for this member's own apply until the client's deadline.
    }
    return TimeOutOf(request, since_ms);
  };
  const bool has_begun = requests.has_overdue();
  const bool has_any = requests.Expire(limit_ms, outcome_of) != 0 || has_begun;
  if (requests.has_overdue()) return;
  if (has_any) proposals.DropVoid();
  Add(parts_.self->metrics.reads_failed, reads.Expire(limit_ms));
}

// Clients of etcd tell by it whether to try again, and whether the command may have been done.
// Source: etcd, server/etcdserver, parseProposeCtxErr in server.go, and who waits before in v3_server.go.
Outcome Service::TimeOutOf(const kw_request& request, uint64_t since_ms) const {
  if (is_closed_) return Failure(KW_DETAIL_STOPPED);
  const Verb& verb = *VerbOf(request);
  const bool only_reads = verb.only_reads != nullptr && verb.only_reads(request);
  const uint32_t leaderless = only_reads ? uint32_t{KW_DETAIL_TIMEOUT} : verb.leaderless;
  const bool was_leaderless = parts_.raft->leader() == 0 && leader_.lost_ms <= since_ms;
  if (was_leaderless) return leaderless == KW_DETAIL_NONE ? kLeft : Failure(leaderless);
  const bool is_command = leaderless == KW_DETAIL_NONE;
  const bool came_before = since_ms < leader_.since_ms && leader_.since_ms < since_ms + 2 * ElectionMs();
  return Failure(is_command && came_before ? KW_DETAIL_TIMEOUT_LEADER_FAILED : KW_DETAIL_TIMEOUT);
}

// An election takes less. One that has just started is still looking for its leader.
bool Service::IsWithoutQuorum() const {
  return parts_.raft->leader() == 0 && leader_.lost_ms != 0 &&
         leader_.lost_ms + 2 * ElectionMs() < parts_.self->now_ms();
}

uint64_t Service::ElectionMs() const {
  return uint64_t{parts_.self->config.election_ticks} * parts_.self->config.tick_ms;
}

void Service::OnLeader() {
  leader_.since_ms = parts_.self->now_ms();
  availability.OnLeader();
  leases.OnLeader();
  proposals.AskFor(0);
}

void Service::OnApplied() {
  UpdateAwaitsAuth(*parts_.state, parts_.self);
  watches.Publish();
  space_alarm.OnApplied();
  reads.OnApplied();
  // From the start: who leads may have changed while they waited.
  for (Answer& answer : leases.TakeHeld()) reads.AddHeld(std::move(answer));
}

void Service::OnStored() {
  applier.OnStored();
  hashes.Step();
  snapshots.Step();
}

void Service::GiveUpState() {
  applier.GiveUpState();
  watches.GiveUpState();
  reads.GiveUpState(leases.TakeHeld());
  hashes.GiveUpState();
  snapshots.GiveUpState();
}

void Service::TakeUpState(const Applied& applied) {
  UpdateAwaitsAuth(*parts_.state, parts_.self);
  parts_.self->host->OnRulesChanged(KW_RULE_SETTING);
  watches.TakeUpState(applied);
  proposals.OnInstalled();
}

void Service::Close() {
  is_closed_ = true;
  intake.Close();
  snapshots.Close();
  upgrade.Close();
}

void Service::EndAll() {
  intake.Close();
  intake.BeginTurn(SIZE_MAX);
  while (kw_request* request = intake.Next()) requests.Open(request).Fail(Failure(KW_DETAIL_STOPPED));
  requests.FailAll(Failure(KW_DETAIL_STOPPED));
  hashes.Step();  // Tells the one under way that nobody wants it.
  watches.EndAll();
}

}  // namespace keyway::core
