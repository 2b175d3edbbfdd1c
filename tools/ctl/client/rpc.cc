// SPDX-License-Identifier: Apache-2.0
#include "client/rpc.h"

#include <arpa/inet.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>

#include "keyway/etcd_error.h"
#include "keyway/http/url.hpp"
#include "keyway/closed_prefix.h"
#include "keyway/migration.h"
#include "keyway/restore.h"

namespace keyway::ctl {
namespace {

constexpr int32_t kWindowBytes = 16 << 20;
constexpr size_t kFrameHeadBytes = 5;  // Whether it is compressed, and its size in 4 bytes.
// Servers of etcd take pings of idle connections for an attack if they come more often.
constexpr std::chrono::seconds kPingPauseMin{10};
// etcd's clients repeat any request after this text, so a Keyway node sends it until it is ready.
constexpr std::string_view kTryAnotherEndpoint = "there is no connection available";
constexpr uint32_t kDetailsMax = 256;

nghttp2_nv HeaderOf(std::string_view name, std::string_view value) {
  const auto bytes = [](std::string_view text) {
    return const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(text.data()));
  };
  return {bytes(name), bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE};
}

// A server of TLS answers a plain greeting with an alert, with a page of HTTP/1, or not at all.
bool SpeaksTls(const std::string& endpoint, std::string_view answer, const Context& context) {
  if (answer.substr(0, 2) == "\x15\x03" || answer.substr(0, 5) == "HTTP/") return true;
  if (!answer.empty() || endpoint.rfind("unix:", 0) == 0) return false;
  Flags flags;
  flags.skips_tls_verify = true;
  const size_t scheme = endpoint.find("://");
  const std::string address = scheme == std::string::npos ? endpoint : endpoint.substr(scheme + 3);
  std::string why;
  tls::Refusal refusal = tls::Refusal::kOther;
  return Socket::Open("https://" + address, flags, "h2",
                      std::chrono::steady_clock::now() + context.dial_timeout, &why, &refusal) != nullptr ||
         refusal == tls::Refusal::kRefusedRemotely;
}

// With TLS 1.3 the server judges the client's certificate when the client is done, and may already write. Then its
// verdict is lost with the connection: once more, and only listen. Returns the verdict.
std::string HearVerdict(const std::string& endpoint, const Context& context, tls::Refusal* refusal) {
  const Deadline deadline = std::chrono::steady_clock::now() + context.dial_timeout;
  std::string why, nothing, heard;
  const std::unique_ptr<Socket> socket = Socket::Open(endpoint, context.flags, "h2", deadline, &why, refusal);
  if (socket == nullptr) return why;
  if (socket->Move(&nothing, &heard, deadline + socket->lookup_time()) != Socket::Moved::kEnded) return "";
  *refusal = socket->refusal();
  return socket->why();
}

}  // namespace

uint32_t RpcStatus::detail() const {
  for (uint32_t detail = 0; !ok() && detail < kDetailsMax; ++detail) {
    const kw_etcd_error* const known = kw_find_etcd_error(detail);
    if (known == nullptr || !text.starts_with(known->text)) continue;
    const size_t end = std::strlen(known->text);
    if (end == text.size() || text[end] == ':') return detail;  // Keyway may append the cause.
  }
  return KW_DETAIL_NONE;
}

