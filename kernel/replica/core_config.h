// SPDX-License-Identifier: Apache-2.0
//
// What a node is told at start, and what it stands on.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "kernel/base/executor.h"
#include "kernel/base/host.h"
#include "kernel/base/limits.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"
#include "kernel/member/membership.h"
#include "keyway/features.h"
#include "keyway/kv_store.h"
#include "keyway/log_store.h"
#include "keyway/observer.h"
#include "keyway/transport.h"

namespace keyway::core {

// How much one step does. A test makes these small, to see what happens between two steps.
struct StepSizes {
  // Of those that have waited for the same thing, and are answered or begun anew.
  size_t requests_per_turn() const { return apply_keys_per_turn / 2 + 1; }

  size_t snapshot_chunk_bytes = kSnapshotChunkBytes;
  uint64_t log_entries_per_truncation = 256;  // At least so many; fewer are not worth a call.
  int64_t lease_checkpoint_s_min = 60;  // Less that is gone of a lease is not worth an entry of the log.
  size_t store_ops_per_call = kStoreCallOps;
  size_t apply_keys_per_turn = 2000;                      // About a microsecond each.
  size_t read_keys_per_turn = 8000;                       // A quarter of that.
  size_t append_bytes_per_turn = kAppendMessageBytesMax;  // To all followers together.
  size_t compact_keys_per_turn = 2000;
  size_t compact_deletes_per_batch = kDeletesPerBatch;
  size_t compact_runs_per_batch = kDeleteRunsPerBatch;
  size_t compact_deletes_per_sort = kDeletesPerSort;
  size_t compact_deletes_max = kDeletesMax;
  size_t index_segment_bytes = 16'000;  // With its last version, a segment still fits into four pages.
  uint32_t index_fanout = 64;
  size_t inflight_messages_max = kInflightMessagesMax;  // To one follower.
  size_t watch_changes_per_slice = 1000;
  size_t history_revisions_per_read = 1000;
  uint64_t write_reply_bytes_max = kWriteReplyBytesMax;  // Of all its steps.
};

// How a node enters its cluster, and how it stops.
struct StartPolicy {
  bool is_auto = false;  // [cluster] state = "auto". CoreConfig::join_existing is then true as well.
  bool authenticates_peers = false;  // Every peer has shown a certificate, or a token that is not public.
  bool restores_backup = false;      // A new cluster starts from [cluster] restore_from.
  bool joins_only = false;           // [cluster] join_only: the node never bootstraps a cluster.
  bool was_removed = false;          // A removed member's data was set aside here, so the node only joins.
  bool misses_store = false;         // The member has had data, so with an empty store it only joins.
  bool adopts_etcd_data = false;     // --adopt-etcd-data: the cluster has existed, so the node only joins.
  std::vector<std::string> standby_peer_urls;  // Where the members that are not initial ones may run.
  bool has_backup_witness = false;  // The backup plugin reports whether its destination has earlier data.
  bool has_witnesses = false;       // It has that or standbys, so a new cluster waits. See kernel/state/closure.h.
  // For the process that restores that backup: Discovery::incarnations() of the node that runs it.
  std::map<std::string, uint64_t> restore_incarnations;
  // With [cluster] initial_auth: the sealed password of the root user, or an empty string for no password.
  std::optional<std::string> root_secret;
  bool has_aliases = false;        // The transport has KW_TRANSPORT_CAP_ALIASES, which cluster_probe.h needs.
  bool reports_safe_stop = false;  // Voters exchange the status frames of safe_stop.h.
  bool stores_clear_text = false;  // The node has no [encryption], or decrypts its data.
  bool refuses_clear_members = false;  // See Peers::RefusesClearText().
};

// The cluster versions of a release. The simulator passes other values to act as other releases.
struct Release {
  uint32_t floor_version = kClusterVersionFloor;
  uint32_t supported_version = kClusterVersionNewest;
};

// How this member treats the others, and how the leader changes the membership and the cluster version.
struct MemberPolicy {
  StartPolicy start;
  // What the leader does with the members by itself; 0: nothing.
  uint64_t promote_after_ms = 0;  // A learner that has kept up for so long.
  uint64_t remove_after_ms = 0;   // A member that has been away for so long.
  // Whether the leader refuses a client's membership change that could leave the cluster without a quorum.
  bool strict_reconfig_check = true;
  // How long all members must support a newer cluster version before the leader finalizes it. 0 means manually.
  uint64_t finalize_after_ms = 86'400'000;
  Release release;
  uint64_t log_retention_bytes =
      0;                         // The disk budget of the log while a member is unreachable or lags; 0: none.
  size_t learners_max = 1;       // Read replicas count as learners.
  bool is_read_replica = false;  // This member wants to remain a learner, and to serve clients as one.
  std::string site;
  int32_t leader_priority = 0;

