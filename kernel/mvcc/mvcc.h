// SPDX-License-Identifier: Apache-2.0
//
// The multi-version store of one member: the key index in memory, the cache of records, and the exact
// semantics of etcd's put, range, delete, txn and compaction. Owned by [core]; deterministic: the same
// applied requests give the same state on every member, whatever is in its cache.
//
// It does no I/O. A record is in memory (cached, or recent and not stored yet), or it must be read from
// the engine: what runs names the revisions to read, the caller reads them and hands them back. What apply
// changes is collected in TakeChanges(); the caller writes it to the engine and reports OnStored(), and until
// then it stays in memory.
//
// Nothing takes longer than the slice that the caller gives it. Keys are changed by TxnRun (txn_run.h) and RevokeRun
// (revoke_run.h), and read by RangeReader (range_reader.h) and ReadTxnRun (txn_run.h). A store that is not needed any
// more may be destroyed on any thread, after all that runs on it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/outcome.h"
#include "kernel/mvcc/key_index.h"
#include "kernel/mvcc/lease_keys.h"
#include "kernel/mvcc/obsolete_records.h"
#include "kernel/mvcc/recent_changes.h"
#include "kernel/mvcc/record.h"
#include "kernel/mvcc/record_cache.h"
#include "kernel/mvcc/revision_ends.h"
#include "keyway/kernel.h"

namespace keyway::mvcc {

// Transactions within each other; what is deeper is not written.
inline constexpr size_t kTxnDepthMax = 256;

// Slices are counted in keys. Copying or comparing so many bytes takes about as long as the work on one.
inline constexpr size_t kBytesPerKey = 2048;

struct Options {
  size_t cache_bytes = 64u << 20;   // Latest records kept for reads.
  size_t recent_bytes = 16u << 20;  // Recent changes kept for watches beyond what is not stored yet.
  size_t txn_range_keys =
      256;  // A range over more, or over what is not in memory, is read after its transaction: see LateRanges.
  uint32_t index_fanout = kFanoutMax;  // The simulator makes it small, so that nodes split and merge.
};

// Running totals of the records that were written or restored one by one. Index checkpoints use their differences.
struct WriteTotals {
  uint64_t digest = 0;  // A sum of hashes of their revisions and checksums.
  uint64_t weight =
      0;  // Their number, in which a large record counts several times. Compacted versions count again.
};

// A number of puts, and the bytes of their records.
struct PutTotals {
  uint64_t count = 0, bytes = 0;
};

// How a slice of a run has ended.
enum class Progress {
  kDone,     // The run has, too.
  kMore,     // Call Step() again, after other work.
  kBlocked,  // Read missing() from the engine, then call Resume().
};

class Mvcc {
 public:
  Mvcc(const Options& options, LeaseKeys* leases);
  Mvcc(const Mvcc&) = delete;
  Mvcc& operator=(const Mvcc&) = delete;

  // ---- restore: before anything else; records in revision order, as the engine has them ----
  // Returns the revision with the checksum of its record, which it may bring.
  Revision RestoreRecord(Revision revision, std::string_view record);
  // `revision`: the current one (>= the last record's, since the last change may be compacted away).
  // `compact_revision`: the last compaction scheduled; `compacted`: whether it had finished. A
  // compaction that had not goes on with CompactStep().
  void FinishRestore(int64_t revision, int64_t compact_revision, bool compacted);

  // ---- restore from an index checkpoint: these four in this order instead of RestoreRecord() ----
  // The index for an IndexLoader.
  KeyIndex* index_to_load() { return &index_; }
  // Takes the last record of each revision that ReplayRecord() will not see, in ascending order.
  void RestoreRevisionEnd(Revision last) { ends_.Add(last); }
  // Restores a record that is newer than parts of the checkpoint. Returns false if the index has it already.
  bool ReplayRecord(Revision revision, const RecordFields& fields, size_t record_bytes);
  // Removes all versions that a compaction at `main` removes, and passes them to `take` in batches.
  void DropCompacted(int64_t main, const std::function<void(std::span<const Revision>)>& take);

  // ---- restore from an incremental snapshot: these two, and then the first two above ----
  // Keeps the index and the cache, and goes on with other leases. No write may be under way.
  void BeginPatch(LeaseKeys* leases);
  // Forgets the oldest `count` versions of the key, which a later compaction has removed. Returns whether those were all.
  bool DropOldest(std::string_view key, size_t count);

