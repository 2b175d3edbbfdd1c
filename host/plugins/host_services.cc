// SPDX-License-Identifier: Apache-2.0
//
// The functions behind each service's table. None throws: the plugin may be C.
#include "host/plugins/host_services.h"

#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "kernel/base/bytes.h"
#include "kernel/base/thread_role.h"
#include "host/plugins/fault_record.h"
#include "host/plugins/traced_callbacks.h"
#include "keyway/checker.h"
#include "supervision/faults.h"

namespace keyway {

const char* const kProduct = "keyway " KEYWAY_VERSION;

namespace {

NodeServices& ServicesOf(const kw_host* host) { return PluginHost::From(host).services(); }

const char* PluginIdOf(const kw_host* host) { return PluginHost::From(host).plugin_id(); }

// Runs a service that fires `completion` only if it returns KW_PENDING.
template <typename Call>
int32_t CallWithCompletion(const kw_host* host, kw_completion* completion, Call call) {
  if (completion == nullptr) return call();
  const auto done = completion->done;
  TraceCompletion(PluginIdOf(host), completion);
  const int32_t code = call();
  if (code != KW_PENDING) completion->done = done;
  return code;
}

// ---- keyway.log/1

void LogWrite(const kw_host* host, uint32_t level, const char* event, const kw_field* fields,
              size_t field_count) noexcept {
  Logger* logger = ServicesOf(host).logger;
  if (!logger->Enabled(level)) return;
  logger->Write(level, PluginHost::From(host).plugin_id(), event, {fields, field_count});
}

// ---- keyway.clock/1

uint64_t ClockMonoNs(const kw_host* host) noexcept { return ServicesOf(host).clock->MonoNs(); }
uint64_t ClockWallNs(const kw_host* host) noexcept { return ServicesOf(host).clock->WallNs(); }
int32_t ClockAfter(const kw_host* host, uint64_t delay_ns, kw_completion* completion) noexcept {
  TraceCompletion(PluginIdOf(host), completion);
  ServicesOf(host).clock->After(delay_ns, completion);
  return KW_PENDING;
}
void ClockCancel(const kw_host* host, kw_completion* completion) noexcept {
  ServicesOf(host).clock->Cancel(completion);
}
constexpr kw_clock kClockTable = {sizeof(kw_clock), 0, ClockMonoNs, ClockWallNs, ClockAfter, ClockCancel};

// ---- keyway.metrics/1

MetricLabels LabelsOf(const kw_field* labels, size_t label_count) {
  MetricLabels out;
  for (size_t i = 0; i < label_count; ++i) {
    out.emplace_back(labels[i].key, std::string(ToView(labels[i].value)));
  }
  return out;
}

uint64_t* MetricsCell(const kw_host* host, uint32_t kind, const char* name, const char* help,
                      const kw_field* labels, size_t label_count) noexcept {
  MetricsRegistry* metrics = ServicesOf(host).metrics;
  const MetricLabels label_list = LabelsOf(labels, label_count);
  return kind == KW_METRIC_GAUGE ? metrics->Gauge(name, help, label_list)
                                 : metrics->Counter(name, help, label_list);
}

uint64_t* MetricsHistogram(const kw_host* host, const char* name, const char* help, const kw_field* labels,
                           size_t label_count, const double* bounds, size_t bound_count) noexcept {
  // The plugin writes bound_count + 2 cells; a cut array would be overrun.
  if (bound_count > MetricsRegistry::kBoundsMax) return nullptr;
  return ServicesOf(host)
      .metrics->Histogram(name, help, LabelsOf(labels, label_count), {bounds, bound_count})
      .cells;
}
constexpr kw_metrics kMetricsTable = {sizeof(kw_metrics), 0, MetricsCell, MetricsHistogram};

// ---- keyway.exposition/1 and keyway.samples/1

int32_t ExpositionRender(const kw_host* host, kw_writer* writer, kw_error* error) noexcept {
  NodeServices& services = ServicesOf(host);
  const kw_observer* observer = services.observer.load(std::memory_order_acquire);
  if (observer == nullptr) {
    if (error != nullptr) {
      error->code = KW_NOT_FOUND;
      error->detail = KW_DETAIL_NONE;
      std::strncpy(error->text, "no [[metrics]] plugin is configured", sizeof error->text);
    }
    return KW_NOT_FOUND;
  }
  int32_t code = KW_OK;
  services.metrics->Collect([&](std::span<const kw_sample> samples) {
    code = observer->render(services.observer_plugin.load(std::memory_order_relaxed), samples.data(),
                            samples.size(), writer, error);
  });
  return code;
}
const char* ExpositionContentType(const kw_host* host) noexcept {
  const kw_observer* observer = ServicesOf(host).observer.load(std::memory_order_acquire);
  return observer == nullptr ? "text/plain; charset=utf-8" : observer->content_type;
}
constexpr kw_exposition kExpositionTable = {sizeof(kw_exposition), 0, ExpositionRender,
                                            ExpositionContentType};

void SamplesCollect(const kw_host* host, void* self,
                    void (*visit)(void*, const kw_sample*, size_t)) noexcept {
  ServicesOf(host).metrics->Collect(
      [&](std::span<const kw_sample> samples) { visit(self, samples.data(), samples.size()); });
}
constexpr kw_samples kSamplesTable = {sizeof(kw_samples), 0, SamplesCollect};

// ---- keyway.identity/1

int32_t IdentityAuthenticate(const kw_host* host, const kw_evidence* evidence, kw_principal* out,
                             kw_completion* completion) noexcept {
  return CallWithCompletion(host, completion, [&] {
    return ServicesOf(host).authenticators.Authenticate(*evidence, out, completion);
  });
}

int32_t IdentityIdentify(const kw_host* host, const kw_evidence* evidence, kw_client* out,
                         kw_completion* completion) noexcept {
  return CallWithCompletion(host, completion, [&] {
    return ServicesOf(host).authenticators.Identify(*evidence, out, completion);
  });
}

int32_t IdentityTls(const kw_host* host, const char* role, kw_tls** out, kw_error* error) noexcept {
  const int32_t code = ServicesOf(host).authenticators.GetTls(role, out, error);
  if (code != KW_OK || *out == nullptr || std::string_view(role) != "client-server") return code;
  // `doctor` reports the API plugins that never take the material.
  MetricsRegistry* const metrics = ServicesOf(host).metrics;
  uint64_t* const is_taken = metrics->Gauge("keyway_tls_client_material_taken",
                                            "1 if the plugin has taken the TLS material for clients.",
                                            {{"plugin", PluginHost::From(host).plugin_id()}});
  uint64_t* const is_required = metrics->Gauge("keyway_tls_client_certificate_required",
                                               "1 if the TLS material requires a certificate from each client.");
  __atomic_store_n(is_taken, 1, __ATOMIC_RELAXED);
  __atomic_store_n(is_required, ((*out)->flags & KW_TLS_REQUIRE_PEER_CERTIFICATE) != 0 ? 1 : 0, __ATOMIC_RELAXED);
  return code;
}

int32_t IdentitySeal(const kw_host* host, kw_slice password, kw_credential* out,
                     kw_completion* completion) noexcept {
  return CallWithCompletion(host, completion, [&] {
    return ServicesOf(host).authenticators.Seal(password, out, completion);
  });
}

int32_t IdentityIssueToken(const kw_host* host, const kw_principal* principal, kw_slice token_key,
                           kw_credential* out, kw_error* error) noexcept {
  return ServicesOf(host).authenticators.IssueToken(principal, token_key, out, error);
}

const char* IdentityTlsSource(const kw_host* host) noexcept {
  const NodeServices& services = ServicesOf(host);
  return services.authenticators.Knows(KW_EVIDENCE_X509) ? services.tls_source.c_str() : "nobody";
}
constexpr kw_identity kIdentityTable = {sizeof(kw_identity),  0,
                                        IdentityAuthenticate, IdentityTls,
                                        IdentitySeal,         IdentityIssueToken,
                                        IdentityTlsSource,    IdentityIdentify};

// ---- keyway.http-mounts/1

size_t ListHttpMounts(const kw_host* host, const kw_http_mount** out) noexcept {
  *out = ServicesOf(host).http_mounts.data();
  return ServicesOf(host).http_mounts.size();
}
constexpr kw_http_mounts kHttpMountsTable = {sizeof(kw_http_mounts), 0, ListHttpMounts};

// ---- keyway.connections/1

void AttachConnections(const kw_host* host, const kw_connection_source* source) noexcept {
  ServicesOf(host).connections.Attach(TraceConnectionSource(PluginIdOf(host), source));
}
void DetachConnections(const kw_host* host, const kw_connection_source* source) noexcept {
  ServicesOf(host).connections.Detach(TraceConnectionSource(PluginIdOf(host), source));
  ForgetConnectionSource(source);
}
constexpr kw_connections kConnectionsTable = {sizeof(kw_connections), 0, AttachConnections, DetachConnections};

// ---- keyway.supervisor/1: also in signal handlers

static_assert(static_cast<int>(ThreadRole::kControl) == KW_THREAD_CONTROL &&
              static_cast<int>(ThreadRole::kCore) == KW_THREAD_CORE &&
              static_cast<int>(ThreadRole::kLog) == KW_THREAD_LOG &&
              static_cast<int>(ThreadRole::kStore) == KW_THREAD_STORE &&
              static_cast<int>(ThreadRole::kRead) == KW_THREAD_READ);
uint32_t SupervisorThread(const kw_host*) noexcept { return static_cast<uint32_t>(thread_role); }
void SupervisorTell(const kw_host*, kw_slice line) noexcept {
  WriteWithin(STDERR_FILENO, ToView(line), 100);
  WriteWithin(STDERR_FILENO, "\n", 100);
}
void SupervisorEnd(const kw_host*) noexcept { _exit(kExitBrokenPlugin); }
constexpr kw_supervisor kSupervisorTable = {sizeof(kw_supervisor), 0, SupervisorThread, SupervisorTell,
                                            SupervisorEnd};
constexpr supervision::HostService kSupervisionService = {&supervision::TakeLocalCallStack, &SaveFaultRecord};

}  // namespace

kw_log MakeLogTable() { return {sizeof(kw_log), KW_LOG_INFO, LogWrite}; }

PluginHost::PluginHost(NodeServices* services, const kw_descriptor* descriptor, std::string_view granted)
    : services_(services),
      descriptor_(descriptor),
      granted_(granted),
      host_{sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR, this, kProduct, &PluginHost::Get} {}

const void* PluginHost::Get(const kw_host* host, const char* service_id) {
  const PluginHost& self = From(host);
  if (service_id == nullptr) return nullptr;
  const std::string_view id = service_id;
  if (self.granted_ == KW_SUPERVISOR && id == supervision::kHostService) {
    return supervision::AreFaultHandlersInstalled() ? &kSupervisionService : nullptr;
  }
  bool is_needed = false;
  for (const char* const* need = self.descriptor_->needs; need != nullptr && *need != nullptr; ++need) {
    if (id == *need) is_needed = true;
  }
  if (!is_needed) return nullptr;
  for (const auto& [offered_id, table] : self.offered_) {
    if (id == offered_id) return table;
  }
  if (id == KW_LOG) return &self.services_->log;
  if (id == KW_CLOCK) return self.services_->clock == nullptr ? nullptr : &kClockTable;
  if (id == KW_METRICS) return &kMetricsTable;
  if (id == KW_EXPOSITION) return &kExpositionTable;
  if (id == KW_HTTP_MOUNTS) return &kHttpMountsTable;
  if (id == KW_CONNECTIONS) return &kConnectionsTable;
  if (id == KW_SAMPLES) return &kSamplesTable;
  if (id == KW_IDENTITY) return &kIdentityTable;
  if (id != self.granted_) return nullptr;
  return id == KW_SUPERVISOR ? &kSupervisorTable : static_cast<const void*>(self.services_->kernel);
}

}  // namespace keyway
