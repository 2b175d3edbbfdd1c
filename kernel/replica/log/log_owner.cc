// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_owner.h"

#include <optional>
#include <string_view>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/base/log.h"
#include "kernel/engine/kept_meta.h"

namespace keyway::core {
namespace {

// The log keeps items, as those of the meta table of an engine that keeps nothing itself (engine/kept_meta.h). This one
// is none of them.
constexpr std::string_view kOwner = "log-owner";

// Nothing if it is damaged: the log is not, and a guard must not end the member.
std::string Recall(const LogPlugin& log) {
  std::string kept, ignored;
  return RecallKept(log.plugin, log.table, &kept, &ignored) ? kept : "";
}

std::string Encode(const Identity& identity) {
  std::string bytes;
  PutBytes(&bytes, kOwner);
  PutBytes(&bytes, EncodeIdentity(identity));
  return bytes;
}

std::string Name(const Identity& identity) {
  if (identity.member_id == 0) return "a member without a cluster";
  return "member " + HexId(identity.member_id) + " of cluster " + HexId(identity.cluster_id);
}

}  // namespace

bool CheckLogOwner(const LogPlugin& log, const Identity& identity, std::string* error) {
  if (log.table->recall == nullptr) return true;
  const std::string kept = Recall(log);
  for (Reader reader(kept); !reader.empty() && reader.ok();) {
    const std::string_view key = reader.Bytes(), value = reader.Bytes();
    if (key != kOwner && key != kMetaIdentity) continue;
    const std::optional<Identity> owner = DecodeIdentity(value);
    if (!owner.has_value() || owner->incarnation == identity.incarnation) continue;
    *error = "the log and the store come from different data directories: the log belongs to " +
             Name(*owner) + ", and the store to " + Name(identity) +
             ". Nothing was changed. Check [log] dir and [storage] dir, and that their disks are mounted";
    return false;
  }
  return true;
}

bool KeepLogOwner(const LogPlugin& log, const Identity& identity, std::string* error) {
  if (log.table->keep == nullptr || log.table->recall == nullptr) return true;
  const std::string owner = Encode(identity);
  if (Recall(log) == owner) return true;
  kw_error failure{};
  failure.size = sizeof failure;
  if (log.table->keep(log.plugin, ToSlice(owner), &failure) == KW_OK) return true;
  *error = std::string("the member's identity cannot be written to the log directory: ") + failure.text;
  return false;
}

}  // namespace keyway::core
