// SPDX-License-Identifier: Apache-2.0
#include "calls/token.h"

#include <algorithm>
#include <utility>

#include "http2/http2_session.h"
#include "http2/stream.h"

namespace keyway::api_etcd {
namespace {

// A token that is nobody's is looked at again after this.
constexpr uint64_t kVoidNs = 1'000'000'000;
// A connection remembers valid tokens up to this size. External tokens with many groups have several kilobytes.
constexpr size_t kValidTokenBytesMax = 16 << 10;

}  // namespace

Status InvalidToken(std::string_view token, std::string_view reason) {
  Status status = FromDetail(KW_DETAIL_INVALID_AUTH_TOKEN);
  if (!token.starts_with(kLoginPrefix)) status.text.append(": ").append(reason);
  return status;
}

Status MakeOverloadRetriable(Status status) {
  if (status.code != KW_RESOURCE_EXHAUSTED && status.detail != KW_DETAIL_TOO_MANY_REQUESTS) return status;
  return {KW_UNAVAILABLE, "cannot check the credentials now: " + (status.text.empty() ? "too many requests" : status.text)};
}

TokenUserPtr KnownTokens::Find(std::string_view token, uint64_t now_ns, uint64_t generation) const {
  for (const TokenUserPtr& user : users_) {
    if (user == nullptr || user->token != token) continue;
    return now_ns < user->until_ns && user->generation == generation ? user : nullptr;
  }
  return nullptr;
}

bool KnownTokens::CanShowToken(std::string_view name, uint64_t time_ns) const {
  return name == login_name_ || std::ranges::any_of(users_, [&](const TokenUserPtr& user) {
           return user != nullptr && user->principal.name == name && user->expires_ns > time_ns;
         });
}

void KnownTokens::Add(TokenUserPtr user) {
  for (TokenUserPtr& known : users_) {
    if (known == nullptr || known->token != user->token) continue;
    known = std::move(user);
    return;
  }
  users_[next_++ % users_.size()] = std::move(user);
}

TokenQuestion::TokenQuestion(Stream* stream, std::string token)
    : stream_(stream),
      token_(std::move(token)),
      generation_(stream->io()->server().identity_changes.generation) {
  AskKernel(KW_REQ_SERIALIZABLE);
}

TokenQuestion::~TokenQuestion() {
  if (maybe_call_ != nullptr) stream_->session()->account().Leave(maybe_call_);
  if (maybe_question_ != nullptr) maybe_question_->Leave();
}

void TokenQuestion::AskKernel(uint16_t flags) {
  is_of_cluster_ = flags == 0;
  Account& account = stream_->session()->account();
  maybe_call_ = stream_->io()->NewCall(&account, this, Rpc::kAuthenticate);
  maybe_call_->Init(&maybe_call_->user, KW_REQ_USER_SECRET, stream_->deadline_ns());
  maybe_call_->request.flags = flags;
  if (stream_->is_redirectable()) maybe_call_->request.flags |= KW_REQ_REDIRECTABLE;
  maybe_call_->request.caller.kind = KW_CALLER_INTERNAL;
  account.Submit(maybe_call_);
}

void TokenQuestion::OnCallDone(Call* call) {
  maybe_call_ = nullptr;
  if (call->code != KW_OK || call->reply->auth == nullptr) {
    // What this member knew has to do if the cluster cannot be asked.
    if (is_of_cluster_ && call->detail != KW_DETAIL_IMPAIRED) return Refuse();
    return stream_->OnTokenJudged(nullptr, MakeOverloadRetriable(call->status()));
  }
  maybe_question_ = new IdentityQuestion(stream_->io(), this);
  maybe_question_->Authenticate(
      KW_EVIDENCE_TOKEN, token_.substr(token_.starts_with(kLoginPrefix) ? kLoginPrefix.size() : 0), "",
      stream_->session()->connection()->address(), std::exchange(call->reply, nullptr));
}

void TokenQuestion::OnIdentity(const IdentityQuestion& question) {
  maybe_question_ = nullptr;
  const Status status = question.status();
  const kw_client& who = question.client();
  if (status.code == KW_OK) {
    return End({who.kind, std::string(who.name, who.len)}, who.shown_at, who.holds_ns, who.lifetime_ns);
  }
  // While authentication is off, an invalid token is ignored, as in etcd.
  if (!question.public_reason().empty() && question.user().auth->is_enabled != 0) {
    return stream_->OnTokenJudged(nullptr, InvalidToken(token_, question.public_reason()));
  }
  if (status.code != KW_UNAUTHENTICATED && status.code != KW_UNIMPLEMENTED) {
    return stream_->OnTokenJudged(nullptr, MakeOverloadRetriable(status));
  }
  if (is_of_cluster_) return Refuse();
  AskKernel(0);
}

// The kernel refuses who shows it, as etcd: if users are asked for their rights, and after what else is wrong.
void TokenQuestion::Refuse() { End({}, 1, kVoidNs, 0); }

void TokenQuestion::End(Principal principal, uint64_t shown_at, uint64_t holds_ns, uint64_t lifetime_ns) {
  const uint64_t now_ns = stream_->io()->now_ns();
  const auto after = [now_ns](uint64_t delay_ns) { return now_ns + std::min(delay_ns, UINT64_MAX - now_ns); };
  // A client without credentials must not make the connection hold long tokens.
  const bool is_valid = principal.kind != KW_CALLER_ANONYMOUS;
  const bool is_longer = token_.size() > (is_valid ? kValidTokenBytesMax : sizeof(kw_credential::text));
  auto user =
      std::make_shared<const TokenUser>(TokenUser{token_, std::move(principal), shown_at, after(holds_ns),
                                                  lifetime_ns == 0 ? UINT64_MAX : after(lifetime_ns), generation_});
  if (!is_longer) stream_->session()->connection()->known_tokens().Add(user);
  stream_->OnTokenJudged(std::move(user), {});
}

}  // namespace keyway::api_etcd
