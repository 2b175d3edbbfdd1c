// SPDX-License-Identifier: Apache-2.0
//
// One range as of one moment, in slices, into the results of a reply. Used by RangeReader and by txns.
// Internal to kernel/mvcc.
//
// Three ways through, as etcd has them:
//   plain    key order: the first `limit` keys that pass the filters go to the reply as they come.
//            The index counts the rest of the range without visiting it.
//   window   sort target other than the key, but no order, and no filters: the first limit + 1 keys are
//            sorted ascending by the target, then cut to the limit.
//   sorted   all keys that pass the filters are sorted, then cut to the limit.
// Equal sort values keep key order.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/reply.h"
#include "kernel/base/reserve.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/run_records.h"

namespace keyway::mvcc {

// To read a key is a quarter of the work to write it.
inline constexpr size_t kBytesPerReadKey = kBytesPerKey / 4;

// Whether a version passes the revision filters of `range`.
bool MatchesFilters(const kw_range& range, const VersionInfo& info);
bool HasFilters(const kw_range& range);
// Whether the records of the range must be read, not only the index.
bool NeedsRecords(const kw_range& range);

// Before each record that is added: ReserveIfMany() for `records`, and as much for what the reply holds.
template <typename Max>
void ReserveRecords(std::vector<kw_slice>* records, Reply* reply, Max records_max) {
  const auto reserved = [&] { return std::min<uint64_t>(records_max(), 1u << 22); };
  if (ReserveIfMany(records, reserved)) reply->held.reserve(reply->held.size() + records->capacity());
}
// Before a read starts anew: gives up what it holds already. False: there is more, after `keys_max` keys.
bool DropHeld(size_t keys_max, Reply* reply);

class RangeScan {
 public:
  // `end`: what was changed before it is read; not compacted, not in the future. The caller watches that it stays so.
  // `maybe_records`: what was read for the txn that this range is of.
  RangeScan(Mvcc* mvcc, const kw_range& range, Revision end, Reply* reply,
            const RunRecords* maybe_records = nullptr);
  Progress Step(size_t keys_max);
  // Of keys_max, what the last step left.
  size_t keys_left() const { return keys_left_; }
  const std::vector<Revision>& missing() const { return missing_; }
  // One record for each of missing(), or for the first ones: then Step() is blocked again. False if one is lost
  // or malformed.
  bool Resume(std::vector<SharedBytes> records);
  // Instead of further steps: gives up about `keys_max` of what it has collected. False: there is more.
  bool Discard(size_t keys_max);
  // After kDone.
  void Finish(kw_op_result* result);

 private:
  struct Entry {
    int64_t number = 0;  // What to sort by,
    kw_slice value{};    // or this.
    Revision revision;
    SharedBytes record;  // KEYS_ONLY: without the value, unless that is what to sort by.
    uint32_t order = 0;  // In key order.
    Position pending;    // Of its key, until the end of the slice, if it has no record before that.
  };
  enum class Phase { kCollect, kMerge, kCopy, kFree, kDone };
  static constexpr size_t kBatch = 32;

  bool is_by_value() const { return range_.sort_target == KW_SORT_VALUE; }
  size_t Collect(size_t budget);
  size_t CollectBatch(KeyIndex::Span* span, size_t count_max);
  void ChargeBytes();
  void Visit(const Item& item);
  SharedBytes FindRecord(const Item& item, Revision revision) const;
  void AddPlain(const Item& item, const VersionInfo& info);
  void AddEntry(const Item& item, const VersionInfo& info);
  void TakeRecord(const Item& item, const VersionInfo& info, Entry* entry);
  void SetEntryRecord(Entry* entry, SharedBytes record);
  bool Before(const Entry& a, const Entry& b) const;
  void Uncount(const Entry& entry);
  bool StartRun();
  bool InsertLarge();
  bool SortRun();
  void Merge();
  void Copy();
  void Free();
  void Emit(Entry* entry);
  void Put(kw_slice record);
  void EmitRecord(SharedBytes record);
  RecordFields FieldsWithoutValue(const Item& item, const VersionInfo& info, std::string* key) const;
  kw_slice EncodeKeyOnly(const RecordFields& fields);

  Mvcc* const mvcc_;
  const kw_range range_;
  const Revision end_;
  Reply* const reply_;
  const RunRecords* const maybe_records_;
  const bool count_only_, keys_only_, index_only_, sorted_, is_list_;
  bool is_cut_ = false;                 // After each slice, to a small limit.
  uint64_t window_max_ = ~uint64_t{0};  // Matching keys to collect.
  uint64_t limit_ = ~uint64_t{0};       // Of them, to return.

  Phase phase_ = Phase::kCollect;
  size_t keys_left_ = 0;      // Of this step.
  mutable size_t bytes_ = 0;  // Copied, compared or to be sorted, and not taken off keys_left_ yet.
  std::string cursor_;        // Next key to visit. While Collect() runs, a buffer.
  int64_t count_ = 0;
  uint64_t matched_ = 0;  // Collected.
  bool full_ = false;     // The window is, and a further match is known.
  bool ended_ = false;    // Nothing more to visit.

  // What each slice collected, sorted; the last one is being collected. They are merged at the end, so no step
  // sorts or moves all. With a small limit there is but one, which is cut to it after each slice.
  std::vector<std::vector<Entry>> runs_;
  size_t sorted_count_ = 0;  // Of the last run, from its begin.
  uint32_t entry_count_ = 0;
  std::vector<std::pair<uint32_t, uint32_t>> heads_;  // A heap of the runs, with the next entry of each.
  uint32_t heaped_count_ = 0;                         // Of runs_.

  std::vector<kw_slice> out_;
  kw_slice* records_ = nullptr;  // The copy of out_ in the reply,
  size_t copied_ = 0;            // as far as it is made.
  std::vector<Revision> missing_;
  std::vector<size_t> missing_at_;  // Index into the last run (sorted by value) or into out_.
};

}  // namespace keyway::mvcc
