// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/member_changes.h"

#include <algorithm>
#include <utility>

#include "kernel/raft/quorum.h"
#include "kernel/service/cluster/leader_priority.h"
#include "keyway/etcd_error.h"

namespace keyway::core {

// ---- at the leader ---------------------------------------------------------------------------------------

Outcome MemberChanges::Propose(std::string_view proposal) {
  Arena arena;
  Proposal decoded;
  MemberChange change;
  if (!ProposalReader(proposal).Next(&arena, &decoded) || decoded.kind != ProposalKind::kMemberChange ||
      !DecodeMemberChange(decoded.member_change, &change) || change.kind == ChangeKind::kPublish) {
    return {KW_INVALID_ARGUMENT, KW_DETAIL_NONE};
  }
  if (change.kind == ChangeKind::kAdmit && decoded.source.origin != parts_.self->identity.member_id) {
    return {KW_INVALID_ARGUMENT, KW_DETAIL_NONE};  // Only the leader has verified the node.
  }
  // The change would be checked and applied by the rules of an older version. Its sender repeats it.
  if (parts_.self->IsBelowFloor(parts_.state->members)) return Failure(KW_DETAIL_LEADER_CHANGED);
  raft::Raft& raft = *parts_.raft;
  const bool is_of_client =
      decoded.source.id != 0;  // Autopilot asks at each tick, and is always checked strictly.
  const Outcome outcome = Check(change, parts_.self->config.policy.strict_reconfig_check || !is_of_client);
  // Another member may have applied an earlier change already, and told its client, before this one has.
  // Under load, some announced entry is always unapplied, so announced entries count only up to the last change.
  const bool is_behind =
      raft.applied_index() < std::min(raft.ShownIndex(), std::max(raft.commit_index(), last_change_index_));
  if (!outcome.ok() && !is_behind) {
    const kw_etcd_error* const known = kw_find_etcd_error(outcome.detail);
    if (change.kind == ChangeKind::kPromote && is_of_client && known != nullptr) {
      parts_.self->rare_metrics.OnPromotionRefused(known->text);
    }
    return outcome;
  }
  // A leader that demoted itself would leave the cluster to an election timeout. Its successor takes the change.
  if (outcome.ok() && change.kind == ChangeKind::kDemote && change.member.id == raft.id()) {
    if (!raft.transferring()) raft.TransferLeadership(ChooseSuccessor(raft, parts_.state->members));
    return Failure(KW_DETAIL_LEADER_CHANGED);
  }
  uint64_t index = 0;
  if (outcome.ok()) {
    const SharedBytes data = SharedBytes::Copy(proposal);
    index = change.Reconfigures() ? raft.ProposeConfiguration(data) : raft.Propose(data);
  }
  if (index != 0) last_change_index_ = index;
  // 0: an earlier change is under way, or this leader has not committed anything yet.
  return index != 0 ? Outcome{} : Failure(KW_DETAIL_LEADER_CHANGED);
}

Outcome MemberChanges::Check(const MemberChange& change, bool is_strict) const {
  const Membership& members = parts_.state->members;
  Outcome outcome = members.Check(change);
  if (outcome.ok()) outcome = members.CheckLearnerLimit(change, parts_.self->config.policy.learners_max);
  if (outcome.ok() && change.NamesPeerUrls()) outcome = parts_.port->CheckUrls(change.member.peer_urls);
  if (!outcome.ok() || !change.Reconfigures()) return outcome;
  if (is_strict) outcome = members.CheckStarted(change);
  // This leader does not know yet who is there, and does not propose it yet either: it is checked again.
  return outcome.ok() && parts_.raft->committed_in_term() ? CheckQuorum(change, is_strict) : outcome;
}

// The change must not be able to stop the cluster. A learner has no vote: for that, a majority of now will do.
// Source: etcd, server/etcdserver/server.go, mayAddMember and mayRemoveMember.
Outcome MemberChanges::CheckQuorum(const MemberChange& change, bool is_strict) const {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t self = parts_.self->identity.member_id;
  size_t active = raft.IsVoter() && change.member.id != self ? 1 : 0;
  Outcome refusal = Failure(KW_DETAIL_UNHEALTHY_CLUSTER);
  for (const raft::PeerProgress& peer : raft.progress()) {
    if (peer.id != change.member.id) {
      // A frame may come after the end of its sender: the connection counts, too.
      const bool is_there =
          peer.recently_active && (change.kind == ChangeKind::kAdd ? parts_.peers->IsSteady(peer.id)
                                                                   : parts_.peers->IsConnected(peer.id));
      if (!peer.is_learner && is_there) ++active;
      // A leader that took over for a demotion has not heard from every voter yet, so the change is sent again.
      const bool is_awaited = !peer.is_learner && peer.match_index == 0 && parts_.peers->IsConnected(peer.id);
      if (is_awaited && change.kind == ChangeKind::kDemote) refusal = Failure(KW_DETAIL_LEADER_CHANGED);
    } else if (change.kind == ChangeKind::kPromote &&
               (!peer.recently_active || peer.match_index * 10 < raft.last_index() * 9)) {
      return Failure(KW_DETAIL_LEARNER_NOT_READY);
    }
  }
  const std::vector<raft::NodeId>& now = raft.configuration().voters;
  std::vector<raft::NodeId> then = now;
  if (change.TakesVote()) std::erase(then, change.member.id);
  if (change.kind == ChangeKind::kPromote || change.kind == ChangeKind::kAdd)
    then.push_back(change.member.id);
  if (!parts_.peers->MayVote(now, then)) return Failure(KW_DETAIL_UNHEALTHY_CLUSTER);
  if (!is_strict) return {};
  // A new voter counts from now on, and has not even started. One that is alone can grow in no other way.
  const bool is_asked = change.Adds() ? now.size() > 1 : then.size() < now.size();
  return is_asked && active < raft::QuorumSize(then.size()) ? refusal : Outcome{};
}

// ---- applied ---------------------------------------------------------------------------------------------

void MemberChanges::Apply(const Proposal& proposal, uint64_t index, Answer answer) {
  MemberChange change;
  if (!DecodeMemberChange(proposal.member_change, &change)) {
    return parts_.self->Fail("entry " + std::to_string(index) +
                             " contains a membership change that this release cannot decode. Run the same "
                             "release on all members.");
  }
  const Membership& members = parts_.state->members;
  if (const Member* member = members.Find(change.member.id);
      change.kind == ChangeKind::kRemove && member != nullptr) {
    parts_.farewells->Bid(*member);
    parts_.incarnations->Forget(member->id);
  }
  const Outcome outcome = parts_.state->ApplyMemberChange(change);
  if (!outcome.ok()) return answer ? answer.Fail(outcome) : void();
  if (change.kind == ChangeKind::kPromote && parts_.raft->role() == raft::Role::kLeader) {
    Add(parts_.self->metrics.promotions, 1);
  }
  if (change.Reconfigures()) {
    Log(parts_.self->logger, KW_LOG_INFO, "membership_changed",
        {{"member", HexId(change.member.id)},
         {"change", static_cast<uint32_t>(change.kind)},
         {"members", members.members().size()}});
    if (proposal.source.id == 0) on_own_change_(proposal.source, change);
  } else {
    parts_.peers->Update();
  }
  if (!answer) return;
  ReplyPtr reply = answer.NewReply();
  members.FillReply(reply.get());
  reply->revision = 0;  // As etcd: headers of Cluster replies carry none.
  reply->new_member_id = change.member.id;
  if (change.kind != ChangeKind::kRemove) return answer.Ok(std::move(reply));
  removals_.push_back({std::move(answer), std::move(reply), index});
}

void MemberChanges::ApplyBootstrap(const Proposal& proposal) {
  if (parts_.state->ApplyBootstrap(proposal.member_change)) return;
  parts_.self->Fail(
      "cannot decode the first log entry, which lists the initial members: it is corrupt or was written by "
      "an incompatible release");
}

void MemberChanges::Step() {
  // The removed member asks at each tick whether it may exit. The answer to the caller waits for that exchange, because
  // a caller that stops the remaining members next would leave the removed one running forever.
  constexpr uint64_t kDepartureTicks = 4;
  if (removals_.empty() || parts_.peers->is_leaving())
    return;  // One that is removed itself: when it is refused.
  for (Removal& removal : std::exchange(removals_, {})) {
    const uint64_t now = parts_.self->ticks;
    if (removal.answer_tick == 0 && removal.index <= parts_.raft->settled_index()) {
      removal.answer_tick = now + kDepartureTicks;
    }
    const bool is_due = removal.answer_tick != 0 && now >= removal.answer_tick;
    if (!is_due) {
      removals_.push_back(std::move(removal));
    } else if (removal.answer) {
      removal.answer.Ok(std::move(removal.reply));
    }
  }
}

void MemberChanges::AnswerRemovals() {
  for (Removal& removal : std::exchange(removals_, {})) {
    if (removal.answer) removal.answer.Ok(std::move(removal.reply));
  }
}

}  // namespace keyway::core
