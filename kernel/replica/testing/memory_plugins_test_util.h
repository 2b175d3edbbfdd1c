// SPDX-License-Identifier: Apache-2.0
//
// A store and a log in memory, and lanes that run when a test says so. They keep to the contracts and fail
// only where they are told to: what crashes do, the simulator shows.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/executor.h"
#include "kernel/engine/store_plugin.h"
#include "kernel/replica/log/log_lane.h"

namespace keyway::core {

class MemoryStore {
 public:
  using Table = std::map<std::string, std::string, std::less<>>;
  using Tables = std::array<Table, KW_KV_TABLE_COUNT>;

  MemoryStore() {
    plugin_.self = this;
    table_.write = [](kw_plugin* plugin, const kw_kv_op* ops, size_t count, kw_error*) -> int32_t {
      for (size_t i = 0; i < count; ++i) Of(plugin)->Apply(ops[i]);
      return KW_OK;
    };
    table_.sync = [](kw_plugin*, kw_error*) -> int32_t { return KW_OK; };
    table_.view_open = [](kw_plugin* plugin, kw_kv_view** out, kw_error*) -> int32_t {
      *out = reinterpret_cast<kw_kv_view*>(new Tables(Of(plugin)->tables));
      return KW_OK;
    };
    table_.view_close = [](kw_plugin*, kw_kv_view* view) { delete reinterpret_cast<Tables*>(view); };
    table_.get = [](kw_plugin*, kw_kv_view* view, uint32_t table, const kw_slice* keys, size_t count,
                    kw_slice* values, kw_error*) -> int32_t {
      const Table& items = (*reinterpret_cast<Tables*>(view))[table];
      for (size_t i = 0; i < count; ++i) {
        const auto at = items.find(ToView(keys[i]));
        values[i] = at == items.end() ? kw_slice{} : ToSlice(at->second);
      }
      return KW_OK;
    };
    table_.cursor_open = [](kw_plugin*, kw_kv_view* view, uint32_t table, kw_slice begin, kw_slice end,
                            uint32_t, kw_kv_cursor** out, kw_error*) -> int32_t {
      const Table& items = (*reinterpret_cast<Tables*>(view))[table];
      *out = reinterpret_cast<kw_kv_cursor*>(new Cursor{
          items.lower_bound(ToView(begin)), end.len == 0 ? items.end() : items.lower_bound(ToView(end))});
      return KW_OK;
    };
    table_.cursor_next = [](kw_plugin* plugin, kw_kv_cursor* opaque, kw_kv_pair* pairs, size_t capacity,
                            size_t* count, kw_error*) -> int32_t {
      Cursor& cursor = *reinterpret_cast<Cursor*>(opaque);
      for (*count = 0; *count < capacity && cursor.at != cursor.end; ++cursor.at) {
        pairs[(*count)++] = {ToSlice(cursor.at->first), ToSlice(cursor.at->second)};
      }
      Of(plugin)->scanned_pairs += *count;
      return KW_OK;
    };
    table_.cursor_close = [](kw_plugin*, kw_kv_cursor* cursor) { delete reinterpret_cast<Cursor*>(cursor); };
    table_.stats = [](kw_plugin* plugin, kw_kv_stats* out, kw_error*) -> int32_t {
      out->live_bytes = Of(plugin)->live_bytes;
      return KW_OK;
    };
    table_.caps = KW_KV_CAP_RECLAIM;
    table_.reclaim = [](kw_plugin* plugin, kw_completion* completion) -> int32_t {
      Of(plugin)->reclaims.push_back(completion);
      return KW_PENDING;
    };
  }
  MemoryStore(const MemoryStore&) = delete;
  MemoryStore& operator=(const MemoryStore&) = delete;

  StorePlugin plugin() { return {&plugin_, &table_}; }
  // The oldest one.
  void EndReclaim(int32_t code) {
    reclaims.at(0)->done(reclaims.at(0), code, nullptr);
    reclaims.pop_front();
  }

  Tables tables;
  std::atomic<size_t> scanned_pairs = 0;
  uint64_t live_bytes = 0;              // What the engine reports, whatever the tables hold.
  std::deque<kw_completion*> reclaims;  // Under way.

 private:
  struct Cursor {
    Table::const_iterator at, end;
  };
  static MemoryStore* Of(kw_plugin* plugin) { return static_cast<MemoryStore*>(plugin->self); }
  void Apply(const kw_kv_op& op) {
    Table& table = tables[op.table];
    const std::string key(ToView(op.key));
    if (op.kind == KW_KV_PUT) {
      table[key] = ToView(op.value);
    } else if (op.kind == KW_KV_DELETE) {
      table.erase(key);
    } else {
      table.erase(table.lower_bound(key),
                  op.value.len == 0 ? table.end() : table.lower_bound(ToView(op.value)));
    }
  }

