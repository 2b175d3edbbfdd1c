// SPDX-License-Identifier: Apache-2.0
//
// The entry of traces-otlp: descriptor, options, which requests are traced, and the queue to the thread that sends.
#include "keyway/plugin.hpp"

#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <iterator>
#include <memory>
#include <mutex>
#include <optional>
#include <random>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "collector.h"
#include "keyway/entry.hpp"
#include "keyway/observer.h"
#include "spans.h"

namespace keyway::traces_otlp {
namespace {

constexpr size_t kBatchRequests = 512;
constexpr std::chrono::seconds kBatchWait{1}, kRetryWaitMax{30};
constexpr std::chrono::milliseconds kLastSendMax{500};  // Of what is left at the end.

uint64_t Draw() {
  static thread_local std::mt19937_64 random = [] {
    std::random_device device;
    return std::mt19937_64((uint64_t{device()} << 32) | device());
  }();
  return random();
}

class TracesPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<TracesPlugin>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop();
  static const void* Get(std::string_view interface_id);

  // Takes all that it is given, always: what has no room in the queue is dropped.
  void Observe(const kw_observed* const* requests, size_t count);

 private:
  bool IsTraced(const std::optional<TraceParent>& maybe_parent) const {
    return maybe_parent ? maybe_parent->is_sampled : Draw() % 1'000'000 < rate_;
  }
  // With mutex_: so much that nobody waits for more.
  bool HasBatch() const { return queue_.size() >= std::min(kBatchRequests, queue_max_ / 2 + 1); }
  void Run();
  bool TakeBatch(std::vector<std::string>* batch);
  bool Send(const std::vector<std::string>& batch);

  const kw_host* host_ = nullptr;
  Url url_;
  std::string ca_file_;
  std::string service_, instance_;
  uint64_t rate_ = 0;  // Of a million.
  size_t queue_max_ = 0;

  Logger log_;
  Counter sent_, dropped_;
  bool is_failing_ = false;  // Of the thread.
  int stop_ = -1;            // Readable when it ends.
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<std::string> queue_;        // The spans of a request each. Guarded by mutex_.
  bool is_stopping_ = false;              // The same.
  bool has_ended_ = false;                // The same, of the thread.
  std::unique_ptr<Collector> collector_;  // Of the thread.
  std::thread thread_;
};

int32_t TracesPlugin::Create(const kw_host* host, const ConfigReader& config,
                             std::unique_ptr<TracesPlugin>* out, kw_error* error) {
  auto plugin = std::make_unique<TracesPlugin>();
  std::string fault;
  if (!ParseUrl(config.String("collector"), &plugin->url_, &fault)) {
    return Fail(error, KW_INVALID_ARGUMENT, std::string_view(fault));
  }
  plugin->host_ = host;
  plugin->ca_file_ = config.String("ca_file");
  plugin->service_ = config.String("service_name");
  plugin->instance_ = config.String("instance_id");
  plugin->rate_ = static_cast<uint64_t>(config.Int("sampling_rate"));
  plugin->queue_max_ = static_cast<size_t>(config.Int("queue_requests"));
  *out = std::move(plugin);
  return KW_OK;
}

void TracesPlugin::Check(const OptionCheck& check) {
  check.Each("collector", [&](const std::string& text) {
    Url url;
    std::string fault;
    if (text.find_first_of("@?") != std::string::npos) {  // Not shown: it may be a password.
      return std::string(
          "expected http://HOST:PORT or https://HOST:PORT, without a user and without a query");
    }
    if (!ParseUrl(text, &url, &fault)) return fault;
    if (url.is_unix) return "URL \"" + text + "\": expected http://HOST:PORT or https://HOST:PORT";
    const std::string ca_file = check.String("ca_file");
    if (!url.is_tls || ReadAuthorities(ca_file, &fault) != nullptr) return std::string();
    return "its authorities, ca_file = \"" + ca_file + "\": " + fault;
  });
}

int32_t TracesPlugin::Start(kw_error* error) {
  log_ = Logger(host_);
  sent_ = Counter(host_, "keyway_traces_sent_total", "Requests of which the collector has taken the spans.");
  dropped_ = Counter(host_, "keyway_traces_dropped_total",
                     "Traced requests that were dropped: the collector is away, too slow, or refuses them.");
  stop_ = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (stop_ < 0)
    return Fail(error, KW_RESOURCE_EXHAUSTED, "eventfd: ", std::string_view(std::strerror(errno)));
  collector_ = std::make_unique<Collector>(url_, ca_file_, stop_);
  // Signals are the daemon's; a collector that hangs up must not raise SIGPIPE here either.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::thread([this] {
    Run();
    std::lock_guard lock(mutex_);
    has_ended_ = true;
    changed_.notify_all();
  });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return KW_OK;
}

