// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/slice.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::watch {
namespace {

// Such a put shows no previous version, also if the same txn has deleted one: as etcd.
bool CreatesKey(const mvcc::Change& change) {
  mvcc::RecordFields fields;
  return change.kind == KW_EVENT_PUT && mvcc::DecodeRecord(change.record.view(), &fields) &&
         fields.create_revision == fields.mod_revision;
}

// A live record has a create_revision (field 2, a varint) right after its key.
bool IsTombstone(std::string_view record) {
  constexpr char kCreateRevisionTag = 0x10;
  std::string_view key = mvcc::RecordKey(record);
  const char* end = key.data() + key.size();
  return end == record.data() + record.size() || *end != kCreateRevisionTag;
}

// To hash the key of a change, or to compare it with another.
size_t WorkOf(std::string_view key) { return 1 + key.size() / 128; }

}  // namespace

uint64_t EventCost(const kw_event& event) { return event.record.len + event.prev.len + kEventOverheadBytes; }

size_t FirstAfter(const std::deque<mvcc::Change>& changes, mvcc::Revision revision) {
  size_t span = 1;
  while (span < changes.size() && changes[changes.size() - span].revision > revision) span *= 2;
  const auto begin = changes.end() - static_cast<ptrdiff_t>(std::min(span, changes.size()));
  const auto at = std::partition_point(
      begin, changes.end(), [revision](const mvcc::Change& change) { return !(change.revision > revision); });
  return static_cast<size_t>(at - changes.begin());
}

void Slice::SetPrev(size_t index, SharedBytes record) {
  const bool is_present = record.has_value() && !IsTombstone(record.view());
  items[index].prev_state = is_present ? SliceItem::Prev::kPresent : SliceItem::Prev::kAbsent;
  changes[index].prev = is_present ? std::move(record) : SharedBytes();
}

// ---- SliceMatcher ----

SliceMatcher::~SliceMatcher() {
  Finish();
  size_t work = SIZE_MAX;
  Sweep(&work);
}

void SliceMatcher::Start(Slice slice) {
  KW_CHECK((groups_.empty() || is_stale_) && maybe_events_ == nullptr);
  slice_ = std::move(slice);
  if (slice_.is_whole) slice_.items.reserve(slice_.changes.size());
}

// Copies up to `max` recent changes that are still missing.
SliceMatcher::Progress SliceMatcher::Fill(size_t max) {
  if (slice_.is_whole) return Progress::kDone;
  const std::deque<mvcc::Change>& recent = source_->recent();
  std::vector<mvcc::Change>& changes = slice_.changes;
  const mvcc::Revision last =
      changes.empty() ? mvcc::Revision{slice_.from - 1, kLastSub} : changes.back().revision;
  const bool is_lost = changes.empty() ? source_->recent_from() > slice_.from
                                       : recent.empty() || recent.front().revision > last;
  if (is_lost) return Progress::kLost;
  size_t at = FirstAfter(recent, last);
  if (changes.empty()) {  // So that no later step moves a million of them.
    const size_t end = FirstAfter(recent, {slice_.reached, kLastSub});
    changes.reserve(end - at);
    slice_.items.reserve(end - at);
  }
  for (; max > 0 && at < recent.size() && recent[at].revision.main <= slice_.reached; --max, ++at) {
    changes.push_back(recent[at]);
  }
  if (at < recent.size() && recent[at].revision.main <= slice_.reached) return Progress::kMore;
  slice_.is_whole = true;
  return Progress::kDone;
}

SliceMatcher::Progress SliceMatcher::Match(size_t* work) {
  while (*work > 0) {
    const Progress filled = Fill(*work);
    if (filled == Progress::kLost) return filled;
    if (!Sweep(work)) break;
    while (matched_ < slice_.changes.size() && *work > 0) {
      if (phase_ == Phase::kSurvey) {
        Survey(matched_, work);
      } else if (!MatchOne(matched_, work)) {
        return Progress::kMore;
      }
      ++matched_;
      if (phase_ != Phase::kAll || matches_ <= matches_max_ + kMatchesPerChange * matched_) continue;
      if (slice_.is_new) return Progress::kLost;
      Unlist();
      phase_ = Phase::kSurvey;
      if (!Sweep(work)) return Progress::kMore;
    }
    if (filled != Progress::kDone || matched_ != slice_.changes.size()) continue;
    if (phase_ != Phase::kSurvey) return Progress::kDone;
    Choose();
  }
  return Progress::kMore;
}

void SliceMatcher::Survey(size_t index, size_t* work) {
  const std::string_view key = mvcc::RecordKey(slice_.changes[index].record.view());
  *work -= std::min(*work, WorkOf(key));
  if (index == 0 || key < lowest_) lowest_ = key;
  if (index == 0 || key > highest_) highest_ = key;
}

