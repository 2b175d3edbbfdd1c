// SPDX-License-Identifier: Apache-2.0
//
// The client's side of a stream: the request head, messages, deadlines.
#include "http2/stream.h"

#include <strings.h>

#include <algorithm>
#include <cstring>

#include "calls/token_monitor.h"
#include "gateway/local_client.h"
#include "http2/gzip.h"
#include "http2/header_values.h"
#include "http2/http2_session.h"
#include "keyway/redact.hpp"
#include "rpcs/large_range.h"
#include "rpcs/rpc_stream.h"
#include "rpcs/rpc_unary.h"

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kLeaderTickNs = 250'000'000;
// The authenticator may report a token as expired this long before the stream's own timer fires.
constexpr uint64_t kExpirySlackNs = 1'000'000'000;

// RFC 9110, section 11: the case of the scheme does not matter, and several spaces may follow it.
std::string_view RemoveBearerScheme(std::string_view value) {
  constexpr std::string_view kScheme = "Bearer ";
  if (value.size() < kScheme.size() || strncasecmp(value.data(), kScheme.data(), kScheme.size()) != 0) return value;
  return value.substr(std::min(value.find_first_not_of(' ', kScheme.size()), value.size()));
}

}  // namespace

Stream::Stream(Http2Session* session, int32_t id)
    : session_(session), id_(id), in_(io()->pool().TakeBuffer()), body_(&io()->pool()) {
  deadline_timer_.stream = this;
  deadline_timer_.fire = [](TimerWheel::Timer* timer) {
    static_cast<StreamTimer*>(timer)->stream->OnDeadline();
  };
  arrival_timer_.stream = this;
  arrival_timer_.fire = [](TimerWheel::Timer* timer) {
    static_cast<StreamTimer*>(timer)->stream->OnArrivalDeadline();
  };
  Keep(kStreamBytes);
  WatchArrival();
}

Stream::~Stream() {
  io()->timers().Clear(&deadline_timer_);
  if (maybe_rare_ != nullptr) io()->timers().Clear(&maybe_rare_->leader_timer);
  if (maybe_rare_ != nullptr) io()->timers().Clear(&maybe_rare_->expiry_timer);
  io()->timers().Clear(&arrival_timer_);
  Orphan();
  io()->LeaveMessages(this);
  session_->account().requests().Remove(kept_bytes_ + in_.size());
  if (open_bytes_ != 0) session_->account().RemoveStreamBytes(open_bytes_);
  session_->account().CountUnread(&counted_unsent_, {});
  io()->pool().GiveBuffer(std::move(in_));
}

IoThread* Stream::io() { return session_->io(); }
Stream::Rare& Stream::rare() {
  if (maybe_rare_ == nullptr) maybe_rare_ = std::make_unique<Rare>();
  return *maybe_rare_;
}
kw_caller Stream::caller() {
  kw_caller caller = {};
  caller.kind = KW_CALLER_ANONYMOUS;
  if (token_user_ != nullptr) {
    caller.kind = token_user_->principal.kind;
    caller.name = Slice(token_user_->principal.name);
    caller.shown_at = token_user_->shown_at;
  } else if (!head_.is_of_gateway()) {
    caller = session_->connection()->caller();
  }
  const std::string& address = session_->connection()->address();
  caller.address = Slice(address);
  if (head_.text().trace.empty()) return caller;
  const std::string& address_and_trace = rare().address_and_trace;
  caller.address.ptr = Slice(address_and_trace).ptr;
  caller.trace_bytes = static_cast<uint32_t>(address_and_trace.size() - address.size());
  return caller;
}

void Stream::TellLogin(std::string_view user, const Status& status, bool is_external) {
  kw_observed login = {};
  login.size = sizeof login;
  login.kind = KW_OBSERVED_LOGIN;
  login.code = status.code;
  login.caller = caller();
  login.subject = Slice(RedactToken(user));
  login.at_ns[KW_AT_SUBMIT] = latency_.started_ns;
  latency_.is_known_to_host = true;
  if (is_external) {
    login.flags = KW_OBSERVED_EXTERNAL;
    login.caller.kind = KW_CALLER_USER;
    login.caller.name = login.subject;
  }
  io()->server().kernel->observe(io()->server().host, &login);
}

