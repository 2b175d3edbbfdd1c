// SPDX-License-Identifier: Apache-2.0
//
// nghttp2's callbacks, and the bounds on floods.
#include "http2/http2_session.h"

#include <algorithm>
#include <utility>

#include "http2/stream.h"

namespace keyway::api_etcd {
namespace {

Http2Session* Self(void* user) { return static_cast<Http2Session*>(user); }

}  // namespace

nghttp2_session_callbacks* Http2Session::Callbacks() {
  static nghttp2_session_callbacks* const callbacks = [] {
    nghttp2_session_callbacks* made = nullptr;
    if (nghttp2_session_callbacks_new(&made) != 0) throw std::bad_alloc();
    nghttp2_session_callbacks_set_on_begin_frame_callback(made, &OnBeginFrame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(made, &OnBeginHeaders);
    nghttp2_session_callbacks_set_on_header_callback2(made, &OnHeader);
    nghttp2_session_callbacks_set_on_frame_recv_callback(made, &OnFrame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(made, &OnData);
    nghttp2_session_callbacks_set_before_frame_send_callback(made, &OnEncoded);
    nghttp2_session_callbacks_set_on_frame_send_callback(made, &OnSent);
    nghttp2_session_callbacks_set_on_stream_close_callback(made, &OnStreamClose);
    nghttp2_session_callbacks_set_send_data_callback(made, &SendData);
    return made;
  }();
  return callbacks;
}

nghttp2_option* Http2Session::SessionOptions() {
  static nghttp2_option* const options = [] {
    nghttp2_option* made = nullptr;
    if (nghttp2_option_new(&made) != 0) throw std::bad_alloc();
    nghttp2_option_set_no_auto_window_update(made, 1);
    nghttp2_option_set_no_closed_streams(made, 1);
    nghttp2_option_set_max_continuations(made, kContinuationsMax);
    // See request_head.h.
    nghttp2_option_set_no_http_messaging(made, 1);
    // A client resets a stream when its deadline has passed, and all of them after a hiccup. An attack by
    // resets is bounded in what it costs: its place in the kernel, and the time of a turn in
    // Connection::OnReadable().
    nghttp2_option_set_stream_reset_rate_limit(made, UINT64_MAX, UINT64_MAX);
    return made;
  }();
  return options;
}

Http2Session::Http2Session(Connection* connection, Buffer* out, uint32_t streams_max)
    : connection_(connection), out_(out) {
  if (nghttp2_session_server_new3(&session_, Callbacks(), this, SessionOptions(),
                                  io()->pool().nghttp2_memory()) != 0) {
    throw std::bad_alloc();
  }
  window_start_ns_ = idle_since_ns_ = io()->now_ns();
  const nghttp2_settings_entry settings[] = {
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, streams_max},
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindowBytes},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, kHeaderListBytesMax},
  };
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, 3);
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindowBytes);
  if (is_local() || io()->server().options.keepalive_interval_ns == 0) return;
  keepalive_.session = this;
  keepalive_.fire = [](TimerWheel::Timer* timer) { static_cast<KeepaliveTimer*>(timer)->session->CheckKeepalive(); };
  io()->timers().Set(&keepalive_, io()->now_ns() + io()->server().options.keepalive_interval_ns);
}

Http2Session::~Http2Session() {
  io()->timers().Clear(&keepalive_);
  while (first_stream_ != nullptr) CloseStream(first_stream_, NGHTTP2_CANCEL);
  nghttp2_session_del(session_);
}

bool Http2Session::Receive(const uint8_t* bytes, size_t count) {
  if (is_over_) return false;
  keepalive_.received_ns = io()->now_ns();
  const int32_t previous_id = highest_stream_id_;
  PrefetchStreams(int64_t{previous_id} + 2, int64_t{previous_id} + last_id_step_);
  const ssize_t read = nghttp2_session_mem_recv(session_, bytes, count);
  last_id_step_ = highest_stream_id_ - previous_id;
  const ServerMetrics& metrics = io()->server().metrics;
  if (received_bytes_ != 0) metrics.received_bytes.Add(received_bytes_);
  received_bytes_ = 0;
  if (read == NGHTTP2_ERR_FLOODED) Calm("frame_flood");
  if (read < 0 && !is_over_) {
    nghttp2_session_terminate_session(session_, NGHTTP2_PROTOCOL_ERROR);
    is_over_ = true;
  }
  return !is_over_;
}

// nghttp2 keeps its streams in a hash table, where each lookup misses the processor's cache if there are many
// connections. Lookups in a row overlap their misses, and the later ones find the entries loaded.
void Http2Session::PrefetchStreams(int64_t first_id, int64_t last_id) {
  constexpr int64_t kIdsMax = 64;
  if (last_id <= first_id) return;
  last_id = std::min({last_id, first_id + kIdsMax, int64_t{INT32_MAX}});
  for (int64_t id = first_id; id <= last_id; id += 2) {
    (void)nghttp2_session_get_stream_user_data(session_, static_cast<int32_t>(id));
  }
}

