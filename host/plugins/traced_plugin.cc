// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/traced_plugin.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <deque>
#include <memory>
#include <mutex>
#include <ranges>
#include <span>
#include <string>
#include <tuple>
#include <type_traits>
#include <vector>

#include "kernel/plugin/tables.h"
#include "keyway/kernel.h"
#include "keyway/recorder.h"
#include "supervision/faults.h"

namespace keyway {
namespace tracing {
namespace {

using supervision::CallScope;
using supervision::Function;
using supervision::PluginLabel;

// Stands in for the caller's completion, so that the watchdog can see whether it has fired.
struct CompletionSlot : kw_completion {
  enum Phase : uint8_t { kFree, kCalling, kPending, kPhaseCount = 4 };

  static void Complete(kw_completion* completion, int32_t code, const kw_error* error) {
    auto* const slot = static_cast<CompletionSlot*>(completion);
    kw_completion* const target = slot->original;
    slot->state.store((slot->state.load(std::memory_order_relaxed) | (kPhaseCount - 1)) + 1,
                      std::memory_order_release);
    target->done(target, code, error);
  }

  kw_completion* original = nullptr;
  std::atomic<const Function*> function{nullptr};
  std::atomic<bool> may_queue{false};
  std::atomic<uint64_t> state{kFree};  // The number of earlier uses times kPhaseCount, plus the phase.
};

// The slots of one instance. They grow in blocks of doubling size, so that a lost completion is watched among any number
// of others that the host allows. Any thread may use it, without a lock.
class CompletionSlots {
 public:
  CompletionSlots() = default;
  ~CompletionSlots() {
    for (const auto& block : blocks_) delete[] block.load();
  }
  CompletionSlots(const CompletionSlots&) = delete;
  CompletionSlots& operator=(const CompletionSlots&) = delete;

  // Returns a slot in the phase kCalling and its former state, or NULL if all blocks are crowded.
  CompletionSlot* Take(uint64_t* state) {
    for (size_t level = 0; level < blocks_.size(); ++level) {
      const std::span<CompletionSlot> block = AllocateBlock(level);
      const size_t first = level == 0 ? 0 : cursors_[level].fetch_add(kProbes, std::memory_order_relaxed);
      for (CompletionSlot& slot : block.subspan(first % block.size(), kProbes)) {
        *state = slot.state.load(std::memory_order_relaxed);
        if (*state % CompletionSlot::kPhaseCount == CompletionSlot::kFree &&
            slot.state.compare_exchange_strong(*state, *state + CompletionSlot::kCalling)) {
          return &slot;
        }
      }
    }
    return nullptr;
  }

  void ListPending(const PluginLabel* label, std::vector<supervision::OpenCall>* calls) const {
    for (size_t level = 0; level < blocks_.size(); ++level) {
      const CompletionSlot* const block = blocks_[level].load();
      if (block == nullptr) return;
      for (const CompletionSlot& slot : std::span(block, kProbes << level)) {
        const uint64_t state = slot.state.load();
        if (state % CompletionSlot::kPhaseCount != CompletionSlot::kPending) continue;
        calls->push_back({.key = &slot,
                          .sequence = state,
                          .plugin = label,
                          .function = slot.function.load(),
                          .may_queue = slot.may_queue.load()});
      }
    }
  }

 private:
  static constexpr size_t kProbes = 32;  // The size of the first block, and the slots that are tried in each.
  static constexpr size_t kLevels = 13;

  // Returns the block of this level, which the first caller allocates.
  std::span<CompletionSlot> AllocateBlock(size_t level) {
    CompletionSlot* block = blocks_[level].load(std::memory_order_acquire);
    if (block == nullptr) [[unlikely]] {
      auto fresh = std::make_unique<CompletionSlot[]>(kProbes << level);
      if (blocks_[level].compare_exchange_strong(block, fresh.get())) block = fresh.release();
    }
    return {block, kProbes << level};
  }

