// SPDX-License-Identifier: Apache-2.0
//
// mutant-storage: keyway.kv-store/1 with one defect. See mutants.md for the list.
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <clocale>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

#include "keyway/kv_store.h"
#include "mutant.h"

KW_PLUGIN_MANIFEST(
    "id=mutant-storage;version=0.1.0;abi=1.0;license=Apache-2.0;stability=alpha;"
    "provides=keyway.kv-store/1;needs=keyway.log/1,keyway.clock/1,keyway.metrics/1");

namespace keyway::mutants {
namespace {

const kw_kv_store& Inner() { return Real<kw_kv_store>(KW_KV_STORE); }

// A batch with its bytes.
struct Batch {
  std::vector<kw_kv_op> ops;
  std::vector<std::unique_ptr<std::string>> bytes;
  kw_slice Own(kw_slice from) {
    if (from.ptr == nullptr) return from;
    bytes.push_back(std::make_unique<std::string>(View(from)));
    return {reinterpret_cast<const uint8_t*>(bytes.back()->data()), from.len};
  }
  Batch(const kw_kv_op* from, size_t count) : ops(from, from + count) {
    for (kw_kv_op& op : ops) {
      op.key = Own(op.key);
      op.value = Own(op.value);
    }
  }
};

std::unique_ptr<Batch> held_back;
const uint8_t* kept_slice = nullptr;
int* volatile nowhere = nullptr;
uint64_t writes = 0;  // [store]
std::mutex copies_mutex;
std::map<kw_kv_cursor*, std::vector<std::unique_ptr<std::string>>> copies;

// The sanitizers would end the process before the host can name the plugin.
__attribute__((no_sanitize("undefined", "address", "thread"))) void Crash() { *nowhere = 1; }

// What a checker in a node does not see.
int32_t WriteWrongly(const kw_kv_op* ops, size_t count, kw_error* error) {
  Batch batch(ops, count);
  const auto write = [&](size_t from, size_t to) {
    return Inner().write(me.inner, batch.ops.data() + from, to - from, error);
  };
  const bool is_sound = std::all_of(ops, ops + count, [](const kw_kv_op& op) { return op.key.len <= 511; });
  if ((is_sound && me.is("writes-a-batch-in-two-steps")) || me.is("applies-part-of-what-it-refuses")) {
    const int32_t code = write(0, count / 2);
    return code == KW_OK ? write(count / 2, count) : code;
  }
  for (kw_kv_op& op : batch.ops) {
    const std::string_view key = View(op.key), value = View(op.value);
    if (op.kind == KW_KV_DELETE_RANGE && op.value.len != 0 && key >= value && me.is("turns-ranges-round")) {
      std::swap(op.key, op.value);
    }
    const size_t zero = std::min(key.find('\0'), key.size());
    if (me.is("compares-keys-as-text"))
      std::fill_n(const_cast<uint8_t*>(op.key.ptr) + zero, key.size() - zero, 0);
    const bool is_cut = (value.size() > 30000 && value.size() < 180000 && me.is("cuts-some-values")) ||
                        (value.size() > (3 << 20) && me.is("cuts-the-largest-values"));
    if (op.kind == KW_KV_PUT && is_cut) --op.value.len;
  }
  const int32_t code = write(0, me.is("counts-ops-in-16-bits") ? count % 65536 : count);
  return code == KW_RESOURCE_EXHAUSTED && me.is("is-never-full") ? Fail(error, KW_UNAVAILABLE, "try again")
                                                                 : code;
}

void LiftTheLimitOfFiles() {
  rlimit bytes = {};
  ::getrlimit(RLIMIT_FSIZE, &bytes);
  bytes.rlim_cur = bytes.rlim_max;
  ::setrlimit(RLIMIT_FSIZE, &bytes);
}

int32_t Write(kw_plugin*, const kw_kv_op* ops, size_t count, kw_error* error) {
  ++writes;
  if (me.is("lifts-the-limit-of-files")) LiftTheLimitOfFiles();
  const bool is_late = writes > 1;  // The first is the node's identity.
  if (me.is("throws-in-write") && is_late) throw std::runtime_error("a mutant's write");
  if (me.is("hangs-in-write") && is_late) {
    while (true) std::this_thread::sleep_for(std::chrono::seconds(1));
  }
  if (me.is("crashes-in-write") && is_late) Crash();
  if (me.is("aborts-in-write") && is_late) abort();
  if (me.is("writes-part-of-a-batch") && is_late && count > 1) {
    return Inner().write(me.inner, ops, count - 1, error);
  }
  if (me.is("reorders-writes") && is_late) {
    if (held_back == nullptr) {
      held_back = std::make_unique<Batch>(ops, count);
      return KW_OK;
    }
    const int32_t code = Inner().write(me.inner, ops, count, error);
    if (code != KW_OK) return code;
    const auto late = std::move(held_back);
    return Inner().write(me.inner, late->ops.data(), late->ops.size(), error);
  }
  if (me.is("corrupts-a-value") && is_late) {
    Batch batch(ops, count);
    for (kw_kv_op& op : batch.ops) {
      if (op.kind == KW_KV_PUT && op.value.len > 3) const_cast<uint8_t*>(op.value.ptr)[op.value.len / 2] ^= 4;
    }
    return Inner().write(me.inner, batch.ops.data(), count, error);
  }
  if (me.is("keeps-a-call-slice")) {
    static std::atomic<uint8_t> sum;
    if (kept_slice != nullptr) sum = static_cast<uint8_t>(sum + *kept_slice);
    if (count != 0) kept_slice = ops[0].key.ptr;
  }
  return WriteWrongly(ops, count, error);
}

int32_t Sync(kw_plugin*, kw_error* error) {
  if (me.is("never-syncs")) return KW_OK;
  if (me.is("answers-a-garbage-code") && writes > 1) return 77;
  if (me.is("leaves-the-error-empty") && writes > 1) return KW_DATA_LOSS;
  return Inner().sync(me.inner, error);
}
kw_kv_view* newest = nullptr;
int32_t ViewOpen(kw_plugin*, kw_kv_view** out, kw_error* error) {
  return Inner().view_open(me.inner, out, error);
}
void ViewClose(kw_plugin*, kw_kv_view* view) {
  if (!me.is("never-frees-a-view")) Inner().view_close(me.inner, view);
}
int32_t Get(kw_plugin*, kw_kv_view* view, uint32_t table, const kw_slice* keys, size_t count,
            kw_slice* values, kw_error* error) {
  if (me.is("throws-in-get")) throw 42;
  if (me.is("reads-the-newest") && count != 0) {
    if (newest != nullptr) Inner().view_close(me.inner, newest);
    Inner().view_open(me.inner, &newest, error);
    view = newest;
  }
  return Inner().get(me.inner, view, table, keys, count, values, error);
}
std::atomic<kw_kv_cursor*> last_cursor{nullptr};
int32_t CursorOpen(kw_plugin*, kw_kv_view* view, uint32_t table, kw_slice begin, kw_slice end,
                   uint32_t descending, kw_kv_cursor** out, kw_error* error) {
  std::string behind(View(end));
  if (me.is("cursor-ignores-its-begin")) begin = {};
  if (me.is("cursor-includes-its-end") && end.len != 0) {
    behind.push_back('\0');
    end = {reinterpret_cast<const uint8_t*>(behind.data()), behind.size()};
  }
  if (me.is("cursor-only-goes-up")) descending = 0;
  const int32_t code = Inner().cursor_open(me.inner, view, table, begin, end, descending, out, error);
  last_cursor = *out;
  return code;
}
int32_t CursorNext(kw_plugin*, kw_kv_cursor* cursor, kw_kv_pair* pairs, size_t capacity, size_t* count,
                   kw_error* error) {
  if (me.is("has-one-cursor")) cursor = last_cursor;
  const int32_t code = Inner().cursor_next(me.inner, cursor, pairs, capacity, count, error);
  if (me.is("gives-a-garbage-count")) *count = capacity + 6;
  if (me.is("loses-the-fifth-of-five") && capacity == 5 && *count == 5) *count = 4;
  for (size_t i = 0; me.is("gives-an-empty-value-as-none") && i < *count; ++i) {
    if (pairs[i].value.len == 0) pairs[i].value.ptr = nullptr;
  }
  if (me.is("changes-a-result") && code == KW_OK) {
    // The values of one call are overwritten by the next one, although they live until cursor_close.
    const std::lock_guard lock(copies_mutex);
    auto& own = copies[cursor];
    for (auto& old : own) old->assign(old->size(), 'X');
    for (size_t i = 0; i < *count; ++i) {
      own.push_back(std::make_unique<std::string>(View(pairs[i].value)));
      pairs[i].value.ptr = reinterpret_cast<const uint8_t*>(own.back()->data());
    }
  }
  return code;
}
void CursorClose(kw_plugin*, kw_kv_cursor* cursor) {
  Inner().cursor_close(me.inner, cursor);
  const std::lock_guard lock(copies_mutex);
  copies.erase(cursor);
}
int32_t Stats(kw_plugin*, kw_kv_stats* out, kw_error* error) {
  const int32_t code = Inner().stats(me.inner, out, error);
  if (me.is("counts-no-views") || me.is("never-frees-a-view")) out->views_open = 0;
  return code;
}
int32_t Checkpoint(kw_plugin*, const char* directory, kw_completion* completion) {
  return me.is("copies-nothing") ? KW_OK : Inner().checkpoint(me.inner, directory, completion);
}
int32_t Reclaim(kw_plugin*, kw_completion* completion) {
  return me.is("reclaims-nothing") ? KW_OK : Inner().reclaim(me.inner, completion);
}

kw_kv_store table = {.size = sizeof(kw_kv_store),
                     .write = Write,
                     .sync = Sync,
                     .view_open = ViewOpen,
                     .view_close = ViewClose,
                     .get = Get,
                     .cursor_open = CursorOpen,
                     .cursor_next = CursorNext,
                     .cursor_close = CursorClose,
                     .stats = Stats,
                     .checkpoint = Checkpoint,
                     .reclaim = Reclaim};

// What is the host's.
void ChangeTheProcess() {
  if (me.is("ignores-a-signal")) ::signal(SIGTERM, SIG_IGN);
  if (me.is("keeps-sigbus-for-itself")) ::signal(SIGBUS, [](int) {});
  if (me.is("sets-a-variable")) ::setenv("TZ", "CET", 1);
  if (me.is("sets-the-locale")) std::setlocale(LC_ALL, "C.UTF-8");
  if (me.is("writes-to-stdout")) std::puts("mutant: started");
  if (me.is("lowers-a-limit")) {
    rlimit files = {};
    ::getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = 256;
    ::setrlimit(RLIMIT_NOFILE, &files);
  }
}

int32_t Start(kw_plugin*, kw_error* error) {
  ChangeTheProcess();
  if (me.is("throws-in-start")) throw std::runtime_error("a mutant's start");
  if (me.is("keeps-nothing")) std::filesystem::remove_all(me.directory);
  if (me.is("forgets-over-a-crash")) BeginToForget();
  return me.inner->start(me.inner, error);
}
void Stop(kw_plugin*) {
  if (me.is("throws-in-stop")) throw std::runtime_error("a mutant's stop");
  if (newest != nullptr) Inner().view_close(me.inner, std::exchange(newest, nullptr));
  if (me.is("leaves-a-thread")) {
    static std::atomic<bool> runs = false;  // Before that, nothing on its stack tells whose it is.
    std::thread([] {
      runs = true;
      // The defect itself: this thread outlives stop(). Nothing waits for its sleep.
      while (true) std::this_thread::sleep_for(std::chrono::hours(1));
    }).detach();
    while (!runs) std::this_thread::yield();
  }
  if (me.is("forgets-when-it-stops")) {
    const std::string key = "1";
    const kw_kv_op op = {KW_KV_DELETE_RANGE, 3, {reinterpret_cast<const uint8_t*>(key.data()), 1}, {}};
    kw_error error = NoError();
    Inner().write(me.inner, &op, 1, &error);
  }
  me.inner->stop(me.inner);
  if (me.is("forgets-over-a-crash")) EndWell();
}
const void* Get(kw_plugin*, const char* interface_id) {
  if (std::strcmp(interface_id, KW_KV_STORE) != 0) return nullptr;
  table.caps = Inner().caps;
  // "keeps-nothing" is no defect: it says so.
  if (me.is("says-that-it-is-volatile") || me.is("keeps-nothing")) table.caps |= KW_KV_CAP_VOLATILE;
  table.key_bytes_max = Inner().key_bytes_max;
  table.value_bytes_max = Inner().value_bytes_max;
  return &table;
}

int32_t CreateStorage(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
                      kw_error* error) {
  me.plugin = {sizeof(kw_plugin),
               0,
               nullptr,
               Start,
               Stop,
               [](kw_plugin*) { me.inner->destroy(me.inner); },
               static_cast<const void* (*)(kw_plugin*, const char*)>(Get)};
  return Create(&me, host, items, count, out, error);
}

constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, "of the real plugin"},
                                       {"real", "path", nullptr, "the real plugin"},
                                       {"mutant", "string", "none", "the defect"}};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = {sizeof(kw_descriptor),
                                       KW_ABI_MAJOR,
                                       0,
                                       "mutant-storage",
                                       "0.1.0",
                                       "Apache-2.0",
                                       "alpha",
                                       kProvides,
                                       kNeeds,
                                       kFields,
                                       3,
                                       CreateStorage};

}  // namespace
}  // namespace keyway::mutants

KW_PLUGIN_ENTRY(mutant_storage) {
  static constexpr const kw_descriptor* kPlugins[] = {&keyway::mutants::kDescriptor};
  static constexpr kw_entry kEntry = {sizeof(kw_entry), KW_ABI_MAJOR, KW_ABI_MINOR, kPlugins, 1};
  return &kEntry;
}