// Of a crowded slice: whether it is a range among its keys.
bool SliceMatcher::MayMatch(const Group& group) const {
  return !group.single && group.start() <= highest_ && (group.unbounded() || lowest_ < group.end());
}

// The first that wait for the slice. Those that are blocked have asked for the previous records that it has now.
void SliceMatcher::Choose() {
  constexpr size_t kLookedAtMax = 4096;
  const size_t groups_max = kMatchesPerChange + matches_max_ / slice_.changes.size();
  for (const WatchRegistry::Order* order : {&registry_->blocked(), &registry_->ready()}) {
    auto at = order->lower_bound({slice_.from, 0});
    for (size_t looked_at = 0; looked_at < kLookedAtMax && groups_.size() < groups_max; ++looked_at, ++at) {
      if (at == order->end() || at->first > slice_.reached) break;
      Group* const group = registry_->Find(at->second)->group;
      if (group->slot == kNotListed && MayMatch(*group)) List(group);
    }
  }
  chosen_ = groups_.size();
  matched_ = 0;
  phase_ = Phase::kChosen;
}

void SliceMatcher::List(Group* group) {
  if (maybe_events_ == nullptr) {
    maybe_events_ = outbox_->events();
    maybe_events_->Ref();
  }
  group->slot = static_cast<uint32_t>(groups_.size());
  groups_.push_back(group);
  lists_.push_back({});
}

void SliceMatcher::Unlist() {
  is_stale_ = true;
  maybe_last_ = nullptr;
  matched_ = matches_ = 0;
}

bool SliceMatcher::Sweep(size_t* work) {
  for (; is_stale_ && !groups_.empty(); --*work) {
    if (*work == 0) return false;
    registry_->Release(groups_.back());
    groups_.pop_back();
    lists_.pop_back();
  }
  is_stale_ = false;
  if (maybe_old_events_ == nullptr) return true;
  if (!maybe_old_events_->DropIfAlone(work)) return false;
  std::exchange(maybe_old_events_, nullptr)->Unref();
  return true;
}

bool SliceMatcher::MatchOne(size_t index, size_t* work) {
  const mvcc::Change& change = slice_.changes[index];
  KW_CHECK(change.record.has_value());
  KW_CHECK(change.revision.main >= slice_.from && change.revision.main <= slice_.reached);
  KW_CHECK(index == 0 || slice_.changes[index - 1].revision < change.revision);
  if (index == slice_.items.size()) {
    slice_.items.emplace_back().kind = IsTombstone(change.record.view()) ? KW_EVENT_DELETE : KW_EVENT_PUT;
  } else {  // It waited for previous records. Events of that time are gone.
    slice_.items[index].maybe_plain = slice_.items[index].maybe_with_prev = nullptr;
  }
  const std::string_view key = mvcc::RecordKey(change.record.view());
  const auto add = [&](Group* group) {
    ++matches_;
    if (group->slot == kNotListed) List(group);
    group->matched.push_back(static_cast<uint32_t>(index));
  };
  Group* const single = maybe_last_ == nullptr ? registry_->FindSingle(key) : nullptr;
  if (single != nullptr) add(single);
  if (phase_ == Phase::kAll) {
    const size_t before = *work;
    const bool is_done = registry_->MatchRanges(key, std::exchange(maybe_last_, nullptr), [&](Group* group) {
      add(group);
      *work -= std::min(*work, WorkOf(key));
      if (*work == 0) maybe_last_ = group;  // It is listed, and so it stays.
      return *work != 0;
    });
    if (*work == before) *work -= std::min(*work, WorkOf(key));
    return is_done;
  }
  for (size_t i = 0; i < chosen_; ++i) {
    Group* const group = groups_[i];
    if (group->start() <= key && (group->unbounded() || key < group->end())) add(group);
  }
  *work -= std::min(*work, (1 + chosen_) * WorkOf(key));
  return true;
}

Slice SliceMatcher::Finish() {
  Unlist();
  phase_ = Phase::kAll;
  missing_list_ = 0;
  if (maybe_events_ != nullptr) {
    KW_CHECK(maybe_old_events_ == nullptr);  // Match() sweeps before it finds a group.
    maybe_old_events_ = std::exchange(maybe_events_, nullptr);
  }
  return std::exchange(slice_, {});
}

