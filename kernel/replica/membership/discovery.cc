// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/discovery.h"

#include <algorithm>
#include <format>
#include <set>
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

}  // namespace

bool HasListened(const Self& self) {
  return self.ticks > kListenElections * self.config.election_ticks &&
         self.ticks * self.config.tick_ms > kListenMs;
}

std::optional<Membership> PlanMembership(const CoreConfig& config,
                                         const std::map<std::string, uint64_t>& incarnations) {
  std::string seed = config.cluster_token;
  // Every member writes the first entry, so the cluster ID on which they agree must cover its version. One member
  // restores a backup, which keeps its own version unless that is older than state = "auto".
  const bool restores = config.policy.start.restores_backup;
  const uint32_t version =
      restores ? std::to_underlying(ReplayGate::kAutoJoin) : config.policy.release.floor_version;
  seed.append(restores ? "\nauto restore\n" : std::format("\nauto {}\n", version));
  std::vector<InitialMember> initial = config.initial_members;
  std::ranges::sort(initial, {}, &InitialMember::name);
  for (InitialMember& member : initial) {
    const auto found = incarnations.find(member.name);
    member.incarnation = found == incarnations.end() ? 0 : found->second;
    PutFixed64(&seed, member.incarnation);
  }
  Membership members;
  if (!members.Bootstrap(initial, seed).ok()) return std::nullopt;
  members.RaiseVersion(version);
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
  const std::string& reason = decision_.reason;
  if (reason == logged_reason_ && self.now_ms() < logged_ms_ + kSameReasonLogMs) return;
  Log(self.logger, KW_LOG_WARN, "waiting_for_cluster", {{"name", self.config.name}, {"reason", reason}});
  logged_reason_ = reason;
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
  for (const std::string& url : config.policy.start.standby_peer_urls) {
    const auto has_url = [&url](const InitialMember& member) {
      return std::ranges::count(member.peer_urls, url) != 0;
    };
    if (std::ranges::none_of(config.initial_members, has_url)) AddUnlistedTarget({url}, /*is_standby=*/true);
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

void Discovery::AddUnlistedTarget(const std::vector<std::string>& urls, bool is_standby) {
  const bool is_polled = std::ranges::find(targets_, urls, &Target::urls) != targets_.end();
  if (urls.empty() || is_polled || targets_.size() >= kDiscoveryTargetsMax) return;
  AddTarget("", urls);
  targets_.back().is_standby = is_standby;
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
  request.sender.offered_member = offered_member_;
  request.sender.stores_clear_text = self.config.policy.start.stores_clear_text;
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
  const DiscoveryRequest::Sender& sender = request.sender;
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
  reply.settings = MayOnlyJoin(parts_.self->config) ? 0 : settings_;
  const uint64_t alias = KW_PEER_ALIAS_MIN + static_cast<uint64_t>(target - targets_.begin());
  parts_.port->Send(alias, KW_LANE_CONTROL, EncodeDiscoveryReply(reply));
}

void Discovery::OnReply(DiscoveryReply reply) {
  const auto target = std::ranges::find(targets_, reply.nonce, &Target::nonce);
  if (target == targets_.end() || is_bootstrapping_ || !IsEmpty()) return;
  const std::vector<std::string> leader_urls = reply.leader_urls;
  if (target->is_standby) target->standby_cluster = reply.state == ReplyState::kEmpty ? 0 : reply.cluster_id;
  target->reply = std::move(reply);
  target->reply_tick = parts_.self->ticks;
  AddUnlistedTarget(leader_urls);
  UpdateProposal();
  MaybeBootstrap();
}

// ---- the bootstrap ---------------------------------------------------------------------------------------

uint64_t Discovery::ReadReplies(PeerEvidence* evidence) {
  const Self& self = *parts_.self;
  incarnations_ = {{self.config.name, self.identity.incarnation}};
  const DiscoveryReply* from_member = nullptr;
  std::set<uint64_t> clusters;
  for (const Target& target : targets_) {
    const bool is_initial = !target.name.empty();
    if (!target.reply.has_value()) {
      if (is_initial) AppendName(target.name + " (" + Joined(target.urls) + ")", &evidence->silent);
    } else if (target.reply->state != ReplyState::kEmpty) {
      if (std::string& status = evidence->join_status;
          status.find(target.reply->reason) == std::string::npos) {
        status.append(status.empty() ? "" : "; ").append(is_initial ? target.name : Joined(target.urls));
        status.append(": ").append(target.reply->reason);
      }
      if (target.is_standby) continue;  // See FindOtherClusters().
      clusters.insert(target.reply->cluster_id);
      if (!target.reply->incarnations.empty()) from_member = &*target.reply;
    } else if (is_initial) {
      if (target.reply->settings != settings_) AppendName(target.name, &evidence->different);
      incarnations_[target.name] = target.reply->incarnation;
    }
  }
  if (from_member != nullptr) incarnations_ = from_member->incarnations;
  evidence->has_cluster = !clusters.empty();
  return clusters.size() == 1 ? *clusters.begin() : 0;
}

void Discovery::FindOtherClusters(uint64_t own_cluster, PeerEvidence* evidence) const {
  const Self& self = *parts_.self;
  const auto is_other = [own_cluster](uint64_t id) { return id != 0 && id != own_cluster; };
  for (const Target& target : targets_) {
    if (is_other(target.standby_cluster)) AppendName(Joined(target.urls), &evidence->standbys_in_cluster);
  }
  const bool is_hello_recent = self.ticks <= hello_tick_ + kReplyLifeElections * self.config.election_ticks;
  if (is_hello_recent && is_other(hello_cluster_)) evidence->contacting_cluster = hello_cluster_;
  if (is_other(larger_cluster_)) evidence->contacting_cluster = larger_cluster_;
}

// Returns the ID of the only cluster that a reply reports, or else the ID of a new cluster of all initial members, or 0.
// The other nodes need this node's proposal, so they wait too if only this node has evidence against a bootstrap.
uint64_t Discovery::ChooseProposal() {
  const Self& self = *parts_.self;
  PeerEvidence evidence;
  evidence.has_listened = HasListened(self);
  const uint64_t existing = ReadReplies(&evidence);
  const uint64_t planned = PlanMembership(self.config, incarnations_).value_or(Membership()).cluster_id();
  const auto own = incarnations_.find(self.config.name);
  evidence.is_initial_member = existing != 0 && existing == planned && own != incarnations_.end() &&
                               own->second == self.identity.incarnation;
  FindOtherClusters(existing != 0 ? existing : planned, &evidence);
  decision_ = DecideBootstrap(self.config, evidence);
  if (existing != 0 || decision_.verdict != BootstrapVerdict::kBootstrap) return existing;
  planned_ = planned;
  return planned;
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

void Discovery::MaybeBootstrap() {
  Self& self = *parts_.self;
  if (decision_.verdict != BootstrapVerdict::kBootstrap || !HaveAllAgreed()) return;
  if (!self.config.policy.start.restores_backup)
    return Bootstrap(PlanMembership(self.config, incarnations_).value_or(Membership()));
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
    if (id == header.to || std::ranges::any_of(config.initial_members, is_listed)) continue;
    const auto standby = std::ranges::find_if(targets_, [&urls = member.peer_urls](const Target& target) {
      return target.is_standby && std::ranges::count(urls, target.urls.front()) != 0;
    });
    // A standby can confirm that the cluster is gone, by responding as an empty node.
    if (standby != targets_.end() && id == header.from) standby->standby_cluster = header.cluster_id;
    if (standby != targets_.end() || member.is_read_replica) continue;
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
    // A restore leaves the standbys behind in the earlier cluster.
    if (target.is_standby && target.standby_cluster != header.cluster_id) return true;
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

}  // namespace keyway::core
