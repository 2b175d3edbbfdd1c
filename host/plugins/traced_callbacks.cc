// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/traced_callbacks.h"

#include <array>
#include <atomic>
#include <map>
#include <mutex>
#include <utility>

#include "host/plugins/traced_plugin.h"

namespace keyway {
namespace callbacks {
namespace {

using supervision::CallScope;
using supervision::Function;
using supervision::PluginLabel;

// Further callbacks of one type are called directly. A crash in them is still attributed to their library.
constexpr size_t kCallbacksMax = 32;

// Numbers the pairs of a plugin and one of its callbacks. Rows are never changed, so reading needs no lock.
template <typename Callback>
struct CallbackTable {
  struct Row {
    const char* plugin_id = nullptr;
    Callback callback = nullptr;
    const PluginLabel* label = nullptr;
  };

  // Returns kCallbacksMax if the table is full.
  size_t FindOrAdd(const char* plugin_id, Callback callback) {
    for (size_t i = 0; i < kCallbacksMax; ++i) {
      if (i >= count.load(std::memory_order_acquire)) [[unlikely]] {
        const std::lock_guard lock(mutex);
        if (i == count.load()) {
          rows[i] = {plugin_id, callback, &FindPluginLabel(plugin_id)};
          count.store(i + 1);
        }
      }
      if (rows[i].callback == callback && rows[i].plugin_id == plugin_id) return i;
    }
    return kCallbacksMax;
  }

  std::array<Row, kCallbacksMax> rows{};
  std::atomic<size_t> count{0};
  std::mutex mutex;  // It is held while a row is added.
};

// Requests and completions have no space for a label, so each row has its own trampoline.
template <const Function& kFunction, typename Object, typename... Arguments>
class DoneTracer {
 public:
  static void Trace(const char* plugin_id, Object* object) {
    static constexpr auto kTrampolines = ListTrampolines(std::make_index_sequence<kCallbacksMax>());
    const size_t row = table_.FindOrAdd(plugin_id, object->done);
    if (row < kCallbacksMax) object->done = kTrampolines[row];
  }

 private:
  using Done = void (*)(Object*, Arguments...);

  template <size_t... kRows>
  static constexpr std::array<Done, kCallbacksMax> ListTrampolines(std::index_sequence<kRows...> /*rows*/) {
    return {&Trampoline<kRows>...};
  }
  template <size_t kRow>
  static void Trampoline(Object* object, Arguments... arguments) {
    CallRow(object, arguments..., kRow);
  }
  [[gnu::noinline]] static void CallRow(Object* object, Arguments... arguments, size_t row) noexcept {
    const CallScope scope(*table_.rows[row].label, kFunction);
    object->done = table_.rows[row].callback;
    object->done(object, arguments...);
  }

  static inline constinit CallbackTable<Done> table_;
};

constexpr Function kRequestDone = {.name = "request.done", .thread = KW_THREAD_CORE};
constexpr Function kCompletionDone = {.name = "completion.done"};
constexpr Function kDeliver = {.name = "watch-sink.deliver", .thread = KW_THREAD_CORE};
constexpr Function kListConnections = {.name = "connection-source.list"};
// It waits for the connections to close, so it has the deadlines of a function that may block.
constexpr Function kCloseConnections = {.name = "connection-source.close", .thread = KW_THREAD_READ};

constinit CallbackTable<decltype(kw_watch_sink::deliver)> sink_table;

struct SourceStandIn : kw_connection_source {
  const kw_connection_source* inner = nullptr;
  const PluginLabel* label = nullptr;
};

std::mutex stand_ins_mutex;
auto& GetStandIns() {
  static auto* const stand_ins = new std::map<const kw_connection_source*, SourceStandIn>;
  return *stand_ins;
}

void ListConnections(void* self, void* context, void (*visit)(void*, kw_slice, kw_slice, uint64_t)) noexcept {
  const auto& source = *static_cast<const SourceStandIn*>(self);
  const CallScope scope(*source.label, kListConnections);
  source.inner->list(source.inner->self, context, visit);
}

int64_t CloseConnections(void* self, kw_slice user, kw_slice address, uint64_t spared) noexcept {
  const auto& source = *static_cast<const SourceStandIn*>(self);
  const CallScope scope(*source.label, kCloseConnections);
  return source.inner->close(source.inner->self, user, address, spared);
}

}  // namespace
}  // namespace callbacks

void TraceRequest(const char* plugin_id, kw_request* request) {
  callbacks::DoneTracer<callbacks::kRequestDone, kw_request, int32_t, const kw_error*, kw_reply*>::Trace(
      plugin_id, request);
}

void TraceCompletion(const char* plugin_id, kw_completion* completion) {
  callbacks::DoneTracer<callbacks::kCompletionDone, kw_completion, int32_t, const kw_error*>::Trace(
      plugin_id, completion);
}

void NoteWatchSink(const char* plugin_id, const kw_watch_sink& sink) {
  callbacks::sink_table.FindOrAdd(plugin_id, sink.deliver);
}

// All plugins under check-host share its deliver(), which then records the right plugin in an inner frame.
void DeliverTraced(const kw_watch_sink* sink, kw_delivery* delivery) noexcept {
  const auto& table = callbacks::sink_table;
  for (const auto& row : std::span(table.rows).first(table.count.load(std::memory_order_acquire))) {
    if (row.callback != sink->deliver) continue;
    const supervision::CallScope scope(*row.label, callbacks::kDeliver);
    sink->deliver(sink->self, delivery);
    return;
  }
  sink->deliver(sink->self, delivery);
}

const kw_connection_source* TraceConnectionSource(const char* plugin_id, const kw_connection_source* source) {
  const std::lock_guard lock(callbacks::stand_ins_mutex);
  const auto [entry, is_new] = callbacks::GetStandIns().try_emplace(source);
  callbacks::SourceStandIn& stand_in = entry->second;
  if (!is_new) return &stand_in;
  stand_in.size = sizeof(kw_connection_source);
  stand_in.self = &stand_in;
  stand_in.list = &callbacks::ListConnections;
  stand_in.close = &callbacks::CloseConnections;
  stand_in.inner = source;
  stand_in.label = &FindPluginLabel(plugin_id);
  return &stand_in;
}

void ForgetConnectionSource(const kw_connection_source* source) {
  const std::lock_guard lock(callbacks::stand_ins_mutex);
  callbacks::GetStandIns().erase(source);
}

}  // namespace keyway
