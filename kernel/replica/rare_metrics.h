// SPDX-License-Identifier: Apache-2.0
//
// What /metrics says under labels that nobody knows before something happens: ids of members, kinds of alarms. Each series
// is looked up by its name, so this is for what happens seldom. Names and labels are etcd's.
#pragma once

#include <cstdint>
#include <string_view>

#include "kernel/base/metrics.h"

namespace keyway::core {

class RareMetrics {
 public:
  // `registry` outlives this.
  explicit RareMetrics(MetricsRegistry* registry) : registry_(registry) {}

  void SetLogFirst(uint64_t index) const;
  void SetLogRetained(uint64_t bytes) const;
  void SetReadReplica(bool is_read_replica) const;
  void SetClusterConflict(bool has_conflict) const;
  void SetFenced(bool is_fenced) const;
  void SetAwaitsSpace(bool awaits_space) const;
  void SetServerId(uint64_t id) const;
  void SetAlarm(uint64_t member, std::string_view kind, bool is_on) const;
  void OnPromotionRefused(std::string_view reason) const;

  // Another member, as `self` sees it.
  void SetPeer(uint64_t self, uint64_t peer, bool is_known, bool is_connected) const;
  void OnPeerLost(uint64_t self, uint64_t peer) const;

  // A snapshot to another member, or from one.
  enum class Way { kSend, kReceive };
  void OnSnapshotBegun(Way way, uint64_t peer) const;
  void OnSnapshotEnded(Way way, uint64_t peer, bool is_ok, uint64_t took_ns) const;
  struct Progress {
    uint64_t phase = 0, done_bytes = 0, total_bytes = 0, remaining_seconds = 0;
  };
  void SetSnapshotProgress(const Progress& progress) const;

 private:
  MetricsRegistry* const registry_;
};

}  // namespace keyway::core
