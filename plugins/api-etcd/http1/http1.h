// SPDX-License-Identifier: Apache-2.0
//
// HTTP/1.1 for probes, scrapers and the gateway: a strict, small parser; one request at a time, keep-alive.
#pragma once

#include <memory>
#include <string>

#include "sockets/connection.h"
#include "http1/http1_body.h"
#include "http1/http_routes.h"
#include "http1/websocket.h"

namespace keyway::api_etcd {

struct Http1Request : HttpRequest {
  bool is_http10 = false;
  bool keeps_alive = true;
  bool has_host = false;
  bool has_length = false;
  uint64_t content_bytes = 0;
  bool is_chunked = false;
  bool is_encoded = false;       // In a way that is not known, so that nobody knows where its body ends.
  bool awaits_continue = false;  // Sends its body once it is told to.
};

// Parses one request head. Returns its bytes including the empty line; 0: more is needed; -1:
// malformed or too large. The views point into `text`. Where two readers could see two ends of a request, a proxy and
// this node for instance, the second request in it would be a stranger's: RFC 9112, section 6.1.
ssize_t ParseHttp1Head(std::string_view text, Http1Request* out);

class Http1 final : public Protocol, public HttpExchange {
 public:
  explicit Http1(Connection* connection) : connection_(connection) {}

  bool Receive(const uint8_t* bytes, size_t count) override;
  // Requests that came together are answered as the answers before them are taken.
  void Produce() override;
  void Drain() override { is_closing_ = true; }
  bool IsFinished() const override { return is_closing_ && query_ == nullptr && unsent_.empty(); }
  bool WantsInput() const override { return in_.size() <= kHeadBytesMax; }
  size_t unsent_bytes() const override { return unsent_.size() - unsent_at_; }
  bool CountDiscarded(size_t bytes) override;
  uint64_t idle_since_ns() const override {
    return query_ == nullptr && unsent_.empty() && in_.empty() ? idle_since_ns_ : 0;
  }
  void Respond(HttpResponse response) override;
  void Append(std::string_view bytes) override;
  void End() override;
  void Abort() override;
  bool HasRoom() const override { return connection_->out().size() < kOutputBytesSoft; }

 private:
  static constexpr size_t kHeadBytesMax = 16 << 10;

  // False: nothing more is read.
  bool Next();
  // False: more must come first.
  bool ReadHead();
  bool ReadBody();
  bool ReadFrame();
  void Start(const Http1Request& request);
  void StartWebSocket(const Http1Request& request);
  void AwaitHead();
  void Refuse(int status);
  void Write(HttpResponse response);
  void SendBody();
  void EndAnswer();

  Connection* const connection_;
  Buffer in_;
  std::unique_ptr<HttpQuery> query_;
  std::unique_ptr<HttpQuery> finished_;  // Destroyed once it is off the stack.
  Http1Body body_;                       // Of the request that `query_` is about.
  std::string unsent_;                   // Of the last answer: its body,
  size_t unsent_at_ = 0;                 // from here on.
  uint64_t body_deadline_ns_ = 0;        // 0: it may take any time.
  uint64_t idle_since_ns_ = 0;           // The end of the last answer.
  bool has_begun_head_ = false;          // The next one, of which more is to come.
  bool is_head_only_ = false;
  bool is_http10_ = false;
  bool is_answer_open_ = false;
  bool is_websocket_ = false;
  bool is_message_open_ = false;  // The last WebSocket frame that was sent needs a continuation.
  WebSocketReader frames_;
  bool keeps_alive_ = true;
  bool is_closing_ = false;
  bool has_unread_body_ = false;  // The last request has a body, which has not arrived completely.
  bool has_stray_input_ = false;  // Input was malformed, or came after the last request.
  size_t discarded_bytes_ = 0;
};

}  // namespace keyway::api_etcd
