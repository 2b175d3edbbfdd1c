// SPDX-License-Identifier: Apache-2.0
//
// Whose the tokens are that come with requests. A connection remembers the last ones that the authenticator
// knew: a request with one of these compares its bytes and goes on.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <string_view>

#include "calls/identity_question.h"

namespace keyway::api_etcd {

class Stream;

// A login with an external token as the password returns that token with this prefix. The prefix marks a client that
// can log in again, and that therefore needs etcd's exact error text when the token is refused.
inline constexpr std::string_view kLoginPrefix = "login~";

// The kind and name of a kw_caller.
struct Principal {
  uint32_t kind = KW_CALLER_ANONYMOUS;
  std::string name;
};

// Alone in its cache lines: [core] reads the name, and the references to it, which stand before, are counted with each
// request.
struct alignas(64) TokenUser {
  std::string token;
  Principal principal;  // Anonymous: a token that is nobody's.
  uint64_t shown_at = 0;
  uint64_t until_ns = 0;             // Then the authenticator is asked again.
  uint64_t expires_ns = UINT64_MAX;  // See Stream::OutlivesToken().
  uint64_t generation = 0;           // IdentityChanges::generation before the authenticator was asked.

  // Returns whether a password login at this cluster has issued the token.
  bool is_of_password() const { return shown_at != 0; }
};
using TokenUserPtr = std::shared_ptr<const TokenUser>;

class KnownTokens {
 public:
  // NULL if the token is not known, or not any more.
  TokenUserPtr Find(std::string_view token, uint64_t now_ns, uint64_t generation) const;
  void Add(TokenUserPtr user);
  void NoteLogin(std::string_view name) { login_name_ = name; }
  // Returns whether the connection has logged in as `name`, or has shown a token that is still valid at `time_ns`.
  bool CanShowToken(std::string_view name, uint64_t time_ns) const;

 private:
  std::array<TokenUserPtr, 8> users_;
  size_t next_ = 0;  // Makes room for another.
  std::string login_name_;
};

// Finds out whose the token of a stream is. The token is judged with what this member knows first; it is
// refused only with what the cluster knows, so that a member that lags refuses nobody wrongly.
class TokenQuestion final : public CallOwner, public IdentityQuestion::Owner {
 public:
  // The stream's OnTokenJudged() is called once, and destroys this.
  TokenQuestion(Stream* stream, std::string token);
  ~TokenQuestion();
  TokenQuestion(const TokenQuestion&) = delete;
  TokenQuestion& operator=(const TokenQuestion&) = delete;

  void OnCallDone(Call* call) override;
  void OnIdentity(const IdentityQuestion& question) override;

 private:
  void AskKernel(uint16_t flags);
  void Refuse();
  void End(Principal principal, uint64_t shown_at, uint64_t holds_ns, uint64_t lifetime_ns);

  Stream* const stream_;
  const std::string token_;
  const uint64_t generation_;
  Call* maybe_call_ = nullptr;
  IdentityQuestion* maybe_question_ = nullptr;
  bool is_of_cluster_ = false;  // The question that runs.
};

// Returns etcd's error for an invalid token. The reason is appended unless the token came from a login.
Status InvalidToken(std::string_view token, std::string_view reason);
// Turns a refusal of credentials for overload into Unavailable, and returns any other status unchanged. Clients show their
// credentials whenever they reconnect, and give up their watches after any other code.
Status MakeOverloadRetriable(Status status);

}  // namespace keyway::api_etcd
