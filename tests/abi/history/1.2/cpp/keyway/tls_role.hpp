// SPDX-License-Identifier: Apache-2.0
//
// One role of keyway.identity/1 on OpenSSL: a context from the authenticator's material, made anew when that
// changes. For plugins that link OpenSSL.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/host.h"
#include "keyway/tls.hpp"

namespace keyway::tls {

// What is wrong with the material for a role, and whose fault that is.
inline std::string BadMaterial(const kw_identity& identity, const kw_host* host, const char* role,
                               const std::string& why) {
  const bool is_told = identity.size >= sizeof(kw_identity) && identity.tls_source != nullptr;
  return std::string(is_told ? identity.tls_source(host) : "the [auth] plugin") + " gave TLS material for " +
         role + " that cannot be used: " + why;
}

// [any] thread.
class Role {
 public:
  // `role`: "client-server", "peer-server" or "peer-client". `maybe_identity` is NULL if the host does not
  // grant it. `maybe_prepare` completes each new context.
  Role(const kw_host* host, const kw_identity* maybe_identity, const char* role,
       void (*maybe_prepare)(SSL_CTX*) = nullptr)
      : host_(host), maybe_identity_(maybe_identity), role_(role), maybe_prepare_(maybe_prepare) {}

  // Takes over new material. False: there is none, or the newest is bad; `*error` says why, once for each
  // generation, and what was in use stays so.
  bool Refresh(std::string* error) {
    const MaterialPtr material = Ask(error);
    if (material == nullptr) return false;
    const std::lock_guard<std::mutex> lock(mutex_);
    const bool is_known = material->generation == generation() || material->generation == failed_generation_;
    if (context_ != nullptr && is_known) return true;
    ContextPtr next = NewContext(*material, is_server(), error);
    if (next == nullptr) {
      *error = BadMaterial(*maybe_identity_, host_, role_, *error);
      failed_generation_ = material->generation;
      return false;
    }
    if (maybe_prepare_ != nullptr) maybe_prepare_(next.get());
    context_ = std::move(next);
    generation_.store(material->generation, std::memory_order_release);
    return true;
  }
  // Whether there is material now. False: `*error` says why not.
  bool HasMaterial(std::string* error) const { return Ask(error) != nullptr; }
  // Of the context in use; 0: none yet. What was authenticated under another one has to be so again.
  uint64_t generation() const { return generation_.load(std::memory_order_acquire); }

  // A session for this end. NULL: no context yet, or `*error` says why not.
  SessionPtr NewSession(std::string* error) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (context_ == nullptr) return nullptr;
    SessionPtr session(SSL_new(context_.get()));
    if (session == nullptr) {
      *error = "tls: " + LastError();
    } else if (is_server()) {
      SSL_set_accept_state(session.get());
    } else {
      SSL_set_connect_state(session.get());
    }
    return session;
  }

 private:
  struct Release {
    void operator()(kw_tls* material) const { material->release(material); }
  };
  using MaterialPtr = std::unique_ptr<kw_tls, Release>;

  bool is_server() const { return std::string_view(role_).ends_with("-server"); }

  // What the authenticator has for this role. NULL: `*error` says why there is nothing.
  MaterialPtr Ask(std::string* error) const {
    if (maybe_identity_ == nullptr) {
      *error = std::string("https:// needs an [auth] plugin with TLS material for ") + role_ +
               ", but this plugin has no access to keyway.identity/1";
      return nullptr;
    }
    kw_tls* material = nullptr;
    kw_error failure = {};
    failure.size = sizeof failure;
    if (maybe_identity_->tls(host_, role_, &material, &failure) != KW_OK) {
      *error = std::string("no TLS material for ") + role_ + ": " + failure.text;
      return nullptr;
    }
    if (material == nullptr) {
      *error = std::string("https:// needs TLS material for ") + role_ +
               ", but no [auth] plugin provides it; configure auth-mtls";
    }
    return MaterialPtr(material);
  }

  const kw_host* const host_;
  const kw_identity* const maybe_identity_;
  const char* const role_;
  void (*const maybe_prepare_)(SSL_CTX*);
  std::atomic<uint64_t> generation_ = 0;
  mutable std::mutex mutex_;
  ContextPtr context_;              // Guarded by mutex_.
  uint64_t failed_generation_ = 0;  // Guarded by mutex_.
};

}  // namespace keyway::tls
