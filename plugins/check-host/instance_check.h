// SPDX-License-Identifier: Apache-2.0
//
// InstanceCheck: all that stands between one plugin and its host. The plugin gets the host of checked_host.h;
// the host gets a Facade, whose get() gives wrapped tables.
#pragma once

#include <memory>
#include <mutex>

#include "checked_admission.h"
#include "checked_host.h"
#include "checked_http.h"
#include "checked_identity.h"
#include "checked_log.h"
#include "checked_recorder.h"
#include "checked_store.h"
#include "checked_transport.h"
#include "facade.h"
#include "keyway/live.h"
#include "left_threads.h"
#include "watchdog.h"

namespace keyway::check {

class InstanceCheck {
 public:
  // kw_checker.create for this descriptor: see keyway/checker.h. An exception of the plugin reaches the
  // caller. Never freed: a thread of the plugin that calls after its end is told so. [control]
  static int32_t Create(Subject* subject, Watchdog* watchdog, const kw_descriptor& descriptor,
                        const kw_host* host, const kw_config_item* items, size_t item_count, kw_plugin** out,
                        kw_error* error);

 private:
  InstanceCheck(Subject* subject, Watchdog* watchdog, const kw_host* host);

  static InstanceCheck& Self(kw_plugin* plugin) { return *Facade::Of(plugin).instance; }
  static int32_t Start(kw_plugin* plugin, kw_error* error);
  static void Stop(kw_plugin* plugin);
  static void Destroy(kw_plugin* plugin);
  static const void* Get(kw_plugin* plugin, const char* interface_id);
  static int32_t Apply(kw_plugin* plugin, const kw_config_item* items, size_t item_count, kw_error* error);
  static void IdentitiesChanged(kw_plugin* plugin);

  const kw_live* WrapLive(const void* given);

  template <typename Table, typename Checked>
  const Table* Wrap(const void* given, std::unique_ptr<Checked>* checked);

  Subject& subject_;
  Watchdog* const maybe_watchdog_;  // It is NULL if the host has its own.
  HostCheck host_;
  Facade facade_;
  LeftThreads threads_;
  kw_plugin* inner_ = nullptr;
  std::mutex mutex_;  // Guards the making of what follows.
  kw_live inner_live_{}, outer_live_{};
  std::unique_ptr<CheckedStore> store_;
  std::unique_ptr<CheckedLog> log_;
  std::unique_ptr<CheckedTransport> transport_;
  std::unique_ptr<CheckedAuthenticator> authenticator_;
  std::unique_ptr<CheckedObserver> observer_;
  std::unique_ptr<CheckedRequestObserver> request_observer_;
  std::unique_ptr<CheckedHttpHandler> http_handler_;
  std::unique_ptr<CheckedAdmission> admission_;
  std::unique_ptr<CheckedRecorder> recorder_;
};

}  // namespace keyway::check
