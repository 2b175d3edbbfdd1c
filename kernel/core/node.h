// SPDX-License-Identifier: Apache-2.0
//
// Node: a Core with its thread and its timers. The daemon has
// one; it is the outer face of kernel/core.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/core/core.h"
#include "kernel/core/incoming_frames.h"
#include "kernel/core/longest_turn.h"
#include "kernel/core/threads.h"
#include "kernel/core/timer.h"
#include "kernel/core/watch_calls.h"

namespace keyway::core {

class Node {
 public:
  // `clock` and all of `deps` outlive this; deps.executor is set by the node itself. `thread_cpu_ns`: longest_turn.h.
  Node(CoreConfig config, CoreDeps deps, Clock* clock, uint64_t (*thread_cpu_ns)(),
       std::vector<std::string> listen_peer_urls);
  // Stops if it was started.
  ~Node();

  // [control] Before Start(). `call` runs once on the core thread, when failed() has become true.
  void SetFailureCallback(std::function<void()> call) { on_failure_ = std::move(call); }
  // [control] Recovers, listens for peers, starts the threads. False with a reason; then nothing runs.
  [[nodiscard]] bool Start(std::string* error);
  // [control] Starts to wait until a stop would not cost the quorum. The node goes on serving, and may_stop() says when.
  void RequestStop() {
    Post([this] { core_->RequestStop(); });
  }
  bool may_stop() const { return may_stop_.load(std::memory_order_acquire); }
  // [control] Takes no more requests. Hands leadership over, if this node leads and somebody can take it, and
  // waits for that for at most `timeout_ms`.
  void HandOver(uint64_t timeout_ms);
  // [control] Answers all requests with STOPPED, writes the engine, ends the threads. The transport must
  // be stopped after it, API plugins before.
  void Stop();

  // [any] Makes the core call Host::OnRulesChanged() again, because the configuration file was reloaded.
  void RefreshSettings() {
    Post([this] { core_->RefreshSettings(); });
  }

  // ---- for API plugins (behind keyway.kernel/1), [any] ----
  void Submit(kw_request* const* requests, size_t count);
  // Ends a request that was not submitted. The host learns of it.
  void Refuse(kw_request* request, Outcome outcome, std::string text);
  uint64_t ReserveWatchId() { return next_watch_id_.fetch_add(1, std::memory_order_relaxed); }
  // `id` is a result of ReserveWatchId(), or 0 for a new one. Returns the watch's ID.
  uint64_t WatchOpen(const kw_watch& watch, uint64_t id = 0);
  void WatchCredit(uint64_t id, uint64_t bytes);
  // Holds back the watch's events until it receives kPausedWatchCredit. It then catches up.
  void WatchPause(uint64_t id);
  void WatchProgress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx);
  void WatchClose(uint64_t id, Outcome outcome = {});
  const kw_node_state* state() const { return core_->state(); }

  // [any] Whether the core has stopped for a reason of its own; failure() then says why.
  bool failed() const { return failed_.load(std::memory_order_acquire); }
  std::string failure() const { return failed() ? core_->failure() : ""; }
  // Valid once failed() is true, or Start() has returned false.
  FailureReason failure_reason() const { return core_->failure_reason(); }
  // [control] Whether the node had no member ID at Start().
  bool started_empty() const { return started_empty_; }
  // Valid if that reason is kRestoreNeeded.
  const std::map<std::string, uint64_t>& initial_incarnations() const {
    return core_->discovery().incarnations();
  }

 private:
  void Run();
  void WaitForWork();
  void OnFrame(const IncomingFrames::Frame& frame);
  std::atomic<uint64_t>& FrameBytesOf(uint32_t lane) { return frame_bytes_[lane != KW_LANE_CONTROL]; }
  void NoteRoundTrips();
  void Tick();
  static void OnFrames(void* self, const kw_frame* frames, size_t count);
  static void OnPeerState(void* self, uint64_t peer, uint32_t state, kw_slice principal);
  void Post(std::function<void()> run) { inbox_.Push(new Command(std::move(run))); }

  const std::vector<std::string> listen_urls_;
  const uint64_t tick_ns_;
  std::atomic<bool> is_timed_{false};  // Somebody wants to know how long requests take.
  const std::string token_;
  CoreDeps deps_;
  Clock* const clock_;
  Inbox inbox_;
  LogWriter log_writer_;
  std::unique_ptr<Threads> threads_;
  std::unique_ptr<Core> core_;
  std::thread thread_;
  LongestTurn longest_turn_;
  IncomingFrames frames_;
  WatchCalls watch_calls_{&inbox_, clock_};
  std::map<uint64_t, uint64_t> round_trips_ns_;  // [core] To each peer, as seen last.
  kw_transport_sink sink_{};
  uint64_t tick_due_ns_ = 0;  // [core] It is UINT64_MAX while a tick is in the inbox.
  std::function<void()> on_failure_ = [] {};
  bool started_empty_ = false;
  std::atomic<bool> running_{false};
  std::atomic<bool> failed_{false};
  std::atomic<bool> handed_over_{false};
  std::atomic<bool> may_stop_{false};
  std::atomic<uint64_t> next_watch_id_{1};
  std::atomic<uint64_t> frame_bytes_[2] = {};  // Not in the core yet. Bulk leaves room for heartbeats.
};

}  // namespace keyway::core