std::unique_ptr<Connection> Connection::Open(const std::string& endpoint, const Context& context,
                                             std::string* why, bool* is_tls_failure) {
  const Deadline deadline = std::chrono::steady_clock::now() + context.dial_timeout;
  tls::Refusal refusal = tls::Refusal::kOther;
  std::unique_ptr<Socket> socket = Socket::Open(endpoint, context.flags, "h2", deadline, why, &refusal);
  *is_tls_failure = refusal != tls::Refusal::kOther;
  if (socket == nullptr) return nullptr;
  const bool is_tls = socket->is_tls();
  const Deadline greeting_deadline = deadline + socket->lookup_time();
  std::unique_ptr<Connection> connection(new Connection(std::move(socket), context));
  while (!connection->has_greeted_) {
    const Stepped stepped = connection->StepOnce(greeting_deadline);
    if (stepped == Stepped::kMoved) continue;
    *why = stepped == Stepped::kTimedOut ? "no answer in time" : connection->why_;
    if (!is_tls && SpeaksTls(endpoint, connection->in_, context)) {
      *why = "the server requires TLS: use an https:// endpoint or --cacert";
      *is_tls_failure = true;
    } else if (!is_tls && stepped == Stepped::kBroken) {
      *why += ". Check that this is a client port, not a peer port";
    }
    if (is_tls && stepped == Stepped::kBroken) {
      const std::string verdict = HearVerdict(endpoint, context, &refusal);
      if (!verdict.empty()) *why = verdict;
      *is_tls_failure = refusal != tls::Refusal::kOther;
    }
    return nullptr;
  }
  return connection;
}

Connection::Connection(std::unique_ptr<Socket> socket, const Context& context)
    : socket_(std::move(socket)),
      keepalive_time_(std::max<std::chrono::nanoseconds>(context.keepalive_time, kPingPauseMin)),
      keepalive_timeout_(context.keepalive_timeout),
      is_migration_(context.is_migration),
      is_restore_(context.is_restore),
      accepts_closed_prefixes_(context.accepts_closed_prefixes) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_session_callbacks_new(&callbacks);
  nghttp2_session_callbacks_set_on_frame_recv_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* user) {
        static_cast<Connection*>(user)->OnFrame(*frame);
        return 0;
      });
  nghttp2_session_callbacks_set_on_header_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
                    const uint8_t* value, size_t value_size, uint8_t, void* user) {
        static_cast<Connection*>(user)->OnHeader(frame->hd.stream_id,
                                                 {reinterpret_cast<const char*>(name), name_size},
                                                 {reinterpret_cast<const char*>(value), value_size});
        return 0;
      });
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
      callbacks, [](nghttp2_session*, uint8_t, int32_t id, const uint8_t* bytes, size_t size, void* user) {
        auto& calls = static_cast<Connection*>(user)->calls_;
        if (const auto found = calls.find(id); found != calls.end()) {
          found->second->inbox_.append(reinterpret_cast<const char*>(bytes), size);
        }
        return 0;
      });
  nghttp2_session_callbacks_set_on_stream_close_callback(
      callbacks, [](nghttp2_session*, int32_t id, uint32_t error_code, void* user) {
        auto& calls = static_cast<Connection*>(user)->calls_;
        if (const auto found = calls.find(id); found != calls.end()) found->second->OnClose(error_code);
        return 0;
      });
  nghttp2_session_client_new(&session_, callbacks, this);
  nghttp2_session_callbacks_del(callbacks);
  const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
                                             {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kWindowBytes}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kWindowBytes);
}

void Connection::OnFrame(const nghttp2_frame& frame) {
  if (frame.hd.type == NGHTTP2_SETTINGS) has_greeted_ = true;
  if (frame.hd.type == NGHTTP2_GOAWAY) is_going_away_ = true;
}

void Connection::OnHeader(int32_t stream, std::string_view name, std::string_view value) {
  const auto found = calls_.find(stream);
  if (found == calls_.end()) return;
  Rpc* const call = found->second;
  if (name == ":status") call->http_status_ = value;
  if (name == "grpc-message") call->status_.text = http::PercentDecode(value);
  if (name == "grpc-status") {
    call->status_.code = std::atoi(std::string(value).c_str());
    call->has_grpc_status_ = true;
  }
}

Connection::Stepped Connection::Break(std::string why) {
  why_ = why.empty() ? "the connection was closed" : std::move(why);
  const auto calls = calls_;
  for (const auto& [id, call] : calls) {
    call->is_open_ = false;
    call->End(RpcStatus::kUnavailable, why_);
  }
  return Stepped::kBroken;
}