  kw_plugin plugin_{};
  kw_kv_store table_{};
};

class MemoryLog {
 public:
  MemoryLog() {
    plugin_.self = this;
    table_.keep = [](kw_plugin* plugin, kw_slice bytes, kw_error*) -> int32_t {
      Of(plugin)->kept = ToView(bytes);
      return KW_OK;
    };
    table_.recall = [](kw_plugin* plugin, kw_writer* writer, kw_error*) -> int32_t {
      return writer->write(writer->self, ToSlice(Of(plugin)->kept));
    };
    table_.recover = [](kw_plugin* plugin, kw_hard_state* state, kw_log_bounds* bounds,
                        kw_error*) -> int32_t {
      const MemoryLog& log = *Of(plugin);
      *state = log.hard_state;
      *bounds = {log.base_index + 1, log.last(), log.base_term};
      return KW_OK;
    };
    table_.append = [](kw_plugin* plugin, const kw_log_entry* entries, size_t count,
                       const kw_hard_state* state, kw_completion* completion) -> int32_t {
      MemoryLog& log = *Of(plugin);
      if (count != 0) log.entries.resize(entries[0].index - log.base_index - 1);
      for (size_t i = 0; i < count; ++i) {
        const kw_log_entry& entry = entries[i];
        log.entries.push_back({entry.index, entry.term, static_cast<raft::EntryKind>(entry.kind),
                               entry.crc32c, SharedBytes::Copy(ToView(entry.data))});
      }
      if (state != nullptr) log.hard_state = *state;
      return Done(completion);
    };
    table_.read = [](kw_plugin* plugin, uint64_t begin, uint64_t end, uint64_t, kw_log_batch** out,
                     kw_error*) -> int32_t {
      const MemoryLog& log = *Of(plugin);
      if (begin <= log.base_index || end > log.last() + 1) return KW_OUT_OF_RANGE;
      auto* batch = new Batch;
      for (uint64_t index = begin; index < end; ++index) {
        const raft::Entry& entry = log.entries[index - log.base_index - 1];
        batch->entries.push_back(
            {entry.index, entry.term, static_cast<uint32_t>(entry.kind), entry.crc32c, entry.data.slice()});
      }
      batch->abi.entries = batch->entries.data();
      batch->abi.entry_count = batch->entries.size();
      batch->abi.release = [](kw_log_batch* batch) { delete reinterpret_cast<Batch*>(batch); };
      *out = &batch->abi;
      return KW_OK;
    };
    table_.truncate_prefix = [](kw_plugin* plugin, uint64_t first_kept,
                                kw_completion* completion) -> int32_t {
      MemoryLog& log = *Of(plugin);
      while (log.base_index + 1 < first_kept) {
        ++log.base_index;
        log.base_term = log.entries.front().term;
        log.entries.pop_front();
      }
      return Done(completion);
    };
    table_.reset = [](kw_plugin* plugin, uint64_t index, uint64_t term,
                      kw_completion* completion) -> int32_t {
      MemoryLog& log = *Of(plugin);
      log.entries.clear();
      log.base_index = index;
      log.base_term = term;
      return Done(completion);
    };
  }
  MemoryLog(const MemoryLog&) = delete;
  MemoryLog& operator=(const MemoryLog&) = delete;

  LogPlugin plugin() { return {&plugin_, &table_}; }
  uint64_t last() const { return base_index + entries.size(); }

  kw_hard_state hard_state{};
  uint64_t base_index = 0, base_term = 0;
  std::deque<raft::Entry> entries;
  std::string kept;

 private:
  struct Batch {
    kw_log_batch abi{};
    std::vector<kw_log_entry> entries;
  };
  static MemoryLog* Of(kw_plugin* plugin) { return static_cast<MemoryLog*>(plugin->self); }
  static int32_t Done(kw_completion* completion) {
    completion->done(completion, KW_OK, nullptr);
    return KW_PENDING;
  }

  kw_plugin plugin_{};
  kw_log_store table_{};
};

// Runs nothing before it is told to.
class Lanes final : public Executor {
 public:
  explicit Lanes(const LogPlugin& log) : log_(log) {}
  void Submit(Lane lane, std::unique_ptr<Job> job) override {
    (is_log_held_ && lane == Lane::kLog ? held_ : jobs_).emplace_back(lane, std::move(job));
  }
  size_t waiting() const { return jobs_.size(); }
  void Run() {
    while (!jobs_.empty()) {
      const auto next = std::move(jobs_.front());
      jobs_.pop_front();
      RunJob(next.first, next.second.get());
    }
  }
  // From now on the log's disk hangs, but for one job at a time.
  void HoldLog() { is_log_held_ = true; }
  void RunHeld() {
    const auto next = std::move(held_.front());
    held_.pop_front();
    RunJob(next.first, next.second.get());
  }
  // The last one alone: it overtakes the others.
  void RunLast() {
    const auto last = std::move(jobs_.back());
    jobs_.pop_back();
    RunJob(last.first, last.second.get());
  }

 private:
  void RunJob(Lane lane, Job* job) {
    lane == Lane::kLog ? RunLogJob(log_.plugin, log_.table, static_cast<LogJob*>(job)) : job->Execute();
    job->Complete();
  }

  const LogPlugin log_;
  std::deque<std::pair<Lane, std::unique_ptr<Job>>> jobs_, held_;
  bool is_log_held_ = false;
};

}  // namespace keyway::core
