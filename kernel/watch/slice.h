// SPDX-License-Identifier: Apache-2.0
//
// A slice: the changes of consecutive whole revisions, on their way to the watches that match them.
// SliceMatcher finds the groups that match, and builds for each way of watching (prev_kv, filters) the
// list of events once, whatever the number of watches. A revision may be a million changes, so each of its
// steps takes what it does off the caller's `work`, and stops when nothing is left of that.
//
// A revision cannot be split, and a thousand ranges may each have all of it: too much for the memory, and for apply to
// wait for. Such a slice is *crowded*. It goes to a few of those ranges only, and the others get it another time.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <limits>
#include <memory>
#include <string_view>
#include <vector>

#include "kernel/mvcc/mvcc.h"
#include "kernel/watch/change_source.h"
#include "kernel/watch/event_store.h"
#include "kernel/watch/key_filter.h"
#include "kernel/watch/watch_registry.h"

namespace keyway::watch {

// Behind all changes of a main revision.
inline constexpr int32_t kLastSub = std::numeric_limits<int32_t>::max();

// What is known of one change beside itself.
struct SliceItem {
  // Of the previous record, which is Change.prev once it is present, and at Change.prev_revision if missing.
  enum class Prev : uint8_t { kUnknown, kAbsent, kPresent, kMissing };

  uint32_t kind = KW_EVENT_PUT;
  Prev prev_state = Prev::kUnknown;  // kMissing: must be read from the engine.
  bool asked = false;                // Its previous record is to be read.
  // Once created, in the EventStore of the run.
  const kw_event* maybe_plain = nullptr;
  const kw_event* maybe_with_prev = nullptr;
};

struct Slice {
  int64_t from = 0, reached = 0;  // Inclusive: every change of these revisions is in it.
  // Changes came from the engine: what their previous versions are must be looked up.
  bool is_history = false;
  bool is_new = false;    // For the synced watches.
  bool is_whole = false;  // `changes` is complete. Else it is filled from the recent changes.
  // If this is set, `changes` has only the keys that pass it, and the slice serves only the watches that it covers.
  std::shared_ptr<const KeyFilter> maybe_filter;
  std::vector<mvcc::Change> changes;
  std::vector<SliceItem> items;  // Of the first changes, as far as they were ever matched.
  size_t asked = 0;              // Of the items.
  uint64_t prev_bytes = 0;       // The memory of the previous records that were read from the engine.

  int64_t main(size_t index) const { return changes[index].revision.main; }
  // Without a value, or a tombstone: there is none.
  void SetPrev(size_t index, SharedBytes record);
};

// The events for one group and one way of watching. The list is in the EventStore.
struct EventList {
  const kw_event** events = nullptr;
  size_t count = 0;
  uint64_t cost = 0;  // Of credit.
  // Events at and after it are left out, as a previous record is missing; 0: all are here.
  int64_t stop_revision = 0;
  bool is_built = false;
  bool is_waited_for = false;  // By a watch that could go on if nothing were missing.
  size_t next = 0;             // The first of the group's matches that was not looked at.
  // Without the last revision:
  size_t whole_count = 0;
  uint64_t whole_cost = 0;
  uint64_t last_prev_bytes = 0;  // The memory of the last revision's previous records, up to the first missing one.
};

// Returns the memory that a previous record takes.
inline uint64_t MeasurePrev(const SharedBytes& record) {
  return record.has_value() ? record.size() + SharedBytes::kOverheadBytes : 0;
}

uint64_t EventCost(const kw_event& event);

class SliceMatcher {
 public:
  // `matches_max`: with more pairs of a change and a group, beyond a few for each change, a slice is crowded.
  SliceMatcher(const ChangeSource* source, WatchRegistry* registry, Outbox* outbox, size_t matches_max)
      : source_(source), registry_(registry), outbox_(outbox), matches_max_(matches_max) {}
  ~SliceMatcher();
  SliceMatcher(const SliceMatcher&) = delete;
  SliceMatcher& operator=(const SliceMatcher&) = delete;

