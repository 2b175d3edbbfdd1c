// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/meta_table.h"

#include <string_view>
#include <utility>

#include "kernel/base/coding.h"
#include "kernel/engine/scan.h"
#include "keyway/formats.h"

namespace keyway::core {
namespace {

bool DecodeNamedBy(std::string_view value, MetaTable* out) {
  Reader reader(value);
  while (!reader.empty()) {
    Member member;
    if (!DecodeMember(reader.Bytes(), &member)) return false;
    out->named_by[member.id] = std::move(member);
  }
  return true;
}

// False if the item is not what was written. Unknown ones are of a later version, and do not matter.
bool DecodeItem(std::string_view key, std::string_view value, MetaTable* out) {
  if (key == kMetaIdentity) return (out->identity = DecodeIdentity(value)).has_value();
  if (key == kMetaApplied) {
    out->is_format1 = IsFormat1Applied(value);
    return (out->applied = DecodeApplied(value)).has_value();
  }
  if (key == kMetaFormat) return (out->format_mark = DecodeFormat(value)).has_value();
  if (key == kMetaMigrating) {
    out->migration_cursor = DecodeMigrationCursor(value).value_or("");
    return !out->migration_cursor.empty();
  }
  if (key == kMetaKeyCount) out->key_count = DecodeKeyCount(value);  // No data depends on it.
  if (key == kMetaRecordSizes) out->snapshot.record_sizes = DecodeRecordSizes(value);
  if (key == kMetaHeld) out->held = DecodeKeyCount(value);
  if (key == kMetaBootstrappedWith) out->bootstrapped_with = DecodeFormat(value).value_or(0);
  if (key == kMetaForced) out->is_forced = true;
  if (key == kMetaForcedAt) {
    Reader reader(value);
    out->forced_at.first = reader.Fixed64();
    out->forced_at.second = reader.Fixed64();
    out->forced_from = reader.Fixed32();
  }
  if (key == kMetaSuperseded) out->failover.superseded = value;
  if (key == kMetaRejoining) out->failover.rejoin_term = Reader(value).Fixed64();
  if (key == kMetaRival) out->has_rival = value == "1";
  if (key == kMetaLogPromise) return (out->promise = DecodePromise(value)).has_value();
  if (key == kMetaNamedBy) return DecodeNamedBy(value, out);
  if (key == kMetaInstalling) {
    out->is_installing = true;
    out->snapshot.installing_mark = value;
  }
  if (key == kMetaStaging) out->snapshot.is_staging = true;
  if (key == kMetaRetired) out->snapshot.retired = DecodeApplied(value);
  if (key == kMetaRestoring) out->is_restoring = true;
  if (key == kMetaLogReset) out->is_log_reset = true;
  if (key == kMetaAlone) out->is_alone = true;
  if (key == kMetaFenced) out->fenced = value;
  if (key == kMetaDisputed) out->disputed = value;
  if (const uint64_t member = MemberOfMetaPeerKey(key); member != 0) {
    Reader reader(value);
    out->incarnations[member] = reader.Fixed64();
    return reader.ok();
  }
  if (MemberOfMetaRemovedKey(key) != 0) return DecodeMember(value, &out->removed.emplace_back());
  return true;
}

}  // namespace

bool ReadMetaTable(const StorePlugin& store, MetaTable* out, std::string* error) {
  return ScanTable(store, kTableMeta, error, [&](std::string_view key, std::string_view value) {
    if (!DecodeItem(key, value, out)) out->is_damaged = true;
    return true;
  });
}

bool CheckStoreFormat(const MetaTable& meta, std::string* error) {
  const uint32_t format = meta.format_mark.value_or(kStoreFormatBase);
  if (format <= kStoreFormat) return true;
  *error = "the store has format " + std::to_string(format) +
           ", and this version of Keyway reads formats 1 to " + std::to_string(kStoreFormat) +
           ". Nothing was changed. Use the newer version that wrote it; see "
           "/usr/share/doc/keyway/operate/upgrade.md";
  return false;
}

}  // namespace keyway::core
