// SPDX-License-Identifier: Apache-2.0
//
// The counters of the plugin, under the names that etcd's dashboards and alerts use.
#pragma once

#include <array>
#include <string_view>

#include "keyway/plugin.hpp"
#include "calls/methods.h"

namespace keyway::api_etcd {

struct ServerMetrics {
  ServerMetrics() = default;
  // [control] All cells, so that a series exists before its first event.
  ServerMetrics(const kw_host* host, std::string_view version, std::string_view cluster_version,
                bool has_latency_histograms);

  void Started(Rpc rpc) const { started[static_cast<size_t>(rpc)].Add(); }
  void Messages(Rpc rpc, uint64_t received, uint64_t sent) const;
  void Handled(Rpc rpc, int32_t code, uint64_t elapsed_ns) const {
    handled[static_cast<size_t>(rpc)][static_cast<size_t>(code)].Add();
    handling[static_cast<size_t>(rpc)].ObserveNs(elapsed_ns);
    if (code == KW_UNAVAILABLE || elapsed_ns >= kPatienceNsMin) CountTrouble(rpc, code, elapsed_ns);
  }
  void CountTrouble(Rpc rpc, int32_t code, uint64_t elapsed_ns) const;

  static constexpr uint64_t kPatienceNsMin = 150'000'000;  // A client that gives up sooner is at fault itself.

  std::array<Counter, kRpcCount> started;
  std::array<Counter, kRpcCount> messages_received, messages_sent;
  Counter unary_requests, streams;
  std::array<std::array<Counter, 17>, kRpcCount> handled;
  std::array<Histogram, kRpcCount> handling;
  Counter received_bytes;
  Counter sent_bytes;
  Gauge connections, connections_max;
  Gauge streams_exhausted;
  Gauge watch_streams;
  Counter connections_refused;
  Counter connections_abusive;
  Counter streams_refused;
  Counter healthy, unhealthy;
  struct {
    Counter failed_requests, slow_requests, failed_handshakes, refused_connections;
  } troubles;  // The host follows these over time, for `keywayctl doctor`.
};

// The messages of one thread, which are told once a turn: the cells are those of all threads.
class MessageCounts {
 public:
  void OnReceived(Rpc rpc) { ++Of(rpc).received; }
  void OnSent(Rpc rpc) { ++Of(rpc).sent; }
  void Tell(const ServerMetrics& metrics);

 private:
  struct Counts {
    uint32_t received = 0, sent = 0;
  };
  Counts& Of(Rpc rpc) {
    const auto index = static_cast<size_t>(rpc);
    untold_[index / 64] |= uint64_t{1} << index % 64;
    return counts_[index];
  }

  std::array<Counts, kRpcCount> counts_{};
  std::array<uint64_t, (kRpcCount + 63) / 64> untold_{};  // A bit for each RPC.
};

}  // namespace keyway::api_etcd
