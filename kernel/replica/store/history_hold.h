// SPDX-License-Identifier: Apache-2.0
//
// Keeps compacted records in the engine until a backup plugin has copied them (KW_SNAPSHOT_HOLD). The hold is local to
// this member and only delays deletes, so clients see the compaction as usual. The plugin decides how long it lasts. [core]
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "kernel/replica/self.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/state/store_batch.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

class HistoryHold {
 public:
  // The dependencies are not owned, and must outlive this object.
  HistoryHold(const Self* self, Compaction* compaction) : self_(self), compaction_(compaction) {}

  // A start replays the log before the plugin can renew its hold, so a stored hold continues.
  void Restore(const std::optional<KeyCount>& item, const Applied& stored) {
    const bool is_current = item.has_value() && item->index == stored.digest;
    compaction_->RaiseCompleteRevision(is_current ? static_cast<int64_t>(item->keys)
                                                  : stored.compact_revision);
    if (is_current) Renew(std::max<int64_t>(compaction_->complete_revision(), 1));
  }
  // Keeps the records from `revision` on. 0 ends the hold.
  void Renew(int64_t revision) {
    compaction_->SetHeldRevision(revision > 0 ? revision : INT64_MAX);
    expires_ms_ = revision > 0 ? UptimeMs() + kLifetimeMs : 0;
  }
  void Update() {
    if (expires_ms_ != 0 && UptimeMs() >= expires_ms_) Renew(0);
    if (!compaction_->IsHeld()) free_ms_ = UptimeMs();
  }
  // Adds the item kMetaHeld to a batch that reaches `applied`.
  void Save(const Applied& applied, StoreBatch* batch) const {
    if (expires_ms_ == 0) return;
    const KeyCount item{applied.digest, static_cast<uint64_t>(compaction_->complete_revision())};
    batch->Put(kTableMeta, kMetaHeld, SharedBytes::Copy(EncodeKeyCount(item)));
  }

  // Returns whether deletes have waited for so long that a physical compaction should not wait for them.
  [[nodiscard]] bool IsStalled() const { return compaction_->IsHeld() && UptimeMs() >= free_ms_ + kStallMs; }
  [[nodiscard]] int64_t complete_revision() const { return compaction_->complete_revision(); }

 private:
  static constexpr uint64_t kLifetimeMs = 30'000, kStallMs = 3'000;

  [[nodiscard]] uint64_t UptimeMs() const { return self_->ticks * self_->config.tick_ms; }

  const Self* const self_;
  Compaction* const compaction_;
  uint64_t expires_ms_ = 0;  // It is 0 while there is no hold.
  uint64_t free_ms_ = 0;     // When no delete was held last.
};

}  // namespace keyway::core
