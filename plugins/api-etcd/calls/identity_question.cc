// SPDX-License-Identifier: Apache-2.0
#include "calls/identity_question.h"

#include <openssl/crypto.h>

#include <cstring>
#include <utility>

#include "sockets/io_thread.h"

namespace keyway::api_etcd {

IdentityQuestion::~IdentityQuestion() {
  OPENSSL_cleanse(secondary_.data(), secondary_.size());
  if (maybe_user_ != nullptr) maybe_user_->release(maybe_user_);
}

void IdentityQuestion::Prepare() {
  run = &IdentityQuestion::Run;
  completion_.ctx = this;
  completion_.done = &IdentityQuestion::Done;
  client_.size = sizeof client_;
  long_session_writer_ = {this, [](void* context, kw_slice bytes) -> int32_t {
                            auto* const self = static_cast<IdentityQuestion*>(context);
                            if (bytes.len == 0) return self->is_left_ ? KW_CANCELLED : KW_OK;
                            self->long_session_.append(View(bytes));
                            return KW_OK;
                          }};
  client_.flags = KW_CLIENT_TELLS_DEPARTURE;
  client_.long_session = &long_session_writer_;
  sealed_.size = sizeof sealed_;
  io_->AddOutstanding();
}

void IdentityQuestion::Authenticate(uint32_t kind, std::string primary, std::string secondary,
                                    const std::string& address, kw_reply* user) {
  Prepare();
  primary_ = std::move(primary);
  secondary_ = std::move(secondary);
  address_ = address;
  maybe_user_ = user;
  evidence_.size = sizeof evidence_;
  evidence_.kind = kind;
  evidence_.role = Slice("client");
  evidence_.primary = Slice(primary_);
  evidence_.secondary = Slice(secondary_);
  evidence_.address = Slice(address_);
  evidence_.sealed = user->auth->secret;
  evidence_.token_key = user->auth->token_key;
  const Server& server = io_->server();
  TakeReturned(server.identity->identify(server.host, &evidence_, &client_, &completion_));
}

void IdentityQuestion::Seal(std::string password, std::string_view current) {
  Prepare();
  sealed_.len = static_cast<uint32_t>(current.copy(sealed_.text, sizeof sealed_.text));
  secondary_ = std::move(password);
  const Server& server = io_->server();
  TakeReturned(server.identity->seal(server.host, Slice(secondary_), &sealed_, &completion_));
}

void IdentityQuestion::TakeReturned(int32_t code) {
  if (code == KW_PENDING) return;
  code_ = code;
  Tell();
}

// On any thread.
void IdentityQuestion::Done(kw_completion* completion, int32_t code, const kw_error* error) {
  auto* const self = static_cast<IdentityQuestion*>(completion->ctx);
  self->code_ = code;
  if (error != nullptr) self->detail_ = error->detail;
  if (error != nullptr) self->text_.assign(error->text, strnlen(error->text, sizeof error->text));
  self->io_->Post(self);
}
void IdentityQuestion::Run(Posted* posted, IoThread*) { static_cast<IdentityQuestion*>(posted)->Tell(); }

void IdentityQuestion::Tell() {
  io_->RemoveOutstanding();
  if (maybe_owner_ != nullptr) maybe_owner_->OnIdentity(*this);
  delete this;
}

}  // namespace keyway::api_etcd
