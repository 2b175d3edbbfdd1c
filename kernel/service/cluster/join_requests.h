// SPDX-License-Identifier: Apache-2.0
//
// JoinRequests is the members' side of [cluster] state = "auto". The requesting side is
// kernel/replica/membership/discovery.h. JoinRequests also answers the probes of other members
// (kernel/replica/membership/cluster_probe.h).
//
// Every member answers that the cluster exists. The leader also admits an empty node as a learner, after it has removed
// any unreachable member with the same name or peer URL. It does so only if
//   - its own state is "auto";
//   - the transport authenticates peers, by certificates or by a token that is not public;
//   - the node has returned a challenge that was sent to its peer URL;
//   - the change passes the strict check of member_changes.h, which needs a quorum.
//
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/membership/cluster_probe.h"
#include "kernel/replica/membership/discovery_wire.h"
#include "kernel/replica/membership/farewells.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/service/cluster/member_changes.h"
#include "kernel/state/state.h"

namespace keyway::core {

class JoinRequests {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    Peers* peers;
    const PeerPort* port;
    Farewells* farewells;
    const Incarnations* incarnations;
    MemberChanges* changes;
    ClusterProbe* probe;
  };
  explicit JoinRequests(const Parts& parts) : parts_(parts) {}

  void OnRequest(const DiscoveryRequest& request);
  // Closes the connections to nodes that have stopped asking.
  void Tick();

 private:
  // A node that has asked lately.
  struct Requester {
    std::vector<std::string> urls;
    uint64_t incarnation = 0;
    uint64_t alias = 0;
    uint64_t challenge = 0;
    uint64_t request_tick = 0;
    // The member that it would replace, and since when this leader has not heard that member in this term.
    uint64_t old_member = 0, old_term = 0, old_silent_tick = 0;
    std::string logged_reason;
  };

  bool NeedsReply(const DiscoveryRequest& request) const;
  bool MayDial(const DiscoveryRequest& request) const;
  Requester* FindOrAddRequester(const DiscoveryRequest& request);
  // These return why the node has not joined yet.
  std::string Judge(const DiscoveryRequest& request, Requester* requester, DiscoveryReply* reply);
  std::string Replace(const DiscoveryRequest& request, const Member& old, Requester* requester);
  std::string Admit(const DiscoveryRequest& request);
  // Returns why this member admits no node with these URLs, or an empty string.
  std::string CheckPolicy(const DiscoveryRequest& request) const;
  Outcome Propose(const MemberChange& change);

  const Parts parts_;
  std::vector<Requester> requesters_;
  uint64_t aliases_given_ = 0;
};

}  // namespace keyway::core
