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
#include <deque>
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

constexpr std::chrono::seconds kRetryWaitMax{30}, kRetryAfterMax{600};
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
    if (maybe_parent && settings_.follows_parent) return maybe_parent->is_sampled;
    return Draw() % kSampleAll < settings_.sampling_rate;
  }
  // With mutex_: so much that nobody waits for more.
  bool HasBatch() const {
    return std::ssize(queue_) >= std::min(settings_.batch_requests, settings_.queue_requests / 2 + 1);
  }
  void Run();
  bool TakeBatch(std::vector<std::string>* batch);
  ExportResult Send(const std::vector<std::string>& batch);

  const kw_host* host_ = nullptr;
  Settings settings_;

  Logger log_;
  Counter sent_, dropped_;
  bool is_failing_ = false;  // Of the thread.
  http::Session session_;    // Of the thread.
  int stop_ = -1;            // Readable when it ends.
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::string> queue_;  // The spans of a request each. Guarded by mutex_.
  bool is_stopping_ = false;       // The same.
  bool has_ended_ = false;         // The same, of the thread.
  std::thread thread_;
};

int32_t TracesPlugin::Create(const kw_host* host, const ConfigReader& config,
                             std::unique_ptr<TracesPlugin>* out, kw_error* error) {
  auto plugin = std::make_unique<TracesPlugin>();
  const std::string fault = ReadSettings(config, &plugin->settings_);
  if (!fault.empty()) return Fail(error, KW_INVALID_ARGUMENT, std::string_view(fault));
  plugin->host_ = host;
  *out = std::move(plugin);
  return KW_OK;
}

void TracesPlugin::Check(const OptionCheck& check) {
  Settings settings;
  const std::string fault = ReadSettings(check, &settings);
  if (!fault.empty()) check.Fault("collector", fault);
}

int32_t TracesPlugin::Start(kw_error* error) {
  log_ = Logger(host_);
  sent_ = Counter(host_, "keyway_traces_sent_total", "Traced requests whose spans the collector accepted.");
  dropped_ =
      Counter(host_, "keyway_traces_dropped_total",
              "Traced requests dropped because the collector was unreachable, too slow or refused them.");
  stop_ = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (stop_ < 0)
    return Fail(error, KW_RESOURCE_EXHAUSTED, "eventfd: ", std::string_view(std::strerror(errno)));
  for (const std::string& reason : settings_.ignored) {
    log_.Warn("traces_setting_ignored", {{"reason", std::string_view(reason)}});
  }
  // A collector that hangs up must not raise SIGPIPE.
  sigset_t broken_pipe;
  sigset_t before;
  sigemptyset(&broken_pipe);
  sigaddset(&broken_pipe, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &broken_pipe, &before);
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
  const size_t taken = std::min(traced.size(), static_cast<size_t>(settings_.queue_requests) - queue_.size());
  std::move(traced.begin(), traced.begin() + static_cast<ptrdiff_t>(taken), std::back_inserter(queue_));
  dropped_.Add(traced.size() - taken);
  if (HasBatch()) changed_.notify_all();
}

// False: it ends.
bool TracesPlugin::TakeBatch(std::vector<std::string>* batch) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, std::chrono::milliseconds(settings_.batch_delay_ms),
                    [this] { return is_stopping_ || HasBatch(); });
  const auto end = queue_.begin() + std::min<int64_t>(std::ssize(queue_), settings_.batch_requests);
  std::move(queue_.begin(), end, std::back_inserter(*batch));
  queue_.erase(queue_.begin(), end);
  return !is_stopping_ || !batch->empty();
}

// Posts a batch once, updates the counters, and logs the start and the end of a period of failures.
ExportResult TracesPlugin::Send(const std::vector<std::string>& batch) {
  std::string spans;
  for (const std::string& each : batch) spans.append(spans.empty() ? "" : ",").append(each);
  ExportResult result = PostSpans(settings_, Envelope(settings_.resource, spans), &session_, stop_);
  if (result.outcome != ExportResult::Outcome::kRetry) {
    size_t dropped = result.outcome == ExportResult::Outcome::kRefused ? batch.size() : 0;
    if (result.rejected_spans != 0) {
      // The collector does not say which spans it rejected, so the same share of the requests counts as dropped.
      const size_t total = CountSpans(spans);
      dropped = (std::min<size_t>(result.rejected_spans, total) * batch.size() + total - 1) / total;
    }
    dropped_.Add(dropped);
    sent_.Add(batch.size() - dropped);
  }
  if (result.error.empty() != is_failing_) return result;
  is_failing_ = !result.error.empty();
  const std::string_view collector = settings_.collector;
  if (is_failing_) {
    log_.Warn("traces_not_sent", {{"collector", collector}, {"error", std::string_view(result.error)}});
  } else {
    log_.Info("traces_sent_again", {{"collector", collector}});
  }
  return result;
}

void TracesPlugin::Run() {
  pthread_setname_np(pthread_self(), "kw-traces");
  for (std::vector<std::string> batch; TakeBatch(&batch); batch.clear()) {
    if (batch.empty()) continue;
    for (std::chrono::milliseconds backoff{1000};;
         backoff = std::min<decltype(backoff)>(2 * backoff, kRetryWaitMax)) {
      const ExportResult result = Send(batch);
      if (result.outcome != ExportResult::Outcome::kRetry) break;
      const auto jittered = backoff * static_cast<int>(50 + Draw() % 51) / 100;
      const auto requested = std::min(std::chrono::seconds(result.retry_after_s), kRetryAfterMax);
      std::unique_lock lock(mutex_);
      if (!changed_.wait_for(lock, std::max<decltype(backoff)>(jittered, requested),
                             [this] { return is_stopping_; }))
        continue;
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
     "Base URL of an OTLP/HTTP collector, to which /v1/traces is appended. Overrides "
     "OTEL_EXPORTER_OTLP_ENDPOINT."},
    {"headers", "secret", "",
     "HTTP headers for the collector, such as an API key: NAME=VALUE pairs, separated by commas. Overrides "
     "OTEL_EXPORTER_OTLP_HEADERS."},
    {"ca_file", "string", "/etc/ssl/certs/ca-certificates.crt",
     "PEM file with the only CAs trusted for an https:// collector. Overrides "
     "OTEL_EXPORTER_OTLP_CERTIFICATE."},
    {"sampling_rate", "int(0..1000000)", "0",
     "Requests traced per million. A client's traceparent overrides it. If unset, OTEL_TRACES_SAMPLER "
     "applies."},
    {"service_name", "string", "keyway",
     "The service.name attribute of the spans. Overrides OTEL_SERVICE_NAME."},
    {"instance_id", "string", "", "The service.instance.id attribute of the spans. If empty, it is omitted."},
    {"queue_requests", "int(1..1000000)", "8192",
     "Number of traced requests that may wait for the collector. Further ones are dropped."},
};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<TracesPlugin>(
      {"traces-otlp", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = KW_ABI_MINOR;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::traces_otlp

KEYWAY_PLUGIN(traces_otlp, keyway::traces_otlp::kDescriptor)
