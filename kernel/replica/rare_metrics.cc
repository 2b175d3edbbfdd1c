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

std::string SnapshotName(RareMetrics::Way way, std::string_view what) {
  const bool sends = way == RareMetrics::Way::kSend;
  return (sends ? "etcd_network_snapshot_send_" : "etcd_network_snapshot_receive_") + std::string(what);
}

MetricLabels SnapshotLabel(RareMetrics::Way way, uint64_t peer) {
  return {{way == RareMetrics::Way::kSend ? "To" : "From", HexId(peer)}};
}

}  // namespace

void RareMetrics::SetLogFirst(uint64_t index) const {
  Set(registry_->Gauge("keyway_log_first_index",
                       "Where the log on disk begins. A member that lacks more gets a snapshot."),
      static_cast<int64_t>(index));
}

void RareMetrics::SetServerId(uint64_t id) const {
  Set(registry_->Gauge("etcd_server_id", "1 for the id of this member.", {{"server_id", HexId(id)}}), 1);
}

void RareMetrics::SetAlarm(uint64_t member, std::string_view kind, bool is_on) const {
  Set(registry_->Gauge("etcd_debugging_server_alarms", "1 for each alarm that is on.",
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
  Add(registry_->Gauge(SnapshotName(way, "inflights_total"), "Snapshots between members that are under way.",
                       SnapshotLabel(way, peer)),
      1);
}

void RareMetrics::OnSnapshotEnded(Way way, uint64_t peer, bool is_ok, uint64_t took_ns) const {
  const MetricLabels label = SnapshotLabel(way, peer);
  Add(registry_->Gauge(SnapshotName(way, "inflights_total"), "", label), UINT64_MAX);  // One less.
  Add(registry_->Counter(SnapshotName(way, is_ok ? "success" : "failures"),
                         is_ok ? "Snapshots between members that have arrived." : "Those that have not.",
                         label),
      1);
  if (!is_ok) return;
  registry_
      ->Histogram(SnapshotName(way, "total_duration_seconds"), "How long those took that have arrived.",
                  label, kSnapshotBounds)
      .ObserveNs(took_ns);
}

}  // namespace keyway::core
