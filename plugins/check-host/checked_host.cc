// SPDX-License-Identifier: Apache-2.0
#include "checked_host.h"

#include <algorithm>
#include <cstring>

#include "facade.h"
#include "reply_copy.h"

namespace keyway::check {
namespace {

constexpr const char* kSubmit = "kernel.submit";
constexpr const char* kWatchOpen = "kernel.watch_open";
constexpr const char* kWatchProgress = "kernel.watch_progress";
constexpr const char* kHistogram = "metrics.histogram";
constexpr Function kDone{"request.done", KW_THREAD_CORE};
constexpr Function kDeliver{"watch-sink.deliver", KW_THREAD_CORE};
constexpr Function kReplyUse{"reply.release"};
constexpr const char* kDeliveryRelease = "delivery.release";
constexpr const char* kTlsRelease = "tls.release";

constexpr size_t kGraveyardMax = 256;

}  // namespace

// ---- what is handed out and comes back by release() ----------------------------------------------

// The reply that the plugin sees lives in the pages of its copy.
struct HostCheck::Reply {
  kw_reply* outer = nullptr;
  kw_reply* inner = nullptr;
  HostCheck* owner = nullptr;
  PoisonedCopy copy;
};
struct HostCheck::Delivery {
  kw_delivery outer{};  // First.
  kw_delivery* inner = nullptr;
  HostCheck* owner = nullptr;
  std::atomic<bool> is_released{false};
  std::shared_ptr<Delivery> self;

  static void Release(kw_delivery* given) {
    auto* delivery = reinterpret_cast<Delivery*>(given);
    HostCheck* owner = delivery->owner;
    if (delivery->is_released.exchange(true)) {
      owner->subject_.Condemn(kDeliveryRelease, "released-once", "was called twice");
    }
    delivery->inner->release(delivery->inner);
    owner->deliveries_.fetch_sub(1);
    owner->Bury(std::move(delivery->self));
  }
};
struct HostCheck::Tls {
  kw_tls outer{};  // First.
  kw_tls* inner = nullptr;
  HostCheck* owner = nullptr;
  std::atomic<bool> is_released{false};
  std::shared_ptr<Tls> self;

  static void Release(kw_tls* given) {
    auto* tls = reinterpret_cast<Tls*>(given);
    HostCheck* owner = tls->owner;
    if (tls->is_released.exchange(true)) {
      owner->subject_.Condemn(kTlsRelease, "released-once", "was called twice");
    }
    tls->inner->release(tls->inner);
    owner->materials_.fetch_sub(1);
    owner->Bury(std::move(tls->self));
  }
};

// ---- the services --------------------------------------------------------------------------------

struct HostThunks {
  // The host's own table, for a call that does not come too early.
  template <typename Table>
  static const Table& Started(const kw_host* host, HostCheck::Service<Table> HostCheck::*service,
                              const char* function) {
    HostCheck& self = HostCheck::Of(host);
    CheckStarted(self.subject_, function);
    return *(self.*service).inner;
  }
  // Nor too late.
  template <typename Table>
  static const Table& Checked(const kw_host* host, HostCheck::Service<Table> HostCheck::*service,
                              const char* function) {
    CheckNotStopped(HostCheck::Of(host).subject_, function);
    return Started(host, service, function);
  }

