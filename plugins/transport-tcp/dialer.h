// SPDX-License-Identifier: Apache-2.0
//
// Dialer: keeps the connection that this member opens to one peer, on which it sends.
//
//   waiting -> resolving -> connecting -> (tunneling ->) (tls -> authenticating ->) greeting -> up -> waiting ...
//
// One round tries every address of every URL in turn. After a round without success the next one waits
// 10 ms, doubling up to 1 s, with jitter. A lost connection is dialed again at once, unless it had
// lasted less than a second; so is a peer that just dialed us.
#pragma once

#include <memory>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "io.h"
#include "loop.h"
#include "stream.h"
#include "transport/dial_errors.h"
#include "transport/http_proxy.h"
#include "transport/name_lookups.h"

namespace keyway::transport_tcp {

class Dialer : public Pollable {  // [io]
 public:
  Dialer(Io* io, std::shared_ptr<Peer> peer);
  ~Dialer() override;

  // Begins, or goes on with other URLs.
  void SetUrls(std::vector<Url> urls);
  // Dials again, since this member has another id now.
  void Restart();
  // Ends the connection without a word.
  void CloseStream();
  void OnEvents(uint32_t events) override;
  void OnTime(uint64_t now_ns);
  // Asks the authenticator again about the acceptor's certificate; the connection ends if it is refused.
  void Reauthenticate();
  // The connection that the peer had opened to us was ended by the peer.
  void OnInboundLost();
  // The peer has just opened a connection to us, so it is there.
  void OnInboundGreeted();
  Peer* peer() const { return peer_.get(); }
  // What the peer calls our connection. 0: it has not said, or there is none.
  uint64_t number() const { return number_; }
  const std::vector<Url>& urls() const { return urls_; }
  const Url& url() const { return attempt_.url; }  // Of the connection, or of the last attempt.
  bool is_up() const { return state_ == State::kUp; }
  bool IsLinkBusy() const;

 protected:
  // The peer has accepted the handshake. `acceptor` is its ID, or 0 if it has none yet.
  virtual void OnWelcome(uint64_t acceptor, uint64_t number);
  // No address of any URL has worked. `reason` is that of the last one.
  virtual void OnRoundFailed(const std::string& reason);
  // Closes the connection, and dials no more until SetUrls() is called. Only these two functions may call it.
  void StopDialing();
  peer_transport::DialErrors& errors() { return errors_; }

 private:
  enum class State { kWaiting, kResolving, kConnecting, kTunneling, kTls, kAuthenticating, kGreeting, kUp };

  // One way to reach a URL.
  struct Attempt {
    Url url;
    // The member at an http:// URL may have a TLS port already, so a member that has one tries TLS there before clear text.
    bool is_upgrade = false;
    std::optional<http_proxy::Proxy> proxy;
  };

  void BeginRound();
  void Advance();
  // Fills `addresses_`, unless the lookup fails. Returns false while the lookup has to be waited for.
  bool Resolve();
  bool StartAddress(const Address& address);
  void OnConnected();
  void ReadTunnelResponse();
  void BeginHandshake();
  void NoteFailure(const std::string& reason);
  void AdvanceTls();
  void SendHello();
  void ReadAnswer();
  void GoUp(uint64_t number);
  void ReadAnswers();
  void HandleAnswers();
  void OnPong(uint64_t sent_ns);
  void SendPing();
  void CheckPulse();
  bool IsUnanswered(uint64_t now_ns);
  // The current address did not work: on to the next.
  void Fail(const std::string& reason);
  // The connection that was up is no more.
  void Lose(const std::string& reason);
  void WaitBeforeRound(bool at_once);
  void ReportState(uint32_t state);
  void SetDeadline(uint64_t delay_ns);
  void LogUnreachable(const std::string& reason);

  Io* const io_;
  const std::shared_ptr<Peer> peer_;
  const std::string id_text_;
  std::vector<Url> urls_;
  State state_ = State::kWaiting;
  uint64_t deadline_ns_ = Loop::kNever;  // Of the state: the next round, a timeout, the next ping.
  uint64_t backoff_ns_ = 0;
  uint64_t response_timeout_ns_;  // For the first response on a new connection. See kFirstResponseTimeoutNs.
  std::minstd_rand random_;

  // Of the current round.
  std::vector<Attempt> attempts_;  // Not yet tried, last first.
  Attempt attempt_;
  std::vector<Address> addresses_;  // Not yet tried, last first.
  peer_transport::NameLookups lookups_;
  peer_transport::DialErrors errors_;

  // Of the current connection.
  std::unique_ptr<Stream> stream_;
  std::string address_text_;
  uint64_t auth_ticket_ = 0;
  uint64_t auth_generation_ = 0;
  tls::Evidence shown_;
  std::string principal_;
  std::string received_;
  uint64_t number_ = 0;
  uint64_t up_since_ns_ = 0;
  int asked_count_ = 0;          // Pings since the last pong,
  uint64_t asked_since_ns_ = 0;  // and when the first of them was sent.
  bool is_reported_up_ = false;
  uint64_t doubted_since_ns_ = 0;  // A pong of a later ping ends the doubt. 0: no doubt.

  uint64_t next_unreachable_log_ns_ = 0;
  std::string logged_failure_;
};

}  // namespace keyway::transport_tcp