Connection::Stepped Connection::StepOnce(Deadline deadline) {
  if (!why_.empty()) return Stepped::kBroken;
  const uint8_t* bytes = nullptr;
  for (ssize_t size; (size = nghttp2_session_mem_send(session_, &bytes)) > 0;) {
    out_.append(reinterpret_cast<const char*>(bytes), static_cast<size_t>(size));
  }
  const Socket::Moved moved = socket_->Move(&out_, &in_, deadline);
  if (moved == Socket::Moved::kNothingInTime) return Stepped::kTimedOut;
  if (moved == Socket::Moved::kWoken) return Stepped::kWoken;
  if (!in_.empty()) {
    has_heard_ = true;
    const ssize_t taken =
        nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(in_.data()), in_.size());
    if (taken < 0)
      return Break("the server does not support HTTP/2, which gRPC requires");  // in_ stays, as evidence.
    in_.clear();
  }
  return moved == Socket::Moved::kEnded ? Break(socket_->why()) : Stepped::kMoved;
}

// A server that is gone without a word is found by a ping that nobody answers.
Connection::Stepped Connection::Step(Deadline deadline) {
  const Deadline quiet = std::chrono::steady_clock::now() + keepalive_time_;
  Stepped stepped = StepOnce(std::min(deadline, quiet));
  if (stepped != Stepped::kTimedOut || deadline <= quiet) return stepped;
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
  const Deadline patience = std::chrono::steady_clock::now() + keepalive_timeout_;
  // The ping's way out is a step, in which the answer may have come as well.
  has_heard_ = false;
  do {
    stepped = StepOnce(std::min(deadline, patience));
  } while (stepped == Stepped::kMoved && !has_heard_);
  return stepped != Stepped::kTimedOut || deadline <= patience
             ? stepped
             : Break("the server did not respond to a keepalive ping");
}

Rpc::Rpc(std::shared_ptr<Connection> connection, const char* path, const std::string& token,
         Deadline deadline, bool has_alternative)
    : connection_(std::move(connection)), deadline_(deadline) {
  const std::string& authority = connection_->socket_->host();
  std::vector<nghttp2_nv> headers = {HeaderOf(":method", "POST"),
                                     HeaderOf(":scheme", connection_->socket_->is_tls() ? "https" : "http"),
                                     HeaderOf(":path", path),
                                     HeaderOf(":authority", authority),
                                     HeaderOf("te", "trailers"),
                                     HeaderOf("content-type", "application/grpc"),
                                     HeaderOf("user-agent", "keywayctl")};
  if (!token.empty()) headers.push_back(HeaderOf("token", token));
  if (connection_->is_restore_) headers.push_back(HeaderOf(restore::kHeader, "1"));
  if (connection_->is_migration_) headers.push_back(HeaderOf(migration::kHeader, "1"));
  if (connection_->accepts_closed_prefixes_) headers.push_back(HeaderOf(kAcceptClosedHeader, "1"));
  if (has_alternative) headers.push_back(HeaderOf("client-api-version", "3.7"));
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
  // Longer than ours, which resets the call: only a server that gives up earlier says so.
  const std::string timeout = std::to_string(std::max<int64_t>(left.count(), 0) + 100) + "m";
  if (timeout.size() <= 9) headers.push_back(HeaderOf("grpc-timeout", timeout));
  nghttp2_data_provider body = {{.ptr = this}, &ReadOutbox};
  id_ =
      nghttp2_submit_request(connection_->session_, nullptr, headers.data(), headers.size(), &body, nullptr);
  connection_->calls_[id_] = this;
  is_open_ = id_ > 0 && connection_->why_.empty();
  if (is_open_) return;
  End(RpcStatus::kUnavailable, connection_->why_);
  status_.origin = RpcStatus::Origin::kRefusedStream;
}

Rpc::~Rpc() {
  connection_->calls_.erase(id_);
  if (!is_open_) return;
  nghttp2_submit_rst_stream(connection_->session_, NGHTTP2_FLAG_NONE, id_, NGHTTP2_CANCEL);
  connection_->StepOnce(std::chrono::steady_clock::now());  // Now or never: no answer is waited for.
}

