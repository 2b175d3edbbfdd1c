// SPDX-License-Identifier: Apache-2.0
//
// MemberHandle starts and stops one member, and passes requests and watches to it from any thread. Code that runs on the
// member's core thread uses kernel.h instead.
//
// Each function names the threads that may call it. [control] is the thread that owns the handle. [any] functions need
// no external synchronization, and do not wait until the core thread has done the work.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/failure.h"
#include "kernel/base/outcome.h"
#include "kernel/replica/core_config.h"
#include "keyway/kernel.h"

namespace keyway::core {

class MemberHandle {
 public:
  // Creates a member that is not started yet, and calls `deps.make_host`. The member brings its own `deps.executor`.
  // `clock` and the other pointers in `deps` must outlive it. `thread_cpu_ns` returns its calling thread's CPU time.
  static std::unique_ptr<MemberHandle> Create(CoreConfig config, CoreDeps deps, Clock* clock,
                                              uint64_t (*thread_cpu_ns)(),
                                              std::vector<std::string> listen_peer_urls);

  MemberHandle() = default;
  MemberHandle(const MemberHandle&) = delete;
  MemberHandle& operator=(const MemberHandle&) = delete;
  // Stops the member if it still runs. No other thread may use the handle any more.
  virtual ~MemberHandle() = default;

  // ---- Start and stop, in the order of their use [control] ----

  // `callback` runs once on the core thread, when failed() has become true.
  virtual void SetFailureCallback(std::function<void()> callback) = 0;
  // Loads the stored state, listens for peers, and starts the threads. After a failure, nothing runs.
  [[nodiscard]] virtual bool Start(std::string* error) = 0;
  // Announces a stop. The member keeps serving, and may_stop() becomes true when its stop would not cost the quorum.
  virtual void RequestStop() = 0;
  [[nodiscard]] virtual bool may_stop() const = 0;
  // Refuses new requests. A leader also transfers its leadership, and this call waits up to `timeout_ms` for that.
  virtual void HandOver(uint64_t timeout_ms) = 0;
  // Fails the open requests with KW_DETAIL_STOPPED, writes the store, and joins the threads. Stop the API plugins before
  // this call, and the transport, the log and the store after it.
  virtual void Stop() = 0;

  // ---- Requests [any] ----
  // A request, and all that it points to, must stay valid until its done() runs. That happens once, on the core thread
  // or inside Stop(), and never inside these calls. Pass no request once Stop() has begun.

  // Queues the requests in this order. The array is needed only during the call.
  virtual void Submit(kw_request* const* requests, size_t count) = 0;
  // Fails a request instead of submitting it. Host::OnRequestEnded() reports it like any other.
  virtual void Refuse(kw_request* request, Outcome outcome, std::string text) = 0;
  // Makes the core thread call Host::OnRulesChanged(), as after a reload of the configuration file.
  virtual void RefreshSettings() = 0;

  // ---- Watches [any] ----
  // All results go to the watch's sink, which must stay valid until the watch's CANCELED batch. See kw_kernel.

  // Returns an unused ID, which is never 0.
  virtual uint64_t ReserveWatchId() = 0;
  // Opens a copy of `watch` under a reserved ID. It sees the writes that are submitted after this call.
  virtual void WatchOpen(uint64_t id, const kw_watch& watch) = 0;
  // Allows `bytes` more bytes of events.
  virtual void WatchCredit(uint64_t id, uint64_t bytes) = 0;
  // Holds back the watch's events until it receives kPausedWatchCredit. It then catches up.
  virtual void WatchPause(uint64_t id) = 0;
  // Reports the current revision to `sink`, if all of these watches have reached it.
  virtual void WatchProgress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) = 0;
  // Ends the watch. Its last batch carries `outcome`.
  virtual void WatchClose(uint64_t id, Outcome outcome) = 0;

  // ---- State ----

  // [any] The result lives as long as the handle. The core thread updates it, so read each field atomically.
  [[nodiscard]] virtual const kw_node_state* state() const = 0;
  // [control] Returns whether the member had no ID at Start().
  [[nodiscard]] virtual bool started_empty() const = 0;
  // [any] Returns whether the member has stopped serving by itself. failure() is then the message, and otherwise empty.
  [[nodiscard]] virtual bool failed() const = 0;
  [[nodiscard]] virtual std::string failure() const = 0;
  // [control] The reason is valid once failed() is true, or Start() has returned false.
  [[nodiscard]] virtual FailureReason failure_reason() const = 0;
  // [control] After a failure with kRestoreNeeded, returns the incarnation of each initial member by its name.
  [[nodiscard]] virtual const std::map<std::string, uint64_t>& initial_incarnations() const = 0;
};

}  // namespace keyway::core
