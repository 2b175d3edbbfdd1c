// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/snapshot_chunk.h"

#include <algorithm>
#include <vector>

#include "kernel/base/coding.h"
#include "kernel/state/tables.h"

namespace keyway::core {
namespace {

template <typename T>
const T* Copy(const std::vector<T>& items, Arena* arena) {
  T* copy = arena->NewRaw<T>(items.size());
  std::copy(items.begin(), items.end(), copy);
  return copy;
}

// False: an item is not what was written.
bool Read(std::string_view items, BackupPart* part) {
  Reader reader(items);
  bool is_sound = true;
  while (is_sound && !reader.empty()) {
    const TableRow* const row = RowOf(reader.Byte());
    const std::string_view key = reader.Bytes(), value = reader.Bytes();
    is_sound = reader.ok() && row != nullptr && row->back_up(key, value, part);
  }
  return is_sound;
}

}  // namespace

bool FillChunk(std::string_view items, const Applied& applied, uint64_t id, bool is_last, Reply* reply) {
  Arena* const arena = &reply->arena;
  BackupPart part{.arena = arena};
  reply->held.push_back(SharedBytes::Copy(items));
  if (!Read(reply->held.back().view(), &part)) return false;
  const uint64_t cluster_id = reply->cluster_id;
  part.members.FillReply(reply);
  reply->cluster_id = cluster_id;
  reply->revision = applied.revision;
  kw_snapshot* snapshot = arena->New<kw_snapshot>();
  snapshot->size = sizeof *snapshot;
  snapshot->is_last = is_last ? 1 : 0;
  snapshot->id = id;
  snapshot->raft_index = applied.index;
  snapshot->raft_term = applied.term;
  snapshot->revision = applied.revision;
  snapshot->compact_revision = applied.compact_revision;
  snapshot->is_compacted = applied.compacted ? 1 : 0;
  snapshot->leases = Copy(part.leases, arena);
  snapshot->lease_count = part.leases.size();
  snapshot->records = Copy(part.records, arena);
  snapshot->record_count = part.records.size();
  snapshot->users = Copy(part.users, arena);
  snapshot->user_count = part.users.size();
  snapshot->roles = Copy(part.roles, arena);
  snapshot->role_count = part.roles.size();
  snapshot->is_auth_enabled = part.auth.is_enabled ? 1 : 0;
  snapshot->auth_revision = part.auth_revision;
  snapshot->cluster_version = applied.cluster_version;
  snapshot->rules = Copy(part.rules, arena);
  snapshot->rule_count = part.rules.size();
  reply->alarms = Copy(part.alarms, arena);
  reply->alarm_count = part.alarms.size();
  reply->snapshot = snapshot;
  return true;
}

}  // namespace keyway::core
