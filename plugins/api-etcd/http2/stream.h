// SPDX-License-Identifier: Apache-2.0
//
// One request on an HTTP/2 connection: gRPC framing, compression, deadlines and status, or a plain
// HTTP exchange.
#pragma once

#include <nghttp2/nghttp2.h>

#include <list>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "calls/account.h"
#include "http2/body.h"
#include "calls/call.h"
#include "calls/redirect_pacer.h"
#include "http1/http_routes.h"
#include "options.h"
#include "http2/request_head.h"
#include "sockets/timer_wheel.h"
#include "calls/token.h"

namespace keyway::api_etcd {

inline void PutPrefix(uint8_t* at, bool is_compressed, size_t bytes) {
  at[0] = is_compressed ? 1 : 0;
  at[1] = static_cast<uint8_t>(bytes >> 24);
  at[2] = static_cast<uint8_t>(bytes >> 16);
  at[3] = static_cast<uint8_t>(bytes >> 8);
  at[4] = static_cast<uint8_t>(bytes);
}

class Http2Session;
class Stream;

// The server's side of a streaming RPC. Destroyed with its stream.
class StreamHandler {
 public:
  virtual ~StreamHandler() = default;
  // A whole message, valid during the call.
  virtual void OnMessage(kw_slice message) = 0;
  // The client will send nothing more.
  virtual void OnHalfClose() = 0;
  // Bytes of the stream's body were handed to the connection.
  virtual void OnConsumed() {}
  // False: messages wait in the stream's window until Stream::Resume().
  virtual bool WantsMessages() const { return true; }
  // True while the handler waits for the result of a write. The expiry of the token does not interrupt this wait.
  [[nodiscard]] virtual bool IsAwaitingWrite() const { return false; }
  // The stream is over: gives back what it holds in the kernel. Nothing is called afterwards.
  virtual void Stop() = 0;
};

class Stream final : public CallOwner, public HttpExchange {
 public:
  Stream(Http2Session* session, int32_t id);
  ~Stream();
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;

  // ---- the client's side, from the session -----------------------------------------------------
  // False: the request is malformed.
  [[nodiscard]] bool OnHeader(const HeadField& field);
  void OnHeadersEnd();
  // `is_of_last_frame`: the client sends no further DATA frame on this stream.
  void OnData(const uint8_t* bytes, size_t count, bool is_of_last_frame);
  void OnEnd();
  void OnReset();  // closed before it was answered
  void Drain();    // the plugin stops
  // The whole response has been sent, but the request is incomplete.
  void OnEarlyResponseSent();

  // ---- the server's side -------------------------------------------------------------------------
  // False: a message of `bytes` bytes cannot be told, and the stream was finished with the error.
  [[nodiscard]] bool CheckLength(size_t bytes);
  // Room for one message of exactly `bytes` bytes; EndMessage() follows when it is filled.
  uint8_t* BeginMessage(size_t bytes);
  void EndMessage();
  // As BeginMessage(), but the message's pieces are appended to body(). Not compressed.
  void BeginPieces(size_t bytes);
  // Whether a message of that size is compressed: long ones, or many in a turn, would hold up the other connections.
  bool Compresses(size_t bytes) {
    return head_.encoding() == RequestHead::Encoding::kGzip && bytes <= kCompressedBytesMax && MayPack();
  }
  Body& body() { return body_; }
  // Lets what was written so far go out.
  void Send();
  // Ends the RPC with the status in the trailers.
  void Finish(const Status& status);
  // Ends a request that is none, of which the kernel never hears: the observers are told here. `http_status`, of
  // static storage, tells so beside the gRPC status.
  void Refuse(const Status& status, std::string_view http_status = {});
  void FinishOk() { Finish(Status{}); }
  // Reads the messages that waited.
  void Resume();

  void OnCallDone(Call* call) override;
  void Respond(HttpResponse response) override;
  void Append(std::string_view bytes) override;
  void End() override;
  void Abort() override;
  bool HasRoom() const override { return body_.pending_bytes() < kOutputBytesSoft; }

