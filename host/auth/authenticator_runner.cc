// SPDX-License-Identifier: Apache-2.0
#include "host/auth/authenticator_runner.h"

#include <pthread.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>
#include <optional>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "kernel/base/bytes.h"
#include "keyway/error.h"
#include "keyway/error.hpp"
#include "supervision/call_stack.h"

namespace keyway {
namespace {

constexpr size_t kIdentityBytesMax = size_t{1} << 20;
constexpr std::chrono::seconds kAuthenticatorStopGrace(1);
constexpr char kMemberIsStopping[] = "the member is stopping";

}  // namespace

// The arguments and results of one call of the plugin.
struct AuthenticatorRunner::Call : std::enable_shared_from_this<Call> {
  Call(std::shared_ptr<AuthenticatorRunner> owner, const kw_evidence& given)
      : runner(std::move(owner)), evidence(given) {
    const std::array slices = {&evidence.role,    &evidence.primary, &evidence.secondary,
                               &evidence.address, &evidence.sealed,  &evidence.token_key};
    for (const kw_slice* slice : slices) bytes.resize(bytes.size() + slice->len);
    char* at = bytes.data();
    for (kw_slice* slice : slices) {
      if (slice->len == 0) continue;
      std::memcpy(at, slice->ptr, slice->len);
      slice->ptr = reinterpret_cast<const uint8_t*>(std::exchange(at, at + slice->len));
    }
    principal.size = sizeof principal;
    principal.lifetime_ns = runner->role_.unset_lifetime_ns();
    principal.groups = &group_writer;
    principal.session = &session_writer;
  }
  ~Call() { ::explicit_bzero(bytes.data(), bytes.size()); }
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;

  bool CountBytes(size_t count) { return (identity_bytes += count) <= kIdentityBytesMax; }
  static int32_t WriteName(void* context, kw_slice name) {
    auto* const self = static_cast<Call*>(context);
    if (!self->CountBytes(name.len)) return KW_RESOURCE_EXHAUSTED;
    self->identity.name.append(ToView(name));
    return KW_OK;
  }
  static int32_t WriteGroup(void* context, kw_slice group) {
    auto* const self = static_cast<Call*>(context);
    if (!self->CountBytes(group.len + 1)) return KW_RESOURCE_EXHAUSTED;
    self->identity.groups.emplace_back(ToView(group));
    return KW_OK;
  }
  static int32_t WriteSession(void* context, kw_slice token) {
    auto* const self = static_cast<Call*>(context);
    if (token.len == 0) return self->runner->NoteBegun(self) ? KW_OK : KW_CANCELLED;
    ProvenIdentity& identity = self->identity;
    identity.is_session_too_long = token.len > sizeof(kw_credential::text) - identity.session.size();
    if (identity.is_session_too_long) return KW_RESOURCE_EXHAUSTED;
    identity.session.append(ToView(token));
    return KW_OK;
  }

  // The runner's mutex must be held.
  bool IsWanted() const {
    return maybe_caller != nullptr &&
           (maybe_client == nullptr || maybe_client->write(maybe_client->self, {}) != KW_CANCELLED);
  }

  int32_t Authenticate() {
    const Role<kw_authenticator>& role = runner->role_;
    return role.table.authenticate(role.plugin, &evidence, &principal, &completion);
  }

  int32_t Login(uint64_t left_ns, kw_error* error) {
    const kw_login login = {sizeof(kw_login), 0,      evidence.primary, evidence.secondary,
                            evidence.address, left_ns};
    const kw_writer name_writer = {this, &Call::WriteName};
    kw_login_result result = {sizeof(kw_login_result), 0, &name_writer, &group_writer, principal.lifetime_ns};
    const int32_t code = runner->role_.table.login(runner->role_.plugin, &login, &result, error);
    if (code == KW_PENDING) return Fail(error, KW_INTERNAL, "login() returned KW_PENDING");
    if (identity.name.empty()) identity.name = ToView(evidence.primary);
    principal.flags = KW_PRINCIPAL_EXTERNAL;
    principal.lifetime_ns = result.lifetime_ns;
    return code;
  }

  // Moves the plugin's result to the caller. Returns false if it is too large.
  bool DeliverIdentity() {
    identity.name.append(principal.name, std::min<size_t>(principal.len, sizeof principal.name));
    identity.is_external = (principal.flags & KW_PRINCIPAL_EXTERNAL) != 0;
    identity.shown_at = principal.shown_at;
    identity.holds_ns = principal.holds_ns;
    if (principal.lifetime_ns != runner->role_.unset_lifetime_ns()) {
      identity.lifetime_ns = principal.lifetime_ns;
      identity.is_expired = principal.lifetime_ns == 0;
    }
    *out = std::move(identity);
    return identity_bytes <= kIdentityBytesMax;
  }

