// SPDX-License-Identifier: Apache-2.0
#include "host/offline/offline.h"

#include "host/offline/bulk_load.h"
#include "host/offline/offline_recovery.h"
#include "host/offline/state_import.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/service/maintenance/snapshot_chunk.h"

namespace keyway::core {

std::optional<PlannedRecovery> PlanRecovery(RecoveryKind kind, const CoreConfig& config, const CoreDeps& deps,
                                            const std::vector<std::string>& peer_urls, std::string* error) {
  const auto recovery = std::make_shared<OfflineRecovery>(config, deps);
  const bool is_planned = kind == RecoveryKind::kNewCluster ? recovery->PlanNewCluster(peer_urls, error)
                          : kind == RecoveryKind::kExport   ? recovery->PlanExport(error)
                                                            : recovery->PlanForcedCluster(error);
  if (!is_planned) return std::nullopt;
  const auto commit = [recovery](const CoreDeps& target, std::string* commit_error) {
    return recovery->Commit({target.store_plugin, target.store}, commit_error);
  };
  return PlannedRecovery{recovery->plan(), commit, [recovery] { return recovery->MeasureIntactRecords(); }};
}

bool IsForcePending(const CoreDeps& deps) {
  return OfflineRecovery::IsForcePending({deps.store_plugin, deps.store});
}

bool HasMemberId(const CoreDeps& deps) {
  MetaTable meta;
  std::string ignored;
  return ReadMetaTable({deps.store_plugin, deps.store}, &meta, &ignored) && meta.identity.has_value() &&
         meta.identity->member_id != 0;
}

bool ReadStore(const CoreConfig& config, const CoreDeps& deps,
               const std::function<void(const kw_reply& chunk)>& visit, std::string* error) {
  SnapshotReader reader({deps.store_plugin, deps.store}, config.steps.snapshot_chunk_bytes,
                        SnapshotReader::Backup());
  bool is_read = reader.Open();
  for (bool is_last = false; is_read && !is_last;) {
    std::string items;
    is_read = reader.Next(&items, &is_last);
    if (!is_read) break;
    const ReplyPtr reply(Reply::New());
    if (!FillChunk(items, reader.applied(), 0, is_last, reply.get())) {
      *error = "a record failed its checksum during the export. Run the command again";
      return false;
    }
    visit(*reply);
  }
  if (!is_read) *error = reader.error();
  return is_read;
}

bool Restore(const CoreConfig& config, const CoreDeps& deps, const protocol::Adopt* maybe_adoption,
             const std::function<bool(std::string* item)>& next, RestoredStore* out, std::string* error) {
  Inbox inbox;
  InPlaceExecutor executor(&inbox);
  Self self(config, deps.logger, deps.metrics);
  Engine engine({deps.store_plugin, deps.store}, &executor, config.steps.store_ops_per_call,
                [](const std::string&) {});
  StateImport import(&self, &engine, {deps.log_plugin, deps.log}, maybe_adoption);
  if (!import.Begin(error) || !LoadItems(next, &import, engine.store(), error)) return false;
  *out = {import.members(), import.store_bytes()};
  return true;
}

}  // namespace keyway::core
