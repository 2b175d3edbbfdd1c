// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/scrub.h"

#include <optional>
#include <string_view>

#include "kernel/base/bytes.h"
#include "kernel/engine/scan.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/state_digest.h"

namespace keyway::core {
namespace {

bool IsRecord(uint32_t table, std::string_view key) {
  return table == kTableRevisions && key.size() == mvcc::kRevisionKeyBytes;
}

void AddTable(const StorePlugin& store, kw_kv_view* view, uint32_t table,
              const std::atomic<bool>& is_unwanted, StateDigest* digest, Scrubbed* out) {
  const auto add = [&](std::string_view key, std::string_view value) {
    if (is_unwanted.load(std::memory_order_relaxed)) return false;
    if (IsRecord(table, key) && IsRecordAbove(out->applied.revision, key)) return false;
    AddStoredItem(table, key, value, digest);
    return true;
  };
  ScanView(store, view, table, &out->error, add, &out->code);
}

void ScrubView(const StorePlugin& store, kw_kv_view* view, const std::atomic<bool>& is_unwanted,
               Scrubbed* out) {
  kw_error failure{};
  failure.size = sizeof failure;
  const kw_slice keys[] = {ToSlice(kMetaApplied), ToSlice(kMetaInstalling)};
  kw_slice values[2] = {};
  out->code = store.table->get(store.plugin, view, kTableMeta, keys, 2, values, &failure);
  if (out->code != KW_OK) {
    out->error = store.NoteReadFailure(failure);
    return;
  }
  out->is_partial = values[0].ptr == nullptr || values[1].ptr != nullptr;
  if (out->is_partial) return;
  const std::optional<Applied> applied = DecodeApplied(ToView(values[0]));
  if (!applied.has_value()) {
    out->code = KW_DATA_LOSS;
    out->error = "the applied index cannot be decoded";
    return;
  }
  out->applied = *applied;
  StateDigest digest;
  for (Table table : kReplicatedTables) {
    if (out->code == KW_OK) AddTable(store, view, table, is_unwanted, &digest, out);
  }
  out->digest = digest.value();
}

}  // namespace

void AddStoredItem(uint32_t table, std::string_view key, std::string_view value, StateDigest* digest) {
  if (!IsRecord(table, key)) return digest->Add(table, key, value);
  mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  // Nobody takes a record whose seal is damaged: neither this member's next start nor a new member.
  revision.crc32c = sealed.is_intact ? sealed.crc32c : ~mvcc::RecordChecksum(sealed.record);
  digest->Add(revision);
}

Scrubbed Scrub(const StorePlugin& store, const std::atomic<bool>& is_unwanted) {
  Scrubbed out;
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  out.code = store.table->view_open(store.plugin, &view, &failure);
  if (out.code != KW_OK) {
    out.error = store.NoteReadFailure(failure);
    return out;
  }
  ScrubView(store, view, is_unwanted, &out);
  store.table->view_close(store.plugin, view);
  return out;
}

}  // namespace keyway::core
