// SPDX-License-Identifier: Apache-2.0
//
// The login, requests and watches of one client of an API plugin. The session writes the audit records of logins, and
// withdraws the client's rights when its password, user, token or identity rules change.
//
//   ClientSession session(host, connection);
//   if (const kw_error error = session.LogIn(name, password); error.code != KW_OK) return Reply(error.text);
//   const Answer answer = session.Range({.key = Slice(key)});
//
// The plugin needs KW_KERNEL, KW_IDENTITY and KW_CLOCK. The functions block, and all but Cancel() belong to the
// client's thread. The Rust crate has the same logic in session.rs.
#pragma once

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/ask.hpp"
#include "keyway/client_port.h"
#include "keyway/host.h"
#include "keyway/observer.h"
#include "keyway/plugin.hpp"
#include "keyway/redact.hpp"
#include "keyway/slice.hpp"
#include "keyway/token_check.hpp"
#include "keyway/watches.hpp"

namespace keyway {

class ClientSession {
 public:
  // A token is checked again after this time at the latest. The host notifies only plugins with live options of a change.
  static constexpr uint64_t kCheckIntervalNs = 1'000'000'000;

  // The client has the identity of its certificate, if any, while it is not logged in. `keywayctl top` and `disconnect`
  // know the connection by its current user. `connection` must outlive this object.
  ClientSession(const kw_host* host, kw_connection* connection) : ClientSession(host, connection->caller) {
    maybe_connection_ = connection;
    LogOut();
  }
  // The client is anonymous until it logs in. Only the address of `caller` is used.
  ClientSession(const kw_host* host, const kw_caller& caller)
      : host_(host), address_(View(caller.address)), asker_(host, {}) {}

  // A login first ends the previous one and its watches, even if it fails. The error's text is meant for the client.
  kw_error LogIn(std::string_view name, std::string_view password) {
    return Authenticate(KW_EVIDENCE_PASSWORD, name, password);
  }
  kw_error LogInWithToken(std::string_view token) { return Authenticate(KW_EVIDENCE_TOKEN, token, {}); }
  void LogOut() {
    CloseWatches();
    login_ = {};
    if (maybe_connection_ == nullptr) return;
    login_ = {.kind = maybe_connection_->caller.kind,
              .name = std::string(View(maybe_connection_->caller.name))};
    PublishUser();
  }

  // These follow Asker. After a login has become invalid, they fail with KW_DETAIL_INVALID_AUTH_TOKEN until the next one.
  template <typename Request>
  Answer Ask(uint16_t kind, Request* request) {
    return AskAsClient([&] { return asker_.Ask(kind, request); });
  }
  Answer Range(const kw_range& range) {
    return AskAsClient([&] { return asker_.Range(range); });
  }
  Answer Transact(std::span<const kw_cmp> compares, std::span<const kw_op> ops) {
    return AskAsClient([&] { return asker_.Transact(compares, ops); });
  }

  // Watches the changes from now on. `ctx` comes back with each event. TakeEvents() reports a missing permission.
  kw_error Watch(kw_slice key, kw_slice end, void* ctx) {
    if (const kw_error error = CheckLogin(/*is_use=*/true); error.code != KW_OK) return error;
    if (!watches_) {
      watch_name_ = login_.name;
      watches_.emplace(host_, MakeCaller(watch_name_));
    }
    if (watches_->Open(key, end, ctx)) return NoError();
    return MakeError(KW_RESOURCE_EXHAUSTED, "cannot watch: the node has no file descriptor left");
  }
  // Returns a descriptor that is readable when TakeEvents() has work, or -1 if the session has no watches.
  [[nodiscard]] int watch_event() const { return watches_ ? watches_->event() : -1; }
  // Waits for news, and calls `tell(ctx, event)` for each change; `tell` must not call this session. If a watch has
  // ended or the login no longer holds, it closes all watches and returns the reason.
  template <typename Tell>
  kw_error TakeEvents(Tell tell) {
    kw_error error = NoError();
    if (watches_) {
      watches_->Wait();
      error = CheckLogin(/*is_use=*/false);
    }
    if (error.code == KW_OK && !watches_) error = MakeDetailError(KW_DETAIL_INVALID_AUTH_TOKEN);
    if (error.code == KW_OK) {
      watches_->Take(tell);
      error = Explain(watches_->last_end());
    }
    if (error.code != KW_OK) CloseWatches();
    return error;
  }
  void CloseWatches() { watches_.reset(); }

