// SPDX-License-Identifier: Apache-2.0
#include "connection_probe.h"

#include <algorithm>

namespace keyway::transport_tcp {
namespace {

// The pauses count keepalive intervals. The first two are for each peer, so a larger cluster costs a member no more.
constexpr uint64_t kPlainProbePause = 15, kTlsProbePause = 45;
constexpr uint64_t kConfirmationPause = 3, kRepairPause = 10;
// A lost peer's connection is closed after five intervals, before so many probes have failed.
constexpr int kProbeFailuresMin = 3;

}  // namespace

ConnectionProbe::ConnectionProbe(Io* io, const std::shared_ptr<Peer>& peer)
    : Dialer(io, peer), log_(io->log()), keepalive_ns_(io->options().keepalive_interval_ns) {}

ConnectionProbe::~ConnectionProbe() { ForgetFailures(); }

void ConnectionProbe::ProbeIfDue(const Dialer& connection, size_t peer_count, uint64_t now_ns) {
  if (!connection.is_up()) {  // The dialer reports that itself.
    ForgetFailures();
    idle_since_ns_ = 0;
    return;
  }
  if (!urls().empty()) return;  // A probe is under way.
  if (idle_since_ns_ == 0) idle_since_ns_ = now_ns;
  uint64_t pause =
      (connection.url().is_tls ? kTlsProbePause : kPlainProbePause) * std::max<size_t>(peer_count, 2);
  if (failure_count_ > 0) pause = failure_count_ < kProbeFailuresMin ? kConfirmationPause : kRepairPause;
  // On a full link, a handshake can time out although the peer accepts it.
  if (now_ns - idle_since_ns_ < pause * keepalive_ns_ || connection.IsLinkBusy()) return;
  idle_since_ns_ = 0;
  SetUrls(connection.urls());
}

void ConnectionProbe::OnWelcome(uint64_t /*acceptor*/, uint64_t /*number*/) {
  StopDialing();
  ForgetFailures();
}

void ConnectionProbe::OnRoundFailed(const std::string& reason) {
  StopDialing();
  if (failure_count_ + 1 >= kProbeFailuresMin) errors().Export();
  if (failure_count_ == kProbeFailuresMin || ++failure_count_ < kProbeFailuresMin) return;
  peer()->is_probe_failing.Set(1);
  log_.Write(KW_LOG_WARN, "peer_probe_failed",
             {{"peer", Hex(peer()->id)}, {"url", url().text}, {"reason", reason}});
}

void ConnectionProbe::ForgetFailures() {
  failure_count_ = 0;
  errors().Withdraw();
  peer()->is_probe_failing.Set(0);
}

}  // namespace keyway::transport_tcp