  std::array<std::atomic<CompletionSlot*>, kLevels> blocks_{};
  std::array<std::atomic<size_t>, kLevels> cursors_{};
};

template <typename Table>
struct TablePair {
  Table inner{};
  Table outer{};
};

struct Facade : kw_plugin {
  kw_plugin* inner = nullptr;
  const PluginLabel* label = nullptr;
  std::mutex
      mutex;  // It is held while a table is replaced, which happens only while no thread uses that table.
  std::tuple<TablePair<kw_kv_store>, TablePair<kw_log_store>, TablePair<kw_transport>,
             TablePair<kw_authenticator>, TablePair<kw_observer>, TablePair<kw_request_observer>,
             TablePair<kw_http_handler>, TablePair<kw_admission>, TablePair<kw_recorder>, TablePair<kw_live>>
      tables;
  CompletionSlots slots;
};

Facade& GetFacade(kw_plugin* plugin) { return *static_cast<Facade*>(plugin); }

struct Registry : supervision::CompletionSource {
  struct Label {
    std::string id, version;
    PluginLabel label;
  };

  void ListPending(std::vector<supervision::OpenCall>* calls) const override {
    const std::lock_guard lock(mutex);
    // Inner plugins precede their wrappers.
    for (const Facade* facade : std::views::reverse(facades)) facade->slots.ListPending(facade->label, calls);
  }

