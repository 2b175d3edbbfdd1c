// SPDX-License-Identifier: Apache-2.0
//
// The way of a slice: match, give it to the watches, look which previous records are missing.
#include <algorithm>
#include <bit>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/watch/watch_hub.h"

namespace keyway::watch {
namespace {

constexpr size_t kPublishedChanges = 4096;  // In one slice for synced watches.
constexpr size_t kWorkToLag = 8;            // A watch enters the orders of those that lag.
constexpr size_t kWorkToCancel = 32;        // It leaves all of them, and its range the tree.
constexpr size_t kLookAhead = 8;            // Watches: they have left the cache since the last event.

// `watch` was given `slice`, of the history, up to before `stop` (0: all). What it does not take is read again.
void AdaptReadAhead(const Slice& slice, int64_t stop, Watch* watch) {
  const uint64_t log2 =
      stop == 0 ? watch->read_ahead_log2 + 1 : std::bit_width(static_cast<uint64_t>(stop - slice.from));
  watch->read_ahead_log2 = static_cast<uint8_t>(std::min<uint64_t>(log2, kReadAheadLog2Max));
}

}  // namespace

void WatchHub::Start(Slice slice, bool is_new, bool has_slot) {
  KW_CHECK(run_.stage == Stage::kIdle);
  const int64_t from = slice.from;
  if (!is_new) slot_.was_served = has_slot;
  matcher_.Start(std::move(slice));
  run_ = {.stage = Stage::kMatch,
          .is_new = is_new,
          .has_slot = has_slot,
          .number = run_.number + 1,
          .cursor = {from, 0}};
}

// Returns what all changes of [from, the result] are that fit into a slice: whole revisions, at least one.
int64_t WatchHub::EndOfSlice(int64_t from, size_t changes_max) const {
  changes_max = std::min(changes_max, 1 + kMatchesPerSlice / (1 + registry_.range_count()));
  const std::deque<mvcc::Change>& recent = source_->recent();
  const size_t at = FirstAfter(recent, {from - 1, kLastSub});
  if (recent.size() - at <= changes_max) return revision_;
  const int64_t cut = recent[at + changes_max].revision.main;
  return std::min(revision_, std::max(cut - 1, recent[at].revision.main));
}

void WatchHub::StartNew() {
  if (registry_.size() == registry_.lagging().size()) {  // They read it later.
    given_ = revision_;
    return;
  }
  Slice slice = trash_.TakeEmpty();
  slice.from = given_ + 1;
  slice.reached = EndOfSlice(slice.from, kPublishedChanges);
  slice.is_new = true;
  Start(std::move(slice), /*is_new=*/true, /*has_slot=*/false);
}

bool WatchHub::Serve(size_t* work) {
  if (run_.stage == Stage::kMatch) {
    const SliceMatcher::Progress progress = matcher_.Match(work);
    if (progress == SliceMatcher::Progress::kMore) return false;
    if (progress == SliceMatcher::Progress::kLost) {
      GiveUpSlice();
      return true;
    }
    run_.stage = Stage::kGive;
  }
  if (run_.stage == Stage::kGive) {
    if (!(run_.is_new ? GiveToSynced(work) : GiveToLagging(work))) return false;
    run_.stage = Stage::kMissing;
  }
  const bool is_narrow = slot_.is_narrow && matcher_.slice().prev_bytes == 0;
  if (!run_.is_new && !matcher_.AskForMissing(is_narrow, work)) return false;
  EndSlice();
  matcher_.Sweep(work);
  return true;
}

bool WatchHub::GiveToSynced(size_t* work) {
  const int64_t reached = matcher_.slice().reached;
  for (; run_.group < matcher_.groups().size(); ++run_.group, run_.watch = 0) {
    Group* group = matcher_.groups()[run_.group];
    // Another watch took the place of one that went since the last step.
    run_.watch = std::min<size_t>(run_.watch, group->first_hole);
    group->first_hole = kNotListed;
    while (run_.watch < group->synced.size()) {
      if (*work == 0) return false;
      Watch* watch = group->synced[run_.watch];
      if (run_.watch + kLookAhead < group->synced.size()) {
        const Watch* const ahead = group->synced[run_.watch + kLookAhead];
        __builtin_prefetch(&ahead->ctx);
        __builtin_prefetch(&ahead->flags);
      }
      const bool is_future = watch->next_revision > reached;
      if (watch->served == run_.number || is_future) {
        --*work;
        ++run_.watch;
        continue;
      }
      const EventList* list = matcher_.ListFor(*group, watch->flags, work);
      if (list == nullptr || *work == 0) return false;
      watch->served = run_.number;
      const int64_t stop = Emit(watch, *list, reached, work);
      if (stop == 0) {
        ++run_.watch;
        continue;
      }
      *work -= std::min(*work, kWorkToLag);
      progress_.OnLagging(*watch);
      registry_.MoveTo(watch, stop);  // Another one is in its place now.
      group->first_hole = kNotListed;
    }
  }
  return true;
}

bool WatchHub::GiveToLagging(size_t* work) {
  const int64_t reached = matcher_.slice().reached;
  for (;;) {
    const auto ready = registry_.ready().upper_bound(run_.cursor);
    const auto blocked = registry_.blocked().upper_bound(run_.cursor);
    const bool has_ready = ready != registry_.ready().end();
    const bool has_blocked = blocked != registry_.blocked().end();
    if (!has_ready && !has_blocked) return true;
    const auto place = has_ready && (!has_blocked || *ready < *blocked) ? *ready : *blocked;
    if (place.first > reached) return true;
    if (*work == 0) return false;
    Watch* watch = registry_.Find(place.second);
    int64_t stop = 0;
    bool waits = false;
    // It was given all it can take, and came in again behind that; or it has to wait for another time.
    if (watch->served == run_.number || !matcher_.Covers(*watch->group)) {
      run_.cursor = place;
      --*work;
      continue;
    }
    if (watch->group->slot == kNotListed) {  // Nothing for it.
      --*work;
    } else {
      EventList* list = matcher_.ListFor(*watch->group, watch->flags, work);
      if (list == nullptr || *work == 0) return false;
      stop = Emit(watch, *list, reached, work);
      waits = stop != 0 && watch->may_take();  // For a previous record.
      const bool is_oversized = waits && stop == list->stop_revision && list->last_prev_bytes > slot_.prev_bytes_max;
      if (is_oversized && slot_.is_bound_temporary) {
        slot_.awaits_memory = true;
      } else if (is_oversized) {
        *work -= std::min(*work, kWorkToCancel);
        Cancel(watch, Failure(KW_DETAIL_COMPACTED), stop + 1);
        ++slot_.oversized_revisions[stop];
        continue;
      }
      list->is_waited_for = list->is_waited_for || waits;
    }
    run_.cursor = place;
    watch->served = run_.number;
    *work -= std::min(*work, kWorkToLag);
    if (matcher_.slice().is_history && !waits) AdaptReadAhead(matcher_.slice(), stop, watch);
    const int64_t next = stop != 0 ? stop : reached + 1;
    if (next <= given_) {
      registry_.MoveTo(watch, next, waits);
    } else {
      registry_.SetSynced(watch);
      watch->next_revision = next;
    }
  }
}

int64_t WatchHub::Emit(Watch* watch, const EventList& list, int64_t reached, size_t* work) {
  const kw_event* const* begin = list.events;
  const kw_event* const* end = list.events + list.count;
  const kw_event* const* stop = end;
  uint64_t cost = list.cost;
  const bool is_old = begin != end && (*begin)->mod_revision < watch->next_revision;
  // Most take the list as it is.
  const bool is_cut = is_old || (list.cost > static_cast<uint64_t>(std::max<int64_t>(watch->credit, 0)));
  *work -= std::min(*work, is_cut ? 1 + list.count / 8 : 1);
  if (is_old) {
    begin = std::partition_point(
        begin, end, [watch](const kw_event* event) { return event->mod_revision < watch->next_revision; });
    cost = 0;
    for (auto at = begin; at != end; ++at) cost += EventCost(**at);
  }
  int64_t stop_revision = list.stop_revision == 0 ? 0 : std::max(list.stop_revision, watch->next_revision);
  if (begin == end) return stop_revision;
  if (watch->may_take() && !outbox_.HasRoom(*watch->sink, watch->delivery)) {
    watch->waits_for_room = true;
    outbox_.Wait(watch->sink, {watch->id, watch->delivery});
  }
  if (!watch->may_take()) return (*begin)->mod_revision;
  uint64_t credit = static_cast<uint64_t>(watch->credit);
  // A revision is delivered whole, also one that is beyond the credit.
  const bool is_beyond = cost > credit;
  if (is_beyond && (*begin)->mod_revision != end[-1]->mod_revision) {
    cost = 0;
    for (stop = begin; stop != end && cost < credit;) {
      int64_t main = (*stop)->mod_revision;
      for (; stop != end && (*stop)->mod_revision == main; ++stop) cost += EventCost(**stop);
    }
  }
  if (stop != end) stop_revision = (*stop)->mod_revision;
  // Some clients go on after the header's revision when they connect again: nothing may be owed below it.
  const int64_t told = stop_revision == 0 ? reached : stop_revision - 1;
  kw_watch_batch* batch =
      outbox_.Add(watch->sink, KW_WATCH_EVENTS, watch->ctx, told, matcher_.maybe_events());
  batch->events = begin;
  batch->event_count = static_cast<size_t>(stop - begin);
  batch->credit_bytes = cost;
  events_ += batch->event_count;
  watch->credit -= static_cast<int64_t>(cost);
  watch->resume_point.MoveBefore(stop[-1]->mod_revision + 1);
  if (on_events) ReportEvents(watch, *batch);
  watch->delivery = watch->sink->sent_deliveries + 1;
  return stop_revision;
}

void WatchHub::EndSlice() {
  using State = Slot::State;
  Slice slice = matcher_.Finish();
  run_.stage = Stage::kIdle;
  if (run_.is_new) {
    given_ = slice.reached;
    return trash_.Add(std::move(slice));
  }
  const bool history_is_next = slot_.had_recent && HistoryIsWanted();
  const bool is_free = slot_.state == State::kIdle && !history_is_next;
  const bool is_full = slice.prev_bytes > slot_.prev_bytes_max;
  if (slice.prev_bytes != 0) slot_.is_narrow = is_full;
  if (slice.asked > 0 && !is_full && (run_.has_slot || is_free)) {
    if (!run_.has_slot) slot_.had_recent = true;
    slot_.slice = std::move(slice);
    slot_.state = State::kPrevWanted;
    slot_.next = 0;
    slot_.first_revision = 0;
    unblocks_ = false;
    return;
  }
  if (run_.has_slot) FreeSlot();
  trash_.Add(std::move(slice));
}

void WatchHub::GiveUpSlice() {
  if (run_.stage == Stage::kIdle) return;
  const bool is_given = run_.is_new && run_.stage == Stage::kGive;
  const int64_t reached = matcher_.slice().reached;
  trash_.Add(matcher_.Finish());
  run_.stage = Stage::kIdle;
  if (run_.has_slot) FreeSlot();
  if (run_.is_new) StartFall(is_given ? reached : 0);
}

void WatchHub::Publish(int64_t revision) {
  KW_CHECK(revision >= revision_);
  revision_ = revision;
  GoOn(&work_of_apply_);
}

// Brings the synced watches up to the store.
bool WatchHub::GoOn(size_t* work) {
  if (unasked_ != 0) return false;
  for (;;) {
    if (run_.stage != Stage::kIdle) {
      if (!Serve(work)) return false;
    } else if (fall_.to != 0) {
      if (!FallBehind(work)) return false;
    } else if (given_ < revision_) {
      StartNew();
    } else {
      return true;
    }
  }
}

void WatchHub::OnCompacted(int64_t) {
  has_lost_ = true;
  CancelCompacted(&work_of_apply_);
}

// Cancels lagging watches that want revisions that may be gone.
bool WatchHub::CancelCompacted(size_t* work) {
  if (!has_lost_) return true;
  // What is still in memory can be delivered, whatever has become of it in the engine.
  const int64_t recent_from = source_->recent_from(), compact_revision = source_->compact_revision();
  if (!lost_.ok()) {
    if (!CancelBefore(registry_.lagging(), recent_from, lost_, 0, work)) return false;
    if (has_lost_previous_ && !CancelBefore(registry_.blocked(), revision_ + 1, lost_, 0, work)) return false;
  } else if (!CancelBefore(registry_.lagging(), std::min(compact_revision, recent_from),
                           Failure(KW_DETAIL_COMPACTED), compact_revision, work)) {
    return false;
  }
  has_lost_ = has_lost_previous_ = false;
  lost_ = {};
  return true;
}

bool WatchHub::CancelBefore(const WatchRegistry::Order& order, int64_t revision, Outcome outcome,
                            int64_t compact_revision, size_t* work) {
  for (; !order.empty() && order.begin()->first < revision; *work -= std::min(*work, kWorkToCancel)) {
    if (*work == 0) return false;
    Cancel(registry_.Find(order.begin()->second), outcome, compact_revision);
  }
  return true;
}

void WatchHub::OnHistoryLost(Outcome outcome) {
  has_lost_previous_ |= slot_.state == Slot::State::kPrev;
  FreeSlot();
  has_lost_ = true;
  lost_ = outcome;
  size_t work = work_per_call_;
  CancelCompacted(&work);
}

void WatchHub::OnRestored(int64_t revision) {
  KW_CHECK(revision >= revision_);
  revision_ = revision;
  GiveUpSlice();
  FreeSlot();
  if (fall_.to == 0) StartFall(0);
  fall_.to = revision_;
  fall_.left = registry_.size();
  size_t work = work_per_call_;
  GoOn(&work);
  OnCompacted(source_->compact_revision());
}

void WatchHub::StartFall(int64_t part) { fall_ = {revision_, registry_.size(), part}; }

bool WatchHub::FallBehind(size_t* work) {
  // Downwards: where a watch ends, only one that was looked at can take its place.
  for (fall_.left = std::min(fall_.left, registry_.size()); fall_.left > 0; --fall_.left, --*work) {
    if (*work == 0) return false;
    Watch* watch = registry_.all()[fall_.left - 1];
    if (watch->lagging) continue;
    const int64_t has = watch->served == run_.number ? std::max(fall_.part, given_) : given_;
    const int64_t next = std::max(watch->next_revision, has + 1);
    if (next > fall_.to) continue;
    progress_.OnLagging(*watch);
    registry_.MoveTo(watch, next);
    *work -= std::min(*work - 1, kWorkToLag);
  }
  given_ = fall_.to;
  fall_ = {};
  return true;
}

}  // namespace keyway::watch