void Http2Session::CheckKeepalive() {
  const Options& options = io()->server().options;
  const uint64_t now_ns = io()->now_ns();
  // The client is not silent while the node itself does not read.
  const uint64_t silent_since_ns = std::max(keepalive_.received_ns, connection_->reading_since_ns());
  if (silent_since_ns >= keepalive_.pinged_ns) {
    const uint64_t due_ns = silent_since_ns + options.keepalive_interval_ns;
    if (now_ns < due_ns) return io()->timers().Set(&keepalive_, due_ns);
    keepalive_.pinged_ns = now_ns;
    nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
    Changed();
  }
  const uint64_t deadline_ns = keepalive_.pinged_ns + options.keepalive_timeout_ns;
  if (now_ns >= deadline_ns) return connection_->Close();
  // If the client responds, the next ping may be due before the deadline.
  io()->timers().Set(&keepalive_, std::min(deadline_ns, now_ns + options.keepalive_interval_ns));
}

void Http2Session::SendFrames() {
  while (out_->size() < kOutputBytesSoft) {
    const uint8_t* bytes = nullptr;
    const ssize_t count = nghttp2_session_mem_send(session_, &bytes);
    if (count < 0) is_over_ = true;
    if (count <= 0) break;
    out_->Append(bytes, static_cast<size_t>(count));
  }
}

void Http2Session::Drain() {
  if (is_draining_) return;
  is_draining_ = true;
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_),
                        NGHTTP2_NO_ERROR, nullptr, 0);
  for (Stream* stream = first_stream_; stream != nullptr; stream = stream->next) stream->Drain();
}

bool Http2Session::IsFinished() const {
  if (is_over_) return true;
  if (is_draining_ && stream_count_ == 0) return true;
  return nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0;
}

Stream* Http2Session::StreamOf(int32_t stream_id) {
  if (maybe_arriving_ != nullptr && maybe_arriving_->id() == stream_id) return maybe_arriving_;
  return static_cast<Stream*>(nghttp2_session_get_stream_user_data(session_, stream_id));
}

void Http2Session::CloseStream(Stream* stream, uint32_t) {
  stream->OnReset();
  if (stream->output == Stream::Output::kQueued) {
    std::vector<Stream*>& queued = short_replies_.streams;
    queued.erase(std::find(queued.begin() + static_cast<ptrdiff_t>(short_replies_.next), queued.end(), stream));
  }
  if (stream->previous != nullptr) stream->previous->next = stream->next;
  if (stream->next != nullptr) stream->next->previous = stream->previous;
  if (first_stream_ == stream) first_stream_ = stream->next;
  if (maybe_arriving_ == stream) maybe_arriving_ = nullptr;
  if (--stream_count_ == 0) idle_since_ns_ = io()->now_ns();
  Pool& pool = io()->pool();
  stream->~Stream();
  pool.Give(stream);
}

// ---- floods ---------------------------------------------------------------------------------------

void Http2Session::RollAbuseWindow() {
  const uint64_t now_ns = io()->now_ns();
  if (now_ns - window_start_ns_ < kAbuseWindowNs) return;
  window_start_ns_ = now_ns;
  control_count_ = data_count_ = 0;
}

bool Http2Session::IsAbusive(uint8_t frame_type) {
  switch (frame_type) {
    case NGHTTP2_PING:  // Clients probe the bandwidth with one ping for each DATA they got.
    case NGHTTP2_SETTINGS:
    case NGHTTP2_PRIORITY:
      RollAbuseWindow();
      return ++control_count_ > kControlFramesMax + 2 * data_count_;
    default:
      return false;
  }
}

void Http2Session::Calm(std::string_view what) {
  if (is_over_) return;
  is_over_ = true;
  io()->server().metrics.connections_abusive.Add();
  io()->server().log.Warn("client_abuse", {{"address", connection_->address()}, {"kind", what}});
  nghttp2_session_terminate_session(session_, NGHTTP2_ENHANCE_YOUR_CALM);
}

// ---- callbacks ------------------------------------------------------------------------------------