void Stream::RecordEnd(int32_t code) {
  constexpr uint64_t kWaitNsMin = 100'000'000;
  Server& server = io()->server();
  if (!is_started_) {
    if (maybe_rare_ == nullptr || !maybe_rare_->awaits_start) return;
    server.metrics.Started(method()->rpc);
  }
  const uint64_t elapsed_ns = io()->now_ns() - latency_.started_ns;
  server.metrics.Handled(method()->rpc, code, elapsed_ns);
  if (code == KW_OK || elapsed_ns < kWaitNsMin || method()->type != RpcType::kUnary) return;
  if (handler_ != nullptr && method()->rpc != Rpc::kAuthenticate) return;  // A lock waits by design.
  if (latency_.is_known_to_host && (maybe_call_ == nullptr || !maybe_call_->is_waiting)) return;
  server.refusals.observed.Tell(server, caller(), method()->path, code, latency_.started_ns, io()->now_ns());
}

void Stream::Orphan() {
  if (maybe_call_ != nullptr) session_->account().Leave(maybe_call_);
  maybe_call_ = nullptr;
  token_question_.reset();
  if (handler_ != nullptr) handler_->Stop();
}

// ---- the request head -----------------------------------------------------------------------------

bool Stream::OnHeader(const HeadField& field) {
  head_bytes_ += field.name.size() + field.value.size() + 32;
  if (head_bytes_ > kHeaderListBytesMax) return true;  // Answered as a whole.
  if (!head_.Take(field)) return false;
  const bool is_token_field = field.says == HeadField::Says::kToken;
  if (is_token_field || field.says == HeadField::Says::kAuthorization) {
    TakeToken(RemoveBearerScheme(field.value), is_token_field);
  }
  return true;
}

void Stream::TakeToken(std::string_view token, bool is_own_field) {
  if (has_token_field_ || (has_token_ && !is_own_field)) return;  // The first one counts.
  has_token_ = true;
  has_token_field_ = is_own_field;
  token_user_ = session_->connection()->known_tokens().Find(token, io()->now_ns(),
                                                            io()->server().identity_changes.generation);
  if (token_user_ == nullptr) rare().token = token;
}

void Stream::OnHeadersEnd() {
  has_head_ = true;
  const std::string& trace = head_.text().trace;
  if (!trace.empty()) rare().address_and_trace = session_->connection()->address() + trace;
  // With HPACK each of its fields may have come as one byte.
  if (head_.has_text() || maybe_rare_ != nullptr) Keep(std::min(head_bytes_, kHeaderListBytesMax));
  if (head_bytes_ > kHeaderListBytesMax) {
    RefuseHttp(431);
  } else if (!head_.IsComplete()) {
    nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, id_, NGHTTP2_PROTOCOL_ERROR);
    is_finished_ = true;
  } else if (head_.is_grpc() && !session_->serves_grpc()) {
    RefuseHttp(404);
  } else if (head_.is_grpc()) {
    latency_.started_ns = io()->now_ns();
    StartGrpc();
  } else {
    StartHttp();
  }
  WatchArrival();
}

// Without a body, so that the stream is over whatever the client reads.
void Stream::RefuseHttp(int status) {
  HttpResponse response;
  response.status = status;
  Respond(std::move(response));
  head_.DropText();
}

void Stream::StartHttp() {
  if (head_.is_post() && method() != nullptr) {
    return Refuse(
        {KW_INVALID_ARGUMENT, "invalid gRPC request content-type \"" + head_.text().content_type + "\""},
        "415");
  }
  if (session_->account().MustRefuse(0)) return RefuseHttp(429);
  is_head_only_ = head_.text().http_method == "HEAD";
  HttpRequest request;
  request.method = head_.is_post() ? std::string_view("POST") : head_.text().http_method;
  request.target = method() == nullptr ? head_.text().path : method()->path;
  request.host = head_.text().authority;
  request.fields.assign(head_.text().fields.begin(), head_.text().fields.end());
  query_ = std::make_unique<HttpQuery>(session_->connection(), this);
  query_->Start(request);
  head_.DropText();
}

