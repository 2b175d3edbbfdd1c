// SPDX-License-Identifier: Apache-2.0
//
// The watches of one member: matches changes to watches and hands events to the sinks of API plugins.
// Owned by [core]; no I/O. Guarantees, per watch: every matching event after its start, once, in
// order of revision, a revision never split; and no progress ahead of an event that is undelivered.
//
// A watch is *synced* if it is given each change with all others as it comes, or *lagging*: it starts in the
// past, had no credit or no room in its sink when an event came, or a revision was for too many at once (slice.h).
// A lagging watch that has both catches up, from the store's recent changes in memory (Step()) or, further back, from
// the engine (NextHistoryRead()). That a sink has room again is seen by the next Step(); nobody is woken for it.
//
// A core turn: apply; Publish(); Open/Credit/Close/Progress as they come in; OnCompacted() after an applied
// compaction; Step(); start the reads that NextHistoryRead() and NextPrevReads() ask for; Flush(). Each read
// is answered once, by On...() or OnReadFailed().
//
// No call takes long, whatever a revision changed and however many watches there are: what is left is done by
// the next Step(). While is_behind(), changes come faster than they are given out, and apply should wait.
//
// A slice holds a bounded amount of previous records. One that is full serves the watches that it can, and is dropped.
// The next one reads for a single list and revision, so that it either serves that list or shows that it cannot fit.
//
// Inside, one slice is on its way at a time: changes that are new, for the synced watches, or old ones for those
// that lag. It goes through stages, each of which can stop anywhere. watch_hub.cc has the requests, give_out.cc
// the slice on its way, catch_up.cc what lags and what it reads.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "kernel/base/outcome.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/watch/change_source.h"
#include "kernel/watch/event_store.h"
#include "kernel/watch/progress_requests.h"
#include "kernel/watch/slice.h"
#include "kernel/watch/watch_registry.h"
#include "keyway/admission.h"
#include "keyway/kernel.h"

namespace keyway::watch {

// Of one call: changes matched, events built, watches served. About a millisecond.
inline constexpr size_t kWorkPerCall = 16384;
inline constexpr size_t kMatchesPerSlice = 1u << 20;  // Of a change with a range: 12 bytes each.
// Of a sink: 2 MiB, and some 10 ms for its receiver.
inline constexpr size_t kUnreleasedBatchesMax = 1u << 15;
inline constexpr size_t kHistoryReadBytes = 1u << 20;

// Read the records of the revisions [from, to), in order, tombstones included: whole revisions, at
// least one if there is any, no more than needed to reach one of the bounds.
struct HistoryRead {
  int64_t from = 0, to = 0;
  size_t bytes_max = kHistoryReadBytes;
  size_t revisions_max = 0;
};

struct Stats {
  size_t watches = 0, lagging = 0;
  size_t ranges = 0;    // Different ones, single keys among them.
  uint64_t events = 0;  // Delivered since the start: one for each watch that gets it.
};

class WatchHub {
 public:
  // `source` outlives this. `revision` is the store's current one.
  WatchHub(const ChangeSource* source, int64_t revision, size_t work_per_call = kWorkPerCall,
           size_t matches_per_slice = kMatchesPerSlice, size_t unreleased_max = kUnreleasedBatchesMax);
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  // ---- requests ----
  // `id` is new and not 0. Copies what it keeps. CREATED, or CANCELED (empty range, negative start, no caller, no
  // `permission`), or both (start compacted) go to the sink with the next Flush().
  // A `permission` of COMPACTED counts as a compacted start, with the current revision as the compaction's.
  // The watch gets no events until it has received `withheld_credit`.
  void Open(uint64_t id, const kw_watch& watch, Outcome permission = {}, int64_t withheld_credit = 0);
  void Credit(uint64_t id, uint64_t bytes);
  // The watch gets no further events until it has received this credit again.
  void WithholdCredit(uint64_t id, int64_t credit);
  void Close(uint64_t id, Outcome outcome = {});
  // Ends every watch for this reason (the member stops, or left the cluster).
  void CancelAll(Outcome outcome, int64_t compact_revision = 0);
  // The same for the watches whose clients resume them on another member. If a client could not resume a watch exactly
  // (see ResumePoint), the watches of its connection all stay, because they may share one stream.
  void CancelRedirectable(Outcome outcome);
  // Returns whether a new watch may be refused, which is not so on a connection that CancelRedirectable() has spared.
  bool IsRedirectable(const kw_watch& watch) const;
  // As kw_kernel.watch_progress; unknown ids are skipped. Copies what it keeps.
  void Progress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx);
  // A client has requested progress for these watches. See progress_followers.h.
  void Follow(std::span<const uint64_t> ids, uint64_t now_ns) { progress_.followers().Add(ids, given_, now_ns); }
  // Call this before Flush(), and have a turn at followers_due_ns() unless that is 0.
  void NotifyFollowers(uint64_t now_ns) {
    if (followers_due_ns() != 0) progress_.followers().Notify(revision_, now_ns);
  }
  uint64_t followers_due_ns() const {
    return is_behind() || unasked_ != 0 ? 0 : progress_.followers().due_ns(revision_);
  }