  // Returns whether `own_id`, the member that has this policy, is a read replica now.
  bool IsReadReplica(const Membership& members, uint64_t own_id) const {
    const Member* const own = members.Find(own_id);
    if (own == nullptr || !own->is_learner) return false;
    // A learner that has not published its site yet may turn out to be a standby.
    return is_read_replica || own->is_standby || own->site != site;
  }
};

// The kernel's options that can change while it runs. Members may have different values, so applying a command must
// never depend on them.
struct LiveOptions {
  size_t request_bytes_max = 1536u << 10;
  size_t txn_ops_max = 128;
  uint64_t quota_bytes = 2ull << 30;  // Puts and lease grants are refused beyond it. 0 means no quota.
  // The history that automatic compaction keeps. If both are set, `revisions_kept` is used. If neither is, it is off.
  uint64_t history_kept_ms = 0;
  uint64_t revisions_kept = 0;
  uint64_t slow_request_ms = 0;  // Slower requests are logged. 0 logs none.
  bool disarms_space_alarm = false;  // A NOSPACE alarm that a member raised by itself ends when the store has space.
  bool follows_progress = true;      // See kernel/watch/progress_followers.h.
};

// Bounds on the kernel's queues. The host lowers them to fit the memory limit. They change how fast a command is applied,
// but never its result.
struct MemoryBounds {
  size_t held_entries_bytes_max = kHeldEntriesBytesMax;
  size_t raft_cache_bytes = kRaftCacheBytes;
  size_t unstored_bytes_max = kUnstoredBytesMax;
  // The memory for the events of one revision that watches read from the engine. A watch that needs more is canceled.
  // Their previous values may take as much again.
  size_t revision_events_bytes_max = SIZE_MAX;
};

struct CoreConfig : LiveOptions {
  std::string name;
  std::string cluster_token = "keyway-cluster";
  bool join_existing = false;                  // Wait for a running cluster to name us.
  bool force_new_cluster = false;              // See kMetaForced.
  std::vector<InitialMember> initial_members;  // With this node; peer URLs as configured.
  std::vector<std::string> advertise_client_urls;
  uint32_t tick_ms = 100;  // One heartbeat.
  uint32_t election_ticks = 10;
  // Turns off the rules that replace a leader which is silent, stalled on its disk or short of CPU time. Raft's election
  // timeout and the reaction to a closed connection remain.
  bool keeps_slow_leader = false;
  size_t cache_bytes = 64u << 20;
  size_t recent_bytes = 16u << 20;            // Of changes that watches find in memory.
  uint64_t index_checkpoint_after = 250'000;  // In records. 0 disables index checkpoints.
  MemberPolicy policy;
  // The largest request that this member's engine and transport can handle. The core derives it from their tables.
  size_t request_capacity_bytes = kRequestBytesMax;
  MemoryBounds memory;
  uint64_t log_entries_kept = 5000;      // For followers that lag, beyond what the engine has.
  uint64_t digest_interval_ms = 60'000;  // Between two comparisons of the members' state; 0: none.
  std::string store_name = "the store";  // Id of its plugin, for messages.
  uint64_t random_seed = 1;
  std::array<uint64_t, 4> token_key_seed{};  // Random, and told to nobody.
  StepSizes steps;
};

class Kernel;

// Plugins and services; all outlive the core.
struct CoreDeps {
  kw_plugin* store_plugin = nullptr;
  const kw_kv_store* store = nullptr;
  kw_plugin* log_plugin = nullptr;
  const kw_log_store* log = nullptr;
  kw_plugin* transport_plugin = nullptr;
  const kw_transport* transport = nullptr;
  Executor* executor = nullptr;
  Logger* logger = nullptr;
  MetricsRegistry* metrics = nullptr;
  // Creates the host once the core's parts exist. The core owns it. If this is empty, NoHost() is used.
  std::function<std::unique_ptr<Host>(const Kernel& kernel)> make_host;
  // [store] Returns how many bytes the store may still add to its disk. If this is empty, there is no limit.
  std::function<uint64_t()> measure_store_space;
  // For the simulator; may be empty. [core] An entry was applied in full.
  std::function<void(uint64_t index)> on_applied;
};

}  // namespace keyway::core
