// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/lease_requests.h"

#include <algorithm>
#include <iterator>
#include <string>

#include "kernel/base/caller.h"
#include "kernel/base/limits.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/verbs.h"

namespace keyway::core {
namespace {

constexpr uint64_t kAskAgainMs = 500;
constexpr size_t kQueriesMax = 4 * kRequestsWaitingMax;  // Of other members, at the leader.

}  // namespace

// ---- here ------------------------------------------------------------------------------------------------

void LeaseRequests::Start(Answer answer) {
  if (parts_.raft->role() == raft::Role::kLeader) return StartOnLeader(std::move(answer));
  const uint64_t query = next_query_++;
  Asked& asked = asked_[query];
  asked.answer = std::move(answer);
  Ask(query, &asked);
}

void LeaseRequests::StartOnLeader(Answer answer) {
  const auto& request = answer.As<kw_lease_request>();
  const bool wants_keys = !IsRenewal(request.req) && (request.lease_flags & KW_LEASE_WITH_KEYS) != 0;
  if (wants_keys || IsChangeAnnounced(request.id)) return parts_.reads->AddLinearizable(std::move(answer));
  parts_.reads->AddLeaseRequest(std::move(answer));
}

void LeaseRequests::Run(Answer answer) {
  LeaseTable& leases = *parts_.state->leases;
  if (!leases.primary()) {
    return Start(std::move(answer));  // Leadership moved while it waited.
  }
  const int64_t id = answer.As<kw_lease_request>().id;
  const std::optional<int64_t> ttl_s = TtlOf(id, IsRenewal(answer.request()));
  if (ttl_s.has_value()) return Tell(std::move(answer), *ttl_s, leases.GrantedTtl(id));
  asked_[next_query_++].answer = std::move(answer);
}

std::optional<int64_t> LeaseRequests::TtlOf(int64_t lease, bool is_renewal) {
  LeaseTable& leases = *parts_.state->leases;
  const int64_t now_ms = static_cast<int64_t>(parts_.self->now_ms());
  if (!is_renewal) return leases.Remaining(lease, now_ms);
  // The lease has a copy in the prefix's new cluster. If its owner kept it here, two clients could hold one lock. An error would
  // end the stream that also renews the owner's other leases, so the lease is reported as expired.
  if (!parts_.state->closed_prefixes.FindEnclosingLease(leases.attached_keys(), lease).empty()) return 0;
  if (leases.IsEnded(lease)) return 0;
  const int64_t ttl_s = leases.Renew(lease, now_ms);
  if (ttl_s == 0 && leases.Exists(lease)) return std::nullopt;  // Until its keys are gone, too.
  if (ttl_s != 0) Add(parts_.self->metrics.leases_renewed, 1);
  if (ttl_s == 0 || !leases.HasCheckpoint(lease)) return ttl_s;
  std::string command;
  EncodeLeaseProposal({.origin = parts_.self->identity.member_id}, ProposalKind::kLeaseCheckpoint, lease, 0,
                      &command);
  parts_.proposals->AddOwn(command);
  return std::nullopt;
}

void LeaseRequests::Tell(Answer answer, int64_t ttl_s, int64_t granted_ttl_s) {
  const auto& request = answer.As<kw_lease_request>();
  const bool wants_keys =
      !IsRenewal(request.req) && ttl_s >= 0 && (request.lease_flags & KW_LEASE_WITH_KEYS) != 0;
  if (wants_keys && parts_.state->is_changing) return held_.push_back(std::move(answer));
  const kw_lease_info known = {.id = request.id, .ttl_s = ttl_s, .granted_ttl_s = granted_ttl_s};
  if (wants_keys) {
    return parts_.reads->Continue(std::make_shared<LeaseKeysTask>(std::move(answer), *parts_.state, known));
  }
  ReplyPtr reply = answer.NewReply();
  kw_lease_info* info = reply->arena.New<kw_lease_info>();
  *info = known;
  reply->lease = info;
  answer.Ok(std::move(reply));
}

// ---- at the leader ---------------------------------------------------------------------------------------

void LeaseRequests::Ask(uint64_t query, Asked* asked) {
  asked->sent_ms = parts_.self->now_ms();
  const uint64_t leader = parts_.raft->leader();
  if (leader == 0) return;
  asked->leader = leader;
  std::string frame = parts_.port->Frame(FrameKind::kLeaseQuery, leader);
  PutFixed64(&frame, query);
  frame.push_back(IsRenewal(asked->answer.request()) ? 1 : 0);
  PutFixed64(&frame, static_cast<uint64_t>(asked->answer.As<kw_lease_request>().id));
  PutCaller(asked->answer.request().caller, &frame);
  PutFixed64(&frame, parts_.raft->confirmed_term());
  parts_.port->Send(leader, KW_LANE_CONTROL, frame);
}

void LeaseRequests::OnLeader() {
  scanned_index_ = 0;
  announced_changes_.clear();
  again_ = Again{.end = next_query_, .sent_until_ms = UINT64_MAX};
  Step();
}

void LeaseRequests::Tick() {
  const uint64_t now_ms = parts_.self->now_ms();
  if (!again_.has_value())
    again_ = Again{.end = next_query_, .sent_until_ms = now_ms - std::min(now_ms, kAskAgainMs)};
  Step();
  parts_.state->leases->HoldAt(parts_.reads->waiting_since_ms());  // Renewals are among the reads.
  std::erase_if(announced_changes_,
                [this](const auto& item) { return item.second <= parts_.raft->commit_index(); });
}

// This member may lead by now.
bool LeaseRequests::Step() {
  if (!again_.has_value()) return false;
  size_t left = parts_.self->config.steps.requests_per_turn();
  const bool leads = parts_.raft->role() == raft::Role::kLeader;
  bool has_reads = false;
  for (auto at = asked_.lower_bound(again_->next); at != asked_.end() && at->first < again_->end; --left) {
    again_->next = at->first;
    if (left == 0) return true;
    Asked& asked = at->second;
    if (asked.answer && leads) {
      StartOnLeader(std::move(asked.answer));
      has_reads = true;
    }
    if (asked.answer && asked.sent_ms <= again_->sent_until_ms) Ask(at->first, &asked);
    at = asked.answer ? std::next(at) : asked_.erase(at);
  }
  again_.reset();
  return has_reads;
}

// Returns whether a follower may have acknowledged a grant or revocation of this lease that the leader has not committed.
// Other announced entries do not change the lease's time, so a renewal does not wait for them.
bool LeaseRequests::IsChangeAnnounced(int64_t lease) {
  const raft::Raft& raft = *parts_.raft;
  for (scanned_index_ = std::max(scanned_index_, raft.commit_index()); scanned_index_ < raft.ShownIndex();) {
    Arena arena;
    Proposal proposal;
    for (ProposalReader reader(raft.EntryAt(++scanned_index_).data.view()); reader.Next(&arena, &proposal);) {
      if (proposal.kind == ProposalKind::kLeaseGrant || proposal.kind == ProposalKind::kLeaseRevoke) {
        announced_changes_[proposal.lease] = scanned_index_;
      }
    }
  }
  const auto found = announced_changes_.find(lease);
  return found != announced_changes_.end() && found->second > raft.commit_index();
}

void LeaseRequests::OnQuery(const FrameHeader& header, Reader* reader) {
  const uint64_t query = reader->Fixed64();
  const bool is_renewal = reader->Byte() != 0;
  const int64_t lease = static_cast<int64_t>(reader->Fixed64());
  uint8_t version = 0;
  kw_caller caller{};
  if (!ReadCaller(reader, &version, &caller)) {
    return parts_.peers->Ignore(header, "the peer's lease request " + NotUnderstood(version));
  }
  const uint64_t confirmed_term = reader->Fixed64();
  if (!reader->ok() || parts_.raft->role() != raft::Role::kLeader) return;
  if (parts_.reads->confirm_count() >= kQueriesMax) return;  // The origin asks again.
  auto answer = [this, query, is_renewal, lease, caller, name = std::string(ToView(caller.name)),
                 from = header.from](bool is_confirmed) {
    LeaseTable& leases = *parts_.state->leases;
    if (!is_confirmed || !leases.primary()) return;  // The origin asks again.
    // As if it were asked here.
    kw_lease_request request{.id = lease};
    request.req.kind = is_renewal ? KW_REQ_LEASE_KEEP_ALIVE : KW_REQ_LEASE_TIME_TO_LIVE;
    request.req.caller = caller;
    request.req.caller.name = ToSlice(name);
    const Outcome permission = Permission(*parts_.state, request.req);
    if (!permission.ok()) return Refuse(from, query, permission);
    const std::optional<int64_t> ttl_s = TtlOf(lease, is_renewal);
    if (!ttl_s.has_value()) return;
    std::string frame = parts_.port->Frame(FrameKind::kLeaseAnswer, from);
    PutFixed64(&frame, query);
    PutFixed64(&frame, static_cast<uint64_t>(*ttl_s));
    PutFixed64(&frame, static_cast<uint64_t>(leases.GrantedTtl(lease)));
    parts_.port->Send(from, KW_LANE_CONTROL, frame);
  };
  if (IsChangeAnnounced(lease)) return parts_.reads->Confirm(std::move(answer));
  if (!parts_.raft->IsConfirmedBy(header.from, confirmed_term))
    return parts_.reads->ConfirmLeader(std::move(answer));
  parts_.reads->AwaitCommitted(std::move(answer));
}

void LeaseRequests::Refuse(uint64_t origin, uint64_t query, Outcome outcome) const {
  std::string frame = parts_.port->Frame(FrameKind::kLeaseAnswer, origin);
  PutFixed64(&frame, query);
  PutFixed64(&frame, 0);
  PutFixed64(&frame, 0);
  PutFixed32(&frame, outcome.detail);
  parts_.port->Send(origin, KW_LANE_CONTROL, frame);
}

void LeaseRequests::OnAnswer(uint64_t from, Reader* reader) {
  const uint64_t query = reader->Fixed64();
  const int64_t ttl_s = static_cast<int64_t>(reader->Fixed64());
  const int64_t granted_ttl_s = static_cast<int64_t>(reader->Fixed64());
  const uint32_t refused = reader->empty() ? uint32_t{KW_DETAIL_NONE} : reader->Fixed32();
  // While a snapshot is being installed, revision and keys are neither the old nor the new ones: it is asked
  // again afterwards.
  if (!reader->ok() || parts_.state->is_partial) return;
  auto at = asked_.find(query);
  if (at == asked_.end() || at->second.leader != from) return;
  Answer answer = std::move(at->second.answer);
  asked_.erase(at);
  if (!answer) return;
  if (refused != KW_DETAIL_NONE) return answer.Fail(Failure(refused));
  Tell(std::move(answer), ttl_s, granted_ttl_s);
}

}  // namespace keyway::core
