// SPDX-License-Identifier: Apache-2.0
#include "instance_check.h"

#include <algorithm>
#include <cstring>
#include <string_view>
#include <vector>

#include "keyway/kernel.h"

namespace keyway::check {
namespace {

constexpr Function kCreate{"kw_descriptor.create", KW_THREAD_CONTROL};
constexpr Function kStart{"kw_plugin.start", KW_THREAD_CONTROL};
constexpr Function kStop{"kw_plugin.stop", KW_THREAD_CONTROL};
constexpr Function kDestroy{"kw_plugin.destroy", KW_THREAD_CONTROL};
constexpr Function kGetInterface{"kw_plugin.get"};
constexpr Function kLiveApply{"live.apply", KW_THREAD_CONTROL};
constexpr Function kLiveIdentitiesChanged{"live.identities_changed", KW_THREAD_CONTROL};

// The completions of a wrapped table, if it has any.
template <typename Checked>
const PendingCalls* PendingOf(const std::unique_ptr<Checked>& checked) {
  if constexpr (requires { checked->pending(); }) {
    return checked == nullptr ? nullptr : &checked->pending();
  }
  return nullptr;
}

}  // namespace

InstanceCheck::InstanceCheck(Subject* subject, Watchdog* watchdog, const kw_host* host)
    : subject_(*subject), maybe_watchdog_(watchdog), host_(subject, host) {
  facade_.instance = this;
}

int32_t InstanceCheck::Create(Subject* subject, Watchdog* watchdog, const kw_descriptor& descriptor,
                              const kw_host* host, const kw_config_item* items, size_t item_count,
                              kw_plugin** out, kw_error* error) {
  static auto* const all = new std::vector<InstanceCheck*>;  // Keeps them reachable.
  auto* const self = all->emplace_back(new InstanceCheck(subject, watchdog, host));
  CallScope scope(*subject, kCreate);  // For the watchdog.
  subject->SetUnstarted(true);
  const int32_t code = descriptor.create(self->host_.host(), items, item_count, &self->inner_, error);
  kw_plugin* const inner = self->inner_;
  if (code != KW_OK || inner == nullptr || inner->size < sizeof(kw_plugin)) {
    *out = inner;  // For the host to refuse.
    return code;
  }
  kw_plugin& outer = self->facade_.plugin;
  outer = *inner;
  outer.size = sizeof(kw_plugin);
  Replace(&outer.start, &InstanceCheck::Start);
  Replace(&outer.stop, &InstanceCheck::Stop);
  Replace(&outer.destroy, &InstanceCheck::Destroy);
  Replace(&outer.get, &InstanceCheck::Get);
  *out = &outer;
  return code;
}

int32_t InstanceCheck::Start(kw_plugin* plugin, kw_error* error) {
  InstanceCheck& self = Self(plugin);
  if (self.subject_.is_full()) {
    self.threads_.Begin(reinterpret_cast<const void*>(self.inner_->stop));
  }
  CallScope scope(self.subject_, kStart);
  self.subject_.SetUnstarted(false);
  const int32_t code = self.inner_->start(self.inner_, error);
  if (code != KW_OK) {
    CheckCode(self.subject_, kStart.name, code);
    CheckError(self.subject_, kStart.name, code, error);
  }
  return code;
}

void InstanceCheck::Stop(kw_plugin* plugin) {
  InstanceCheck& self = Self(plugin);
  if (self.log_ != nullptr) self.log_->BeforeStop();
  Guarded(self.subject_, kStop, [&] { self.inner_->stop(self.inner_); });
  // From now on no call of the plugin is allowed, and nothing may be open.
  self.subject_.SetStopped();
  if (self.subject_.is_full()) {
    const std::string left = self.threads_.Find(reinterpret_cast<const void*>(self.inner_->stop));
    if (!left.empty()) {
      self.subject_.Condemn(kStop.name, "threads-joined",
                            absl::StrCat("returned while a thread of the plugin was still running: \"", left,
                                         "\"; join it in stop()"));
    }
  }
  if (self.store_ != nullptr) self.store_->CheckStopped();
  if (self.log_ != nullptr) self.log_->CheckStopped();
  if (self.authenticator_ != nullptr) self.authenticator_->pending().CheckNoneIsPending();
  if (self.admission_ != nullptr) self.admission_->decisions().CheckNoneIsPending();
  self.host_.CheckStopped();
}

void InstanceCheck::Destroy(kw_plugin* plugin) {
  InstanceCheck& self = Self(plugin);
  for (const PendingCalls* calls :
       {PendingOf(self.store_), PendingOf(self.log_), PendingOf(self.authenticator_)}) {
    if (calls != nullptr && self.maybe_watchdog_ != nullptr) self.maybe_watchdog_->Remove(calls);
  }
  Guarded(self.subject_, kDestroy, [&] { self.inner_->destroy(self.inner_); });
}

const void* InstanceCheck::Get(kw_plugin* plugin, const char* interface_id) {
  InstanceCheck& self = Self(plugin);
  const void* const given =
      Guarded(self.subject_, kGetInterface, [&] { return self.inner_->get(self.inner_, interface_id); });
  const std::string_view id = interface_id;
  if (given == nullptr || id == KW_API || id == KW_BACKUP) return given;  // These have no functions.
  std::lock_guard lock(self.mutex_);
  if (id == KW_KV_STORE) return self.Wrap<kw_kv_store>(given, &self.store_);
  if (id == KW_LOG_STORE) return self.Wrap<kw_log_store>(given, &self.log_);
  if (id == KW_TRANSPORT) return self.Wrap<kw_transport>(given, &self.transport_);
  if (id == KW_AUTHENTICATOR) return self.Wrap<kw_authenticator>(given, &self.authenticator_);
  if (id == KW_OBSERVER) return self.Wrap<kw_observer>(given, &self.observer_);
  if (id == KW_REQUEST_OBSERVER) return self.Wrap<kw_request_observer>(given, &self.request_observer_);
  if (id == KW_HTTP_HANDLER) return self.Wrap<kw_http_handler>(given, &self.http_handler_);
  if (id == KW_ADMISSION) return self.Wrap<kw_admission>(given, &self.admission_);
  if (id == KW_RECORDER) return self.Wrap<kw_recorder>(given, &self.recorder_);
  if (id == KW_LIVE) return self.WrapLive(given);
  return nullptr;  // Its functions would be called with the facade, which the plugin does not know.
}

const kw_live* InstanceCheck::WrapLive(const void* given) {
  inner_live_ = {};
  std::memcpy(&inner_live_, given, std::min<size_t>(static_cast<const kw_live*>(given)->size, sizeof(kw_live)));
  outer_live_ = inner_live_;
  outer_live_.size = std::min<uint32_t>(inner_live_.size, sizeof(kw_live));
  Replace(&outer_live_.apply, &InstanceCheck::Apply);
  Replace(&outer_live_.identities_changed, &InstanceCheck::IdentitiesChanged);
  return &outer_live_;
}

int32_t InstanceCheck::Apply(kw_plugin* plugin, const kw_config_item* items, size_t item_count,
                             kw_error* error) {
  InstanceCheck& self = Self(plugin);
  return CheckedCall(self.subject_, kLiveApply, error,
                     [&] { return self.inner_live_.apply(self.inner_, items, item_count, error); });
}

void InstanceCheck::IdentitiesChanged(kw_plugin* plugin) {
  InstanceCheck& self = Self(plugin);
  Guarded(self.subject_, kLiveIdentitiesChanged, [&] { self.inner_live_.identities_changed(self.inner_); });
}

// The same wrapper for the same table. What a table promises may depend on what start() found, so there may
// be another one after it; of the first nothing is in use then.
template <typename Table, typename Checked>
const Table* InstanceCheck::Wrap(const void* given, std::unique_ptr<Checked>* checked) {
  Table table{};
  std::memcpy(&table.size, given, sizeof table.size);
  std::memcpy(&table, given,
              std::min<size_t>(std::max(table.size, uint32_t{sizeof table.size}), sizeof table));
  if (*checked != nullptr && std::memcmp(&table, &(*checked)->inner(), sizeof table) == 0) {
    return &(*checked)->table();
  }
  if (const PendingCalls* old = PendingOf(*checked); old && maybe_watchdog_) maybe_watchdog_->Remove(old);
  *checked = std::make_unique<Checked>(&subject_, inner_, table, &facade_);
  if (const PendingCalls* calls = PendingOf(*checked); calls && maybe_watchdog_) maybe_watchdog_->Add(calls);
  return &(*checked)->table();
}

}  // namespace keyway::check
