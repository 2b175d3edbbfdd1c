// SPDX-License-Identifier: Apache-2.0
//
// ConnectionProbe tests whether a connected peer would accept a new connection. A firewall, a DNS record or a certificate can
// break that unnoticed for as long as the old connection lasts.
//
// The probe makes a complete handshake and then closes its connection. The peer never takes it for the member's own
// connection, so peers of earlier releases neither log it nor replace a connection.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "dialer.h"

namespace keyway::transport_tcp {

// It belongs to the I/O thread.
class ConnectionProbe final : public Dialer {
 public:
  ConnectionProbe(Io* io, const std::shared_ptr<Peer>& peer);
  ~ConnectionProbe() override;

  // Starts a probe if one is due. `connection` is the dialer in use, whose pings wake the thread often enough.
  void ProbeIfDue(const Dialer& connection, size_t peer_count, uint64_t now_ns);

 private:
  void OnWelcome(uint64_t acceptor, uint64_t number) override;
  void OnRoundFailed(const std::string& reason) override;
  void ForgetFailures();

  const Logger& log_;
  const uint64_t keepalive_ns_;
  uint64_t idle_since_ns_ = 0;  // It is 0 from the start of a probe until the next call after its end.
  int failure_count_ = 0;
};

}  // namespace keyway::transport_tcp
