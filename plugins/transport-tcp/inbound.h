// SPDX-License-Identifier: Apache-2.0
//
// Listener and Inbound: the connections that other members open, on which their frames arrive.
#pragma once

#include <array>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "compression.h"
#include "io.h"
#include "loop.h"
#include "receive_buffer.h"
#include "stream.h"

namespace keyway::transport_tcp {

// [io], but for the constructor.
class Listener : public Pollable {
 public:
  Listener(Io* io, int fd, bool is_tls, std::string unix_path);
  ~Listener() override;

  bool is_tls() const { return is_tls_; }
  void Start();
  void OnEvents(uint32_t events) override;
  // Accepts again after it had run out of descriptors.
  void OnTime(uint64_t now_ns);

 private:
  Io* const io_;
  const int fd_;
  const bool is_tls_;
  const std::string unix_path_;
  uint64_t paused_until_ns_ = 0;
};

// [io] From accept() to the end of the connection.
class Inbound : public Pollable {
 public:
  // `arrival`: a later connection has a higher number, and each has one of its own.
  Inbound(Io* io, std::unique_ptr<Stream> stream, std::string address, uint64_t arrival);

  void OnEvents(uint32_t events) override;
  void OnTime(uint64_t now_ns);

  // Ends it in favour of a newer connection.
  void Evict() { End(false, ""); }
  // Asks the authenticator again about the certificate; ends the connection if it is refused now.
  void Reauthenticate();
  // Ends the connection if the certificate is not one of the member that it claims to be, or if that member needs one now.
  void CheckName();
  // The peer that the sender names has said that this connection is its own.
  void Believe();
  // Tells the sender what it calls our connection to the peer that it says it is.
  void TellMine(uint64_t number);

  uint64_t arrival() const { return arrival_; }
  bool is_greeted() const { return state_ == State::kGreeted; }
  // Who the sender says it is; 0 if it does not know, or has not greeted.
  uint64_t peer() const { return peer_; }
  // Whether it is known to be so, and one of the peers that set_peers() has named.
  bool is_of_peer() const { return is_believed_; }
  const std::string& address() const { return address_; }
  int fd() const { return stream_->fd(); }

 private:
  enum class State { kAccepted, kTls, kAuthenticating, kGreeting, kGreeted, kEnded };

  void DetectProtocol();
  void AdvanceTls();
  bool IsClearTextOnTlsPort() const { return is_tls_port_ && !stream_->is_tls(); }
  // Such a sender has no certificate, so nothing of it is read until the member at its listed URL has vouched for it.
  bool AwaitsBelief() const { return IsClearTextOnTlsPort() && is_greeted() && !is_believed_ && io_->self_id() != 0; }
  bool HasName(uint64_t id, std::string* why) const;
  void ReadAll();
  void ReadStranger();
  void Rest(uint64_t duration_ns);
  bool HandleMessages();
  bool HasPart() const;  // Of a message whose rest is to come.
  // What is wrong with it, or null.
  const char* HandleMessage(const Message& message);
  const char* HandleFrame(const Message& message);
  const char* HandleCompressed(const Message& message, size_t* expanded_bytes);
  bool HandleHello(const Header& header, std::string_view payload);
  void Deliver();
  bool Send(const std::string& message);
  void Refuse(const std::string& reason);
  // Ends the connection, which frees this object after the current events.
  void End(bool by_peer, const std::string& why_rejected);

  Io* const io_;
  const std::unique_ptr<Stream> stream_;
  const std::string address_;
  const uint64_t arrival_;
  const bool is_tls_port_;
  State state_;
  uint64_t deadline_ns_;
  // Of a sender that is no peer: when it is read again (0: when something comes), and until when a frame that
  // is too large for it waits. A peer rests too, for one turn, once its compressed messages have expanded to much.
  uint64_t rest_until_ns_ = 0;
  uint64_t large_until_ns_ = 0;
  uint64_t auth_ticket_ = 0;
  uint64_t auth_generation_ = 0;
  tls::Evidence shown_;
  std::string principal_;
  uint64_t peer_ = 0;
  bool is_believed_ = false;
  bool has_zstd_ = false;  // The sender has announced kFeatureZstd.
  Decompressor decompressor_;
  ReceiveBuffer buffer_;
  std::array<std::string, KW_LANE_BULK + 1> parts_;  // Of each lane's frame that has come in part.
  std::deque<std::string> joined_;                   // Those that frames_ points to.
  // An empty buffer for the next frame that arrives in parts. A new one would be copied each time it grows.
  std::string spare_;
  std::vector<kw_frame> frames_;
  size_t frame_bytes_ = 0;
};

}  // namespace keyway::transport_tcp
