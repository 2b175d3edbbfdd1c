// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "chain_index.h"
#include "context.h"
#include "hold_keeper.h"

namespace keyway::backup {

// Tells the host whether the destination has data that a new cluster lacks (KW_RESTORE_WITNESS). It belongs to the
// uploader's thread.
class Witness {
 public:
  // The dependencies are not owned, and must outlive this object.
  Witness(const Context* context, HoldKeeper* hold, BackupPlace* place)
      : context_(*context), hold_(hold), place_(place) {}

  // Call it several times a second while the cluster waits.
  void Tick();

 private:
  [[nodiscard]] std::string FindObjection(const HistoryRecord& history, int64_t* highest_revision) const;

  const Context& context_;
  HoldKeeper* const hold_;
  BackupPlace* const place_;
  uint64_t checked_history_ = 0;
  int64_t next_check_ms_ = 0;
};

// Returns the newest chain that has changes which `history` lacks, or null. If `history` began with a restore, chains that
// ended before the restored one do not count, because an earlier restore has given them up.
const ChainHead* FindLackedChain(const std::vector<ChainHead>& heads, const HistoryRecord& history);

}  // namespace keyway::backup