  static void Log(const kw_host* host, uint32_t level, const char* event, const kw_field* fields,
                  size_t field_count) {
    if (level < kw_log_level(HostCheck::Of(host).log_.inner)) return;
    Started(host, &HostCheck::log_, "log.write").write(host, level, event, fields, field_count);
  }
  static uint64_t MonoNs(const kw_host* host) {
    return Started(host, &HostCheck::clock_, "clock.mono_ns").mono_ns(host);
  }
  static uint64_t WallNs(const kw_host* host) {
    return Started(host, &HostCheck::clock_, "clock.wall_ns").wall_ns(host);
  }
  static uint64_t* Cell(const kw_host* host, uint32_t kind, const char* name, const char* help,
                        const kw_field* labels, size_t label_count) {
    return Started(host, &HostCheck::metrics_, "metrics.cell")
        .cell(host, kind, name, help, labels, label_count);
  }
  static int32_t After(const kw_host* host, uint64_t delay_ns, kw_completion* completion) {
    return Checked(host, &HostCheck::clock_, "clock.after").after(host, delay_ns, completion);
  }
  static uint64_t* Histogram(const kw_host* host, const char* name, const char* help, const kw_field* labels,
                             size_t label_count, const double* bounds, size_t bound_count) {
    const kw_metrics& inner = Checked(host, &HostCheck::metrics_, kHistogram);
    const Subject& subject = HostCheck::Of(host).subject_;
    if (subject.supervisor().Thread() != KW_THREAD_CONTROL) {
      subject.Condemn(kHistogram, "called-on-its-thread",
                      "was called on a thread that is not the control thread");
    }
    return inner.histogram(host, name, help, labels, label_count, bounds, bound_count);
  }
  static int32_t Render(const kw_host* host, kw_writer* writer, kw_error* error) {
    return Checked(host, &HostCheck::exposition_, "exposition.render").render(host, writer, error);
  }
  static const char* ContentType(const kw_host* host) {
    return Checked(host, &HostCheck::exposition_, "exposition.content_type").content_type(host);
  }
  static int32_t Authenticate(const kw_host* host, const kw_evidence* evidence, kw_principal* out,
                              kw_completion* completion) {
    return Checked(host, &HostCheck::identity_, "identity.authenticate")
        .authenticate(host, evidence, out, completion);
  }
  static int32_t Identify(const kw_host* host, const kw_evidence* evidence, kw_client* out,
                          kw_completion* completion) {
    return Checked(host, &HostCheck::identity_, "identity.identify")
        .identify(host, evidence, out, completion);
  }
  static int32_t Tls(const kw_host* host, const char* role, kw_tls** out, kw_error* error) {
    const int32_t code = Checked(host, &HostCheck::identity_, "identity.tls").tls(host, role, out, error);
    if (code == KW_OK && *out != nullptr) *out = HostCheck::Of(host).Track(*out);
    return code;
  }

  static int32_t Seal(const kw_host* host, kw_slice password, kw_credential* out, kw_completion* completion) {
    return Checked(host, &HostCheck::identity_, "identity.seal").seal(host, password, out, completion);
  }
  static int32_t IssueToken(const kw_host* host, const kw_principal* principal, kw_slice token_key,
                            kw_credential* out, kw_error* error) {
    return Checked(host, &HostCheck::identity_, "identity.issue_token")
        .issue_token(host, principal, token_key, out, error);
  }

  static void Submit(const kw_host* host, kw_request* const* requests, size_t request_count) {
    HostCheck::Of(host).Submit(host, requests, request_count);
  }
  static uint64_t WatchOpen(const kw_host* host, const kw_watch* watch) {
    return HostCheck::Of(host).WatchOpen(host, watch);
  }
  static void WatchCredit(const kw_host* host, uint64_t watch_id, uint64_t bytes) {
    Checked(host, &HostCheck::kernel_, "kernel.watch_credit").watch_credit(host, watch_id, bytes);
  }
  static void WatchProgress(const kw_host* host, const kw_watch_sink* sink, const uint64_t* watch_ids,
                            size_t watch_count, void* ctx) {
    HostCheck::Of(host).WatchProgress(host, sink, watch_ids, watch_count, ctx);
  }
  static void WatchClose(const kw_host* host, uint64_t watch_id) {
    Checked(host, &HostCheck::kernel_, "kernel.watch_close").watch_close(host, watch_id);
  }
  static void HoldRecord(const kw_host* host, kw_slice record) {
    Checked(host, &HostCheck::kernel_, "kernel.hold_record").hold_record(host, record);
    HostCheck::Of(host).records_.fetch_add(1);
  }
  static void ReleaseRecord(const kw_host* host, kw_slice record) {
    HostCheck::Of(host).records_.fetch_sub(1);
    Checked(host, &HostCheck::kernel_, "kernel.release_record").release_record(host, record);
  }
  static void Observe(const kw_host* host, const kw_observed* request) {
    Checked(host, &HostCheck::kernel_, "kernel.observe").observe(host, request);
  }
  static int32_t Plugins(const kw_host* host, kw_writer* writer) {
    return Checked(host, &HostCheck::kernel_, "kernel.plugins").plugins(host, writer);
  }

