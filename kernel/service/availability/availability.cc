// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/availability/availability.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include "kernel/base/log.h"
#include "kernel/raft/quorum.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/verbs.h"

namespace keyway::core {
namespace {

struct ImpairmentText {
  const char* name;
  const char* cause;
};

// The index is the KW_IMPAIRED_ constant.
constexpr std::array<ImpairmentText, KW_IMPAIRED_FENCED + 1> kImpairmentTexts = {{
    {"none", ""},
    {"starting", "it is still starting"},
    {"catching_up", "it is catching up with the leader"},
    {"no_leader", "it has no contact with a leader or a quorum"},
    {"recovering", ""},  // No member enters this state, but its metric is released.
    {"cut_off", "it is cut off from the leader: the network to its peers is down, or they hang"},
    {"log_stalled", "the disk of its log is stalled: an fsync hangs while the other members commit"},
    {"apply_stalled", "the disk of its store is stalled: it applies nothing while the leader does"},
    {"fenced", "it is fenced, because another history has replaced its own"},
}};

// A member without a leader accepts watches, as in etcd. It ends them this often, so that their clients try the others.
constexpr uint64_t kWatchRotationElections = 2;

// Go's keep-alive stream gets "no leader" after five election timeouts, and its client then tries the other members. A lease
// that is renewed after a third of this TTL outlasts that, so its stream need not be redirected and can report the error.
constexpr int64_t kLongLeaseElections = 15;

// A starting member hears a leader within this time, even if the others have to elect one first.
constexpr uint64_t kLeaderSearchElections = 2;

constexpr uint64_t kContactTicks = 2;  // A heartbeat is due in every tick.

// A killed process is silent until its last fsync returns, and closes its connections only then. By default, a transport
// waits five seconds before it closes a silent connection itself.
constexpr uint64_t kSlowExitMs = 2000;

bool IsRedirectable(const kw_request& request) { return (request.flags & KW_REQ_REDIRECTABLE) != 0; }

bool MayAwaitElection(uint32_t reason) {
  return reason == KW_IMPAIRED_STARTING || reason == KW_IMPAIRED_NO_LEADER;
}

// A fenced member serves only its own probes and logins, and the reports that show an operator its condition.
bool IsDiagnosis(const kw_request& request) {
  const bool is_local =
      request.caller.kind == KW_CALLER_INTERNAL && (request.flags & KW_REQ_SERIALIZABLE) != 0;
  return (is_local && request.kind != KW_REQ_SNAPSHOT) || request.kind == KW_REQ_INSPECT_CLUSTER;
}

// Returns whether this member serves the request from its own state, without the leader.
bool IsServedLocally(const kw_request& request, const Verb& verb) {
  if ((verb.way == Way::kRun && !verb.is_linearizable) || verb.way == Way::kLocalRead) return true;
  const bool is_read = verb.way == Way::kRead || verb.way == Way::kRun ||
                       (verb.only_reads != nullptr && verb.only_reads(request));
  return is_read && (request.flags & KW_REQ_SERIALIZABLE) != 0;
}

bool IsReport(const kw_request& request) {
  if (request.kind == KW_REQ_FAILOVER)
    return AsKind<kw_failover_request>(request).action == KW_FAILOVER_STATUS;
  return request.kind == KW_REQ_STATUS || request.kind == KW_REQ_MEMBER_LIST ||
         request.kind == KW_REQ_INSPECT_CLUSTER;
}

// Returns whether logins, diagnosis or a failover need the request while there is no quorum. None of these reveals a key,
// except to the administrator of a fenced member, who saves its unreplicated writes.
bool IsNeededInOutage(const kw_request& request) {
  switch (request.kind) {
    case KW_REQ_USER_SECRET:
    case KW_REQ_AUTH_STATUS:
    case KW_REQ_WHO_AM_I:
    case KW_REQ_CLUSTER_VERSION:
    case KW_REQ_REVISION_TIMES:
    case KW_REQ_RULE_LIST:
    case KW_REQ_FAILOVER:
      return true;
    default:
      return false;
  }
}

}  // namespace

Availability::Availability(const Parts& parts)
    : parts_(parts),
      detector_(parts.self->config.election_ticks),
      collector_(parts.metrics->AddCollector([this](MetricSink& sink) {
        const uint64_t published =
            std::atomic_ref(parts_.self->node.impairment).load(std::memory_order_relaxed);
        for (size_t reason = KW_IMPAIRED_STARTING; reason < kImpairmentTexts.size(); ++reason) {
          sink.Gauge("keyway_impaired",
                     "1 for the reason why this member sends its clients to other members.",
                     reason == published ? 1 : 0, {{"reason", kImpairmentTexts[reason].name}});
        }
        const bool is_serving =
            std::atomic_ref(parts_.self->node.serving).load(std::memory_order_relaxed) != 0;
        const uint64_t closed = std::atomic_ref(parts_.self->node.closed).load(std::memory_order_relaxed);
        for (const bool is_waiting : {true, false}) {
          sink.Gauge(
              "keyway_cluster_closed", "1 for the reason why the whole cluster refuses requests for data.",
              is_serving && closed != KW_CLOSED_NONE && (closed == KW_CLOSED_WAITING) == is_waiting ? 1 : 0,
              {{"reason", is_waiting ? "waiting" : "restore"}});
        }
        sink.Gauge("keyway_log_fsync_age_seconds", "Age of the oldest unfinished fsync of the log, or 0.",
                   static_cast<double>(fsync_age_ms_.load(std::memory_order_relaxed)) / 1000);
      })) {}

Availability::~Availability() { parts_.metrics->RemoveCollector(collector_); }

void Availability::OnPeerState(uint64_t peer, uint32_t state) {
  Peer& known = peers_[peer];
  known.is_heard = false;
  const uint64_t now_ms = parts_.self->now_ms();
  if (state == KW_PEER_SILENT) known.silent_since_ms = now_ms;
  // A transport closes a silent connection after a while, which says nothing new about the peer.
  const bool is_timeout = state == KW_PEER_DOWN && now_ms - known.silent_since_ms >= kSlowExitMs;
  if (!is_timeout) known.is_silent = state == KW_PEER_SILENT;
}

void Availability::OnRaftMessage(const raft::Message& message) {
  Peer& peer = peers_[message.from];
  peer.is_silent = false;
  peer.is_heard = true;
  peer.heard_tick = parts_.self->ticks;
  if (message.kind == raft::MessageKind::kHeartbeatResponse && message.hint != 0) {
    peer.health = {.is_impaired = message.index != KW_IMPAIRED_NONE, .slowness = message.hint - 1};
  }
  if (message.kind == raft::MessageKind::kAppendResponse && message.commit != 0)
    peer.applied_index = message.commit - 1;
  // A heartbeat's commit index is capped at what this member has. Its settled index is the leader's applied index.
  if (message.kind == raft::MessageKind::kHeartbeat && message.term >= parts_.raft->term()) {
    leader_applied_index_ = message.index;
    is_auth_off_at_leader_ = message.forced;
  }
}

void Availability::AddHealth(raft::Message* message) const {
  if (message->kind == raft::MessageKind::kHeartbeat) {
    message->forced = is_confirmed_ && !parts_.self->awaits_auth && !parts_.state->users.is_enabled();
  }
  if (message->kind == raft::MessageKind::kAppendResponse) message->commit = GetAbsorbedIndex() + 1;
  if (message->kind != raft::MessageKind::kHeartbeatResponse) return;
  message->index = reason();
  message->hint = slowness_ + 1;
}

PeerHealth Availability::GetPeerHealth(uint64_t peer) const {
  const auto found = peers_.find(peer);
  return found == peers_.end() ? PeerHealth() : found->second.health;
}

uint64_t Availability::GetAbsorbedIndex() const {
  const bool is_store_behind =
      parts_.checkpointer->unstored_bytes() >= parts_.self->config.memory.unstored_bytes_max / 2;
  return is_store_behind ? 0 : parts_.raft->applied_index();
}

uint64_t Availability::FindSlowestAppliedIndex() const {
  uint64_t index = GetAbsorbedIndex();
  for (const auto& [id, peer] : peers_) {
    const bool is_heard = parts_.self->ticks <= peer.heard_tick + parts_.self->config.election_ticks;
    if (is_heard && peer.applied_index.has_value()) index = std::min(index, *peer.applied_index);
  }
  return index;
}

// Raft keeps its leader for a while after the last message, and that time counts as without one.
bool Availability::HasLeader() const {
  const raft::Raft& raft = *parts_.raft;
  const auto is_in_contact = [&](uint64_t id) {
    const auto found = peers_.find(id);
    return id == raft.id() ||
           (found != peers_.end() && parts_.self->ticks <= found->second.heard_tick + kContactTicks &&
            parts_.peers->IsConnected(id));
  };
  if (raft.role() != raft::Role::kLeader) return is_in_contact(raft.leader());
  const std::vector<raft::NodeId>& voters = raft.configuration().voters;
  return static_cast<size_t>(std::ranges::count_if(voters, is_in_contact)) >= raft::QuorumSize(voters.size());
}

// Voters that have closed their connections have most likely exited, so other members have no leader either.
bool Availability::IsCutOff() const {
  const raft::Raft& raft = *parts_.raft;
  // A standby site keeps serving its watches while the sites are cut apart, and its other members have no leader either.
  const Member* const own = parts_.state->members.Find(raft.id());
  if (own != nullptr && own->is_standby) return false;
  size_t silent = 0;
  for (const uint64_t id : raft.configuration().voters) {
    const auto found = peers_.find(id);
    if (found == peers_.end()) continue;
    const Peer& peer = found->second;
    silent += peer.is_silent ? 1 : 0;
    // A voter ignores a request for a pre-vote only while it has a leader.
    const bool is_ignoring = !peer.is_silent && !peer.is_heard && parts_.peers->IsInContact(id);
    if (is_ignoring && raft.role() == raft::Role::kPreCandidate) return true;
  }
  return silent >= raft::QuorumSize(raft.configuration().voters.size());
}

uint64_t Availability::GetWitnessTicks() const {
  constexpr uint64_t kWitnessWaitMs = 4000;  // It is below the time after which a waiting request fails.
  return kWitnessWaitMs / parts_.self->config.tick_ms;
}

bool Availability::NeedsWitnesses(const kw_request& request) {
  return IsRefusedWhile(KW_CLOSED_WAITING, request);
}

void Availability::Tick(bool is_applying) {
  if (parts_.state->closure.is_waiting()) ++waiting_ticks_;
  const raft::Raft& raft = *parts_.raft;
  const bool is_leader = raft.role() == raft::Role::kLeader;
  const bool has_leader = HasLeader();
  // A damaged member refuses requests with the alarm CORRUPT, which says more.
  if (is_leader || raft.leader() == 0 || !parts_.damage->what().empty()) leader_applied_index_ = 0;
  std::erase_if(peers_, [this](const auto& item) { return parts_.state->members.IsRemoved(item.first); });
  if (has_leader) {
    for (auto& [id, peer] : peers_) peer.is_heard = false;
  }
  const size_t unstored_bytes = parts_.checkpointer->unstored_bytes();
  const bool is_storing = std::exchange(unstored_bytes_, unstored_bytes) != unstored_bytes;
  detector_.RecordTick({.has_leader = has_leader,
                        .is_cut_off = !has_leader && IsCutOff(),
                        .last_index = raft.last_index(),
                        .durable_index = raft.durable_index(),
                        .commit_index = raft.commit_index(),
                        .applied_index = raft.applied_index(),
                        .leader_applied_index = leader_applied_index_,
                        .is_term_durable = raft.IsTermDurable(),
                        .is_applying = is_applying || is_storing,
                        .is_installing = parts_.state->is_partial && parts_.damage->what().empty()});
  const uint64_t now_ms = parts_.self->now_ms();
  if (detector_.fsync_ticks() <= 1) fsync_since_ms_ = now_ms;
  fsync_age_ms_.store(now_ms - fsync_since_ms_, std::memory_order_relaxed);
  impaired_ticks_ = is_impaired() ? impaired_ticks_ + 1 : 0;
}

void Availability::OnLeader() { detector_.RecordNewLeader(); }

void Availability::Publish() {
  const uint32_t now = reason();
  const uint64_t before = parts_.self->node.impairment;
  if (now == before) return;
  std::atomic_ref(parts_.self->node.impairment).store(now, std::memory_order_relaxed);
  if (now == KW_IMPAIRED_NONE) {
    if (before != KW_IMPAIRED_STARTING) Log(parts_.self->logger, KW_LOG_INFO, "member_recovered");
  } else if (now != KW_IMPAIRED_STARTING) {
    const ImpairmentText& text = kImpairmentTexts[now];
    if (now == KW_IMPAIRED_CATCHING_UP) {
      Log(parts_.self->logger, KW_LOG_INFO, "member_catching_up",
          {{"reason", text.name}, {"cause", text.cause}});
    } else {
      Log(parts_.self->logger, KW_LOG_WARN, "member_impaired",
          {{"reason", text.name}, {"cause", text.cause}, {"fsync_age_ms", fsync_age_ms_.load()}});
    }
  }
}

// Older tools take an error of Status without etcd's prefix for damaged data.
std::string Availability::Describe() const {
  // A refusal may precede the tick that detects a lag.
  const uint32_t why = is_impaired() ? reason() : uint32_t{KW_IMPAIRED_CATCHING_UP};
  return std::string("etcdserver: member is impaired: ") + kImpairmentTexts[why].cause;
}

bool Availability::NeedsConfirmation() const {
  // Without authentication, there is no access to decide.
  if (parts_.raft == nullptr || is_auth_off_at_leader_) return false;
  // A sole voter is its own quorum, even if damage or a full disk keeps it from committing an entry.
  const bool is_sole_voter = parts_.raft->IsVoter() && parts_.raft->configuration().voters.size() == 1;
  return !is_sole_voter || ExpectsConfirmation();
}

bool Availability::ExpectsConfirmation() const {
  if (is_confirmed_ || is_auth_off_at_leader_ || parts_.raft == nullptr) return false;
  if (!parts_.self->fence.empty() || parts_.damage->IsCorrupt()) return false;
  if (detector_.leaderless_ticks() < kLeaderSearchElections * parts_.self->config.election_ticks) return true;
  // The log may have a change of users that this member applied before a crash.
  return parts_.raft->applied_index() < parts_.raft->commit_index() && !parts_.state->is_partial &&
         parts_.damage->what().empty();
}

bool Availability::NeedsOwnUsers(const kw_request& request, const Verb& verb) const {
  // A plugin's own request needs no permission, but a plugin checks passwords and tokens against a user's secret.
  if (request.caller.kind == KW_CALLER_INTERNAL && request.kind != KW_REQ_USER_SECRET) return false;
  if (!IsServedLocally(request, verb)) return false;
  // A report of this member's condition need not wait while it looks for a leader.
  if (IsReport(request)) {
    return ExpectsConfirmation() && parts_.raft->role() == raft::Role::kFollower &&
           parts_.raft->leader() != 0;
  }
  return IsNeededInOutage(request) ? ExpectsConfirmation() : MayHaveOldUsers();
}

// Diagnosis, a failover and local maintenance must work while the version cannot rise. So must a read that saves the keys
// of a damaged member. A leader of the previous release may be serving meanwhile: it renews leases, and the removal of an
// absent member lets it finalize.
bool Availability::NeedsFloor(const kw_request& request, const Verb& verb) const {
  if (IsReport(request) || IsNeededInOutage(request)) return false;
  const bool is_for_leader = request.kind == KW_REQ_LEASE_KEEP_ALIVE || request.kind == KW_REQ_MEMBER_REMOVE;
  if (is_for_leader && parts_.raft->role() == raft::Role::kFollower) return false;
  if (!IsServedLocally(request, verb)) return true;
  return verb.is_of_keys && request.caller.kind != KW_CALLER_INTERNAL && HasIntactState();
}

bool Availability::NeedsCluster(const kw_request& request, const Verb& verb) const {
  if (!IsServedLocally(request, verb)) return true;
  const bool is_seeking_leader = parts_.raft->leader() == 0 && ExpectsConfirmation();
  if (!is_seeking_leader && AwaitsConfirmation(request, verb)) return true;
  // A client that has a choice gets no keys from a member that is about to replace them with much newer ones.
  const bool is_outdated =
      parts_.state->is_partial || (parts_.self->node.serving == 0 && parts_.raft->leader() != 0);
  return verb.is_of_keys && IsRedirectable(request) && is_outdated;
}

// The leader renews and authorizes a lease, so a follower needs neither its disk nor a current state for that.
bool Availability::CanRelayToLeader(const kw_request& request) const {
  if (request.kind != KW_REQ_LEASE_KEEP_ALIVE || parts_.raft->role() != raft::Role::kFollower) return false;
  const bool knows_caller = request.caller.shown_at <= parts_.state->users.revision();
  const bool has_started = parts_.self->node.serving != 0 || (is_confirmed_ && IsBelowFloor());
  return knows_caller && HasLeader() && !parts_.state->is_partial && has_started;
}

bool Availability::CanAwaitLeader(const kw_request& request) const {
  const bool is_leaderless = reason() == KW_IMPAIRED_NO_LEADER || reason() == KW_IMPAIRED_CUT_OFF;
  if (request.kind != KW_REQ_LEASE_KEEP_ALIVE || !is_leaderless || parts_.self->node.serving == 0)
    return false;
  const CoreConfig& config = parts_.self->config;
  const int64_t ttl_s = parts_.state->leases->GrantedTtl(AsKind<kw_lease_request>(request).id);
  return ttl_s * 1000 >= kLongLeaseElections * config.election_ticks * config.tick_ms;
}

Outcome Availability::CheckRequest(const kw_request& request, const Verb& verb) const {
  const uint32_t why = reason();
  if (why == KW_IMPAIRED_NONE) return {};
  if (why == KW_IMPAIRED_FENCED) {
    if (IsDiagnosis(request)) return {};
    return Failure(IsRedirectable(request) ? KW_DETAIL_IMPAIRED : KW_DETAIL_STOPPED);
  }
  if (parts_.raft == nullptr)
    return Failure(IsRedirectable(request) ? KW_DETAIL_IMPAIRED : KW_DETAIL_NO_LEADER);
  // A member that cannot apply its log is never confirmed.
  const bool is_stuck = parts_.damage->is_incomplete() || parts_.damage->is_apply_stuck();
  if (is_stuck && parts_.damage->IsCorrupt() && AwaitsConfirmation(request, verb))
    return Failure(KW_DETAIL_CORRUPT);
  if (!IsRedirectable(request) || CanServe()) return {};
  if (!NeedsCluster(request, verb) || CanRelayToLeader(request) || CanAwaitLeader(request)) return {};
  // No other member is ahead of a starting leader. A damaged member never finishes its start.
  const bool has_answer = parts_.raft->role() == raft::Role::kLeader || parts_.self->node.corrupt != 0;
  return why == KW_IMPAIRED_STARTING && has_answer ? Outcome{} : Failure(KW_DETAIL_IMPAIRED);
}

// The Status of a fenced or damaged member names the fault, which does not end by itself.
bool Availability::IsStatusOutdated() const {
  const Self& self = *parts_.self;
  if (reason() == KW_IMPAIRED_FENCED || self.node.corrupt != 0) return false;
  if (parts_.raft == nullptr || parts_.state->is_partial) return true;
  if (parts_.state->members.Find(self.identity.member_id) == nullptr) return true;
  const raft::Raft& raft = *parts_.raft;
  if (self.node.serving != 0 || raft.leader() == 0 || raft.role() == raft::Role::kLeader) return false;
  return self.awaits_data || raft.applied_index() < std::max(raft.commit_index(), leader_applied_index_);
}

bool Availability::RefusesWatch(bool is_redirectable) const {
  if (parts_.self->awaits_data || parts_.self->awaits_auth || reason() == KW_IMPAIRED_FENCED) return true;
  if (HoldsWatches() && (parts_.self->failed() || (is_redirectable && !ExpectsConfirmation()))) return true;
  return is_redirectable && !CanServe() && !MayAwaitElection(reason());
}

bool Availability::EndsWatches(bool is_redirectable) const {
  if (!is_impaired()) return false;
  const bool is_rotation_due =
      MayAwaitElection(reason()) &&
      impaired_ticks_ % (kWatchRotationElections * parts_.self->config.election_ticks) == 0;
  return RefusesWatch(is_redirectable) ||
         (is_redirectable && is_rotation_due && parts_.self->node.corrupt == 0);
}

}  // namespace keyway::core