  // Told of each watch that is asked for, with why it is refused, and of each that was created and ends now. May be
  // empty.
  std::function<void(uint64_t id, const kw_watch& watch, Outcome outcome)> on_open;
  std::function<void(uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end, Outcome outcome)>
      on_end;
  // Receives each batch of events, and returns the credit to take from the watch beyond their cost. May be empty.
  std::function<int64_t(uint64_t id, kw_admission_delivery* delivery)> on_events;

  // Calls `visit` with the caller and the range of every open watch.
  void VisitWatches(absl::FunctionRef<void(const kw_caller& caller, kw_slice key, kw_slice end)> visit) const;

  // ---- who may ----
  // `watch` has the caller, the range, KW_WATCH_ACCEPTS_CLOSED, and the first revision that has not been delivered.
  using PermissionOf = absl::FunctionRef<Outcome(const kw_watch& watch)>;
  // Permissions have changed: every watch that there is now has to be asked about before any gets more events.
  void BeginAsking() { unasked_ = registry_.size(); }
  // Asks about at most `max` of them, and ends those that may not go on. False: there are more.
  // COMPACTED has the same meaning as in Open().
  bool AskSome(size_t max, PermissionOf permission_of);

  // ---- the store ----
  // The store is at `revision` now: ChangeSource::recent() has what changed since the last call, if anything.
  void Publish(int64_t revision);
  // Some watch that is synced was not given all yet.
  bool is_behind() const { return given_ < revision_; }
  // AskSome(), Step() or NextPrevReads() has more to do than Step() last said.
  bool is_due() const {
    return is_behind() || unasked_ != 0 || has_lost_ || slot_.state == Slot::State::kPrevWanted || IsUnblockDue();
  }
  // A compaction was applied (ChangeSource::compact_revision() says so already).
  void OnCompacted(int64_t compact_revision);
  // The store was replaced by a snapshot at `revision`. Reads under way are forgotten: their answers
  // must not come any more.
  void OnRestored(int64_t revision);
  // Every change up to it was published.
  int64_t revision() const { return revision_; }

  // ---- catching up ----
  // Goes on with what is to be done, and with one slice of at most `changes_max` recent changes (or one
  // revision) for lagging watches; for about 4 x `changes_max` changes, events and watches, if that does not
  // end it. Returns whether there is more to do now.
  bool Step(size_t changes_max);
  // The read to start, if there is one; then none until it is answered.
  std::optional<HistoryRead> NextHistoryRead();
  // Of each change only `revision` and `record` need be set. `reached`: the last revision that was
  // looked at, from <= reached < to.
  // With a filter, `changes` has only the keys that pass it.
  void OnHistory(std::vector<mvcc::Change> changes, int64_t reached,
                 std::shared_ptr<const KeyFilter> maybe_filter = nullptr);
  // Returns the keys of the watches that the current read would bring up to `revision`. The filter is not sealed yet.
  std::shared_ptr<KeyFilter> MakeFilter(int64_t revision) const;
  // Answers the read instead of OnHistory(): the events of `revision` do not fit into memory, and `key` is among them.
  // The watches of ranges with that key are canceled as if the revision were compacted. Returns their number.
  size_t OnHistoryTooLarge(int64_t revision, std::string_view key);
  // Previous records to read for prev_kv, some at a time; empty if there is nothing to read now.
  std::vector<mvcc::Revision> NextPrevReads();
  // Bounds the memory for previous records, which may exceed it by one read.
  void set_prev_bytes_max(uint64_t bytes) { slot_.prev_bytes_max = bytes; }
  // While the bound is temporary, a watch whose revision exceeds it waits instead of being canceled.
  void SetBoundTemporary(bool is_temporary) {
    slot_.is_bound_temporary = is_temporary;
    if (is_temporary || !slot_.awaits_memory) return;
    slot_.awaits_memory = false;
    unblocks_ = true;
  }
  // Returns the revisions whose previous records did not fit since the last call, with the watches that each has canceled.
  std::map<int64_t, size_t> TakeOversizedRevisions() { return std::exchange(slot_.oversized_revisions, {}); }
  // One record for each of NextPrevReads(), in its order (without a value: compacted). May be fewer,
  // at least one, to bound the bytes: the rest is asked for again.
  void OnPrevRecords(std::vector<SharedBytes> records);
  // The read that was under way failed; it is asked for again.
  void OnReadFailed();
  // The same, but for good: ends the watches that need old changes from the engine, and if the read
  // was for previous records, those that wait for any.
  void OnHistoryLost(Outcome outcome);

  // Hands over what the turn has collected, at most one delivery for each sink.
  void Flush(uint64_t cluster_id, uint64_t member_id, uint64_t raft_term) {
    work_of_apply_ = work_per_call_;
    outbox_.Flush(cluster_id, member_id, raft_term);
  }

