// SPDX-License-Identifier: Apache-2.0
//
// The server's side of a stream: the response head, messages with their prefix, trailers.
#include <algorithm>

#include "http2/gzip.h"
#include "http2/http2_session.h"
#include "http2/stream.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

// nghttp2 does not change the bytes, it only lacks the const. The text must outlive the submission.
nghttp2_nv Field(std::string_view name, std::string_view value, bool is_static) {
  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
  };
  const auto flags =
      static_cast<uint8_t>(NGHTTP2_NV_FLAG_NO_COPY_NAME | (is_static ? NGHTTP2_NV_FLAG_NO_COPY_VALUE : 0));
  return {bytes(name), bytes(value), name.size(), value.size(), flags};
}

constexpr std::string_view kCodeTexts[] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                           "9", "10", "11", "12", "13", "14", "15", "16"};

}  // namespace

bool Stream::CheckLength(size_t bytes) {
  if (bytes <= kAnswerBytesMax) return true;
  Finish({KW_RESOURCE_EXHAUSTED, "grpc: trying to send message larger than max (" + std::to_string(bytes) +
                                     " vs. " + std::to_string(kAnswerBytesMax) + ")"});
  return false;
}

bool Stream::MayPack() { return io()->MayPack(); }

uint8_t* Stream::BeginMessage(size_t bytes) {
  io()->messages().OnSent(method()->rpc);
  is_packing_ = Compresses(bytes);
  if (is_packing_) return rare().to_compress.Extend(bytes);
  uint8_t* const at = body_.Extend(kPrefixBytes + bytes);
  PutPrefix(at, false, bytes);
  return at + kPrefixBytes;
}

void Stream::EndMessage() {
  if (!std::exchange(is_packing_, false)) return;
  Buffer compressed;
  io()->OnPacked(rare().to_compress.size());
  GzipCompress(rare().to_compress.slice(), &compressed);
  uint8_t* const at = body_.Extend(kPrefixBytes + compressed.size());
  PutPrefix(at, true, compressed.size());
  std::memcpy(at + kPrefixBytes, compressed.data(), compressed.size());
  rare().to_compress.Reset(0);
}

void Stream::BeginPieces(size_t bytes) {
  io()->messages().OnSent(method()->rpc);
  PutPrefix(body_.Extend(kPrefixBytes), false, bytes);
}

// As in etcd, a response repeats the subtype of its request, such as "+proto".
nghttp2_nv Stream::MakeContentTypeField() const {
  return head_.has_grpc_subtype() ? Field("content-type", head_.text().content_type, false)
                                  : Field("content-type", "application/grpc", true);
}

void Stream::SubmitHead() {
  output = Output::kBegun;
  const nghttp2_nv fields[] = {Field(":status", "200", true), MakeContentTypeField(),
                               Field("grpc-encoding", "gzip", true)};
  const nghttp2_data_provider provider = Http2Session::MakeDataProvider(this);
  nghttp2_submit_response(session_->raw(), id_, fields,
                          head_.encoding() == RequestHead::Encoding::kGzip ? 3 : 2, &provider);
}

void Stream::SubmitTrailersOnly() {
  output = Output::kBegun;
  const std::string_view http_status = maybe_rare_ == nullptr ? std::string_view() : maybe_rare_->http_status;
  const std::string_view text = error_text();
  const nghttp2_nv fields[] = {Field(":status", http_status.empty() ? "200" : http_status, true),
                               MakeContentTypeField(),
                               Field("grpc-status", kCodeTexts[code_], true),
                               Field("grpc-message", text, false)};
  nghttp2_submit_response(session_->raw(), id_, fields, std::size(fields), nullptr);
}

// etcd sends grpc-message even if it is empty, and the Erlang client waits for it.
void Stream::SubmitTrailers() {
  const std::string_view text = error_text();
  const nghttp2_nv fields[] = {Field("grpc-status", kCodeTexts[code_], true),
                               Field("grpc-message", text, false)};
  nghttp2_submit_trailer(session_->raw(), id_, fields, std::size(fields));
}

void Stream::CountUnsent() {
  const size_t shared = body_.shared_bytes();
  session_->account().CountUnread(&counted_unsent_, {body_.pending_bytes() - shared, shared});
}

void Stream::DropInput() {
  session_->account().requests().Remove(in_.size());
  in_.Reset(kBufferKeepBytes);
  if (maybe_rare_ != nullptr) maybe_rare_->inflated.Reset(0);
}

void Stream::Send() {
  CountUnsent();
  if (output == Output::kNone) {
    SubmitHead();
  } else if (output == Output::kDeferred) {
    output = Output::kBegun;
    nghttp2_session_resume_data(session_->raw(), id_);
  }
  session_->Changed();
}

void Stream::Finish(const Status& status) {
  if (is_finished_) return;
  if (status.code != KW_OK && ShouldRedirect(status.detail)) return Redirect(View(in_.slice()));
  SetStatus(status);
  SendStatus();
}

void Stream::SetStatus(const Status& status) {
  is_finished_ = true;
  code_ = status.code < KW_OK || status.code > KW_UNAUTHENTICATED ? KW_UNKNOWN : status.code;
  if (!status.text.empty()) rare().encoded_text = PercentEncode(status.text);
  io()->timers().Clear(&deadline_timer_);
  if (maybe_rare_ != nullptr) io()->timers().Clear(&maybe_rare_->leader_timer);
  if (maybe_rare_ != nullptr) io()->timers().Clear(&maybe_rare_->expiry_timer);
  io()->timers().Clear(&arrival_timer_);
  RecordEnd(code_);
  Orphan();
  if (!is_processing_) DropInput();
}

