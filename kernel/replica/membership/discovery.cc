// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/discovery.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/replica/recovery.h"
#include "kernel/replica/settings.h"

namespace keyway::core {
namespace {

using ReplyState = DiscoveryReply::State;

// A node listens until both have passed. The transports redial once a second, whatever the election timeout is.
constexpr uint64_t kListenElections = 2, kListenMs = 3000;
constexpr uint64_t kNewReasonLogMs = 2000;
constexpr uint64_t kSameReasonLogMs = 10'000;

void AppendName(const std::string& name, std::string* list) {
  list->append(list->empty() ? "" : ", ").append(name);
}

bool OnlyJoins(const MemberPolicy& policy) { return policy.is_read_replica || policy.start.joins_only; }

}  // namespace

bool HasListened(const Self& self) {
  return self.ticks > kListenElections * self.config.election_ticks &&
         self.ticks * self.config.tick_ms > kListenMs;
}

std::optional<Membership> PlanMembership(const CoreConfig& config,
                                         const std::map<std::string, uint64_t>& incarnations) {
  std::string seed = config.cluster_token;
  seed.append(config.policy.start.restores_backup ? "\nauto restore\n" : "\nauto\n");
  std::vector<InitialMember> initial = config.initial_members;
  std::ranges::sort(initial, {}, &InitialMember::name);
  for (InitialMember& member : initial) {
    const auto found = incarnations.find(member.name);
    member.incarnation = found == incarnations.end() ? 0 : found->second;
    PutFixed64(&seed, member.incarnation);
  }
  Membership members;
  if (!members.Bootstrap(initial, seed).ok()) return std::nullopt;
  // All initial members have shown that they support it. Waiting for a finalization instead would leave the cluster
  // unable to replace a member that loses its disk right after the bootstrap.
  members.RaiseVersion(kFeatureAutoJoin.cluster_version);
  return members;
}

Discovery::Discovery(const Parts& parts, OnBootstrapped on_bootstrapped)
    : parts_(parts), on_bootstrapped_(std::move(on_bootstrapped)) {}

bool Discovery::IsEmpty() const {
  return parts_.self->config.policy.start.is_auto && parts_.self->identity.member_id == 0;
}

// ---- polling ---------------------------------------------------------------------------------------------

void Discovery::Tick() {
  const Self& self = *parts_.self;
  if (!self.config.policy.start.is_auto || is_bootstrapping_) return;
  if (!IsEmpty()) return StopPolling();
  if (!is_polling_) StartPolling();
  for (Target& target : targets_) {
    if (self.ticks > target.reply_tick + kReplyLifeElections * self.config.election_ticks)
      target.reply.reset();
  }
  SendRequests();
  UpdateProposal();
  MaybeBootstrap();
  if (is_bootstrapping_ || !HasListened(self) || self.now_ms() < logged_ms_ + kNewReasonLogMs) return;
  std::string reason = ExplainWait();
  if (reason == logged_reason_ && self.now_ms() < logged_ms_ + kSameReasonLogMs) return;
  Log(self.logger, KW_LOG_WARN, "waiting_for_cluster", {{"name", self.config.name}, {"reason", reason}});
  logged_reason_ = std::move(reason);
  logged_ms_ = self.now_ms();
}

void Discovery::StartPolling() {
  const CoreConfig& config = parts_.self->config;
  is_polling_ = true;
  logged_ms_ = parts_.self->now_ms();
  settings_ = PlanMembership(config, {}).value_or(Membership()).cluster_id();
  for (const InitialMember& member : config.initial_members) {
    std::vector<std::string> urls = member.peer_urls;
    (void)NormalizeUrls(&urls);  // The transport reports a URL that it cannot use.
    if (member.name != config.name) AddTarget(member.name, std::move(urls));
  }
  parts_.peers->Update();
}

void Discovery::StopPolling() {
  if (!std::exchange(is_polling_, false)) return;
  for (size_t i = 0; i < targets_.size(); ++i) parts_.peers->RemoveAlias(KW_PEER_ALIAS_MIN + i);
  targets_.clear();
  parts_.peers->Update();
}

void Discovery::AddTarget(std::string name, std::vector<std::string> urls) {
  parts_.peers->AddAlias(KW_PEER_ALIAS_MIN + targets_.size(), urls);
  Target& target = targets_.emplace_back();
  target.name = std::move(name);
  target.urls = std::move(urls);
  target.nonce = parts_.self->random();
}

void Discovery::AddUnlistedTarget(const std::vector<std::string>& urls) {
  const bool is_polled = std::ranges::find(targets_, urls, &Target::urls) != targets_.end();
  if (urls.empty() || is_polled || targets_.size() >= kDiscoveryTargetsMax) return;
  AddTarget("", urls);
  parts_.peers->Update();
}

std::vector<std::string> Discovery::ListUnlistedUrls() const {
  std::vector<std::string> urls;
  for (const Target& target : targets_) {
    if (target.name.empty()) urls.insert(urls.end(), target.urls.begin(), target.urls.end());
  }
  return urls;
}

void Discovery::SendRequests() const {
  const Self& self = *parts_.self;
  DiscoveryRequest request;
  request.incarnation = self.identity.incarnation;
  request.sender = DiscoveryRequest::Sender{.offered_member = offered_member_};
  request.sender->stores_clear_text = self.config.policy.start.stores_clear_text;
  request.is_read_replica = self.config.policy.is_read_replica;
  request.site = self.config.policy.site;
  request.name = self.config.name;
  request.peer_urls = OwnPeerUrls(self.config);
  for (size_t i = 0; i < targets_.size(); ++i) {
    request.nonce = targets_[i].nonce;
    request.challenge = targets_[i].reply.has_value() ? targets_[i].reply->challenge : 0;
    parts_.port->Send(KW_PEER_ALIAS_MIN + i, KW_LANE_CONTROL, EncodeDiscoveryRequest(request));
  }
}

void Discovery::OnRequest(const DiscoveryRequest& request) {
  if (!IsEmpty()) return;
  const DiscoveryRequest::Sender sender = request.sender.value_or(DiscoveryRequest::Sender());
  if (sender.has_served) {
    hello_cluster_ = sender.cluster_id;
    hello_tick_ = parts_.self->ticks;
  }
  if (request.member_id != 0 && !sender.has_no_data) return;
  // The reply reveals this node's incarnation, so it goes only to a configured URL.
  const auto target = std::ranges::find(targets_, request.name, &Target::name);
  if (target == targets_.end()) return;
  DiscoveryReply reply;
  reply.nonce = request.nonce;
  reply.cluster_id = proposal_;
  reply.incarnation = parts_.self->identity.incarnation;
  reply.settings = OnlyJoins(parts_.self->config.policy) ? 0 : settings_;
  const uint64_t alias = KW_PEER_ALIAS_MIN + static_cast<uint64_t>(target - targets_.begin());
  parts_.port->Send(alias, KW_LANE_CONTROL, EncodeDiscoveryReply(reply));
}

void Discovery::OnReply(DiscoveryReply reply) {
  const auto target = std::ranges::find(targets_, reply.nonce, &Target::nonce);
  if (target == targets_.end() || is_bootstrapping_ || !IsEmpty()) return;
  const std::vector<std::string> leader_urls = reply.leader_urls;
  target->reply = std::move(reply);
  target->reply_tick = parts_.self->ticks;
  AddUnlistedTarget(leader_urls);
  UpdateProposal();
  MaybeBootstrap();
}

// ---- the bootstrap ---------------------------------------------------------------------------------------

// Returns the ID of the only cluster that a reply reports, or else the ID of a new cluster of all initial members, or 0.
uint64_t Discovery::ChooseProposal() {
  const Self& self = *parts_.self;
  uint64_t existing = 0;
  bool are_all_empty = !OnlyJoins(self.config.policy) && !self.config.policy.start.was_removed;
  incarnations_ = {{self.config.name, self.identity.incarnation}};
  const DiscoveryReply* from_member = nullptr;
  for (const Target& target : targets_) {
    if (!target.reply.has_value()) {
      if (!target.name.empty()) are_all_empty = false;
    } else if (target.reply->state != ReplyState::kEmpty) {
      if (existing != 0 && existing != target.reply->cluster_id) return 0;
      existing = target.reply->cluster_id;
      if (!target.reply->incarnations.empty()) from_member = &*target.reply;
    } else if (!target.name.empty()) {
      are_all_empty = are_all_empty && target.reply->settings == settings_;
      incarnations_[target.name] = target.reply->incarnation;
    }
  }
  if (from_member != nullptr) incarnations_ = from_member->incarnations;
  if (existing != 0 || !are_all_empty) return existing;
  // The other nodes need this node's proposal, so they wait too. The cluster may know only this node's URL.
  if (!HasListened(self)) return 0;
  planned_ = PlanMembership(self.config, incarnations_).value_or(Membership()).cluster_id();
  return IsOtherClusterHeard(planned_) ? 0 : planned_;
}

void Discovery::UpdateProposal() {
  const uint64_t proposal = ChooseProposal();
  if (std::exchange(proposal_, proposal) == proposal) return;
  for (Target& target : targets_) target.nonce = parts_.self->random();
  SendRequests();
}

bool Discovery::HaveAllAgreed() const {
  return proposal_ != 0 && std::ranges::all_of(targets_, [this](const Target& target) {
           if (target.name.empty()) return true;
           if (!target.reply.has_value()) return false;
           return target.reply->nonce == target.nonce && target.reply->cluster_id == proposal_;
         });
}

bool Discovery::IsOtherClusterHeard(uint64_t proposal) const {
  const Self& self = *parts_.self;
  if (larger_cluster_ != 0 && larger_cluster_ != proposal) return true;
  return hello_cluster_ != 0 && hello_cluster_ != proposal &&
         self.ticks <= hello_tick_ + kReplyLifeElections * self.config.election_ticks;
}

void Discovery::MaybeBootstrap() {
  Self& self = *parts_.self;
  if (!HaveAllAgreed() || IsOtherClusterHeard(proposal_)) return;
  // An existing cluster can be finished only by a data directory that it was bootstrapped with.
  const std::optional<Membership> members = PlanMembership(self.config, incarnations_);
  if (!members.has_value() || members->cluster_id() != proposal_) return;
  if (members->FindByName(self.config.name)->incarnation != self.identity.incarnation) return;
  if (!self.config.policy.start.restores_backup) return Bootstrap(*members);
  // One member restores, so the members cannot end up with different backups. The others receive a snapshot.
  const auto is_new = [](const Target& target) {
    return !target.reply.has_value() || target.reply->state == ReplyState::kEmpty;
  };
  if (incarnations_.begin()->first != self.config.name || !std::ranges::all_of(targets_, is_new)) return;
  is_bootstrapping_ = true;
  self.Suspend("all initial members are empty, so this node restores the backup",
               FailureReason::kRestoreNeeded);
}

// The identity is written last. A crash before that leaves an unnamed node, whose log is emptied at the next start.
void Discovery::Bootstrap(const Membership& members) {
  KW_CHECK(IsEmpty() && !is_bootstrapping_);
  KW_CHECK(members.cluster_id() == proposal_ && HaveAllAgreed());
  KW_CHECK(!parts_.self->config.policy.start.restores_backup);
  is_bootstrapping_ = true;
  const Identity identity = {.cluster_id = members.cluster_id(),
                             .member_id = members.FindByName(parts_.self->config.name)->id,
                             .incarnation = parts_.self->identity.incarnation};
  const raft::InitialState log = MakeBootstrapLog(members);
  const auto on_identity_written = [this, identity, log, count = members.members().size()] {
    Self& self = *parts_.self;
    if (self.failed()) return;
    self.identity = identity;
    self.bootstrapped_with = self.supported_version;
    is_bootstrapping_ = false;
    Log(self.logger, KW_LOG_INFO, "cluster_bootstrapped",
        {{"cluster", HexId(identity.cluster_id)}, {"member", HexId(identity.member_id)}, {"members", count}});
    on_bootstrapped_(log);
    StopPolling();
  };
  parts_.log->WriteBootstrap(log, [this, identity, on_identity_written] {
    const std::string version = EncodeFormat(parts_.self->supported_version);
    parts_.engine->WriteMeta(kMetaBootstrappedWith, version, [this, identity, on_identity_written] {
      parts_.engine->WriteMeta(kMetaIdentity, EncodeIdentity(identity), on_identity_written);
    });
  });
}

// ---- joining ---------------------------------------------------------------------------------------------

// The listed members cannot confirm that such a cluster is gone, so its silence never permits a bootstrap again.
void Discovery::NoteUnlistedMembers(const FrameHeader& header, const Hello& hello) {
  if (hello.applied <= kRestoreIndex) return;
  if (!is_polling_) StartPolling();
  const CoreConfig& config = parts_.self->config;
  for (const auto& [id, member] : hello.members) {
    const auto is_listed = [&urls = member.peer_urls](const InitialMember& listed) {
      return std::ranges::find_first_of(listed.peer_urls, urls) != listed.peer_urls.end();
    };
    if (id == header.to || member.is_read_replica || std::ranges::any_of(config.initial_members, is_listed))
      continue;
    larger_cluster_ = header.cluster_id;
    // A request reveals this node's incarnation, with which the receiver could make it join any cluster.
    if (config.policy.start.authenticates_peers) AddUnlistedTarget(member.peer_urls);
  }
}

// A manual restore names the members without their incarnations. A member records the incarnation of a peer before it
// counts that peer's vote or acknowledgment, so an ID that no member has recorded has promised nothing.
bool Discovery::IsOfferUnused(const FrameHeader& header) const {
  if (header.cluster_id != proposal_ || larger_cluster_ != 0) return false;
  return std::ranges::all_of(targets_, [&](const Target& target) {
    if (!target.reply.has_value()) return false;
    const auto& responder = target.reply->responder;
    return target.reply->state == ReplyState::kEmpty ||
           (responder.has_value() && responder->unused_member == header.to);
  });
}

bool Discovery::CheckOffer(const FrameHeader& header, const Hello& hello) {
  if (is_bootstrapping_) return false;
  hello_cluster_ = header.cluster_id;
  hello_tick_ = parts_.self->ticks;
  NoteUnlistedMembers(header, hello);
  const auto offered = hello.members.find(header.to);
  if (offered == hello.members.end() || hello.applied <= kBootstrapIndex) return false;
  // An operator has added the member, and no data directory has used it as far as the sender knows.
  if (offered->second.name.empty() && hello.your_incarnation == 0) return true;
  if (hello.your_incarnation == 0) {
    offered_member_ = header.to;
    return IsOfferUnused(header);
  }
  if (hello.your_incarnation != parts_.self->identity.incarnation) return false;
  // Only a cluster that has had a leader is certain to be the only one with this node among its initial members.
  return hello.applied > kRestoreIndex || (header.cluster_id == proposal_ && HaveAllAgreed());
}

std::string Discovery::ExplainWait() const {
  std::string silent, different, reasons;
  for (const Target& target : targets_) {
    const std::string name = target.name.empty() ? Joined(target.urls) : target.name;
    if (!target.reply.has_value()) {
      if (!target.name.empty()) AppendName(name + " (" + Joined(target.urls) + ")", &silent);
    } else if (target.reply->state == ReplyState::kEmpty) {
      if (target.reply->settings != settings_) AppendName(name, &different);
    } else if (!target.reply->reason.empty() && reasons.find(target.reply->reason) == std::string::npos) {
      reasons.append(reasons.empty() ? "" : "; ").append(name).append(": ").append(target.reply->reason);
    }
  }
  if (!reasons.empty()) return "the cluster exists, so this node must join it. " + reasons;
  if (parts_.self->config.policy.start.joins_only) {
    return "[cluster] join_only is set, so this node waits until a running cluster admits it" +
           (silent.empty() ? "" : ". No response from " + silent);
  }
  if (!silent.empty()) {
    return "no response from " + silent +
           ". A new cluster bootstraps only after all members in [cluster.members] confirm that they are "
           "empty, and joining needs the leader. Start those members, and check that they run Keyway 0.3 or "
           "later with state = \"auto\", the same token, and this node in their [cluster.members]";
  }
  if (IsOtherClusterHeard(proposal_)) {
    return "cluster " + HexId(hello_cluster_) +
           " has contacted this node's peer URL, so this node does not bootstrap another cluster. To join "
           "it, "
           "list its members in [cluster.members]. To bootstrap, stop its members. Then restart this node";
  }
  if (parts_.self->config.policy.start.was_removed) {
    return "this node was removed from a cluster, so it does not bootstrap another one. To join that "
           "cluster, "
           "list its members in [cluster.members]. To bootstrap, move the removed-N directories out of the "
           "data directory. Then restart this node";
  }
  if (!different.empty()) {
    return "these empty nodes have a different [cluster.members] or restore_from, or may only join: " +
           different + ". All initial members need the same settings";
  }
  if (parts_.self->config.policy.is_read_replica) return "a read replica waits until the cluster exists";
  return "the other members have responded, and the bootstrap or the join is in progress";
}

}  // namespace keyway::core
