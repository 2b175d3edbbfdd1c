// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/mvcc.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::mvcc {
namespace {

void AddWritten(Revision revision, size_t record_bytes, WriteTotals* totals) {
  // A start reads and verifies so many bytes in about the time in which it indexes one record.
  constexpr size_t kBytesPerWeight = 768;
  uint64_t hash = static_cast<uint64_t>(revision.main) * 0x9e3779b97f4a7c15u;
  hash = (hash ^ hash >> 32 ^ (uint64_t{revision.crc32c} << 32 | static_cast<uint32_t>(revision.sub))) *
         0xff51afd7ed558ccdu;
  totals->digest += hash ^ hash >> 29;
  totals->weight += 1 + record_bytes / kBytesPerWeight;
}

// Returns the first compaction that removes a replaced version. A compaction keeps all versions of its own revision.
int64_t FindRemoval(Revision replaced, Revision by) { return std::max(by.main, replaced.main + 1); }

bool DecodeRead(Revision revision, const SharedBytes& record, RecordFields* fields) {
  return DecodeRecord(record.view(), fields) && fields->mod_revision == revision.main;
}

}  // namespace

Mvcc::Mvcc(const Options& options, LeaseKeys* leases)
    : leases_(leases),
      txn_range_keys_(options.txn_range_keys),
      index_(options.index_fanout),
      cache_(options.cache_bytes),
      recent_(options.recent_bytes) {
  KW_CHECK(leases != nullptr);
  leases->Bind(&index_);
}

Revision Mvcc::RestoreRecord(Revision revision, std::string_view record) {
  RecordFields fields;
  KW_CHECK(DecodeRecord(record, &fields));
  KW_CHECK(fields.mod_revision == revision.main);
  if (revision.crc32c == 0) revision.crc32c = RecordChecksum(record);
  const bool is_new = ReplayRecord(revision, fields, record.size());
  KW_CHECK(is_new);
  return revision;
}

bool Mvcc::ReplayRecord(Revision revision, const RecordFields& fields, size_t record_bytes) {
  AddWritten(revision, record_bytes, &written_);
  revision_ = std::max(revision_, revision.main);
  ends_.Add(revision);
  // The first record of a revision cannot replace a version of the same revision.
  const Revision replaced = revision.sub == 0 ? Revision() : index_.FindOrNew(fields.key).revision();
  uint32_t replaced_bytes = 0;
  if (!index_.Restore(revision, fields, static_cast<uint32_t>(record_bytes), &replaced_bytes)) return false;
  if (replaced_bytes != 0) obsolete_.Add(FindRemoval(replaced, revision), replaced_bytes);
  if (fields.create_revision == 0) obsolete_.Add(revision.main + 1, record_bytes);
  return true;
}

void Mvcc::FinishRestore(int64_t revision, int64_t compact_revision, bool compacted) {
  KW_CHECK(revision >= revision_);
  KW_CHECK(compact_revision >= 0 && compact_revision <= revision);
  revision_ = revision;
  compact_revision_ = compact_revision;
  recent_.Reset(revision);
  ends_.DropBelow(compact_revision);
  compacting_ = !compacted && compact_revision > 0;
  compact_cursor_.clear();
  compact_stop_.clear();
  compact_wrapped_ = false;
  // An import may have records that its last compaction should have removed.
  if (!compacting_) obsolete_.Postpone(compact_revision + 1);
}

void Mvcc::BeginPatch(LeaseKeys* leases) {
  KW_CHECK(!writing_ && !compacting_);
  leases_ = leases;
  leases->Bind(&index_);
  recent_.Reset(revision_);
  // The index needs a new checkpoint, which is due by this weight.
  written_.weight += index_.item_count();
}

