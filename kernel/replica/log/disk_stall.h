// SPDX-License-Identifier: Apache-2.0
//
// DiskStall: whether a leader should hand over since its disk hangs. It may commit by the others' disks while its own
// hangs. It then goes on answering, but slower and slower, and keeps the entries in memory: somebody else should
// lead. But only if one of the others is known to be faster: it has acknowledged something that our disk does not
// have, in half the time or less. Where all disks are slow the next leader would do no better, and the one after it.
// And where they take turns at it, this node waits twice as long the next time.
//
// The store may be on another disk. When that takes nothing, apply stops, and with it reads and the renewal of leases.
// Nothing is known of the others' stores, so the patience is longer there, and doubles, too.
#pragma once

#include <cstdint>

namespace keyway::core {

class DiskStall {
 public:
  struct Look {
    bool is_leader = false;
    uint64_t durable = 0, last = 0;  // Of our log.
    uint64_t match = 0;              // The most that another voter has.
    bool can_be_spared = false;      // The others that are there are a quorum.
    uint64_t stored = 0;             // What the store has,
    bool waits_for_store = false;    // and whether apply cannot go on before it has more.
  };
  explicit DiskStall(uint64_t patience_ms) : patience_ms_(patience_ms) {}
  // To be called at each tick. Returns for how many ms a disk hangs if this node should hand over, else 0.
  uint64_t Check(const Look& look, uint64_t now_ms);

 private:
  uint64_t CheckLog(const Look& look, uint64_t now_ms);
  uint64_t CheckStore(const Look& look, uint64_t now_ms);

  uint64_t stored_ = 0, stored_ms_ = 0;    // Where the store stands still while apply waits, and since when.
  const uint64_t patience_ms_;             // At first.
  uint64_t durable_ = 0, since_ms_ = 0;    // Where the log stands still, and since when.
  uint64_t mark_index_ = 0, mark_ms_ = 0;  // The last entry, at that time.
  uint64_t others_ms_ = UINT64_MAX;        // What another one took for an entry that our disk lacks.
  uint64_t limit_ms_ = 0, left_ms_ = 0;    // How long it may hang; when it last made this node hand over.
  uint64_t store_limit_ms_ = 0,
           store_waited_ms_ = 0;  // How long the store may; when apply last waited for it.
};

}  // namespace keyway::core