  // ---- state ----
  int64_t revision() const { return revision_; }  // 1 for an empty store.
  // 0: never. The last one scheduled; its own revision is readable.
  int64_t compact_revision() const { return compact_revision_; }
  bool compacting() const { return compacting_; }  // CompactStep() has more to do.
  size_t key_count() const { return index_.live_count(); }
  size_t item_count() const { return index_.item_count(); }  // With deleted ones that are still known.
  // Returns the totals of the live keys of [key, end), at logarithmic cost. It includes the changes of a transaction
  // that has not ended.
  KeyTotals Totals(std::string_view key, std::string_view end) const {
    return index_.SumLive(index_.SpanOf(key, end));
  }
  const KeyIndex& index() const { return index_; }
  const RecordCache& cache() const { return cache_; }
  // A restore from an index checkpoint must replace these, and the owner of the engine reports finished compactions.
  ObsoleteRecords& obsolete() { return obsolete_; }
  // Returns an upper bound of the records that the engine has, or will get, if one is known.
  std::optional<RecordTotals> BoundRecords() const;
  // Up to revision(), without a transaction that has not ended.
  const WriteTotals& written() const { return written_; }
  // Returns the puts since the last call.
  PutTotals TakePuts() { return std::exchange(puts_, {}); }

  // ---- checks that need no state: before a request is proposed, on the member that took it ----
  // etcd's v3rpc checks: empty keys, op counts, duplicate keys, value/lease provided, sort options, unset
  // ops. `max_txn_ops` bounds each path through the nested transactions, as in etcd. Their total has a much higher
  // bound.
  static Outcome CheckRange(const kw_range& range);
  static Outcome CheckTxn(const kw_txn& txn, size_t max_txn_ops);
  static bool IsSingleOp(const kw_txn& txn);  // A put, delete or range of its own.
  // Of the keys that come next: see KeyIndex.
  void Prefetch(std::span<const std::string_view> keys) const;
  // Counts up to `max` keys of [key, end), including deleted ones that are not compacted. `*maybe_next` becomes the first
  // key that was not counted, or empty. That copies the key, which may be long.
  size_t CountKeys(std::string_view key, std::string_view end, size_t max, std::string* maybe_next) const;
  // Whether the key is there, and its record is larger or not in memory.
  bool MayBeLarger(std::string_view key, size_t bytes) const;

  // ---- an online restore ----
  // Replaces keys in one revision. Each keeps the create_revision and the version that it brings, and is only deleted if
  // its create_revision is 0. Their leases must exist, and no other write may be under way.
  void ReplaceKeys(std::span<const RecordFields> keys);

  // ---- compaction ----
  // Schedules one. Errors: COMPACTED, FUTURE_REVISION.
  Outcome ApplyCompact(int64_t revision);
  // Raises the revision by `count`, and schedules a compaction at the new revision, which has no records.
  void SkipRevisions(int64_t count) { (void)ApplyCompact(revision_ += count); }
  // Visits up to `keys_max` keys (and about 4 x as many versions); appends revisions whose records are
  // to be deleted from the engine. Those of one key come oldest first, and are to be deleted so.
  // Keeps for each key the newest version <= compact_revision unless it is a tombstone older than
  // compact_revision (a tombstone at it stays, so that a watch from it sees the delete).
  // Returns whether it has ended or has come to the last key; one that is followed by ever new ones does only that.
  bool CompactStep(size_t keys_max, std::vector<Revision>* deleted);

  // ---- changes, on their way to the engine ----
  // Calls visit(const Change&) for those since the last call, in order and at most `max`, also of a transaction that has not ended.
  // True: there are more. They stay in recent().
  template <typename Visit>
  bool TakeChanges(size_t max, Visit visit) {
    return recent_.Take(max, visit);
  }
  // Everything up to this revision is in the engine and may leave memory. It does so in slices: with what is
  // applied later, or by DropStored(), which returns whether there is more to drop.
  void OnStored(int64_t main) { recent_.OnStored(main); }
  bool DropStored(size_t changes_max) { return recent_.Shrink(changes_max); }
  // The engine has the records up to `last`, although its applied revision is lower. They may leave memory too.
  void OnWrittenAhead(Revision last) { recent_.OnWrittenAhead(last); }
  // While this is true, the engine may hold only the beginning of the revision before recent_from().
  bool has_dropped_unstored() const { return recent_.has_dropped_unstored(); }
  void AgeCache(uint64_t elapsed_ms) { cache_.Age(elapsed_ms, revision_); }
  // Shrinks the cache and the recent changes by a bounded step, or lets them grow again. Call it periodically.
  void SetMemoryShort(bool is_short) {
    is_short ? cache_.LowerLimit() : cache_.RestoreLimit();
    recent_.SetMemoryShort(is_short);
  }

