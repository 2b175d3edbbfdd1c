// SPDX-License-Identifier: Apache-2.0
//
// Dialer: keeps the connection that this member opens to one peer, on which it sends.
//
//   waiting -> resolving -> opening (control stream) -> authenticating -> opening bulk -> up -> waiting ...
//
// With TLS, a first handshake only fetches the peer's certificate for the authenticator. See CertificatePin.
//
// One round tries every address of every URL in turn, each on a gRPC channel of its own.
// After a round without success the next one waits 50 ms, doubling up to 1 s, with
// jitter. A lost connection is dialed again after 30 ms, if it had lasted a second; a peer that just
// dialed us is dialed at once.
#pragma once

#include <array>
#include <memory>
#include <random>
#include <string>
#include <vector>

#include "io.h"
#include "stream.h"
#include "transport/dial_errors.h"
#include "transport/name_lookups.h"

namespace keyway::transport_grpc {

class Dialer : public Stream::Owner {  // [io]
 public:
  Dialer(Io* io, std::shared_ptr<Peer> peer);
  ~Dialer() override;

  // Begins, or goes on with other URLs.
  void SetUrls(std::vector<Url> urls);
  const std::vector<Url>& urls() const { return urls_; }
  const Url& url() const { return url_; }  // Of the connection, or of the last attempt.
  bool is_up() const { return state_ == State::kUp; }
  // Dials again, since this member has another id now.
  void Restart();
  // Ends the connection without a word.
  void CloseChannel();
  // Sends what waits in the outbox.
  void Pump();
  void OnTime(uint64_t now_ns);
  // The TLS material has changed: is the certificate still good?
  void CheckAgain();
  // The session that the peer had opened to us was ended by the peer.
  void OnInboundLost();
  // The peer has just opened a session to us, so it is there.
  void OnInboundGreeted();
  Peer* peer() const { return peer_.get(); }
  // What the peer calls our session. 0: it has not said, or there is none.
  uint64_t number() const { return number_; }

  void OnOpened(Stream* stream) override;
  void OnMessage(Stream* stream, std::string_view bytes) override;
  void OnSent(Stream* stream) override;
  void OnClosed(Stream* stream, grpc_status_code code, const std::string& text) override;

 private:
  enum class State { kWaiting, kResolving, kOpening, kAuthenticating, kOpeningBulk, kUp };

  void Advance();
  // Fills the round's addresses, unless the lookup fails. Returns false while the lookup has to be waited for.
  bool Resolve();
  bool OpenControl();  // False: see errors_.
  void ApproveCertificate(PeerChain candidate);
  bool OpenChannel(uint32_t lane);  // False: see errors_.
  void StartStream(uint32_t lane);
  void Authenticate();
  void GoUp();
  void SendPing();
  void OnPong(uint64_t sent_ns);
  void CheckPulse();
  // The current address did not work: on to the next.
  void Fail(const std::string& reason);
  void TryNextAddress();
  // The connection that was up is no more.
  void Lose(const std::string& reason);
  void WaitBeforeRound(bool at_once);
  void ReportState(uint32_t state);
  void SetDeadline(uint64_t delay_ns);
  void LogUnreachable();

  Io* const io_;
  const std::shared_ptr<Peer> peer_;
  const std::string id_text_;
  std::vector<Url> urls_;
  State state_ = State::kWaiting;
  uint64_t deadline_ns_ = kNever;  // Of the state: the next round, a timeout, the next ping.
  uint64_t backoff_ns_ = 0;
  std::mt19937_64 random_;

  struct Round {
    size_t url_index = 0;            // The next one.
    std::vector<Address> addresses;  // Not yet tried, last first.
    std::string target;              // The current address.
    peer_transport::NameLookups lookups;
    uint64_t connect_timeout_ns = 0;  // It grows after slow failures, until a connection is up.
    uint64_t opened_ns = 0;           // When the last channel was opened.
  };
  Round round_;
  Url url_;
  peer_transport::DialErrors errors_;

  // Of the current session, by lane. NULL: not there.
  std::array<grpc_channel*, Outbox::kLaneCount> channels_ = {};
  std::array<Stream*, Outbox::kLaneCount> streams_ = {};
  uint64_t session_ = 0;
  uint64_t number_ = 0;
  std::string address_;
  std::shared_ptr<CertificatePin> pin_;
  PeerChain chain_;
  uint64_t auth_ticket_ = 0;
  std::string principal_;
  uint64_t up_since_ns_ = 0;
  bool is_reported_up_ = false;
  uint64_t doubted_since_ns_ = 0;  // A pong of a later ping ends the doubt. 0: no doubt.

  uint64_t next_unreachable_log_ns_ = 0;
  std::string logged_failure_;
};

}  // namespace keyway::transport_grpc
