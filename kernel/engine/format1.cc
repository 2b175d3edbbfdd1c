// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/format1.h"

#include <memory>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/engine/salvage.h"
#include "kernel/engine/scan.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/state_digest.h"

namespace keyway::core {
namespace {

// Each holds the sealed copies that its last call returned.
struct SealingView {
  kw_kv_view* inner = nullptr;
  std::vector<SharedBytes> memory;
};
struct SealingCursor {
  kw_kv_cursor* inner = nullptr;
  uint32_t table = 0;
  std::vector<SharedBytes> memory;
};

SealingView* AsSealing(kw_kv_view* view) { return reinterpret_cast<SealingView*>(view); }
SealingCursor* AsSealing(kw_kv_cursor* cursor) { return reinterpret_cast<SealingCursor*>(cursor); }

// Returns the result of mvcc::EncodeSealed(), or no value if `value` is not exactly what format 1 stores under `key`.
SharedBytes SealFormat1Record(std::string_view key, std::string_view value) {
  mvcc::RecordFields fields;
  if (!mvcc::DecodeRecord(value, &fields) || fields.mod_revision != RevisionOfKey(key).main) return {};
  SharedBytes record = mvcc::EncodeSealed(fields);
  if (record.view() != value) return {};
  return record;
}

// Adds the next records from `*cursor` on to `batch`, and moves the cursor behind them. It is empty at the end.
bool FillMigrationBatch(const StorePlugin& store, int64_t revision, size_t records_max, std::string* cursor,
                        StoreBatch* batch, std::string* error) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  if (store.table->view_open(store.plugin, &view, &failure) != KW_OK) {
    *error = failure.text;
    return false;
  }
  const std::string begin = cursor->empty() ? std::string(1, '\0') : std::exchange(*cursor, {});
  std::vector<std::pair<std::string, SharedBytes>> records;
  size_t bytes = 0;
  const auto collect = [&](std::string_view key, std::string_view value) {
    if (IsRecordAbove(revision, key)) return false;
    if (records.size() >= records_max || bytes >= kStoreBatchBytes) {
      *cursor = key;
      return false;
    }
    const SharedBytes record = SealFormat1Record(key, value);
    if (record.has_value()) records.emplace_back(key, SharedBytes::Copy(ToView(mvcc::WithSeal(record))));
    bytes += value.size();
    return true;
  };
  const bool is_read = ScanView(store, view, kTableRevisions, error, collect, nullptr, begin);
  store.table->view_close(store.plugin, view);
  // Growing each record in place would split every full page of a B-tree and double the size of the store.
  for (const auto& [key, value] : records) batch->Delete(kTableRevisions, key);
  for (const auto& [key, value] : records) batch->Put(kTableRevisions, key, value);
  return is_read;
}

}  // namespace

Format1Reader::Format1Reader(const StorePlugin& store, std::string cursor, int64_t revision)
    : inner_(store), cursor_(std::move(cursor)), revision_(revision) {
  plugin_.self = this;
  table_.size = sizeof table_;
  table_.key_bytes_max = store.table->key_bytes_max;
  table_.value_bytes_max = store.table->value_bytes_max;
  table_.write = [](kw_plugin* plugin, const kw_kv_op* ops, size_t count, kw_error* error) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    return inner.table->write(inner.plugin, ops, count, error);
  };
  table_.sync = [](kw_plugin* plugin, kw_error* error) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    return inner.table->sync(inner.plugin, error);
  };
  table_.stats = [](kw_plugin* plugin, kw_kv_stats* out, kw_error* error) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    return inner.table->stats(inner.plugin, out, error);
  };
  ForwardViews();
  ForwardCursors();
}

