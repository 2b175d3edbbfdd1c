// SPDX-License-Identifier: Apache-2.0
//
// Discovery is the requesting side of [cluster] state = "auto". The members' side is
// kernel/service/cluster/join_requests.h, and the reasons are in docs/adr/0027.
//
// An empty node polls all other nodes in its [cluster.members] and [cluster] standby_peer_urls, and the leader if a reply
// names one. The standbys are no initial members: they need not respond, and have no part in the IDs.
//
//   - If a cluster exists, its leader adds the node as a learner, bound to the node's incarnation. The node then gets its
//     member ID from a hello, like any joining node (joining.h).
//   - If all nodes are empty, they bootstrap. The cluster ID and the member IDs are hashes of the settings and of the
//     incarnations of all initial members, so a later data directory can never take one of these IDs.
//
// The cluster ID that a node is prepared to bootstrap is its proposal. A node that hears of an existing cluster proposes
// that one. A node bootstraps its proposal only if every other initial member has reported the same ID since the proposal
// last changed; each change draws new nonces. Of two nodes that bootstrap, the one that changed last has therefore seen
// the other's final proposal, and both bootstrap the same cluster. A node that crashes before it has bootstrapped keeps
// its incarnation, and finishes by the same rule.
//
// Discovery only gathers the evidence for and against a bootstrap. bootstrap_rule.h judges it.
//
// Once the node has a member ID, cluster_probe.h takes over.
//
// The class belongs to the core thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/membership/bootstrap_rule.h"
#include "kernel/replica/membership/discovery_wire.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"

namespace keyway::core {

// The number of nodes that are polled at most: 64 configured members and standbys, and some leaders. They take the first aliases.
inline constexpr size_t kDiscoveryTargetsMax = 80;
// A reply or a hello counts for this many election timeouts.
inline constexpr uint64_t kReplyLifeElections = 3;

// Returns whether this process has run for so long that every node that can reach it has redialed it.
bool HasListened(const Self& self);

class Discovery {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    Peers* peers;
    const PeerPort* port;
    Engine* engine;
    LogLane* log;
  };
  using OnBootstrapped = std::function<void(raft::InitialState log)>;
  // `on_bootstrapped` runs once the identity and the first log entry are durable.
  Discovery(const Parts& parts, OnBootstrapped on_bootstrapped);

  void Tick();
  // Answers another empty node, or a member without data. It does nothing once this node has a member ID.
  void OnRequest(const DiscoveryRequest& request);
  void OnReply(DiscoveryReply reply);
  // Returns whether this process proposed to bootstrap that cluster, as one of its initial members.
  bool HasPlanned(uint64_t cluster_id) const { return planned_ != 0 && planned_ == cluster_id; }
  // Returns whether this empty node may take the member ID that a hello offers it. Any hello delays a new bootstrap,
  // because it shows that a cluster still counts on this node's URL.
  bool CheckOffer(const FrameHeader& header, const Hello& hello);

  // Returns the URLs of the polled nodes that [cluster.members] does not list.
  std::vector<std::string> ListUnlistedUrls() const;

  // The incarnations of all initial members, by name. They are complete after FailureReason::kRestoreNeeded.
  const std::map<std::string, uint64_t>& incarnations() const { return incarnations_; }

 private:
  // A node that is polled. Its alias is KW_PEER_ALIAS_MIN plus its position in `targets_`.
  struct Target {
    std::string name;  // Empty for a member that [cluster.members] does not list.
    std::vector<std::string> urls;
    uint64_t nonce = 0;
    std::optional<DiscoveryReply> reply;  // The last one, unless it has expired.
    uint64_t reply_tick = 0;
    bool is_standby = false;  // It is in [cluster] standby_peer_urls.
    // The cluster that a standby was last known to belong to. Unlike a reply, this does not expire.
    uint64_t standby_cluster = 0;
  };

  bool IsEmpty() const;
  void StartPolling();
  void StopPolling();
  void AddTarget(std::string name, std::vector<std::string> urls);
  void AddUnlistedTarget(const std::vector<std::string>& urls, bool is_standby = false);
  void NoteUnlistedMembers(const FrameHeader& header, const Hello& hello);
  void SendRequests() const;
  void UpdateProposal();
  uint64_t ChooseProposal();
  // Sets `incarnations_`. Returns the cluster that the replies report, or 0 if they report none or several.
  uint64_t ReadReplies(PeerEvidence* evidence);
  void FindOtherClusters(uint64_t own_cluster, PeerEvidence* evidence) const;
  bool HaveAllAgreed() const;
  bool IsOfferUnused(const FrameHeader& header) const;
  void MaybeBootstrap();
  void Bootstrap(const Membership& members);

  const Parts parts_;
  const OnBootstrapped on_bootstrapped_;
  std::vector<Target> targets_;
  bool is_polling_ = false;
  bool is_bootstrapping_ = false;
  uint64_t settings_ = 0;
  uint64_t proposal_ = 0;
  BootstrapDecision decision_;  // It is as recent as `proposal_`.
  uint64_t planned_ = 0;        // The ID of the last new cluster that this node was prepared to bootstrap.
  std::map<std::string, uint64_t>
      incarnations_;             // Those that `proposal_` was derived from, if they are known.
  uint64_t offered_member_ = 0;  // The last member ID that was offered without an incarnation.
  uint64_t hello_cluster_ = 0;   // The sender of the last hello or probe, and when it came.
  uint64_t hello_tick_ = 0;
  uint64_t larger_cluster_ = 0;  // A cluster that has had a leader, and has members that the list lacks.
  std::string logged_reason_;
  uint64_t logged_ms_ = 0;
};

// Returns the first membership of a cluster that bootstraps with state = "auto", or nothing if [cluster.members] is
// invalid. `incarnations` are by name.
std::optional<Membership> PlanMembership(const CoreConfig& config,
                                         const std::map<std::string, uint64_t>& incarnations);

}  // namespace keyway::core
