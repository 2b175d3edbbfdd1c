// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/own_proposals.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "kernel/auth/coding.h"
#include "kernel/replica/recovery.h"
#include "kernel/service/users/initial_auth.h"
#include "kernel/service/users/user_requests.h"
#include "kernel/state/history.h"
#include "keyway/migration.h"

namespace keyway::core {
namespace {

constexpr uint64_t kPublishAgainMs = 1000;
constexpr size_t kLeasesPerTick = 10'000;  // That have run out.

// Costs are in keys, as in the applier. A revocation costs this much and one more for each of its keys.
constexpr size_t kLeaseCommandKeys = 4;
// These limit the cost that is proposed and not yet applied. A follower learns of a commit and reports its progress later.
constexpr size_t kLeaderWindowKeys = 4096, kFollowerWindowKeys = 4 * kLeaderWindowKeys;
// A slow follower or store cannot push the rate below this, which is twice that of etcd (defaultLeaseRevokeRate).
constexpr size_t kLeasesPerMsMin = 2;

}  // namespace

void OwnProposals::PublishSelf() {
  if (parts_.raft->leader() == 0 || parts_.state->is_partial) return;
  const Identity& identity = parts_.self->identity;
  const CoreConfig& config = parts_.self->config;
  const Member* known = parts_.state->members.Find(identity.member_id);
  if (known == nullptr) return;
  MemberChange change;
  change.kind = ChangeKind::kPublish;
  change.member = *known;
  change.member.name = config.name;
  change.member.client_urls = config.advertise_client_urls;
  if (!NormalizeUrls(&change.member.client_urls).ok()) change.member.client_urls.clear();
  change.member.incarnation = identity.incarnation;
  change.member.is_read_replica = known->is_learner && config.policy.is_read_replica;
  change.member.site = config.policy.site;
  change.member.leader_priority = config.policy.leader_priority;
  if (change.member == *known) return;
  if (known->incarnation != 0 && known->incarnation != identity.incarnation) {
    return parts_.self->Fail("member " + HexId(identity.member_id) +
                                 " first started with another data directory, so it may have lost "
                                 "acknowledged writes. Correct [node] data_dir, or replace this member",
                             FailureReason::kDataDirectoryReplaced);
  }
  if (parts_.self->IsBelowFloor(parts_.state->members)) return;
  const uint64_t now_ms = std::max<uint64_t>(parts_.self->now_ms(), 1);
  if (published_ms_ != 0 && now_ms < published_ms_ + kPublishAgainMs) return;
  published_ms_ = now_ms;
  std::string command;
  EncodeMemberProposal({.origin = identity.member_id}, ProposalKind::kMemberChange,
                       EncodeMemberChange(change), &command);
  parts_.proposals->AddOwn(command);
}

bool OwnProposals::EndsLeases() const {
  const raft::Raft& raft = *parts_.raft;
  if (raft.role() != raft::Role::kLeader || raft.transferring()) return false;
  if (raft.TermAt(raft.applied_index()) != raft.term())
    return false;  // Grants of earlier terms may still come.
  // Nothing is deleted where nothing can be written.
  if (parts_.state->closure.progress().has_value()) return false;
  return !parts_.damage->IsCorrupt() && !parts_.state->upkeep.HasAlarm(KW_ALARM_CORRUPT);
}

size_t OwnProposals::CountKeysAfter(uint64_t index) const {
  if (batches_term_ != parts_.raft->term()) return 0;
  size_t keys = 0;
  for (auto at = batches_.rbegin(); at != batches_.rend() && at->index > index; ++at) keys += at->keys;
  return keys;
}

size_t OwnProposals::GetFreeKeys() const {
  return kLeaderWindowKeys - std::min(kLeaderWindowKeys, CountKeysAfter(parts_.raft->applied_index()));
}

bool OwnProposals::IsAnyMemberBehind() const {
  return CountKeysAfter(parts_.availability->FindSlowestAppliedIndex()) >= kFollowerWindowKeys;
}

size_t OwnProposals::GetMinimumLeasesPerTick() const { return kLeasesPerMsMin * parts_.self->config.tick_ms; }

void OwnProposals::ProposeBatch(std::string_view commands, size_t keys) {
  if (commands.empty()) return;
  parts_.proposals->ProposeAlone(commands);  // Never to another leader.
  if (std::exchange(batches_term_, parts_.raft->term()) != parts_.raft->term()) {
    batches_.clear();
    batches_keys_ = 0;
  }
  batches_.push_back({parts_.raft->last_index(), keys});
  batches_keys_ += keys;
  for (; batches_keys_ - batches_.front().keys >= kFollowerWindowKeys; batches_.pop_front()) {
    batches_keys_ -= batches_.front().keys;
  }
}

void OwnProposals::ExpireLeases() {
  tick_ms_ = static_cast<int64_t>(parts_.self->now_ms());
  expiries_left_ = std::max(kLeasesPerTick, GetMinimumLeasesPerTick());
  expiries_done_ = 0;
  ExpireMoreLeases();
}

void OwnProposals::ExpireMoreLeases() {
  if (expiries_left_ != 0 && !EndsLeases()) expiries_left_ = 0;
  if (expiries_left_ == 0) return;
  const size_t free_keys = GetFreeKeys();
  const size_t done_max = IsAnyMemberBehind() ? GetMinimumLeasesPerTick() : SIZE_MAX;
  if (free_keys == 0 || expiries_done_ >= done_max) return;
  parts_.proposals->Flush();  // Grants that go into the log before this have to be expected.
  LeaseTable& leases = *parts_.state->leases;
  // The leases of a migration's copy end when they end in its source.
  const bool is_copy = parts_.state->users.FindRole(migration::kCopyRole) != nullptr;
  std::string commands;
  std::vector<std::string> attached;
  size_t keys = 0;
  for (; keys < free_keys && expiries_left_ != 0 && expiries_done_ < done_max; --expiries_left_, ++expiries_done_) {
    const std::vector<int64_t> expired = leases.Expired(tick_ms_, 1);
    if (expired.empty()) {
      expiries_left_ = 0;
      break;
    }
    const int64_t lease = expired.front();
    attached.clear();
    if (is_copy && !migration::IsOwnLease(lease)) {
      leases.Revive(lease, static_cast<int64_t>(parts_.self->now_ms()));
    } else {
      EncodeExpireProposal(parts_.raft->term(), lease, &commands);
      leases.attached_keys().KeysFrom(lease, {}, kLeaderWindowKeys, &attached);
    }
    keys += kLeaseCommandKeys + attached.size();
  }
  ProposeBatch(commands, keys);
}

void OwnProposals::CheckpointLeases() {
  if (!EndsLeases()) return;
  size_t count = GetFreeKeys() / kLeaseCommandKeys;
  if (IsAnyMemberBehind()) count = std::min(count, GetMinimumLeasesPerTick());
  parts_.proposals->Flush();  // As above.
  std::string commands;
  const std::vector<LeaseTable::Left> due = parts_.state->leases->DueCheckpoints(
      static_cast<int64_t>(parts_.self->now_ms()), parts_.self->config.steps.lease_checkpoint_s_min, count);
  for (const auto& [lease, left_s] : due) {
    EncodeLeaseProposal({}, ProposalKind::kLeaseCheckpoint, lease, left_s, &commands);
  }
  ProposeBatch(commands, due.size() * kLeaseCommandKeys);
}

void OwnProposals::EnableInitialAuth() {
  const raft::Raft& raft = *parts_.raft;
  if (!parts_.self->awaits_auth) auth_term_ = 0;
  WarnOfMissingAuth(raft, *parts_.state, *parts_.self);
  if (auth_term_ != raft.term() && ProposeInitialAuth(raft, *parts_.state, parts_.self, parts_.proposals))
    auth_term_ = raft.term();
}

void OwnProposals::NameHistory() {
  const raft::Raft& raft = *parts_.raft;
  if (history_term_ == raft.term() || parts_.state->members.version() < kClusterVersionFloor || !EndsLeases()) return;
  history_term_ = raft.term();
  HistoryRecord history = ReadHistory(*parts_.state, raft.applied_epoch());
  if (history.empty() || !history.back().is_provisional()) return;
  history.back().id = parts_.self->public_random() | 1;
  // A new cluster has no record yet, but the start of its log shows how it began.
  ForkKind& origin = history.front().kind;
  if (origin == ForkKind::kUnknown && raft.first_index() == kBootstrapIndex) origin = ForkKind::kBootstrap;
  if (origin == ForkKind::kUnknown && raft.TermAt(kRestoreIndex) == 1) origin = ForkKind::kRestore;
  std::string command;
  if (origin == ForkKind::kBootstrap && parts_.availability->IsBeforeWitnesses()) {
    for (const auto& [id, member] : parts_.state->members.members()) {
      if (!member.is_learner) EncodeRuleProposal({}, MakeRestoreRule(NameWaitingRule(member.name)), /*removes=*/false, &command);
    }
  }
  EncodeRuleProposal({}, MakeHistoryRule(EncodeHistory(history)), /*removes=*/false, &command);
  parts_.proposals->ProposeAlone(command);
}

void OwnProposals::GiveTokenKey() {
  const raft::Raft& raft = *parts_.raft;
  const auth::Users& users = parts_.state->users;
  if (raft.role() != raft::Role::kLeader || key_term_ == raft.term()) return;
  if (parts_.state->is_partial || users.users().empty() || !users.token_key().empty()) return;
  key_term_ = raft.term();
  auth::Change change;
  change.kind = auth::ChangeKind::kGiveTokenKey;
  change.token_key = DrawTokenKey(parts_.self);
  std::string command;
  EncodeAuthProposal({}, auth::Encode(change), &command);
  parts_.proposals->ProposeAlone(command);  // It never leaves the leader but in the log.
}

}  // namespace keyway::core
