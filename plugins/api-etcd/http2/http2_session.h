// SPDX-License-Identifier: Apache-2.0
//
// One HTTP/2 connection on nghttp2: frames in, frames out, the streams between, and the limits that
// keep a hostile peer cheap.
#pragma once

#include <nghttp2/nghttp2.h>

#include <vector>

#include "sockets/connection.h"
#include "http2/known_fields.h"

namespace keyway::api_etcd {

class Stream;

inline constexpr size_t kFrameHeadBytes = 9;

class Http2Session final : public Protocol {
 public:
  explicit Http2Session(Connection* connection)
      : Http2Session(connection, &connection->out(),
                     connection->io()->server().options.max_concurrent_streams) {}
  // With an output of its own.
  Http2Session(Connection* connection, Buffer* out, uint32_t streams_max);
  ~Http2Session() override;

  // ---- Protocol ------------------------------------------------------------------------------
  bool Receive(const uint8_t* bytes, size_t count) override;
  void Produce() override;
  void Drain() override;
  bool IsFinished() const override;
  bool WantsInput() const override { return !connection_->account().MustWait(); }
  uint64_t idle_since_ns() const override { return stream_count_ == 0 ? idle_since_ns_ : 0; }

  // ---- for streams ---------------------------------------------------------------------------
  IoThread* io() { return connection_->io(); }
  Connection* connection() { return connection_; }
  nghttp2_session* raw() { return session_; }
  static nghttp2_data_provider MakeDataProvider(Stream* stream) { return {{.ptr = stream}, &ReadBody}; }
  // Sends the complete, successful reply of `stream` together with others. See short_replies.cc.
  void QueueShortReply(Stream* stream);
  // Returns the place for the frame's payload.
  uint8_t* AppendDataFrame(int32_t stream_id, uint8_t flags, size_t length);
  bool is_draining() const { return is_draining_; }
  // Returns whether this is the session in memory of the connection's LocalClient.
  bool is_local() const { return out_ != &connection_->out(); }
  // A port that is for HTTP only still serves the RPCs that its JSON gateway makes through a session in memory.
  bool serves_grpc() const {
    const PortRole role = connection_->role();
    return role == PortRole::kAll || role == PortRole::kGrpcOnly || is_local();
  }
  // Output of a stream has become available.
  void Changed() { io()->MarkDirty(connection_); }
  Account& account() { return connection_->account(); }

 private:
  static nghttp2_session_callbacks* Callbacks();
  static nghttp2_option* SessionOptions();
  static int OnBeginFrame(nghttp2_session*, const nghttp2_frame_hd* head, void* user);
  static int OnBeginHeaders(nghttp2_session*, const nghttp2_frame* frame, void* user);
  static int OnHeader(nghttp2_session*, const nghttp2_frame* frame, nghttp2_rcbuf* name, nghttp2_rcbuf* value,
                      uint8_t flags, void* user);
  static int OnFrame(nghttp2_session*, const nghttp2_frame* frame, void* user);
  static int OnData(nghttp2_session*, uint8_t flags, int32_t stream_id, const uint8_t* bytes, size_t count,
                    void* user);
  static int OnEncoded(nghttp2_session*, const nghttp2_frame* frame, void* user);
  static int OnSent(nghttp2_session*, const nghttp2_frame* frame, void* user);
  static int OnStreamClose(nghttp2_session*, int32_t stream_id, uint32_t error_code, void* user);
  static ssize_t ReadBody(nghttp2_session*, int32_t stream_id, uint8_t* buffer, size_t count, uint32_t* flags,
                          nghttp2_data_source* source, void* user);
  static int SendData(nghttp2_session*, nghttp2_frame* frame, const uint8_t* frame_head, size_t count,
                      nghttp2_data_source* source, void* user);

  // Pings a silent client, and closes the connection if the client stays silent.
  void CheckKeepalive();
  void PrefetchStreams(int64_t first_id, int64_t last_id);
  void SendFrames();
  size_t WriteShortReplies(size_t bytes_max);
  Stream* TakeShortReply();
  Stream* StreamOf(int32_t stream_id);
  void CloseStream(Stream* stream, uint32_t error_code);
  void RollAbuseWindow();
  bool IsAbusive(uint8_t frame_type);
  void Calm(std::string_view what);

  Connection* const connection_;
  Buffer* const out_;
  nghttp2_session* session_ = nullptr;
  struct {
    std::vector<Stream*> streams;  // Those before `next` are no longer queued, and may have been destroyed.
    size_t next = 0;
    size_t added_bytes = 0;  // By which nghttp2 overestimates the DATA frame that it is about to send.
    // After SETTINGS, the next header block may have to announce the size of HPACK's table. Only nghttp2 can do that.
    bool needs_table_update = true;
  } short_replies_;
  struct KeepaliveTimer : TimerWheel::Timer {
    Http2Session* session = nullptr;
    uint64_t received_ns = 0;  // When the client last sent anything.
    uint64_t pinged_ns = 0;
  } keepalive_;
  Stream* first_stream_ = nullptr;    // A doubly-linked list of all open ones.
  Stream* maybe_arriving_ = nullptr;  // Whose request head was read last.
  KnownFields known_fields_;
  size_t stream_count_ = 0;
  uint64_t idle_since_ns_ = 0;   // The end of the last stream.
  uint64_t received_bytes_ = 0;  // DATA since the last turn, for the metrics.
  uint64_t sent_bytes_ = 0;
  // Since the start of the abuse window.
  uint64_t window_start_ns_ = 0;
  uint64_t control_count_ = 0;
  uint64_t data_count_ = 0;
  uint32_t continuation_count_ = 0;
  int32_t highest_stream_id_ = 0;  // Of the HEADERS frames received.
  int32_t last_id_step_ = 0;       // By how much the last Receive() raised that ID.
  bool is_draining_ = false;
  bool is_over_ = false;  // GOAWAY for abuse was queued: nothing more is read.
};

}  // namespace keyway::api_etcd
