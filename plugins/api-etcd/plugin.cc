// SPDX-License-Identifier: Apache-2.0
//
// The plugin "api-etcd": etcd's v3 client API over gRPC and HTTP/1.1 on one port. Descriptor,
// options, start and stop.
#include "keyway/plugin.hpp"

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "finding_monitor.h"
#include "sockets/io_thread.h"
#include "keyway/descriptors.h"
#include "keyway/live.hpp"
#include "sockets/listener.h"
#include "server.h"
#include "sockets/tls.h"

KW_PLUGIN_MANIFEST(
    "id=api-etcd;version=0.8.0;abi=1.8;license=Apache-2.0;stability=stable;provides=keyway.api/1;"
    "needs=keyway.kernel/1,keyway.clock/1,keyway.log/1,keyway.metrics/1,keyway.exposition/1,"
    "keyway.identity/1,keyway.http-mounts/1,keyway.connections/1");

namespace keyway::api_etcd {
namespace {

class ApiPlugin {
 public:
  ApiPlugin(const kw_host* host, Options options) : tls_(&server_) {
    server_.host = host;
    server_.options = std::move(options);
    server_.identity_changes.monitors.resize(server_.options.io_threads + 1);
  }

  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<ApiPlugin>* out,
                        kw_error*) {
    *out = std::make_unique<ApiPlugin>(host, ReadOptions(config));
    (*out)->doctor_interval_ = std::chrono::milliseconds(config.Int("doctor_interval", 0));
    return KW_OK;
  }
  static void Check(const OptionCheck& check) { CheckOptions(check); }

  int32_t Start(kw_error* error) {
    const int32_t code = TryStart(error);
    if (code != KW_OK) Stop();
    return code;
  }

  void Stop() {
    if (findings_ != nullptr) findings_->RequestStop();
    server_.clients.Detach();
    for (const auto& thread : threads_) thread->RequestStop();
    for (const auto& thread : threads_) thread->Join();
    for (auto& thread : threads_) {
      static auto* const abandoned = new std::vector<IoThread*>;
      if (thread->is_abandoned()) abandoned->push_back(thread.release());
    }
    std::erase(threads_, nullptr);
    server_.workers.json.Stop();
    server_.workers.backup.Stop();
    server_.maybe_findings = nullptr;
    findings_.reset();
    listeners_.clear();
    // The one of the handshakes last made sockets for the others.
    while (!threads_.empty()) threads_.pop_back();
    server_.io_threads.clear();
    server_.handshake_thread = nullptr;
    server_.left_snapshots.Clear();
    server_.metrics.connections_max.Subtract(std::exchange(connections_max_, 0));
  }

  int32_t Apply(const ConfigReader& config, kw_error* error) {
    const Options next = ReadOptions(config);
    if (CalculateBufferBytes(next) > buffer_bytes_) {
      return Fail(error, KW_FAILED_PRECONDITION, "max_request_bytes = ", next.max_request_bytes,
                  " needs larger client buffers than were allocated at startup: restart the member to "
                  "apply it");
    }
    __atomic_store_n(&server_.options.max_request_bytes, next.max_request_bytes, __ATOMIC_RELAXED);
    __atomic_store_n(&server_.options.availability.redirect_clients, next.redirects_clients(),
                     __ATOMIC_RELAXED);
    __atomic_store_n(&server_.options.memory.max_response_bytes, next.memory.max_response_bytes,
                     __ATOMIC_RELAXED);
    server_.streams.Resize(next.memory.stream_memory_bytes);
    return KW_OK;
  }

  void IdentitiesChanged() {
    ++server_.identity_changes.generation;
    for (IoThread* thread : server_.io_threads) thread->PostIdentitiesChanged();
  }

  static const void* Get(std::string_view interface_id) {
    if (interface_id == KW_LIVE) return &kLiveTable<ApiPlugin>;
    static constexpr uint64_t kEmptyTable = sizeof(uint64_t);
    return interface_id == KW_API ? &kEmptyTable : nullptr;
  }

 private:
  int32_t TryStart(kw_error* error) {
    const kw_host* const host = server_.host;
    server_.kernel = HostService<kw_kernel>(host, KW_KERNEL);
    if (server_.kernel == nullptr)
      return Fail(error, KW_FAILED_PRECONDITION, "the host does not provide the service keyway.kernel/1");
    server_.state = server_.kernel->state(host);
    server_.exposition = HostService<kw_exposition>(host, KW_EXPOSITION);
    server_.identity = HostService<kw_identity>(host, KW_IDENTITY);
    if (HostService<kw_clock>(host, KW_CLOCK) == nullptr) {
      return Fail(error, KW_FAILED_PRECONDITION, "the host does not provide the service keyway.clock/1");
    }
    server_.clock = Clock(host);
    server_.log = Logger(host);
    const std::string cluster = server_.options.StorageVersion();  // Without its last part.
    server_.metrics = ServerMetrics(host, server_.options.etcd_version, cluster.substr(0, cluster.rfind('.')),
                                    server_.options.latency_histograms);
    StartBudgets();
    StartFindingMonitor();
    if (const int32_t code = server_.mounts.Load(host, error); code != KW_OK) return code;
    if (const int32_t code = Listener::OpenAll(&server_, &listeners_, error); code != KW_OK) return code;
    const bool has_tls =
        std::ranges::any_of(listeners_, [](const auto& listener) { return listener->accepts_tls(); });
    if (has_tls) {
      const int32_t code = tls_.Start(error);
      if (code != KW_OK) return code;
      server_.tls = &tls_;
    }
    server_.workers.json.Start();
    server_.workers.backup.Start();
    for (uint32_t i = 0; i < server_.options.io_threads; ++i) {
      threads_.push_back(std::make_unique<IoThread>(&server_, i));
    }
    for (const auto& thread : threads_) server_.io_threads.push_back(thread.get());
    // Handshakes cost a thousand requests each: they have a thread of their own, which also accepts.
    IoThread* handshakes = nullptr;
    if (has_tls) {
      threads_.push_back(std::make_unique<IoThread>(&server_, server_.options.io_threads, true));
      server_.handshake_thread = handshakes = threads_.back().get();
    }
    for (const auto& listener : listeners_) listener->Attach(listener->is_tls() ? handshakes : threads_[0].get());
    // The first one accepts, so it starts last.
    for (size_t i = threads_.size(); i-- > 0;) {
      const int32_t code = threads_[i]->Start(error);
      if (code != KW_OK) return code;
    }
    for (const std::string& url : ListBoundUrls(server_.options.listen, 0)) {
      server_.log.Info("api_listening", {{"url", url}});
    }
    server_.clients.Attach(&server_);
    LogMounts();
    return KW_OK;
  }