int Http2Session::OnBeginFrame(nghttp2_session*, const nghttp2_frame_hd* head, void* user) {
  Http2Session* const self = Self(user);
  if (head->type == NGHTTP2_CONTINUATION) {
    if (++self->continuation_count_ > kContinuationsMax) self->Calm("continuation_flood");
  } else {
    self->continuation_count_ = 0;
  }
  if (head->type == NGHTTP2_HEADERS) {
    // Reusing a stream id is a connection error (RFC 9113, 5.1.1). nghttp2 would ignore the request silently.
    const bool is_new = head->stream_id > self->highest_stream_id_;
    if (!is_new && self->StreamOf(head->stream_id) == nullptr) return NGHTTP2_ERR_CALLBACK_FAILURE;
    if (is_new) self->highest_stream_id_ = head->stream_id;
  }
  // An empty DATA frame that does not end anything is noise as well.
  const bool is_noise =
      head->type == NGHTTP2_DATA && head->length == 0 && (head->flags & NGHTTP2_FLAG_END_STREAM) == 0;
  if (self->IsAbusive(is_noise ? uint8_t{NGHTTP2_PING} : head->type)) {
    self->Calm("control_flood");
  }
  return self->is_over_ ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

int Http2Session::OnBeginHeaders(nghttp2_session* session, const nghttp2_frame* frame, void* user) {
  if (frame->headers.cat != NGHTTP2_HCAT_REQUEST) return 0;
  Http2Session* const self = Self(user);
  void* const memory = self->io()->pool().Take(sizeof(Stream));
  if (memory == nullptr) return NGHTTP2_ERR_CALLBACK_FAILURE;
  auto* const stream = new (memory) Stream(self, frame->hd.stream_id);
  stream->next = self->first_stream_;
  if (stream->next != nullptr) stream->next->previous = stream;
  self->first_stream_ = self->maybe_arriving_ = stream;
  ++self->stream_count_;
  nghttp2_session_set_stream_user_data(session, frame->hd.stream_id, stream);
  return 0;
}

int Http2Session::OnHeader(nghttp2_session* session, const nghttp2_frame* frame, nghttp2_rcbuf* name,
                           nghttp2_rcbuf* value, uint8_t, void* user) {
  Http2Session* const self = Self(user);
  if (frame->headers.cat != NGHTTP2_HCAT_REQUEST || self->maybe_arriving_ == nullptr) return 0;
  if (self->maybe_arriving_->OnHeader(self->known_fields_.Read(name, value))) return 0;
  nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_PROTOCOL_ERROR);
  return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

int Http2Session::OnFrame(nghttp2_session* session, const nghttp2_frame* frame, void* user) {
  Http2Session* const self = Self(user);
  if (frame->hd.type == NGHTTP2_SETTINGS) self->short_replies_.needs_table_update = true;
  if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
  Stream* const stream = self->StreamOf(frame->hd.stream_id);
  if (stream == nullptr) return 0;
  const bool is_end = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  if (is_end) stream->is_half_closed = true;
  if (frame->hd.type == NGHTTP2_HEADERS) {
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
      stream->OnHeadersEnd();
    } else if (!is_end) {  // Trailers end a request.
      nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_PROTOCOL_ERROR);
      return 0;
    }
  }
  if (is_end) stream->OnEnd();
  return 0;
}

int Http2Session::OnData(nghttp2_session* session, uint8_t flags, int32_t stream_id, const uint8_t* bytes,
                         size_t count, void* user) {
  Http2Session* const self = Self(user);
  self->received_bytes_ += count;
  nghttp2_session_consume_connection(session, count);
  Stream* const stream = self->StreamOf(stream_id);
  if (stream != nullptr) stream->OnData(bytes, count, (flags & NGHTTP2_FLAG_END_STREAM) != 0);
  return 0;
}

int Http2Session::OnEncoded(nghttp2_session*, const nghttp2_frame* frame, void* user) {
  if (frame->hd.type == NGHTTP2_HEADERS) Self(user)->short_replies_.needs_table_update = false;
  return 0;
}

int Http2Session::OnSent(nghttp2_session*, const nghttp2_frame* frame, void* user) {
  if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return 0;
  if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
  Stream* const stream = Self(user)->StreamOf(frame->hd.stream_id);
  if (stream != nullptr && !stream->is_half_closed) stream->OnEarlyResponseSent();
  return 0;
}

int Http2Session::OnStreamClose(nghttp2_session*, int32_t stream_id, uint32_t error_code, void* user) {
  Http2Session* const self = Self(user);
  Stream* const stream = self->StreamOf(stream_id);
  if (stream == nullptr) return 0;
  self->CloseStream(stream, error_code);
  if (self->is_draining_) self->Changed();
  return 0;
}

ssize_t Http2Session::ReadBody(nghttp2_session*, int32_t, uint8_t*, size_t count, uint32_t* flags,
                               nghttp2_data_source* source, void* user) {
  Http2Session* const self = Self(user);
  const ssize_t length = static_cast<Stream*>(source->ptr)->ReadBody(count, flags);
  if ((*flags & NGHTTP2_DATA_FLAG_EOF) == 0 || self->out_->size() >= kOutputBytesSoft) return length;
  // This is the stream's last frame, and SendData() follows at once. Other replies may use the rest of the window.
  self->short_replies_.added_bytes = self->WriteShortReplies(count - static_cast<size_t>(length));
  return length + static_cast<ssize_t>(self->short_replies_.added_bytes);
}

int Http2Session::SendData(nghttp2_session*, nghttp2_frame* frame, const uint8_t*, size_t count,
                           nghttp2_data_source*, void* user) {
  Http2Session* const self = Self(user);
  const size_t added_bytes = std::exchange(self->short_replies_.added_bytes, 0);
  Stream* const stream = self->StreamOf(frame->hd.stream_id);
  if (stream == nullptr) return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
  // One call of nghttp2_session_mem_send() would go on as far as the client's windows allow.
  if (added_bytes == 0 && self->out_->size() >= kOutputBytesSoft) return NGHTTP2_ERR_WOULDBLOCK;
  stream->WriteFrames(count - added_bytes, frame->hd.flags);
  return 0;
}

}  // namespace keyway::api_etcd
