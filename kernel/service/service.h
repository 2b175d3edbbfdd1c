// SPDX-License-Identifier: Apache-2.0
//
// Service: what this member owes its clients, and the way of a request: Take() opens it and looks what it is
// (verbs.h), Start() sees whether it may, Go() sends it on its way, and whoever ends up with the Answer gives it.
// Start reading here; the parts below are in the order in which a request may meet them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "kernel/base/inbox.h"
#include "kernel/service/admission/admission.h"
#include "kernel/service/maintenance/alarms.h"
#include "kernel/service/answer.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/write/applier.h"
#include "kernel/service/cluster/cluster_upgrade.h"
#include "kernel/service/write/forwarded.h"
#include "kernel/service/maintenance/hashes.h"
#include "kernel/service/admission/intake.h"
#include "kernel/service/lease_requests.h"
#include "kernel/service/maintenance/maintenance.h"
#include "kernel/service/cluster/member_changes.h"
#include "kernel/service/write/own_proposals.h"
#include "kernel/service/write/proposals.h"
#include "kernel/service/read/reads.h"
#include "kernel/service/telemetry/service_metrics.h"
#include "kernel/service/maintenance/snapshots.h"
#include "kernel/service/telemetry/trails.h"
#include "kernel/service/verbs.h"
#include "kernel/service/read/watches.h"

namespace keyway::core {

class FailoverRequests;

class Service {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    Engine* engine;
    const PeerPort* port;
    const Compaction* compaction;
    Checkpointer* checkpointer;
    Damage* damage;
    DigestMarks* marks;
    Peers* peers;
    Farewells* farewells;
    Incarnations* incarnations;
    Executor* executor;
    MetricsRegistry* metrics;
    Inbox* inbox = nullptr;  // Only the host needs it.
    FailoverRequests* failover = nullptr;  // Only KW_REQ_FAILOVER needs it.
  };
  // `on_applied`: all of this entry is in the state.
  Service(const Parts& parts, std::function<void(const raft::Entry&)> on_applied);
  ~Service() { parts_.self->host = NoHost(); }
  // Call it once, before the first request.
  void SetHost(std::unique_ptr<Host> host) {
    host_ = std::move(host);
    parts_.self->host = host_.get();
  }

  // A turn takes and applies about so many keys. Begins with the requests that earlier ones have left.
  void BeginTurn(size_t keys) {
    ResetBudgets(keys);
    TakeWaiting();
  }
  // These are its two steps. Requests that are submitted between them compete with the waiting ones.
  void ResetBudgets(size_t keys);
  void TakeWaiting();
  // A plugin asks. It hears an answer in any case.
  void Submit(kw_request* request);
  // This node is shutting down. It refuses maintenance and redirectable requests, and the others wait only briefly.
  void Close();
  const State& state() const { return *parts_.state; }
  FailoverRequests* failover() const { return parts_.failover; }
  bool is_closed() const { return is_closed_; }
  // Ends all that is owed, and the watches, with STOPPED: clients go to another member.
  void EndAll();

  // A slice of what thousands of requests may be due for at once: a time-out, a new start, another question to the leader.
  // Returns whether it has begun any anew, for the next turn.
  bool Step();
  // Whether the next turn has something to do, even if nothing comes.
  bool is_due() const;
  void Tick();
  // There is another leader, or another term; or the same again, after the connection to it broke.
  void OnLeader();
  void OnLeaderLost() { leader_.lost_ms = parts_.self->now_ms(); }
  // An entry was applied in full.
  void OnApplied();
  // A snapshot comes instead of the state, and then it is there.
  void GiveUpState();
  void TakeUpState(const Applied& applied);
  // Whether somebody waits for the engine to have all that is applied.
  bool wants_store() const {
    return hashes.is_waiting() || snapshots.is_waiting() || applier.is_waiting_for_store();
  }
  void OnStored();

 private:
  friend class Kernel;  // The host reaches the parts only through kernel/api.
  friend class KernelView;
  const Parts parts_;
  ServiceMetrics metrics_;

 public:
  Availability availability;
  Trails trails;
  Intake intake;
  OpenRequests requests;
  Admission admission;
  Reads reads;
  LeaseRequests leases;
  MemberChanges changes;
  Proposals proposals;
  Forwarded forwarded;
  OwnProposals own_proposals;
  SpaceAlarm space_alarm;
  Watches watches;
  Applier applier;
  Hashes hashes;
  Snapshots snapshots;
  Maintenance maintenance;
  ClusterUpgrade upgrade;

 private:
  void Take(kw_request* request, bool has_place);
  Outcome CheckDoor(const kw_request& request, const Verb& verb, bool has_place) const;
  // These pass the answer on; what is left of it when they return says STOPPED.
  void Start(const Verb& verb, Answer&& answer);
  void RunAtOnce(const Verb& verb, Answer&& answer);
  void Restart(Answer answer) { Start(*VerbOf(answer.request()), std::move(answer)); }
  void Admit(const Verb& verb, Answer&& answer, bool has_room);
  bool IsAskedFirst(const Verb& verb, const kw_request& request) const;
  void Go(const Verb& verb, Answer&& answer);
  void StartRead(const Verb& verb, Answer&& answer, bool is_local);
  void StartProposal(const Verb& verb, Answer&& answer);
  void Begin(Answer answer);
  bool IsAnswerKnown(const Verb& verb, const kw_request& request) const;
  void SetMetrics();
  void Expire();
  void RedirectClients();
  void ResumeUnconfirmed();
  // What one hears that has waited in vain since `since_ms`.
  Outcome TimeOutOf(const kw_request& request, uint64_t since_ms) const;
  bool IsWithoutQuorum() const;
  uint64_t ElectionMs() const;

  bool is_closed_ = false;
  std::vector<Answer> unconfirmed_;   // See Availability::AwaitsConfirmation().
  std::vector<Answer> early_logins_;  // They wait for the token key, which a restored cluster gets from its first leader.
  struct {
    uint64_t since_ms = 0, lost_ms = 0;
  } leader_;
  std::unique_ptr<Host> host_;  // It is last, because it holds answers and uses the other members.
};

}  // namespace keyway::core
