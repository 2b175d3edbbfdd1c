// SPDX-License-Identifier: Apache-2.0
//
// Calls one authenticator with a deadline. The plugin gets copies of all arguments, so the host can answer the client
// at the deadline and ignore the plugin's late result. Passwords are checked on threads of this class, because a
// directory may block.
//
// A plugin with a queue writes an empty slice to kw_principal.session when it begins a call. The result is CANCELLED if no client
// waits for that call any more. While such a queue moves, the time in it does not count towards the deadline.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/plugin/tables.h"
#include "keyway/question_queue.hpp"

namespace keyway {

// The identity that an authenticator has returned. The fields follow kw_principal.
struct ProvenIdentity {
  bool is_external = false;
  std::string name;
  std::vector<std::string> groups;
  bool has_all_groups = true;
  uint64_t shown_at = 0, holds_ns = 0;
  uint64_t lifetime_ns = 0;  // It is 0 if the plugin has named none.
  bool is_expired = false;   // The plugin has named a lifetime of 0.
  std::string session;
  bool is_session_too_long = false;  // The last write to `session` did not fit.
};

// Any thread may call it; it has one mutex. Each call keeps the object alive until the plugin has ended that call.
class AuthenticatorRunner : public std::enable_shared_from_this<AuthenticatorRunner> {
 public:
  // Threads that are past their deadline count only towards the second limit, so logins work again as soon as the
  // directory answers new connections.
  static constexpr size_t kThreadsActiveMax = 16, kThreadsMax = 256;
  static constexpr size_t kQueuedMax = 1024, kQueuedBytesMax = 4 << 20, kCallsMax = 65536;

  // Without a clock, calls have no deadline.
  AuthenticatorRunner(const Role<kw_authenticator>& role, Clock* maybe_clock)
      : role_(role), maybe_clock_(maybe_clock) {}

  // Calls login() or authenticate(), and returns as a function with a kw_completion does. `out` is [done]. The result
  // after `timeout_ns` is DEADLINE_EXCEEDED. `maybe_client` is [done], and refuses an empty write with CANCELLED once the
  // client has left.
  int32_t Ask(const kw_evidence& evidence, uint64_t timeout_ns, const kw_writer* maybe_client,
              ProvenIdentity* out, kw_completion* completion);

  // Fails the calls that do not end within a second, so that the API plugins can stop.
  void Interrupt();

  // Refuses further calls. Returns false if the plugin is still checking a password, and so must not be stopped.
  bool Stop();

 private:
  struct Call;

  static void OnPluginDone(kw_completion* completion, int32_t code, const kw_error* error);
  static void OnTimer(kw_completion* timer, int32_t code, const kw_error* error);

  void StartTimer(const std::shared_ptr<Call>& call);
  // Records that the plugin has taken the call from its own queue. Returns whether anybody still waits for it.
  bool NoteBegun(Call* call);
  uint64_t ReadClockNs() const { return maybe_clock_ == nullptr ? 0 : maybe_clock_->MonoNs(); }
  void Enqueue(Call* call);
  // Returns false if a thread is needed and none runs. The mutex must be held.
  bool AddThreadIfNeeded();
  void ServeQueue();
  void CheckPassword(Call* call);
  // Ends the plugin's part of the call. Returns the caller's completion, or NULL if the caller has its answer already.
  kw_completion* Release(Call* call);
  void Complete(Call* call, int32_t code, const kw_error* maybe_error);
  // Answers the caller in the plugin's place.
  void Abandon(Call* call, int32_t code, const char* text);

  const Role<kw_authenticator> role_;
  Clock* const maybe_clock_;

  std::mutex mutex_;
  std::condition_variable call_ended_;
  std::unordered_map<const Call*, std::shared_ptr<Call>> calls_;  // Until the plugin has ended them.
  authentication::QuestionQueue queue_{kQueuedMax, kQueuedBytesMax};
  uint64_t last_begun_ns_ = 0;  // When the plugin last took a password from its own queue.
  size_t threads_ = 0, overdue_threads_ = 0;
  bool is_stopped_ = false;
};

}  // namespace keyway
