// SPDX-License-Identifier: Apache-2.0
//
// What one seed decides before anything runs: the size of the cluster, its settings, the network, and which
// faults come how often. Every seed leaves some kinds out, since faults hide each other.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/history/client.h"
#include "tests/sim/world/draws.h"
#include "tests/sim/world/sim_network.h"
#include "tests/sim/world/sim_node.h"

namespace keyway::sim {

struct Swarm {
  size_t voters = 3;
  size_t spares = 2;  // Machines for members that are added.
  uint64_t chaos_ns = 40 * kSecond;
  uint64_t settle_ns = 180 * kSecond;  // Liveness: by then the cluster must have come together.

  // Of the kernel.
  uint32_t tick_ms = 100, election_ticks = 10;
  uint64_t segment_bytes = 64 << 10;
  uint64_t log_entries_kept = 1000;
  size_t cache_bytes = 64u << 20;
  uint64_t digest_interval_ms = 5000;
  size_t snapshot_chunk_bytes = 512u << 10;
  uint64_t log_entries_per_truncation = 256;
  size_t compact_keys_per_turn = 2000;
  uint64_t index_checkpoint_after = 0;  // 0 disables index checkpoints.
  size_t index_segment_bytes = 100;
  size_t apply_keys_per_turn = 2000, read_keys_per_turn = 16'000;
  size_t inflight_messages_max = 256;
  size_t watch_changes_per_slice = 1000;
  size_t history_revisions_per_read = 1000;
  size_t recent_bytes = 16u << 20;
  size_t held_entries_bytes_max = 256u << 20;
  bool mixed_engines = true;

  LinkFaults links;
  NodeTiming timing;

  // Mean time between two faults of a kind; 0: none.
  uint64_t crash_ns = 0;          // A process dies between turns, or the machine loses its power.
  uint64_t crash_at_call_ns = 0;  // It dies at a call of a plugin.
  uint64_t crash_all_ns = 0;
  uint64_t stop_ns = 0;  // An orderly restart.
  uint64_t pause_ns = 0;
  uint64_t partition_ns = 0;
  uint64_t reset_ns = 0;
  uint64_t slow_link_ns = 0;
  uint64_t clock_ns = 0;
  uint64_t disk_error_ns = 0;  // EIO, ENOSPC, an engine's call that fails.
  uint64_t slow_disk_ns = 0;   // Slow, or hung.
  uint64_t damage_ns = 0;      // At rest.
  uint64_t member_ns = 0;      // A member is removed, added, promoted; leadership is moved.
  bool moves_leader = false;   // There and back; to who has just installed a snapshot.
  uint64_t hash_ns = 0;        // The members' hashes of a revision are compared.
  bool keeps_learner = false;  // Beside the voters, once members change.
  uint32_t crash_in_recovery_ppm = 0;
  uint32_t power_loss_ppm = 500'000;
  bool heal_links_late = false;   // First only those within a quorum.
  bool hangs_leader_log = false;  // When all is well again: somebody else must lead soon.
  bool heal_all = true;           // In the end all come back; else a quorum only.

  // ---- what draws.h switches ----
  uint32_t compact_ahead_percent = 0;
  uint32_t large_txn_percent = 0, leave_percent = 0;
  uint32_t value_bytes_max = 0;  // Of the clients; 0: what they draw themselves.
  uint64_t slow_flush_ns = 0;    // Before all ends, each flush of each log takes so long; 0: none does.
  uint64_t stranger_ns = 0;      // Mean time between two frames of nobody's.
  uint64_t mad_ns = 0;           // Mean time between two frames of a member that cannot be.
  bool makes_mistakes = false;   // The operator.
  bool damages_most = false;     // When all is over.
  size_t volatile_stores = 0;    // So many machines, from the first on, have an engine that keeps nothing.
  bool sets_back = false;        // In the end a member gets an older copy of its data directory.
  bool removes_leader = false;   // Of the members that are removed, mostly.
  uint64_t promote_after_ms = 0, remove_after_ms = 0;  // Autopilot; 0: never.
  uint32_t install_error_ppm = 0;  // Of the chunks of a snapshot: a write of the engine fails soon.
  uint32_t install_crash_ppm = 0;  // Of the snapshots that were installed: the machine crashes soon.

  uint64_t log_retention_bytes = 0;
  size_t read_replicas = 0;  // So many learners are allowed, and each learner is a read replica.

  // The founders are the site "east", and the spare machines the site "west". The operator switches between them.
  bool has_sites = false;
  uint32_t preferred_leaders = 0;  // A bit for each slot that has a higher leader priority.

  uint64_t release_ns = 0;  // The mean time between two upgrades or rollbacks. 0: all run today's release.
  uint32_t first_cluster_version = 8;  // With `release_ns`: the newest one that the initial members' release supports.
  uint64_t finalize_after_ms = 86'400'000;
  uint64_t setting_ns = 0;  // The mean time between two changes of a setting. 0: there are none.

  // The default mix of a seed.
  static Swarm Draw(uint64_t seed, const Draws& draws = {});
  // What its clients do.
  WorkloadOptions Workload(uint64_t seed) const;
  static Swarm Quiet() { return {}; }
  std::string Text() const;
};

}  // namespace keyway::sim
