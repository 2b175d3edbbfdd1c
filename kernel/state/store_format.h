// SPDX-License-Identifier: Apache-2.0
//
// How replicated state lies in the engine's tables. All keys sort by their bytes.
//
//   table 0 meta       "identity"   Identity: written once, when the data directory is new
//                      "format"     u32, CRC-32C: the store format. Without it the format is 1 or 2: see below
//                      "migrating"  key of table 1, CRC-32C: the records before it have been migrated from format 1
//                      "key-count"  KeyCount: lets a recovery report how many keys a damaged store has lost
//                      "record-sizes" RecordSizes: lets a backup announce its size before it reads the records
//                      "bootstrapped" u32, CRC-32C: the cluster version that the bootstrapping release supported
//                      "forced"     present after a restore, and if the last start had [cluster] force_new_cluster set
//                      "named-by"   bytes member, each: who told this node its id, until it has applied more
//                      "applied"    Applied: in the same batch as the changes that it counts
//                      "fenced"     present after the members' digests differed: why
//                      "disputed"   present after the members' states differed, and no majority had the same: why
//                      "installing" present while a snapshot is being installed: the rest is partial
//                      "restoring"  present while a backup is being restored: nothing here counts
//                      "log-reset"  present from the end of a snapshot until the log was reset to it
//                      "log-promise" Promise: present while the log, once damaged, lacks what it had
//                      "alone"      present from the moment in which this member has begun a new cluster until
//                                   the log of the old one is dropped: host/offline
//                      "peer/" id u64 BE -> u64: the incarnation that this member first came with
//                      "gone/" id u64 BE -> member::Membership's bytes: removed, and still to be told
//   table 1 revisions  main u64 BE, sub u32 BE -> record with its seal (mvcc/record.h). Those above Applied::revision
//                      are of a batch whose end is yet to come, and count as absent.
//   table 2 leases     id u64 BE -> varint granted ttl in seconds, varint checkpoint or 0, varint 1 if it has ended; final zeros are left out
//   table 3 members    id u64 BE -> member::Membership's bytes; id 0: the removed ids
//   table 4 users      id u64 BE -> a user or a role; id 0: what holds for all (auth/coding.h)
//   table 5 upkeep     'a' kind u32 BE, member u64 BE -> nothing: an alarm that is on
//                      'd' -> version: a downgrade is under way
//   table 6 index      the member's own index checkpoint: kernel/replica/store/index_checkpoint_format.h
//                      "x" ...: the chunks of an incoming snapshot: kernel/replica/snapshot/staged_snapshot.h
//   table 7 rules      the first 16 bytes of SHA-256(u32 kind, bytes name) -> u32 kind, bytes name, bytes value
//
// Format 1 has records without a seal, and an "applied" item that ends before Applied::members. That item has a
// checksum, so damage to a later format cannot produce it. kernel/engine/format1.h migrates such a store.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "keyway/features.h"
#include "keyway/replay_gates.h"