  IoThread* io();
  Http2Session* session() { return session_; }
  const Method* method() const { return head_.rpc(); }
  bool accepts_closed() const { return head_.accepts_closed(); }
  bool is_of_gateway() const { return head_.is_of_gateway(); }
  uint64_t deadline_ns() const { return deadline_ns_; }
  // Returns whether the client repeats this RPC on its next endpoint after TryAnotherEndpoint().
  bool is_redirectable() const;
  // `request` tells a repeated attempt from another request.
  RedirectPacer::Attempt DescribeAttempt(std::string_view request);
  // Returns whether an impaired member must check this login itself, because it cannot send the client elsewhere. That is
  // allowed only on a connection that `user` has used before, whose streams this member may have ended.
  bool IsStrandedLogin(std::string_view user);
  // Lets the watches stay that the client resumes after such a login.
  void KeepNextWatches();
  bool is_finished() const { return is_finished_; }
  // Who asks on it.
  kw_caller caller();
  // The answer of its TokenQuestion: whose its token is, or why the RPC ends.
  void OnTokenJudged(TokenUserPtr maybe_user, const Status& status);
  // Of a recipe: what the RPCs that it asks get from its client's metadata.
  const std::vector<std::pair<std::string, std::string>>& metadata() const { return head_.text().fields; }
  // NULL without a token.
  const TokenUserPtr& token_user() const { return token_user_; }
  // Returns whether the RPC goes on after its token has expired. It must have a token.
  bool OutlivesToken();
  // Tells the observers that somebody has shown a password, or a token that is not good: then `user` is empty.
  void TellLogin(std::string_view user, const Status& status, bool is_external = false);
  // Hands `call` to the kernel in its caller's name.
  void Submit(Call* call);

  // ---- for the session's data provider -----------------------------------------------------------
  enum class Output : uint8_t {
    kNone,
    kQueued,    // The whole reply waits in the session. See Http2Session::QueueShortReply().
    kBegun,     // The response head has been submitted.
    kDeferred,  // nghttp2 waits for more of the body.
  };
  Output output = Output::kNone;
  bool is_half_closed = false;
  Stream* next = nullptr;
  Stream* previous = nullptr;
  std::optional<std::list<Stream*>::iterator> message_place;  // Of IoThread, while a message waits there.
  int32_t id() const { return id_; }
  ssize_t ReadBody(size_t count, uint32_t* flags);
  // Writes `count` bytes of the body as DATA frames, of which the last has `flags`.
  void WriteFrames(size_t count, uint8_t flags);
  size_t unsent_bytes() const { return body_.pending_bytes(); }
  void SubmitHead();
  void SubmitTrailers();

 private:
  struct StreamTimer : TimerWheel::Timer {
    Stream* stream = nullptr;
  };

  // What few streams need.
  struct Rare {
    std::string token;              // Whose user is still to be found out.
    std::string address_and_trace;  // Of the client, if it has sent a traceparent; see kw_caller.
    Buffer inflated;                // The message that was compressed.
    Buffer to_compress;             // The one that is being written.
    std::string encoded_text;       // Of the error.
    std::string_view http_status;   // Of a request that is no RPC, see Refuse().
    StreamTimer leader_timer;  // Polls the state of the member.
    uint64_t held_until_ns = 0;  // The end of the wait for a starting member, or of the delay of a refusal.
    bool awaits_start = false;
    bool has_http_error = false;  // An HTTP request was answered with an error before its end.
    StreamTimer expiry_timer;  // Ends the RPC when its token expires.
    bool is_recipe_step = false;  // It has the user of a recipe, whose own stream monitors the token.
  };

