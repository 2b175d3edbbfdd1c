// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/record_meter.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/engine/scan.h"
#include "kernel/mvcc/record.h"

namespace keyway::core {
namespace {

std::string MakeFirstKey(int64_t revision) {
  std::string key(mvcc::kRevisionKeyBytes, '\0');
  mvcc::EncodeRevisionKey({.main = revision}, key.data());
  return key;
}

}  // namespace

int32_t ReadRecordBound(const StorePlugin& store, kw_kv_view* view, const Applied& applied,
                        std::optional<mvcc::RecordTotals>* bound, kw_error* failure) {
  const kw_slice key = ToSlice(kMetaRecordSizes);
  kw_slice value{};
  const int32_t code = store.table->get(store.plugin, view, kTableMeta, &key, 1, &value, failure);
  if (code != KW_OK) return code;
  const std::optional<RecordSizes> sizes = DecodeRecordSizes(ToView(value));
  if (sizes.has_value() && sizes->digest == applied.digest) *bound = {sizes->count_max, sizes->bytes_max};
  return KW_OK;
}

RecordMeter::RecordMeter(int64_t from_revision) : next_key_(MakeFirstKey(from_revision)) {}

int32_t RecordMeter::Step(const StorePlugin& store, kw_kv_view* view, const Applied& applied,
                          size_t bytes_max, std::string* error) {
  const std::string begin = std::exchange(next_key_, {}), end = MakeFirstKey(applied.revision + 1);
  size_t bytes = 0;
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (key >= end) return false;
    // A damaged engine may return keys out of order, which must not lead back.
    if (bytes >= bytes_max && key > begin) {
      next_key_ = key;
      return false;
    }
    bytes += key.size() + value.size();
    ++totals_.count;
    totals_.bytes += value.size() - std::min(value.size(), mvcc::kSealBytes);
    return true;
  };
  int32_t code = KW_OK;
  if (!ScanView(store, view, kTableRevisions, error, visit, &code, begin)) return code;
  is_done_ = next_key_.empty();
  return KW_OK;
}

}  // namespace keyway::core
