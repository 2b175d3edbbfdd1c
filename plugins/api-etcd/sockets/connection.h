// SPDX-License-Identifier: Apache-2.0
//
// One client connection: the socket, TLS, who is at the other end, and which protocol it speaks. With
// TLS it lives twice: until its handshake and authentication are over on the thread of the handshakes,
// then, as a new object around the same socket and session, on the one that serves it.
#pragma once

#include <openssl/ssl.h>

#include <list>
#include <memory>
#include <string>

#include "calls/account.h"
#include "sockets/buffer.h"
#include "sockets/endpoints.h"
#include "codec/errors.h"
#include "sockets/io_thread.h"
#include "keyway/kernel.h"
#include "calls/token.h"

namespace keyway::api_etcd {

class LocalClient;

// What is spoken on a connection. Never destroys its connection: it answers instead.
class Protocol {
 public:
  virtual ~Protocol() = default;
  // False: nothing more can be read; what is in the output is still sent.
  virtual bool Receive(const uint8_t* bytes, size_t count) = 0;
  // Appends to the connection's output while that is below kOutputBytesSoft.
  virtual void Produce() = 0;
  // No new requests; ends when the running ones are done.
  virtual void Drain() = 0;
  // Nothing left to do once the output is sent.
  virtual bool IsFinished() const = 0;
  // False: what was received so far has to be dealt with first.
  virtual bool WantsInput() const = 0;
  // Of answers, beside the connection's output.
  virtual size_t unsent_bytes() const { return 0; }
  // Counts input that is discarded after the last response. Returns whether the client may still be sending its request.
  virtual bool CountDiscarded(size_t /*bytes*/) { return false; }
  // Since when nothing is asked; 0: something is, or the connection ends by itself.
  virtual uint64_t idle_since_ns() const = 0;
};

// A socket on its way to the thread that goes on with it.
struct Arrival final : Posted {
  ~Arrival();
  static void Run(Posted* posted, IoThread* io);

  Server* server = nullptr;
  int fd = -1;
  bool is_tls = false;
  bool may_be_tls = false;  // The port accepts both plain and TLS connections. The first byte decides.
  PortRole role = PortRole::kAll;
  std::string address;
  ConnectionPlaces::Place place;
  // After a handshake:
  SSL* maybe_ssl = nullptr;
  Principal principal;
  Status identity_status;
  uint64_t generation = 0;  // Of the TLS material that it was authenticated under.
};

// Of one I/O thread.
class Connection final : public Pollable {
 public:
  // Takes what `arrival` holds.
  Connection(IoThread* io, Arrival* arrival);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  bool Start();
  void OnEvents(uint32_t events) override;
  // A handshake has a budget of its own.
  const ClientLoad* load() const override { return is_in_handshake() ? nullptr : &account_->load(); }
  void Flush();
  void Drain();
  // Ends it now; destroyed at the end of the turn.
  void Close();
  // Unfinished, and a newer handshake needs its place.
  void Evict();
  // Asks the authenticator again about the certificate; a refusal closes the connection.
  void Reauthenticate();
  // Goes on with what had no room. False: nothing waits for any more.
  bool Step();

  bool is_in_handshake() const { return phase_ == Phase::kHandshake || phase_ == Phase::kAuthenticate; }
  bool is_closed() const { return is_closed_; }
  uint64_t generation() const { return generation_; }
  bool has_certificate() const { return ssl_ != nullptr && SSL_get0_peer_certificate(ssl_) != nullptr; }
  IoThread* io() { return io_; }
  Buffer& out() { return out_; }
  // The name lives as long as the connection.
  kw_caller caller() const {
    kw_caller caller = {};
    caller.kind = principal_.kind;
    caller.name = Slice(principal_.name);
    return caller;
  }
  const Status& identity_status() const { return identity_status_; }
  const std::string& address() const;
  KnownTokens& known_tokens() { return known_tokens_; }
  Account& account() { return *account_; }
  // For requests that are made of RPCs.
  LocalClient& local_client();
  bool is_tls() const { return is_tls_; }
  PortRole role() const { return role_; }
  int fd() const { return fd_; }
  uint64_t idle_since_ns() const { return protocol_ == nullptr ? 0 : protocol_->idle_since_ns(); }
  // Whether it keeps out another one of its address.
  bool has_last_place() const { return place_.is_last(); }
  // Since when what the client sends is read; now, if it is not.
  uint64_t reading_since_ns() const { return is_paused_ ? io_->now_ns() : reading_since_ns_; }
  // (Re)sets the connection's one deadline; 0: none. After it, the connection is closed once the server is under pressure.
  void SetDeadline(uint64_t at_ns);

  // Of the loop.
  bool is_dirty = false;
  bool is_to_reauthenticate = false;
  bool is_to_step = false;
  std::list<Connection*>::iterator handshake_slot;
  bool has_handshake_slot = false;

 private:
  enum class Phase { kDetectTls, kHandshake, kAuthenticate, kPreface, kServing, kDiscarding };
  struct Identification;

  void OnReadable();
  void DetectTls();
  void Handshake();
  void OnDeadline();
  bool AskAuthenticator();
  void HandOver();
  void OnIdentified(int32_t code, const kw_client& client, std::string_view text);
  void Consume(const uint8_t* bytes, size_t count);
  void EndReading();
  bool MustPause() const;
  void EndFlush();
  // Ends the connection after its last output. Closing a socket with unread input sends a reset, which destroys the response
  // that the client has not read yet. Such input is therefore discarded first: RFC 9112, section 9.6.
  void CloseAfterOutput();
  void DiscardInput();
  // Bytes read; 0: would block; -1: over.
  ssize_t Read(uint8_t* bytes, size_t count);
  // Writes as much output as the socket accepts. Returns false if the connection has failed.
  bool WriteOutput();
  // Includes the TLS records that wait for the socket.
  size_t output_bytes() const;
  ssize_t TlsResult(int result);
  void UpdateInterest();

  IoThread* const io_;
  int fd_;
  const bool is_tls_;
  const PortRole role_;
  ConnectionPlaces::Place place_;
  SSL* ssl_ = nullptr;
  Phase phase_;
  Account* const account_;
  std::unique_ptr<LocalClient> maybe_local_client_;
  std::unique_ptr<Protocol> protocol_;
  Buffer preface_;
  Buffer out_;
  Account::Unread counted_out_;  // Of it, as the account knows it.
  Principal principal_;
  Status identity_status_;
  KnownTokens known_tokens_;
  Identification* maybe_identification_ = nullptr;
  uint64_t generation_ = 0;
  uint32_t interest_ = 0;
  bool is_closed_ = false;
  bool is_draining_ = false;
  bool is_read_over_ = false;
  bool is_write_blocked_ = false;
  bool is_output_full_ = false;  // The protocol filled out_, which is not refilled until it is empty.
  bool has_more_to_read_ = false;
  bool is_paused_ = false;  // Nothing is read.
  uint64_t reading_since_ns_ = 0;
  bool has_unread_deadline_ = false;  // The one that is set is for an output of which nothing is taken.
  bool wants_write_for_tls_ = false;
  struct DeadlineTimer : TimerWheel::Timer {
    Connection* connection = nullptr;
  } deadline_;
};

}  // namespace keyway::api_etcd
