// SPDX-License-Identifier: Apache-2.0
//
// For unit tests of API plugins: a kernel whose answers the test gives, on a thread that plays [core].
//
//   TestKernel kernel([&](const kw_request& request, kw_reply* reply, kw_error*) { ...; return KW_OK; });
//   Asker asker(kernel.host(), {.kind = KW_CALLER_ANONYMOUS});
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <string_view>
#include <thread>
#include <utility>

#include "keyway/error.hpp"
#include "keyway/kernel.h"
#include "keyway/slice.hpp"

namespace keyway {

// Does what it is given in that order, until it ends. It begins with the first job.
class TestThread {
 public:
  TestThread() = default;
  TestThread(const TestThread&) = delete;
  TestThread& operator=(const TestThread&) = delete;
  ~TestThread() {
    if (!thread_.joinable()) return;
    Do(nullptr);
    thread_.join();
  }
  void Do(std::function<void()> job) {  // Nothing: the end.
    const std::lock_guard lock(mutex_);
    jobs_.push_back(std::move(job));
    if (!thread_.joinable()) thread_ = std::thread([this] { Run(); });
    changed_.notify_one();
  }

 private:
  void Run() {
    std::unique_lock lock(mutex_);
    while (true) {
      changed_.wait(lock, [&] { return !jobs_.empty(); });
      const std::function<void()> job = std::move(jobs_.front());
      jobs_.pop_front();
      if (job == nullptr) return;
      lock.unlock();
      job();
      lock.lock();
    }
  }

  std::mutex mutex_;  // Guards what follows.
  std::condition_variable changed_;
  std::deque<std::function<void()>> jobs_;
  std::thread thread_;
};

class TestKernel {
 public:
  // [core] Fills in the reply, whose memory stays the test's; or the error, whose code it returns. KW_PENDING: asks again,
  // until the request is cancelled.
  using Answer = std::function<int32_t(const kw_request& request, kw_reply* reply, kw_error* error)>;

  // Without `answer`: that of a node which does not serve yet.
  explicit TestKernel(Answer answer = nullptr) : answer_(std::move(answer)) {}
  TestKernel(const TestKernel&) = delete;
  TestKernel& operator=(const TestKernel&) = delete;

  // One that offers this service alone.
  const kw_host* host() const { return &host_; }
  // The service for another host, whose kernel `kOf` finds.
  template <TestKernel& (*kOf)(const kw_host*)>
  static const kw_kernel* Table();

  // Every watch is told of it, whatever it is of. The event outlives what is delivered.
  void Tell(const kw_event& event) {
    core_.Do([this, &event] {
      for (auto& [id, watch] : watches_) Deliver(watch, KW_WATCH_EVENTS, &event);
    });
  }
  // Replies and deliveries that nobody has released.
  int held() const { return held_; }

 private:
  struct Reply : kw_reply {
    TestKernel* kernel;
  };
  struct Delivery : kw_delivery {
    TestKernel* kernel;
    kw_watch_batch batch;
    const kw_event* event;
  };
  template <typename Object, typename Head>
  static void Release(Head* head) {
    auto* const object = static_cast<Object*>(head);
    object->kernel->held_ -= 1;
    delete object;
  }

  void End(kw_request* request) {
    kw_error error = NoError();
    auto* const reply = new Reply{};
    reply->size = sizeof(kw_reply);
    reply->release = Release<Reply, kw_reply>;
    reply->kernel = this;
    const int32_t code = answer_ == nullptr ? Fail(&error, KW_UNAVAILABLE, "this node does not serve yet")
                                            : answer_(*request, reply, &error);
    if (code == KW_OK) {
      held_ += 1;
      return request->done(request, code, nullptr, reply);
    }
    delete reply;
    const bool is_cancelled = __atomic_load_n(&request->deadline_ns, __ATOMIC_RELAXED) == 1;
    if (code != KW_PENDING) return request->done(request, code, &error, nullptr);
    if (is_cancelled) {
      Fail(&error, KW_DEADLINE_EXCEEDED, "the request was cancelled");
      return request->done(request, KW_DEADLINE_EXCEEDED, &error, nullptr);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(1));  // It is asked again soon.
    core_.Do([this, request] { End(request); });
  }
  void Deliver(const kw_watch& watch, uint32_t kind, const kw_event* maybe_event) {
    auto* const delivery = new Delivery{};
    delivery->size = sizeof(kw_delivery);
    delivery->release = Release<Delivery, kw_delivery>;
    delivery->kernel = this;
    delivery->event = maybe_event;
    delivery->batch.kind = kind;
    delivery->batch.watch_ctx = watch.ctx;
    delivery->batch.events = &delivery->event;
    delivery->batch.event_count = maybe_event == nullptr ? 0 : 1;
    delivery->batches = &delivery->batch;
    delivery->batch_count = 1;
    held_ += 1;
    watch.sink->deliver(watch.sink->self, delivery);
  }

  void Submit(kw_request* const* requests, size_t count) {
    for (size_t i = 0; i < count; ++i) core_.Do([this, request = requests[i]] { End(request); });
  }
  uint64_t Open(const kw_watch& watch) {
    const uint64_t id = ++last_watch_;
    core_.Do([this, id, watch] { Deliver(watches_[id] = watch, KW_WATCH_CREATED, nullptr); });
    return id;
  }
  void Close(uint64_t id) {
    core_.Do([this, id] {
      const auto watch = watches_.extract(id);
      if (!watch.empty()) Deliver(watch.mapped(), KW_WATCH_CANCELED, nullptr);
    });
  }

  const Answer answer_;
  const kw_host host_ = {sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR, this, "keyway test", GetAlone};
  const kw_node_state state_ = {sizeof(kw_node_state), 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0};
  std::atomic<int> held_{0};
  std::atomic<uint64_t> last_watch_{0};
  std::map<uint64_t, kw_watch> watches_;  // Of the core thread.
  TestThread core_;                       // Last: it ends first.

  static TestKernel& OfItsOwn(const kw_host* host) { return *static_cast<TestKernel*>(host->self); }
  static const void* GetAlone(const kw_host*, const char* service) {
    return std::string_view(service) == KW_KERNEL ? Table<&OfItsOwn>() : nullptr;
  }
};

template <TestKernel& (*kOf)(const kw_host*)>
const kw_kernel* TestKernel::Table() {
  static constexpr kw_kernel kTable = {
      .size = sizeof(kw_kernel),
      .reserved = 0,
      .submit = [](const kw_host* host, kw_request* const* requests,
                   size_t count) { kOf(host).Submit(requests, count); },
      .watch_open = [](const kw_host* host, const kw_watch* watch) { return kOf(host).Open(*watch); },
      .watch_credit = [](const kw_host*, uint64_t, uint64_t) {},
      .watch_progress = [](const kw_host*, const kw_watch_sink*, const uint64_t*, size_t, void*) {},
      .watch_close = [](const kw_host* host, uint64_t id) { kOf(host).Close(id); },
      .state = [](const kw_host* host) { return &kOf(host).state_; },
      .plugins = [](const kw_host*, kw_writer* writer) { return writer->write(writer->self, Slice("{}")); },
      .hold_record = [](const kw_host*, kw_slice) {},
      .release_record = [](const kw_host*, kw_slice) {},
      .observe = [](const kw_host*, const kw_observed*) {}};
  return &kTable;
}

}  // namespace keyway