void Stream::SendStatus() {
  if (output == Output::kNone && body_.pending_bytes() == 0) {
    SubmitTrailersOnly();
    session_->Changed();
    return;
  }
  if (!HasShortReply()) return Send();
  CountUnsent();
  session_->QueueShortReply(this);
}

bool Stream::HasShortReply() const {
  constexpr size_t kBytesMax = 8 << 10;  // Two of these fit into one DATA frame.
  return output == Output::kNone && is_half_closed && code_ == KW_OK && body_.pending_bytes() <= kBytesMax &&
         head_.encoding() != RequestHead::Encoding::kGzip && !head_.has_grpc_subtype();
}

void Stream::Refuse(const Status& status, std::string_view http_status) {
  if (is_finished_) return;
  Server& server = io()->server();
  server.refusals.observed.Tell(server, caller(), method() == nullptr ? head_.text().path : method()->path,
                                status.code, io()->now_ns(), io()->now_ns());
  latency_.is_known_to_host = true;
  rare().http_status = http_status;
  Finish(status);
}

void Stream::Respond(HttpResponse response) {
  is_http_ = true;
  is_finished_ = !response.is_open;
  if (query_ != nullptr && !is_half_closed && response.status >= 400) rare().has_http_error = true;
  const bool has_lines = response.is_open && response.content_type == "application/json";
  body_.set_framing(has_lines ? Body::Framing::kLines : Body::Framing::kNone);
  output = Output::kBegun;
  const std::string status = std::to_string(response.status);
  const std::string length = std::to_string(response.body.size());
  std::vector<nghttp2_nv> fields = {Field(":status", status, false),
                                    Field("content-type", response.content_type, false)};
  if (!response.is_open) fields.push_back(Field("content-length", length, false));
  fields.push_back(Field("x-content-type-options", "nosniff", true));
  for (const auto& [name, value] : response.headers) fields.push_back(Field(name, value, false));
  if (response.allows_get_only) fields.push_back(Field("allow", "GET", true));
  if (!response.challenge.empty()) fields.push_back(Field("www-authenticate", response.challenge, false));
  if (response.is_packed) fields.push_back(Field("content-encoding", "gzip", true));
  if (!response.allowed_origin.empty()) {
    fields.push_back(Field("access-control-allow-methods", kCorsMethods, true));
    fields.push_back(Field("access-control-allow-origin", response.allowed_origin, false));
    fields.push_back(Field("access-control-allow-headers", kCorsHeaders, true));
  }
  const bool has_body = response.is_open || (!response.body.empty() && !is_head_only_);
  if (has_body) {
    std::memcpy(body_.Extend(response.body.size()), response.body.data(), response.body.size());
    CountUnsent();
  }
  const nghttp2_data_provider provider = Http2Session::MakeDataProvider(this);
  nghttp2_submit_response(session_->raw(), id_, fields.data(), fields.size(), has_body ? &provider : nullptr);
  session_->Changed();
}

// An HTTP client that sends its whole body before it reads takes a reset for a failure, and never sees the error. The rest
// of its request is therefore discarded, unless the member needs the memory. gRPC clients read at all times.
void Stream::OnEarlyResponseSent() {
  if (maybe_rare_ == nullptr || !maybe_rare_->has_http_error || io()->server().is_under_pressure()) {
    return StopRequest();
  }
  io()->timers().Set(&deadline_timer_, io()->now_ns() + kDiscardDeadlineNs);
}

void Stream::StopRequest() {
  io()->timers().Clear(&deadline_timer_);
  nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, id_, NGHTTP2_NO_ERROR);
  session_->Changed();
}

void Stream::Append(std::string_view bytes) {
  std::memcpy(body_.Extend(bytes.size()), bytes.data(), bytes.size());
  Send();
}

void Stream::End() {
  is_finished_ = true;
  Send();
}

void Stream::Abort() {
  is_finished_ = true;
  nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, id_, NGHTTP2_INTERNAL_ERROR);
  session_->Changed();
}

ssize_t Stream::ReadBody(size_t count, uint32_t* flags) {
  const size_t pending = body_.pending_bytes();
  const size_t part = body_.CountSendableBytes(count);
  if (part == 0 && !is_finished_) {
    output = Output::kDeferred;
    return NGHTTP2_ERR_DEFERRED;
  }
  *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  if (part == pending && is_finished_) {
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (!is_http_) {
      *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      SubmitTrailers();
    }
  }
  return static_cast<ssize_t>(part);
}

// As from etcd, each message begins a new frame, because some clients decode one message per frame. Flow control counts only
// the payload, so nghttp2 may take these frames for one.
void Stream::WriteFrames(size_t count, uint8_t flags) {
  if (count == 0 && flags != NGHTTP2_FLAG_NONE) session_->AppendDataFrame(id_, flags, 0);
  while (count != 0) {
    const size_t length = body_.BeginFrame(count);
    count -= length;
    body_.CopyOut(session_->AppendDataFrame(id_, count == 0 ? flags : uint8_t{NGHTTP2_FLAG_NONE}, length), length);
  }
  CountUnsent();
  if (is_finished_) return;
  if (handler_ != nullptr) handler_->OnConsumed();
  if (query_ != nullptr) query_->OnRoom();
}

}  // namespace keyway::api_etcd
