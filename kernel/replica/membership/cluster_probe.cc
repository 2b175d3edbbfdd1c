// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/cluster_probe.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "kernel/base/mutant.h"
#include "kernel/replica/membership/discovery.h"
#include "kernel/replica/recovery.h"
#include "kernel/replica/settings.h"

namespace keyway::core {
namespace {

constexpr uint64_t kProbeAfterElections =
    2;  // A member is probed after this many election timeouts of silence.
constexpr uint64_t kConflictLifeElections = 10;
constexpr uint64_t kConflictLogMs = 60'000;
// A node that is no member may be an old member that is about to join. It needs up to this long to decide.
constexpr uint64_t kDecisionMs = 3000, kDecisionElections = 4;

// An incarnation is a secret of the members. Its upper 16 bits tell two data directories apart, and prove nothing.
uint32_t FingerprintIncarnation(uint64_t incarnation) { return static_cast<uint32_t>(incarnation >> 48); }

// A member that rejoins after a failover has an empty log too, but its cluster has data.
bool HasNeverHadData(const raft::Raft& raft) {
  return raft.last_index() == 0 && raft::EpochOf(raft.term()) == 0;
}

}  // namespace

void ClusterProbe::Restore(const MetaTable& meta) {
  forced_at_ = {meta.forced_at.first, meta.forced_at.second};
  forced_from_ = meta.forced_from;
  has_rival_ = meta.has_rival;
}

bool ClusterProbe::IsLeaderless() const {
  const Self& self = *parts_.self;
  return self.ticks > leader_tick_ + kProbeAfterElections * self.config.election_ticks;
}

void ClusterProbe::Tick() {
  Self& self = *parts_.self;
  const bool has_leader = parts_.raft != nullptr && parts_.raft->leader() != 0 && !parts_.peers->is_leaving();
  if (has_leader || parts_.raft == nullptr) leader_tick_ = self.ticks;
  has_had_leader_ = has_had_leader_ || has_leader;
  if (parts_.raft == nullptr) return;
  ExpireAlarm();
  const StartPolicy& start = self.config.policy.start;
  if (!start.is_auto && !(start.has_aliases && parts_.roster->applied().IsActive(kFeatureAutoJoin))) return;

  UpdateTargets(ListUrlsToProbe());
  for (auto& [urls, target] : targets_) {
    if (self.ticks > target.reply_tick + kReplyLifeElections * self.config.election_ticks) {
      target.reply.reset();
      target.foreign_tick = 0;
    }
    if (MayJoinSuccessor(target)) return Leave();
  }
  if (IsClusterLost()) {
    return self.Suspend(
        "this member has received no data yet, and the other members have lost theirs. Empty its data "
        "directory",
        FailureReason::kClusterLost);
  }
  const auto is_in_contact = [this](uint64_t id) { return parts_.peers->IsInContact(id); };
  if (has_rival_ && has_leader && self.conflict.empty() &&
      std::ranges::all_of(parts_.roster->PeerIds(), is_in_contact) &&
      std::ranges::all_of(targets_, [](const auto& item) { return item.second.foreign_tick == 0; })) {
    SetRival(false);
  }
  for (const auto& [urls, target] : targets_) {
    if (target.reply.has_value() && IsInConflict(target)) ReportConflict(target.reply->cluster_id, urls);
    SendRequest(target);
  }
}

// ---- probing ---------------------------------------------------------------------------------------------

std::set<ClusterProbe::Urls> ClusterProbe::ListUrlsToProbe() {
  const Self& self = *parts_.self;
  const StartPolicy& start = self.config.policy.start;
  const bool probes_all = start.is_auto && IsLeaderless();
  const std::map<uint64_t, Urls> members = parts_.roster->PeerUrls();
  std::erase_if(heard_ticks_, [&](const auto& item) { return !members.contains(item.first); });
  std::set<Urls> wanted;
  for (const auto& [id, urls] : members) {
    if (id == self.identity.member_id) continue;
    uint64_t& heard_tick = heard_ticks_.try_emplace(id, self.ticks).first->second;
    if (parts_.peers->IsInContact(id)) heard_tick = self.ticks;
    if (probes_all || self.ticks > heard_tick + kProbeAfterElections * self.config.election_ticks)
      wanted.insert(urls);
  }
  // A listed node that is no member may have been removed, lost its disk, and bootstrapped by itself.
  // After force_new_cluster, it may have been forced too.
  const bool is_forced = parts_.roster->applied().lineage() != 0;
  if (!probes_all && !((start.is_auto || is_forced) && start.authenticates_peers)) return wanted;
  for (const InitialMember& listed : self.config.initial_members) {
    Urls urls = listed.peer_urls;
    if (listed.name == self.config.name || !NormalizeUrls(&urls).ok()) continue;
    if (probes_all || parts_.roster->applied().FindByPeerUrls(urls) == nullptr)
      wanted.insert(std::move(urls));
  }
  for (const auto& [urls, target] : targets_) {
    if (probes_all && target.reply.has_value() && !target.reply->leader_urls.empty())
      wanted.insert(target.reply->leader_urls);
  }
  return wanted;
}

void ClusterProbe::UpdateTargets(const std::set<Urls>& wanted) {
  size_t changes = std::erase_if(targets_, [&](const auto& item) {
    if (!wanted.contains(item.first)) parts_.peers->RemoveAlias(item.second.alias);
    return !wanted.contains(item.first);
  });
  for (const Urls& urls : wanted) {
    if (targets_.contains(urls) || targets_.size() == kDiscoveryTargetsMax) continue;
    uint64_t alias = KW_PEER_ALIAS_MIN;
    while (std::ranges::any_of(targets_, [&](const auto& item) { return item.second.alias == alias; }))
      ++alias;
    targets_[urls] = {.alias = alias, .nonce = parts_.self->random()};
    parts_.peers->AddAlias(alias, urls);
    ++changes;
  }
  if (changes != 0) parts_.peers->Update();
}

void ClusterProbe::SendRequest(const Target& target) const {
  const Self& self = *parts_.self;
  DiscoveryRequest request;
  request.nonce = target.nonce;
  request.challenge = target.reply.has_value() ? target.reply->challenge : 0;
  request.member_id = self.identity.member_id;
  request.name = self.config.name;
  request.peer_urls = OwnPeerUrls(self.config);
  request.sender = DiscoveryRequest::Sender{.cluster_id = self.identity.cluster_id,
                                            .has_no_data = HasNeverHadData(*parts_.raft),
                                            .has_served = parts_.raft->applied_index() > kRestoreIndex,
                                            .reports_conflict = IsInConflict(target)};
  parts_.port->Send(target.alias, KW_LANE_CONTROL, EncodeDiscoveryRequest(request));
}

DiscoveryReply::Responder ClusterProbe::Describe(const DiscoveryRequest& request) const {
  const Identity& identity = parts_.self->identity;
  const uint64_t offered = request.sender.has_value() ? request.sender->offered_member : 0;
  const uint64_t known = parts_.incarnations->Of(offered);
  const bool is_unused =
      (known == 0 || known == request.incarnation) && !parts_.roster->applied().IsRemoved(offered);
  return {.member_id = identity.member_id,
          .fingerprint = FingerprintIncarnation(identity.incarnation),
          .forced_at = forced_at_,
          .forced_from = forced_from_,
          .lineage = parts_.roster->applied().lineage(),
          .knows_lineage = !parts_.roster->applied().members().empty(),
          .unused_member = is_unused ? offered : 0,
          .has_no_data = HasNeverHadData(*parts_.raft)};
}

void ClusterProbe::OnReply(const DiscoveryReply& reply) {
  const auto found =
      std::ranges::find_if(targets_, [&](const auto& item) { return item.second.nonce == reply.nonce; });
  if (found == targets_.end()) return;
  const Self& self = *parts_.self;
  Target& target = found->second;
  target.reply = reply;
  target.reply_tick = self.ticks;
  if (IsForeign(reply)) {
    if (target.foreign_tick == 0) target.foreign_tick = self.ticks;
    if (parts_.raft->leader() != 0 && IsQuorumPresent()) SetRival(true);
    return;
  }
  target.foreign_tick = 0;
  const bool is_removed =
      reply.state == DiscoveryReply::State::kRemoved && reply.cluster_id == self.identity.cluster_id;
  if (is_removed && self.config.policy.start.is_auto && IsLeaderless()) Leave();
}

// ---- judging the replies ---------------------------------------------------------------------------------

bool ClusterProbe::IsForeign(const DiscoveryReply& reply) const {
  if (reply.state == DiscoveryReply::State::kEmpty) return false;
  const bool has_other_id = reply.cluster_id != parts_.self->identity.cluster_id;
  // Release 0.3.0 reports a removal by force_new_cluster like a committed one.
  if (!reply.responder.has_value())
    return has_other_id || (reply.state == DiscoveryReply::State::kRemoved && !parts_.peers->is_leaving());
  // A member that `member recover` has left behind decides for itself whether it joins or reports a conflict.
  if (parts_.roster->applied().IsRemoved(reply.responder->member_id)) return false;
  const Membership& members = parts_.roster->applied();
  if (reply.responder->knows_lineage && !members.members().empty() &&
      reply.responder->lineage != members.lineage())
    return true;
  const uint64_t known = parts_.incarnations->Of(reply.responder->member_id);
  return has_other_id || (known != 0 && FingerprintIncarnation(known) != reply.responder->fingerprint);
}

// The delay gives a member that may join the other cluster the time to hear its leader.
bool ClusterProbe::IsInConflict(const Target& target) const {
  const Self& self = *parts_.self;
  if (target.foreign_tick == 0 || !target.reply.has_value() || !HasListened(self)) return false;
  const auto& responder = target.reply->responder;
  const bool may_be_old_member = parts_.roster->applied().lineage() != 0 && responder.has_value() &&
                                 parts_.roster->Find(responder->member_id) == nullptr;
  const uint64_t election = self.config.election_ticks;
  const uint64_t delay =
      may_be_old_member ? kDecisionMs / self.config.tick_ms + kDecisionElections * election : election;
  return self.ticks > target.foreign_tick + delay;
}

bool ClusterProbe::IsQuorumPresent() const {
  const std::vector<raft::NodeId> voters = parts_.roster->LatestVoters();
  const auto present = std::ranges::count_if(voters, [this](uint64_t id) {
    return id == parts_.self->identity.member_id || parts_.peers->IsInContact(id);
  });
  return 2 * static_cast<size_t>(present) > voters.size();
}

bool ClusterProbe::MayJoinSuccessor(const Target& target) const {
  const Self& self = *parts_.self;
  if (target.foreign_tick == 0 || !target.reply.has_value()) return false;
  if (!self.config.policy.start.is_auto || !IsLeaderless() || !HasListened(self)) return false;
  if (mutant::Is(mutant::kForcedMemberObeyed)) return true;
  if (has_had_leader_ || has_rival_ || IsQuorumPresent()) return false;
  const DiscoveryReply& reply = *target.reply;
  if (reply.cluster_id != self.identity.cluster_id || !reply.responder.has_value())
    return reply.state == DiscoveryReply::State::kRemoved;
  // Log positions are comparable only within one lineage.
  if (reply.responder->forced_from != parts_.roster->applied().lineage()) return false;
  // By Raft's election restriction, a log that is at least as recent has every committed entry of this one.
  const LogPosition forced = reply.responder->forced_at;
  const uint64_t index = parts_.raft->last_index();
  const uint64_t term = parts_.raft->TermAt(index).value_or(UINT64_MAX);
  return forced.index != 0 && std::tie(term, index) <= std::tie(forced.term, forced.index);
}

void ClusterProbe::SetRival(bool has_rival) {
  if (std::exchange(has_rival_, has_rival) != has_rival)
    parts_.engine->WriteMeta(kMetaRival, has_rival ? "1" : "0", [] {});
}

bool ClusterProbe::IsClusterLost() const {
  if (!parts_.self->config.policy.start.is_auto || !IsLeaderless() || !HasNeverHadData(*parts_.raft))
    return false;
  return !targets_.empty() && std::ranges::all_of(targets_, [](const auto& item) {
    const std::optional<DiscoveryReply>& reply = item.second.reply;
    if (!reply.has_value()) return false;
    return reply->state == DiscoveryReply::State::kEmpty || item.second.foreign_tick != 0 ||
           (reply->responder.has_value() && reply->responder->has_no_data);
  });
}

void ClusterProbe::Leave() {
  parts_.self->Fail(
      "this member (" + HexId(parts_.self->identity.member_id) + ") was removed from the cluster",
      FailureReason::kRemoved);
}

// ---- the alarm -------------------------------------------------------------------------------------------

void ClusterProbe::ReportConflict(uint64_t cluster_id, const Urls& urls) {
  Self& self = *parts_.self;
  conflict_tick_ = self.ticks;
  if (!self.conflict.empty() && self.now_ms() < conflict_logged_ms_ + kConflictLogMs) return;
  conflict_logged_ms_ = self.now_ms();
  self.conflict =
      "alarm: two clusters. The node at " + Joined(urls).substr(0, 200) +
      " belongs to a second cluster (ID " + HexId(cluster_id) +
      ") with different data. Neither cluster discards its data. Stop the members of one of them. "
      "See \"Two clusters\" in /usr/share/doc/keyway/operate/disaster-recovery.md";
  self.rare_metrics.SetClusterConflict(true);
  Log(self.logger, KW_LOG_ERROR, "cluster_conflict",
      {{"cluster", HexId(self.identity.cluster_id)},
       {"other_cluster", HexId(cluster_id)},
       {"reason", self.conflict}});
}

void ClusterProbe::ExpireAlarm() {
  Self& self = *parts_.self;
  if (self.conflict.empty() ||
      self.ticks <= conflict_tick_ + kConflictLifeElections * self.config.election_ticks)
    return;
  self.conflict.clear();
  self.rare_metrics.SetClusterConflict(false);
  Log(self.logger, KW_LOG_INFO, "cluster_conflict_ended", {});
}

}  // namespace keyway::core
