// SPDX-License-Identifier: Apache-2.0
//
// Io: the I/O thread's half of an instance. The one thread drives one completion queue, and with it all
// of gRPC's sockets; it owns every stream and all that is known about connections.
#pragma once

#include <grpc/grpc.h>
#include <grpcpp/alarm.h>
#include <grpcpp/completion_queue.h>

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "keyway/handover.hpp"
#include "keyway/host.h"
#include "keyway/plugin.hpp"
#include "keyway/pulse.hpp"
#include "keyway/transport.h"
#include "outbox.h"
#include "server.h"
#include "stream.h"
#include "tls.h"
#include "transport/certificate_checks.h"
#include "transport/peer_table.h"
#include "url.h"

namespace keyway::transport_grpc {

using peer_transport::kPeersMax;
using peer_transport::Muffler;
using peer_transport::Tally;

struct Options {
  uint64_t connect_timeout_ns = 1'000'000'000;
  uint64_t keepalive_interval_ns = 1'000'000'000;
  size_t send_buffer_bytes = 32u << 20;
  tls::PeerNameCheck peer_name_check = tls::PeerNameCheck::kMember;
};

inline constexpr uint64_t kNever = UINT64_MAX;
inline constexpr uint64_t kGreetingTimeoutNs = 5'000'000'000;
inline constexpr size_t kControlLaneBytes = 4u << 20;
inline constexpr size_t kStreamsMax = 4 * kPeersMax + 64;
// Sessions whose sender is not known to be a peer, beside one for each peer. Whoever knows the token can open
// them, and each may leave a message of the largest size unfinished: gRPC has no smaller limit for some.
inline constexpr size_t kStrangersMax = 8;

// What the core and the I/O thread both hold of one peer.
struct Peer {
  Peer(uint64_t peer_id, size_t bulk_bytes) : id(peer_id), outbox(kControlLaneBytes, bulk_bytes) {}
  const uint64_t id;
  Tally sent_bytes, received_bytes, send_failures;
  std::atomic<uint64_t> round_trip_ns{0};
  Pulse pulse;  // [io]
  Outbox outbox;
};

class Dialer;
class Inbound;

class Io {
 public:
  using Plan = peer_transport::PeerTable<Peer, Url>::Plan;

  Io(const kw_host* host, const Options& options);
  ~Io();

  // [control] In this order; Stop() undoes all.
  bool Listen(const std::vector<keyway::Url>& urls, std::string* error);
  void Run(uint64_t self_id, std::string token, const kw_transport_sink* sink);
  void Stop();
  // [core] The newest post counts.
  void PostPeers(Plan plan);
  // Any thread. Whether this side has certificates for https://.
  bool HasTls(std::string* error) { return tls_client_.Refresh(error) != nullptr; }
  // Any thread. The I/O thread looks at posts and outboxes soon.
  void Wake();

  // All below is [io].
  grpc_completion_queue* queue() { return queue_->cq(); }
  uint64_t now_ns() const { return clock_.MonoNs(); }
  const kw_host* host() const { return host_; }
  const Logger& log() const { return log_; }
  const Options& options() const { return options_; }
  const kw_transport_sink& sink() const { return *sink_; }
  uint64_t self_id() const { return self_id_; }
  const std::string& token() const { return token_; }
  TlsRole& tls_client() { return tls_client_; }
  TlsRole& tls_server() { return tls_server_; }
  size_t* stream_count() { return &stream_count_; }
  // Channel arguments of both sides. The pointers are good while this object lives.
  std::vector<grpc_arg> CommonArguments() const;

  // OnTime() of the owners is called by then.
  void NoteDeadline(uint64_t at_ns) {
    if (at_ns < due_ns_) due_ns_ = at_ns;
  }
  // Frees the object after the current event.
  void Retire(std::unique_ptr<Stream::Owner> object) { retired_.push_back(std::move(object)); }