ssize_t Rpc::ReadOutbox(nghttp2_session*, int32_t id, uint8_t* to, size_t size, uint32_t* flags,
                        nghttp2_data_source*, void* connection) {
  const auto& calls = static_cast<Connection*>(connection)->calls_;
  const auto found = calls.find(id);
  if (found == calls.end()) return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
  Rpc* const call = found->second;
  const size_t count = std::min(size, call->outbox_.size());
  std::memcpy(to, call->outbox_.data(), count);
  call->outbox_.erase(0, count);
  if (call->outbox_.empty() && call->has_sent_last_) *flags |= NGHTTP2_DATA_FLAG_EOF;
  if (count == 0 && !call->has_sent_last_) return NGHTTP2_ERR_DEFERRED;
  return static_cast<ssize_t>(count);
}

void Rpc::Send(const google::protobuf::MessageLite& message, bool is_last) {
  const std::string bytes = message.SerializeAsString();
  const uint32_t size = htonl(static_cast<uint32_t>(bytes.size()));
  outbox_.push_back(0);
  outbox_.append(reinterpret_cast<const char*>(&size), sizeof size).append(bytes);
  has_sent_last_ = is_last;
  nghttp2_session_resume_data(connection_->session_, id_);
}

void Rpc::Flush() {
  while (!outbox_.empty() && !has_ended_) {
    const bool is_late = connection_->Step(deadline_) == Connection::Stepped::kTimedOut;
    if (is_late) End(RpcStatus::kDeadlineExceeded, "");
  }
}

bool Rpc::TakeMessage(google::protobuf::MessageLite* out) {
  const size_t there = inbox_.size() - inbox_at_;
  uint32_t size = 0;
  if (there >= kFrameHeadBytes) std::memcpy(&size, inbox_.data() + inbox_at_ + 1, sizeof size);
  size = ntohl(size);
  if (there < kFrameHeadBytes + size) {
    inbox_.erase(0, inbox_at_);  // What is left is a part of the next message.
    inbox_at_ = 0;
    return false;
  }
  const char* const message = inbox_.data() + inbox_at_ + kFrameHeadBytes;
  inbox_at_ += kFrameHeadBytes + size;
  if (out->ParseFromArray(message, static_cast<int>(size))) return true;
  End(RpcStatus::kInternal, "the server's response is malformed");
  return false;
}

bool Rpc::Receive(google::protobuf::MessageLite* out, Deadline deadline) {
  while (true) {
    if (TakeMessage(out)) return true;
    if (has_ended_) return false;
    const Connection::Stepped stepped = connection_->Step(std::min(deadline, deadline_));
    if (stepped == Connection::Stepped::kMoved || stepped == Connection::Stepped::kBroken) continue;
    if (stepped == Connection::Stepped::kTimedOut && deadline >= deadline_)
      End(RpcStatus::kDeadlineExceeded, "");
    return false;
  }
}

void Rpc::End(int code, const std::string& text) {
  if (has_ended_) return;
  has_ended_ = true;
  status_ = {code, text};
}

void Rpc::OnClose(uint32_t error_code) {
  is_open_ = false;
  if (has_ended_) return;
  // nghttp2 also reports REFUSED_STREAM for each stream that a GOAWAY frame excludes.
  const bool is_refused =
      has_grpc_status_ ? status_.text == kTryAnotherEndpoint : error_code == NGHTTP2_REFUSED_STREAM;
  if (has_grpc_status_) {
    has_ended_ = true;
  } else if (!http_status_.empty() && http_status_ != "200") {
    End(RpcStatus::kUnavailable, "the server responded with HTTP status " + http_status_);
  } else {
    End(RpcStatus::kUnavailable,
        "the server reset the stream: " + std::string(nghttp2_http2_strerror(error_code)));
  }
  if (is_refused) status_.origin = RpcStatus::Origin::kRefusedStream;
}

}  // namespace keyway::ctl