bool Stream::CheckStart() {
  Server& server = io()->server();
  if (session_->connection()->identity_status().code != KW_OK) {
    Finish(session_->connection()->identity_status());
    return false;
  }
  if (method() == nullptr) {
    Refuse({KW_UNIMPLEMENTED, UnknownMethodText(head_.text().path)});
    return false;
  }
  is_started_ = true;
  server.metrics.Started(method()->rpc);
  if (method()->type != RpcType::kUnary) server.metrics.streams.Add();
  if (head_.encoding() == RequestHead::Encoding::kOther) {
    Refuse({KW_UNIMPLEMENTED,
            "grpc: Decompressor is not installed for grpc-encoding \"" + head_.text().encoding + "\""});
    return false;
  }
  if (server.is_learner() && !method()->serves_on_learner) {
    Finish(FromDetail(KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER));
    return false;
  }
  if (IsPrematureHealthCheck()) {
    Finish({KW_UNAVAILABLE, kStillStarting});
    return false;
  }
  if (head_.is_client_version_odd()) {
    Refuse({KW_INVALID_ARGUMENT, "etcdserver: invalid client api version"});
    return false;
  }
  if (session_->account().MustRefuse(0)) {
    Finish({KW_RESOURCE_EXHAUSTED,
            "too many open requests on this connection. Close some requests, or raise client_buffer_bytes."});
    return false;
  }
  if (LacksRequiredLeader()) {
    Finish(FromDetail(KW_DETAIL_NO_LEADER));
    return false;
  }
  return true;
}

void Stream::StartGrpc() {
  if (!head_.text().error.empty()) return Refuse({KW_INTERNAL, head_.text().error}, "400");
  if (!head_.is_post()) {
    return Refuse({KW_INTERNAL, "Received a HEADERS frame with :method \"" + head_.text().http_method +
                                    "\" which should be POST"},
                  "405");
  }
  // Browsers use HTTP/2 only with TLS, where they always send Sec-Fetch-Site.
  if (head_.is_from_own_page() && io()->server().mounts.confines_pages()) {
    return Refuse({KW_PERMISSION_DENIED,
                   "web pages of this node may not call gRPC methods, because an [[http]] plugin such as the "
                   "read-only console restricts them"},
                  "403");
  }
  if (AwaitStartedMember() || !CheckStart()) return;
  SetTimers();
  if (session_->is_local()) AdoptRecipeUser();
  if (has_token_ && token_user_ == nullptr && !IsForEverybody(method()->rpc)) {
    token_question_ = std::make_unique<TokenQuestion>(this, std::move(rare().token));
  } else {
    StartHandler();
  }
}

void Stream::AdoptRecipeUser() {
  TokenUserPtr maybe_user = session_->connection()->local_client().FindTokenUser(id_);
  if (maybe_user == nullptr) return;
  token_user_ = std::move(maybe_user);
  rare().is_recipe_step = true;
}

bool Stream::OutlivesToken() {
  return token_user_->is_of_password() && !io()->server().options.streams_end_with_token;
}

bool Stream::IsRequestLate() {
  return token_user_ != nullptr && io()->now_ns() >= token_user_->expires_ns && !is_recipe_step() &&
         method()->type != RpcType::kBidiStream && !IsForEverybody(method()->rpc);
}

bool Stream::CountAsOpen() {
  const Rpc rpc = method()->rpc;
  if (method()->type == RpcType::kUnary || rpc == Rpc::kSnapshot || rpc == Rpc::kRangeStream) return true;
  if (!AddOpenBytes(kOpenStreamBytes + kept_bytes_ - kStreamBytes)) return false;
  session_->account().requests().Remove(std::exchange(kept_bytes_, 0));
  return true;
}

bool Stream::AddOpenBytes(size_t bytes) {
  if (const Status status = session_->account().AddStreamBytes(bytes); status.code != KW_OK) {
    Finish(status);
    return false;
  }
  open_bytes_ += bytes;
  return true;
}

