// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/join_requests.h"

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "kernel/replica/settings.h"
#include "kernel/state/proposal.h"
#include "keyway/etcd_error.h"

namespace keyway::core {
namespace {

constexpr size_t kRequestersMax = 32;
// Discovery uses the aliases below this range. They are given out in turn, so a new requester never inherits the
// connection of an earlier one.
constexpr uint64_t kRequesterAliasMin = KW_PEER_ALIAS_MIN + 128, kRequesterAliasCount = 128;
constexpr uint64_t kRequesterLifeElections = 3;
// How many election timeouts the old member must be silent. If the requester answers at the old member's own URL, the
// old process is almost certainly gone.
constexpr uint64_t kSameUrlElections = 1, kOtherUrlElections = 10;
constexpr size_t kAdmittedMembersMax = 64;

bool HasPlainUrl(const std::vector<std::string>& urls) {
  return std::ranges::any_of(urls, [](const std::string& url) {
    return !url.starts_with("https://") && !url.starts_with("unixs://");
  });
}

// `pending` is the text for a change that was proposed, or that waits for an earlier one.
std::string ExplainChange(Outcome outcome, std::string_view pending) {
  if (outcome.ok() || outcome.detail == KW_DETAIL_LEADER_CHANGED) return std::string(pending);
  const kw_etcd_error* const known = kw_find_etcd_error(outcome.detail);
  return std::string("the membership change is not safe now (") +
         (known == nullptr ? "invalid" : known->text) + "). Start the members that are down";
}

}  // namespace

// Dialing discloses the cluster token. An unauthenticated node can therefore cause only connections to known URLs.
bool JoinRequests::MayDial(const DiscoveryRequest& request) const {
  const CoreConfig& config = parts_.self->config;
  if (!parts_.port->CheckUrls(request.peer_urls).ok()) return false;
  const Member* const member = parts_.state->members.FindByPeerUrls(request.peer_urls);
  if (member != nullptr && member->peer_urls == request.peer_urls) return true;
  for (const InitialMember& initial : config.initial_members) {
    std::vector<std::string> urls = initial.peer_urls;
    if (NormalizeUrls(&urls).ok() && urls == request.peer_urls) return true;
  }
  return config.policy.start.authenticates_peers &&
         (HasPlainUrl(OwnPeerUrls(config)) || !HasPlainUrl(request.peer_urls));
}

JoinRequests::Requester* JoinRequests::FindOrAddRequester(const DiscoveryRequest& request) {
  for (Requester& requester : requesters_) {
    if (requester.urls == request.peer_urls && requester.incarnation == request.incarnation)
      return &requester;
  }
  if (requesters_.size() == kRequestersMax) return nullptr;
  if (!MayDial(request)) {
    if (request.member_id != 0) return nullptr;
    parts_.peers->Ignore({}, "node \"" + request.name.substr(0, 200) + "\" at " +
                                 Joined(request.peer_urls).substr(0, 200) +
                                 " asks to join and is not admitted. The members must authenticate peers by "
                                 "certificates or by a secret [cluster] token, and if they use TLS, the node "
                                 "must use it too");
    return nullptr;
  }
  uint64_t alias = 0;
  do {
    alias = kRequesterAliasMin + aliases_given_++ % kRequesterAliasCount;
  } while (std::ranges::find(requesters_, alias, &Requester::alias) != requesters_.end());
  Requester& requester = requesters_.emplace_back();
  requester.urls = request.peer_urls;
  requester.incarnation = request.incarnation;
  requester.alias = alias;
  requester.challenge = parts_.self->random() | 1;
  parts_.peers->AddAlias(alias, requester.urls);
  parts_.peers->Update();
  return &requester;
}

void JoinRequests::Tick() {
  const Self& self = *parts_.self;
  const size_t expired = std::erase_if(requesters_, [&](const Requester& requester) {
    if (self.ticks <= requester.request_tick + kRequesterLifeElections * self.config.election_ticks)
      return false;
    parts_.peers->RemoveAlias(requester.alias);
    return true;
  });
  if (expired != 0) parts_.peers->Update();
}

// A member of this history that has data learns all that it needs from hellos.
bool JoinRequests::NeedsReply(const DiscoveryRequest& request) const {
  const Membership& members = parts_.state->members;
  if (members.IsRemoved(request.member_id)) return true;
  return request.sender.has_no_data || request.sender.cluster_id != parts_.self->identity.cluster_id ||
         members.Find(request.member_id) == nullptr ||
         (!request.history.empty() && request.history != parts_.probe->EncodeOwnHistory());
}

void JoinRequests::OnRequest(const DiscoveryRequest& request) {
  const Membership& members = parts_.state->members;
  const bool is_from_member = request.member_id != 0;
  if (is_from_member && !NeedsReply(request)) return;
  Requester* const requester = FindOrAddRequester(request);
  if (requester == nullptr) return;
  requester->request_tick = parts_.self->ticks;
  if (is_from_member && request.challenge == requester->challenge) {
    parts_.probe->OnRequest(request);
    if (!parts_.self->fence.empty()) return;
  }
  DiscoveryReply reply;
  reply.nonce = request.nonce;
  reply.challenge = requester->challenge;
  reply.state = DiscoveryReply::State::kInCluster;
  reply.cluster_id = parts_.self->identity.cluster_id;
  reply.responder = parts_.probe->Describe(request);
  if (request.sender.reports_conflict && request.challenge == requester->challenge)
    parts_.probe->ReportConflict(request.sender.cluster_id, request.peer_urls);
  const Member* const leader = members.Find(parts_.raft->leader());
  if (leader != nullptr && parts_.raft->role() != raft::Role::kLeader) reply.leader_urls = leader->peer_urls;
  if (!is_from_member) {
    reply.reason = Judge(request, requester, &reply);
  } else if (members.IsRemoved(request.member_id) && parts_.farewells->MayLeave(request.member_id)) {
    reply.state = DiscoveryReply::State::kRemoved;
  }
  parts_.port->Send(requester->alias, KW_LANE_CONTROL, EncodeDiscoveryReply(reply));
  if (reply.reason.empty() || reply.reason == requester->logged_reason) return;
  requester->logged_reason = reply.reason;
  Log(parts_.self->logger, KW_LOG_INFO, "join_requested",
      {{"name", request.name}, {"peer_urls", Joined(request.peer_urls)}, {"status", reply.reason}});
}

std::string JoinRequests::CheckPolicy(const DiscoveryRequest& request) const {
  const CoreConfig& config = parts_.self->config;
  if (!config.policy.start.is_auto) {
    return "the leader admits nodes only if its own [cluster] state is \"auto\". Set that on all members, or "
           "add the node with `keywayctl member add`";
  }
  if (!config.policy.start.authenticates_peers) {
    return "the members do not authenticate their peers. Use peer certificates or a secret [cluster] token, "
           "or add the node with `keywayctl member add`";
  }
  if (HasPlainUrl(request.peer_urls) && !HasPlainUrl(OwnPeerUrls(config))) {
    return "the members use TLS, but the node has an unencrypted peer URL. Use https://";
  }
  return "";
}

std::string JoinRequests::Judge(const DiscoveryRequest& request, Requester* requester,
                                DiscoveryReply* reply) {
  const Membership& members = parts_.state->members;
  if (!parts_.self->fence.empty()) {
    return "this member is fenced, and has the data from before a failover. Start the promoted site. If "
           "that is lost, see /usr/share/doc/keyway/operate/disaster-recovery.md";
  }
  if (parts_.state->is_partial || members.members().empty()) return "";
  const Member* old = members.FindByPeerUrls(request.peer_urls);
  const bool is_admitted = old != nullptr && parts_.incarnations->Of(old->id) == request.incarnation;
  const bool is_clear = request.sender.stores_clear_text;
  if (is_clear && !is_admitted && parts_.peers->RefusesClearText(old == nullptr ? 0 : old->id))
    return kClearTextRefusal;
  if (old != nullptr && old->peer_urls == request.peer_urls) {
    const uint64_t known = parts_.incarnations->Of(old->id);
    if (known == request.incarnation) {
      for (const auto& [id, member] : members.members())
        reply->incarnations[member.name] = member.incarnation;
    }
    // Hellos offer it the member ID: see Discovery::CheckOffer().
    if (known == request.incarnation || (known == 0 && old->name.empty())) return "";
    if (known == 0 && parts_.raft->leader() == 0) return "";
  }
  if (parts_.raft->leader() == 0) {
    const bool has_standby =
        std::ranges::any_of(members.members(), [](const auto& one) { return one.second.is_standby; });
    return std::string(
               "the cluster has no leader, and a node can join only while a majority of the members is "
               "running. "
               "Start the members that still have their data. If that is no majority, ") +
           (has_standby
                ? "stop the primary site's members, and run `keywayctl site failover` for a standby site"
                : "run `keywayctl cluster recover`");
  }
  if (parts_.raft->role() != raft::Role::kLeader) return "";
  if (std::string reason = CheckPolicy(request); !reason.empty()) return reason;
  if (request.challenge != requester->challenge) return "the leader is verifying the node's peer URL";
  if (old == nullptr) old = members.FindByName(request.name);
  return old != nullptr ? Replace(request, *old, requester) : Admit(request);
}

std::string JoinRequests::Replace(const DiscoveryRequest& request, const Member& old, Requester* requester) {
  const Self& self = *parts_.self;
  const std::string described = "member " + HexId(old.id) + " (" + Joined(old.peer_urls) + ")";
  const bool is_heard = old.id == self.identity.member_id ||
                        std::ranges::any_of(parts_.raft->progress(), [&](const raft::PeerProgress& peer) {
                          return peer.id == old.id && peer.recently_active;
                        });
  if (is_heard || requester->old_member != old.id || requester->old_term != parts_.raft->term()) {
    requester->old_member = old.id;
    requester->old_term = parts_.raft->term();
    requester->old_silent_tick = self.ticks;
  }
  if (is_heard) {
    return described + " has the same name or peer URL and is running. Give each node its own name and URL";
  }
  // The node may be about to take an ID that no data directory has used: see Discovery::IsOfferUnused().
  const bool is_gone = old.peer_urls == request.peer_urls && parts_.incarnations->Of(old.id) != 0;
  const uint64_t elections = is_gone ? kSameUrlElections : kOtherUrlElections;
  const bool is_due = self.ticks >= requester->old_silent_tick + elections * self.config.election_ticks;
  if (!is_due) {
    return described + " has the same name or peer URL, and will be replaced if it stays unreachable";
  }
  MemberChange change;
  change.kind = ChangeKind::kRemove;
  change.member.id = old.id;
  return ExplainChange(Propose(change), "the leader is removing the unreachable " + described);
}

std::string JoinRequests::Admit(const DiscoveryRequest& request) {
  const Membership& members = parts_.state->members;
  if (members.members().size() >= kAdmittedMembersMax) {
    return "the cluster has the maximum of " + std::to_string(kAdmittedMembersMax) + " members. Remove one";
  }
  MemberChange change;
  change.kind = ChangeKind::kAdmit;
  change.member.id = members.NewMemberId(request.peer_urls, parts_.self->public_random());
  change.member.name = request.name;
  change.member.peer_urls = request.peer_urls;
  change.member.incarnation = request.incarnation;
  change.member.is_learner = true;
  change.member.is_read_replica = request.is_read_replica;
  change.member.site = request.site;
  return ExplainChange(Propose(change), "the leader is adding the node as a learner");
}

Outcome JoinRequests::Propose(const MemberChange& change) {
  std::string command;
  EncodeMemberProposal({.origin = parts_.self->identity.member_id}, ProposalKind::kMemberChange,
                       EncodeMemberChange(change), &command);
  return parts_.changes->Propose(command);
}

}  // namespace keyway::core