  // A call of another member, to be answered, refused or let go. `stream` has no owner yet.
  void OnCall(Stream* stream, const Hello& hello);
  // Whether `dialer` tries new URLs of a peer while the connection to an old one works.
  bool IsReachedElsewhere(const Dialer* dialer) const;
  // Ends that connection: the peer has greeted `dialer`.
  void TakeOver(const Dialer* dialer);
  // The hello of `inbound` was right. Whose it is remains to be seen.
  void OnGreeted(Inbound* inbound);
  // `peer` calls the session that we have opened to it `number`: whoever says that it is the peer is told.
  void TellMine(uint64_t peer, uint64_t number);
  // `peer` says, in the session that we have opened to it, that the inbound one with this number is its own.
  // An older one ends.
  void OnMine(uint64_t peer, uint64_t number);
  // `by_peer`: the other side ended it.
  void OnInboundEnded(Inbound* inbound, bool by_peer);
  Peer* FindPeer(uint64_t id) const;
  bool knows_peers() const { return expected_.has_value(); }
  // Empty, or why the certificate is not one of the member `id`: it is for the host of none of its URLs.
  std::string NameMismatch(uint64_t id, const PeerChain& shown, const std::string& address) const;
  // Counts and, now and then, logs a connection that this side rejects.
  void NoteRejected(const std::string& address, const std::string& reason);
  // Asks for TLS material again from time to time, from now on.
  void WatchTls();

  // Asks the authenticator about a certificate that was found good. `done` is called once, maybe before
  // the return, unless ForgetAuthentication(ticket) comes first. An error text means: reject.
  using Authenticated = peer_transport::CertificateChecks::Done;
  uint64_t Authenticate(const PeerChain& peer, const std::string& address, Authenticated done);
  void ForgetAuthentication(uint64_t ticket) { certificate_checks_.Forget(ticket); }

 private:
  class WakeTag : public Tag {
   public:
    explicit WakeTag(Io* io) : io_(io) {}
    void Complete(bool) override { io_->OnWake(); }

   private:
    Io* const io_;
  };
  void ThreadMain();
  bool Next(uint64_t until_ns);
  void Drain();
  void OnWake();
  void ApplyPeers(Plan plan);
  void EvictStranger();
  Inbound* FindInbound(uint64_t peer) const;
  // Those that are the peer's, and those that nobody has called its own yet.
  void EndInbounds(uint64_t peer);
  void OnTime(uint64_t now_ns);
  void CheckMaterial();

  const kw_host* const host_;
  const Options options_;
  const kw_identity* const maybe_identity_;
  const Logger log_;
  const Clock clock_;
  TlsRole tls_client_, tls_server_;
  grpc_resource_quota* const quota_;
  std::unique_ptr<grpc::CompletionQueue> queue_;
  std::unique_ptr<grpc::Alarm> alarm_;
  WakeTag wake_tag_{this};
  std::atomic<bool> is_waking_{false};
  std::unique_ptr<Server> server_;
  std::thread thread_;
  const kw_transport_sink* sink_ = nullptr;  // Constant once the thread runs; so is the token.
  std::string token_;

  // [io]
  bool is_stopping_ = false;
  uint64_t self_id_ = 0;
  uint64_t due_ns_ = kNever;
  size_t stream_count_ = 0;
  std::vector<std::unique_ptr<Stream::Owner>> retired_;
  std::map<uint64_t, Handover<Dialer, Url>> dialers_;  // By peer.
  std::optional<std::vector<Url>> expected_;  // Empty until the first plan is applied.
  std::map<Inbound*, std::unique_ptr<Inbound>> inbounds_;
  uint64_t last_arrival_ = 0;
  uint64_t rejected_ = 0;
  Muffler rejected_muffler_;
  uint64_t tls_check_ns_ = kNever;
  uint64_t tls_generations_[2] = {0, 0};
  std::string tls_error_;
  peer_transport::CertificateChecks certificate_checks_{host_, maybe_identity_, [this] { Wake(); }};

  std::mutex mutex_;
  // Guarded by mutex_.
  bool must_stop_ = false;
  std::optional<Plan> posted_;
};

}  // namespace keyway::transport_grpc