void Stream::StartHandler() {
  if (!CountAsOpen()) return;
  handler_ = MakeStreamHandler(this);
  // A unary RPC without a handler needs no timer: StartUnary() checks its token.
  if (handler_ == nullptr || token_user_ == nullptr || token_user_->principal.kind == KW_CALLER_ANONYMOUS) return;
  const Rpc rpc = method()->rpc;
  // These send the data of one moment, at which the token was valid. etcd's clients cannot resume them.
  const bool is_download = rpc == Rpc::kSnapshot || rpc == Rpc::kRangeStream;
  if (is_finished_ || is_recipe_step() || IsForEverybody(rpc) || (is_download && token_user_->is_of_password())) {
    return;
  }
  handler_ = std::make_unique<TokenMonitor>(this, std::move(handler_), token_user_, [this] { OnTokenInvalid(); });
  StreamTimer& timer = rare().expiry_timer;
  timer.stream = this;
  timer.fire = [](TimerWheel::Timer* fired) { static_cast<StreamTimer*>(fired)->stream->OnTokenInvalid(); };
  if (token_user_->expires_ns != UINT64_MAX && !OutlivesToken()) io()->timers().Set(&timer, token_user_->expires_ns);
}

// Only the status tells the client. Several clients crash on a watch response that they did not request.
void Stream::OnTokenInvalid() {
  // Clients take this error to mean that nothing was changed, so a write that is in flight must finish first.
  // Otherwise a client could hold a lock although its request was refused.
  if (handler_ != nullptr && handler_->IsAwaitingWrite()) {
    return io()->timers().Set(&rare().expiry_timer, io()->now_ns() + TimerWheel::kTickNs);
  }
  const bool can_log_in_again = token_user_->is_of_password() || token_user_->token.starts_with(kLoginPrefix);
  if (!can_log_in_again) {
    const bool has_expired = io()->now_ns() + kExpirySlackNs >= token_user_->expires_ns;
    return Finish(InvalidToken(token_user_->token,
                               has_expired ? "expired: the token has expired" : "other: the token is no longer valid"));
  }
  Status status = FromDetail(KW_DETAIL_INVALID_AUTH_TOKEN);
  // etcd's clients log in again and resume a watch after Unavailable. Unauthenticated would end it permanently.
  if (method()->type == RpcType::kBidiStream) status.code = KW_UNAVAILABLE;
  Finish(status);
}

void Stream::OnTokenJudged(TokenUserPtr maybe_user, const Status& status) {
  const std::unique_ptr<TokenQuestion> question = std::move(token_question_);
  // One that is nobody's any more is refused by the kernel, which knows whether users count.
  const bool is_nobodys = maybe_user != nullptr && maybe_user->principal.kind == KW_CALLER_ANONYMOUS;
  if (is_nobodys || status.code == KW_UNAUTHENTICATED) TellLogin({}, {KW_UNAUTHENTICATED, {}});
  if (status.code != KW_OK) return Finish(status);
  token_user_ = std::move(maybe_user);
  StartHandler();
  Resume();
}

void Stream::SetTimers() {
  if (head_.timeout_ns() != 0) {
    deadline_ns_ = io()->now_ns() + head_.timeout_ns();
    io()->timers().Set(&deadline_timer_, deadline_ns_);
  }
  if (head_.wants_leader() && method()->type != RpcType::kUnary) {
    StreamTimer& timer = rare().leader_timer;
    timer.stream = this;
    timer.fire = [](TimerWheel::Timer* fired) { static_cast<StreamTimer*>(fired)->stream->OnLeaderTick(); };
    io()->timers().Set(&timer, io()->now_ns() + kLeaderTickNs);
  }
}

void Stream::OnDeadline() {
  if (is_http_) return StopRequest();
  Finish({KW_DEADLINE_EXCEEDED, "context deadline exceeded"});
}

void Stream::OnLeaderTick() {
  if (HasLostRequiredLeader()) {
    Finish(FromDetail(KW_DETAIL_NO_LEADER));
    return;
  }
  io()->timers().Set(&rare().leader_timer, io()->now_ns() + kLeaderTickNs);
}

// ---- arrival --------------------------------------------------------------------------------------

// A stream of messages may rest, but not in the middle of one.
bool Stream::IsArriving() const {
  if (!has_head_) return true;
  if (is_finished_ || is_half_closed) return false;
  // The body of one that is answered already may rest.
  if (!head_.is_grpc()) return !is_http_ && query_ != nullptr && query_->wants_body();
  if (is_held() || message_place.has_value()) return false;
  if (method()->type != RpcType::kBidiStream) return true;
  return !in_.empty() && handler_->WantsMessages();
}

