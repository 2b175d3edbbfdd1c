// SPDX-License-Identifier: Apache-2.0
#include "host/start/core_options.h"

#include <algorithm>
#include <cstdint>
#include <random>

#include "host/common/environment.h"
#include "host/common/machine_defaults.h"
#include "host/offline/offline.h"
#include "host/start/client_urls.h"
#include "kernel/base/check.h"

namespace keyway {
namespace {

uint64_t RandomSeed() {
  std::random_device random;  // Unlike getrandom(), it has another source if a sandbox refuses the call.
  return uint64_t{random()} << 32 | random();
}

}  // namespace

core::CoreConfig CoreConfigOf(const Config& config, const std::vector<std::string>& listen_client_urls) {
  core::CoreConfig core;
  core.name = config.name;
  core.cluster_token = config.cluster_token;
  const StartConfig& start = config.policy.start;
  core.join_existing = config.join_existing || start.is_auto;
  core.policy.start.is_auto = start.is_auto;
  core.policy.start.restores_backup = !start.restore_from.empty();
  core.policy.start.reports_safe_stop = true;
  core.policy.start.stores_clear_text = !config.encryption || config.encryption->decrypts;
  core.policy.start.refuses_clear_members = config.encryption && config.encryption->refuses_clear_members;
  core.force_new_cluster = config.force_new_cluster;
  for (const MemberConfig& member : config.members) {
    core.initial_members.push_back({member.name, member.urls});
  }
  core.advertise_client_urls = ToldClientUrls(config, listen_client_urls);
  RemoveUnlistableUrls(&core.advertise_client_urls);
  core.tick_ms = static_cast<uint32_t>(config.heartbeat_ms);
  core.election_ticks =
      static_cast<uint32_t>((config.election_ms + config.heartbeat_ms - 1) / config.heartbeat_ms);
  core.keeps_slow_leader = IsVariableTrue("KEYWAY_KEEP_SLOW_LEADER");
  core.request_bytes_max = config.request_bytes_max;
  core.txn_ops_max = config.txn_ops_max;
  core.cache_bytes = config.cache_bytes;
  const MemoryBudget& budget = GetMemoryBudget();
  core.recent_bytes = budget.recent_changes_bytes;
  core.steps.write_reply_bytes_max = budget.max_response_bytes;
  core.memory = {.held_entries_bytes_max = budget.unapplied_bytes,
                 .raft_cache_bytes = budget.raft_cache_bytes,
                 .unstored_bytes_max = budget.unstored_bytes,
                 .revision_events_bytes_max = budget.revision_events_bytes};
  core.index_checkpoint_after = config.index_checkpoint_after;
  core.quota_bytes = config.quota_bytes;
  core.disarms_space_alarm = config.compaction.disarms_space_alarm;
  core.follows_progress = config.policy.follows_progress;
  core.history_kept_ms = config.compaction.history_kept_ms;
  core.revisions_kept = config.compaction.revisions_kept;
  core.policy.promote_after_ms = config.policy.promote_after_ms;
  if (start.is_auto && core.policy.promote_after_ms == 0) core.policy.promote_after_ms = config.election_ms;
  core.policy.remove_after_ms = config.policy.remove_after_ms;
  core.policy.strict_reconfig_check = config.policy.strict_reconfig_check;
  core.policy.finalize_after_ms = config.policy.finalize_after_ms;
  core.log_entries_kept = config.log_entries_kept;
  core.policy.log_retention_bytes = config.policy.log_retention_bytes;
  core.policy.learners_max = config.policy.learners_max;
  core.policy.is_read_replica = config.policy.is_read_replica;
  core.policy.start.joins_only = start.joins_only;
  for (const Config::KernelSection& section : config.kernel_sections) {
    if (section.label == "cluster")
      core.policy.start.standby_peer_urls = section.options.Strings("standby_peer_urls");
  }
  core.policy.site = config.policy.site;
  core.policy.leader_priority = config.policy.leader_priority;
  core.digest_interval_ms = config.digest_interval_ms;
  core.slow_request_ms = config.slow_request_ms;
  for (const PluginSection& section : config.plugins) {
    if (section.kind == "storage") core.store_name = section.plugin;
    if (section.kind == "backup" && section.plugin == "backup") core.policy.start.has_backup_witness = true;
  }
  core.policy.start.has_witnesses =
      core.policy.start.has_backup_witness || (start.is_auto && !core.policy.start.standby_peer_urls.empty());
  core.random_seed = RandomSeed();
  for (uint64_t& seed : core.token_key_seed) seed = RandomSeed();
  return core;
}

void AddPeerAliases(const protocol::Start& start, const core::CoreDeps& deps, core::CoreConfig* core) {
  if (start.peer_aliases.empty() || core::HasMemberId(deps)) return;
  for (const auto& [name, url] : start.peer_aliases) {
    const auto member = std::ranges::find(core->initial_members, name, &InitialMember::name);
    if (member != core->initial_members.end()) member->peer_urls.push_back(url);
  }
}

}  // namespace keyway
