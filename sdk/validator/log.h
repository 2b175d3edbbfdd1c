// SPDX-License-Identifier: Apache-2.0
//
// A log of any plugin, driven over the C ABI as the kernel does, with C++ values.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/log_store.h"
#include "store.h"

namespace keyway::validator {

struct Entry {
  uint64_t term = 0;
  uint32_t kind = 0;
  std::string data = {};
  bool operator==(const Entry&) const = default;
};

class Log {
 public:
  Log() = default;
  Log(const Log&) = delete;
  Log& operator=(const Log&) = delete;
  ~Log() { Stop(); }

  // Starts and recovers: `state` and `bounds` are set.
  int32_t Open(const kw_descriptor& plugin, const std::string& directory) {
    Stop();
    const kw_config_item item = {"dir", Slice(directory), 1, 0};
    int32_t code = plugin.create(host_.get(), &item, 1, &plugin_, &error);
    if (code != KW_OK) return code;
    code = plugin_->start(plugin_, &error);
    if (code == KW_OK) {
      table = TableOf<kw_log_store>(plugin_, KW_LOG_STORE);
      code = table.recover(plugin_, &state, &bounds, &error);
      if (code != KW_OK) plugin_->stop(plugin_);
    }
    if (code == KW_OK) return code;
    plugin_->destroy(plugin_);
    plugin_ = nullptr;
    return code;
  }
  void Stop() {
    if (plugin_ == nullptr) return;
    plugin_->stop(plugin_);
    plugin_->destroy(plugin_);
    plugin_ = nullptr;
  }

  // What an append needs until it is done.
  struct Appending {
    std::vector<Entry> entries;
    std::vector<kw_log_entry> raw;
    kw_hard_state state;
    Waiter waiter;
    int32_t returned;  // KW_PENDING, or the final code.
    int32_t Wait() { return waiter.Wait(returned); }
  };
  void Begin(Appending* append, uint64_t index, std::vector<Entry> entries,
             const kw_hard_state* maybe_state) {
    append->entries = std::move(entries);
    for (const Entry& entry : append->entries) {
      const uint32_t crc = kw_crc32c(0, entry.data.data(), entry.data.size());
      append->raw.push_back({index++, entry.term, entry.kind, crc, Slice(entry.data)});
    }
    if (maybe_state != nullptr) append->state = *maybe_state;
    const kw_hard_state* const given = maybe_state == nullptr ? nullptr : &append->state;
    const kw_log_entry* const raw = append->raw.data();
    append->returned = KW_UNAVAILABLE;
    if (table.try_append != nullptr && index % 2 == 0) {
      append->returned =
          table.try_append(plugin_, raw, append->raw.size(), given, append->waiter.completion());
    }
    if (append->returned != KW_UNAVAILABLE) return;
    append->returned = table.append(plugin_, raw, append->raw.size(), given, append->waiter.completion());
  }
  int32_t Append(uint64_t index, std::vector<Entry> entries, const kw_hard_state* maybe_state = nullptr) {
    Appending append;
    Begin(&append, index, std::move(entries), maybe_state);
    return append.Wait();
  }
  int32_t TruncatePrefix(uint64_t first_kept) {
    Waiter waiter;
    return waiter.Wait(table.truncate_prefix(plugin_, first_kept, waiter.completion()));
  }
  int32_t Reset(uint64_t base_index, uint64_t base_term) {
    Waiter waiter;
    return waiter.Wait(table.reset(plugin_, base_index, base_term, waiter.completion()));
  }
  // One call. A batch that is not sound is a failure: `code` and `error` are set.
  std::vector<Entry> ReadOnce(uint64_t begin, uint64_t end, uint64_t bytes_max) {
    std::vector<Entry> entries;
    kw_log_batch* batch = nullptr;
    code = table.read(plugin_, begin, end, bytes_max, &batch, &error);
    if (code != KW_OK) return entries;
    for (size_t i = 0; i < batch->entry_count; ++i) {
      const kw_log_entry& entry = batch->entries[i];
      entries.push_back({entry.term, entry.kind, std::string(View(entry.data))});
      if (entry.index != begin + i || entry.crc32c != kw_crc32c(0, entry.data.ptr, entry.data.len)) {
        code = Fail(&error, KW_DATA_LOSS, "read returned entry ", entry.index, " instead of ", begin + i,
                    ", or with a wrong checksum");
      }
    }
    if (entries.empty() || entries.size() > end - begin) {
      code =
          Fail(&error, KW_INTERNAL, "read of [", begin, ", ", end, ") returned ", entries.size(), " entries");
    }
    batch->release(batch);
    return entries;
  }
  std::vector<Entry> Read(uint64_t begin, uint64_t end) {
    std::vector<Entry> all;
    code = KW_OK;
    while (begin + all.size() < end && code == KW_OK) {
      for (Entry& entry : ReadOnce(begin + all.size(), end, 4096)) all.push_back(std::move(entry));
    }
    return all;
  }
  kw_plugin* plugin() { return plugin_; }

  kw_log_store table = {};
  kw_hard_state state = {};
  kw_log_bounds bounds = {};
  kw_error error = NoError();
  int32_t code = KW_OK;  // Of the last read.

 private:
  TestHost host_;
  kw_plugin* plugin_ = nullptr;
};

}  // namespace keyway::validator
