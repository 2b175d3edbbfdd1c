// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_auth.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <string>
#include <utility>

#include "http2/http2_session.h"
#include "calls/identity_question.h"
#include "sockets/io_thread.h"
#include "keyway/base64.hpp"
#include "codec/messages.h"
#include "rpcs/rpc_unary.h"
#include "calls/token.h"

namespace keyway::api_etcd {
namespace {

namespace pb = ::etcdserverpb;

// Go's watch client repeats a refused login within 100 ms. Thousands of such clients would take the CPUs from the hashing.
constexpr uint64_t kOverloadDelayNs = 1'000'000'000;

// Authenticate, UserAdd and UserChangePassword.
class PasswordHandler final : public StreamHandler, public CallOwner, public IdentityQuestion::Owner {
 public:
  explicit PasswordHandler(Stream* stream) : stream_(stream), rpc_(stream->method()->rpc) {}
  ~PasswordHandler() override { Stop(); }

  void OnMessage(kw_slice message) override;
  void OnHalfClose() override {
    if (!has_request_) stream_->Refuse(NoRequest(*stream_));
  }
  [[nodiscard]] bool IsAwaitingWrite() const override {
    return maybe_call_ != nullptr && maybe_call_->request.kind != KW_REQ_USER_GET &&
           maybe_call_->request.kind != KW_REQ_USER_SECRET;
  }
  void Stop() override;
  void OnCallDone(Call* call) override;
  void OnIdentity(const IdentityQuestion& question) override;

 private:
  struct RefusalTimer : TimerWheel::Timer {
    Stream* stream = nullptr;
    Status status;
  };

  Status Start(kw_slice message);
  void FailLogin(Status status);
  Status StartChange(kw_slice message);
  kw_user_request* Ask(uint16_t kind, Rpc rpc);
  void AskWhetherItMay(std::string password);
  void AskForSecret(bool is_local);
  void SendToken(const IdentityQuestion& question);
  Status IssueToken(const IdentityQuestion& question, std::string* out);
  void SealPassword();
  void Change(std::string_view sealed);

