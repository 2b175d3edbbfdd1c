// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_session.h"

#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <format>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "calls/identity_question.h"
#include "calls/token.h"
#include "codec/messages.h"
#include "etcd/session.pb.h"
#include "http2/http2_session.h"
#include "keyway/ended_token.h"
#include "keyway/token_check.hpp"
#include "rpcs/rpc_auth.h"
#include "rpcs/rpc_prefixes.h"
#include "rpcs/rpc_unary.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

// The rule outlasts its token by a day. That covers different clocks, and a member that was cut off and saw further uses.
constexpr uint64_t kEndedTokenMarginMs = 86'400'000;
// Any user can log out, so these rules must leave room for the operator's, and one user must leave room for the others.
constexpr size_t kEndedTokensMax = 8192;
constexpr size_t kEndedTokensPerUserMax = 512;
// Each logout removes up to this many outdated rules, and adds one.
constexpr size_t kEndedTokenRemovalsMax = 4;

// The base of a handler that makes several requests to the kernel, one after the other.
class SessionHandler : public StreamHandler, public CallOwner {
 public:
  explicit SessionHandler(Stream* stream) : stream_(stream) {}
  ~SessionHandler() override { SessionHandler::Stop(); }
  SessionHandler(const SessionHandler&) = delete;
  SessionHandler& operator=(const SessionHandler&) = delete;

  // The requests have no fields.
  void OnMessage(kw_slice /*message*/) final {
    if (!std::exchange(has_request_, true)) Start();
  }
  void OnHalfClose() final {
    if (!has_request_) stream_->Refuse(NoRequest(*stream_));
  }
  void Stop() override {
    if (maybe_call_ != nullptr) stream_->session()->account().Leave(std::exchange(maybe_call_, nullptr));
  }
  void OnCallDone(Call* call) final {
    maybe_call_ = nullptr;
    Continue(call);
  }

 protected:
  virtual void Start() = 0;
  virtual void Continue(Call* call) = 0;

  [[nodiscard]] Stream* stream() const { return stream_; }
  // `rpc` is one whose response is as large as the reply.
  Call* NewCall(Rpc rpc) {
    return maybe_call_ = stream_->io()->NewCall(&stream_->session()->account(), this, rpc);
  }

  // Submits the new call with the member's own rights.
  void SubmitAsMember(uint16_t flags) {
    maybe_call_->request.flags = flags;
    maybe_call_->request.deadline_ns = stream_->deadline_ns();
    maybe_call_->request.caller.kind = KW_CALLER_INTERNAL;
    stream_->session()->account().Submit(maybe_call_);
  }

  void ListLocalRules(uint32_t kind) {
    Call* const call = NewCall(Rpc::kListClosedPrefixes);
    call->Init(&call->rule, KW_REQ_RULE_LIST)->rule_kind = kind;
    SubmitAsMember(KW_REQ_SERIALIZABLE);
  }

 private:
  Stream* const stream_;
  bool has_request_ = false;
  Call* maybe_call_ = nullptr;
};

std::string HashToken(std::string_view token) {
  std::array<uint8_t, SHA256_DIGEST_LENGTH> digest = {};
  SHA256(Slice(token).ptr, token.size(), digest.data());
  std::string hex;
  for (const uint8_t byte : digest) hex += std::format("{:02x}", byte);
  return hex;
}

// Asks the authenticator how long the token could stay valid, removes outdated rules, and then stores the token's rule.
class LogoutHandler final : public SessionHandler, public IdentityQuestion::Owner {
 public:
  using SessionHandler::SessionHandler;
  ~LogoutHandler() override { Stop(); }
  LogoutHandler(const LogoutHandler&) = delete;
  LogoutHandler& operator=(const LogoutHandler&) = delete;

  // The end of the token must not interrupt the request that ends it.
  [[nodiscard]] bool IsAwaitingWrite() const override { return until_ms_ != 0; }
  void Stop() override {
    SessionHandler::Stop();
    if (maybe_question_ != nullptr) std::exchange(maybe_question_, nullptr)->Leave();
  }

