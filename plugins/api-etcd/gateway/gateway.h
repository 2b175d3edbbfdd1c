// SPDX-License-Identifier: Apache-2.0
//
// etcd's HTTP/JSON gateway: POST /v3/..., one path for each RPC. The request is translated and then asked through
// the connection's LocalClient.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "http1/http_exchange.h"
#include "gateway/json_messages.h"
#include "gateway/local_client.h"
#include "gateway/translation.h"

namespace keyway::api_etcd {

// This path returns the blobs of the RPC Snapshot as a file instead of JSON.
inline constexpr std::string_view kBackupPath = "/v3/keyway/backup";

// The RPC behind a path of the gateway, as "/service/method"; empty if there is none.
std::string_view RpcOfPath(std::string_view path);

// The HTTP status of a gRPC code, as etcd's gateway has it.
int HttpStatusOf(int32_t code);
// `status` as the gateway tells of an error.
HttpResponse ErrorResponse(const Status& status);

// The JSON objects of a body that comes in pieces.
class JsonObjects {
 public:
  void Add(std::string_view text);
  // The next whole one; false: more is needed. Valid until the next Add().
  bool Next(std::string_view* object);
  // What is left without the space around it: part of an object, or no object at all.
  std::string_view rest() const;
  // Kept at this time.
  size_t bytes() const { return text_.size(); }

 private:
  std::string text_;
  size_t begin_ = 0;  // Of what was not given out yet.
  size_t at_ = 0;     // Up to here it was looked at.
  size_t depth_ = 0;
  bool is_in_string_ = false;
  bool is_escaped_ = false;
};

// One request. Destroying it cancels its RPC.
class GatewayCall final : public LocalCallOwner, public TranslationOwner {
 public:
  GatewayCall(Connection* connection, std::string_view rpc, LocalCall::Metadata metadata,
              HttpExchange* exchange);
  ~GatewayCall();

  // Makes the response a download of the snapshot. Call it before the body arrives.
  void SendAsFile() { is_file_ = true; }
  // The body of a WebSocket has no end, so an RPC with one request then starts after the first object.
  void ReadFromWebSocket() { is_websocket_ = true; }

  // The request's body, which may come while the answer already goes out.
  void OnBody(std::string_view bytes);
  void OnBodyEnd();
  // The body has not come in time.
  void OnBodyLate();
  // More of the body should wait.
  bool is_busy() const { return maybe_request_ != nullptr; }
  // The client has taken some of the answer.
  void OnRoom();

  void OnLocalMessage(std::string_view message) override;
  bool TakesParts() const override { return !is_file_; }
  void OnLocalPart(std::string_view part, size_t bytes_left) override;
  void OnLocalStatus(const Status& status) override;
  void OnTranslated(Translation* translation) override;

 private:
  // Take() follows, for a short message mostly at once.
  void Translate(bool is_to_json, std::string_view input);
  void Take(Translation* translation);
  void TranslateStream();
  void AddResult(std::string json);
  void AddPart(std::string json);
  void AddBlob(std::string_view message);
  void AddToStream(std::string_view bytes);
  // Begins the RPC, whose time starts then, if it has not begun.
  LocalCall& Begin();
  void Fail(const Status& status);
  void Refuse(const Status& status);
  void CountBody();

  Connection* const connection_;
  HttpExchange* const exchange_;
  const std::string_view rpc_;
  const RpcSignature signature_;
  const LocalCall::Metadata metadata_;
  std::unique_ptr<LocalCall> call_;  // NULL before and after the RPC.
  bool is_over_ = false;             // The answer is complete.
  JsonObjects body_;
  size_t counted_bytes_ = 0;  // Of the body, as the account knows it.
  bool is_body_over_ = false;
  Translation* maybe_request_ = nullptr;   // That the thread works on,
  Translation* maybe_response_ = nullptr;  // and this.
  std::string answer_;                     // Of a unary RPC, or the incomplete message of a stream.
  // Set from the first part of a long response until its JSON is complete.
  std::shared_ptr<JsonTranscoder> maybe_transcoder_;
  size_t transcoder_bytes_ = 0;  // Its buffer and its collected output, as the account knows it.
  bool is_within_message_ = false;  // The JSON of a stream's message has begun.
  bool is_message_split_ = false;   // A part of it has been sent.
  bool has_answer_begun_ = false;
  bool is_file_ = false;
  bool is_websocket_ = false;
};

}  // namespace keyway::api_etcd