  Stats stats() const;
  bool has_prev_kv() const { return registry_.has_prev_kv(); }

 private:
  enum class Stage { kIdle, kMatch, kGive, kMissing };
  // The slice that is on its way, if the stage is not kIdle.
  struct Run {
    Stage stage = Stage::kIdle;
    bool is_new = false;                      // For synced watches; else for those that lag.
    bool has_slot = false;                    // The slice came out of the slot.
    uint64_t number = 0;                      // Counts slices.
    size_t group = 0, watch = 0;              // The next one to give it to, if it is new;
    WatchRegistry::Order::value_type cursor;  // or else the last one.
  };
  // Reads are under way for one slice at a time: in kHistory its changes, in kPrev previous records. In
  // kReturned it waits to be on its way.
  struct Slot {
    enum class State { kIdle, kHistory, kPrevWanted, kPrev, kReturned };
    State state = State::kIdle;
    HistoryRead read;               // kHistory
    Slice slice;                    // Else.
    size_t next = 0;                // The first item whose previous record may still have to be read.
    int64_t first_revision = 0;     // Of the first one that was read for; 0: none yet.
    bool is_narrow = false;         // The last slice was full, so the next one reads for one list and revision.
    std::vector<uint32_t> reading;  // kPrev: the items whose previous records are under way.
    // The history and recent changes take the slot by turns: neither may keep the other from reading.
    bool had_recent = false;                        // The last to take it was a slice of recent changes.
    WatchRegistry::Order::value_type next_in_line;  // Else: a watch of those that waited, where it was then.
    bool was_served = false;  // The last slice for those that lag came out of it: those in memory are next.
    uint64_t prev_bytes_max = UINT64_MAX;
    bool is_bound_temporary = false;
    bool awaits_memory = false;  // A revision has exceeded the temporary bound, so blocked watches do not try again yet.
    std::map<int64_t, size_t> oversized_revisions;
  };
  // Synced watches that were left behind, by a snapshot, are made lagging one by one.
  struct Fall {
    int64_t to = 0;    // Up to here; 0: there is none.
    size_t left = 0;   // Of all watches, those not looked at.
    int64_t part = 0;  // Of a slice that was given up, what some have already: up to here.
  };

  void Start(Slice slice, bool is_new, bool has_slot);
  void StartNew();
  void StartRecent(const Watch& first, size_t changes_max);
  int64_t EndOfSlice(int64_t from, size_t changes_max) const;
  // Each takes what it does off `work`. Returns whether it is done.
  bool GoOn(size_t* work);
  bool Serve(size_t* work);
  bool GiveToSynced(size_t* work);
  bool GiveToLagging(size_t* work);
  bool FallBehind(size_t* work);
  bool CancelBefore(const WatchRegistry::Order& order, int64_t revision, Outcome outcome,
                    int64_t compact_revision, size_t* work);
  bool CancelCompacted(size_t* work);
  void EndSlice();
  void GiveUpSlice();
  void StartFall(int64_t part);

  // Delivers to `watch` what it can take of `list`, which has all that it wants up to `reached`. Returns the
  // first revision it could not, 0 if none.
  int64_t Emit(Watch* watch, const EventList& list, int64_t reached, size_t* work);
  void ReportEvents(Watch* watch, const kw_watch_batch& batch) const;
  void Cancel(Watch* watch, Outcome outcome, int64_t compact_revision);
  // So many of the watches whose sinks have room for them again. Returns whether those were all.
  bool WakeWaiting(size_t count);
  void ServeReturned(size_t* work);
  Watch* Pick(bool in_memory);
  bool HistoryIsWanted() const;
  bool RecentIsWanted() const;
  bool RecentIsNext() const;
  void FreeSlot();
  bool IsUnblockDue() const { return unblocks_ && !slot_.awaits_memory && !registry_.blocked().empty(); }

  const ChangeSource* const source_;
  const size_t work_per_call_;
  // Left until Flush(), to Publish() and OnCompacted(): a turn applies many entries.
  size_t work_of_apply_ = work_per_call_;
  int64_t revision_;  // Of the store.
  int64_t given_;     // Every synced watch has all up to it.
  Outbox outbox_;
  WatchRegistry registry_;
  SliceMatcher matcher_;
  SliceTrash trash_;
  ProgressRequests progress_;
  Run run_;
  Slot slot_;
  Fall fall_;
  size_t unasked_ = 0;              // So many of all watches, from the first on: AskSome().
  bool unblocks_ = false;           // Blocked watches may go on.
  bool has_lost_ = false;           // There may be watches to cancel: for a compaction,
  Outcome lost_;                    // or, if this is a failure, for changes that the engine has lost,
  bool has_lost_previous_ = false;  // and then also for previous records.
  uint64_t picks_ = 0, events_ = 0;
  std::set<uint32_t> spared_connections_;
  WatchRegistry::Order::value_type swept_;  // The last one picked in turn.
};

}  // namespace keyway::watch
