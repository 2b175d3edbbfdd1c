// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/scan.h"

#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/read_ahead.h"
#include "kernel/mvcc/key_index.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

// The first place `step` revisions behind `key`, in the table of revisions; with 0 the one right behind it.
std::string Behind(std::string_view key, int64_t step) {
  mvcc::Revision at;
  if (key.size() == mvcc::kRevisionKeyBytes) at = mvcc::DecodeRevisionKey(key);
  at = step == 0 ? mvcc::Revision{at.main, at.sub + 1} : mvcc::Revision{at.main + step, 0};
  std::string next(mvcc::kRevisionKeyBytes, '\0');
  mvcc::EncodeRevisionKey(at, next.data());
  return next;
}

}  // namespace

bool ScanTable(const StorePlugin& store, uint32_t table, std::string* error,
               const std::function<bool(std::string_view, std::string_view)>& visit, int32_t* maybe_code) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  const int32_t code = store.table->view_open(store.plugin, &view, &failure);
  if (code != KW_OK) {
    *error = failure.text;
    if (maybe_code != nullptr) *maybe_code = code;
    return false;
  }
  const bool scanned = ScanView(store, view, table, error, visit, maybe_code);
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
  constexpr size_t kPairs = 256;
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
  if (code != KW_OK) *error = failure.text;
  if (maybe_code != nullptr) *maybe_code = code;
  return code == KW_OK;
}

bool ScanReadable(const StorePlugin& store, std::string* error,
                  const std::function<void(std::string_view key, std::string_view value)>& visit,
                  const std::function<void(std::string_view why)>& gap,
                  const std::function<void(std::span<const kw_kv_pair>)>& maybe_next) {
  constexpr size_t kPairs = 256, kShown = mvcc::KeyIndex::kPrefetchedMax;
  constexpr int64_t kStepsOfOne = 4096, kStepMax = int64_t{1} << 50;  // A lost block has fewer records.
  constexpr size_t kReadAheadAfterBytes = 8 << 20;                    // A small store is not worth a thread.
  std::vector<kw_kv_pair> pairs(kPairs);
  std::string last, begin(1, '\0');
  bool one_by_one = false;  // Near damage: what comes before it in the same call would be lost.
  int64_t step = 0;         // How far behind `last` the next try is, if it is in a gap.
  size_t cursor_bytes = 0;
  const auto take = [&](std::span<const kw_kv_pair> some) {
    for (size_t i = 0; i < some.size(); ++i) {
      if (maybe_next && i % kShown == 0) maybe_next(some.subspan(i, std::min(kShown, some.size() - i)));
      visit(ToView(some[i].key), ToView(some[i].value));
      cursor_bytes += some[i].value.len;
    }
    if (!some.empty()) last = ToView(some.back().key);
  };
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  int32_t code = store.table->view_open(store.plugin, &view, &failure);
  for (bool is_done = code != KW_OK; !is_done;) {
    kw_kv_cursor* cursor = nullptr;
    code = store.table->cursor_open(store.plugin, view, kTableRevisions, ToSlice(begin), kw_slice{}, 0,
                                    &cursor, &failure);
    cursor_bytes = 0;
    while (code == KW_OK && !is_done && (one_by_one || cursor_bytes < kReadAheadAfterBytes)) {
      size_t count = 0;
      code = store.table->cursor_next(store.plugin, cursor, pairs.data(), one_by_one ? 1 : kPairs, &count,
                                      &failure);
      if (code != KW_OK) break;
      take({pairs.data(), count});
      if (step != 0) one_by_one = false;
      step = 0;
      is_done = count == 0;
    }
    if (code == KW_OK && !is_done) {
      code = ReadAhead(store, cursor, kPairs, take, &failure);
      is_done = code == KW_OK;
    }
    if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
    if (is_done || code != KW_DATA_LOSS) break;
    if (one_by_one) {
      if (step == 0) gap(failure.text);
      step = step < kStepsOfOne ? step + 1 : step * 2;
      is_done = step > kStepMax;  // Nothing follows.
      if (is_done) code = KW_OK;
    }
    one_by_one = true;
    begin = Behind(last, step);
  }
  if (view != nullptr) store.table->view_close(store.plugin, view);
  if (code != KW_OK) *error = failure.text;
  return code == KW_OK;
}

}  // namespace keyway::core
