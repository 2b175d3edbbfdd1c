// SPDX-License-Identifier: Apache-2.0
//
// Copies a store into another engine, or into new files of the same one, offline.
//
// A DirectorySwap installs the copy once it was opened again and found equal.
#pragma once

#include <cstdint>
#include <string>

#include "keyway/kv_store.h"
#include "host/common/store_engine.h"

namespace keyway::ctl {

// Of one table: pairs, bytes of keys and values, and CRC-32C over all lengths, keys and values in order.
struct TableSum {
  uint64_t pairs = 0, bytes = 0;
  uint32_t crc = 0;

  void Add(kw_slice key, kw_slice value);
  bool operator==(const TableSum&) const = default;
};
struct StoreSum {
  TableSum tables[KW_KV_TABLE_COUNT];
  std::string checkpoint_damage;  // Why the index checkpoint is left out, or empty.

  TableSum Total() const;  // Without a crc.
};

// Runs with both engines loaded and not started. It shows its progress. An error text,
// or nothing and `out`.
std::string RewriteStore(StoreEngine* from, StoreEngine* to, StoreSum* out);
// Replaces the files of `from` with such a copy. `to` has the same options. `plugin` names the engine whose files are
// deleted, and an empty one stands for all files. Returns an error text.
std::string DefragmentStore(StoreEngine* from, StoreEngine* to, const std::string& plugin,
                            const std::string& data_directory);

}  // namespace keyway::ctl
