// SPDX-License-Identifier: Apache-2.0
//
// Io: the I/O thread's half of an instance. It owns every socket and all that is known about them.
#pragma once

#include <array>
#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "cluster_token.h"
#include "keyway/handover.hpp"
#include "keyway/host.h"
#include "keyway/listen_plan.hpp"
#include "keyway/pulse.hpp"
#include "keyway/transport.h"
#include "keyway/url.hpp"
#include "loop.h"
#include "outbox.h"
#include "tls.h"
#include "transport/certificate_checks.h"
#include "transport/peer_table.h"

namespace keyway::transport_tcp {

using peer_transport::Hex;
using peer_transport::Muffler;

struct Options {
  uint64_t connect_timeout_ns = 1'000'000'000;
  uint64_t keepalive_interval_ns = 1'000'000'000;
  size_t send_buffer_bytes = 32u << 20;
  tls::PeerNameCheck peer_name_check = tls::PeerNameCheck::kMember;
  bool uses_proxy = false;
  std::string token_file;    // See cluster_token.h.
  std::string name_servers;  // For tests; empty: those of the system.
};

inline constexpr uint64_t kGreetingTimeoutNs = 5'000'000'000;
inline constexpr size_t kControlLaneBytes = 4u << 20;
inline constexpr size_t kHalfOpenMax = 64;
// A handshake costs as much as a thousand frames: frames wait for few of them.
inline constexpr int kHandshakeStepsPerTurn = 4;
inline constexpr uint64_t kTlsRefreshNs = 1'000'000'000;
// Connections whose sender is not known to be a peer, beside one for each peer. Whoever knows the token can
// open them, so all of them together must cost little: what one of them may send, and what it may leave
// unfinished, is bounded.
inline constexpr size_t kStrangersMax = 128;
inline constexpr uint32_t kStrangerFrameBytesMax = 128u << 10;

// What the core and the I/O thread both hold of one peer.
struct Peer {
  Peer(uint64_t peer_id, size_t bulk_bytes, const std::atomic<bool>* is_zstd_enabled)
      : id(peer_id), outbox(kControlLaneBytes, bulk_bytes, &sent_bytes, &uncompressed_bytes, is_zstd_enabled) {}
  const uint64_t id;
  Tally sent_bytes, uncompressed_bytes, received_bytes, send_failures;
  std::atomic<uint64_t> round_trip_ns{0};
  Gauge is_probe_failing;
  Pulse pulse;                   // [io]
  bool is_sending_part = false;  // [io] The rest of a message is on its way from there.
  Outbox outbox;                 // Last: it uses a counter.
};

class ConnectionProbe;
class Dialer;
class Inbound;
class Listener;

class Io {
 public:
  using Plan = peer_transport::PeerTable<Peer, Url>::Plan;

  Io(const kw_host* host, const kw_clock* clock, const Options& options);
  ~Io();

  // [control] In this order; Stop() undoes all.
  bool Open(std::string* error);
  bool Listen(const std::vector<Url>& urls, std::string* error);
  void Run(uint64_t self_id, ClusterToken token, const kw_transport_sink* sink);
  void Stop();
  // [core] The newest post counts.
  void PostPeers(Plan plan);

  // All below is [io].
  Loop& loop() { return loop_; }
  const kw_host* host() const { return host_; }
  const Logger& log() const { return log_; }
  const Options& options() const { return options_; }
  const kw_transport_sink& sink() const { return *sink_; }
  uint64_t self_id() const { return self_id_; }
  ClusterToken& token() { return token_; }
  // Whether an inbound connection with this cluster token is accepted.
  bool AdmitToken(std::string_view token);
  // `peer` has accepted the handshake of an outbound connection.
  void OnTokenAccepted(uint64_t peer);
  tls::Role& tls_client() { return tls_client_; }
  tls::Role& tls_server() { return tls_server_; }
  int dead_after_ms() const;

  // Members move to or from TLS one at a time. A member without certificates dials every URL in clear text, and a TLS port
  // accepts that from a member that is listed with an http:// URL, to which it sends all data in clear text anyway.
  bool MayUseClearText(uint64_t sender) const;
  bool HasClearTextPeers() const;
  bool HasOnlyTlsPorts() const;
  void NoteClearText(uint64_t peer) const;

