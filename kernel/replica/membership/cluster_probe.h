// SPDX-License-Identifier: Apache-2.0
//
// ClusterProbe finds out which nodes answer at the URLs of the members that this member cannot hear. It uses the frames of
// discovery_wire.h, which service/cluster/join_requests.h answers. A probe needs no member ID or stored address on the other
// side, so it works after any absence. The class acts on the verdicts of judge.h.
//
// A member with state = "auto" also gives up its ID if it has never received data, and no other member has data either.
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
#include "kernel/replica/membership/fence.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/membership/judge.h"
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
    const State* state;
    const Roster* roster;
    const Incarnations* incarnations;
    Peers* peers;
    const PeerPort* port;
    Engine* engine;
    Fence* fence;
  };
  explicit ClusterProbe(const Parts& parts) : parts_(parts) {}

  void Restore(const MetaTable& meta);
  void Tick();
  void OnReply(const DiscoveryReply& reply);
  // Judges a member's request. The sender must have proved that it owns its URLs.
  void OnRequest(const DiscoveryRequest& request);
  // Returns whether this member must obey a refusal. A refusal from another history raises the alarm instead.
  bool JudgeRefusal(const FrameHeader& header, RefusalCode code);
  [[nodiscard]] std::string EncodeOwnHistory() const;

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
    uint64_t foreign_tick = 0;  // Since when the verdict has been an alarm, or 0.
  };

  bool IsLeaderless() const;
  std::set<Urls> ListUrlsToProbe();
  void UpdateTargets(const std::set<Urls>& wanted);
  void SendRequest(const Target& target) const;
  PeerStanding DescribePeer(const DiscoveryReply& reply, const OwnStanding& own) const;
  void JudgeReply(Target* target);
  bool IsInConflict(const Target& target) const;
  bool IsQuorumPresent() const;
  void SetRival(bool has_rival);
  bool IsClusterLost() const;
  // Returns whether the cluster still waits for its witnesses, so that it has nothing that could be lost.
  bool IsUnusedCluster() const;
  bool HasStandbyOfOtherCluster() const;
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
