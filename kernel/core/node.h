// SPDX-License-Identifier: Apache-2.0
//
// Node is a Core with its thread and its timers. kernel/api/member_handle.h documents its functions.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/core/core.h"
#include "kernel/core/incoming_frames.h"
#include "kernel/core/longest_turn.h"
#include "kernel/core/threads.h"
#include "kernel/core/timer.h"
#include "kernel/core/watch_calls.h"

namespace keyway::core {

class Node final : public MemberHandle {
 public:
  Node(CoreConfig config, CoreDeps deps, Clock* clock, uint64_t (*thread_cpu_ns)(),
       std::vector<std::string> listen_peer_urls);
  ~Node() override;

  void SetFailureCallback(std::function<void()> call) override { on_failure_ = std::move(call); }
  [[nodiscard]] bool Start(std::string* error) override;
  void RequestStop() override {
    Post([this] { core_->RequestStop(); });
  }
  bool may_stop() const override { return may_stop_.load(std::memory_order_acquire); }
  void HandOver(uint64_t timeout_ms) override;
  void Stop() override;

  void Submit(kw_request* const* requests, size_t count) override;
  void Refuse(kw_request* request, Outcome outcome, std::string text) override;
  void RefreshSettings() override {
    Post([this] { core_->RefreshSettings(); });
  }

  uint64_t ReserveWatchId() override { return next_watch_id_.fetch_add(1, std::memory_order_relaxed); }
  void WatchOpen(uint64_t id, const kw_watch& watch) override;
  void WatchCredit(uint64_t id, uint64_t bytes) override;
  void WatchPause(uint64_t id) override;
  void WatchProgress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) override;
  void WatchClose(uint64_t id, Outcome outcome) override;

  const kw_node_state* state() const override { return core_->state(); }
  bool started_empty() const override { return started_empty_; }
  bool failed() const override { return failed_.load(std::memory_order_acquire); }
  std::string failure() const override { return failed() ? core_->failure() : ""; }
  FailureReason failure_reason() const override { return core_->failure_reason(); }
  const std::map<std::string, uint64_t>& initial_incarnations() const override {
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
