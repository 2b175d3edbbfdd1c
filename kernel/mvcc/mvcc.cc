// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/mvcc.h"

#include <algorithm>

#include "kernel/base/check.h"
#include "kernel/base/mutant.h"

namespace keyway::mvcc {

Mvcc::Mvcc(const Options& options, LeaseKeys* leases)
    : leases_(leases),
      txn_range_keys_(options.txn_range_keys),
      cache_(options.cache_bytes),
      recent_(options.recent_bytes) {
  KW_CHECK(leases != nullptr);
}

Revision Mvcc::RestoreRecord(Revision revision, std::string_view record) {
  RecordFields fields;
  KW_CHECK(DecodeRecord(record, &fields));
  KW_CHECK(fields.mod_revision == revision.main);
  if (revision.crc32c == 0) revision.crc32c = RecordChecksum(record);
  index_.Restore(fields.key, revision, fields);
  if (fields.lease != 0) restored_leases_ = true;
  revision_ = std::max(revision_, revision.main);
  return revision;
}

void Mvcc::FinishRestore(int64_t revision, int64_t compact_revision, bool compacted) {
  BeginFinishRestore(revision, compact_revision, compacted);
  while (FinishRestoreStep(SIZE_MAX)) {
  }
}

void Mvcc::BeginFinishRestore(int64_t revision, int64_t compact_revision, bool compacted) {
  KW_CHECK(revision >= revision_);
  KW_CHECK(compact_revision >= 0 && compact_revision <= revision);
  revision_ = revision;
  compact_revision_ = compact_revision;
  recent_.Reset(revision);
  compacting_ = !compacted && compact_revision > 0;
  compact_cursor_.clear();
  compact_stop_.clear();
  compact_wrapped_ = false;
  restore_cursor_.assign(1, '\0');
  if (mutant::Is(mutant::kLeaseKeysForgotten)) restored_leases_ = false;
}

bool Mvcc::FinishRestoreStep(size_t keys_max) {
  if (!restored_leases_) return false;
  static const std::string kFirst(1, '\0');
  KeyIndex::Span span = index_.SpanOf(restore_cursor_, kFirst);
  size_t visited = 0;
  for (KeyIndex::Iterator at = span.begin; at != span.end; ++at, ++visited) {
    const Item& item = **at;
    if (visited == std::max<size_t>(keys_max, 1)) {
      restore_cursor_ = item.key();
      return true;
    }
    if (item.lease() != 0 && !item.tombstone() && leases_->Exists(item.lease())) {
      leases_->Attach(item.lease(), item.key());
    }
  }
  restored_leases_ = false;
  return false;
}

// ---- records ----

bool Mvcc::TakeRead(Revision revision, const SharedBytes& record) {
  RecordFields fields;
  if (!DecodeRecord(record.view(), &fields) || fields.mod_revision != revision.main) return false;
  Item* item = index_.Find(fields.key);
  const bool is_newest = item != nullptr && !item->tombstone() && item->revision() == revision;
  if (is_newest) cache_.Insert(item, record, /*used=*/false);
  return true;
}

bool Mvcc::IsIntact(Revision revision, std::string_view record) const {
  RecordFields fields;
  if (!DecodeRecord(record, &fields)) return false;
  const Item* item = index_.Find(fields.key);
  uint32_t crc32c = 0;
  // A compaction leaves what was made at its revision.
  if (item == nullptr || !item->FindChecksum(revision, &crc32c)) return revision.main < compact_revision_;
  return crc32c == RecordChecksum(record);
}

// ---- changes ----

void Mvcc::BeginWrite() {
  KW_CHECK(!writing_ && !restored_leases_);
  writing_ = true;
}

size_t Mvcc::CountKeys(std::string_view key, std::string_view end, size_t max, std::string_view* next) const {
  const KeyIndex::Span span = index_.SpanOf(key, end);
  size_t count = 0;
  KeyIndex::Iterator at = span.begin;
  while (at != span.end && count < max) {
    ++at;
    ++count;
  }
  *next = at == span.end ? std::string_view() : (*at)->key();
  return count;
}

bool Mvcc::MayBeLarger(std::string_view key, size_t bytes) const {
  const Item* const item = index_.Find(key);
  return item != nullptr && !item->tombstone() &&
         (!item->record().has_value() || item->record().size() > bytes);
}

void Mvcc::FillPrev(const Item& item, Change* change) const {
  if (item.revision().main == 0) return;  // New.
  // As etcd has it, the previous version is the one before the whole revision.
  VersionInfo before;
  if (!item.At(revision_, &before)) return;
  change->prev_revision = before.revision;
  if (before.revision == item.revision()) change->prev = item.record();
}

void Mvcc::Put(std::string_view key, std::string_view value, int64_t lease) {
  Change change;
  change.revision = NextRevision();
  Item* item = index_.FindOrAdd(key);
  item->Prefetch();
  bool existed = item->revision().main != 0 && !item->tombstone();
  int64_t old_lease = existed ? item->lease() : 0;
  change.record = EncodeSealed({
      .key = key,
      .value = value,
      .create_revision = existed ? item->create_revision() : change.revision.main,
      .mod_revision = change.revision.main,
      .version = existed ? item->version() + 1 : 1,
      .lease = lease,
  });
  change.revision.crc32c = SealedChecksum(change.record);

  FillPrev(*item, &change);
  index_.Put(item, change.revision, lease);
  cache_.Insert(item, change.record, /*used=*/true);
  recent_.Append(std::move(change));
  ++pending_count_;

  if (old_lease == lease) return;
  if (old_lease != 0) leases_->Detach(old_lease, item->key());
  if (lease != 0) leases_->Attach(lease, item->key());
}

void Mvcc::Delete(Item* item, bool detach) {
  Change change;
  change.revision = NextRevision();
  change.kind = KW_EVENT_DELETE;
  FillPrev(*item, &change);
  change.record = EncodeSealed({.key = item->key(), .mod_revision = change.revision.main});
  change.revision.crc32c = SealedChecksum(change.record);
  int64_t old_lease = item->lease();

  cache_.Remove(item);
  index_.Delete(item, change.revision);
  recent_.Append(std::move(change));
  ++pending_count_;

  if (detach && old_lease != 0) leases_->Detach(old_lease, item->key());
}

void Mvcc::Commit() {
  KW_CHECK(writing_);
  writing_ = false;
  if (pending_count_ > 0) ++revision_;
  pending_count_ = 0;
}

// ---- watches ----

Revision Mvcc::PreviousVersion(std::string_view key, Revision revision) const {
  // A version that a newer one at or below the compaction replaces is compacted, removed or not.
  if (revision.main <= compact_revision_) return {};
  const Item* item = index_.Find(key);
  VersionInfo before;
  if (item == nullptr || !item->At(revision.main - 1, &before)) return {};
  return before.revision;
}

SharedBytes Mvcc::FindRecord(std::string_view key, Revision revision) const {
  const Item* item = index_.Find(key);
  return item == nullptr ? recent_.Find(revision) : FindRecord(*item, revision);
}

}  // namespace keyway::mvcc