  mutable std::mutex mutex;  // Guards what follows.
  std::vector<const Facade*> facades;
  std::deque<Label> labels;
};

Registry& GetRegistry() {
  static auto* const registry = new Registry;
  return *registry;
}

// Runs `call` with a stand-in for `completion`.
template <typename Call>
int32_t WatchCompletion(Facade* facade, const Function& function, bool may_queue, kw_completion* completion,
                        Call call) {
  uint64_t state = 0;
  CompletionSlot* const slot = completion == nullptr ? nullptr : facade->slots.Take(&state);
  if (slot == nullptr) return call(completion);
  slot->done = &CompletionSlot::Complete;
  slot->ctx = completion->ctx;
  slot->callee[0] = slot->callee[1] = 0;
  slot->original = completion;
  slot->function.store(&function, std::memory_order_relaxed);
  slot->may_queue.store(may_queue, std::memory_order_relaxed);
  const int32_t code = call(slot);
  // The exchange fails if the completion has fired already.
  uint64_t calling = state + CompletionSlot::kCalling;
  slot->state.compare_exchange_strong(
      calling, state + (code == KW_PENDING ? CompletionSlot::kPending : CompletionSlot::kPhaseCount));
  return code;
}

template <typename Argument>
Argument ReplaceCompletion(Argument argument, kw_completion* /*stand_in*/) {
  return argument;
}
kw_completion* ReplaceCompletion(kw_completion* /*argument*/, kw_completion* stand_in) { return stand_in; }

template <typename Member>
struct Forwarder;

template <typename Table, typename Result, typename... Arguments>
struct Forwarder<Result (*Table::*)(kw_plugin*, Arguments...)> {
  // The host catches exceptions only on the control thread. Elsewhere std::terminate must still see the call.
  template <auto kMember, const Function& kFunction>
  static Result Call(kw_plugin* plugin,
                     Arguments... arguments) noexcept(kFunction.thread != KW_THREAD_CONTROL) {
    Facade& facade = GetFacade(plugin);
    const auto function = std::get<TablePair<Table>>(facade.tables).inner.*kMember;
    const CallScope scope(*facade.label, kFunction);
    if constexpr ((std::is_same_v<Arguments, kw_completion*> || ...)) {
      // The host has its own deadlines for the completions of requests, so these are reported but never stop the node.
      constexpr bool kIsPerRequest =
          std::is_same_v<Table, kw_admission> || (std::is_same_v<Arguments, const kw_evidence*> || ...);
      static constexpr Function kCompletion = {.name = kFunction.name,
                                               .thread = kFunction.thread,
                                               .is_long = kFunction.is_long,
                                               .is_timed_by_host = kIsPerRequest,
                                               .is_storage = kFunction.is_storage};
      // Passwords wait for a hashing thread, both to be checked and to be sealed.
      constexpr bool kMayQueue =
          kFunction.is_timed_by_host || (std::is_same_v<Table, kw_authenticator> && !kIsPerRequest);
      kw_completion* const completion = std::get<kw_completion*>(std::tuple(arguments...));
      return WatchCompletion(&facade, kCompletion, kMayQueue, completion, [&](kw_completion* stand_in) {
        return function(facade.inner, ReplaceCompletion(arguments, stand_in)...);
      });
    } else {
      return function(facade.inner, arguments...);
    }
  }
};

template <auto kMember, const Function& kFunction>
constexpr auto kForward = &Forwarder<decltype(kMember)>::template Call<kMember, kFunction>;

// Puts a forwarder in the place of a function of `*table`, unless the plugin lacks the function. The further arguments
// initialize its Function.
#define KW_TRACE(interface, member, ...)                                                \
  do {                                                                                  \
    static constexpr Function kFunction = {.name = interface "." #member, __VA_ARGS__}; \
    using Table = std::remove_pointer_t<decltype(table)>;                               \
    if (table->member != nullptr) table->member = kForward<&Table::member, kFunction>;  \
  } while (false)
// A function without a forwarder would receive the facade instead of its own instance.
#define KW_ASSERT_LAST(Table, member) \
  static_assert(offsetof(Table, member) + sizeof(void*) == sizeof(Table), "trace the new function")

void TraceFunctions(kw_kv_store* table) {
  KW_TRACE("kv-store", write, .thread = KW_THREAD_STORE, .is_storage = true);
  KW_TRACE("kv-store", sync, .thread = KW_THREAD_STORE, .is_storage = true);
  KW_TRACE("kv-store", view_open, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("kv-store", view_close, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("kv-store", get, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("kv-store", cursor_open, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("kv-store", cursor_next, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("kv-store", cursor_close, .is_storage = true);
  KW_TRACE("kv-store", stats, .is_storage = true);
  KW_TRACE("kv-store", checkpoint, .is_long = true, .is_storage = true);
  KW_TRACE("kv-store", reclaim, .is_long = true, .is_storage = true);
  KW_ASSERT_LAST(kw_kv_store, reclaim);
}

void TraceFunctions(kw_log_store* table) {
  KW_TRACE("log-store", recover, .thread = KW_THREAD_CONTROL, .is_storage = true);
  KW_TRACE("log-store", append, .thread = KW_THREAD_LOG, .is_storage = true);
  KW_TRACE("log-store", read, .thread = KW_THREAD_READ, .is_storage = true);
  KW_TRACE("log-store", truncate_prefix, .thread = KW_THREAD_LOG, .is_storage = true);
  KW_TRACE("log-store", reset, .thread = KW_THREAD_LOG, .is_storage = true);
  KW_TRACE("log-store", try_append, .thread = KW_THREAD_CORE, .is_storage = true);
  KW_TRACE("log-store", salvage, .thread = KW_THREAD_CONTROL, .is_storage = true);
  KW_TRACE("log-store", rebuild, .thread = KW_THREAD_CONTROL, .is_storage = true);
  KW_TRACE("log-store", keep, .thread = KW_THREAD_STORE, .is_storage = true);
  KW_TRACE("log-store", recall, .thread = KW_THREAD_STORE, .is_storage = true);
  KW_TRACE("log-store", usage, .is_storage = true);
  KW_ASSERT_LAST(kw_log_store, usage);
}

void TraceFunctions(kw_transport* table) {
  KW_TRACE("transport", listen, .thread = KW_THREAD_CONTROL);
  KW_TRACE("transport", set_peers, .thread = KW_THREAD_CORE);
  KW_TRACE("transport", send, .thread = KW_THREAD_CORE);
  KW_TRACE("transport", stats);
  KW_TRACE("transport", check_url);
  KW_ASSERT_LAST(kw_transport, check_url);
}

// The host checks passwords on threads that may block, and fails a late check at its own deadline.
int32_t ForwardAuthenticate(kw_plugin* plugin, const kw_evidence* evidence, kw_principal* out,
                            kw_completion* completion) noexcept {
  static constexpr Function kPassword = {.name = "authenticator.authenticate", .is_timed_by_host = true};
  static constexpr Function kOther = {.name = kPassword.name};
  return evidence->kind == KW_EVIDENCE_PASSWORD
             ? kForward<&kw_authenticator::authenticate, kPassword>(plugin, evidence, out, completion)
             : kForward<&kw_authenticator::authenticate, kOther>(plugin, evidence, out, completion);
}

void TraceFunctions(kw_authenticator* table) {
  if (table->authenticate != nullptr) table->authenticate = &ForwardAuthenticate;
  KW_TRACE("authenticator", tls);
  KW_TRACE("authenticator", seal);
  KW_TRACE("authenticator", issue_token);
  KW_TRACE("authenticator", login, .is_timed_by_host = true);
  KW_ASSERT_LAST(kw_authenticator, login);
}

void TraceFunctions(kw_observer* table) {
  KW_TRACE("observer", render);
  KW_ASSERT_LAST(kw_observer, content_type);
}

void TraceFunctions(kw_request_observer* table) {
  KW_TRACE("request-observer", observe);
  KW_TRACE("request-observer", needs_all, .thread = KW_THREAD_CONTROL);
  KW_ASSERT_LAST(kw_request_observer, needs_all);
}

void TraceFunctions(kw_http_handler* table) {
  KW_TRACE("http-handler", handle);
  KW_TRACE("http-handler", confines_pages, .thread = KW_THREAD_CONTROL);
  KW_ASSERT_LAST(kw_http_handler, confines_pages);
}

void TraceFunctions(kw_admission* table) {
  KW_TRACE("admission", admit);
  KW_TRACE("admission", charge);
  KW_TRACE("admission", pace_watch);
  KW_TRACE("admission", set_rules);
  KW_TRACE("admission", admit_watch);
  KW_TRACE("admission", authorize);
  KW_TRACE("admission", policy_version);
  KW_ASSERT_LAST(kw_admission, policy_version);
}

void TraceFunctions(kw_recorder* table) {
  KW_TRACE("recorder", open, .thread = KW_THREAD_CONTROL);
  KW_TRACE("recorder", note_event);
  KW_TRACE("recorder", note_usage);
  KW_TRACE("recorder", query);
  KW_ASSERT_LAST(kw_recorder, query);
}

void TraceFunctions(kw_live* table) {
  KW_TRACE("live", apply, .thread = KW_THREAD_CONTROL);
  KW_TRACE("live", identities_changed, .thread = KW_THREAD_CONTROL);
  KW_ASSERT_LAST(kw_live, identities_changed);
}

#undef KW_TRACE
#undef KW_ASSERT_LAST

// A plugin may return another table after start(). A table of an older ABI keeps its smaller size.
template <typename Table>
const Table* TraceTable(Facade* facade, const void* given) {
  std::array<unsigned char, sizeof(Table)> bytes{};
  uint32_t size = 0;
  std::memcpy(&size, given, sizeof size);
  std::memcpy(bytes.data(), given, std::clamp<size_t>(size, sizeof size, sizeof(Table)));
  const std::lock_guard lock(facade->mutex);
  auto& [inner, outer] = std::get<TablePair<Table>>(facade->tables);
  if (std::memcmp(static_cast<const void*>(&inner), bytes.data(), bytes.size()) == 0) return &outer;
  std::memcpy(&inner, bytes.data(), bytes.size());
  outer = inner;
  outer.size = std::min<uint32_t>(size, sizeof(Table));
  TraceFunctions(&outer);
  return &outer;
}

const void* GetInterface(kw_plugin* plugin, const char* interface_id) {
  static constexpr Function kGet = {.name = "kw_plugin.get"};
  Facade* const facade = &GetFacade(plugin);
  const CallScope scope(*facade->label, kGet);
  const void* const given = facade->inner->get(facade->inner, interface_id);
  const std::string_view id = interface_id;
  if (given == nullptr || id == KW_API || id == KW_BACKUP) return given;  // These have no functions.
  if (id == KW_KV_STORE) return TraceTable<kw_kv_store>(facade, given);
  if (id == KW_LOG_STORE) return TraceTable<kw_log_store>(facade, given);
  if (id == KW_TRANSPORT) return TraceTable<kw_transport>(facade, given);
  if (id == KW_AUTHENTICATOR) return TraceTable<kw_authenticator>(facade, given);
  if (id == KW_OBSERVER) return TraceTable<kw_observer>(facade, given);
  if (id == KW_REQUEST_OBSERVER) return TraceTable<kw_request_observer>(facade, given);
  if (id == KW_HTTP_HANDLER) return TraceTable<kw_http_handler>(facade, given);
  if (id == KW_ADMISSION) return TraceTable<kw_admission>(facade, given);
  if (id == KW_RECORDER) return TraceTable<kw_recorder>(facade, given);
  if (id == KW_LIVE) return TraceTable<kw_live>(facade, given);
  return nullptr;  // Its functions would be called with the facade, which the plugin does not know.
}

int32_t StartInstance(kw_plugin* plugin, kw_error* error) {
  static constexpr Function kStart = {.name = "kw_plugin.start", .thread = KW_THREAD_CONTROL};
  const Facade& facade = GetFacade(plugin);
  const CallScope scope(*facade.label, kStart);
  const int32_t code = facade.inner->start(facade.inner, error);
  supervision::WatchExits();
  return code;
}

void StopInstance(kw_plugin* plugin) {
  static constexpr Function kStop = {.name = "kw_plugin.stop", .thread = KW_THREAD_CONTROL};
  const Facade& facade = GetFacade(plugin);
  const CallScope scope(*facade.label, kStop);
  facade.inner->stop(facade.inner);
}

void DestroyInstance(kw_plugin* plugin) {
  static constexpr Function kDestroy = {.name = "kw_plugin.destroy", .thread = KW_THREAD_CONTROL};
  const Facade* const facade = &GetFacade(plugin);
  const CallScope scope(*facade->label, kDestroy);
  facade->inner->destroy(facade->inner);
  const std::lock_guard lock(GetRegistry().mutex);
  std::erase(GetRegistry().facades, facade);
  delete facade;
}

}  // namespace
}  // namespace tracing

const supervision::PluginLabel& LabelPlugin(std::string_view id, std::string_view version) {
  tracing::Registry& registry = tracing::GetRegistry();
  const std::lock_guard lock(registry.mutex);
  for (const auto& known : registry.labels) {
    if (known.id == id && known.version == version) return known.label;
  }
  auto& added = registry.labels.emplace_back();
  added.id = id;
  added.version = version;
  added.label = {.id = added.id.c_str(), .version = added.version.c_str()};
  return added.label;
}

const supervision::PluginLabel& FindPluginLabel(std::string_view id) {
  {
    const std::lock_guard lock(tracing::GetRegistry().mutex);
    for (const auto& known : std::views::reverse(tracing::GetRegistry().labels)) {
      if (known.id == id) return known.label;
    }
  }
  return LabelPlugin(id, "");
}

int32_t CreateTracedPlugin(const kw_descriptor& descriptor, kw_plugin** out,
                           const std::function<int32_t()>& create) {
  static constexpr supervision::Function kCreate = {.name = "kw_descriptor.create",
                                                    .thread = KW_THREAD_CONTROL};
  const supervision::PluginLabel& label = LabelPlugin(descriptor.id, descriptor.version);
  const supervision::CallScope scope(label, kCreate);
  const int32_t code = create();
  if (code != KW_OK || !CheckInstance(*out).ok()) return code;
  auto* const facade = new tracing::Facade();
  facade->size = sizeof(kw_plugin);
  facade->self = (*out)->self;
  facade->start = &tracing::StartInstance;
  facade->stop = &tracing::StopInstance;
  facade->destroy = &tracing::DestroyInstance;
  facade->get = &tracing::GetInterface;
  facade->inner = *out;
  facade->label = &label;
  *out = facade;
  const std::lock_guard lock(tracing::GetRegistry().mutex);
  tracing::GetRegistry().facades.push_back(facade);
  return code;
}

const supervision::CompletionSource& GetTracedCompletions() { return tracing::GetRegistry(); }

}  // namespace keyway