  // The table for the plugin; `replace` puts the checking functions into it, once.
  template <typename Table, typename Replacement>
  static const Table* Give(const void* given, HostCheck::Service<Table>* service, Replacement replace) {
    if (service->inner == nullptr) {
      service->inner = static_cast<const Table*>(given);
      std::memcpy(&service->outer, given, std::min<size_t>(service->inner->size, sizeof(Table)));
      replace(&service->outer);
    }
    return &service->outer;
  }
};

HostCheck::HostCheck(const Subject* subject, const kw_host* inner)
    : subject_(*subject),
      inner_(*inner),
      outer_{
          {sizeof(kw_host), inner->abi_major, inner->abi_minor, inner->self, inner->product, &HostCheck::Get},
          this} {}

HostCheck::~HostCheck() = default;

const void* HostCheck::Get(const kw_host* host, const char* service_id) {
  HostCheck& self = Of(host);
  const void* const given = self.inner_.get(&self.inner_, service_id);
  if (given == nullptr) return nullptr;
  const std::string_view id = service_id;
  std::lock_guard lock(self.mutex_);
  if (id == KW_LOG) {
    // A copy of the level would go stale, so the plugin builds every line and Log() applies the host's level.
    if (self.log_.inner == nullptr) {
      self.log_ = {static_cast<const kw_log*>(given), {sizeof(kw_log), KW_LOG_DEBUG, &HostThunks::Log}};
    }
    return &self.log_.outer;
  }
  if (id == KW_CLOCK) {
    return HostThunks::Give(given, &self.clock_, [&](kw_clock* table) {
      Replace(&table->after, &HostThunks::After);
      if (!self.subject_.is_full()) return;  // Some read it for each request.
      Replace(&table->mono_ns, &HostThunks::MonoNs);
      Replace(&table->wall_ns, &HostThunks::WallNs);
    });
  }
  if (id == KW_METRICS) {
    return HostThunks::Give(given, &self.metrics_, [](kw_metrics* table) {
      Replace(&table->cell, &HostThunks::Cell);
      Replace(&table->histogram, &HostThunks::Histogram);
    });
  }
  if (id == KW_EXPOSITION) {
    return HostThunks::Give(given, &self.exposition_, [](kw_exposition* table) {
      Replace(&table->render, &HostThunks::Render);
      Replace(&table->content_type, &HostThunks::ContentType);
    });
  }
  if (id == KW_IDENTITY) {
    return HostThunks::Give(given, &self.identity_, [](kw_identity* table) {
      Replace(&table->authenticate, &HostThunks::Authenticate);
      Replace(&table->identify, &HostThunks::Identify);
      Replace(&table->tls, &HostThunks::Tls);
      Replace(&table->seal, &HostThunks::Seal);
      Replace(&table->issue_token, &HostThunks::IssueToken);
    });
  }
  if (id == KW_KERNEL) {
    return HostThunks::Give(given, &self.kernel_, [](kw_kernel* table) {
      Replace(&table->submit, &HostThunks::Submit);
      Replace(&table->watch_open, &HostThunks::WatchOpen);
      Replace(&table->watch_credit, &HostThunks::WatchCredit);
      Replace(&table->watch_progress, &HostThunks::WatchProgress);
      Replace(&table->watch_close, &HostThunks::WatchClose);
      Replace(&table->plugins, &HostThunks::Plugins);
      Replace(&table->hold_record, &HostThunks::HoldRecord);
      Replace(&table->release_record, &HostThunks::ReleaseRecord);
      Replace(&table->observe, &HostThunks::Observe);
    });
  }
  return given;
}

// ---- what is released, and the end ---------------------------------------------------------------

void HostCheck::Bury(std::shared_ptr<void> object) {
  std::shared_ptr<void> freed;  // Outside of the lock.
  std::lock_guard lock(mutex_);
  graveyard_.push_back(std::move(object));
  if (graveyard_.size() > kGraveyardMax) {
    freed = std::move(graveyard_.front());
    graveyard_.pop_front();
  }
}

kw_tls* HostCheck::Track(kw_tls* given) {
  auto tls = std::make_shared<Tls>();
  tls->outer = *given;
  tls->outer.size = sizeof(kw_tls);
  tls->outer.release = &Tls::Release;
  tls->inner = given;
  tls->owner = this;
  tls->self = tls;
  materials_.fetch_add(1);
  return &tls->outer;
}

void HostCheck::CheckStopped() const {
  if (requests_.load() != 0) {
    subject_.Condemn("kw_plugin.stop", "done-before-stop",
                     absl::StrCat("returned with ", requests_.load(), " requests still pending"));
  }
  const auto check = [&](const std::atomic<int64_t>& count, const char* what) {
    if (count.load() == 0) return;
    subject_.Condemn("kw_plugin.stop", "released-before-stop",
                     absl::StrCat("returned with ", count.load(), " ", what, " that were not released"));
  };
  check(replies_, "replies");
  check(deliveries_, "deliveries");
  check(records_, "records");
  check(materials_, "kw_tls");
}

// ---- requests ------------------------------------------------------------------------------------

namespace {

void CheckCaller(const Subject& subject, const char* function, const kw_caller& caller) {
  const bool is_user = caller.kind == KW_CALLER_USER;
  const bool is_known = is_user || caller.kind == KW_CALLER_ANONYMOUS || caller.kind == KW_CALLER_INTERNAL;
  const std::string_view name(reinterpret_cast<const char*>(caller.name.ptr), caller.name.len);
  if (caller.kind == KW_CALLER_EXTERNAL && name.size() <= KW_CLIENT_NAME_BYTES_MAX && name.ends_with('\0') &&
      name.front() != '\0' && name.find('\0') + 1 != name.size() && caller.shown_at == 0) {
    return;
  }
  if (is_known && (caller.name.len != 0) == is_user && caller.name.len <= KW_CALLER_NAME_BYTES_MAX) return;
  subject.Condemn(function, "names-its-caller",
                  absl::StrCat("was given a caller of kind ", caller.kind, " with a name of ",
                               caller.name.len, " bytes"));
}

// Requests that are in the kernel, of all plugins: OnDone() gets nothing but the request.
struct InKernelMap {
  struct Entry {
    void (*done)(kw_request*, int32_t, const kw_error*, kw_reply*);
    HostCheck* owner;
  };
  std::mutex mutex;
  std::unordered_map<kw_request*, Entry> requests;
};
InKernelMap& InKernelRequests() {
  static auto* map = new InKernelMap;
  return *map;
}
// Replies that were handed out, by the address that the plugin has.
struct ReplyMap {
  std::mutex mutex;
  std::unordered_map<kw_reply*, std::shared_ptr<void>> replies;
};
ReplyMap& Replies() {
  static auto* map = new ReplyMap;
  return *map;
}

}  // namespace

void HostCheck::Submit(const kw_host* host, kw_request* const* requests, size_t request_count) {
  CheckStarted(subject_, kSubmit);
  CheckNotStopped(subject_, kSubmit);
  for (size_t i = 0; i < request_count; ++i) {
    const kw_request* request = requests[i];
    if (request == nullptr || request->size < sizeof(kw_request) || request->done == nullptr ||
        request->kind == 0 || request->kind >= KW_REQ_END) [[unlikely]] {
      subject_.Condemn(kSubmit, "sound-request",
                       request == nullptr ? "was given no request"
                                          : absl::StrCat("was given a request of kind ", request->kind,
                                                         " and ", request->size, " bytes"));
    }
    CheckCaller(subject_, kSubmit, request->caller);
  }
  if (subject_.is_full()) {
    InKernelMap& map = InKernelRequests();
    std::lock_guard lock(map.mutex);
    for (size_t i = 0; i < request_count; ++i) {
      if (!map.requests.try_emplace(requests[i], InKernelMap::Entry{requests[i]->done, this}).second) {
        subject_.Condemn(kSubmit, "request-owned-by-kernel", "was given a request that is still pending");
      }
      requests[i]->done = &HostCheck::OnDone;
      requests_.fetch_add(1);
    }
  }
  kernel_.inner->submit(host, requests, request_count);
}

void HostCheck::OnDone(kw_request* request, int32_t code, const kw_error* error, kw_reply* reply) {
  InKernelMap::Entry entry{};
  {
    InKernelMap& map = InKernelRequests();
    std::lock_guard lock(map.mutex);
    const auto found = map.requests.find(request);
    if (found == map.requests.end()) return;  // Of a request that was never given: nobody to tell.
    entry = found->second;
    map.requests.erase(found);
  }
  HostCheck& self = *entry.owner;
  kw_reply* outer = nullptr;
  if (reply != nullptr) {
    auto object = std::make_shared<Reply>();
    object->inner = reply;
    object->owner = &self;
    object->copy = CopyReply(self.subject_, kReplyUse, *reply, &object->outer);
    outer = object->outer;
    outer->release = [](kw_reply* given) {
      std::shared_ptr<void> holder;
      {
        std::lock_guard lock(Replies().mutex);
        const auto found = Replies().replies.find(given);
        if (found == Replies().replies.end()) return;  // Cannot be: its pages would have faulted.
        holder = std::move(found->second);
        Replies().replies.erase(found);
      }
      auto* released = static_cast<Reply*>(holder.get());
      released->copy.Seal();
      released->owner->replies_.fetch_sub(1);
      released->inner->release(released->inner);
    };
    self.replies_.fetch_add(1);
    std::lock_guard lock(Replies().mutex);
    Replies().replies.emplace(outer, std::move(object));
  }
  request->done = entry.done;
  self.requests_.fetch_sub(1);
  Guarded(self.subject_, kDone, [&] { entry.done(request, code, error, outer); });
}

// ---- watches -------------------------------------------------------------------------------------

const kw_watch_sink* HostCheck::Wrap(const kw_watch_sink* sink) {
  std::lock_guard lock(mutex_);
  std::unique_ptr<Sink>& wrapped = sinks_[sink];
  if (wrapped == nullptr) {
    wrapped = std::make_unique<Sink>();
    wrapped->outer.self = wrapped.get();
    wrapped->outer.deliver = &HostCheck::OnDeliver;
    wrapped->inner = sink;
    wrapped->owner = this;
  }
  return &wrapped->outer;
}

uint64_t HostCheck::WatchOpen(const kw_host* host, const kw_watch* watch) {
  CheckStarted(subject_, kWatchOpen);
  CheckNotStopped(subject_, kWatchOpen);
  if (watch == nullptr || watch->size < sizeof(kw_watch) || watch->sink == nullptr ||
      watch->sink->deliver == nullptr) {
    subject_.Condemn(kWatchOpen, "sound-request", "was given a watch without a sink");
  }
  CheckCaller(subject_, kWatchOpen, watch->caller);
  if (!subject_.is_full()) return kernel_.inner->watch_open(host, watch);
  kw_watch copy = *watch;
  copy.sink = Wrap(watch->sink);
  return kernel_.inner->watch_open(host, &copy);
}

void HostCheck::WatchProgress(const kw_host* host, const kw_watch_sink* sink, const uint64_t* watch_ids,
                              size_t watch_count, void* ctx) {
  CheckStarted(subject_, kWatchProgress);
  CheckNotStopped(subject_, kWatchProgress);
  if (subject_.is_full() && sink != nullptr) sink = Wrap(sink);
  kernel_.inner->watch_progress(host, sink, watch_ids, watch_count, ctx);
}

void HostCheck::OnDeliver(void* context, kw_delivery* given) {
  auto* sink = static_cast<Sink*>(context);
  HostCheck& self = *sink->owner;
  auto delivery = std::make_shared<Delivery>();
  delivery->outer = *given;
  delivery->outer.size = sizeof(kw_delivery);
  delivery->outer.release = &Delivery::Release;
  delivery->inner = given;
  delivery->owner = &self;
  delivery->self = delivery;
  self.deliveries_.fetch_add(1);
  Guarded(self.subject_, kDeliver, [&] { sink->inner->deliver(sink->inner->self, &delivery->outer); });
}

}  // namespace keyway::check