void TracesPlugin::Stop() {
  std::unique_lock lock(mutex_);
  is_stopping_ = true;
  changed_.notify_all();
  changed_.wait_for(lock, kLastSendMax, [this] { return has_ended_; });
  lock.unlock();
  eventfd_write(stop_, 1);
  thread_.join();
  close(std::exchange(stop_, -1));
}

void TracesPlugin::Observe(const kw_observed* const* requests, size_t count) {
  std::vector<std::string> traced;
  for (size_t i = 0; i < count; ++i) {
    const kw_caller& caller = requests[i]->caller;
    const auto parent = ParseTraceParent(View({caller.address.ptr + caller.address.len, caller.trace_bytes}));
    if (!IsTraced(parent)) continue;
    AppendSpans(*requests[i], parent, &Draw, &traced.emplace_back());
  }
  if (traced.empty()) return;
  std::lock_guard lock(mutex_);
  const size_t taken = std::min(traced.size(), queue_max_ - std::min(queue_max_, queue_.size()));
  std::move(traced.begin(), traced.begin() + static_cast<ptrdiff_t>(taken), std::back_inserter(queue_));
  dropped_.Add(traced.size() - taken);
  if (HasBatch()) changed_.notify_all();
}

// False: it ends.
bool TracesPlugin::TakeBatch(std::vector<std::string>* batch) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, kBatchWait, [this] { return is_stopping_ || HasBatch(); });
  batch->swap(queue_);
  return !is_stopping_ || !batch->empty();
}

// False: the same once more, later.
bool TracesPlugin::Send(const std::vector<std::string>& batch) {
  std::string spans, error;
  for (const std::string& each : batch) spans.append(spans.empty() ? "" : ",").append(each);
  const int status = collector_->Post(Envelope(service_, instance_, spans), &error);
  const bool is_taken = status >= 200 && status < 300;
  const bool is_for_good = is_taken || (status >= 400 && status < 500 && status != 429);
  (is_taken ? sent_ : dropped_).Add(is_for_good ? batch.size() : 0);
  if (is_taken != is_failing_) return is_for_good;
  is_failing_ = !is_taken;
  if (is_taken) {
    log_.Info("traces_sent_again", {{"collector", std::string_view(url_.text)}});
  } else {
    if (status != 0) error = "status " + std::to_string(status);
    log_.Warn("traces_not_sent",
              {{"collector", std::string_view(url_.text)}, {"error", std::string_view(error)}});
  }
  return is_for_good;
}

void TracesPlugin::Run() {
  pthread_setname_np(pthread_self(), "kw-traces");
  for (std::vector<std::string> batch; TakeBatch(&batch); batch.clear()) {
    if (batch.empty()) continue;
    for (std::chrono::seconds wait{1}; !Send(batch); wait = std::min(2 * wait, kRetryWaitMax)) {
      std::unique_lock lock(mutex_);
      if (!changed_.wait_for(lock, wait, [this] { return is_stopping_; })) continue;
      return dropped_.Add(batch.size() + queue_.size());
    }
  }
}

size_t ObserveThunk(kw_plugin* plugin, const kw_observed* const* requests, size_t count) noexcept {
  Guard(nullptr, [&] { return SelfOf<TracesPlugin>(plugin).Observe(requests, count), KW_OK + 0; });
  return count;
}
const kw_request_observer kTable = {
    .size = sizeof(kw_request_observer), .caps = 0, .observe = ObserveThunk, .needs_all = nullptr};

const void* TracesPlugin::Get(std::string_view interface_id) {
  return interface_id == KW_REQUEST_OBSERVER ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_REQUEST_OBSERVER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_METRICS, nullptr};
constexpr kw_config_field kFields[] = {
    {"collector", "string", "http://127.0.0.1:4318",
     "that takes OTLP over HTTP or HTTPS; /v1/traces is added"},
    {"ca_file", "string", "/etc/ssl/certs/ca-certificates.crt",
     "authorities (PEM) of which the certificate of an https:// collector is"},
    {"sampling_rate", "int(0..1000000)", "0",
     "so many of a million requests are traced; those whose client sends a traceparent as that says"},
    {"service_name", "string", "keyway", "service.name of the spans"},
    {"instance_id", "string", "", "service.instance.id; empty: none"},
    {"queue_requests", "int(1..1000000)", "8192", "that wait for the collector; more are dropped"},
};
constexpr kw_descriptor kDescriptor =
    Describe<TracesPlugin>({"traces-otlp", "0.2.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::traces_otlp

KEYWAY_PLUGIN(traces_otlp, keyway::traces_otlp::kDescriptor)
