// SPDX-License-Identifier: Apache-2.0
//
// Records that a walk over a damaged store comes upon, and that the engine does not find by their keys: the way to them is
// damaged, or their key is. A recovery needs them for the entries that only the log has. One thread at a time.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "kernel/engine/records.h"
#include "kernel/engine/store_plugin.h"

namespace keyway::core {

// Whether the store has none. If it has, `why` says so, to follow a "but".
bool FindsAllRecords(const StorePlugin& store, std::string* why);

class StrayRecords {
 public:
  // Nobody writes into `store` while this lives.
  explicit StrayRecords(const StorePlugin& store) : store_(store) {}

  // As ReadRecords(), with the stray ones. When the first is asked for, the whole store is read and all of them are kept.
  void Read(const std::vector<mvcc::Revision>& revisions, Records* out);

 private:
  SharedBytes Find(mvcc::Revision revision);

  const StorePlugin store_;
  std::optional<std::map<std::string, SharedBytes>> records_;  // By the keys that they should have.
};

}  // namespace keyway::core
