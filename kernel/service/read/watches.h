// SPDX-License-Identifier: Apache-2.0
//
// Watches: the hub (kernel/watch) with what it stands on: changes in memory, and the engine for those that are older.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/engine/records.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"
#include "kernel/watch/change_source.h"
#include "kernel/watch/watch_hub.h"

namespace keyway::core {

class Availability;

class Watches {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    Engine* engine;
    Damage* damage;
    const Availability* availability;
  };
  explicit Watches(const Parts& parts) : parts_(parts), source_(parts.state->mvcc) {}

  // The state is there. Before it nobody asks for the hub.
  void Begin();
  // As WatchHub::Open(), for those who may read the keys. They are asked again whenever users or roles change.
  // A watch that a closed prefix refuses ends as compacted.
  // While Availability::HoldsWatches(), the watch is held, because many clients take a refusal as final. Without a
  // leader, it ends with STOPPED after half a minute.
  void Open(uint64_t id, const kw_watch& watch);
  // Opens or refuses the held watches that need not wait any longer.
  void OpenHeld() {
    if (!held_.empty()) ReviewHeld();
  }
  // These are the hub's functions, for held watches too.
  void Credit(uint64_t id, uint64_t bytes);
  void Progress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx);
  void Close(uint64_t id, Outcome outcome = {});
  // Ends all watches with STOPPED.
  void EndAll();
  watch::WatchHub& hub() { return *hub_; }
  const watch::WatchHub& hub() const { return *hub_; }

  // Gives out what is new, and starts a read for those that are behind. Returns whether there is more to do at once.
  bool Step();
  // Since then something was applied that is still to be given out, or watches were found that have to end.
  bool is_due() const { return !parts_.state->is_partial && hub_->is_due(); }
  // An entry was applied.
  void Publish();
  // Hands over what the turn has brought.
  void Flush();
  // A snapshot comes instead of the state, and then it is there.
  void GiveUpState() {
    is_reading_ = false;
    older_.reset();
  }
  void TakeUpState(const Applied& applied);

 private:
  // The slices of `watch` point into the strings.
  struct HeldWatch {
    kw_watch watch;
    std::string caller, address, key, end;
    uint64_t since_ms = 0;
  };
  bool MustHold(const kw_watch& watch) const;
  void ReviewHeld();
  void OpenNow(uint64_t id, const kw_watch& watch);
  void BoundPreviousValues();
  Outcome PermissionOf(const kw_caller& caller, kw_slice key, kw_slice end) const;
  void AskIfUsersChanged();
  void ReadPrevious(const std::vector<mvcc::Revision>& revisions);
  void ReadOlder(const watch::HistoryRead& read);
  void StartRead(Span span, std::shared_ptr<watch::KeyFilter> maybe_filter);
  void OnLargeRevision(int64_t from, const History& found);
  void LogOversizedRevision(int64_t revision, size_t watches_canceled, uint64_t bytes_max) const;
  uint64_t GetPrevBytesMax() const;
  void CheckOlder();
  // Cancels the watches that wait for the current read, because the store lacks a record of `revision`.
  void CancelForGap(int64_t revision);

  const Parts parts_;
  const watch::MvccChangeSource source_;
  std::optional<watch::WatchHub> hub_;
  std::map<uint64_t, HeldWatch> held_;  // By ID, which is the order of their arrival.
  uint64_t plenty_ms_ = 0;              // When memory was last not short.
  // The users by whom all watches were asked, or are being asked.
  uint64_t users_revision_ = 0;
  bool users_were_enabled_ = false;
  bool is_reading_ = false;       // One read at a time, of the state that there is.
  std::optional<History> older_;  // It has come back, and counts as under way until all of it is checked:
  size_t checked_ = 0;            // so many changes are.
  std::shared_ptr<const watch::KeyFilter> maybe_filter_;  // Of the read that is under way.
};

}  // namespace keyway::core
