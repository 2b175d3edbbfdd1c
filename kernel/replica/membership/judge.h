// SPDX-License-Identifier: Apache-2.0
//
// JudgeContact() decides what a member does about another one, from their histories and states. It has no I/O. Fence calls
// it for notices and Raft messages, and ClusterProbe for probes. docs/adr/0038 has the table and the reasons.
#pragma once

#include <cstdint>

#include "keyway/history.h"

namespace keyway::core {

enum class Verdict : uint8_t {
  kFollow,  // The other member's history continues this member's, so Raft may connect them.
  kIgnore,  // The other member is outdated and decides for itself, or its failover is not committed yet.
  kFence,   // A failover has replaced this member's history. The member stops serving, and keeps its data.
  kJoin,    // The member sets its data aside, and joins the other member's cluster.
  kAlarm,   // There are two clusters, and only the operator can choose. Both keep serving.
};

struct OwnStanding {
  HistoryRecord history;   // It is never empty,
  bool has_state = false;  // but it is only a guess while the member waits for its data.
  uint64_t cluster_id = 0, member_id = 0, term = 0;
  Fork::LogEnd committed;
  Fork::LogEnd last;  // The last log entry in the epoch of `committed`.
  bool is_voter = false;
  bool may_leave = false;  // It has state = "auto" and no leader.
  // Moreover, this process has had no leader, reaches no quorum, and has not seen its cluster serve beside a second one.
  bool is_stranded = false;
};

struct PeerStanding {
  HistoryRecord history;  // It is empty if the peer has no state.
  uint64_t cluster_id = 0;
  bool is_pending = false;             // Its last fork is a failover that is not committed yet.
  bool knows_incarnation = false;      // It has named this member's secret, so their histories are related.
  bool has_other_incarnation = false;  // It uses the ID of a known member with another data directory.
  bool has_removed_us = false;         // Its cluster has committed this member's removal.
  bool is_removed = false;             // This member's cluster has removed the peer.
};

Verdict JudgeContact(const OwnStanding& own, const PeerStanding& peer);

// Returns whether the two histories are the same, or have a common ancestor.
bool AreRelated(const HistoryRecord& a, const HistoryRecord& b);
// Returns whether `failover` keeps the log of its parent that ends with `entry`.
bool KeepsLog(const Fork& failover, const Fork::LogEnd& entry);

}  // namespace keyway::core
