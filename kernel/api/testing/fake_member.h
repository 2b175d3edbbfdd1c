// SPDX-License-Identifier: Apache-2.0
//
// FakeMember is a MemberHandle without a kernel. It records the calls about requests and watches, and completes no
// request. Any thread may call it.
#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "kernel/api/member_handle.h"

namespace keyway::core {

class FakeMember final : public MemberHandle {
 public:
  struct Refusal {
    kw_request* request;
    Outcome outcome;
    std::string text;
  };
  // Each list is in the order of the calls.
  struct Calls {
    std::vector<kw_request*> submitted;
    size_t submit_count = 0;
    std::vector<Refusal> refused;
    std::vector<std::string> watches;  // Such as "open 1 with credit 100".
  };

  [[nodiscard]] Calls calls() const {
    const std::lock_guard lock(mutex_);
    return calls_;
  }

  void SetFailureCallback(std::function<void()> /*callback*/) override {}
  bool Start(std::string* /*error*/) override { return true; }
  void RequestStop() override {}
  bool may_stop() const override { return true; }
  void HandOver(uint64_t /*timeout_ms*/) override {}
  void Stop() override {}

  void Submit(kw_request* const* requests, size_t count) override {
    const std::lock_guard lock(mutex_);
    calls_.submitted.insert(calls_.submitted.end(), requests, requests + count);
    ++calls_.submit_count;
  }
  void Refuse(kw_request* request, Outcome outcome, std::string text) override {
    const std::lock_guard lock(mutex_);
    calls_.refused.push_back({request, outcome, std::move(text)});
  }
  void RefreshSettings() override {}

  uint64_t ReserveWatchId() override { return ++last_watch_id_; }
  void WatchOpen(uint64_t id, const kw_watch& watch) override {
    RecordWatchCall(absl::StrCat("open ", id, " with credit ", watch.credit_bytes));
  }
  void WatchCredit(uint64_t id, uint64_t bytes) override {
    RecordWatchCall(bytes == kPausedWatchCredit ? absl::StrCat("resume ", id)
                                                : absl::StrCat("credit ", id, " with ", bytes));
  }
  void WatchPause(uint64_t id) override { RecordWatchCall(absl::StrCat("pause ", id)); }
  void WatchProgress(const kw_watch_sink* /*sink*/, const uint64_t* ids, size_t count,
                     void* /*ctx*/) override {
    for (size_t i = 0; i < count; ++i) RecordWatchCall(absl::StrCat("progress ", ids[i]));
  }
  void WatchClose(uint64_t id, Outcome outcome) override {
    RecordWatchCall(outcome.ok() ? absl::StrCat("close ", id)
                                 : absl::StrCat("fail ", id, " with ", outcome.code));
  }

  const kw_node_state* state() const override { return &state_; }
  bool started_empty() const override { return false; }
  bool failed() const override { return false; }
  std::string failure() const override { return ""; }
  FailureReason failure_reason() const override { return FailureReason::kOther; }
  const std::map<std::string, uint64_t>& initial_incarnations() const override { return incarnations_; }

 private:
  void RecordWatchCall(std::string call) {
    const std::lock_guard lock(mutex_);
    calls_.watches.push_back(std::move(call));
  }

  const kw_node_state state_ = {};
  const std::map<std::string, uint64_t> incarnations_;
  std::atomic<uint64_t> last_watch_id_ = 0;
  mutable std::mutex mutex_;  // Guards `calls_`.
  Calls calls_;
};

}  // namespace keyway::core