void Format1Reader::ForwardViews() {
  table_.view_open = [](kw_plugin* plugin, kw_kv_view** out, kw_error* error) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    auto view = std::make_unique<SealingView>();
    const int32_t code = inner.table->view_open(inner.plugin, &view->inner, error);
    if (code == KW_OK) *out = reinterpret_cast<kw_kv_view*>(view.release());
    return code;
  };
  table_.view_close = [](kw_plugin* plugin, kw_kv_view* handle) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    const std::unique_ptr<SealingView> view(AsSealing(handle));
    inner.table->view_close(inner.plugin, view->inner);
  };
  table_.get = [](kw_plugin* plugin, kw_kv_view* handle, uint32_t table, const kw_slice* keys, size_t count,
                  kw_slice* values, kw_error* error) {
    const Format1Reader& self = FromPlugin(plugin);
    SealingView* const view = AsSealing(handle);
    view->memory.clear();
    const int32_t code =
        self.inner_.table->get(self.inner_.plugin, view->inner, table, keys, count, values, error);
    if (code != KW_OK || table != kTableRevisions) return code;
    for (size_t i = 0; i < count; ++i) values[i] = self.Seal(keys[i], values[i], &view->memory);
    return code;
  };
}

void Format1Reader::ForwardCursors() {
  table_.cursor_open = [](kw_plugin* plugin, kw_kv_view* view, uint32_t table, kw_slice begin, kw_slice end,
                          uint32_t descending, kw_kv_cursor** out, kw_error* error) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    auto cursor = std::make_unique<SealingCursor>();
    cursor->table = table;
    const int32_t code = inner.table->cursor_open(inner.plugin, AsSealing(view)->inner, table, begin, end,
                                                  descending, &cursor->inner, error);
    if (code == KW_OK) *out = reinterpret_cast<kw_kv_cursor*>(cursor.release());
    return code;
  };
  table_.cursor_next = [](kw_plugin* plugin, kw_kv_cursor* handle, kw_kv_pair* pairs, size_t capacity,
                          size_t* count, kw_error* error) {
    const Format1Reader& self = FromPlugin(plugin);
    SealingCursor* const cursor = AsSealing(handle);
    cursor->memory.clear();
    const int32_t code =
        self.inner_.table->cursor_next(self.inner_.plugin, cursor->inner, pairs, capacity, count, error);
    if (code != KW_OK || cursor->table != kTableRevisions) return code;
    for (size_t i = 0; i < *count; ++i)
      pairs[i].value = self.Seal(pairs[i].key, pairs[i].value, &cursor->memory);
    return code;
  };
  table_.cursor_close = [](kw_plugin* plugin, kw_kv_cursor* handle) {
    const StorePlugin& inner = FromPlugin(plugin).inner_;
    const std::unique_ptr<SealingCursor> cursor(AsSealing(handle));
    inner.table->cursor_close(inner.plugin, cursor->inner);
  };
}

kw_slice Format1Reader::Seal(kw_slice key, kw_slice value, std::vector<SharedBytes>* memory) const {
  if (value.ptr == nullptr || ToView(key) < cursor_ || IsRecordAbove(revision_, ToView(key))) return value;
  SharedBytes record = SealFormat1Record(ToView(key), ToView(value));
  return record.has_value() ? mvcc::WithSeal(memory->emplace_back(std::move(record))) : value;
}

bool MigrateFormat1(const StorePlugin& store, Applied applied, std::string cursor, size_t batch_records,
                    const WriteBatch& write, std::string* error) {
  StateDigest members;
  const auto add_member = [&members](std::string_view key, std::string_view value) {
    members.Add(kTableMembers, key, value);
    return true;
  };
  if (!ScanTable(store, kTableMembers, error, add_member)) return false;
  applied.members = members.value();
  do {
    StoreBatch batch;
    if (!FillMigrationBatch(store, applied.revision, batch_records, &cursor, &batch, error)) return false;
    if (cursor.empty()) {
      batch.Delete(kTableMeta, kMetaMigrating);
      batch.Put(kTableMeta, kMetaFormat, SharedBytes::Copy(EncodeFormat(kStoreFormatBase)));
      batch.Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(applied)));
    } else {
      batch.Put(kTableMeta, kMetaMigrating, SharedBytes::Copy(EncodeMigrationCursor(cursor)));
    }
    if (!write(batch, error)) return false;
  } while (!cursor.empty());
  return true;
}

}  // namespace keyway::core
