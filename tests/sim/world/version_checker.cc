// SPDX-License-Identifier: Apache-2.0
#include "tests/sim/world/version_checker.h"

#include <algorithm>
#include <optional>

#include "kernel/replica/peers/peer_wire.h"
#include "kernel/state/proposal.h"

namespace keyway::sim {
namespace {

// The formats of release 0.8.
constexpr uint8_t kOldPeerProtocol = 1;
constexpr uint8_t kOldRaftKindMax = 12;
constexpr uint8_t kOldCommandVersionMax = 4;
constexpr bool IsOldFrameKind(int kind) {
  return kind <= 13 || kind == 20 || kind == 21 || (kind >= 32 && kind <= 34) || kind == 40;
}
constexpr bool IsOldCommandKind(int kind) { return (kind >= 1 && kind <= 10) || (kind >= 20 && kind <= 25); }

}  // namespace

void VersionChecker::RequireFinalization(const std::string& what) {
  if (proposed_version_ > kRelease08.supported_version || !violation_.empty()) return;
  violation_ = "cluster version: release 0.8 cannot read " + what + ", and the upgrade is not finalized";
}

void VersionChecker::OnFrame(std::string_view frame, uint64_t now_ns) {
  Reader start(frame);
  if (start.Byte() != kOldPeerProtocol || !IsOldFrameKind(start.Byte())) {
    // The append that carries the new version is an old frame, so this holds until it is applied.
    RequireFinalization("a frame");
  }
  Reader reader(frame);
  core::FrameHeader header;
  if (!core::DecodeFrameHeader(&reader, &header)) return;
  if (header.kind == core::FrameKind::kRaft && reader.Byte() > kOldRaftKindMax)
    RequireFinalization("a Raft message");
  if (header.kind != core::FrameKind::kHello) return;
  const std::optional<core::Hello> hello = core::DecodeHello(&reader);
  if (!hello.has_value()) return;
  Seen& seen = seen_[header.from];
  seen.supported = hello->versions.supported;
  seen.reported_ns = now_ns;
  if (seen.challenge == hello->versions.challenge) return;
  seen.challenge = hello->versions.challenge;
  seen.challenged_ns = now_ns;
}

void VersionChecker::OnStored(const core::Applied& applied) {
  if (applied.cluster_version > kRelease08.supported_version)
    RequireFinalization("the applied point in a store");
}

void VersionChecker::OnTurn(const core::Core& core, const core::Release& release) {
  const raft::Raft* const raft = core.raft();
  if (raft == nullptr) return;
  const bool is_below_floor = core.membership().version() < release.floor_version && !raft->needs_snapshot();
  if (is_below_floor && core.state()->serving != 0 && violation_.empty()) {
    violation_ = "cluster version: member " + HexId(core.member_id()) + " is ready below the floor";
  }
  Seen& seen = seen_[core.member_id()];
  if (raft->TermAt(seen.checked_index) != seen.checked_term)
    seen.checked_index = 0;  // The tail was replaced.
  for (uint64_t index = std::max(seen.checked_index, raft->applied_index()) + 1; index <= raft->last_index();
       ++index) {
    CheckEntry(core, release, raft->EntryAt(index));
  }
  seen.checked_index = raft->last_index();
  seen.checked_term = raft->TermAt(seen.checked_index).value_or(0);
}

void VersionChecker::CheckEntry(const core::Core& core, const core::Release& release,
                                const raft::Entry& entry) {
  for (Reader commands(entry.data.view()); !commands.empty();) {
    Reader command(commands.Raw(commands.Fixed32()));
    (void)command.Raw(2 * sizeof(uint64_t));  // The origin and the id.
    const int kind = command.Byte() & 0x7f;
    const uint8_t version = command.Byte();
    if (kind == static_cast<int>(core::ProposalKind::kClusterVersion)) {
      Arena arena;
      core::Proposal proposal;
      KW_CHECK(core::ProposalReader(entry.data.view()).Next(&arena, &proposal));
      proposed_version_ = std::max(proposed_version_, proposal.cluster_version);
      const bool is_proposer =
          core.raft()->role() == raft::Role::kLeader && entry.term == core.raft()->term();
      if (is_proposer && proposal.cluster_version != release.floor_version)
        CheckFinalization(core, proposal.cluster_version);
    } else if (!IsOldCommandKind(kind) || version > kOldCommandVersionMax) {
      RequireFinalization("a command in entry " + std::to_string(entry.index));
    }
  }
}

void VersionChecker::CheckFinalization(const core::Core& leader, uint32_t version) {
  const uint64_t challenged_ns = seen_[leader.member_id()].challenged_ns;
  for (const auto& [id, member] : leader.membership().members()) {
    const Seen& seen = seen_[id];
    const bool has_confirmed = seen.supported >= version && seen.reported_ns >= challenged_ns;
    if (id == leader.member_id() || has_confirmed || !violation_.empty()) continue;
    violation_ = "cluster version: the leader finalizes version " + std::to_string(version) +
                 " without a confirmation from member " + HexId(id);
  }
}

}  // namespace keyway::sim
