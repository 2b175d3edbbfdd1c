// SPDX-License-Identifier: Apache-2.0
//
// A question to keyway.identity/1 about a password or a token, with all that it points to. It lives until the
// authenticator has answered, whoever waits for that.
#pragma once

#include <atomic>
#include <string>
#include <string_view>

#include "calls/call.h"
#include "keyway/host.h"

namespace keyway::api_etcd {

class IdentityQuestion final : public Posted {
 public:
  // On the I/O thread.
  class Owner {
   public:
    // The question is gone afterwards.
    virtual void OnIdentity(const IdentityQuestion& question) = 0;

   protected:
    ~Owner() = default;
  };

  explicit IdentityQuestion(IoThread* io, Owner* owner) : io_(io), maybe_owner_(owner) {}

  // One of these ends the caller's part of it: the owner is told, maybe at once.
  //
  // primary, secondary  as of kw_evidence; moved in, since they may outlive the caller.
  // user                a reply to KW_REQ_USER_SECRET, which is taken over.
  void Authenticate(uint32_t kind, std::string primary, std::string secondary, const std::string& address,
                    kw_reply* user);
  // The result may be `current`, the user's stored secret, if that belongs to the same password.
  void Seal(std::string password, std::string_view current);
  // The owner does not wait any more.
  void Leave() {
    maybe_owner_ = nullptr;
    is_left_ = true;
  }

  // The answer.
  Status status() const { return ToStatus(code_, 0, text_); }
  // Returns the reason for a refusal if the client may see it, and otherwise an empty text. The ABI's catch-all code
  // "other" tells a client nothing, so it is left out.
  std::string_view public_reason() const {
    constexpr std::string_view kCatchAll = "other: ";
    if (code_ != KW_UNAUTHENTICATED || detail_ != KW_DETAIL_REASON_IS_PUBLIC) return {};
    return std::string_view(text_).substr(text_.starts_with(kCatchAll) ? kCatchAll.size() : 0);
  }
  const kw_client& client() const { return client_; }
  // Returns the session token that the login has produced, or an empty text.
  std::string_view session() const {
    return long_session_.empty() ? std::string_view(client_.session.text, client_.session.len) : long_session_;
  }
  const std::string& secondary() const { return secondary_; }
  const kw_credential& sealed() const { return sealed_; }
  const kw_reply& user() const { return *maybe_user_; }
  const std::string& primary() const { return primary_; }

 private:
  ~IdentityQuestion();
  static void Done(kw_completion* completion, int32_t code, const kw_error* error);
  static void Run(Posted* posted, IoThread* io);
  void Prepare();
  void TakeReturned(int32_t code);
  void Tell();

  IoThread* const io_;
  Owner* maybe_owner_;
  std::atomic<bool> is_left_ = false;  // The host reads it on any thread, through `long_session_writer_`.
  std::string primary_, secondary_, address_;
  kw_reply* maybe_user_ = nullptr;
  kw_evidence evidence_ = {};
  kw_completion completion_ = {};
  kw_client client_ = {};
  std::string long_session_;
  kw_writer long_session_writer_ = {};
  kw_credential sealed_ = {};
  int32_t code_ = KW_OK;
  uint32_t detail_ = 0;
  std::string text_;
};

}  // namespace keyway::api_etcd