void Stream::WatchArrival() {
  if (!IsArriving()) return io()->timers().Clear(&arrival_timer_);
  if (arrival_timer_.is_set()) return;
  arrival_begin_ns_ = io()->now_ns();
  io()->timers().Set(&arrival_timer_, arrival_begin_ns_ + io()->server().options.receive_timeout_ns);
}

void Stream::OnArrivalDeadline() {
  if (!IsArriving()) return;
  // Time in which the node itself does not read does not count.
  const uint64_t begin_ns = std::max(arrival_begin_ns_, session_->connection()->reading_since_ns());
  const uint64_t bytes = has_head_ ? in_.size() : head_bytes_;
  const uint64_t end_ns =
      begin_ns + io()->server().options.receive_timeout_ns + bytes * (1'000'000'000 / kReceiveBytesPerSecond);
  if (io()->now_ns() < end_ns) return io()->timers().Set(&arrival_timer_, end_ns);
  if (!io()->server().is_under_pressure()) {
    return io()->timers().Set(&arrival_timer_, io()->now_ns() + io()->server().options.receive_timeout_ns);
  }
  // In the middle of a head nothing else can be told or heard.
  if (!has_head_) return session_->connection()->Close();
  if (query_ != nullptr) return query_->OnBodyLate();
  Finish(FromDetail(KW_DETAIL_TIMEOUT));
}

// ---- messages -------------------------------------------------------------------------------------

void Stream::OnData(const uint8_t* bytes, size_t count, bool is_of_last_frame) {
  if (is_finished_ || !head_.is_grpc()) {
    nghttp2_session_consume_stream(session_->raw(), id_, count);
    const bool is_wanted = !is_finished_ && query_ != nullptr && query_->wants_body();
    arrival_begin_ns_ += count * (1'000'000'000 / kReceiveBytesPerSecond);  // See OnArrivalDeadline().
    if (is_wanted) query_->OnBody({reinterpret_cast<const char*>(bytes), count});
    return;
  }
  Account& account = session_->account();
  if (account.MustRefuse(count)) {
    io()->MakeRoom();
    Finish({KW_RESOURCE_EXHAUSTED,
            "unfinished requests have used up this connection's memory. Close some requests, or raise "
            "client_buffer_bytes."});
    return;
  }
  in_.Append(bytes, count);
  account.requests().Add(count);
  if (!is_of_last_frame) unconsumed_bytes_ += count;
  ProcessMessages();
}

void Stream::ProcessMessages() {
  if (is_processing_ || is_held()) return;
  is_processing_ = true;
  size_t frame_bytes = 0;
  // A unary message is left in place: its request will point into it.
  while (!is_finished_ && (handler_ == nullptr || handler_->WantsMessages()) && HasMessage(&frame_bytes)) {
    if (handler_ == nullptr) {  // What comes after it is not wanted.
      session_->account().requests().Remove(in_.size() - frame_bytes);
      in_.Shorten(in_.size() - frame_bytes);
      break;
    }
    if (IsRequestLate() && !handler_->IsAwaitingWrite()) {
      OnTokenInvalid();
      break;
    }
    if (!io()->MayHandle(this)) break;
    kw_slice message = {};
    if (!Unpack(frame_bytes, &message) || !KeepRequest(message.len)) break;
    io()->OnHandled(kMessageBytes);
    io()->messages().OnReceived(method()->rpc);
    handler_->OnMessage(message);
    in_.Consume(frame_bytes);
    io()->timers().Clear(&arrival_timer_);  // The next one has a time of its own.
    session_->account().requests().Remove(frame_bytes);
    if (maybe_rare_ != nullptr) maybe_rare_->inflated.Reset(0);
  }
  is_processing_ = false;
  if (in_.empty()) in_.Reset(kStreamBytes);  // It may rest for long.
  if (is_finished_) DropInput();
  WatchArrival();
  const bool waits = handler_ != nullptr && (message_place.has_value() || !handler_->WantsMessages());
  if ((is_finished_ || !waits) && unconsumed_bytes_ != 0) {
    nghttp2_session_consume_stream(session_->raw(), id_, unconsumed_bytes_);
    unconsumed_bytes_ = 0;
  }
}

void Stream::Resume() {
  if (is_processing_ || is_finished_) return;
  ProcessMessages();
  if (is_half_closed && !is_finished_) OnEnd();
  session_->Changed();
}

bool Stream::RefuseTooLarge(size_t bytes) {
  const size_t bytes_max = io()->server().options.receive_bytes_max();
  Refuse({KW_RESOURCE_EXHAUSTED, "grpc: received message larger than max (" + std::to_string(bytes) +
                                     " vs. " + std::to_string(bytes_max) + ")"});
  return false;
}

bool Stream::HasMessage(size_t* frame_bytes) {
  if (in_.size() < kPrefixBytes) return false;
  const uint8_t* const head = in_.data();
  const size_t bytes = size_t{head[1]} << 24 | size_t{head[2]} << 16 | size_t{head[3]} << 8 | head[4];
  if (bytes > io()->server().options.receive_bytes_max()) return RefuseTooLarge(bytes);
  if (head[0] == 1 && head_.encoding() != RequestHead::Encoding::kGzip) {
    Refuse({KW_INTERNAL, "grpc: compressed flag set with identity or empty encoding"});
    return false;
  }
  if (head[0] > 1) {
    Refuse({KW_INTERNAL, "grpc: received unexpected payload format " + std::to_string(head[0])});
    return false;
  }
  *frame_bytes = kPrefixBytes + bytes;
  return in_.size() >= *frame_bytes;
}

void Stream::Keep(size_t bytes) {
  kept_bytes_ += bytes;
  session_->account().requests().Add(bytes);
}

// The one request of a stream, of which its handler keeps parts: the name of a lock is in keys, ranges and a watch.
bool Stream::KeepRequest(size_t message_bytes) {
  if (method()->type == RpcType::kBidiStream) return true;
  const size_t bytes = kKeptTimes * message_bytes;
  if (open_bytes_ != 0) return AddOpenBytes(bytes);
  if (session_->account().requests().HasRoomFor(bytes)) {
    Keep(bytes);
    return true;
  }
  io()->MakeRoom();
  Finish({KW_RESOURCE_EXHAUSTED, "cannot accept a request of " + std::to_string(message_bytes) +
                                     " bytes: open requests have used up this connection's memory. Close "
                                     "some requests, or raise client_buffer_bytes."});
  return false;
}

bool Stream::Unpack(size_t frame_bytes, kw_slice* message) {
  *message = {in_.data() + kPrefixBytes, frame_bytes - kPrefixBytes};
  if (in_.data()[0] == 0) return true;
  const size_t bytes_max = io()->server().options.receive_bytes_max();
  Buffer& inflated = rare().inflated;
  inflated.Reset(0);
  const Inflated outcome = GzipDecompress(*message, bytes_max, &inflated);
  io()->OnHandled(kPackedMessageBytes + inflated.size());
  switch (outcome) {
    case Inflated::kOk:
      *message = inflated.slice();
      return true;
    case Inflated::kTooLarge:
      return RefuseTooLarge(bytes_max + 1);
    case Inflated::kCorrupt:
      break;
  }
  Refuse({KW_INTERNAL, "grpc: failed to decompress the received message"});
  return false;
}

void Stream::OnEnd() {
  WatchArrival();
  if (is_finished_) return;
  if (!head_.is_grpc()) {
    if (query_ != nullptr && query_->wants_body()) query_->OnBodyEnd();
    return;
  }
  if (is_held() || message_place.has_value()) return;
  if (handler_ == nullptr) return StartUnary();
  if (in_.size() < kPrefixBytes) {  // As for Go's gRPC, a part of a head is nothing.
    handler_->OnHalfClose();
  } else if (handler_->WantsMessages()) {
    Refuse({method()->type == RpcType::kUnary ? KW_UNKNOWN : KW_INTERNAL, "unexpected EOF"});
  }
}

void Stream::StartUnary() {
  kw_slice message = {};
  size_t frame_bytes = 0;
  if (!HasMessage(&frame_bytes)) {
    return Refuse(
        {KW_UNKNOWN, in_.size() < kPrefixBytes ? "EOF" : "unexpected EOF"});  // Unless it was refused.
  }
  if (IsRequestLate()) return OnTokenInvalid();
  io()->messages().OnReceived(method()->rpc);
  const bool is_packed = in_.data()[0] != 0;
  if ((is_packed && !io()->MayHandle(this)) || !Unpack(frame_bytes, &message)) return;
  Server& server = io()->server();
  if (method()->is_limited && message.len > server.options.request_bytes_max()) {
    Refuse(FromDetail(KW_DETAIL_REQUEST_TOO_LARGE));
    return;
  }
  Account& account = session_->account();
  Call* const call = io()->NewCall(&account, this, method()->rpc);
  const bool is_inflated = maybe_rare_ != nullptr && !maybe_rare_->inflated.empty();
  account.requests().Remove(in_.size());
  call->input.Swap(is_inflated ? maybe_rare_->inflated : in_);
  if (is_inflated) in_.Reset(0);
  call->input_bytes = call->input.size();
  account.requests().Add(call->input_bytes);
  const Status status = StartUnaryCall(this, call, message);
  if (status.code == KW_OK && !is_finished_) {
    maybe_call_ = call;
    call->arrived_ns = latency_.started_ns;
    Submit(call);
    return;
  }
  // Refused, or answered without the kernel.
  io()->FreeCall(call);
  if (status.code != KW_OK) return Refuse(status);
  if (!is_finished_) Finish(status);
}

void Stream::Submit(Call* call) {
  kw_caller& caller = call->request.caller;
  caller = this->caller();
  // As in etcd, any verified certificate may read what all users may. Patroni 3 lists the members before it logs in.
  const bool is_for_any_user = method()->rpc == Rpc::kMemberList || method()->rpc == Rpc::kStatus;
  if (is_for_any_user && caller.kind == KW_CALLER_ANONYMOUS && !has_token_ && session_->connection()->has_certificate()) {
    caller.kind = KW_CALLER_USER;
    caller.name = Slice("(client certificate)");
  }
  // The connection may be gone before the kernel is done; its address stays.
  const auto keep = [call](const uint8_t** bytes, size_t count) {
    if (count == 0) return;
    auto* const copy = call->arena.Array<uint8_t>(count);
    std::memcpy(copy, *bytes, count);
    *bytes = copy;
  };
  keep(&caller.name.ptr, caller.name.len);
  if (caller.trace_bytes != 0) keep(&caller.address.ptr, caller.address.len + caller.trace_bytes);
  if (is_redirectable()) call->request.flags |= KW_REQ_REDIRECTABLE;
  if (head_.is_of_migration()) call->request.flags |= KW_REQ_MIGRATION;
  if (head_.is_of_restore()) call->request.flags |= KW_REQ_RESTORING;
  if (head_.accepts_closed()) call->request.flags |= KW_REQ_ACCEPTS_CLOSED;
  latency_.is_known_to_host = true;
  call->account->Submit(call);
}

void Stream::OnCallDone(Call* call) {
  maybe_call_ = nullptr;
  if (is_finished_) return;
  if (call->detail == KW_DETAIL_REPLY_TOO_LARGE && CanBeChunked(*call)) {
    handler_ = StartLargeRange(this, call->range);
    return;
  }
  if (call->code != KW_OK || call->reply == nullptr) {
    Status status = call->status();
    if (status.code == KW_OK) status = {KW_INTERNAL, "internal error: the kernel sent no reply"};
    if (ShouldRedirect(status.detail)) return Redirect(View(call->input.slice()));
    Finish(status);
    return;
  }
  FinishUnaryCall(this, call);
}

void Stream::OnReset() {
  if (!is_finished_) RecordEnd(KW_CANCELLED);
  is_finished_ = true;
  Orphan();
}

void Stream::Drain() {
  if (is_http_ && deadline_timer_.is_set()) return StopRequest();
  if (handler_ == nullptr || is_finished_) return;
  // A call that ends by itself, such as a login or a single renewal, gets the grace period.
  const Rpc rpc = method()->rpc;
  const bool is_short = method()->type == RpcType::kUnary ? rpc != Rpc::kLock && rpc != Rpc::kCampaign
                                                          : rpc == Rpc::kLeaseKeepAlive && is_half_closed;
  if (!is_short) Finish(FromDetail(KW_DETAIL_STOPPED));
}

Status NoRequest(const Stream& stream) {
  if (stream.method()->type == RpcType::kUnary) return {KW_UNKNOWN, "EOF"};
  return {KW_INTERNAL, "cardinality violation: received no request message from non-client-streaming RPC"};
}

}  // namespace keyway::api_etcd
