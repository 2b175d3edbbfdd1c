// SPDX-License-Identifier: Apache-2.0
//
// Reads and migrates a store of format 1, whose records have no seal (kernel/state/store_format.h).
//
// The caller first reads the store through a Format1Reader and compares the digest, which is the same in both formats.
// Only then may it call MigrateFormat1(), because a seal on a damaged record would make that record look intact.
//
// The migration rewrites the records in place and in key order. Crash cases:
//   1. Before the first batch, the store is unchanged.
//   2. Each batch is one atomic write that also stores "migrating", the key of the next record. The "applied" item is
//      still that of format 1, so the next start verifies both parts and continues at that key.
//   3. The last batch deletes "migrating" and writes the "applied" and "format" items of format 2.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/store_plugin.h"
#include "kernel/state/store_batch.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Presents a store of format 1 as one of format 2: it seals each record that it reads. Writes pass through unchanged.
// It follows the thread rules of the store.
class Format1Reader {
 public:
  // `store` must outlive this object. Records before the key `cursor` and above `revision` already have a seal.
  Format1Reader(const StorePlugin& store, std::string cursor, int64_t revision);
  Format1Reader(const Format1Reader&) = delete;
  Format1Reader& operator=(const Format1Reader&) = delete;

  StorePlugin store() { return {&plugin_, &table_}; }

 private:
  static Format1Reader& FromPlugin(kw_plugin* plugin) { return *static_cast<Format1Reader*>(plugin->self); }
  void ForwardViews();
  void ForwardCursors();
  // Returns `value` with its seal, which `memory` owns. Returns anything but a record of format 1 unchanged.
  kw_slice Seal(kw_slice key, kw_slice value, std::vector<SharedBytes>* memory) const;

  const StorePlugin inner_;
  const std::string cursor_;
  const int64_t revision_;
  kw_plugin plugin_{};
  kw_kv_store table_{};
};

// Writes a batch atomically and durably. Returns false and sets `error` if it fails.
using WriteBatch = std::function<bool(const StoreBatch& batch, std::string* error)>;

// Migrates the records from the key `cursor` on (all of them if it is empty), in batches of at most `batch_records`.
// `applied` is the store's "applied" item. Returns false and sets `error` if the engine fails.
[[nodiscard]] bool MigrateFormat1(const StorePlugin& store, Applied applied, std::string cursor,
                                  size_t batch_records, const WriteBatch& write, std::string* error);

}  // namespace keyway::core