  // Returns `urls`, with the address that the system chose in place of each port 0. `first_index` is the position of the
  // first of them in Endpoint::url_indexes.
  std::vector<std::string> ListBoundUrls(const std::vector<std::string>& urls, size_t first_index) const {
    std::vector<std::string> bound;
    for (size_t i = 0; i < urls.size(); ++i) {
      const size_t count = bound.size();
      for (const auto& listener : listeners_) {
        const Endpoint& endpoint = listener->endpoint();
        if (endpoint.url.is_unix || endpoint.url.port != 0) continue;
        if (std::ranges::count(endpoint.url_indexes, first_index + i) == 0) continue;
        Address address;
        address.size = sizeof address.storage;
        getsockname(listener->fd(), reinterpret_cast<sockaddr*>(&address.storage), &address.size);
        bound.push_back(urls[i].substr(0, urls[i].find(':')) + "://" + address.ToString());
      }
      if (bound.size() == count) bound.push_back(urls[i]);
    }
    return bound;
  }

  // Browsers cannot open unix sockets, or ports that serve only gRPC.
  void LogMounts() const {
    const Options& options = server_.options;
    for (std::string url : options.http_listen.empty() ? ListBoundUrls(options.listen, 0)
                                                       : ListBoundUrls(options.http_listen, options.listen.size())) {
      if (!url.starts_with("http")) continue;
      if (url.ends_with('/')) url.pop_back();
      for (const kw_http_mount& mount : server_.mounts.all()) {
        const std::string address = url + mount.handler->mount_path;
        server_.log.Info("serving_pages", {{"name", mount.plugin_id}, {"url", address}});
      }
    }
  }

  // Some requests of the largest size must fit.
  static size_t CalculateBufferBytes(const Options& options) {
    return std::max(options.client_buffer_bytes, 4 * options.receive_bytes_max());
  }

  void StartFindingMonitor() {
    if (doctor_interval_.count() == 0) return;
    findings_ = std::make_unique<FindingMonitor>(&server_, doctor_interval_);
    server_.maybe_findings = findings_.get();
  }

  void StartBudgets() {
    const Options& options = server_.options;
    const size_t thread_count = options.io_threads + 1;
    buffer_bytes_ = CalculateBufferBytes(options);
    server_.bytes.Start(buffer_bytes_, kConnectionBytesAlways, thread_count);
    server_.places.Start(kCallsMax, kCallsPerConnectionAlways, thread_count);
    server_.streams.Start(options.memory.stream_memory_bytes, server_.metrics.streams_exhausted);
    server_.connections.Start(options.max_connections, kw_client_descriptors_max());
    server_.placement.Start(options.io_threads);
    connections_max_ = std::min<uint64_t>(options.max_connections, static_cast<uint64_t>(server_.connections.descriptors_max()));
    server_.metrics.connections_max.Add(connections_max_);
  }

  Server server_;
  size_t buffer_bytes_ = 0;
  uint64_t connections_max_ = 0;  // This instance's part of the metric.
  std::chrono::milliseconds doctor_interval_{0};
  std::unique_ptr<FindingMonitor> findings_;
  TlsProvider tls_;
  std::vector<std::unique_ptr<Listener>> listeners_;
  std::vector<std::unique_ptr<IoThread>> threads_;
};

constexpr const char* kProvides[] = {KW_API, nullptr};
constexpr const char* kNeeds[] = {KW_KERNEL,   KW_CLOCK,       KW_LOG,         KW_METRICS, KW_EXPOSITION,
                                  KW_IDENTITY, KW_HTTP_MOUNTS, KW_CONNECTIONS, nullptr};
// max_request_bytes has no cluster setting of its own: by default the host gives it the value of limits.request_bytes_max.
constexpr kw_live_option kLiveOptions[] = {{"max_request_bytes", 0},
                                           {"max_response_bytes", 0},
                                           {"stream_memory_bytes", 0},
                                           {"redirect_clients", KW_LIVE_CLUSTER},
                                           {}};

const kw_descriptor kDescriptor = {sizeof(kw_descriptor),
                                   KW_ABI_MAJOR,
                                   KW_ABI_MINOR,
                                   "api-etcd",
                                   "0.8.0",
                                   "Apache-2.0",
                                   "stable",
                                   kProvides,
                                   kNeeds,
                                   kOptionFields,
                                   kOptionFieldCount,
                                   Lifecycle<ApiPlugin>::Create,
                                   Lifecycle<ApiPlugin>::CheckOf(),
                                   kLiveOptions};

}  // namespace
}  // namespace keyway::api_etcd

KW_PLUGIN_ENTRY(api_etcd) { return keyway::SoleEntry<&keyway::api_etcd::kDescriptor>(); }
