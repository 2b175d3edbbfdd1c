// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/rare_metrics.h"

#include <string>

#include "kernel/base/log.h"

namespace keyway::core {
namespace {

constexpr double kSnapshotBounds[] = {0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 51.2};

MetricLabels BetweenPeers(uint64_t self, uint64_t peer) {
  return {{"Local", HexId(self)}, {"Remote", HexId(peer)}};
}

MetricLabels SnapshotLabel(RareMetrics::Way way, uint64_t peer) {
  return {{way == RareMetrics::Way::kSend ? "To" : "From", HexId(peer)}};
}

uint64_t* SnapshotsInProgress(MetricsRegistry* registry, RareMetrics::Way way, uint64_t peer) {
  const bool sends = way == RareMetrics::Way::kSend;
  return registry->Gauge(
      sends ? "etcd_network_snapshot_send_inflights_total" : "etcd_network_snapshot_receive_inflights_total",
      "Snapshot transfers between members that are in progress.", SnapshotLabel(way, peer));
}

}  // namespace

void RareMetrics::SetLogRetained(uint64_t bytes) const {
  Set(registry_->Gauge("keyway_log_retained_bytes",
                       "Disk space of the Raft log while it is retained for an unreachable or lagging "
                       "member, otherwise 0."),
      static_cast<int64_t>(bytes));
}

void RareMetrics::SetReadReplica(bool is_read_replica) const {
  Set(registry_->Gauge("keyway_is_read_replica", "1 if this member is a read replica."),
      is_read_replica ? 1 : 0);
}

void RareMetrics::SetClusterConflict(bool has_conflict) const {
  Set(registry_->Gauge("keyway_cluster_conflict",
                       "1 while this member is in contact with a second cluster at a member's peer URL."),
      has_conflict ? 1 : 0);
}

void RareMetrics::SetFenced(bool is_fenced) const {
  Set(registry_->Gauge("keyway_site_fenced", "1 while this member serves no clients because of a failover to another site."),
      is_fenced ? 1 : 0);
}

void RareMetrics::SetAwaitsSpace(bool awaits_space) const {
  Set(registry_->Gauge("keyway_snapshot_awaits_space",
                       "1 while this member needs a snapshot, and its disk cannot hold that beside its data."),
      awaits_space ? 1 : 0);
}

void RareMetrics::SetLogFirst(uint64_t index) const {
  Set(registry_->Gauge("keyway_log_first_index",
                       "Index of the first entry in the log on disk. A member that needs earlier entries "
                       "receives a snapshot."),
      static_cast<int64_t>(index));
}

void RareMetrics::SetServerId(uint64_t id) const {
  Set(registry_->Gauge("etcd_server_id", "1 for the id of this member.", {{"server_id", HexId(id)}}), 1);
}

void RareMetrics::SetAlarm(uint64_t member, std::string_view kind, bool is_on) const {
  Set(registry_->Gauge("etcd_debugging_server_alarms", "1 for each active alarm.",
                       {{"server_id", HexId(member)}, {"alarm_type", std::string(kind)}}),
      is_on ? 1 : 0);
}

void RareMetrics::OnPromotionRefused(std::string_view reason) const {
  Add(registry_->Counter("etcd_server_learner_promote_failures", "Promotions that this leader refused.",
                         {{"Reason", std::string(reason)}}),
      1);
}

void RareMetrics::SetPeer(uint64_t self, uint64_t peer, bool is_known, bool is_connected) const {
  const MetricLabels labels = BetweenPeers(self, peer);
  Set(registry_->Gauge("etcd_network_known_peers", "1 for each other member.", labels), is_known ? 1 : 0);
  Set(registry_->Gauge("etcd_network_active_peers", "1 for each other member that is connected.", labels),
      is_connected ? 1 : 0);
}

void RareMetrics::OnPeerLost(uint64_t self, uint64_t peer) const {
  Add(registry_->Counter("etcd_network_disconnected_peers_total",
                         "Connections to other members that were lost.", BetweenPeers(self, peer)),
      1);
}

void RareMetrics::OnSnapshotBegun(Way way, uint64_t peer) const {
  Add(SnapshotsInProgress(registry_, way, peer), 1);
}

void RareMetrics::SetSnapshotProgress(const Progress& progress) const {
  Set(registry_->Gauge("keyway_snapshot_phase",
                       "1 while this member receives a snapshot, 2 while it unpacks one, and otherwise 0."),
      static_cast<int64_t>(progress.phase));
  Set(registry_->Gauge("keyway_snapshot_done_bytes", "Bytes of the snapshot that the current phase has processed."),
      static_cast<int64_t>(progress.done_bytes));
  Set(registry_->Gauge("keyway_snapshot_expected_bytes",
                       "Estimated size of the snapshot that this member installs, or 0 if it is unknown."),
      static_cast<int64_t>(progress.total_bytes));
  Set(registry_->Gauge("keyway_snapshot_remaining_seconds",
                       "Estimated time until the snapshot's current phase ends, or 0 if it is unknown."),
      static_cast<int64_t>(progress.remaining_seconds));
}

void RareMetrics::OnSnapshotEnded(Way way, uint64_t peer, bool is_ok, uint64_t took_ns) const {
  const MetricLabels label = SnapshotLabel(way, peer);
  const bool sends = way == Way::kSend;
  Add(SnapshotsInProgress(registry_, way, peer), UINT64_MAX);  // One less.
  if (!is_ok) {
    return Add(registry_->Counter(
                   sends ? "etcd_network_snapshot_send_failures" : "etcd_network_snapshot_receive_failures",
                   "Snapshot transfers between members that failed.", label),
               1);
  }
  Add(registry_->Counter(
          sends ? "etcd_network_snapshot_send_success" : "etcd_network_snapshot_receive_success",
          "Snapshot transfers between members that succeeded.", label),
      1);
  registry_
      ->Histogram(sends ? "etcd_network_snapshot_send_total_duration_seconds"
                        : "etcd_network_snapshot_receive_total_duration_seconds",
                  "Duration of the snapshot transfers that succeeded.", label, kSnapshotBounds)
      .ObserveNs(took_ns);
}

}  // namespace keyway::core