  // Writes an audit record of a request that the plugin has refused by itself, such as a malformed one. `what` must not
  // quote the client's input, which may hold a password. At most one record a second is written, and counts the others.
  void ReportRefusal(std::string_view what, int32_t code = KW_INVALID_ARGUMENT) {
    const uint64_t now_ns = Clock(host_).MonoNs();
    if (now_ns < next_refusal_ns_) {
      ++skipped_refusals_;
      return;
    }
    next_refusal_ns_ = now_ns + kRefusalIntervalNs;
    Observe({.kind = KW_OBSERVED_REFUSED,
             .code = code,
             .caller = MakeCaller(login_.name),
             .subject = Slice(what),
             .id = std::exchange(skipped_refusals_, 0)});
  }

  // [any] Ends the current request and all later ones soon. The host ends a running login before it stops the plugin.
  void Cancel() { asker_.Cancel(); }

 private:
  static constexpr uint64_t kRefusalIntervalNs = 1'000'000'000;

  struct Login {
    uint32_t kind = KW_CALLER_ANONYMOUS;
    std::string name = {};
    uint64_t shown_at =
        0;  // The kernel refuses the caller if the user's password has changed since this revision.
    std::string token = {};  // It is empty for the password of a stored user.
    uint64_t check_at_ns = UINT64_MAX;
    bool is_used = false;  // Since the last check.
  };

  // One call of identify().
  class Identification {
   public:
    Identification(const kw_host* host, const kw_evidence& evidence) {
      client.size = sizeof client;
      client.long_session = &session_writer_;
      const int32_t code =
          HostService<kw_identity>(host, KW_IDENTITY)->identify(host, &evidence, &client, &completion_);
      std::unique_lock lock(mutex_);
      if (code != KW_PENDING) error.code = code;
      ended_.wait(lock, [&] { return code != KW_PENDING || has_ended_; });
      session.append(client.session.text, client.session.len);
    }

    kw_client client = {};
    std::string session;
    kw_error error = NoError();

   private:
    static int32_t AppendSession(void* self, kw_slice bytes) {
      static_cast<Identification*>(self)->session.append(View(bytes));
      return KW_OK;
    }
    static void OnDone(kw_completion* completion, int32_t code, const kw_error* maybe_error) {
      auto& self = *static_cast<Identification*>(completion->ctx);
      const std::lock_guard lock(self.mutex_);  // Once it is released, the object may be gone.
      if (maybe_error != nullptr) self.error = *maybe_error;
      self.error.code = code;
      self.has_ended_ = true;
      self.ended_.notify_one();
    }

    const kw_writer session_writer_ = {this, &AppendSession};
    kw_completion completion_ = {.done = &OnDone, .ctx = this};
    std::mutex mutex_;
    std::condition_variable ended_;
    bool has_ended_ = false;
  };

  static kw_error MakeError(int32_t code, const char* text) {
    kw_error error = NoError();
    Fail(&error, code, text);
    return error;
  }
  // Fills in etcd's text, if there is one for the detail.
  static kw_error Explain(kw_error error) {
    const kw_etcd_error* const known = kw_find_etcd_error(error.detail);
    if (known != nullptr) FailDetail(&error, error.code, error.detail, known->text);
    return error;
  }
  static kw_error MakeDetailError(uint32_t detail) {
    kw_error error = NoError();
    error.code = kw_find_etcd_error(detail)->code;
    error.detail = detail;
    return Explain(error);
  }
  static bool IsRefusal(const kw_error& error) {
    return error.code == KW_UNAUTHENTICATED || error.code == KW_UNIMPLEMENTED;
  }

  [[nodiscard]] kw_caller MakeCaller(const std::string& name) const {
    return {
        .kind = login_.kind, .name = Slice(name), .shown_at = login_.shown_at, .address = Slice(address_)};
  }
  void Observe(kw_observed record) const {
    record.size = sizeof record;
    HostService<kw_kernel>(host_, KW_KERNEL)->observe(host_, &record);
  }

  void PublishUser() {
    if (maybe_connection_ != nullptr) kw_connection_set_user(maybe_connection_, Slice(login_.name));
  }

  template <typename Submit>
  Answer AskAsClient(Submit submit) {
    if (const kw_error error = CheckLogin(/*is_use=*/true); error.code != KW_OK) return {nullptr, error};
    asker_.SetCaller(MakeCaller(login_.name));
    return submit();
  }

