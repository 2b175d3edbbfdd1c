// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/cluster_probe.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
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
  if (!start.is_auto && !start.has_aliases) return;

  UpdateTargets(ListUrlsToProbe());
  for (auto& [urls, target] : targets_) {
    if (self.ticks > target.reply_tick + kReplyLifeElections * self.config.election_ticks)
      target.reply.reset();
    JudgeReply(&target);
    if (self.failed() || !self.fence.empty()) return;
  }
  if (IsClusterLost()) {
    return self.Suspend(
        "this member has received no data yet, and the other members have lost theirs. Empty its data "
        "directory",
        FailureReason::kClusterLost);
  }
  if (HasStandbyOfOtherCluster()) {
    return self.Suspend(
        "this new cluster has never served clients, and a standby has the data of the earlier one",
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
  const uint64_t silence_ticks = kProbeAfterElections * self.config.election_ticks;
  std::set<Urls> wanted;
  for (const auto& [id, urls] : members) {
    if (id == self.identity.member_id) continue;
    uint64_t& heard_tick = heard_ticks_.try_emplace(id, self.ticks).first->second;
    if (parts_.peers->IsInContact(id)) heard_tick = self.ticks;
    // A standby may have been promoted while this member was down, which must be known before an election.
    const Member* const member = parts_.roster->Find(id);
    const bool is_urgent = self.ticks <= silence_ticks && member != nullptr && member->is_standby &&
                           parts_.raft->IsVoter() && !parts_.peers->IsInContact(id);
    if (probes_all || is_urgent || self.ticks > heard_tick + silence_ticks) wanted.insert(urls);
  }
  for (const std::string& url : start.standby_peer_urls) {
    Urls urls = {url};
    if (IsUnusedCluster() && NormalizeUrls(&urls).ok()) wanted.insert(std::move(urls));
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
  request.history = EncodeOwnHistory();
  request.sender = DiscoveryRequest::Sender{.cluster_id = self.identity.cluster_id,
                                            .offered_member = self.identity.member_id,
                                            .has_no_data = HasNeverHadData(*parts_.raft),
                                            .has_served = parts_.raft->applied_index() > kRestoreIndex,
                                            .reports_conflict = IsInConflict(target)};
  parts_.port->Send(target.alias, KW_LANE_CONTROL, EncodeDiscoveryRequest(request));
}

std::string ClusterProbe::EncodeOwnHistory() const {
  return EncodeHistory(ReadHistory(*parts_.state, parts_.raft->applied_epoch()));
}

DiscoveryReply::Responder ClusterProbe::Describe(const DiscoveryRequest& request) const {
  const Identity& identity = parts_.self->identity;
  const uint64_t offered = request.sender.offered_member;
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
          .has_no_data = HasNeverHadData(*parts_.raft),
          .history = EncodeOwnHistory()};
}

void ClusterProbe::OnReply(const DiscoveryReply& reply) {
  const auto found =
      std::ranges::find_if(targets_, [&](const auto& item) { return item.second.nonce == reply.nonce; });
  if (found == targets_.end()) return;
  found->second.reply = reply;
  found->second.reply_tick = parts_.self->ticks;
  JudgeReply(&found->second);
}

// This member may know no URL of the promoted site. Other verdicts wait for a reply, which tells more.
void ClusterProbe::OnRequest(const DiscoveryRequest& request) {
  const PeerStanding peer{.history = DecodeHistory(request.history), .cluster_id = request.sender.cluster_id};
  if (JudgeContact(parts_.fence->DescribeSelf(), peer) == Verdict::kFence)
    parts_.fence->YieldTo(peer.history.back().epoch, peer.history);
}

// Two restores of one backup, or two bootstraps of one member list, use the same IDs with other data directories.
bool ClusterProbe::JudgeRefusal(const FrameHeader& header, RefusalCode code) {
  const OwnStanding own = parts_.fence->DescribeSelf();
  if (own.last.term <= 1) return true;  // No leader has accepted this data directory, so it has no writes.
  const uint64_t known = parts_.incarnations->Of(header.from);
  const bool differs =
      code == RefusalCode::kDataDirectoryReplaced || (known != 0 && known != header.incarnation);
  if (JudgeContact(own, {.cluster_id = header.cluster_id, .has_other_incarnation = differs}) ==
      Verdict::kAlarm) {
    const Member* const sender = parts_.roster->Find(header.from);
    ReportConflict(header.cluster_id, sender != nullptr ? sender->peer_urls : Urls{"an unknown URL"});
    return false;
  }
  if (known != 0 || code != RefusalCode::kRemoved || parts_.peers->is_leaving()) return true;
  // The sender was added while this member was down, or belongs to another history. Its hello or a probe will tell.
  const Self& self = *parts_.self;
  return self.ticks > leader_tick_ + kConflictLifeElections * self.config.election_ticks &&
         self.conflict.empty();
}

// ---- judging the replies ---------------------------------------------------------------------------------

// A history below cluster version 6 does not name its parent, and a member without state sends none. Their marks fill the gaps.
PeerStanding ClusterProbe::DescribePeer(const DiscoveryReply& reply, const OwnStanding& own) const {
  const Membership& members = parts_.roster->applied();
  const DiscoveryReply::Responder& from = *reply.responder;
  const uint64_t known = parts_.incarnations->Of(from.member_id);
  PeerStanding peer{.history = DecodeHistory(from.history),
                    .cluster_id = reply.cluster_id,
                    .has_other_incarnation = known != 0 && FingerprintIncarnation(known) != from.fingerprint,
                    .has_removed_us = reply.state == DiscoveryReply::State::kRemoved,
                    .is_removed = members.IsRemoved(from.member_id)};
  HistoryRecord& history = peer.history;
  const uint64_t forced_epoch = raft::EpochOf(from.forced_at.term);
  if (history.empty() && from.knows_lineage) {
    if (reply.cluster_id != own.cluster_id || from.lineage != members.lineage()) {
      history = DeriveHistory(reply.cluster_id, from.lineage, forced_epoch);
    } else if (parts_.fence->IsInOwnEpoch(from.member_id)) {
      history = own.history;
    }
  }
  if (from.forced_at.index != 0 && !history.empty() && history.front().kind == ForkKind::kForced) {
    history.front().ends = {{from.forced_at.term, from.forced_at.index}};
    history.insert(history.begin(), DeriveHistory(reply.cluster_id, from.forced_from, forced_epoch).front());
  }
  // A member that the old site added after the link had failed rejoins with an ID that the promoted site has never known.
  const bool is_rejoining = own.last.index == 0 && raft::EpochOf(own.term) != 0 && !has_had_leader_;
  if (is_rejoining && from.unused_member == own.member_id && !history.empty() &&
      history.back().epoch >= raft::EpochOf(own.term))
    peer.has_removed_us = true;
  // Only a recovery removes the members of another cluster ID.
  const bool is_recovered = reply.cluster_id != own.cluster_id;
  if (peer.has_removed_us && is_recovered && !AreRelated(own.history, history)) {
    const uint64_t epoch = history.empty() ? 0 : history.back().epoch;
    history = DeriveHistory(own.cluster_id, members.lineage(), epoch, ListFailovers(history));
    history.push_back({.id = reply.cluster_id, .kind = ForkKind::kRecovery, .epoch = epoch});
  }
  return peer;
}

void ClusterProbe::JudgeReply(Target* target) {
  Self& self = *parts_.self;
  const uint64_t foreign_tick = std::exchange(target->foreign_tick, 0);
  if (!target->reply.has_value() || !target->reply->responder.has_value())
    return;  // An empty node has no history.
  OwnStanding own = parts_.fence->DescribeSelf();
  own.may_leave = self.config.policy.start.is_auto && IsLeaderless();
  own.is_stranded =
      own.may_leave && HasListened(self) && !has_had_leader_ && !has_rival_ && !IsQuorumPresent();
  const PeerStanding peer = DescribePeer(*target->reply, own);
  const Verdict verdict = JudgeContact(own, peer);
  if (verdict == Verdict::kFence) {
    parts_.fence->YieldTo(peer.history.back().epoch, peer.history);
  } else if (verdict == Verdict::kJoin) {
    const uint64_t epoch = peer.history.empty() ? 0 : peer.history.back().epoch;
    KW_CHECK(epoch >= parts_.raft->applied_epoch());
    self.Fail("this member (" + HexId(own.member_id) + ") was removed from the cluster",
              FailureReason::kRemoved);
  } else if (verdict == Verdict::kAlarm) {
    target->foreign_tick = foreign_tick != 0 ? foreign_tick : self.ticks;
    if (parts_.raft->leader() != 0 && IsQuorumPresent()) SetRival(true);
  }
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

// An entry that is not applied yet may have opened the cluster.
bool ClusterProbe::IsUnusedCluster() const {
  const Closure& closure = parts_.state->closure;
  return parts_.self->config.policy.start.is_auto && closure.is_waiting() &&
         !closure.progress().has_value() && parts_.raft->applied_index() == parts_.raft->last_index();
}

// Had that standby answered in time, there would have been no bootstrap. As an empty node, this one can join its cluster.
bool ClusterProbe::HasStandbyOfOtherCluster() const {
  if (!IsUnusedCluster()) return false;
  return std::ranges::any_of(
      parts_.self->config.policy.start.standby_peer_urls, [this](const std::string& url) {
        Urls urls = {url};
        const auto target = NormalizeUrls(&urls).ok() ? targets_.find(urls) : targets_.end();
        return target != targets_.end() && target->second.foreign_tick != 0;
      });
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
