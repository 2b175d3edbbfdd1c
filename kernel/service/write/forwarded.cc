// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/forwarded.h"

#include <algorithm>

#include "kernel/auth/coding.h"
#include "kernel/base/limits.h"
#include "kernel/service/commands.h"

namespace keyway::core {
namespace {

constexpr Outcome kNeverSent = {KW_INVALID_ARGUMENT, KW_DETAIL_NONE};  // By any member.
constexpr size_t kUnprovenRunsMax = 16;

// Other commands are rare, and the leader admits requests by their effects. No follower may acknowledge one early.
bool ChangesData(ProposalKind kind) {
  return kind == ProposalKind::kTxn || kind == ProposalKind::kLeaseGrant || kind == ProposalKind::kLeaseRevoke;
}

}  // namespace

ForwardedIds& Forwarded::IdsOf(uint64_t origin) {
  if (term_ != parts_.raft->term()) {
    ids_.clear();
    unannounced_index_ = 0;
    term_ = parts_.raft->term();
  }
  return ids_[origin];
}

void Forwarded::OnPropose(const FrameHeader& header, Reader* reader) {
  const uint64_t term = reader->Fixed64();
  const bool is_member_change = reader->Byte() != 0;
  const std::string_view proposals = reader->Raw(reader->remaining());
  // Only in the term in which it was sent: the origin relies on it.
  const bool is_late = parts_.raft->term() != term;
  if (!reader->ok() || parts_.raft->role() != raft::Role::kLeader || is_late) return;
  if (proposals.size() > kEntryBytesMax) return;
  if (is_member_change) return ProposeMemberChange(header, proposals);
  Sifted sifted;
  if (!Sift(header, proposals, &sifted)) return;
  for (const auto& [id, outcome] : sifted.refused) Refuse(header.from, id, outcome);
  ForwardedIds& known = IdsOf(header.from);
  if (sifted.ids.empty() || known.IsFull()) return;
  if (parts_.raft->Propose(SharedBytes::Copy(sifted.is_cut ? sifted.taken : proposals)) == 0) return;
  if (!sifted.is_only_data) unannounced_index_ = parts_.raft->last_index();
  if (unannounced_index_ <= parts_.raft->commit_index()) {
    // The client's next request may go to the other follower, which must not be a round trip behind.
    for (const uint64_t voter : parts_.raft->configuration().voters) parts_.raft->AnnounceWhenDurable(voter);
  }
  for (uint64_t id : sifted.ids) {
    if (id != 0) known.Take(id);  // Those without an id are not waited for.
  }
  for (int64_t lease : sifted.granted) parts_.state->leases->ExpectGrant(lease);
}

// False if nothing of it is to be taken.
bool Forwarded::Sift(const FrameHeader& header, std::string_view proposals, Sifted* out) {
  const ForwardedIds& known = IdsOf(header.from);
  const bool is_lagging = parts_.admission->IsLagging();
  Arena arena;
  Proposal proposal;
  ProposalReader reader(proposals);
  const bool is_proven = parts_.peers->IsProven(header);
  uint64_t id_max = 0;  // They ascend as a rule, and a frame may have tens of thousands.
  for (size_t begin = 0, end = 0; reader.Next(&arena, &proposal); begin = end) {
    end = proposals.size() - reader.remaining();
    const uint64_t id = proposal.source.id;
    if (proposal.source.origin != header.from) return false;
    // Until it says hello. Its ids take the room of the true member's.
    if (!is_proven && (begin != 0 || known.run_count() >= kUnprovenRunsMax || !IsNewKey(proposal)))
      return false;
    if (known.Knows(id)) return false;
    const bool is_twice = id != 0 && id <= id_max && std::ranges::find(out->ids, id) != out->ids.end();
    id_max = std::max(id_max, id);
    Outcome outcome = is_twice ? Outcome{} : Check(header, proposal, end - begin);
    if (outcome.ok() && is_lagging && id != 0) outcome = Failure(KW_DETAIL_TOO_MANY_REQUESTS);
    if (outcome == kNeverSent) {
      parts_.peers->Ignore(header, "the peer forwarded a kind of proposal that members never forward");
      return false;
    }
    if (outcome.ok() && !is_twice) {
      out->ids.push_back(id);
      out->is_only_data &= ChangesData(proposal.kind);
      if (proposal.kind == ProposalKind::kLeaseGrant) out->granted.push_back(proposal.lease);
      if (out->is_cut) out->taken += proposals.substr(begin, end - begin);
      continue;
    }
    if (!std::exchange(out->is_cut, true)) out->taken = proposals.substr(0, begin);
    if (!is_twice) out->refused.emplace_back(id, outcome);
  }
  if (!reader.ok()) parts_.peers->Ignore(header, "the forwarded proposal " + reader.error());
  return reader.ok();
}

// Anybody who has the cluster's token can speak for a member that has not come yet, since nobody knows it. All that is
// taken of it is what any client may ask for and what replaces nothing: docs/adr/0011.
bool Forwarded::IsNewKey(const Proposal& proposal) const {
  if (proposal.kind != ProposalKind::kTxn || !mvcc::Mvcc::IsSingleOp(proposal.txn)) return false;
  const kw_op& op = proposal.txn.then_ops[0];
  if (op.kind != KW_OP_PUT || proposal.source.caller.kind != KW_CALLER_ANONYMOUS) return false;
  if (parts_.state->users.is_enabled()) return false;
  if (parts_.raft->applied_index() != parts_.raft->last_index())
    return false;  // An entry before it may make the key.
  const mvcc::Mvcc& mvcc = *parts_.state->mvcc;
  return mvcc.PreviousVersion(ToView(op.key), {mvcc.revision() + 1, 0}).main == 0;
}

// An entry that cannot be applied would end every member, at each start again.
Outcome Forwarded::Check(const FrameHeader& header, const Proposal& proposal, size_t bytes) const {
  // A rule has size limits of its own, so that a small request limit cannot block its own reset.
  const bool has_own_limit = proposal.kind == ProposalKind::kRuleChange || proposal.kind == ProposalKind::kRestore;
  const Outcome size = has_own_limit ? Outcome{} : parts_.admission->CheckSize(bytes);
  if (!size.ok()) return size;
  const auto check = CommandOf(proposal.kind).check;
  return check == nullptr ? kNeverSent : (this->*check)(header, proposal);
}

Outcome Forwarded::CheckTxn(const FrameHeader&, const Proposal& proposal) const {
  const Outcome outcome = parts_.admission->CheckTxn(proposal.txn);
  if (outcome.ok() && parts_.admission->MayCompareTooMuch(proposal.txn, nullptr))
    return Failure(KW_DETAIL_TOO_MANY_OPS);
  return outcome;
}

Outcome Forwarded::CheckGrant(const FrameHeader&, const Proposal& proposal) const {
  if (proposal.lease == 0 || proposal.ttl_s <= 0) return kNeverSent;
  return parts_.admission->CheckGrant(proposal.ttl_s);
}

Outcome Forwarded::CheckRestore(const FrameHeader&, const Proposal& proposal) const {
  if (!parts_.state->members.IsActive(kFeatureOnlineRecovery)) return Failure(KW_DETAIL_FEATURE_NOT_ACTIVE);
  return parts_.admission->CheckRestoreSize(proposal.action, proposal.restore_body.size());
}

// It led when it took a renewal.
Outcome Forwarded::CheckLeaseCheckpoint(const FrameHeader&, const Proposal& proposal) const {
  return proposal.ttl_s == 0 ? Outcome{} : kNeverSent;
}

Outcome Forwarded::CheckAuthChange(const FrameHeader&, const Proposal& proposal) const {
  auth::Change change;
  const bool is_asked_for = auth::Decode(proposal.auth_change, &change) &&
                            change.kind != auth::ChangeKind::kGiveTokenKey;  // A leader's own.
  return is_asked_for ? Outcome{} : kNeverSent;
}

// What a member says of itself. Other changes of members come by ProposeMemberChange().
Outcome Forwarded::CheckPublished(const FrameHeader& header, const Proposal& proposal) const {
  MemberChange change;
  if (!DecodeMemberChange(proposal.member_change, &change)) return kNeverSent;
  const bool is_itself = change.kind == ChangeKind::kPublish && change.member.id == header.from &&
                         change.member.incarnation == header.incarnation;
  if (!is_itself || !parts_.incarnations->IsKept(header.from)) return kNeverSent;
  std::vector<std::string> urls = change.member.client_urls;
  return urls.empty() || NormalizeUrls(&urls).ok() ? parts_.state->members.Check(change) : kNeverSent;
}

void Forwarded::ProposeMemberChange(const FrameHeader& header, std::string_view bytes) {
  ForwardedIds& known = IdsOf(header.from);
  Arena arena;
  Proposal proposal;
  ProposalReader reader(bytes);
  if (!reader.Next(&arena, &proposal) || reader.remaining() != 0) {
    return parts_.peers->Ignore(header, "the forwarded proposal " + reader.error());
  }
  if (proposal.source.origin != header.from || known.IsFull()) return;
  if (!parts_.peers->IsProven(header)) return;  // Until it says hello.
  if (known.Knows(proposal.source.id)) return;
  const Outcome outcome = parts_.changes->Propose(bytes);
  if (outcome == kNeverSent)
    return parts_.peers->Ignore(header, "the peer forwarded a kind of proposal that members never forward");
  if (!outcome.ok()) return Refuse(header.from, proposal.source.id, outcome);
  unannounced_index_ = parts_.raft->last_index();
}

void Forwarded::Refuse(uint64_t origin, uint64_t id, Outcome outcome) const {
  std::string frame = parts_.port->Frame(FrameKind::kProposeResult, origin);
  PutFixed64(&frame, parts_.raft->term());
  PutFixed64(&frame, id);
  PutFixed32(&frame, static_cast<uint32_t>(outcome.code));
  PutFixed32(&frame, outcome.detail);
  parts_.port->Send(origin, KW_LANE_CONTROL, frame);
}

void Forwarded::OnQuery(uint64_t from, Reader* reader) {
  const uint64_t term = reader->Fixed64();
  const size_t count = reader->Fixed32();
  if (!reader->ok() || parts_.raft->role() != raft::Role::kLeader || parts_.raft->term() != term) return;
  if (parts_.state->members.Find(from) == nullptr) return;
  if (count > kProposalsAskedMax || reader->remaining() != count * 8) return;
  ForwardedIds& known = IdsOf(from);
  std::vector<uint64_t> lost;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t id = reader->Fixed64();
    if (!known.CameOrGiveUp(id)) lost.push_back(id);
  }
  if (lost.empty()) return;
  Log(parts_.self->logger, KW_LOG_INFO, "proposals_lost", {{"from", HexId(from)}, {"count", lost.size()}});
  std::string frame = parts_.port->Frame(FrameKind::kProposeLost, from);
  PutFixed64(&frame, term);
  PutFixed32(&frame, static_cast<uint32_t>(lost.size()));
  for (uint64_t id : lost) PutFixed64(&frame, id);
  parts_.port->Send(from, KW_LANE_CONTROL, frame);
}

}  // namespace keyway::core