  const std::shared_ptr<AuthenticatorRunner> runner;
  std::string bytes;  // The slices of `evidence` point into it.
  kw_evidence evidence;
  kw_principal principal = {};
  ProvenIdentity identity;
  size_t identity_bytes = 0;
  const kw_writer group_writer = {this, &Call::WriteGroup}, session_writer = {this, &Call::WriteSession};
  kw_completion completion = {.done = &AuthenticatorRunner::OnPluginDone, .ctx = this};
  kw_completion timer = {.done = &AuthenticatorRunner::OnTimer, .ctx = this};
  ProvenIdentity* out = nullptr;
  const kw_writer* maybe_client = nullptr;  // It is valid while `maybe_caller` is set.
  uint64_t timeout_ns = 0, started_ns = 0;

  // The runner's mutex guards these.
  kw_completion* maybe_caller = nullptr;  // NULL once the caller has its answer.
  std::shared_ptr<Call> held_by_timer;
  uint64_t begun_ns = 0;  // When the plugin took it from its own queue, or 0.
  bool is_on_thread = false, has_overdue_thread = false;
};

int32_t AuthenticatorRunner::Ask(const kw_evidence& evidence, uint64_t timeout_ns,
                                 const kw_writer* maybe_client, ProvenIdentity* out,
                                 kw_completion* completion) {
  const auto call = std::make_shared<Call>(shared_from_this(), evidence);
  call->out = out;
  call->maybe_client = maybe_client;
  call->maybe_caller = completion;
  call->timeout_ns = timeout_ns;
  call->started_ns = ReadClockNs();
  {
    const std::lock_guard lock(mutex_);
    if (is_stopped_) return KW_UNAVAILABLE;
    if (calls_.size() == kCallsMax) return KW_RESOURCE_EXHAUSTED;
    calls_.emplace(call.get(), call);
  }
  int32_t code = KW_PENDING;
  if (evidence.kind == KW_EVIDENCE_PASSWORD) {
    Enqueue(call.get());
  } else {
    code = Guard(nullptr, [&] { return call->Authenticate(); });
  }
  if (code == KW_PENDING) {
    StartTimer(call);
    return KW_PENDING;
  }
  if (Release(call.get()) == nullptr) return KW_PENDING;  // Interrupt() has answered.
  return code != KW_OK || call->DeliverIdentity() ? code : KW_OUT_OF_RANGE;
}

void AuthenticatorRunner::StartTimer(const std::shared_ptr<Call>& call) {
  const std::lock_guard lock(mutex_);
  if (maybe_clock_ == nullptr || call->maybe_caller == nullptr) return;
  call->held_by_timer = call;
  maybe_clock_->After(call->timeout_ns, &call->timer);
}

void AuthenticatorRunner::OnTimer(kw_completion* timer, int32_t code, const kw_error*) {
  auto* const call = static_cast<Call*>(timer->ctx);
  std::shared_ptr<Call> held;
  {
    AuthenticatorRunner& runner = *call->runner;
    const std::lock_guard lock(runner.mutex_);
    const bool is_queued = call->begun_ns == 0 && call->evidence.kind == KW_EVIDENCE_PASSWORD;
    const uint64_t progress_ns = is_queued ? runner.last_begun_ns_ : call->begun_ns;
    const uint64_t now_ns = runner.ReadClockNs();
    if (code == KW_OK && call->maybe_caller != nullptr && progress_ns != 0 &&
        now_ns < progress_ns + call->timeout_ns) {
      return runner.maybe_clock_->After(progress_ns + call->timeout_ns - now_ns, timer);
    }
    held = std::move(call->held_by_timer);
  }
  if (code != KW_OK) return;
  const std::string text = absl::StrCat("no answer within ", call->timeout_ns / 1'000'000, " ms");
  call->runner->Abandon(call, KW_DEADLINE_EXCEEDED, text.c_str());
}

bool AuthenticatorRunner::NoteBegun(Call* call) {
  const std::lock_guard lock(mutex_);
  if (call->begun_ns == 0 && call->evidence.kind == KW_EVIDENCE_PASSWORD)
    last_begun_ns_ = call->begun_ns = ReadClockNs();
  return call->IsWanted();
}

void AuthenticatorRunner::Enqueue(Call* call) {
  std::optional<authentication::Question> evicted;
  bool has_thread = false;
  {
    const std::lock_guard lock(mutex_);
    evicted = queue_.Add({.completion = &call->completion, .maybe_evidence = &call->evidence});
    has_thread = AddThreadIfNeeded();
    if (!has_thread && !evicted) evicted = queue_.Take();
  }
  if (!evicted) return;
  kw_error error = NoError();
  Fail(&error, KW_RESOURCE_EXHAUSTED, has_thread ? "too many logins are waiting" : "cannot start a thread");
  Complete(static_cast<Call*>(evicted->completion->ctx), error.code, &error);
}

bool AuthenticatorRunner::AddThreadIfNeeded() {
  if (queue_.empty() || threads_ == kThreadsMax || threads_ - overdue_threads_ >= kThreadsActiveMax)
    return true;
  try {
    // A thread that hangs in the plugin cannot be joined, so Stop() counts the threads instead.
    std::thread([self = shared_from_this()] {
      supervision::SetThreadOwner({});  // The API plugin whose request started this thread does not own it.
      self->ServeQueue();
    }).detach();
    ++threads_;
  } catch (const std::system_error&) {
    return threads_ != 0;
  }
  return true;
}

void AuthenticatorRunner::ServeQueue() {
  pthread_setname_np(pthread_self(), "kw-login");
  std::unique_lock lock(mutex_);
  while (!queue_.empty() && threads_ - overdue_threads_ <= kThreadsActiveMax) {
    const std::shared_ptr<Call> call = calls_.at(static_cast<Call*>(queue_.Take().completion->ctx));
    if (call->maybe_caller == nullptr) {
      calls_.erase(call.get());
      continue;
    }
    call->is_on_thread = true;
    const bool is_wanted = call->IsWanted();
    lock.unlock();
    is_wanted ? CheckPassword(call.get()) : Complete(call.get(), KW_CANCELLED, nullptr);
    lock.lock();
    call->is_on_thread = false;
    if (call->has_overdue_thread) --overdue_threads_;
  }
  --threads_;
  call_ended_.notify_all();
}

void AuthenticatorRunner::CheckPassword(Call* call) {
  const uint64_t waited_ns = maybe_clock_ == nullptr ? 0 : maybe_clock_->MonoNs() - call->started_ns;
  const uint64_t left_ns = call->timeout_ns - std::min(waited_ns, call->timeout_ns - 1);
  const bool has_login = (role_.table.caps & KW_AUTH_LOGIN) != 0;
  kw_error error = NoError();
  const int32_t code =
      Guard(&error, [&] { return has_login ? call->Login(left_ns, &error) : call->Authenticate(); });
  if (code != KW_PENDING) Complete(call, code, &error);
}

void AuthenticatorRunner::OnPluginDone(kw_completion* completion, int32_t code, const kw_error* error) {
  auto* const call = static_cast<Call*>(completion->ctx);
  const std::shared_ptr<AuthenticatorRunner> runner = call->runner;
  runner->Complete(call, code, error);
}

void AuthenticatorRunner::Complete(Call* call, int32_t code, const kw_error* maybe_error) {
  const std::shared_ptr<Call> held = call->shared_from_this();
  kw_completion* const caller = Release(call);
  if (caller == nullptr) return;
  kw_error error = maybe_error == nullptr ? NoError() : *maybe_error;
  if (code == KW_OK && !call->DeliverIdentity()) {
    code = Fail(&error, KW_OUT_OF_RANGE, "the identity's name and groups take more than 1 MiB");
  }
  caller->done(caller, code, code == KW_OK ? nullptr : &error);
}

kw_completion* AuthenticatorRunner::Release(Call* call) {
  const std::lock_guard lock(mutex_);
  if (call->held_by_timer != nullptr && call->maybe_caller != nullptr) maybe_clock_->Cancel(&call->timer);
  calls_.erase(call);
  call_ended_.notify_all();
  return std::exchange(call->maybe_caller, nullptr);
}

void AuthenticatorRunner::Abandon(Call* call, int32_t code, const char* text) {
  kw_completion* caller = nullptr;
  {
    const std::lock_guard lock(mutex_);
    caller = std::exchange(call->maybe_caller, nullptr);
    if (caller == nullptr) return;
    if (call->held_by_timer != nullptr) maybe_clock_->Cancel(&call->timer);
    call->has_overdue_thread = call->is_on_thread;
    if (call->has_overdue_thread) ++overdue_threads_;
    AddThreadIfNeeded();
  }
  kw_refuse(caller, code, text);
}

void AuthenticatorRunner::Interrupt() {
  std::vector<std::shared_ptr<Call>> open;
  {
    std::unique_lock lock(mutex_);
    call_ended_.wait_for(lock, kAuthenticatorStopGrace, [this] {
      return std::ranges::none_of(calls_,
                                  [](const auto& entry) { return entry.second->maybe_caller != nullptr; });
    });
    for (const auto& [key, call] : calls_) open.push_back(call);
  }
  for (const std::shared_ptr<Call>& call : open) Abandon(call.get(), KW_UNAVAILABLE, kMemberIsStopping);
}

bool AuthenticatorRunner::Stop() {
  {
    const std::lock_guard lock(mutex_);
    is_stopped_ = true;
  }
  Interrupt();
  std::unique_lock lock(mutex_);
  return call_ended_.wait_for(lock, kAuthenticatorStopGrace, [this] {
    return threads_ == 0 && std::ranges::none_of(calls_, [](const auto& entry) {
             return entry.second->evidence.kind == KW_EVIDENCE_PASSWORD;
           });
  });
}

}  // namespace keyway