  void OnIdentity(const IdentityQuestion& question) override {
    maybe_question_ = nullptr;
    const Status status = question.status();
    if (status.code == KW_UNAUTHENTICATED) return stream()->Finish(FromDetail(KW_DETAIL_INVALID_AUTH_TOKEN));
    if (status.code != KW_OK) return stream()->Finish(status);
    if (question.client().lifetime_ns == 0) return Respond(question.user(), /*is_ended=*/false);
    until_ms_ = ReadWallMs() + (question.client().lifetime_ns / 1'000'000) + kEndedTokenMarginMs;
    ListLocalRules(kRuleEndedToken);
  }

 private:
  void Start() override {
    InitUser(NewCall(Rpc::kAuthenticate), KW_REQ_USER_SECRET, "");
    SubmitAsMember(KW_REQ_SERIALIZABLE);
  }

  void Continue(Call* call) override {
    // Another logout may have removed the same outdated rule.
    if (call->code != KW_OK && call->detail != KW_DETAIL_RULE_NOT_FOUND)
      return stream()->Finish(call->status());
    switch (call->request.kind) {
      case KW_REQ_USER_SECRET:
        return AskForLifetime(call);
      case KW_REQ_RULE_LIST:
        return TakeRules({call->reply->rules, call->reply->rule_count});
      case KW_REQ_RULE_REMOVE:
        return ChangeNextRule();
      default:
        // The host notifies this plugin too, but the client's next request could come first.
        ++stream()->io()->server().identity_changes.generation;
        return Respond(*call->reply, /*is_ended=*/true);
    }
  }

  [[nodiscard]] uint64_t ReadWallMs() const { return stream()->io()->server().clock.WallNs() / 1'000'000; }

  [[nodiscard]] std::string_view GetToken() const {
    const std::string_view token = stream()->token_user()->token;
    return token.substr(token.starts_with(kLoginPrefix) ? kLoginPrefix.size() : 0);
  }

  // The name of an external identity is followed by a zero byte and its roles.
  [[nodiscard]] std::string_view GetUserName() const {
    const std::string_view name = stream()->token_user()->principal.name;
    return name.substr(0, name.find('\0'));
  }

  // A rule can end a token only if it has one spelling, and if the next login gets another one. Neither holds for a JWT.
  [[nodiscard]] bool MayEndToken() const {
    const TokenUser& user = *stream()->token_user();
    return user.is_of_password() ? user.expires_ns == UINT64_MAX
                                 : GetToken().starts_with(kLoginSessionPrefix);
  }

  void AskForLifetime(Call* secret) {
    const TokenUserPtr& maybe_user = stream()->token_user();
    if (maybe_user != nullptr && maybe_user->principal.kind == KW_CALLER_ANONYMOUS) {
      return stream()->Finish(FromDetail(KW_DETAIL_INVALID_AUTH_TOKEN));
    }
    if (maybe_user == nullptr || !MayEndToken()) return Respond(*secret->reply, /*is_ended=*/false);
    maybe_question_ = new IdentityQuestion(stream()->io(), this);
    maybe_question_->Authenticate(KW_EVIDENCE_TOKEN, std::string(GetToken()), std::string(kTokenLogoutCheck),
                                  stream()->session()->connection()->address(),
                                  std::exchange(secret->reply, nullptr));
  }

  void TakeRules(std::span<const kw_rule> rules) {
    const uint64_t now_ms = ReadWallMs();
    size_t count = 0;
    size_t own_count = 0;
    for (const kw_rule& stored : rules) {
      const EndedToken rule = DecodeEndedToken(View(stored.value));
      if (rule.until_ms >= now_ms) {
        ++count;
        own_count += rule.user == GetUserName() ? 1 : 0;
      } else if (outdated_.size() < kEndedTokenRemovalsMax) {
        outdated_.emplace_back(View(stored.name));
      }
    }
    if (count < kEndedTokensMax && own_count < kEndedTokensPerUserMax) return ChangeNextRule();
    stream()->Finish(
        {KW_RESOURCE_EXHAUSTED,
         std::format("cannot end the token: the cluster remembers at most {} recent logouts of one user, "
                     "and {} in all. Let the token expire, or change the password",
                     kEndedTokensPerUserMax, kEndedTokensMax)});
  }