void SliceMatcher::ResolvePrev(size_t index) {
  using Prev = SliceItem::Prev;
  if (slice_.items[index].prev_state != Prev::kUnknown) return;
  mvcc::Change& change = slice_.changes[index];
  // What is compacted may still be in memory. Who is in sync gets it; for the others it is gone, as with etcd.
  if ((!slice_.is_new && change.revision.main <= source_->compact_revision()) || CreatesKey(change)) {
    slice_.items[index].prev_state = Prev::kAbsent;
    return;
  }
  if (!change.prev.has_value()) {
    const std::string_view key = mvcc::RecordKey(change.record.view());
    if (slice_.is_history) change.prev_revision = source_->PreviousVersion(key, change.revision);
    if (change.prev_revision.main == 0) {
      slice_.items[index].prev_state = Prev::kAbsent;
      return;
    }
    change.prev = source_->FindRecord(key, change.prev_revision);
    if (!change.prev.has_value()) {
      slice_.items[index].prev_state = Prev::kMissing;
      return;
    }
  }
  slice_.SetPrev(index, std::move(change.prev));
}

const kw_event* SliceMatcher::EventOf(size_t index, bool with_prev) {
  SliceItem& item = slice_.items[index];
  with_prev = with_prev && item.prev_state == SliceItem::Prev::kPresent;
  const kw_event*& event = with_prev ? item.maybe_with_prev : item.maybe_plain;
  if (event == nullptr) {
    const mvcc::Change& change = slice_.changes[index];
    event = maybe_events_->Add(item.kind, change.revision.main, change.record,
                               with_prev ? change.prev : SharedBytes());
  }
  return event;
}

EventList* SliceMatcher::ListFor(const Group& group, uint32_t flags, size_t* work) {
  KW_DCHECK(group.slot < groups_.size() && groups_[group.slot] == &group);
  EventList*& built = lists_[group.slot][flags];
  if (built == nullptr) built = maybe_events_->Make<EventList>();
  EventList& list = *built;
  if (list.is_built) return &list;
  if (list.events == nullptr) list.events = maybe_events_->NewList(group.matched.size());
  const bool with_prev = (flags & KW_WATCH_PREV_KV) != 0;
  for (; list.next < group.matched.size(); ++list.next) {
    if (*work == 0) return nullptr;
    --*work;
    const uint32_t index = group.matched[list.next];
    if (!Passes(index, flags)) continue;
    if (list.count == 0 || list.events[list.count - 1]->mod_revision != slice_.main(index)) {
      list.whole_count = list.count;
      list.whole_cost = list.cost;
      list.last_prev_bytes = 0;
    }
    if (with_prev) ResolvePrev(index);
    if (with_prev && slice_.items[index].prev_state == SliceItem::Prev::kMissing) {
      // A revision is delivered whole or not at all.
      list.stop_revision = slice_.main(index);
      list.count = list.whole_count;
      list.cost = list.whole_cost;
      break;
    }
    const kw_event* event = EventOf(index, with_prev);
    list.events[list.count++] = event;
    list.cost += EventCost(*event);
    if (with_prev) list.last_prev_bytes += MeasurePrev(slice_.changes[index].prev);
  }
  list.is_built = true;
  return &list;
}

bool SliceMatcher::AskForMissing(bool is_narrow, size_t* work) {
  for (; missing_list_ < lists_.size() * kWays; ++missing_list_) {
    EventList* list = lists_[missing_list_ / kWays][missing_list_ % kWays];
    if (list == nullptr || !list->is_waited_for) continue;
    const std::vector<uint32_t>& matched = groups_[missing_list_ / kWays]->matched;
    for (; list->next < matched.size(); ++list->next) {
      if (*work == 0) return false;
      --*work;
      const uint32_t index = matched[list->next];
      if (is_narrow && slice_.main(index) != list->stop_revision) break;
      SliceItem& item = slice_.items[index];
      if (item.asked || !Passes(index, missing_list_ % kWays)) continue;
      ResolvePrev(index);
      if (item.prev_state != SliceItem::Prev::kMissing) continue;
      item.asked = true;
      ++slice_.asked;
    }
    if (is_narrow) break;
  }
  return true;
}

// ---- SliceTrash ----

void SliceTrash::Add(Slice slice) {
  if (slice.changes.capacity() == 0) return;
  if (slice.changes.capacity() > kSmall) {
    changes_.push_back(std::move(slice.changes));
    return;
  }
  slice.changes.clear();
  slice.items.clear();
  slice.maybe_filter = nullptr;
  empty_ = std::move(slice);
}

Slice SliceTrash::TakeEmpty() {
  Slice slice = std::exchange(empty_, {});
  slice.from = slice.reached = 0;
  slice.asked = 0;
  slice.prev_bytes = 0;
  slice.is_new = slice.is_history = slice.is_whole = false;
  return slice;
}

bool SliceTrash::Sweep(size_t* work) {
  while (!changes_.empty()) {
    if (*work == 0) return false;
    std::vector<mvcc::Change>& last = changes_.back();
    const size_t count = std::min(*work, last.size());
    last.resize(last.size() - count);
    *work -= count;
    if (last.empty()) changes_.pop_back();
  }
  return true;
}

}  // namespace keyway::watch
