// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>

#include "context.h"

namespace keyway::backup {

// Measures how much would be lost right now, and publishes it as metrics. One mutex guards it. Times are monotonic.
class LagMeter {
 public:
  // `metrics` must outlive this object.
  explicit LagMeter(const Metrics* metrics) : metrics_(*metrics) {}

  // This member has applied the log up to `raft_index`.
  void NoteApplied(uint64_t raft_index, int64_t revision, int64_t now_ms, bool is_uploader);
  // The destination has every change up to `raft_index`.
  void NoteSaved(uint64_t raft_index, int64_t revision);
  // Files have vanished from the destination, so nothing counts as saved.
  void NoteLost();
  // The leader reports its lag. Adopting it keeps the figures true after an election.
  void Adopt(int64_t saved_revision, int64_t unsaved_since_ms);
  // While the leader takes no backups, this member reports the lag.
  void SetUnattended(bool is_unattended);
  [[nodiscard]] bool HasUnsavedRevisions();

 private:
  struct Sample {
    uint64_t raft_index = 0;
    int64_t since_ms = 0;  // The entries after the previous sample's were applied after this time.
  };

  void Publish() const;

  const Metrics& metrics_;
  std::mutex mutex_;
  std::deque<Sample> unsaved_;
  uint64_t applied_index_ = 0, saved_index_ = 0;
  int64_t revision_ = 0, saved_revision_ = 0, now_ms_ = 0;
  bool is_uploader_ = false, is_unattended_ = false;
};

}  // namespace keyway::backup
