// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/telemetry/trails.h"

#include <gtest/gtest.h>

#include <atomic>
#include <mutex>
#include <string>
#include <vector>

#include "host/telemetry/request_reporter.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

// Stands still, but for the time that a test lets pass.
class StoppedClock : public Clock {
 public:
  uint64_t MonoNs() override { return now_ns; }
  uint64_t WallNs() override { return now_ns + 7'000'000'000; }
  void After(uint64_t, kw_completion*) override {}
  void Cancel(kw_completion*) override {}
  std::atomic<uint64_t> now_ns = 0;
};

// Keeps what it is told, as text; or takes nothing.
class Listener {
 public:
  explicit Listener(bool needs_all = false) {
    plugin_.self = this;
    table_.needs_all = needs_all ? [](kw_plugin*) { return 1; } : [](kw_plugin*) { return 0; };
    table_.observe = [](kw_plugin* plugin, const kw_observed* const* requests, size_t count) {
      return static_cast<Listener*>(plugin->self)->Take(requests, count);
    };
  }
  ObserverRole role() { return {&plugin_, &table_}; }
  std::vector<std::string> told() {
    std::lock_guard lock(mutex_);
    return told_;
  }
  std::atomic<bool> is_blocked = false;

 private:
  size_t Take(const kw_observed* const* requests, size_t count) {
    if (is_blocked) return 0;
    std::lock_guard lock(mutex_);
    for (size_t i = 0; i < count; ++i) {
      const kw_observed& request = *requests[i];
      std::string text = std::string(kw_observed_name(request.kind)) + " " + std::to_string(request.code);
      text += " " + std::string(ToView(request.caller.address));
      for (size_t t = 0; t < request.touch_count; ++t) {
        const kw_touch& touch = request.touches[t];
        text += (touch.kind == KW_TOUCH_WRITE ? " w:" : " r:") + std::string(ToView(touch.key));
      }
      told_.push_back(text);
    }
    return count;
  }
  kw_plugin plugin_{};
  kw_request_observer table_{sizeof(kw_request_observer), 0, nullptr, nullptr};
  std::mutex mutex_;
  std::vector<std::string> told_;  // Guarded by mutex_.
};

class KeptLog : public NullLogger {
 public:
  bool Enabled(uint32_t level) const override { return level >= KW_LOG_INFO; }
  void Write(uint32_t, std::string_view, std::string_view event, std::span<const kw_field> fields) override {
    std::string& line = lines.emplace_back(event);
    for (const kw_field& field : fields)
      line += std::string(" ") + field.key + "=" + std::string(ToView(field.value));
  }
  std::vector<std::string> lines;
};

class ReportingHost : public Host {
 public:
  ReportingHost(const Self* self, Clock* clock, Observers* maybe_observers)
      : now_ns(self->now_ns), reporter(&self->config, self->logger, clock, maybe_observers) {}
  bool WantsRequestTimes() const override { return reporter.WantsRequestTimes(); }
  bool IsBacklogged() const override { return reporter.IsBacklogged(); }
  void OnRequestEnded(const kw_request& request, Outcome outcome, const Reply* reply, const RequestTimes* times) override {
    if (times != nullptr) reporter.OnRequestEnded(request, outcome, reply, *times, now_ns);
  }
  const uint64_t& now_ns;
  RequestReporter reporter;
};

struct ReportingMember : ServingMember {
  ReportingMember(Clock* clock, Observers* observers) { service.SetHost(std::make_unique<ReportingHost>(&self, clock, observers)); }
  RequestReporter& reporter() { return static_cast<ReportingHost&>(*self.host).reporter; }
};

// All of it is told in the end, whatever becomes of it, but for values.
TEST(Trails, TellsOfEachRequestOfAClientAndOfOwnSteps) {
  StoppedClock clock;
  Listener listener;
  MetricsRegistry registry;
  Observers observers({listener.role()}, &clock, &registry);
  ReportingMember member(&clock, &observers);
  member.Lead();
  AskedPut put("a"), internal("b");
  AskedRange range("c"), unsound("d");
  put.request.req.caller.address = ToSlice("10.0.0.7:1");
  internal.request.req.caller.kind = KW_CALLER_INTERNAL;
  unsound.request.req.caller.kind = 77;

  for (kw_request* request : {put.get(), internal.get(), range.get(), unsound.get()}) {
    member.service.Submit(request);
  }
  member.Run();
  member.reporter().OnOwnStep("autopilot", KW_REQ_MEMBER_REMOVE, 7);
  member.reporter().OnTurnEnd(true);
  observers.Stop();

  EXPECT_EQ(listener.told(), (std::vector<std::string>{"range 3  r:d", "put 0 10.0.0.7:1 w:a", "range 0  r:c",
                                                       "member_remove 0 "}));
}

// Asks for long keys while `listener` takes nothing. Returns how many of 100 clients were answered before one is refused.
int AnsweredWhileBlocked(Listener* listener) {
  StoppedClock clock;
  MetricsRegistry registry;
  listener->is_blocked = true;
  Observers observers({listener->role()}, &clock, &registry);
  ReportingMember member(&clock, &observers);
  member.Lead();
  const std::string long_key(1 << 20, 'k');
  int answered = 0;
  for (; answered < 100; ++answered) {
    AskedRange range(long_key);
    member.service.Submit(range.get());
    member.Run();
    if (range.outcome.detail == KW_DETAIL_TOO_MANY_REQUESTS) break;
    member.reporter().OnTurnEnd(true);
  }
  AskedRange internal("k");
  internal.request.req.caller.kind = KW_CALLER_INTERNAL;
  member.service.Submit(internal.get());
  member.Run();
  EXPECT_TRUE(internal.is_ok());
  listener->is_blocked = false;
  return answered;
}

// An audit log may have to be whole: so clients wait for it, and the memory has an end.
TEST(Trails, RefusesClientsWhileAnObserverThatNeedsAllTakesNothing) {
  Listener listener(true);
  const int answered = AnsweredWhileBlocked(&listener);
  EXPECT_EQ(answered, int{kObservedBytesMax >> 20});
  EXPECT_EQ(listener.told().size(), size_t(answered));
}

TEST(Trails, ServesClientsWhileAnyOtherObserverTakesNothing) {
  Listener listener;
  EXPECT_EQ(AnsweredWhileBlocked(&listener), 100);
  EXPECT_LE(listener.told().size(), kObservedBytesMax >> 20);
  EXPECT_GT(listener.told().size(), 1u);
}

TEST(Trails, SlowRequestSaysInWhichPhaseItWas) {
  StoppedClock clock;
  KeptLog log;
  MetricsRegistry registry;
  CoreConfig config;
  config.slow_request_ms = 100;
  Self self(config, &log, &registry);
  ReportingHost host(&self, &clock, nullptr);
  self.host = &host;
  Trails trails(&self);
  AskedPut put("a");
  const auto ask = [&](uint64_t raft_ms) {
    const uint64_t submitted_ns = clock.now_ns + 1;
    self.now_ns = submitted_ns + 30'000'000;
    const uint32_t trail = trails.Begin(*put.get(), submitted_ns);
    trails.OnProposed(trail);
    self.now_ns += raft_ms * 1'000'000;
    trails.OnBegun(trail);
    clock.now_ns = self.now_ns + 20'000'000;
    trails.End(trail, *put.get(), {}, nullptr);
  };

  ask(10), ask(200), ask(300), ask(2000);  // The first is not slow, the third too soon after the second.

  const std::string phases = "phases_ms=inbox=30 admission=0 raft=";
  EXPECT_EQ(log.lines,
            (std::vector<std::string>{"slow_request kind=put took_ms=250 longest_phase=raft " + phases +
                                          "200 apply_queue=0 apply=20 log_ms=0 code=0 suppressed=0",
                                      "slow_request kind=put took_ms=2050 longest_phase=raft " + phases +
                                          "2000 apply_queue=0 apply=20 log_ms=0 code=0 suppressed=1"}));
}

}  // namespace
}  // namespace keyway::core
