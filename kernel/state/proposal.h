// SPDX-License-Identifier: Apache-2.0
//
// Proposals: what a Raft entry carries. One entry is a run of proposals, each
//   u32 length | u64 origin member | u64 id | u8 kind + 128 | u8 version | caller | body
// (little-endian; the body's integers are varints, strings are length-prefixed; version and caller: base/caller.h).
// The origin finds the waiting request again by the id when the entry is applied. Encoded once, on the member that
// took the request; decoded by every member at apply. Where 128 is missing, version and caller are, too: it is older
// than they are.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/base/caller.h"
#include "kernel/base/coding.h"
#include "kernel/base/reply.h"
#include "keyway/kernel.h"

namespace keyway::core {

// A new one stands here, in proposal.cc with its bytes, and in service/commands.cc with all that it does.
enum class ProposalKind : uint8_t {
  kTxn = 1,
  kCompact = 2,
  kLeaseGrant = 3,
  kLeaseRevoke = 4,
  kLeaseExpire = 5,       // By the leader: a lease that ran out. Void in a later term than proposed in.
  kMemberChange = 6,      // Body: EncodeMemberChange.
  kBootstrap = 7,         // First entry of a cluster. Body: EncodeMembers of the initial membership.
  kDigestMark = 8,        // By the leader: every member takes its state digest at this entry.
  kDigestVerdict = 9,     // By the leader: the members differ at a mark.
  kAuthChange = 10,       // Of users and roles. Body: auth::Encode.
  kAlarm = 20,            // Raises, clears or asks for alarms.
  kDowngrade = 21,        // Begins or ends a downgrade, or asks whether one could begin.
  kLeaseCheckpoint = 22,  // By the leader: LeaseTable::SetCheckpoint().
  kClusterVersion = 23,   // By the leader: raises the cluster version. It is of command version 3.
  kRuleChange = 24,       // Sets or removes a rule. It needs cluster version 4.
  kFailover = 25,         // First entry of an epoch. Body: EncodeFailovers of one. It needs cluster version 5.
  kRestore = 26,          // One step of an online restore. It needs cluster version 9.
  kEnd
};

// What a majority of the voters found as state digest at a mark.
struct DigestVerdict {
  uint64_t mark = 0;    // Index of the mark's entry.
  bool agreed = false;  // A majority has `digest`; else no value has one.
  uint64_t digest = 0;
};

// Who asked for a proposal, and where. By default the kernel itself, which does not wait for it.
struct ProposalSource {
  uint64_t origin = 0, id = 0;
  kw_caller caller = {.kind = KW_CALLER_INTERNAL};  // The name lives in the entry.
};

struct Proposal {
  ProposalSource source;
  ProposalKind kind = ProposalKind::kTxn;
  kw_txn txn{};                    // kTxn; arrays live in the arena, slices in the entry.
  int64_t revision = 0;            // kCompact
  int64_t lease = 0, ttl_s = 0;    // kLeaseGrant, kLeaseRevoke, kLeaseExpire, kLeaseCheckpoint
  uint64_t term = 0;               // kLeaseExpire
  std::string_view member_change;  // kMemberChange, kBootstrap, kFailover
  DigestVerdict verdict;           // kDigestVerdict
  uint64_t action = 0;             // kAlarm: KW_ALARM_GET ...; kDowngrade: KW_DOWNGRADE_VALIDATE ...; kRestore
  std::string_view restore_body;   // kRestore
  kw_alarm alarm{};                // kAlarm
  std::string_view version;        // kDowngrade
  std::string_view auth_change;    // kAuthChange
  uint32_t cluster_version = 0;    // kClusterVersion
  kw_rule rule{};                  // kRuleChange
  bool removes_rule = false;       // kRuleChange
};

// Appends one proposal to an entry's bytes. The length prefix is part of it.
void EncodeTxnProposal(const ProposalSource& source, const kw_txn& txn, std::string* out);
void EncodeCompactProposal(const ProposalSource& source, int64_t revision, std::string* out);
void EncodeLeaseProposal(const ProposalSource& source, ProposalKind kind, int64_t lease, int64_t ttl_s,
                         std::string* out);
void EncodeExpireProposal(uint64_t term, int64_t lease, std::string* out);
void EncodeDigestMarkProposal(std::string* out);
void EncodeDigestVerdictProposal(const DigestVerdict& verdict, std::string* out);
void EncodeAlarmProposal(const ProposalSource& source, uint64_t action, const kw_alarm& alarm,
                         std::string* out);
void EncodeDowngradeProposal(const ProposalSource& source, uint64_t action, std::string_view version,
                             std::string* out);
// `kind` is kMemberChange, kBootstrap or kFailover.
void EncodeMemberProposal(const ProposalSource& source, ProposalKind kind, std::string_view change,
                          std::string* out);
void EncodeAuthProposal(const ProposalSource& source, std::string_view change, std::string* out);
void EncodeClusterVersionProposal(uint32_t cluster_version, std::string* out);
void EncodeRuleProposal(const ProposalSource& source, const kw_rule& rule, bool removes, std::string* out);
void EncodeRestoreProposal(const ProposalSource& source, uint64_t action, std::string_view body, std::string* out);

// Reads the proposals of one entry in turn.
class ProposalReader {
 public:
  explicit ProposalReader(std::string_view entry) : reader_(entry) {}
  // False at the end, and at a proposal that is not understood.
  bool Next(Arena* arena, Proposal* proposal);
  // Skips the next one, and tells the key that it looks at first; empty: none, or it is not understood. Only for speed.
  std::string_view SkipToKey();
  bool ok() const { return ok_; }
  // Why not.
  std::string error() const { return NotUnderstood(version_); }
  // Bytes behind the last one that was read.
  size_t remaining() const { return reader_.remaining(); }

 private:
  Reader reader_;
  bool ok_ = true;
  uint8_t version_ = 0;  // Of the last proposal.
};

}  // namespace keyway::core
