// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/bootstrap_rule.h"

#include <optional>
#include <utility>

#include "kernel/base/log.h"

namespace keyway::core {
namespace {

constexpr char kBootstrapInProgress[] =
    "the other members have responded, and the bootstrap or the join is in progress";

BootstrapDecision WaitBecause(std::string reason) { return {BootstrapVerdict::kWait, std::move(reason)}; }

// Returns why this node must never create a cluster, if there is a reason.
std::optional<std::string> FindOwnObjection(const CoreConfig& config) {
  const StartPolicy& start = config.policy.start;
  if (start.joins_only)
    return "[cluster] join_only is set, so this node waits until a running cluster admits it";
  if (start.adopts_etcd_data) {
    return "--adopt-etcd-data is set, but the data directory holds no data, so this node does not bootstrap "
           "an empty cluster. Check --data-dir, and that its disk is mounted. To join a running cluster, add "
           "this member to it and set --initial-cluster-state=existing. To create a new cluster, start "
           "without --adopt-etcd-data and ETCD_ADOPT_ETCD_DATA";
  }
  if (start.was_removed) {
    return "this node was removed from a cluster, or its data was replaced, so it does not bootstrap another "
           "cluster. If a restore was interrupted, run it again. To join a cluster, list its members in "
           "[cluster.members] or --initial-cluster, and set the state \"existing\". To bootstrap, move the "
           "removed-N directories out of the data directory, the store's directory and the log's directory "
           "(--wal-dir). Then restart this node";
  }
  if (start.misses_store) {
    return "this node has had data, but the directory of its store is empty, so it does not bootstrap an "
           "empty cluster. Check [storage] dir, and that its disk is mounted. To start without the data, "
           "delete the files has-data and revision-times in the data directory or its member/. Then restart "
           "this node";
  }
  // With state = "new", the option has no effect on an initial member.
  if (start.is_auto && config.policy.is_read_replica) return "a read replica waits until the cluster exists";
  return std::nullopt;
}

}  // namespace

BootstrapDecision DecideBootstrap(const CoreConfig& config, const PeerEvidence& peers) {
  const std::optional<std::string> objection = FindOwnObjection(config);
  if (!config.policy.start.is_auto) {
    if (config.join_existing) return WaitBecause("[cluster] state is \"existing\"");
    if (objection.has_value()) return {BootstrapVerdict::kRefuse, *objection};
    return {BootstrapVerdict::kBootstrap, ""};
  }
  // Finishing an interrupted bootstrap creates no further cluster.
  const bool has_other_cluster = !peers.standbys_in_cluster.empty() || peers.contacting_cluster != 0;
  if (peers.is_initial_member && peers.silent.empty() && !has_other_cluster)
    return {BootstrapVerdict::kBootstrap, kBootstrapInProgress};
  if (!peers.join_status.empty())
    return WaitBecause("the cluster exists, so this node must join it. " + peers.join_status);
  if (!peers.standbys_in_cluster.empty()) {
    return WaitBecause(
        "the cluster exists, so this node must join it. It has a member at " + peers.standbys_in_cluster +
        ", and admits this node when it has a leader. If it has lost its majority, see "
        "/usr/share/doc/keyway/operate/disaster-recovery.md. To give up its data instead, empty the data "
        "directory of that member");
  }
  if (objection.has_value() && !peers.has_cluster)
    return WaitBecause(*objection + (peers.silent.empty() ? "" : ". No response from " + peers.silent));
  if (!peers.silent.empty()) {
    return WaitBecause(
        "no response from " + peers.silent +
        ". A new cluster bootstraps only after all members in [cluster.members] confirm that they are "
        "empty, and joining needs the leader. Start those members, and check that they run with "
        "state = \"auto\", the same token, and this node in their [cluster.members]");
  }
  if (peers.contacting_cluster != 0) {
    return WaitBecause("cluster " + HexId(peers.contacting_cluster) +
                       " has contacted this node's peer URL, so this node does not bootstrap another "
                       "cluster. To join it, list its members in [cluster.members]. To bootstrap, stop its "
                       "members. Then restart this node");
  }
  if (peers.has_cluster) return WaitBecause(kBootstrapInProgress);
  if (!peers.different.empty()) {
    return WaitBecause(
        "these empty nodes have a different [cluster.members], restore_from or release, or may only join: " +
        peers.different + ". All initial members need the same settings and release");
  }
  // A silent standby may not be installed yet. The new cluster serves no data until it has joined.
  if (!peers.has_listened) return WaitBecause("this node is listening for an existing cluster");
  return {BootstrapVerdict::kBootstrap, kBootstrapInProgress};
}

bool MayOnlyJoin(const CoreConfig& config) { return FindOwnObjection(config).has_value(); }

}  // namespace keyway::core
