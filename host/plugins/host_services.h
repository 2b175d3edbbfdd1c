// SPDX-License-Identifier: Apache-2.0
//
// What a plugin may call of its host. NodeServices is what one node has; PluginHost is the kw_host of
// one instance and gives only the services that its descriptor needs and its section grants.
#pragma once

#include <atomic>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"
#include "host/auth/authenticator_chain.h"
#include "host/plugins/connection_sources.h"
#include "host/plugins/inventory.h"
#include "host/plugins/recorder_slot.h"
#include "kernel/plugin/tables.h"
#include "keyway/abi.h"
#include "keyway/authenticator.h"
#include "keyway/host.h"
#include "keyway/kernel.h"
#include "keyway/keys.h"
#include "keyway/observer.h"

namespace keyway {

extern const char* const kProduct;  // "keyway" and the version of the release.
inline constexpr int kExitBrokenPlugin = 3;

// Returns the table of keyway.log/1, at the level KW_LOG_INFO.
kw_log MakeLogTable();

struct NodeServices {
  // [any] Tells the plugins which lines they need not build. The logger has its own level.
  void SetLogLevel(uint32_t level) { __atomic_store_n(&log.level_min, level, __ATOMIC_RELAXED); }
  // [any] What kw_kernel.plugins() writes. It is set before an API plugin starts, and whenever an option changes.
  PluginInventory ReadInventory() const {
    const std::lock_guard lock(inventory_mutex);
    return inventory;
  }
  void SetInventory(PluginInventory plugins) {
    const std::lock_guard lock(inventory_mutex);
    ++inventory_version;
    inventory = std::move(plugins);
  }

  // All outlive every plugin.
  Clock* clock = nullptr;
  Logger* logger = nullptr;
  kw_log log = MakeLogTable();  // All plugins share it.
  MetricsRegistry* metrics = nullptr;
  const kw_kernel* kernel = nullptr;
  const kw_keys* keys =
      nullptr;  // The master keys of [encryption]. They are loaded before any plugin starts.

  // What the kernel's functions find with KernelSelf(); set before an API plugin starts.
  std::atomic<void*> kernel_self = nullptr;

  mutable std::mutex inventory_mutex;
  PluginInventory inventory;
  std::atomic<uint64_t> inventory_version = 0;
  // It is true while authentication is known to be disabled. The core thread sets it.
  std::atomic<bool> is_everyone_admin = false;
  // The handlers of the [[http]] sections; set before an API plugin starts.
  std::vector<kw_http_mount> http_mounts;
  RecorderSlot recorder;
  ConnectionSources connections;

  // The authenticators, and the first [[metrics]] plugin, which is NULL while there is none. They are set between their
  // start and the start of plugins that use them.
  AuthenticatorChain authenticators;
  std::string
      tls_source;  // Names the authenticator that supplies the TLS material, and is set before it is added.
  std::atomic<kw_plugin*> observer_plugin = nullptr;
  std::atomic<const kw_observer*> observer = nullptr;
};

class PluginHost {
 public:
  // Both outlive this. `granted`: the one service that is not for all that need it, KW_KERNEL for an [[api]] or [backup]
  // and KW_SUPERVISOR for the checker; else empty.
  PluginHost(NodeServices* services, const kw_descriptor* descriptor, std::string_view granted);
  PluginHost(const PluginHost&) = delete;
  PluginHost& operator=(const PluginHost&) = delete;

  const kw_host* host() const { return &host_; }
  // Grants a service that only this instance gets. Call it before create(). Both arguments outlive this object.
  void Offer(const char* service_id, const void* table) { offered_.emplace_back(service_id, table); }

  // The host of a pointer that a plugin hands back. Under check that is another kw_host with this `self`.
  static const PluginHost& From(const kw_host* host) { return *static_cast<const PluginHost*>(host->self); }
  NodeServices& services() const { return *services_; }
  const char* plugin_id() const { return descriptor_->id; }

 private:
  static const void* Get(const kw_host* host, const char* service_id);

  NodeServices* const services_;
  const kw_descriptor* const descriptor_;
  const std::string_view granted_;
  const kw_host host_;
  std::vector<std::pair<std::string_view, const void*>> offered_;
};

// For the functions of the kernel's table: the node that a host belongs to.
inline void* KernelSelf(const kw_host* host) {
  return PluginHost::From(host).services().kernel_self.load(std::memory_order_relaxed);
}

}  // namespace keyway
