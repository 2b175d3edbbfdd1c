// SPDX-License-Identifier: Apache-2.0
#include "store_engine.h"

#include <chrono>
#include <cstdio>
#include <deque>
#include <mutex>

#include "keyway/error.hpp"
#include "keyway/host.h"
#include "keyway/slice.hpp"

namespace keyway::ctl {
namespace {

// ---- the host, as small as a storage engine needs it -------------------------------------------------

// Lines of an engine on stderr. What one says while it opens may be part of every open, such as a look for a
// file that a new store does not have: it is held back, and told only if the open fails.
class EngineLog {
 public:
  void Write(const std::string& line) {
    std::lock_guard lock(mutex_);
    if (!is_held_) {
      std::fprintf(stderr, "%s\n", line.c_str());
    } else if (held_.size() < kHeldLinesMax) {
      held_.push_back(line);
    }
  }
  void Hold() {
    std::lock_guard lock(mutex_);
    is_held_ = true;
  }
  void EndHold(bool is_told) {
    std::lock_guard lock(mutex_);
    for (const std::string& line : held_) {
      if (is_told) std::fprintf(stderr, "%s\n", line.c_str());
    }
    held_.clear();
    is_held_ = false;
  }

 private:
  static constexpr size_t kHeldLinesMax = 1000;

  std::mutex mutex_;  // Engines log on threads of their own.
  std::vector<std::string> held_;
  bool is_held_ = false;
};
EngineLog engine_log;

void WriteLog(const kw_host*, uint32_t level, const char* event, const kw_field* fields, size_t field_count) {
  std::string line = (level >= KW_LOG_ERROR ? "error: " : "warning: ") + std::string(event);
  for (size_t i = 0; i < field_count; ++i) {
    line += " " + std::string(fields[i].key) + "=" + std::string(View(fields[i].value));
  }
  engine_log.Write(line);
}

template <typename Clock>
uint64_t NowNs(const kw_host*) {
  const auto since = Clock::now().time_since_epoch();
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::nanoseconds>(since).count());
}
int32_t NoTimer(const kw_host*, uint64_t, kw_completion*) { return KW_UNIMPLEMENTED; }
void NoCancel(const kw_host*, kw_completion*) {}

// Cells that nobody reads. They live as long as the process.
uint64_t* NewCells(size_t count) {
  static std::mutex mutex;
  static std::deque<std::vector<uint64_t>> cells;
  std::lock_guard lock(mutex);
  return cells.emplace_back(count).data();
}
uint64_t* Cell(const kw_host*, uint32_t, const char*, const char*, const kw_field*, size_t) {
  return NewCells(1);
}
uint64_t* HistogramCells(const kw_host*, const char*, const char*, const kw_field*, size_t, const double*,
                         size_t bound_count) {
  return NewCells(bound_count + 2);
}

const void* GetService(const kw_host*, const char* service_id) {
  static constexpr kw_log kLog = {sizeof(kw_log), KW_LOG_WARN, WriteLog};
  static constexpr kw_clock kClock = {
      sizeof(kw_clock), 0,       NowNs<std::chrono::steady_clock>, NowNs<std::chrono::system_clock>,
      NoTimer,          NoCancel};
  static constexpr kw_metrics kMetrics = {sizeof(kw_metrics), 0, Cell, HistogramCells};
  const std::string_view id = service_id;
  if (id == KW_LOG) return &kLog;
  if (id == KW_CLOCK) return &kClock;
  if (id == KW_METRICS) return &kMetrics;
  return nullptr;
}

const kw_host* Host() {
  static constexpr kw_host kHost = {sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR,
                                    nullptr,         "keywayctl",  GetService};
  return &kHost;
}

std::string TextOf(const kw_error& error, int32_t code) {
  return error.text[0] != '\0' ? error.text : "code " + std::to_string(code);
}

}  // namespace

std::string StoreEngine::Load(const std::string& directory, const std::string& name,
                              const std::vector<std::string>& options, const kw_keys* maybe_keys) {
  std::string error = stack_.Load(directory, name, options, maybe_keys);
  if (!error.empty()) return error;
  id_ = stack_.Name();
  directory_ = stack_.Directory();
  return "";
}

std::string StoreEngine::Start() {
  engine_log.Hold();
  const std::string error = Open();
  engine_log.EndHold(!error.empty());
  return error;
}

std::string StoreEngine::Open() {
  kw_error error = NoError();
  int32_t code = stack_.Create(Host(), directory_, &plugin_, &error);
  if (code != KW_OK) {
    plugin_ = nullptr;
    return id_ + ": " + TextOf(error, code);
  }
  code = plugin_->start(plugin_, &error);
  if (code == KW_OK) {
    table_ = static_cast<const kw_kv_store*>(plugin_->get(plugin_, KW_KV_STORE));
    if (table_ != nullptr) return "";
    plugin_->stop(plugin_);
  }
  plugin_->destroy(plugin_);
  plugin_ = nullptr;
  return id_ + ": " + (code == KW_OK ? "does not provide " KW_KV_STORE : TextOf(error, code));
}

void StoreEngine::Stop() {
  if (plugin_ == nullptr) return;
  plugin_->stop(plugin_);
  plugin_->destroy(plugin_);
  plugin_ = nullptr;
}

std::string StoreEngine::Write(const std::vector<kw_kv_op>& ops) {
  kw_error error = NoError();
  const int32_t code = table_->write(plugin_, ops.data(), ops.size(), &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::Sync() {
  kw_error error = NoError();
  const int32_t code = table_->sync(plugin_, &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::OpenView(kw_kv_view** out) {
  kw_error error = NoError();
  const int32_t code = table_->view_open(plugin_, out, &error);
  return code == KW_OK ? "" : id_ + ": " + TextOf(error, code);
}

std::string StoreEngine::Scan(kw_kv_view* view, uint32_t table,
                              const std::function<std::string(kw_slice, kw_slice)>& visit) {
  kw_error error = NoError();
  kw_kv_cursor* cursor = nullptr;
  int32_t code = table_->cursor_open(plugin_, view, table, {}, {}, 0, &cursor, &error);
  if (code != KW_OK) return id_ + ": " + TextOf(error, code);
  kw_kv_pair pairs[64];
  size_t count = 0;
  std::string failed;
  do {
    code = table_->cursor_next(plugin_, cursor, pairs, std::size(pairs), &count, &error);
    if (code != KW_OK) failed = id_ + ": " + TextOf(error, code);
    for (size_t i = 0; failed.empty() && i < count; ++i) failed = visit(pairs[i].key, pairs[i].value);
  } while (failed.empty() && count != 0);
  table_->cursor_close(plugin_, cursor);
  return failed;
}

}  // namespace keyway::ctl
