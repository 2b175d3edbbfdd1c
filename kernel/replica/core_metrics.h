// SPDX-License-Identifier: Apache-2.0
//
// What /metrics says of the core, under etcd's names where etcd has one.
#pragma once

#include <cstdint>

#include "kernel/base/metrics.h"

namespace keyway::core {

struct CoreMetrics {
  explicit CoreMetrics(MetricsRegistry *registry);

  uint64_t *proposals_committed, *proposals_applied, *proposals_pending, *proposals_failed;
  uint64_t *leader_changes, *has_leader, *is_leader, *is_learner;
  uint64_t *reads_failed, *revision, *compact_revision, *keys, *watchers, *puts, *put_bytes, *ranges, *events;
  uint64_t *late_heartbeats, *promotions, *leases_renewed, *compacted_versions;
  uint64_t *db_bytes, *db_bytes_in_use, *quota_bytes;
  uint64_t *index_checkpoint_bytes, *index_checkpoint_revision, *index_checkpoint_written_bytes;
  HistogramCells compactions;  // In milliseconds.
};

}  // namespace keyway::core
