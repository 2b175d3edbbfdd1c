// SPDX-License-Identifier: Apache-2.0
//
// Which old changes lagging watches get next, and what must be read for them.
#include <algorithm>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "kernel/base/check.h"
#include "kernel/watch/watch_hub.h"

namespace keyway::watch {
namespace {

constexpr size_t kWorkPerChange = 4;  // Of Step().
constexpr size_t kPrevReads = 1000;   // Previous records asked for at a time.

}  // namespace

// The watch whose next revision the next slice should start from: mostly the one furthest behind, which
// brings all others with it; sometimes the next in turn, so that none starves. Null if no ready watch is
// `in_memory` (or, else, beyond it).
Watch* WatchHub::Pick(bool in_memory) {
  const WatchRegistry::Order& ready = registry_.ready();
  const WatchRegistry::Order::value_type edge(source_->recent_from(), 0);
  const auto begin = in_memory ? ready.lower_bound(edge) : ready.begin();
  const auto end = in_memory ? ready.end() : ready.lower_bound(edge);
  if (begin == end) return nullptr;
  auto picked = begin;
  if (++picks_ % 4 == 0) {
    if (*begin <= swept_) picked = ready.upper_bound(swept_);
    if (picked == end || picked == ready.end() || (!in_memory && !(*picked < edge))) picked = begin;
    swept_ = {picked->first, UINT64_MAX};  // However many want that revision.
  }
  return registry_.Find(picked->second);
}

// What was read goes on its way, unless something else is; then Step() sees to it.
void WatchHub::ServeReturned(size_t* work) {
  if (run_.stage != Stage::kIdle || fall_.to != 0 || unasked_ != 0) return;
  // A compaction may have come before the read: whoever is behind it would miss what is gone.
  has_lost_ = true;
  if (!CancelCompacted(work)) return;
  Start(std::exchange(slot_.slice, {}), /*is_new=*/false, /*has_slot=*/true);
  GoOn(work);
}

bool WatchHub::WakeWaiting(size_t count) {
  for (; count != 0; --count) {
    const uint64_t id = outbox_.TakeWaiting();
    if (id == 0) return true;
    Watch* const watch = registry_.Find(id);
    if (watch == nullptr) continue;
    watch->waits_for_room = false;
    registry_.UpdateReady(watch);
  }
  return false;
}

bool WatchHub::Step(size_t changes_max) {
  size_t work = std::max<size_t>(changes_max, 1) * kWorkPerChange;
  if (!GoOn(&work) || !CancelCompacted(&work)) return true;
  const bool has_woken_all = WakeWaiting(std::max<size_t>(changes_max, 1));
  if (slot_.state == Slot::State::kReturned && !(slot_.was_served && RecentIsWanted())) {
    ServeReturned(&work);
  } else {
    while (IsUnblockDue()) {
      if (work == 0) return true;
      --work;
      const auto [next_revision, id] = *registry_.blocked().begin();
      registry_.MoveTo(registry_.Find(id), next_revision);
    }
    unblocks_ = false;
    if (const Watch* first = Pick(true)) StartRecent(*first, std::max<size_t>(changes_max, 1));
  }
  if (!GoOn(&work) || !progress_.Step(revision_, &work) || !matcher_.Sweep(&work) || !trash_.Sweep(&work))
    return true;
  return !has_woken_all || slot_.state == Slot::State::kReturned || IsUnblockDue() || RecentIsWanted();
}

void WatchHub::StartRecent(const Watch& first, size_t changes_max) {
  Slice slice = trash_.TakeEmpty();
  slice.from = first.next_revision;
  slice.reached = EndOfSlice(slice.from, changes_max);
  Start(std::move(slice), /*is_new=*/false, /*has_slot=*/false);
}

bool WatchHub::HistoryIsWanted() const {
  const WatchRegistry::Order& ready = registry_.ready();
  return !ready.empty() && ready.begin()->first < source_->recent_from();
}

bool WatchHub::RecentIsWanted() const {
  const WatchRegistry::Order& ready = registry_.ready();
  return !ready.empty() && ready.rbegin()->first >= source_->recent_from();
}

// Until that watch has moved or gone, or a slice has taken the slot for it: which may be many steps away.
bool WatchHub::RecentIsNext() const {
  const WatchRegistry::Order::value_type& place = slot_.next_in_line;
  if (slot_.had_recent || place.first < source_->recent_from()) return false;
  return registry_.ready().contains(place) || registry_.blocked().contains(place);
}

std::optional<HistoryRead> WatchHub::NextHistoryRead() {
  if (slot_.state != Slot::State::kIdle || RecentIsNext()) return std::nullopt;
  if (registry_.ready().empty() && registry_.blocked().empty()) return std::nullopt;
  const Watch* first = nullptr;
  if (HistoryIsWanted()) {
    has_lost_ = true;
    size_t work = work_per_call_;
    if (!CancelCompacted(&work)) return std::nullopt;
    first = Pick(false);
  }
  slot_.had_recent = false;
  if (first == nullptr) {
    FreeSlot();  // Whoever made way for the history need not any more.
    return std::nullopt;
  }
  slot_.read = HistoryRead();
  slot_.read.from = first->next_revision;
  slot_.read.revisions_max = size_t{1} << first->read_ahead_log2;
  slot_.read.to = std::min(source_->recent_from(), revision_ + 1);
  KW_CHECK(slot_.read.from < slot_.read.to);
  slot_.state = Slot::State::kHistory;
  return slot_.read;
}

std::shared_ptr<KeyFilter> WatchHub::MakeFilter(int64_t revision) const {
  auto filter = std::make_shared<KeyFilter>();
  absl::flat_hash_set<const Group*> groups;
  for (const auto& [next_revision, id] : registry_.lagging()) {
    if (next_revision > revision) break;
    const Watch* const watch = registry_.Find(id);
    const Group* const group = watch->group;
    if (group->single && !watch->may_take()) continue;  // Its value could displace those of watches that can go on.
    if (next_revision >= slot_.read.from && groups.insert(group).second) filter->Add(*group);
  }
  return filter;
}

size_t WatchHub::OnHistoryTooLarge(int64_t revision, std::string_view key) {
  OnReadFailed();
  std::vector<Watch*> canceled;
  for (const auto& [next_revision, id] : registry_.lagging()) {
    if (next_revision > revision) break;
    Watch* const watch = registry_.Find(id);
    const Group& group = *watch->group;
    const bool has_key = !group.single && group.start() <= key && (group.unbounded() || key < group.end());
    // A watch that is further behind first receives the revisions before this one.
    if (!has_key || next_revision < slot_.read.from) continue;
    // A delete runs in key order, so the ranges that start first have the most events. The others may fit without them.
    if (!canceled.empty() && group.start() < canceled.front()->group->start()) canceled.clear();
    if (canceled.empty() || group.start() == canceled.front()->group->start()) canceled.push_back(watch);
  }
  for (Watch* const watch : canceled) Cancel(watch, Failure(KW_DETAIL_COMPACTED), revision + 1);
  return canceled.size();
}

void WatchHub::OnHistory(std::vector<mvcc::Change> changes, int64_t reached,
                         std::shared_ptr<const KeyFilter> maybe_filter) {
  KW_CHECK(slot_.state == Slot::State::kHistory);
  KW_CHECK(reached >= slot_.read.from && reached < slot_.read.to);
  slot_.slice.from = slot_.read.from;
  slot_.slice.reached = reached;
  slot_.slice.is_history = slot_.slice.is_whole = true;
  slot_.slice.changes = std::move(changes);
  slot_.slice.maybe_filter = std::move(maybe_filter);
  slot_.state = Slot::State::kReturned;
  size_t work = work_per_call_;
  ServeReturned(&work);
}

std::vector<mvcc::Revision> WatchHub::NextPrevReads() {
  std::vector<mvcc::Revision> reads;
  if (slot_.state != Slot::State::kPrevWanted) return reads;
  if (registry_.blocked().empty()) {  // Whoever waited has gone.
    FreeSlot();
    return reads;
  }
  slot_.reading.clear();
  const Slice& slice = slot_.slice;
  const size_t end = std::min(slice.items.size(), slot_.next + 16 * kWorkPerCall);
  for (; slot_.next < end && reads.size() < kPrevReads; ++slot_.next) {
    if (!slice.items[slot_.next].asked) continue;
    slot_.reading.push_back(static_cast<uint32_t>(slot_.next));
    reads.push_back(slice.changes[slot_.next].prev_revision);
  }
  if (reads.empty()) return reads;  // The next call looks further.
  if (slot_.first_revision == 0) slot_.first_revision = slice.main(slot_.reading[0]);
  slot_.state = Slot::State::kPrev;
  return reads;
}

void WatchHub::OnPrevRecords(std::vector<SharedBytes> records) {
  KW_CHECK(slot_.state == Slot::State::kPrev);
  KW_CHECK(!records.empty() && records.size() <= slot_.reading.size());
  Slice& slice = slot_.slice;
  for (size_t i = 0; i < records.size(); ++i) {
    slice.items[slot_.reading[i]].asked = false;
    slice.SetPrev(slot_.reading[i], std::move(records[i]));
    slice.prev_bytes += MeasurePrev(slice.changes[slot_.reading[i]].prev);
  }
  slice.asked -= records.size();
  const size_t last = slot_.reading[records.size() - 1];
  slot_.next = last + 1;
  // Some revision must be complete, or else nobody would get further.
  if (slice.asked > 0 && slice.main(last) == slot_.first_revision && slice.prev_bytes <= slot_.prev_bytes_max) {
    slot_.state = Slot::State::kPrevWanted;
    return;
  }
  slot_.state = Slot::State::kReturned;
  size_t work = work_per_call_;
  ServeReturned(&work);
}

void WatchHub::OnReadFailed() {
  KW_CHECK(slot_.state == Slot::State::kHistory || slot_.state == Slot::State::kPrev);
  FreeSlot();
}

void WatchHub::FreeSlot() {
  slot_.state = Slot::State::kIdle;
  trash_.Add(std::exchange(slot_.slice, {}));
  unblocks_ = true;
  const auto waiting = registry_.blocked().lower_bound({source_->recent_from(), 0});
  slot_.next_in_line = waiting == registry_.blocked().end() ? WatchRegistry::Order::value_type() : *waiting;
}

}  // namespace keyway::watch