  void Start(Slice slice);
  // Finds the groups. kLost: some changes have left the memory before they were copied; or it is new and crowded. Either
  // way its watches have to lag.
  enum class Progress { kDone, kMore, kLost };
  Progress Match(size_t* work);
  const Slice& slice() const { return slice_; }
  // What its events are in, if any group matches.
  EventStore* maybe_events() const { return maybe_events_; }
  const std::deque<Group*>& groups() const { return groups_; }
  // Whether the slice was matched with this group, as with all unless it is crowded or filtered.
  bool Covers(const Group& group) const {
    if (slice_.maybe_filter != nullptr && !slice_.maybe_filter->Covers(group)) return false;
    return phase_ == Phase::kAll || group.slot != kNotListed || !MayMatch(group);
  }
  // For a group that matches; null: there is more to do.
  EventList* ListFor(const Group& group, uint32_t flags, size_t* work);
  // Marks the items whose previous record somebody waits for as asked. False: there is more to do.
  // If `is_narrow`, it marks only those of one list and one revision.
  bool AskForMissing(bool is_narrow, size_t* work);
  // Gives the slice back. What matched is forgotten,
  Slice Finish();
  // and the registry is told so by this, or by the next Match(). False: there is more to do.
  bool Sweep(size_t* work);

 private:
  static constexpr size_t kWays = kWatchFlags + 1;  // Of watching.

  static constexpr size_t kMatchesPerChange = 4;  // So many never make a crowd.
  // Of matching: with all groups. If that are too many, which keys there are; then with some ranges.
  enum class Phase { kAll, kSurvey, kChosen };

  bool Passes(uint32_t index, uint32_t flags) const {
    const uint32_t no = slice_.items[index].kind == KW_EVENT_PUT ? KW_WATCH_NO_PUT : KW_WATCH_NO_DELETE;
    return (flags & no) == 0;
  }
  Progress Fill(size_t max);
  // False: there are more ranges for it.
  bool MatchOne(size_t index, size_t* work);
  void List(Group* group);
  void Unlist();
  void Survey(size_t index, size_t* work);
  bool MayMatch(const Group& group) const;
  void Choose();
  void ResolvePrev(size_t index);
  const kw_event* EventOf(size_t index, bool with_prev);

  const ChangeSource* const source_;
  WatchRegistry* const registry_;
  Outbox* const outbox_;
  const size_t matches_max_;
  Slice slice_;
  Phase phase_ = Phase::kAll;
  size_t matches_ = 0;
  std::string_view lowest_, highest_;       // Of the keys of a crowded slice.
  size_t chosen_ = 0;                       // The first of groups_, all ranges.
  EventStore* maybe_events_ = nullptr;      // That of the turn in which the first group was found.
  EventStore* maybe_old_events_ = nullptr;  // Of the slice before, until Sweep().
  size_t matched_ = 0;                      // Changes.
  std::deque<Group*> groups_;               // Those that match, in the order of their first change.
  // For each of them, those that were asked for; they lie in the EventStore.
  std::deque<std::array<EventList*, kWays>> lists_;
  const Group* maybe_last_ = nullptr;  // The last range that was found for the next change.
  bool is_stale_ = false;              // groups_ are still to be swept.
  size_t missing_list_ = 0;            // The list that AskForMissing() is at.
};

// Gives back the memory of slices bit by bit.
class SliceTrash {
 public:
  // Keeps the memory of a small one for TakeEmpty().
  void Add(Slice slice);
  Slice TakeEmpty();
  // False: there is more.
  bool Sweep(size_t* work);

 private:
  static constexpr size_t kSmall = 1024;  // Changes.

  Slice empty_;
  std::vector<std::vector<mvcc::Change>> changes_;
};

// Index of the first change above `revision`, which is mostly among the last.
size_t FirstAfter(const std::deque<mvcc::Change>& changes, mvcc::Revision revision);

}  // namespace keyway::watch
