// SPDX-License-Identifier: Apache-2.0
//
// Frames of other members, and what becomes of a member that they refuse or remove.
#include "kernel/base/limits.h"
#include "kernel/core/core.h"
#include "kernel/raft/wire.h"
#include "kernel/replica/membership/replace_hint.h"

namespace keyway::core {

void Core::OnPeerState(uint64_t peer, uint32_t state) {
  if (failed() || peer == 0 || peer >= KW_PEER_ALIAS_MIN) return;
  service_.availability.OnPeerState(peer, state);
  if (state == KW_PEER_SILENT) {
    peers_.OnSilent(peer);
    if (raft_ == nullptr || (self_.config.keeps_slow_leader && peer == raft_->leader())) return;
    raft_->OnPeerSilent(peer);
    return;
  }
  const bool is_up = state == KW_PEER_UP;
  if (raft_ != nullptr) {
    Log(self_.logger, is_up ? KW_LOG_INFO : KW_LOG_WARN, is_up ? "peer_connected" : "peer_lost",
        {{"peer", HexId(peer)}});
  }
  peers_.OnConnection(peer, is_up);
  if (raft_ == nullptr) return;
  if (!is_up) return raft_->OnPeerDown(peer);
  snapshot_sender_.Resend(peer);
  if (peer == raft_->leader()) service_.proposals.AskFor(0);
}

// This node was removed. It stays until the leader refuses it: see farewells.h.
void Core::Leave() {
  if (is_fenced()) return;
  if (state_.members.Configuration().voters.empty()) {
    return self_.Fail("this member (" + HexId(member_id()) + ") was removed from the cluster",
                      FailureReason::kRemoved);
  }
  peers_.Leave();
  Log(self_.logger, KW_LOG_WARN, "member_removed", {{"member", HexId(member_id())}});
}

void Core::OnRefused(uint64_t from, const Peers::Refused& refused) {
  if (refused.is_for_good) {
    return damage_.Fence("member " + HexId(from) + " refused this member: " + refused.reason, kOutdatedHint);
  }
  service_.changes.AnswerRemovals();
  self_.Fail("refused by member " + HexId(from) + ": " + refused.reason, ToFailureReason(refused.code));
}

void Core::OnFrame(uint64_t peer, std::string_view bytes) {
  if (failed() || bytes.size() > kFrameBytesMax) return;
  if (const uint8_t protocol = Reader(bytes).Byte(); protocol > kPeerWireVersion) {
    return peers_.Ignore({.from = peer}, "the sender uses peer protocol " + std::to_string(protocol) +
                                             ", but this release supports up to version " +
                                             std::to_string(kPeerWireVersion) +
                                             ". Upgrade Keyway on this member");
  }
  Reader reader(bytes);
  FrameHeader header;
  if (!DecodeFrameHeader(&reader, &header)) return;
  if (lifecycle_.TakeDiscoveryFrame(header.kind, raft_ != nullptr, is_fenced(), &reader)) return;
  if (header.from == 0) return;
  const bool is_joining = peer == 0 && header.kind == FrameKind::kHello;  // It only tries the name yet.
  if (header.from != peer && !is_joining) return;
  if (raft_ == nullptr) return lifecycle_.joining.OnFrame(header, &reader);
  if (header.cluster_id != self_.identity.cluster_id)
    return peers_.Ignore(
        header,
        "the sender belongs to a different cluster. Check its [cluster.members] and its data directory");
  if (header.to != member_id()) {  // For who was at this address before.
    // A founder that has lost its data directory may know nobody who is there now: we know it.
    if (roster_.Find(header.from) != nullptr) peers_.CheckSender(header);
    return;
  }
  if (header.from == member_id())
    return peers_.Ignore(
        header,
        "the sender uses this member's own ID. Check whether the data directory was copied to another node");
  if (header.kind == FrameKind::kEpochNotice) return lifecycle_.fence.OnNotice(header, &reader);
  if (header.kind == FrameKind::kHello) {
    lifecycle_.fence.Notify(header.from, header.incarnation);
    return peers_.OnHello(header, &reader);
  }
  if (header.kind == FrameKind::kRefused) {
    if (!lifecycle_.fence.IsInOwnEpoch(header.from)) return;
    const std::optional<Peers::Refused> refused = peers_.OnRefusal(header, &reader);
    if (!refused.has_value() || !lifecycle_.probe.JudgeRefusal(header, refused->code)) return;
    return OnRefused(header.from, *refused);
  }
  // Any frame can overtake the hello. A removed member of an old site must learn of the failover before it is refused,
  // or it would set its unreplicated writes aside.
  if (state_.members.IsRemoved(header.from)) lifecycle_.fence.Notify(header.from, header.incarnation);
  if (peers_.IsHeard(header)) DispatchFrame(header, reader);
}

void Core::DispatchFrame(const FrameHeader& header, Reader reader) {
  switch (header.kind) {
    case FrameKind::kRaft:
      return OnRaftMessage(header, &reader);
    case FrameKind::kPropose:
      return service_.forwarded.OnPropose(header, &reader);
    case FrameKind::kProposeQuery:
      return service_.forwarded.OnQuery(header.from, &reader);
    case FrameKind::kProposeResult:
      return service_.proposals.OnResult(header.from, &reader);
    case FrameKind::kProposeLost:
      return service_.proposals.OnLost(header.from, &reader);
    case FrameKind::kLeaseQuery:
      return service_.leases.OnQuery(header, &reader);
    case FrameKind::kLeaseAnswer:
      return service_.leases.OnAnswer(header.from, &reader);
    case FrameKind::kSnapshotChunk:
      if (!lifecycle_.fence.IsHeard(header, TermOfSnapshotChunk(reader), /*is_from_leader=*/true)) return;
      return snapshot_installer_.OnChunk(header, &reader);
    case FrameKind::kSnapshotSize:
      return snapshot_installer_.OnSize(header, &reader);
    case FrameKind::kSnapshotBaseQuery:
      return snapshot_installer_.OnBaseQuery(header, &reader, !damage_.what().empty());
    case FrameKind::kSnapshotBase:
      return snapshot_sender_.OnBase(header, &reader);
    case FrameKind::kSnapshotAck:
      // A mark would not find it out: it may need the very member that waits for a snapshot.
      if (snapshot_sender_.OnAck(header, &reader)) damage_.StartScrub();
      return;
    case FrameKind::kReportQuery:
      return self_.host->OnPeerQuery(header.from, &reader);
    case FrameKind::kReportAnswer:
      return self_.host->OnPeerAnswer(header.from, &reader);
    case FrameKind::kDigestReport:
      return marks_.OnReport(header.from, &reader);
    case FrameKind::kVoterStatus:
      return lifecycle_.safe_stop.OnStatus(header.from, &reader);
    case FrameKind::kDiscoveryRequest:
    case FrameKind::kDiscoveryReply:
    case FrameKind::kEpochNotice:
    case FrameKind::kHello:
    case FrameKind::kRefused:
      return;
  }
}

void Core::OnRaftMessage(const FrameHeader& header, Reader* reader) {
  std::optional<raft::Message> message = raft::DecodeMessage(reader->Raw(reader->remaining()));
  if (!message.has_value() || message->from != header.from || message->to != header.to) return;
  const bool is_from_leader = message->kind == raft::MessageKind::kAppend ||
                              message->kind == raft::MessageKind::kHeartbeat ||
                              message->kind == raft::MessageKind::kAnnouncement;
  if (!lifecycle_.fence.IsHeard(header, message->term, is_from_leader)) return;
  peers_.Note(*message);
  service_.availability.OnRaftMessage(*message);
  raft_->Step(std::move(*message));
  if (raft_->lost_index() != 0) damage_.FenceLost(header.from);
  if (raft_->conflict_index() != 0) damage_.FenceConflict(header.from);
}

}  // namespace keyway::core