  void ChangeNextRule() {
    Call* const call = NewCall(Rpc::kLogOut);
    kw_rule_request* const request =
        call->Init(&call->rule, outdated_.empty() ? KW_REQ_RULE_SET : KW_REQ_RULE_REMOVE);
    request->rule_kind = kRuleEndedToken;
    if (outdated_.empty()) {
      request->name = call->Keep(HashToken(GetToken()));
      request->value = call->Keep(EncodeEndedToken({.until_ms = until_ms_, .user = GetUserName()}));
    } else {
      request->name = call->Keep(outdated_.back());
      outdated_.pop_back();
    }
    SubmitAsMember(0);
  }

  void Respond(const kw_reply& reply, bool is_ended) {
    keywaypb::LogOutResponse response;
    FillHeader(stream()->io()->server(), reply, response.mutable_header());
    response.set_is_ended(is_ended);
    Send(stream(), response);
  }

  IdentityQuestion* maybe_question_ = nullptr;
  uint64_t until_ms_ = 0;              // It is 0 until the authenticator has answered.
  std::vector<std::string> outdated_;  // The names of the rules that are still to be removed.
};

// Reads the caller's permissions, and then the rules.
class OwnClosedPrefixesHandler final : public SessionHandler {
 public:
  using SessionHandler::SessionHandler;

 private:
  struct PermittedRange {
    std::string key, end;  // As in kw_range.
  };

  void Start() override {
    Call* const call = NewCall(Rpc::kWhoAmI);
    call->Init(&call->request, KW_REQ_WHO_AM_I, stream()->deadline_ns())->flags = KW_REQ_SERIALIZABLE;
    stream()->Submit(call);
  }

  void Continue(Call* call) override {
    if (call->code != KW_OK) return stream()->Finish(call->status());
    if (call->request.kind == KW_REQ_WHO_AM_I) {
      const kw_auth_info& auth = *call->reply->auth;
      is_admin_ = auth.is_admin != 0;
      for (const kw_permission& permission : std::span(auth.permissions, auth.permission_count)) {
        ranges_.push_back({std::string(View(permission.key)), std::string(View(permission.end))});
      }
      return ListLocalRules(KW_RULE_CLOSED_PREFIX);
    }
    keywaypb::ListClosedPrefixesResponse all;
    TellListClosedPrefixes(*call, &all);
    keywaypb::ListClosedPrefixesResponse response;
    FillHeader(stream()->io()->server(), *call->reply, response.mutable_header());
    for (const keywaypb::PrefixRule& rule : all.prefixes()) {
      if (is_admin_ || OverlapsPermission(rule.prefix())) *response.add_prefixes() = rule;
    }
    Send(stream(), response);
  }

  [[nodiscard]] bool OverlapsPermission(std::string_view prefix) const {
    return std::ranges::any_of(ranges_, [prefix](const PermittedRange& range) {
      if (range.key.starts_with(prefix)) return true;
      return range.key < prefix && (range.end > prefix || range.end == std::string_view("\0", 1));
    });
  }

  bool is_admin_ = false;
  std::vector<PermittedRange> ranges_;
};

}  // namespace

std::unique_ptr<StreamHandler> MakeLogoutHandler(Stream* stream) {
  return std::make_unique<LogoutHandler>(stream);
}

std::unique_ptr<StreamHandler> MakeOwnClosedPrefixesHandler(Stream* stream) {
  return std::make_unique<OwnClosedPrefixesHandler>(stream);
}

}  // namespace keyway::api_etcd