namespace keyway::core {

// A new one stands here, and in tables.cc with what the state does with it.
enum Table : uint32_t {
  kTableMeta,
  kTableRevisions,
  kTableLeases,
  kTableMembers,
  kTableUsers,
  kTableUpkeep,
  kTableIndex,  // This table is not replicated, and no snapshot, backup, hash or digest covers it.
  kTableRules,  // Engines have no further table. New replicated state becomes a kind of rule: rules.h.
  kTableEnd
};

// All but the member's own: what is the same on every member. A snapshot holds them in this order, the revisions last, and
// the digest counts them. Their keys have at most 16 bytes.
inline constexpr auto kReplicatedTables = [] {
  std::array<Table, kTableEnd - 2> tables{};
  size_t count = 0;
  for (uint32_t table = kTableLeases; table < kTableEnd; ++table) {
    if (table != kTableIndex) tables[count++] = static_cast<Table>(table);
  }
  tables.back() = kTableRevisions;
  return tables;
}();

// The format of a store until its cluster has finalized an upgrade. keyway/formats.h has the newest format.
inline constexpr uint32_t kStoreFormatBase = 2;
// Returns the format of a store at this cluster version. Format 3 records the cluster version in the "applied" item
// and in the cluster's item of table 3. Format 4 may have an index checkpoint, and format 5 may have rules.
// In format 6, members may have a site, a leader priority and the standby role, and rules may be quotas and limits.
constexpr uint32_t StoreFormatAt(uint32_t cluster_version) {
  if (HasPassed(cluster_version, ReplayGate::kSites)) return 6;
  if (HasPassed(cluster_version, ReplayGate::kClusterSettings)) return 5;
  if (HasPassed(cluster_version, ReplayGate::kIndexCheckpoints)) return 4;
  return HasPassed(cluster_version, ReplayGate::kVersionedState) ? 3 : kStoreFormatBase;
}

inline constexpr std::string_view kMetaFormat = "format";
inline constexpr std::string_view kMetaMigrating = "migrating";
inline constexpr std::string_view kMetaKeyCount = "key-count";
inline constexpr std::string_view kMetaRecordSizes = "record-sizes";
// While this item exists, force_new_cluster has no effect. A start without the option deletes it.
inline constexpr std::string_view kMetaForced = "forced";
// u64 term | u64 index | u32 lineage: this member's last entry when force_new_cluster acted on it, and the lineage that
// the entry belongs to. The item is optional.
inline constexpr std::string_view kMetaForcedAt = "forced-at";
// "1" if this member has seen its own cluster serve beside a second one. The item is optional.
inline constexpr std::string_view kMetaRival = "rival";
// Self::bootstrapped_with, encoded like the format mark. It is absent if that is 0.
inline constexpr std::string_view kMetaBootstrappedWith = "bootstrapped";
// u64 fork revision | notice: a failover has fenced this member. See kernel/replica/membership/fence.h.
inline constexpr std::string_view kMetaSuperseded = "superseded";
// u64 term: the next start discards the fenced member's log and state, and continues in this term.
inline constexpr std::string_view kMetaRejoining = "rejoining";
// Applied: a member that has rejoined keeps its old tables, which are at this point, until its snapshot is complete.
inline constexpr std::string_view kMetaRetired = "retired";
// Table 6 has chunks of an incomplete snapshot. See kernel/replica/snapshot/staged_snapshot.h.
inline constexpr std::string_view kMetaStaging = "staging";
inline constexpr std::string_view kMetaIdentity = "identity";
inline constexpr std::string_view kMetaNamedBy = "named-by";
inline constexpr std::string_view kMetaApplied = "applied";
inline constexpr std::string_view kMetaInstalling = "installing";
inline constexpr std::string_view kMetaRestoring = "restoring";
inline constexpr std::string_view kMetaLogReset = "log-reset";
inline constexpr std::string_view kMetaFenced = "fenced";
inline constexpr std::string_view kMetaDisputed = "disputed";
inline constexpr std::string_view kMetaLogPromise = "log-promise";
inline constexpr std::string_view kMetaAlone = "alone";

std::string MetaPeerKey(uint64_t member);
std::string MetaRemovedKey(uint64_t member);
// The member of such a key; 0: it is another key.
uint64_t MemberOfMetaPeerKey(std::string_view key);
uint64_t MemberOfMetaRemovedKey(std::string_view key);

// Who this data directory belongs to. Never leaves the member (a snapshot skips it).
struct Identity {
  uint64_t cluster_id = 0;  // 0: not joined yet.
  uint64_t member_id = 0;
  uint64_t incarnation = 0;  // Random, of this data directory.
};
std::string EncodeIdentity(const Identity& identity);
std::optional<Identity> DecodeIdentity(std::string_view bytes);

// The point of the log up to which the engine's tables hold everything.
struct Applied {
  uint64_t index = 0, term = 0;
  int64_t revision = 1;
  int64_t compact_revision = 0;
  bool compacted = true;  // The compaction to compact_revision has finished.
  uint64_t digest = 0;    // Of the items of the replicated tables: StateDigest.
  uint64_t members = 0;   // Of those of the members alone.
  // A copy of Membership::version(), which a start and a snapshot's receiver check before they read any table. It is
  // encoded only if it is above the oldest, and release 0.1 then refuses the value as one of another version.
  uint32_t cluster_version = kClusterVersionOldest;
};
std::string EncodeApplied(const Applied& applied);
std::optional<Applied> DecodeApplied(std::string_view bytes);
// Returns whether `bytes` are an intact "applied" item of format 1.
bool IsFormat1Applied(std::string_view bytes);

// The "format" item has this layout in every format, so that each version can name a format that it cannot read.
std::string EncodeFormat(uint32_t format);
std::optional<uint32_t> DecodeFormat(std::string_view bytes);

std::string EncodeMigrationCursor(std::string_view next_key);
std::optional<std::string> DecodeMigrationCursor(std::string_view bytes);

// Upper bounds of the records in the store, without their seals. The item is stale unless `digest` equals Applied::digest,
// because older versions and snapshots do not update it. No data depends on it.
struct RecordSizes {
  uint64_t digest = 0, count_max = 0, bytes_max = 0;
  std::string obsolete;  // See mvcc::ObsoleteRecords::Encode().
};
std::string EncodeRecordSizes(const RecordSizes& sizes);
std::optional<RecordSizes> DecodeRecordSizes(std::string_view bytes);

// The number of live keys at an applied index. It is stale unless `index` equals Applied::index, because older
// versions and snapshots do not update it.
struct KeyCount {
  uint64_t index = 0, keys = 0;
};
std::string EncodeKeyCount(const KeyCount& count);
std::optional<KeyCount> DecodeKeyCount(std::string_view bytes);

// Of a key of table 1: whether its main revision is above `revision`.
bool IsRecordAbove(int64_t revision, std::string_view key);

// The last entry of a log before it was damaged: raft::InitialState::promised_index.
struct Promise {
  uint64_t index = 0, term = 0;
};
std::string EncodePromise(const Promise& promise);
std::optional<Promise> DecodePromise(std::string_view bytes);

}  // namespace keyway::core
