// SPDX-License-Identifier: Apache-2.0
//
// Makes the cells.
#include "server_metrics.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "codec/errors.h"

namespace keyway::api_etcd {

ServerMetrics::ServerMetrics(const kw_host* host, std::string_view version,
                             std::string_view cluster_version, bool has_latency_histograms) {
  for (size_t i = 0; i < kRpcCount; ++i) {
    const Method& method = MethodOf(static_cast<Rpc>(i));
    const LogField type("grpc_type", RpcTypeName(method.type));
    const LogField service("grpc_service", method.service);
    const LogField name("grpc_method", method.name);
    started[i] = Counter(host, "grpc_server_started_total", "Total number of RPCs started on the server.",
                         {type, service, name});
    messages_received[i] =
        Counter(host, "grpc_server_msg_received_total",
                "Total number of RPC stream messages received on the server.", {type, service, name});
    messages_sent[i] =
        Counter(host, "grpc_server_msg_sent_total",
                "Total number of gRPC stream messages sent by the server.", {type, service, name});
    if (has_latency_histograms) {
      handling[i] = Histogram(host, "grpc_server_handling_seconds",
                              "Response latency of RPCs that were handled by the server.",
                              {.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}, {type, service, name});
    }
    for (int32_t code = 0; code <= KW_UNAUTHENTICATED; ++code) {
      handled[i][static_cast<size_t>(code)] =
          Counter(host, "grpc_server_handled_total",
                  "Total number of RPCs completed on the server, regardless of success or failure.",
                  {type, service, name, LogField("grpc_code", CodeName(code))});
    }
  }
  received_bytes = Counter(host, "etcd_network_client_grpc_received_bytes_total",
                           "The total number of bytes received from grpc clients.");
  sent_bytes = Counter(host, "etcd_network_client_grpc_sent_bytes_total",
                       "The total number of bytes sent to grpc clients.");
  connections = Gauge(host, "keyway_client_connections", "Open client connections.");
  connections_max = Gauge(host, "keyway_client_connections_max",
                          "Limit of client connections, by max_connections and the open file limit.");
  streams_exhausted = Gauge(host, "keyway_client_streams_exhausted",
                            "1 from the refusal of a watch or stream until the largest holder has closed a quarter.");
  watch_streams = Gauge(host, "etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.");
  connections_refused = Counter(host, "keyway_client_connections_refused_total",
                                "Client connections refused because the connection limit was reached.");
  streams_refused = Counter(host, "keyway_client_streams_refused_total",
                            "Watches and streams refused because their client had used its share of the memory.");
  connections_abusive =
      Counter(host, "keyway_client_connections_abusive_total",
              "Client connections closed for flooding the node with HTTP/2 control frames.");
  const auto requests = [host](const char* type) {
    return Counter(host, "etcd_server_client_requests_total", "The total number of client requests.",
                   {LogField("type", type), LogField("client_api_version", "unknown")});
  };
  unary_requests = requests("unary");
  streams = requests("stream");
  const auto trouble = [host](const char* symptom) {
    return Counter(host, "keyway_client_troubles_total",
                   "Requests that failed or were slow, failed TLS handshakes and refused connections.",
                   {LogField("symptom", symptom)});
  };
  troubles = {trouble("failed_requests"), trouble("slow_requests"), trouble("failed_handshakes"),
              trouble("refused_connections")};
  healthy = Counter(host, "etcd_server_health_success", "The total number of successful health checks");
  unhealthy = Counter(host, "etcd_server_health_failures", "The total number of failed health checks");
  Gauge(host, "etcd_server_version",
        "The etcd version that this server reports, in the label server_version.",
        {LogField("server_version", version)})
      .Set(1);
  Gauge(host, "etcd_cluster_version",
        "The etcd cluster version that this server reports, in the label cluster_version.",
        {LogField("cluster_version", cluster_version)})
      .Set(1);
}

void ServerMetrics::CountTrouble(Rpc rpc, int32_t code, uint64_t elapsed_ns) const {
  // Streams, locks and maintenance take long by design.
  constexpr Rpc kPromptRpcs[] = {Rpc::kRange,      Rpc::kPut,         Rpc::kDeleteRange,     Rpc::kTxn,
                                 Rpc::kLeaseGrant, Rpc::kLeaseRevoke, Rpc::kLeaseTimeToLive, Rpc::kAuthenticate};
  constexpr uint64_t kSlowNs = 500'000'000, kSlowLoginNs = 2'000'000'000;
  if (std::ranges::count(kPromptRpcs, rpc) == 0) return;
  if (code == KW_UNAVAILABLE) return troubles.failed_requests.Add();
  const bool is_abandoned = code == KW_CANCELLED || code == KW_DEADLINE_EXCEEDED;
  if (is_abandoned || elapsed_ns >= (rpc == Rpc::kAuthenticate ? kSlowLoginNs : kSlowNs)) troubles.slow_requests.Add();
}

// Each unary request is one message.
void ServerMetrics::Messages(Rpc rpc, uint64_t received, uint64_t sent) const {
  const size_t i = static_cast<size_t>(rpc);
  if (received != 0) messages_received[i].Add(received);
  if (sent != 0) messages_sent[i].Add(sent);
  if (received != 0 && MethodOf(rpc).type == RpcType::kUnary) unary_requests.Add(received);
}

void MessageCounts::Tell(const ServerMetrics& metrics) {
  for (size_t word = 0; word < untold_.size(); ++word) {
    for (uint64_t& bits = untold_[word]; bits != 0; bits &= bits - 1) {
      const size_t rpc = word * 64 + static_cast<size_t>(std::countr_zero(bits));
      const Counts counts = std::exchange(counts_[rpc], {});
      metrics.Messages(static_cast<Rpc>(rpc), counts.received, counts.sent);
    }
  }
}

}  // namespace keyway::api_etcd
