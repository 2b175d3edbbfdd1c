// SPDX-License-Identifier: Apache-2.0
//
// ClusterProbe finds out which nodes answer at the URLs of the members that this member cannot hear. It uses the frames of
// discovery_wire.h, which service/join_requests.h answers. The reasons are in docs/adr/0033.
//
// A responder is foreign if it has another cluster ID, another lineage (after force_new_cluster), or a known member ID with
// another incarnation. A foreign responder speaks for no quorum of this cluster, so it raises the conflict alarm on both
// sides, and the member keeps its data.
//
// With state = "auto", a member without a leader gives up its member ID in these cases only:
//   - Its own cluster has committed its removal.
//   - `member recover` has replaced its cluster.
//   - force_new_cluster has replaced its cluster, and the forced member's log was at least as recent as this member's.
//   - It has never received any data, and no other member has data either.
// The second and third cases also need a process that has had no leader, and that is not in contact with a quorum.
// They do not apply once the member has seen its cluster serve beside a second one, until its cluster is whole again.
//
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/membership/discovery_wire.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/replica/store/meta_table.h"

namespace keyway::core {

class ClusterProbe {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const Roster* roster;
    const Incarnations* incarnations;
    Peers* peers;
    const PeerPort* port;
    Engine* engine;
  };
  explicit ClusterProbe(const Parts& parts) : parts_(parts) {}

  void Restore(const MetaTable& meta);
  void Tick();
  void OnReply(const DiscoveryReply& reply);

  // Returns this member's description for the reply to `request`.
  DiscoveryReply::Responder Describe(const DiscoveryRequest& request) const;
  // Raises the alarm, or keeps it raised. The node at `urls` belongs to `cluster_id`.
  void ReportConflict(uint64_t cluster_id, const std::vector<std::string>& urls);

 private:
  using Urls = std::vector<std::string>;
  struct Target {
    uint64_t alias = 0;
    uint64_t nonce = 0;
    std::optional<DiscoveryReply> reply;  // The last one, unless it has expired.
    uint64_t reply_tick = 0;
    uint64_t foreign_tick = 0;  // Since when the replies have been foreign, or 0.
  };

  bool IsLeaderless() const;
  std::set<Urls> ListUrlsToProbe();
  void UpdateTargets(const std::set<Urls>& wanted);
  void SendRequest(const Target& target) const;
  bool IsForeign(const DiscoveryReply& reply) const;
  bool IsInConflict(const Target& target) const;
  bool IsQuorumPresent() const;
  bool MayJoinSuccessor(const Target& target) const;
  void SetRival(bool has_rival);
  bool IsClusterLost() const;
  void Leave();
  void ExpireAlarm();

  const Parts parts_;
  std::map<Urls, Target> targets_;
  std::map<uint64_t, uint64_t> heard_ticks_;  // When each member was last in contact, by member ID.
  LogPosition forced_at_;                     // See kMetaForcedAt.
  uint32_t forced_from_ = 0;
  bool has_rival_ = false;    // See kMetaRival.
  uint64_t leader_tick_ = 0;  // When this member last had a leader.
  bool has_had_leader_ = false;
  uint64_t conflict_tick_ = 0, conflict_logged_ms_ = 0;
};

}  // namespace keyway::core
