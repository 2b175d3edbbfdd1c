// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/scan.h"

#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/read_ahead.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

constexpr size_t kPairs = 256;  // In one call of the engine.

}  // namespace

bool ScanTable(const StorePlugin& store, uint32_t table, std::string* error,
               const std::function<bool(std::string_view, std::string_view)>& visit, int32_t* maybe_code,
               std::string_view begin) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  const int32_t code = store.table->view_open(store.plugin, &view, &failure);
  if (code != KW_OK) {
    *error = store.NoteReadFailure(failure);
    if (maybe_code != nullptr) *maybe_code = code;
    return false;
  }
  const bool scanned = ScanView(store, view, table, error, visit, maybe_code, begin);
  store.table->view_close(store.plugin, view);
  return scanned;
}

bool ScanView(const StorePlugin& store, kw_kv_view* view, uint32_t table, std::string* error,
              const std::function<bool(std::string_view, std::string_view)>& visit, int32_t* maybe_code,
              std::string_view begin) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_cursor* cursor = nullptr;
  int32_t code =
      store.table->cursor_open(store.plugin, view, table, ToSlice(begin), kw_slice{}, 0, &cursor, &failure);
  std::vector<kw_kv_pair> pairs(kPairs);
  for (bool going = true; going && code == KW_OK;) {
    size_t count = 0;
    code = store.table->cursor_next(store.plugin, cursor, pairs.data(), kPairs, &count, &failure);
    if (code != KW_OK) break;
    for (size_t i = 0; i < count && going; ++i) {
      going = visit(ToView(pairs[i].key), ToView(pairs[i].value));
    }
    going = going && count != 0;
  }
  if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
  if (code != KW_OK) *error = store.NoteReadFailure(failure);
  if (maybe_code != nullptr) *maybe_code = code;
  return code == KW_OK;
}

int32_t ScanRecords(const StorePlugin& store, std::string* error,
                    const std::function<void(std::span<const kw_kv_pair>)>& take, int64_t first_main) {
  constexpr size_t kReadAheadAfterBytes = 8 << 20;  // A small store is not worth a thread.
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  kw_kv_cursor* cursor = nullptr;
  int32_t code = store.table->view_open(store.plugin, &view, &failure);
  if (code == KW_OK) {
    std::string first(mvcc::kRevisionKeyBytes, '\0');
    mvcc::EncodeRevisionKey({.main = first_main}, first.data());
    code = store.table->cursor_open(store.plugin, view, kTableRevisions, ToSlice(first), kw_slice{}, 0,
                                    &cursor, &failure);
  }
  std::vector<kw_kv_pair> pairs(kPairs);
  for (size_t bytes = 0, count = 0; code == KW_OK;) {
    if (bytes >= kReadAheadAfterBytes) {
      code = ReadAhead(store, cursor, kPairs, take, &failure);
      break;
    }
    code = store.table->cursor_next(store.plugin, cursor, pairs.data(), kPairs, &count, &failure);
    if (code != KW_OK || count == 0) break;
    take({pairs.data(), count});
    for (size_t i = 0; i < count; ++i) bytes += pairs[i].value.len;
  }
  if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
  if (view != nullptr) store.table->view_close(store.plugin, view);
  if (code != KW_OK) *error = store.NoteReadFailure(failure);
  return code;
}

}  // namespace keyway::core
