// SPDX-License-Identifier: Apache-2.0
//
// Source of the order of filter, sort and limit: etcd 3.7 server/etcdserver/txn/range.go.
#include "kernel/mvcc/range_scan.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "kernel/base/check.h"

namespace keyway::mvcc {
namespace {

// What a value counts as that is to be read and sorted: a step then has some dozens of them, however large they are.
constexpr size_t kUnknownValueBytes = 16u << 10;
constexpr size_t kSortedBytesMax = 4u << 20;  // At once.
constexpr size_t kKeysOfMergedValue = 4;      // It is compared with ten others, which lie anywhere.

bool IsDefaultOrder(const kw_range& range) {
  return range.sort_order == KW_ORDER_NONE ||
         (range.sort_target == KW_SORT_KEY && range.sort_order == KW_ORDER_ASCEND);
}

// Returns whether a range is a list, or a page of one. A list must not change the cache.
bool IsList(const KeyIndex& index, const kw_range& range) {
  constexpr int64_t kShortKeysMax = 256;
  if (range.end.len == 0) return false;
  if (range.revision > 0) return true;
  if (range.limit > 0 && range.limit <= kShortKeysMax) return false;
  return index.SumLive(index.SpanOf(ToView(range.key), ToView(range.end))).keys > kShortKeysMax;
}

bool IsSorted(const kw_range& range) {
  return range.sort_target != KW_SORT_KEY || range.sort_order == KW_ORDER_DESCEND;
}

}  // namespace

bool HasFilters(const kw_range& range) {
  return range.mod_min != 0 || range.mod_max != 0 || range.create_min != 0 || range.create_max != 0;
}

bool MatchesFilters(const kw_range& range, const VersionInfo& info) {
  int64_t mod = info.revision.main, create = info.create_revision;
  return (range.mod_max == 0 || mod <= range.mod_max) && (range.mod_min == 0 || mod >= range.mod_min) &&
         (range.create_max == 0 || create <= range.create_max) &&
         (range.create_min == 0 || create >= range.create_min);
}

bool NeedsRecords(const kw_range& range) {
  if (range.flags & KW_RANGE_COUNT_ONLY) return false;
  return !(range.flags & KW_RANGE_KEYS_ONLY) || range.sort_target == KW_SORT_VALUE;
}

bool DropHeld(size_t keys_max, Reply* reply) {
  constexpr size_t kDropsPerKey = 16;
  const size_t keys = std::clamp<size_t>(keys_max, 1, reply->held.size() + 1);
  const size_t count = std::min(reply->held.size(), keys * kDropsPerKey);
  reply->held.resize(reply->held.size() - count);
  if (reply->held.empty()) reply->record_bytes = 0;
  return reply->held.empty();
}

RangeScan::RangeScan(Mvcc* mvcc, const kw_range& range, Revision end, Reply* reply,
                     const RunRecords* maybe_records)
    : mvcc_(mvcc),
      range_(range),
      end_(end),
      reply_(reply),
      maybe_records_(maybe_records),
      count_only_(range.flags & KW_RANGE_COUNT_ONLY),
      keys_only_(range.flags & KW_RANGE_KEYS_ONLY),
      index_only_(!NeedsRecords(range)),
      sorted_(IsSorted(range)),
      is_list_(!count_only_ && !index_only_ && IsList(mvcc->index_, range)),
      bytes_(range.key.len + range.end.len),
      cursor_(ToView(range.key)) {
  if (range.limit <= 0) return;
  constexpr uint64_t kCutMax = 1000;
  limit_ = static_cast<uint64_t>(range.limit);
  is_cut_ = sorted_ && limit_ <= kCutMax;
  if (!sorted_) {
    window_max_ = limit_;
  } else if (IsDefaultOrder(range) && !HasFilters(range)) {
    window_max_ = limit_ + 1;
  }
}

Progress RangeScan::Step(size_t keys_max) {
  keys_left_ = std::max<size_t>(keys_max, 1);
  if (!missing_.empty()) return Progress::kBlocked;
  if (phase_ == Phase::kCollect) {
    if (sorted_ && !StartRun()) return Progress::kMore;
    size_t used = Collect(keys_left_);
    reply_->visited_keys += used;
    if (ended_) phase_ = sorted_ ? Phase::kMerge : Phase::kCopy;
    if (sorted_ && missing_.empty()) SortRun();
    keys_left_ -= std::min(keys_left_, used);
    ChargeBytes();
    if (!missing_.empty()) return Progress::kBlocked;
    if (phase_ == Phase::kCollect || (phase_ == Phase::kMerge && keys_left_ == 0)) return Progress::kMore;
  }
  if (phase_ == Phase::kMerge) {
    Merge();
    if (!missing_.empty()) return Progress::kBlocked;
  }
  if (phase_ == Phase::kCopy) Copy();
  if (phase_ == Phase::kFree) Free();
  return phase_ == Phase::kDone ? Progress::kDone : Progress::kMore;
}

void RangeScan::ChargeBytes() {
  keys_left_ -= std::min(keys_left_, bytes_ / kBytesPerReadKey);
  bytes_ %= kBytesPerReadKey;
}

// Visits up to `budget` keys (4 x as many when they are only counted). Returns how much it used.
size_t RangeScan::Collect(size_t budget) {
  const KeyIndex& index = mvcc_->index_;
  if (range_.end.len == 0) {
    if (const std::optional<Item> item = index.Find(cursor_)) Visit(*item);
    ended_ = true;
    return 1;
  }
  KeyIndex::Span span = index.SpanOf(cursor_, ToView(range_.end));
  const size_t quarters_max = std::min(budget, SIZE_MAX / 4) * 4;
  size_t quarters = 0;
  while (!span.empty() && quarters < quarters_max && !ended_) {
    if (full_ || count_only_) {
      count_ += index.CountLive(&span, end_, quarters_max, &quarters);
      continue;
    }
    const int64_t count_before = count_;
    quarters += 4 * CollectBatch(&span, (quarters_max - quarters + 3) / 4);
    if (bytes_ / kBytesPerReadKey >= budget) break;
    // More deleted keys may follow.
    if (count_ == count_before && span.begin.slot == 0)
      index.SkipAbsent(&span, end_, quarters_max, &quarters);
  }
  if (span.empty()) ended_ = true;
  if (!ended_) index.CopyKey(span.begin, &cursor_);
  return 1 + quarters / 4;
}

// Visits the first keys of `span`, within one leaf, and returns their number. It is less than `count_max` if their
// bytes are enough for this step, but at least one.
size_t RangeScan::CollectBatch(KeyIndex::Span* span, size_t count_max) {
  const KeyIndex& index = mvcc_->index_;
  // One key behind the window tells whether there are more.
  if (!HasFilters(range_) && window_max_ - matched_ < count_max) count_max = window_max_ - matched_ + 1;
  count_max = std::min(count_max, kBatch);
  absl::InlinedVector<Item, kBatch> items;
  const bool takes_records = !index_only_ && !is_cut_;
  do {
    items.push_back(index.ItemAt(span->begin));
    if (takes_records) mvcc_->cache_.PrefetchSlot(items.back());
    span->begin = index.Next(span->begin);
  } while (items.size() < count_max && !span->empty() && span->begin.slot != 0);
  if (!span->empty() && span->begin.slot == 0) index.PrefetchLeaf(span->begin);
  if (takes_records) {
    for (const Item& item : items) mvcc_->cache_.PrefetchRecord(item);
  }
  const size_t bytes_max = std::min(keys_left_, SIZE_MAX / kBytesPerReadKey) * kBytesPerReadKey;
  size_t visited = 0;
  do {
    Visit(items[visited++]);
  } while (visited < items.size() && !ended_ && bytes_ < bytes_max);
  if (visited < items.size()) span->begin = items[visited].position();
  return visited;
}

void RangeScan::Visit(const Item& item) {
  VersionInfo info;
  if (!item.Before(end_, &info)) return;
  ++count_;
  if (count_only_ || full_ || !MatchesFilters(range_, info)) return;
  if (matched_ == window_max_) {
    full_ = true;
    if (range_.flags & KW_RANGE_NO_COUNT) ended_ = true;
    return;
  }
  ++matched_;
  if (sorted_) {
    AddEntry(item, info);
  } else {
    AddPlain(item, info);
  }
}

SharedBytes RangeScan::FindRecord(const Item& item, Revision revision) const {
  return maybe_records_ == nullptr ? mvcc_->FindRecord(item, revision) : maybe_records_->Find(item, revision);
}

RecordFields RangeScan::FieldsWithoutValue(const Item& item, const VersionInfo& info,
                                           std::string* key) const {
  mvcc_->index_.CopyKey(item.position(), key);
  return {.key = *key,
          .create_revision = info.create_revision,
          .mod_revision = info.revision.main,
          .version = info.version};
}

void RangeScan::AddPlain(const Item& item, const VersionInfo& info) {
  if (index_only_) return Put(EncodeKeyOnly(FieldsWithoutValue(item, info, &cursor_)));
  SharedBytes record = FindRecord(item, info.revision);
  if (record.has_value()) {
    if (!is_list_) mvcc_->cache_.MarkUsed(item);
    EmitRecord(std::move(record));
    return;
  }
  missing_.push_back(info.revision);
  missing_at_.push_back(out_.size());
  Put({});
}

void RangeScan::AddEntry(const Item& item, const VersionInfo& info) {
  Entry entry;
  entry.order = entry_count_++;
  entry.revision = info.revision;
  switch (range_.sort_target) {
    case KW_SORT_VERSION:
      entry.number = info.version;
      break;
    case KW_SORT_CREATE:
      entry.number = info.create_revision;
      break;
    case KW_SORT_MOD:
      entry.number = info.revision.main;
      break;
    default:
      entry.number = entry.order;  // The key; or the value, which is compared itself.
  }
  // What the limit leaves out is not kept.
  if (sorted_count_ == limit_ && !is_by_value() && !Before(entry, runs_.back()[limit_ - 1])) return;
  if (is_cut_ && !is_by_value()) {
    entry.pending = item.position();
  } else {
    TakeRecord(item, info, &entry);
  }
  if (is_by_value() && !entry.record.has_value()) {
    missing_.push_back(info.revision);
    missing_at_.push_back(runs_.back().size());
  }
  if (is_by_value()) bytes_ += entry.record.has_value() ? entry.record.size() : kUnknownValueBytes;
  if (index_only_) bytes_ += mvcc_->index_.KeySize(item.position());
  reply_->record_bytes += sizeof(Entry);
  runs_.back().push_back(std::move(entry));
}

void RangeScan::TakeRecord(const Item& item, const VersionInfo& info, Entry* entry) {
  if (index_only_) {
    std::string key;
    SetEntryRecord(entry, EncodeRecord(FieldsWithoutValue(item, info, &key)));
  } else if (SharedBytes record = FindRecord(item, info.revision); record.has_value()) {
    SetEntryRecord(entry, std::move(record));
  }
}

void RangeScan::SetEntryRecord(Entry* entry, SharedBytes record) {
  if (is_by_value()) {
    RecordFields fields;
    KW_CHECK(DecodeRecord(record.view(), &fields));
    entry->value = ToSlice(fields.value);
  }
  reply_->record_bytes += record.size();
  entry->record = std::move(record);
}

bool RangeScan::Before(const Entry& a, const Entry& b) const {
  const bool descends = range_.sort_order == KW_ORDER_DESCEND;
  if (is_by_value()) {
    bytes_ += std::min(a.value.len, b.value.len) / 2;  // Faster than a copy.
    int order = ToView(a.value).compare(ToView(b.value));
    if (order != 0) return descends ? order > 0 : order < 0;
  } else if (a.number != b.number) {
    return descends ? a.number > b.number : a.number < b.number;
  }
  return a.order < b.order;
}

// What the reply has taken over is not in the entry any more.
void RangeScan::Uncount(const Entry& entry) { reply_->record_bytes -= sizeof(Entry) + entry.record.size(); }

// False: the last one is not sorted yet.
bool RangeScan::StartRun() {
  if (!SortRun()) return false;
  if (!runs_.empty() && is_cut_) return true;
  runs_.emplace_back();
  sorted_count_ = 0;
  return true;
}

// How large values are is known only when they have been read. If a sort may compare megabytes, they go to their places
// one by one. False: the step is over before that.
bool RangeScan::InsertLarge() {
  std::vector<Entry>& run = runs_.back();
  auto next = run.begin() + static_cast<ptrdiff_t>(sorted_count_);
  const auto is_large = [&run](const Entry& entry) { return entry.value.len * run.size() > kSortedBytesMax; };
  if (std::none_of(next, run.end(), is_large)) return true;
  const auto before = [this](const Entry& a, const Entry& b) { return Before(a, b); };
  for (; next != run.end(); ++next, ++sorted_count_, ChargeBytes()) {
    if (keys_left_ == 0) return false;
    keys_left_ -= std::min(keys_left_, kKeysOfMergedValue + sorted_count_ / 64);
    std::rotate(std::upper_bound(run.begin(), next, *next, before), next, next + 1);
  }
  return true;
}

// Sorts what the last slice collected, now that no value is missing. What the limit leaves out is given up at once:
// many reads may be under way. False: it goes on in the next step.
bool RangeScan::SortRun() {
  if (runs_.empty()) return true;
  if (is_by_value() && !InsertLarge()) return false;
  std::vector<Entry>& run = runs_.back();
  const auto before = [this](const Entry& a, const Entry& b) { return Before(a, b); };
  const auto fresh = run.begin() + static_cast<ptrdiff_t>(sorted_count_);
  auto end = run.end();
  if (run.size() - sorted_count_ > limit_) {
    end = fresh + static_cast<ptrdiff_t>(limit_);
    std::partial_sort(fresh, end, run.end(), before);
  } else if (!std::is_sorted(fresh, end, before)) {
    std::sort(fresh, end, before);
  }
  std::inplace_merge(run.begin(), fresh, end, before);
  for (; run.size() > limit_; run.pop_back()) Uncount(run.back());
  for (Entry& entry : run) {
    if (entry.pending == Position()) continue;
    const Item item = mvcc_->index_.ItemAt(std::exchange(entry.pending, {}));
    VersionInfo info;
    if (item.Before(end_, &info)) TakeRecord(item, info, &entry);
  }
  run.shrink_to_fit();
  if (run.empty()) runs_.pop_back();
  sorted_count_ = runs_.empty() ? 0 : runs_.back().size();
  return true;
}

void RangeScan::Merge() {
  auto later = [this](const auto& a, const auto& b) {
    return Before(runs_[b.first][b.second], runs_[a.first][a.second]);
  };
  if (heaped_count_ == 0 && !SortRun()) return;
  const size_t keys_of_one = is_by_value() ? kKeysOfMergedValue : 1;
  // Of values that are not in memory a run has some dozens: there may be 30,000 runs.
  for (; heaped_count_ < runs_.size(); ChargeBytes()) {
    if (keys_left_ == 0) return;
    keys_left_ -= std::min(keys_left_, keys_of_one);
    heads_.push_back({heaped_count_++, 0});
    std::push_heap(heads_.begin(), heads_.end(), later);
  }
  for (; keys_left_ > 0 && !heads_.empty() && out_.size() < limit_; ChargeBytes()) {
    keys_left_ -= std::min(keys_left_, keys_of_one);
    std::pop_heap(heads_.begin(), heads_.end(), later);
    auto& [run, next] = heads_.back();
    Emit(&runs_[run][next]);
    if (++next == runs_[run].size()) {
      heads_.pop_back();
    } else {
      std::push_heap(heads_.begin(), heads_.end(), later);
    }
  }
  if (heads_.empty() || out_.size() >= limit_) phase_ = Phase::kCopy;
}

void RangeScan::Emit(Entry* entry) {
  if (!entry->record.has_value()) {
    missing_.push_back(entry->revision);
    missing_at_.push_back(out_.size());
    Put({});
  } else if (keys_only_ && is_by_value()) {
    RecordFields fields;
    KW_CHECK(DecodeRecord(entry->record.view(), &fields));
    fields.value = {};
    Put(EncodeKeyOnly(fields));
  } else {
    EmitRecord(std::move(entry->record));
  }
}

void RangeScan::Copy() {
  constexpr size_t kCopiesPerKey = 16;
  if (records_ == nullptr) records_ = reply_->arena.NewRaw<kw_slice>(out_.size());
  const size_t count = std::min(out_.size() - copied_, std::max<size_t>(keys_left_, 1) * kCopiesPerKey);
  std::copy_n(out_.data() + copied_, count, records_ + copied_);
  copied_ += count;
  keys_left_ -= std::min(keys_left_, count / kCopiesPerKey);
  if (copied_ == out_.size()) phase_ = Phase::kFree;
}

void RangeScan::Free() {
  for (size_t freed = 0; !runs_.empty(); runs_.pop_back()) {
    if (freed > 0 && freed + runs_.back().size() > keys_left_) return;
    freed += runs_.back().size();
    for (const Entry& entry : runs_.back()) Uncount(entry);
  }
  phase_ = Phase::kDone;
}

bool RangeScan::Discard(size_t keys_max) {
  keys_left_ = keys_max;
  Free();
  return runs_.empty();
}

void RangeScan::Put(kw_slice record) {
  ReserveRecords(&out_, reply_, [this] { return std::min<uint64_t>(limit_, mvcc_->index_.item_count()); });
  out_.push_back(record);
}

void RangeScan::EmitRecord(SharedBytes record) {
  Put(record.slice());
  if (!sorted_) reply_->record_bytes += record.size();
  reply_->held.push_back(std::move(record));
}

kw_slice RangeScan::EncodeKeyOnly(const RecordFields& fields) {
  size_t size = RecordSize(fields);
  bytes_ += size;
  // In words: the arena zeroes element by element.
  char* bytes = reinterpret_cast<char*>(reply_->arena.NewArray<uint64_t>((size + 7) / 8));
  WriteRecord(fields, bytes);
  return ToSlice({bytes, size});
}

bool RangeScan::Resume(std::vector<SharedBytes> records) {
  KW_CHECK(!records.empty() && records.size() <= missing_.size());
  for (size_t i = 0; i < records.size(); ++i) {
    if (!(is_list_ ? Mvcc::IsRecordOf(missing_[i], records[i]) : mvcc_->TakeRead(missing_[i], records[i])))
      return false;
    if (is_by_value()) {  // All are read before they are sorted.
      SetEntryRecord(&runs_.back()[missing_at_[i]], std::move(records[i]));
    } else {
      out_[missing_at_[i]] = records[i].slice();
      reply_->record_bytes += records[i].size();
      reply_->held.push_back(std::move(records[i]));
    }
  }
  const auto count = static_cast<ptrdiff_t>(records.size());
  missing_.erase(missing_.begin(), missing_.begin() + count);
  missing_at_.erase(missing_at_.begin(), missing_at_.begin() + count);
  return true;
}

void RangeScan::Finish(kw_op_result* result) {
  KW_CHECK(phase_ == Phase::kDone && missing_.empty());
  bool more = full_ || (sorted_ && matched_ > limit_);
  result->kind = KW_OP_RANGE;
  result->flags = more ? KW_RESULT_MORE : 0;
  result->count = range_.flags & KW_RANGE_NO_COUNT && !count_only_ ? 0 : count_;
  result->record_count = out_.size();
  result->records = records_;
}

}  // namespace keyway::mvcc
