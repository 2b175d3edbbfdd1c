// SPDX-License-Identifier: Apache-2.0
#include "gateway/gateway.h"

#include <utility>

#include "etcd/rpc.pb.h"
#include "gateway/json_transcoder.h"
#include "sockets/connection.h"
#include "text/quote_json.h"

namespace keyway::api_etcd {
namespace {

// Beside those of methods.h, as in etcd.
constexpr std::pair<std::string_view, Rpc> kOlderPaths[] = {
    {"/v3/kv/lease/revoke", Rpc::kLeaseRevoke},
    {"/v3/kv/lease/timetolive", Rpc::kLeaseTimeToLive},
    {"/v3/kv/lease/leases", Rpc::kLeaseLeases},
};

// Takes less than a millisecond.
constexpr size_t kTranslatedAtOnceMax = 32 << 10;

bool IsSpace(char character) {
  return character == ' ' || character == '\t' || character == '\n' || character == '\r';
}

std::string ErrorJson(const Status& status) {
  return "{\"code\":" + std::to_string(status.code) + ",\"message\":" + QuoteJson(status.text) + "}";
}

}  // namespace

std::string_view RpcOfPath(std::string_view path) {
  for (const auto& [older, rpc] : kOlderPaths) {
    if (path == older) return MethodOf(rpc).path;
  }
  for (size_t i = 0; i < kRpcCount; ++i) {
    const Method& method = MethodOf(static_cast<Rpc>(i));
    if (!path.empty() && path == method.json_path) return method.path;
  }
  return {};
}

int HttpStatusOf(int32_t code) {
  switch (code) {
    case KW_OK:
      return 200;
    case KW_CANCELLED:
      return 499;
    case KW_INVALID_ARGUMENT:
    case KW_FAILED_PRECONDITION:
    case KW_OUT_OF_RANGE:
      return 400;
    case KW_DEADLINE_EXCEEDED:
      return 504;
    case KW_NOT_FOUND:
      return 404;
    case KW_ALREADY_EXISTS:
    case KW_ABORTED:
      return 409;
    case KW_PERMISSION_DENIED:
      return 403;
    case KW_UNAUTHENTICATED:
      return 401;
    case KW_RESOURCE_EXHAUSTED:
      return 429;
    case KW_UNIMPLEMENTED:
      return 501;
    case KW_UNAVAILABLE:
      return 503;
    default:
      return 500;
  }
}

HttpResponse ErrorResponse(const Status& status) {
  HttpResponse response;
  response.status = HttpStatusOf(status.code);
  response.content_type = "application/json";
  response.body = ErrorJson(status);
  if (status.code == KW_UNAUTHENTICATED) {
    // etcd sends the error message as the challenge. The encoding keeps line breaks out of the header.
    response.challenge = status.text.empty() ? "Bearer" : PercentEncode(status.text);
  }
  return response;
}

// ---- the body -------------------------------------------------------------------------------------

void JsonObjects::Add(std::string_view text) {
  text_.erase(0, begin_);
  at_ -= begin_;
  begin_ = 0;
  text_.append(text);
}

bool JsonObjects::Next(std::string_view* object) {
  for (; at_ < text_.size(); ++at_) {
    const char character = text_[at_];
    if (is_in_string_) {
      if (!is_escaped_ && character == '"') is_in_string_ = false;
      is_escaped_ = !is_escaped_ && character == '\\';
    } else if (character == '"') {
      is_in_string_ = true;
    } else if (character == '{') {
      ++depth_;
    } else if (character == '}' && depth_ != 0 && --depth_ == 0) {
      ++at_;
      *object = std::string_view(text_).substr(begin_, at_ - begin_);
      begin_ = at_;
      return true;
    }
  }
  return false;
}

std::string_view JsonObjects::rest() const {
  std::string_view rest = std::string_view(text_).substr(begin_);
  while (!rest.empty() && IsSpace(rest.front())) rest.remove_prefix(1);
  while (!rest.empty() && IsSpace(rest.back())) rest.remove_suffix(1);
  return rest;
}

// ---- one request ----------------------------------------------------------------------------------

GatewayCall::GatewayCall(Connection* connection, std::string_view rpc, LocalCall::Metadata metadata,
                         HttpExchange* exchange)
    : connection_(connection),
      exchange_(exchange),
      rpc_(rpc),
      signature_(SignatureOf(rpc)),
      metadata_(std::move(metadata)) {}

GatewayCall::~GatewayCall() {
  for (Translation* const under_way : {maybe_request_, maybe_response_}) {
    if (under_way != nullptr) under_way->maybe_owner = nullptr;
  }
  connection_->account().requests().Remove(counted_bytes_);
  connection_->account().answers().Remove(transcoder_bytes_);
}

LocalCall& GatewayCall::Begin() {
  if (call_ == nullptr) {
    call_ = std::make_unique<LocalCall>(&connection_->local_client(), rpc_, metadata_, this);
  }
  return *call_;
}

void GatewayCall::CountBody() {
  const size_t bytes = body_.bytes() + (call_ == nullptr ? 0 : call_->unsent_bytes());
  connection_->account().requests().Replace(counted_bytes_, bytes);
  counted_bytes_ = bytes;
}

void GatewayCall::OnBody(std::string_view bytes) {
  if (is_over_ || is_body_over_) return;
  Account& account = connection_->account();
  // Base64 makes four bytes of three. In a transaction of small operations, the field names take far more than the data.
  const size_t growth = rpc_ == MethodOf(Rpc::kTxn).path ? 10 : 2;
  const size_t bytes_max = connection_->io()->server().options.receive_bytes_max() * growth;
  const size_t unsent = call_ == nullptr ? 0 : call_->unsent_bytes();
  if (account.MustRefuse(bytes.size()) || unsent + body_.bytes() + bytes.size() > bytes_max) {
    return Fail({KW_RESOURCE_EXHAUSTED,
                 "the request is too large: a JSON body may have " + std::to_string(bytes_max) +
                     " bytes, and must fit into the connection's share of client_buffer_bytes. Send less data, or "
                     "raise request_bytes_max (--max-request-bytes)"});
  }
  body_.Add(bytes);
  CountBody();
  if (signature_.streams_requests) return TranslateStream();
  if (std::string_view object; is_websocket_ && body_.Next(&object)) {
    is_body_over_ = true;
    Translate(false, object);
  }
}

void GatewayCall::OnBodyEnd() {
  if (is_over_ || std::exchange(is_body_over_, true)) return;
  if (signature_.streams_requests) return TranslateStream();
  // An empty body stands for an empty message, and what follows the first object is not looked at.
  std::string_view object;
  if (!body_.Next(&object)) object = body_.rest();
  Translate(false, object.empty() ? "{}" : object);
}

// One after the other: they must stay in order.
void GatewayCall::TranslateStream() {
  std::string_view object;
  while (!is_over_ && !is_busy() && body_.Next(&object)) Translate(false, object);
  if (is_over_) return;
  CountBody();
  if (is_busy() || !is_body_over_) return;
  if (!body_.rest().empty()) {
    return Refuse({KW_INVALID_ARGUMENT, "Failed to decode request: unexpected EOF"});
  }
  Begin().EndSending();
}

void GatewayCall::OnBodyLate() {
  if (!is_over_) Fail(FromDetail(KW_DETAIL_TIMEOUT));
}

void GatewayCall::Translate(bool is_to_json, std::string_view input) {
  auto translation = std::make_unique<Translation>();
  translation->io = connection_->io();
  translation->maybe_owner = this;
  translation->account = &connection_->account();
  translation->is_to_json = is_to_json;
  translation->type = is_to_json ? signature_.response_type : signature_.request_type;
  translation->input = input;
  if (is_to_json) translation->maybe_transcoder = maybe_transcoder_;
  IoThread* const io = connection_->io();
  // A short part may complete a long field.
  if (translation->maybe_transcoder == nullptr && input.size() <= kTranslatedAtOnceMax && io->MayPack()) {
    io->OnPacked(input.size());
    translation->Translate();
    return Take(translation.get());
  }
  if (is_to_json) call_->Pause();
  (is_to_json ? maybe_response_ : maybe_request_) = translation.get();
  TranslateOnWorker(translation.release());
}

void GatewayCall::OnTranslated(Translation* translation) {
  (translation->is_to_json ? maybe_response_ : maybe_request_) = nullptr;
  const bool has_next = !translation->is_to_json && signature_.streams_requests;
  if (has_next) connection_->io()->MarkDirty(connection_);  // More of the body may have waited.
  Take(translation);
  if (has_next) TranslateStream();
}

void GatewayCall::Take(Translation* translation) {
  if (is_over_) return;
  if (translation->status.code != KW_OK) {
    if (!translation->is_to_json) return Refuse(translation->status);
    translation->status.code = KW_INTERNAL;
    return Fail(translation->status);
  }
  if (translation->maybe_transcoder != nullptr) return AddPart(std::move(translation->output));
  if (translation->is_to_json) return AddResult(std::move(translation->output));
  Begin().Send(translation->output);
  if (!signature_.streams_requests) call_->EndSending();
}

void GatewayCall::OnRoom() {
  if (call_ != nullptr && maybe_response_ == nullptr && exchange_->HasRoom()) call_->Resume();
}

void GatewayCall::OnLocalMessage(std::string_view message) {
  if (is_file_) return AddBlob(message);
  Translate(true, message);
}

void GatewayCall::OnLocalPart(std::string_view part, size_t bytes_left) {
  if (maybe_transcoder_ == nullptr) {
    maybe_transcoder_ = std::make_shared<JsonTranscoder>(Descriptors().FindMessageTypeByName(signature_.response_type),
                                                         part.size() + bytes_left);
  }
  Translate(true, part);
}

// A unary response leaves in parts. The message of a stream is collected, because clients parse each HTTP chunk or WebSocket
// frame alone. Only a message that would take too much memory leaves in parts, which a WebSocket does not allow.
void GatewayCall::AddPart(std::string json) {
  const bool is_done = maybe_transcoder_->is_done();
  if (signature_.streams_responses) {
    if (!std::exchange(is_within_message_, !is_done)) answer_ = "{\"result\":";
    answer_ += std::exchange(json, {});
    if (is_done) answer_ += "}\n";
    const Options& options = connection_->io()->server().options;
    const size_t bytes_max = __atomic_load_n(&options.memory.max_response_bytes, __ATOMIC_RELAXED) / 4;
    is_message_split_ |= answer_.size() > std::max(bytes_max, 2 * options.receive_bytes_max());
    if (is_message_split_ && is_websocket_) {
      return Fail({KW_RESOURCE_EXHAUSTED,
                   "the message is too large for a WebSocket. Watch with the option fragment, or "
                   "raise max_response_bytes."});
    }
    if (is_done || is_message_split_) json.swap(answer_);
    if (is_done) is_message_split_ = false;
  }
  const size_t buffered_bytes = maybe_transcoder_->buffered_bytes() + answer_.size();
  connection_->account().answers().Replace(std::exchange(transcoder_bytes_, buffered_bytes), buffered_bytes);
  if (is_done) maybe_transcoder_.reset();
  if (json.empty()) return call_->Resume();
  AddToStream(json);
}

void GatewayCall::AddBlob(std::string_view message) {
  etcdserverpb::SnapshotResponse piece;
  if (!piece.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
    return Fail({KW_INTERNAL, "internal error: a part of the snapshot is malformed"});
  }
  if (!piece.blob().empty()) AddToStream(piece.blob());
}

void GatewayCall::AddResult(std::string json) {
  if (!signature_.streams_responses) {
    answer_ = std::move(json);
    return call_->Resume();
  }
  AddToStream("{\"result\":" + json + "}\n");
}

void GatewayCall::AddToStream(std::string_view bytes) {
  if (has_answer_begun_) {
    exchange_->Append(bytes);
  } else {
    has_answer_begun_ = true;
    HttpResponse response;
    response.content_type = is_file_ ? "application/octet-stream" : "application/json";
    if (is_file_)
      response.headers.emplace_back("content-disposition", "attachment; filename=\"keyway-backup.db\"");
    response.is_open = true;
    response.body = bytes;
    exchange_->Respond(std::move(response));
  }
  if (exchange_->HasRoom()) {
    call_->Resume();
  } else {
    call_->Pause();
  }
}

void GatewayCall::OnLocalStatus(const Status& status) {
  if (status.code != KW_OK) return Fail(status);
  is_over_ = true;
  call_.reset();
  if (has_answer_begun_) return exchange_->End();
  HttpResponse response;
  response.content_type = "application/json";
  response.body = std::move(answer_);
  exchange_->Respond(std::move(response));
}

// Of a request that is none. Whose token it has was not asked.
void GatewayCall::Refuse(const Status& status) {
  kw_caller caller = {};
  caller.kind = KW_CALLER_ANONYMOUS;
  caller.address = Slice(connection_->address());
  Server& server = connection_->io()->server();
  const uint64_t now_ns = connection_->io()->now_ns();
  server.refusals.observed.Tell(server, caller, rpc_, status.code, now_ns, now_ns);
  if (signature_.streams_requests) return Fail(status);
  // The RPC has not begun, so the error is not wrapped as an element of a response stream.
  is_over_ = true;
  exchange_->Respond(ErrorResponse(status));
}

// Of a stream, an error is a line like each result.
void GatewayCall::Fail(const Status& status) {
  is_over_ = true;
  call_.reset();
  const std::string line = "{\"error\":" + ErrorJson(status) + "}\n";
  const bool takes_error_line = signature_.streams_responses && !is_file_;
  if (has_answer_begun_ && !takes_error_line) return exchange_->Abort();
  if (has_answer_begun_) {
    exchange_->Append(line);
    return exchange_->End();
  }
  HttpResponse response = ErrorResponse(status);
  if (signature_.streams_responses && !is_file_) response.body = line;
  exchange_->Respond(std::move(response));
}

}  // namespace keyway::api_etcd