bool Mvcc::DropOldest(std::string_view key, size_t count) {
  Item item = index_.FindOrNew(key);
  KW_CHECK(item.revision().main != 0 && count <= item.history().size() + 1);
  if (count <= item.history().size()) {
    index_.DropOldest(&item, count);
    return false;
  }
  if (item.is_live()) {
    // The revision that replaced it is unknown. It is compacted, so no read can tell the difference.
    cache_.Remove(item);
    index_.Delete(&item, {revision_ + 1});
  }
  index_.DropOldest(&item, item.history().size());
  index_.Erase(key);
  return true;
}

std::optional<RecordTotals> Mvcc::BoundRecords() const {
  std::optional<RecordTotals> bound = obsolete_.Sum();
  if (!bound.has_value()) return std::nullopt;
  const std::string_view all_keys("\0", 1);
  const KeyTotals live = Totals(all_keys, all_keys);
  bound->count += static_cast<uint64_t>(live.keys);
  bound->bytes += static_cast<uint64_t>(live.record_bytes);
  return bound;
}

// ---- records ----

void Mvcc::Prefetch(std::span<const std::string_view> keys) const {
  Item buffer[KeyIndex::kPrefetchedMax];
  const std::span<const Item> items(buffer, index_.Prefetch(keys, buffer));
  for (const Item& item : items) {
    item.history().Prefetch();
    cache_.PrefetchSlot(item);
  }
  for (const Item& item : items) cache_.PrefetchRecord(item);
}

bool Mvcc::TakeRead(Revision revision, const SharedBytes& record) {
  RecordFields fields;
  if (!DecodeRead(revision, record, &fields)) return false;
  std::optional<Item> item = index_.Find(fields.key);
  if (item.has_value() && item->is_live() && item->revision() == revision) {
    index_.SetCacheSlot(&*item, cache_.InsertRead(*item, record, revision_));
  }
  return true;
}

bool Mvcc::IsRecordOf(Revision revision, const SharedBytes& record) {
  RecordFields fields;
  return DecodeRead(revision, record, &fields);
}

const SharedBytes* Mvcc::UseNewest(Item* item) {
  if (cache_.Find(*item) == nullptr) {
    SharedBytes record = recent_.Find(item->revision());
    if (!record.has_value()) return nullptr;
    index_.SetCacheSlot(item, cache_.InsertRead(*item, std::move(record), revision_));
  }
  cache_.MarkUsed(*item);
  return cache_.Find(*item);
}

bool Mvcc::IsIntact(Revision revision, std::string_view record) const {
  RecordFields fields;
  if (!DecodeRecord(record, &fields)) return false;
  const std::optional<Item> item = index_.Find(fields.key);
  uint32_t crc32c = 0;
  // A compaction leaves what was made at its revision.
  if (!item.has_value() || !item->FindChecksum(revision, &crc32c)) return revision.main < compact_revision_;
  return crc32c == RecordChecksum(record);
}

// ---- changes ----

void Mvcc::BeginWrite() {
  KW_CHECK(!writing_);
  writing_ = true;
}

size_t Mvcc::CountKeys(std::string_view key, std::string_view end, size_t max, std::string* maybe_next) const {
  KeyIndex::Span span = index_.SpanOf(key, end);
  const size_t count = index_.Skip(&span, max);
  if (maybe_next == nullptr) return count;
  maybe_next->clear();
  if (!span.empty()) index_.CopyKey(span.begin, maybe_next);
  return count;
}

bool Mvcc::MayBeLarger(std::string_view key, size_t bytes) const {
  const std::optional<Item> item = index_.Find(key);
  return item.has_value() && item->is_live() &&
         (item->record_bytes() > bytes || cache_.Find(*item) == nullptr);
}

void Mvcc::FillPrev(const Item& item, Change* change) const {
  if (item.revision().main == 0) return;  // New.
  // As etcd has it, the previous version is the one before the whole revision.
  VersionInfo before;
  if (!item.At(revision_, &before)) return;
  change->prev_revision = before.revision;
  if (!needs_previous_) return;
  const SharedBytes* const cached = before.revision == item.revision() ? cache_.Find(item) : nullptr;
  if (cached != nullptr) change->prev = *cached;
}

