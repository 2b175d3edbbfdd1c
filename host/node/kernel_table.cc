// SPDX-License-Identifier: Apache-2.0
#include "host/node/kernel_table.h"

#include <algorithm>
#include <cstddef>
#include <cstring>

#include "host/node/running_node.h"
#include "host/plugins/host_services.h"
#include "host/plugins/traced_callbacks.h"
#include "host/reports/inventory_json.h"
#include "kernel/api/member_handle.h"

namespace keyway {
namespace {

RunningNode& RunningNodeOf(const kw_host* host) { return *static_cast<RunningNode*>(KernelSelf(host)); }
core::MemberHandle& NodeOf(const kw_host* host) { return *RunningNodeOf(host).node; }
admission::PolicyGate& PolicyOf(const kw_host* host) { return RunningNodeOf(host).gate.policy(); }

void Submit(const kw_host* host, kw_request* const* requests, size_t count) noexcept {
  RunningNode& running = RunningNodeOf(host);
  for (size_t i = 0; i < count; ++i) TraceRequest(PluginHost::From(host).plugin_id(), requests[i]);
  if (!running.memory.is_counting()) return running.gate.Submit(requests, count);
  const std::vector<kw_request*> admitted = running.memory.Admit({requests, count});
  if (!admitted.empty()) running.gate.Submit(admitted.data(), admitted.size());
}
uint64_t WatchOpen(const kw_host* host, const kw_watch* watch) noexcept {
  if (watch->sink != nullptr) NoteWatchSink(PluginHost::From(host).plugin_id(), *watch->sink);
  return PolicyOf(host).OpenWatch(*watch);
}
void WatchCredit(const kw_host* host, uint64_t watch_id, uint64_t bytes) noexcept {
  PolicyOf(host).CreditWatch(watch_id, bytes);
}
void WatchProgress(const kw_host* host, const kw_watch_sink* sink, const uint64_t* watch_ids,
                   size_t watch_count, void* ctx) noexcept {
  PolicyOf(host).RequestProgress(sink, {watch_ids, watch_count}, ctx);
}
void WatchClose(const kw_host* host, uint64_t watch_id) noexcept { PolicyOf(host).CloseWatch(watch_id); }
const kw_node_state* State(const kw_host* host) noexcept { return NodeOf(host).state(); }
int32_t Plugins(const kw_host* host, kw_writer* writer) noexcept {
  const NodeServices& services = PluginHost::From(host).services();
  const std::string text = InventoryJson(services.ReadInventory(), services.is_everyone_admin.load());
  return writer->write(writer->self, {reinterpret_cast<const uint8_t*>(text.data()), text.size()});
}
void HoldRecord(const kw_host*, kw_slice record) noexcept { SharedBytes::Hold(record); }
void ReleaseRecord(const kw_host*, kw_slice record) noexcept { SharedBytes::Release(record); }
void Observe(const kw_host* host, const kw_observed* request) noexcept {
  // A plugin of ABI 1.2 or earlier passes a shorter struct, and no plugin reports a setting.
  kw_observed told{};
  std::memcpy(&told, request, offsetof(kw_observed, setting_value));
  told.size = sizeof told;
  // The plugin may say when the request arrived.
  const uint64_t now_ns = PluginHost::From(host).services().clock->MonoNs();
  const uint64_t arrived_ns = told.at_ns[KW_AT_SUBMIT];
  std::ranges::fill(told.at_ns, 0);
  told.at_ns[KW_AT_SUBMIT] = arrived_ns == 0 ? now_ns : std::min(arrived_ns, now_ns);
  told.at_ns[KW_AT_ANSWER] = now_ns;
  RunningNode& running = RunningNodeOf(host);
  running.plugin_ended.Add(told);
  if (running.maybe_observers != nullptr) running.maybe_observers->Tell(told);
}

}  // namespace

const kw_kernel* KernelTable() {
  static constexpr kw_kernel kTable = {sizeof(kw_kernel), 0,          Submit, WatchOpen, WatchCredit,
                                       WatchProgress,     WatchClose, State,  Plugins,   HoldRecord,
                                       ReleaseRecord,     Observe};
  return &kTable;
}

}  // namespace keyway
