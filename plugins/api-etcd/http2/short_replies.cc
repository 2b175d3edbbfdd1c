// SPDX-License-Identifier: Apache-2.0
//
// Sends the short replies of one connection together.
//
// A unary reply has three frames, and nghttp2 allocates, queues and encodes each of them. When several replies are ready,
// only the first one takes that path. The HEADERS and DATA frames of the others are written here, and their length is
// added to the length that nghttp2 sees for the DATA frame of the first one. So nghttp2 still charges every byte to the
// connection's flow-control window. The first stream is overcharged, but it sends no more data. The trailers of all replies
// go through nghttp2, which closes the streams.
#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <cstring>
#include <string_view>

#include "http2/http2_session.h"
#include "http2/stream.h"

namespace keyway::api_etcd {
namespace {

// The queue grows while the client does not read, and each reset of a queued stream searches it.
constexpr size_t kQueuedRepliesMax = 1024;

// `:status: 200` and `content-type: application/grpc`, in an HPACK encoding that does not use the dynamic table.
constexpr std::string_view kReplyHeadBlock =
    "\x88\x0f\x10\x10"
    "application/grpc";

uint8_t* PutFrameHead(uint8_t* at, size_t length, uint8_t type, uint8_t flags, int32_t stream_id) {
  const auto id = static_cast<uint32_t>(stream_id);
  const uint8_t head[kFrameHeadBytes] = {static_cast<uint8_t>(length >> 16),
                                         static_cast<uint8_t>(length >> 8),
                                         static_cast<uint8_t>(length),
                                         type,
                                         flags,
                                         static_cast<uint8_t>(id >> 24),
                                         static_cast<uint8_t>(id >> 16),
                                         static_cast<uint8_t>(id >> 8),
                                         static_cast<uint8_t>(id)};
  std::memcpy(at, head, sizeof head);
  return at + sizeof head;
}

}  // namespace

uint8_t* Http2Session::AppendDataFrame(int32_t stream_id, uint8_t flags, size_t length) {
  sent_bytes_ += length;
  ++data_count_;
  return PutFrameHead(out_->Extend(kFrameHeadBytes + length), length, NGHTTP2_DATA, flags, stream_id);
}

void Http2Session::QueueShortReply(Stream* stream) {
  Changed();
  if (short_replies_.streams.size() >= kQueuedRepliesMax) return stream->SubmitHead();
  short_replies_.streams.push_back(stream);
  stream->output = Stream::Output::kQueued;
}

// Returns the number of DATA bytes written, which is `bytes_max` at most.
size_t Http2Session::WriteShortReplies(size_t bytes_max) {
  if (short_replies_.needs_table_update || is_over_) return 0;
  // A queued stream has sent nothing, so it has at least its initial window.
  const size_t window = nghttp2_session_get_remote_settings(session_, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);
  size_t written = 0;
  while (short_replies_.next != short_replies_.streams.size()) {
    const size_t length = short_replies_.streams[short_replies_.next]->unsent_bytes();
    if (length > bytes_max - written || length > window) break;
    Stream* const stream = TakeShortReply();
    uint8_t* const block =
        PutFrameHead(out_->Extend(kFrameHeadBytes + kReplyHeadBlock.size()), kReplyHeadBlock.size(),
                     NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream->id());
    std::memcpy(block, kReplyHeadBlock.data(), kReplyHeadBlock.size());
    stream->WriteFrames(length, NGHTTP2_FLAG_NONE);
    stream->SubmitTrailers();
    written += length;
  }
  return written;
}

Stream* Http2Session::TakeShortReply() {
  Stream* const stream = short_replies_.streams[short_replies_.next++];
  stream->output = Stream::Output::kBegun;
  return stream;
}

void Http2Session::Produce() {
  if (const std::vector<Stream*>& queued = short_replies_.streams; short_replies_.next != queued.size()) {
    const int64_t first_id = queued[short_replies_.next]->id();
    const auto count = static_cast<int64_t>(queued.size() - short_replies_.next);
    PrefetchStreams(first_id,
                    first_id + 2 * (count - 1));  // Replies are usually in the order of their requests.
  }
  // Replies that could not join another one take the normal path, which waits for flow control.
  while (short_replies_.next != short_replies_.streams.size()) {
    TakeShortReply()->SubmitHead();
    SendFrames();
  }
  short_replies_.streams.clear();
  short_replies_.next = 0;
  SendFrames();
  if (sent_bytes_ != 0) io()->server().metrics.sent_bytes.Add(sent_bytes_);
  sent_bytes_ = 0;
}

}  // namespace keyway::api_etcd
