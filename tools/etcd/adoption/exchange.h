// SPDX-License-Identifier: Apache-2.0
//
// Exchanges reports over the member's own transport and auth plugins, so that the rules for peer certificates apply.
//
// A frame is a zero byte, which makes a running node ignore it, and JSON: format, nonce, echo, report, token. A report
// counts only if it echoes the receiver's nonce, which is sent only to the members' URLs. The transport's handshake reveals
// the token to the same URLs.
//
// etcd ignores --initial-cluster-token after the bootstrap, so the members' tokens may differ. The listener is therefore a
// separate instance of the transport that has no ID and never dials. Like a joining node, it accepts any token.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "adoption/decision.h"
#include "host/plugins/plugin_set.h"

namespace keyway::etcd_flags {

// Its functions belong to one thread. `mutex_` guards the state that the transport's thread writes.
class ReportExchange {
 public:
  // `clock` and `logger` must outlive this object. `nonce` is random. The plugins log from `plugin_log_level` on.
  ReportExchange(uint64_t nonce, Clock* clock, host::Logger* logger, uint32_t plugin_log_level)
      : nonce_(nonce), clock_(clock), logger_(logger), plugin_log_level_(plugin_log_level) {}

  absl::Status Start(const std::string& config_path, const Report& own);
  // Sets the members that are dialed and heard.
  absl::Status SetMembers(const EtcdMembers& members);
  // Sends `own` to the members, and returns it together with their recent reports.
  Reports Exchange(const Report& own);
  // The URLs at which the member's configuration serves clients and probes.
  [[nodiscard]] const std::vector<std::string>& client_urls() const { return client_urls_; }
  // Returns the TLS material for clients, which the caller releases, or null.
  [[nodiscard]] kw_tls* GetClientPortTls() const;
  // Returns whether a running Keyway member of this cluster has sent a frame.
  [[nodiscard]] bool has_formed() const { return has_formed_; }

 private:
  struct Endpoint {
    MetricsRegistry metrics;
    NodeServices services;
    std::optional<PluginSet> plugins;
  };
  struct Peer {
    uint64_t nonce = 0, expiry_ns = 0;
    Report report;
  };

  absl::Status StartEndpoint(PluginLoader* loader, uint64_t id, const std::vector<std::string>& urls,
                             Endpoint* endpoint);
  void ReceiveFrame(std::string_view frame);

  const uint64_t nonce_;
  Clock* const clock_;
  host::Logger* const logger_;
  const uint32_t plugin_log_level_;
  uint64_t cluster_id_ = 0, member_id_ = 0;
  Config config_;
  std::vector<std::string> client_urls_;
  kw_transport_sink sink_ = {};
  std::atomic<bool> has_formed_ = false;
  std::mutex mutex_;
  std::map<uint64_t, Peer> peers_;
  Endpoint listener_, dialer_;  // They come last, so that their threads stop first.
};

}  // namespace keyway::etcd_flags
