// SPDX-License-Identifier: Apache-2.0
//
// DecideBootstrap() is the only place that decides whether a node without data may create a cluster. An empty store that
// looks healthy is worse than an outage, so any sign of an earlier cluster forbids a bootstrap. The evidence is
//
//   - the configuration: [cluster] state, join_only and read_replica;
//   - the data directory, which may hold the data of a removed member;
//   - --adopt-etcd-data, which says that the cluster has existed under etcd;
//   - with state = "auto", the nodes at all configured peer URLs, and any cluster that contacts this node.
//
// Recovery (kernel/replica/recovery.h) calls it at the start, and Discovery (discovery.h) after each reply. With
// state = "new", a node polls no peer. As in etcd, members that know its ID then refuse it at their first contact.
#pragma once

#include <cstdint>
#include <string>

#include "kernel/replica/core_config.h"

namespace keyway::core {

// What an empty node has learned from other nodes. The default stands for a node that has not polled yet. Each text is
// for the log, and is empty if no node fits.
struct PeerEvidence {
  bool has_listened = false;  // Every node that can reach this one has had the time to do so.
  std::string silent;         // The initial members that have not responded.
  std::string different;      // The empty initial members that have other settings, or that may only join.
  bool has_cluster = false;   // An initial member, or a node that it has named, belongs to a cluster.
  bool is_initial_member = false;  // That cluster was bootstrapped with this very data directory.
  std::string join_status;         // Why the members that have responded have not admitted this node yet.
  // The next two are about any other cluster than the one that this node would bootstrap.
  std::string standbys_in_cluster;  // The URLs of [cluster] standby_peer_urls at which it has a member.
  uint64_t contacting_cluster = 0;  // Its ID, if it has contacted this node.
};

enum class BootstrapVerdict : uint8_t {
  kBootstrap,
  kWait,    // The node waits until a cluster admits it, or until the evidence changes.
  kRefuse,  // The node can neither bootstrap nor join, so it exits.
};

struct BootstrapDecision {
  BootstrapVerdict verdict = BootstrapVerdict::kWait;
  std::string reason;  // The cause and the remedy.
};

BootstrapDecision DecideBootstrap(const CoreConfig& config, const PeerEvidence& peers = {});

// Returns whether the node's own evidence forbids a new cluster, whatever the other nodes report.
bool MayOnlyJoin(const CoreConfig& config);

}  // namespace keyway::core