  // ---- for watches ----
  // Tells the store whether a watch has prev_kv. It is true at first, and affects only which records stay in memory.
  void SetNeedsPrevious(bool needs_previous) { needs_previous_ = needs_previous; }
  // Recent changes in order; those that the engine does not have yet are always here.
  const std::deque<Change>& recent() const { return recent_.changes(); }
  // The first revision whose changes, and all after it, are in recent(); revision() + 1 if none.
  int64_t recent_from() const { return recent_.from(); }
  // The version of `key` before the main revision of `revision` (see Change.prev): its revision, main 0
  // if none or compacted.
  Revision PreviousVersion(std::string_view key, Revision revision) const;
  // In memory, or no value.
  SharedBytes FindRecord(std::string_view key, Revision revision) const;
  // Whether an engine's record is the one that was written at this revision. A revision that a
  // compaction has removed from the index is taken on trust: nobody is given it any more.
  bool IsIntact(Revision revision, std::string_view record) const;
  // Returns whether its main revision has a record behind `revision`. This is not known below compact_revision().
  bool HasLaterRecord(Revision revision) const { return revision.sub < ends_.FindLastSub(revision.main); }
  // A record as the engine gave it: false if it is lost or malformed. Goes into the cache if it is its key's newest.
  bool TakeRead(Revision revision, const SharedBytes& record);

 private:
  // What is run on the store. Nobody else changes keys.
  friend class LateRanges;
  friend class RangeReader;
  friend class RangeScan;
  friend class ReadTxnRun;
  friend class RevokeRun;
  friend class RunRecords;
  friend class TxnPlan;
  friend class TxnRun;

  // ---- records ----
  // Where a version's record may be in memory: the cache (only the newest) and the recent changes. No value:
  // it must be read from the engine.
  SharedBytes FindRecord(const Item& item, Revision revision) const {
    const SharedBytes* const cached = item.revision() == revision ? cache_.Find(item) : nullptr;
    return cached != nullptr ? *cached : recent_.Find(revision);
  }
  // Returns the newest record of a live key for a request that reads only this key, or null. A record that is only
  // among the recent changes enters the cache. The pointer is valid until the cache changes.
  const SharedBytes* UseNewest(Item* item);
  // Makes the check of TakeRead(), and leaves the cache as it is.
  static bool IsRecordOf(Revision revision, const SharedBytes& record);

  // ---- changes: BeginWrite(), any number of them, Commit() ----
  // Until Commit() they are above revision(): what reads there sees none of them.
  void BeginWrite();
  // For the last two, see KeyIndex::Version.
  void Put(std::string_view key, std::string_view value, int64_t lease, int64_t create_revision = 0, int64_t version = 0);
  void Delete(std::string_view key, Item* item);
  void Commit();
  Revision NextRevision() const { return {revision_ + 1, pending_count_}; }
  void FillPrev(const Item& item, Change* change) const;

  LeaseKeys* leases_;
  const size_t txn_range_keys_;
  KeyIndex index_;
  RecordCache cache_;
  RecentChanges recent_;
  bool needs_previous_ = true;  // See SetNeedsPrevious().
  RevisionEnds ends_;
  ObsoleteRecords obsolete_;
  PutTotals puts_;
  int64_t revision_ = 1;
  int32_t pending_count_ = 0;              // Keys changed by the request that runs.
  bool writing_ = false;                   // One runs.
  WriteTotals written_, pending_written_;  // The second is of the request that runs.

  int64_t compact_revision_ = 0;
  bool compacting_ = false;
  // The compaction goes round: from the cursor to the last key, then from the first key to the stop.
  // A compaction that comes while one is under way only moves the stop to the cursor.
  std::string compact_cursor_, compact_stop_;
  bool compact_wrapped_ = false;
};

}  // namespace keyway::mvcc
