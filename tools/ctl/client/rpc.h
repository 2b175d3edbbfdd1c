// SPDX-License-Identifier: Apache-2.0
//
// gRPC over one HTTP/2 connection, for one thread that waits. A call moves all of the connection's bytes while it
// waits for its own message, so several calls can be open at once.
#pragma once

#include <google/protobuf/message_lite.h>
#include <nghttp2/nghttp2.h>

#include <map>
#include <memory>
#include <string>

#include "keyway/detail.h"
#include "client/socket.h"

namespace keyway::ctl {

// How a call ended; `code` is gRPC's. `text` is the server's; kDeadlineExceeded without text: it said nothing.
struct RpcStatus {
  static constexpr int kCanceled = 1, kInvalidArgument = 3, kDeadlineExceeded = 4, kNotFound = 5,
                       kPermissionDenied = 7, kFailedPrecondition = 9, kAborted = 10, kInternal = 13,
                       kUnavailable = 14, kUnauthenticated = 16;
  enum class Origin {
    kResponse,       // The server may have received the request.
    kRefusedStream,  // The server did not accept the request: REFUSED_STREAM, GOAWAY, or a node that is not ready.
    kNoEndpoint,  // No endpoint accepted a connection and a login.
  };
  int code = 0;
  std::string text;
  Origin origin = Origin::kResponse;

  bool ok() const { return code == 0; }
  // Returns which of etcd's errors this is, or KW_DETAIL_NONE. etcd's protocol identifies them by their fixed texts.
  uint32_t detail() const;
};

class Connection {
 public:
  // Connects and hears the server's greeting. NULL: `*why` says why not, and `*is_tls_failure` whether a server
  // listens there but the TLS settings or certificates of the two sides do not match.
  static std::unique_ptr<Connection> Open(const std::string& endpoint, const Context& context,
                                          std::string* why, bool* is_tls_failure);
  ~Connection() { nghttp2_session_del(session_); }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  bool is_usable() const { return why_.empty() && !is_going_away_; }
  void WakeAt(int descriptor) { socket_->WakeAt(descriptor); }

 private:
  friend class Rpc;
  enum class Stepped { kMoved, kTimedOut, kWoken, kBroken };

  Connection(std::unique_ptr<Socket> socket, const Context& context);
  void OnFrame(const nghttp2_frame& frame);
  void OnHeader(int32_t stream, std::string_view name, std::string_view value);
  // Sends and receives something. kBroken: why_ says why nothing works any more.
  Stepped Step(Deadline deadline);
  Stepped StepOnce(Deadline deadline);
  Stepped Break(std::string why);

  std::unique_ptr<Socket> socket_;
  const std::chrono::nanoseconds keepalive_time_, keepalive_timeout_;
  const bool is_migration_, is_restore_;
  const bool accepts_closed_prefixes_;
  nghttp2_session* session_ = nullptr;
  std::string out_, in_, why_;
  bool has_greeted_ = false, is_going_away_ = false;
  bool has_heard_ = false;  // Anything since the last ping.
  std::map<int32_t, class Rpc*> calls_;
};

class Rpc {
 public:
  // `path` as in "/etcdserverpb.KV/Range". With `has_alternative`, an impaired member refuses the call
  // instead of delaying it.
  Rpc(std::shared_ptr<Connection> connection, const char* path, const std::string& token, Deadline deadline,
      bool has_alternative = false);
  // Cancels the call if it goes on.
  ~Rpc();
  Rpc(const Rpc&) = delete;
  Rpc& operator=(const Rpc&) = delete;

  void Send(const google::protobuf::MessageLite& message, bool is_last);
  // Until what was sent is on its way: what another call of this connection sends afterwards comes after it.
  void Flush();
  // The next message. False: there is none until `deadline`, or something else has woken it (Client::WakeAt), or the
  // call has ended; then status() says how.
  bool Receive(google::protobuf::MessageLite* out, Deadline deadline);
  bool Receive(google::protobuf::MessageLite* out) { return Receive(out, deadline_); }

  bool has_ended() const { return has_ended_; }
  const RpcStatus& status() const { return status_; }

 private:
  friend class Connection;
  static ssize_t ReadOutbox(nghttp2_session* session, int32_t id, uint8_t* to, size_t size, uint32_t* flags,
                            nghttp2_data_source* source, void* connection);
  bool TakeMessage(google::protobuf::MessageLite* out);
  void End(int code, const std::string& text);
  void OnClose(uint32_t error_code);

  const std::shared_ptr<Connection> connection_;
  const Deadline deadline_;
  int32_t id_ = -1;
  std::string outbox_, inbox_;
  size_t inbox_at_ = 0;
  bool is_open_ = false;  // For the server; a call that has ended may have to be cancelled yet.
  bool has_sent_last_ = false, has_ended_ = false, has_grpc_status_ = false;
  std::string http_status_;
  RpcStatus status_;
};

}  // namespace keyway::ctl