  kw_error Authenticate(uint32_t kind, std::string_view primary, std::string_view secondary) {
    LogOut();
    if (HostService<kw_identity>(host_, KW_IDENTITY) == nullptr ||
        HostService<kw_clock>(host_, KW_CLOCK) == nullptr) {
      return MakeError(KW_FAILED_PRECONDITION,
                       "cannot log in: the plugin must list KW_IDENTITY and KW_CLOCK in `needs`");
    }
    const bool is_password = kind == KW_EVIDENCE_PASSWORD;
    kw_error error = Identify(kind, primary, secondary, is_password ? KW_REQ_LOGIN : 0, &login_);
    // The reason is for the node's log, unless the authenticator has marked it as public.
    if (IsRefusal(error) && error.detail != KW_DETAIL_REASON_IS_PUBLIC) {
      error = MakeDetailError(is_password ? KW_DETAIL_AUTH_FAILED : KW_DETAIL_INVALID_AUTH_TOKEN);
    }
    // The name of an external caller continues with its roles.
    const std::string_view shown = error.code == KW_OK ? login_.name.c_str()
                                   : is_password       ? RedactToken(primary)
                                                       : std::string_view();
    kw_observed record = {.kind = KW_OBSERVED_LOGIN, .code = error.code, .subject = Slice(shown)};
    record.caller = {.kind = KW_CALLER_ANONYMOUS, .address = Slice(address_)};
    if (error.code == KW_OK && login_.kind == KW_CALLER_EXTERNAL) {
      record.flags = KW_OBSERVED_EXTERNAL;
      record.caller.kind = KW_CALLER_USER;
      record.caller.name = record.subject;
    }
    Observe(record);
    PublishUser();
    return error;
  }

  // Asks the authenticators, and sets `*out` if they accept. `flags` are for the kernel request that reads the secrets.
  kw_error Identify(uint32_t kind, std::string_view primary, std::string_view secondary, uint16_t flags,
                    Login* out) {
    const bool is_password = kind == KW_EVIDENCE_PASSWORD;
    kw_user_request request = {};
    request.req.flags = flags;
    if (is_password) request.name = Slice(primary);
    asker_.SetCaller({.kind = KW_CALLER_INTERNAL, .address = Slice(address_)});
    const Answer secrets = asker_.Ask(KW_REQ_USER_SECRET, &request);
    if (!secrets.ok()) return Explain(secrets.error());
    const kw_auth_info& auth = *secrets->auth;
    if (is_password && auth.is_enabled == 0) return MakeDetailError(KW_DETAIL_AUTH_NOT_ENABLED);
    const uint64_t now_ns = Clock(host_).MonoNs();
    const Identification result(host_, {sizeof(kw_evidence), kind, Slice("client"), Slice(primary),
                                        Slice(secondary), Slice(address_), auth.secret, auth.token_key, 0});
    if (result.error.code != KW_OK) {
      return result.error.text[0] != '\0'
                 ? result.error
                 : MakeError(result.error.code, "cannot check the credentials now: try again");
    }
    const kw_client& client = result.client;
    Login login = {.kind = client.kind, .name = {client.name, client.len}, .shown_at = client.shown_at};
    const bool is_token = (client.flags & KW_CLIENT_PASSWORD_IS_TOKEN) != 0;
    login.token = !is_password ? primary : is_token ? secondary : std::string_view(result.session);
    if (!login.token.empty()) {
      login.check_at_ns = now_ns + std::min(client.holds_ns, kCheckIntervalNs);
    } else {
      login.shown_at = auth.revision;
      if (client.lifetime_ns != 0)
        login.check_at_ns = now_ns + std::min(client.lifetime_ns, UINT64_MAX - now_ns);
    }
    *out = std::move(login);
    return NoError();
  }

  // Checks the token again if that is due, and closes the watches of an identity that has changed. It fails only if the
  // authenticators cannot decide now.
  kw_error CheckLogin(bool is_use) {
    login_.is_used = login_.is_used || is_use;
    if (login_.check_at_ns == UINT64_MAX || Clock(host_).MonoNs() < login_.check_at_ns) return NoError();
    // The kernel refuses this caller while authentication is enabled, and writes the audit record.
    Login checked = {.shown_at = 1};
    if (!login_.token.empty()) {
      const std::string_view purpose = login_.is_used ? std::string_view() : kTokenCheckOnly;
      const kw_error error =
          Identify(KW_EVIDENCE_TOKEN, login_.token, purpose, KW_REQ_SERIALIZABLE, &checked);
      if (error.code != KW_OK && !IsRefusal(error)) return error;
    }
    if (checked.kind != login_.kind || checked.name != login_.name) CloseWatches();
    login_ = std::move(checked);
    PublishUser();
    return NoError();
  }

  const kw_host* const host_;
  const std::string address_;
  kw_connection* maybe_connection_ = nullptr;
  Asker asker_;
  Login login_;
  std::string watch_name_;  // The caller of `watches_` points into it.
  std::optional<Watches> watches_;
  uint64_t next_refusal_ns_ = 0;
  int64_t skipped_refusals_ = 0;
};

}  // namespace keyway
