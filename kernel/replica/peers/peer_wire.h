// SPDX-License-Identifier: Apache-2.0
//
// Frames between members: a fixed header, then a body by kind. All little-endian.
//
//   u8 version (1) | u8 kind | u48 start of the sender's process | u64 cluster id | u64 sender | u64 receiver |
//   u64 incarnation of the sender's data directory
//
// The header is on every frame, so that a message meant for another cluster, for a removed member or
// from a member whose data directory was emptied is never taken for a good one (reliability R4).
//
// Incarnation and start are random, and told to members only: who names one has been told it. A start of 0 is
// not told.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/base/coding.h"
#include "kernel/base/failure.h"
#include "kernel/member/membership.h"
#include "keyway/formats.h"

namespace keyway::core {

inline constexpr uint8_t kPeerWireVersion = kPeerProtocol;
inline constexpr size_t kPeerHeaderBytes = 40;
inline constexpr uint64_t kStartMax = (uint64_t{1} << 48) - 1;

enum class FrameKind : uint8_t {
  kHello = 1,          // Hello
  kRefused = 2,        // Refusal
  kRaft = 3,           // raft::EncodeMessage
  kPropose = 4,        // u64 term | u8 is configuration change | proposals
  kProposeResult = 5,  // u64 term | u64 proposal id | i32 code | u32 detail: refused by its leader
  kLeaseQuery = 6,     // u64 query id | u8 renew | i64 lease | version and caller, as in base/caller.h |
                       // u64 Raft::confirmed_term()
  kLeaseAnswer = 7,  // u64 query id | i64 ttl in s, -1: none | i64 granted ttl in s | u32 detail, if refused
  kSnapshotChunk = 8,  // see snapshot.h
  kSnapshotAck = 9,    // u64 snapshot index | u64 chunk | u8 ok
  kDigestReport = 10,  // u64 index of the mark | u64 digest; or only u64 ticket (scrub_turns.h)
  kProposeQuery = 11,  // u64 term | u32 count | u64 ids: which of these have not come?
  kProposeLost = 12,   // u64 term | u32 count | u64 ids: these, and they will not be taken any more
  kSnapshotSize = 13,  // u64 snapshot index | u64 estimated bytes of all its items
  kSnapshotBaseQuery = 14,  // u64 transfer. See snapshot.h.
  kSnapshotBase = 15,       // u64 transfer | u64 base revision, or 0 for a whole snapshot
  kReportQuery = 20,   // See service/member_reports.h.
  kReportAnswer = 21,
  kDiscoveryRequest = 32,  // See discovery_wire.h.
  kDiscoveryReply = 33,
  kVoterStatus = 34,  // See safe_stop.h.
  kEpochNotice = 40,  // See fence.h.
};

struct FrameHeader {
  FrameKind kind = FrameKind::kHello;
  uint64_t cluster_id = 0, from = 0, to = 0, incarnation = 0, start = 0;
};

void EncodeFrameHeader(const FrameHeader& header, std::string* out);
// False on a short or foreign header; the reader then stands anywhere.
bool DecodeFrameHeader(Reader* reader, FrameHeader* header);

// How far the log of a member reaches: see Acquaintance.
struct LogPosition {
  uint64_t term = 0;  // Of its hard state.
  uint64_t index = 0;
};
inline constexpr uint64_t kIndexUnknown = UINT64_MAX;

// The end of a hello. See service/cluster/cluster_upgrade.h.
//   u32 supported | u32 bootstrapped with | u64 finalize after | u64 challenge | u64 confirms | u8 requests finalization |
//   u32 request capacity
// A later release may append fields. The report of a release below the floor may be shorter or absent. Its hello is still
// decoded, so that the member can name the remedy.
struct VersionReport {
  uint32_t supported = 0;          // The newest cluster version that the sender supports.
  uint32_t bootstrapped_with = 0;  // See Self.
  uint64_t finalize_after_ms = 0;  // The sender's setting.
  uint64_t challenge = 0;          // The sender's last challenge, or 0.
  uint64_t confirms = 0;           // The receiver's last challenge that reached the sender's process, or 0.
  bool requests_finalization = false;
  uint32_t request_capacity_bytes = 0;  // See CoreConfig. It is 0 if the sender has not reported it.
};

// Who the sender is, and whom it knows. Begins a conversation.
//   u64 your incarnation | u32 count | bytes member, each | u64 your start | u64 applied | u64 found term |
//   u64 found index | u8 flags: 1 asks, 2 joins, 4 is damaged, 8 has no state,
//   16 keeps none, 32 stores clear text, 64 refuses clear members | VersionReport
struct Hello {
  uint64_t your_incarnation = 0;  // Of the receiver, as the sender knows it; 0: it does not.
  std::map<uint64_t, Member> members;
  uint64_t your_start = 0;   // The same.
  uint64_t applied = 0;      // `members` are those of this Roster::AppliedPosition().
  LogPosition found;         // What the sender's log held when its process started.
  bool asks = false;         // For a hello in return.
  bool joins = false;        // The sender tries the name that it was given: joining.h.
  bool is_damaged = false;   // The sender's state is not to be trusted: damage.h.
  bool is_partial = false;   // It has none: it waits for a snapshot.
  bool is_volatile = false;  // Its store keeps nothing over a restart.
  bool stores_clear_text = false;
  bool refuses_clear_members = false;
  VersionReport versions = {.supported = kClusterVersionNewest};
};
void EncodeHello(const Hello& hello, std::string* out);
std::optional<Hello> DecodeHello(Reader* reader);

// The receiver is not to take part under this id.
//   bytes reason | u64 incarnation | u64 start | u8 lost data | u8 code
enum class RefusalCode : uint8_t { kOther = 0, kRemoved = 1, kDataDirectoryReplaced = 2, kVersionTooOld = 3 };
struct Refusal {
  std::string reason;
  uint64_t incarnation = 0, start = 0;  // Whom it is meant for: others have had this id before, or claim it.
  bool lost_data = false;               // It must not come back either, whoever leads then.
  RefusalCode code = RefusalCode::kOther;
};
// Returns the reason with which a refused member stops.
FailureReason ToFailureReason(RefusalCode code);
void EncodeRefusal(const Refusal& refusal, std::string* out);
std::optional<Refusal> DecodeRefusal(Reader* reader);

}  // namespace keyway::core
