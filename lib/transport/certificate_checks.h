// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <algorithm>
#include <condition_variable>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/log.hpp"

namespace keyway::peer_transport {

// Asks the authenticator about peers' certificates, and brings its results to the I/O thread, which owns this object.
class CertificateChecks {
 public:
  // A nonempty `error` rejects the peer. It starts with kErrorPrefix.
  using Done = std::function<void(std::string principal, const std::string& error)>;
  static constexpr std::string_view kErrorPrefix = "not authenticated: ";

  // `wake` runs on any thread, and must make the I/O thread call DeliverResults().
  CertificateChecks(const kw_host* host, const kw_identity* identity, std::function<void()> wake)
      : host_(host), identity_(identity), wake_(std::move(wake)) {}

  // Calls `done` once, unless Forget() gets the returned ticket first. The ticket is 0 if `done` has already run.
  uint64_t Start(std::string leaf, std::string chain, std::string address, Done done) {
    const uint64_t ticket = ++last_ticket_;
    Call& call = calls_[ticket];
    call = {this, ticket, std::move(leaf), std::move(chain), std::move(address), std::move(done)};
    call.evidence = {sizeof(kw_evidence), KW_EVIDENCE_X509,  Slice("peer"),
                     Slice(call.leaf),    Slice(call.chain), Slice(call.address)};
    call.principal.size = sizeof(kw_principal);
    call.completion.ctx = &call;
    call.completion.done = &OnCompleted;
    const int32_t code = identity_->authenticate(host_, &call.evidence, &call.principal, &call.completion);
    if (code == KW_PENDING) return ticket;
    if (code != KW_OK) call.error.assign(kErrorPrefix).append("the authenticator refused the certificate");
    Finish(ticket);
    return 0;
  }

  void Forget(uint64_t ticket) {
    if (const auto found = calls_.find(ticket); found != calls_.end()) found->second.done = nullptr;
  }

  void DeliverResults() {
    std::unique_lock lock(mutex_);
    const std::vector<uint64_t> tickets = std::exchange(completed_, {});
    lock.unlock();
    for (const uint64_t ticket : tickets) Finish(ticket);
  }

  // Waits until the authenticator has completed all calls. After that, `wake` no longer runs, and this object may be destroyed.
  void AwaitCompletions() {
    std::unique_lock lock(mutex_);
    has_completed_.wait(lock, [this] { return completed_.size() == calls_.size(); });
  }

 private:
  // The authenticator uses a call until its completion, even if the call was forgotten.
  struct Call {
    CertificateChecks* owner = nullptr;
    uint64_t ticket = 0;
    std::string leaf, chain, address;
    Done done;
    std::string error = {};
    kw_completion completion = {};
    kw_evidence evidence = {};
    kw_principal principal = {};
  };

  static void OnCompleted(kw_completion* completion, int32_t code, const kw_error* maybe_error) {
    Call& call = *static_cast<Call*>(completion->ctx);
    if (code != KW_OK)
      call.error.assign(kErrorPrefix).append(maybe_error != nullptr ? maybe_error->text : "unauthenticated");
    const std::lock_guard lock(call.owner->mutex_);
    call.owner->completed_.push_back(call.ticket);
    call.owner->wake_();
    call.owner->has_completed_.notify_all();
  }

  void Finish(uint64_t ticket) {
    const auto node = calls_.extract(ticket);
    const Call& call = node.mapped();
    const size_t size = std::min<size_t>(call.principal.len, sizeof call.principal.name);
    if (call.done) call.done(call.error.empty() ? std::string(call.principal.name, size) : "", call.error);
  }

  const kw_host* const host_;
  const kw_identity* const identity_;
  const std::function<void()> wake_;
  uint64_t last_ticket_ = 0;
  std::map<uint64_t, Call> calls_;
  std::mutex mutex_;
  std::vector<uint64_t> completed_;  // Guarded by mutex_.
  std::condition_variable has_completed_;
};

}  // namespace keyway::peer_transport