// Index checkpoints store a key's numbers only where a generation begins, so a live key is deleted first.
void Mvcc::ReplaceKeys(std::span<const RecordFields> keys) {
  BeginWrite();
  for (const RecordFields& fields : keys) {
    if (std::optional<Item> item = index_.Find(fields.key); item.has_value() && item->is_live()) Delete(fields.key, &*item);
    if (fields.create_revision != 0) Put(fields.key, fields.value, fields.lease, fields.create_revision, fields.version);
  }
  Commit();
}

void Mvcc::Put(std::string_view key, std::string_view value, int64_t lease, int64_t create_revision, int64_t version) {
  Change change;
  change.revision = NextRevision();
  Item item = index_.FindOrNew(key);
  item.history().PrefetchEnd();
  const bool existed = item.is_live();
  const int64_t old_lease = item.lease();
  change.record = EncodeSealed({
      .key = key,
      .value = value,
      .create_revision = existed ? item.create_revision() : (create_revision != 0 ? create_revision : change.revision.main),
      .mod_revision = change.revision.main,
      .version = existed ? item.version() + 1 : std::max<int64_t>(version, 1),
      .lease = lease,
  });
  change.revision.crc32c = SealedChecksum(change.record);

  FillPrev(item, &change);
  if (existed) obsolete_.Add(FindRemoval(item.revision(), change.revision), item.record_bytes());
  const uint32_t cache_slot = cache_.InsertWritten(item, change.revision, change.record, needs_previous_);
  index_.Put(key, &item, {change.revision, lease, static_cast<uint32_t>(change.record.size()), cache_slot,
                          create_revision, version});
  AddWritten(change.revision, change.record.size(), &pending_written_);
  ++puts_.count;
  puts_.bytes += change.record.size();
  recent_.Append(std::move(change));
  ++pending_count_;

  if (old_lease == lease) return;
  if (old_lease != 0) leases_->Detach(old_lease, key);
  if (lease != 0) leases_->Attach(lease, key);
}

void Mvcc::Delete(std::string_view key, Item* item) {
  Change change;
  change.revision = NextRevision();
  change.kind = KW_EVENT_DELETE;
  FillPrev(*item, &change);
  change.record = EncodeSealed({.key = key, .mod_revision = change.revision.main});
  change.revision.crc32c = SealedChecksum(change.record);
  int64_t old_lease = item->lease();

  obsolete_.Add(FindRemoval(item->revision(), change.revision), item->record_bytes());
  obsolete_.Add(change.revision.main + 1, change.record.size());  // A compaction keeps a tombstone at its revision.
  cache_.Remove(*item);
  index_.Delete(item, change.revision);
  AddWritten(change.revision, change.record.size(), &pending_written_);
  recent_.Append(std::move(change));
  ++pending_count_;

  if (old_lease != 0) leases_->Detach(old_lease, key);
}

void Mvcc::Commit() {
  KW_CHECK(writing_);
  writing_ = false;
  if (pending_count_ > 0) ends_.Add({++revision_, pending_count_ - 1});
  pending_count_ = 0;
  written_.digest += std::exchange(pending_written_.digest, 0);
  written_.weight += std::exchange(pending_written_.weight, 0);
}

// ---- watches ----

Revision Mvcc::PreviousVersion(std::string_view key, Revision revision) const {
  // A version that a newer one at or below the compaction replaces is compacted, removed or not.
  if (revision.main <= compact_revision_) return {};
  const std::optional<Item> item = index_.Find(key);
  VersionInfo before;
  if (!item.has_value() || !item->At(revision.main - 1, &before)) return {};
  return before.revision;
}

SharedBytes Mvcc::FindRecord(std::string_view key, Revision revision) const {
  const std::optional<Item> item = index_.Find(key);
  return item.has_value() ? FindRecord(*item, revision) : recent_.Find(revision);
}

}  // namespace keyway::mvcc