  Stream* const stream_;
  const Rpc rpc_;
  bool has_request_ = false;
  bool allows_local_ = false;  // The login may do without a quorum.
  bool is_stranded_ = false;   // See Stream::IsStrandedLogin().
  std::string name_, password_;
  std::string stored_secret_;              // Of a user whose password is being changed.
  std::optional<std::string> given_hash_;  // The client has sent it instead of a password.
  uint64_t user_flags_ = 0;
  Call* maybe_call_ = nullptr;
  IdentityQuestion* maybe_question_ = nullptr;
  RefusalTimer refusal_;
};

void PasswordHandler::OnMessage(kw_slice message) {
  if (std::exchange(has_request_, true)) return;
  const bool is_limited = stream_->method()->is_limited;
  const Status status = is_limited && message.len > stream_->io()->server().options.request_bytes_max()
                            ? FromDetail(KW_DETAIL_REQUEST_TOO_LARGE)
                            : Start(message);
  if (status.code != KW_OK) stream_->Refuse(status);
}

Status PasswordHandler::Start(kw_slice message) {
  if (rpc_ == Rpc::kAuthenticate) {
    pb::AuthenticateRequest parsed;
    if (!Parse(message, &parsed)) return MalformedRequest();
    name_ = parsed.name();
    password_ = parsed.password();
    allows_local_ = parsed.allowlocal();
    const Server& server = stream_->io()->server();
    is_stranded_ = stream_->IsStrandedLogin(name_);
    AskForSecret(is_stranded_ ||
                 (allows_local_ && (server.leader_id() == 0 || server.impairment() == KW_IMPAIRED_FENCED)));
    return {};
  }
  if (rpc_ == Rpc::kUserChangePassword) return StartChange(message);
  pb::AuthUserAddRequest parsed;
  if (!Parse(message, &parsed)) return MalformedRequest();
  name_ = parsed.name();
  if (parsed.options().no_password()) {
    user_flags_ = KW_USER_NO_PASSWORD;
    Change("");
    return {};
  }
  AskWhetherItMay(parsed.password());
  return {};
}

Status PasswordHandler::StartChange(kw_slice message) {
  pb::AuthUserChangePasswordRequest parsed;
  if (!Parse(message, &parsed)) return MalformedRequest();
  name_ = parsed.name();
  if (!parsed.password().empty()) {
    AskWhetherItMay(parsed.password());
    return {};
  }
  // As in etcd: without a password the client's own hash counts, and without that nobody logs in.
  std::string hash = parsed.hashedpassword();
  std::erase_if(hash, [](char c) { return c == '\r' || c == '\n'; });  // As Go.
  given_hash_ = DecodeBase64(hash);
  if (!given_hash_.has_value()) {
    return {KW_UNKNOWN, "auth: authentication failed, password was given for no password user"};
  }
  AskForSecret(false);
  return {};
}

// Of the user `name_`. `rpc`: the one that is answered with as much.
kw_user_request* PasswordHandler::Ask(uint16_t kind, Rpc rpc) {
  maybe_call_ = stream_->io()->NewCall(&stream_->session()->account(), this, rpc);
  kw_user_request* const request = InitUser(maybe_call_, kind, name_);
  request->req.deadline_ns = stream_->deadline_ns();
  return request;
}

// To seal a password takes long. Who may not even look at the user need not try.
void PasswordHandler::AskWhetherItMay(std::string password) {
  password_ = std::move(password);
  Ask(KW_REQ_USER_GET, Rpc::kUserGet)->req.flags = KW_REQ_SERIALIZABLE;
  stream_->Submit(maybe_call_);
}

// A healthy member always tries the quorum first, so that a changed password stops working at once.
void PasswordHandler::AskForSecret(bool is_local) {
  constexpr uint64_t kQuorumWaitNs = 3'000'000'000;
  Account& account = stream_->session()->account();
  kw_request& request = Ask(KW_REQ_USER_SECRET, Rpc::kAuthenticate)->req;
  if (rpc_ == Rpc::kAuthenticate) request.flags = KW_REQ_LOGIN;
  if (is_local) {
    request.flags |= KW_REQ_SERIALIZABLE;
  } else if (allows_local_) {
    request.deadline_ns = stream_->io()->now_ns() + kQuorumWaitNs;
  } else if (stream_->is_redirectable()) {
    request.flags |= KW_REQ_REDIRECTABLE;
  }
  request.caller.kind = KW_CALLER_INTERNAL;
  request.caller.address = maybe_call_->Keep(account.address());
  account.Submit(maybe_call_);
}

void PasswordHandler::SealPassword() {
  if (given_hash_.has_value()) return Change(*given_hash_);
  maybe_question_ = new IdentityQuestion(stream_->io(), this);
  maybe_question_->Seal(std::move(password_), stored_secret_);
}

void PasswordHandler::Change(std::string_view sealed) {
  kw_user_request* const request =
      Ask(rpc_ == Rpc::kUserAdd ? KW_REQ_USER_ADD : KW_REQ_USER_CHANGE_PASSWORD, rpc_);
  request->secret = maybe_call_->Keep(sealed);
  request->user_flags = user_flags_;
  // The stored secret was read with a quorum, so the member may conclude from its own state that nothing changes.
  if (!sealed.empty() && sealed == stored_secret_) request->req.flags |= KW_REQ_SERIALIZABLE;
  stream_->Submit(maybe_call_);
}

void PasswordHandler::OnCallDone(Call* call) {
  maybe_call_ = nullptr;
  const bool may = call->code == KW_OK || call->detail == KW_DETAIL_USER_NOT_FOUND;
  if (call->request.kind == KW_REQ_USER_GET && may) {
    return rpc_ == Rpc::kUserAdd ? SealPassword() : AskForSecret(false);
  }
  const bool lacks_quorum = (call->code == KW_UNAVAILABLE || call->code == KW_DEADLINE_EXCEEDED) &&
                            call->detail != KW_DETAIL_NOT_ADMITTED;
  if (allows_local_ && lacks_quorum && (call->request.flags & KW_REQ_SERIALIZABLE) == 0) return AskForSecret(true);
  if (call->code != KW_OK) return rpc_ == Rpc::kAuthenticate ? FailLogin(call->status()) : stream_->Finish(call->status());
  if (rpc_ == Rpc::kUserAdd) return SendHeaderOnly<pb::AuthUserAddResponse>(stream_, *call->reply);
  if (rpc_ == Rpc::kUserChangePassword && call->request.kind == KW_REQ_USER_SECRET) {
    stored_secret_ = View(call->reply->auth->secret);
    return SealPassword();
  }
  if (rpc_ != Rpc::kAuthenticate) {
    return SendHeaderOnly<pb::AuthUserChangePasswordResponse>(stream_, *call->reply);
  }
  if (call->reply->auth->is_enabled == 0) return stream_->Finish(FromDetail(KW_DETAIL_AUTH_NOT_ENABLED));
  maybe_question_ = new IdentityQuestion(stream_->io(), this);
  maybe_question_->Authenticate(KW_EVIDENCE_PASSWORD, std::move(name_), std::move(password_),
                                stream_->session()->connection()->address(),
                                std::exchange(call->reply, nullptr));
}

void PasswordHandler::OnIdentity(const IdentityQuestion& question) {
  maybe_question_ = nullptr;
  Status status = question.status();
  if (is_stranded_) stream_->KeepNextWatches();
  switch (status.code) {
    case KW_OK:
      if (rpc_ == Rpc::kAuthenticate) return SendToken(question);
      return Change({question.sealed().text, question.sealed().len});
    case KW_UNAUTHENTICATED:
      status = FromDetail(KW_DETAIL_AUTH_FAILED);
      if (!question.public_reason().empty()) status.text.append(": ").append(question.public_reason());
      break;
    case KW_RESOURCE_EXHAUSTED:
      if (rpc_ != Rpc::kAuthenticate) status = FromDetail(KW_DETAIL_TOO_MANY_REQUESTS);
      break;
    case KW_UNIMPLEMENTED:
      status.text =
          "this node has no authenticator for passwords. Add an [[auth]] section with plugin = "
          "\"auth-password\" to its configuration.";
      break;
    case KW_INVALID_ARGUMENT:  // As etcd has it for what bcrypt does not take.
      status.code = KW_UNKNOWN;
      break;
    default:
      break;
  }
  if (rpc_ != Rpc::kAuthenticate) return stream_->Finish(status);
  stream_->TellLogin(question.primary(), status);
  FailLogin(std::move(status));
}

// etcd's Go client logs in whenever it reopens a stream. It gives up its watches unless a failure has the code Unavailable
// and a text that is none of etcd's, because it converts those texts to errors without a code.
void PasswordHandler::FailLogin(Status status) {
  const bool is_transient = status.detail == KW_DETAIL_TIMEOUT || status.detail == KW_DETAIL_LEADER_CHANGED ||
                            status.detail == KW_DETAIL_STOPPED;
  if (is_transient && stream_->is_redirectable()) {
    return stream_->Finish({KW_UNAVAILABLE, "cannot check the credentials now: " + status.text});
  }
  refusal_.status = MakeOverloadRetriable(status);
  // A client with a deadline gets the reason before that.
  const uint64_t due_ns = stream_->io()->now_ns() + kOverloadDelayNs;
  const bool has_time = stream_->deadline_ns() == 0 || due_ns + kOverloadDelayNs < stream_->deadline_ns();
  if (refusal_.status.code == status.code || !has_time) return stream_->Finish(refusal_.status);
  refusal_.stream = stream_;
  refusal_.fire = [](TimerWheel::Timer* fired) {
    auto* const refusal = static_cast<RefusalTimer*>(fired);
    refusal->stream->Finish(refusal->status);
  };
  stream_->io()->timers().Set(&refusal_, due_ns);
}

void PasswordHandler::SendToken(const IdentityQuestion& question) {
  const kw_client& client = question.client();
  pb::AuthenticateResponse response;
  Status status;
  if ((client.flags & KW_CLIENT_PASSWORD_IS_TOKEN) != 0) {
    response.set_token(std::string(kLoginPrefix) + question.secondary());
  } else if (!question.session().empty()) {
    response.set_token(std::string(kLoginPrefix).append(question.session()));
  } else {
    status = IssueToken(question, response.mutable_token());
  }
  // The record names the identity that was proven. A login with a token may give any user name.
  const bool is_external = client.kind == KW_CALLER_EXTERNAL;
  const std::string_view name(client.name, is_external ? strnlen(client.name, client.len) : client.len);
  stream_->TellLogin(name, status, is_external);
  if (status.code != KW_OK) return stream_->Finish(status);
  stream_->session()->connection()->known_tokens().NoteLogin(name);
  FillHeader(stream_->io()->server(), question.user(), response.mutable_header());
  Send(stream_, response);
}

Status PasswordHandler::IssueToken(const IdentityQuestion& question, std::string* out) {
  kw_principal who = {};
  who.size = sizeof who;
  who.len = static_cast<uint32_t>(
      std::string_view(question.client().name, question.client().len).copy(who.name, sizeof who.name));
  // As of the users that the password was compared with: what changed meanwhile makes it void.
  who.shown_at = question.user().auth->revision;
  kw_credential token = {sizeof(kw_credential), 0, {}};
  kw_error error = NoError();
  const Server& server = stream_->io()->server();
  const int32_t code =
      server.identity->issue_token(server.host, &who, question.user().auth->token_key, &token, &error);
  if (code == KW_OK) out->assign(token.text, token.len);
  return {code, error.text};
}

void PasswordHandler::Stop() {
  if (refusal_.is_set()) stream_->io()->timers().Clear(&refusal_);
  if (maybe_call_ != nullptr) stream_->session()->account().Leave(std::exchange(maybe_call_, nullptr));
  if (maybe_question_ != nullptr) std::exchange(maybe_question_, nullptr)->Leave();
}

}  // namespace

kw_user_request* InitUser(Call* call, uint16_t kind, std::string_view name) {
  kw_user_request* const request = call->Init(&call->user, kind);
  request->name = call->Keep(name);
  return request;
}

std::unique_ptr<StreamHandler> MakePasswordHandler(Stream* stream) {
  return std::make_unique<PasswordHandler>(stream);
}

}  // namespace keyway::api_etcd