  Rare& rare();
  std::string_view error_text() const {
    return maybe_rare_ == nullptr ? std::string_view("") : std::string_view(maybe_rare_->encoded_text);
  }
  void TakeToken(std::string_view token, bool is_own_field);
  void StartGrpc();
  void StartHttp();
  void RefuseHttp(int status);
  bool CheckStart();
  void SetTimers();
  void StartHandler();
  // Gives a step of a recipe the user that the recipe was started with.
  void AdoptRecipeUser();
  bool is_recipe_step() const { return maybe_rare_ != nullptr && maybe_rare_->is_recipe_step; }
  // Returns whether the token has expired between the head of a request and its message.
  bool IsRequestLate();
  // Ends the RPC, because its token is no longer valid.
  void OnTokenInvalid();
  void OnDeadline();
  // Tells the client to send no more of a request that has been answered.
  void StopRequest();
  void OnLeaderTick();
  void PollMember(uint64_t delay_ns, void (*fire)(TimerWheel::Timer*));
  bool IsPrematureHealthCheck();
  bool NeedsStartedMember();
  // Returns true if the RPC has to wait. StartGrpc() then runs again later.
  bool AwaitStartedMember();
  // Returns whether the RPC has not begun, so that its messages must wait.
  bool is_held() const { return token_question_ != nullptr || (maybe_rare_ != nullptr && maybe_rare_->awaits_start); }
  // These return whether a new RPC, or an open stream, ends with "no leader".
  bool LacksRequiredLeader();
  bool HasLostRequiredLeader();
  bool HasTokenToResume() const;
  // Returns whether the RPC requires a leader, and this member is impaired for lack of one.
  bool AwaitsLeader() const;
  bool ShouldRedirect(uint32_t detail);
  // Ends the RPC with TryAnotherEndpoint(), or with "no leader" if that becomes due first.
  void Redirect(std::string_view request);
  void SendRedirectWhenDue();
  // These are the two halves of Finish().
  void SetStatus(const Status& status);
  void SendStatus();
  bool IsArriving() const;
  // Gives what is still to come of the request, or of a message, its time.
  void WatchArrival();
  void OnArrivalDeadline();
  void ProcessMessages();
  // Whether a whole message is at the beginning of the input; then it takes `frame_bytes` of it. False: not
  // yet, or the stream was ended with an error.
  bool HasMessage(size_t* frame_bytes);
  bool MayPack();
  // Counts `bytes` as long as the stream lives.
  void Keep(size_t bytes);
  // Moves the cost of a stream that may stay open to stream_memory_bytes. False: the stream was ended with an error.
  bool CountAsOpen();
  bool AddOpenBytes(size_t bytes);
  bool KeepRequest(size_t message_bytes);
  // That message, unpacked if it is compressed. False: the stream was ended with an error.
  bool Unpack(size_t frame_bytes, kw_slice* message);
  bool RefuseTooLarge(size_t bytes);
  void StartUnary();
  // Passes the end of the RPC to the metrics, and to the host if it has waited here without reaching the kernel.
  void RecordEnd(int32_t code);
  void Orphan();
  void DropInput();
  void CountUnsent();
  bool HasShortReply() const;
  void SubmitTrailersOnly();
  nghttp2_nv MakeContentTypeField() const;

  Http2Session* const session_;
  const int32_t id_;
  RequestHead head_;
  size_t head_bytes_ = 0;
  size_t kept_bytes_ = 0;    // see Keep()
  size_t open_bytes_ = 0;    // see CountAsOpen()
  TokenUserPtr token_user_;  // NULL without a token, or if its user is still to be found out.
  uint64_t deadline_ns_ = 0;
  bool has_head_ = false;
  bool has_token_ = false;
  bool has_token_field_ = false;  // It counts more than `authorization`.
  bool is_started_ = false;       // counted in the metrics
  bool is_finished_ = false;  // the status is known
  bool is_http_ = false;
  bool is_processing_ = false;
  bool is_head_only_ = false;  // what the client wants of an answer over plain HTTP
  bool is_packing_ = false;    // the message that is being written
  struct {
    uint64_t started_ns = 0;        // When the head of the RPC arrived.
    bool is_known_to_host = false;  // The host has the request, or was told of its end.
  } latency_;

  Buffer in_;
  Account::Unread counted_unsent_;  // of the body, as the account knows it
  size_t unconsumed_bytes_ = 0;     // of the stream's receive window, held back
  Body body_;
  int32_t code_ = KW_OK;  // of the status
  std::unique_ptr<Rare> maybe_rare_;
  Call* maybe_call_ = nullptr;
  std::unique_ptr<StreamHandler> handler_;
  std::unique_ptr<HttpQuery> query_;
  std::unique_ptr<TokenQuestion> token_question_;  // The RPC begins after it.
  StreamTimer deadline_timer_;
  StreamTimer arrival_timer_;
  uint64_t arrival_begin_ns_ = 0;
};

// What an RPC ends with whose client sends no request.
Status NoRequest(const Stream& stream);

}  // namespace keyway::api_etcd