  void OnAccepted(int fd, bool is_tls);
  // Whether `dialer` tries new URLs of a peer while the connection to an old one works.
  bool IsReachedElsewhere(const Dialer* dialer) const;
  // Ends that connection: the peer has greeted `dialer`.
  void TakeOver(const Dialer* dialer);
  // The hello of `inbound` was right. Whose it is remains to be seen.
  void OnGreeted(Inbound* inbound);
  // `peer` calls the connection that we have opened to it `number`: whoever says that it is the peer is told.
  void TellMine(uint64_t peer, uint64_t number);
  // `peer` says, on the connection that we have opened to it, that the inbound one with this number is its
  // own. An older one ends.
  void OnMine(uint64_t peer, uint64_t number);
  // `by_peer`: the other side ended it.
  void OnInboundEnded(Inbound* inbound, bool by_peer);
  Peer* FindPeer(uint64_t id) const;
  // Counts and, now and then, logs a connection that this side rejects.
  void NoteRejected(const std::string& address, const std::string& reason);
  // The same for a certificate, with a count and a line for each kind of refusal.
  void NoteRefused(const std::string& address, tls::Refusal refusal, const std::string& text);
  // False: enough handshakes for this turn; epoll tells of the connection again.
  bool TakeHandshakeStep() { return handshake_steps_left_-- > 0; }
  // Empty, or why the certificate is not one of the member `id`: it is for the host of none of its URLs.
  std::string NameMismatch(uint64_t id, const tls::Evidence& shown, const std::string& address) const;

  // Asks the authenticator about the certificate of a TLS connection. `done` is called once, unless
  // Forget(ticket) comes first; if that was before the return, the ticket is 0. An error text means:
  // reject; it has been counted and logged then.
  using Authenticated = peer_transport::CertificateChecks::Done;
  uint64_t Authenticate(const tls::Evidence& shown, const std::string& address, Authenticated done);
  void ForgetAuthentication(uint64_t ticket) { certificate_checks_.Forget(ticket); }

 private:
  bool OpenListeners(const ListenAddress& planned, std::string* error);
  void ThreadMain();
  void TakePosts();
  void ApplyPeers(Plan plan);
  bool LacksCertificates() const;
  void OnTime();
  void MakeMetrics();
  void RefreshTls(uint64_t now_ns);
  void EvictHalfOpen();
  void EvictStranger();
  void EvictGreeted();
  Inbound* FindInbound(uint64_t peer) const;
  // Those that are the peer's, and those that nobody has called its own yet.
  void EndInbounds(uint64_t peer);

  const kw_host* const host_;
  const Options options_;
  const kw_identity* const maybe_identity_;
  const Logger log_;
  Loop loop_;
  tls::Role tls_client_, tls_server_;
  std::thread thread_;
  const kw_transport_sink* sink_ = nullptr;  // Constant once the thread runs.
  ClusterToken token_;
  std::vector<std::unique_ptr<Listener>> listeners_;

  // [io]
  uint64_t self_id_ = 0;
  std::map<uint64_t, Handover<Dialer, Url>> dialers_;  // By peer.
  std::map<uint64_t, std::unique_ptr<ConnectionProbe>> probes_;  // By member.
  std::optional<std::vector<Url>> expected_;  // Empty until the first plan is applied.
  std::map<Inbound*, std::unique_ptr<Inbound>> inbounds_;
  size_t half_open_ = 0;
  int handshake_steps_left_ = kHandshakeStepsPerTurn;
  bool uses_tls_ = false;
  uint64_t next_refresh_ns_ = 0;
  uint64_t last_arrival_ = 0;
  uint64_t rejected_ = 0;
  std::array<Counter, tls::kRefusalCount> refusals_;
  std::array<Muffler, tls::kRefusalCount> refusal_mufflers_;
  Counter evictions_;
  Gauge clear_text_peers_;
  Muffler rejected_muffler_, refresh_muffler_;
  peer_transport::CertificateChecks certificate_checks_{host_, maybe_identity_, [this] { loop_.Wake(); }};

  std::mutex mutex_;
  // Guarded by mutex_.
  bool stopping_ = false;
  std::optional<Plan> posted_;
};

}  // namespace keyway::transport_tcp
