// SPDX-License-Identifier: Apache-2.0
//
// Reads. A linearizable one waits until this member is known to have all that was committed when it came (ReadQueue);
// then it runs on the state as it is, a slice each turn. Records that are not in memory are read from the engine.
// The reads of one turn that each miss a single record share their jobs there.
// Reads that a turn has no time for wait in fair queues, both before they begin and between their slices.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "kernel/base/executor.h"
#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/service/admission/fair_queue.h"
#include "kernel/service/read/read_queue.h"
#include "kernel/service/read/read_task.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Reads {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    Engine* engine;
    Damage* damage;
    Executor* executor;
  };
  struct Hooks {
    // Its turn has come, on a whole state: answer it, or Continue() with a task for it.
    std::function<void(Answer)> begin;
    // The state that it was to read was replaced: once more, from the start.
    std::function<void(Answer)> restart;
  };
  Reads(const Parts& parts, Hooks hooks)
      : parts_(parts),
        hooks_(std::move(hooks)),
        queue_(parts.self->start, raft::ReadScope::kShown),
        lease_queue_(parts.self->start ^ (uint64_t{1} << 62), raft::ReadScope::kCommitted) {}

  void AddLinearizable(Answer&& answer) {
    answer.OnProposed();
    queue_.Add(std::move(answer), parts_.self->now_ms());
  }
  // On what this member has, be it stale.
  void AddLocal(Answer&& answer) { ready_.push_back(std::move(answer)); }
  // To be restarted, on a whole state.
  void AddHeld(Answer&& answer) { held_.push_back(std::move(answer)); }
  // Calls `then` once this member is known to have all that is committed now.
  void Confirm(ReadQueue::Waiter then) { queue_.Add(std::move(then), parts_.self->now_ms()); }
  // These are for lease requests on the leader that depend on no announced entry, and so wait only for committed ones.
  void AddLeaseRequest(Answer&& answer) {
    answer.OnProposed();
    lease_queue_.Add(std::move(answer), parts_.self->now_ms());
  }
  void ConfirmLeader(ReadQueue::Waiter then) { lease_queue_.Add(std::move(then), parts_.self->now_ms()); }
  // The same without a round, for a request that has itself confirmed this leader.
  void AwaitCommitted(ReadQueue::Waiter then) {
    lease_queue_.AddConfirmed(std::move(then), parts_.raft->commit_index(), parts_.raft->term(),
                              parts_.self->now_ms());
  }
  // Returns how many waiters have not been called yet.
  size_t confirm_count() const { return queue_.waiter_count() + lease_queue_.waiter_count(); }
  bool has_confirmed() const { return queue_.has_confirmed() || lease_queue_.has_confirmed(); }
  void Continue(std::shared_ptr<ReadTask> task);
  // What is left of transactions. One at a time, as all whose answers may be as long as they like; and beside it one of
  // those that read little.
  void AddLate(std::shared_ptr<LateTask> task);
  // Whether one of those needs what the compaction that is under way removes.
  bool KeepsHistory() const;

  // ---- the turn ----
  // Asks a quorum for those that have come.
  void Ask() {
    for (ReadQueue* const queue : {&queue_, &lease_queue_}) {
      queue->Start(parts_.raft.get(), parts_.self->ticks, parts_.self->now_ns);
    }
  }
  // The time at which Ask() is needed even if nothing arrives, or 0.
  uint64_t due_ns() const {
    const uint64_t read_ns = queue_.due_ns(), lease_ns = lease_queue_.due_ns();
    return read_ns == 0 || lease_ns == 0 ? read_ns + lease_ns : std::min(read_ns, lease_ns);
  }
  void OnStates(const std::vector<raft::ReadState>& states) {
    for (ReadQueue* const queue : {&queue_, &lease_queue_}) {
      queue->OnStates(states, parts_.self->ticks, parts_.self->now_ns);
    }
  }
  // Visits about so many keys. New ones and those that are begun get equal parts.
  void Run(size_t keys_max);
  // No transaction is half applied any more.
  void OnApplied();
  // A slice of those that have waited for a whole state, if it is one. Returns whether there were any.
  bool RestartHeld();
  bool is_due() const {
    return has_waiters_ || has_runnable() || !misses_.empty() || late_.is_due() ||
           small_late_.is_due() || (!blocked_.empty() && HasRoomAtEngine()) ||
           (!held_.empty() && !parts_.state->is_partial);
  }
  // Ends what has waited for so long. Returns how many questions to a quorum had no answer.
  size_t Expire(uint64_t limit_ms);
  // Returns a time before which no waiting lease renewal has arrived, or INT64_MAX.
  int64_t waiting_since_ms() const {
    const int64_t since_ms = FindOldestQueuedMs();
    return renewals_since_ms_.empty() ? since_ms : std::min(since_ms, *renewals_since_ms_.begin());
  }

  // A snapshot comes instead of the state. Those that are begun wait for it, and these, too.
  void GiveUpState(std::vector<Answer> others);

 private:
  // Tasks that go on one at a time.
  struct Line {
    bool is_due() const { return !waiting.empty() && now.expired(); }
    bool is_free() const { return waiting.empty() && now.expired(); }
    bool NeedsBelow(int64_t revision) const;

    std::weak_ptr<ReadTask> now;
    FairQueue<std::shared_ptr<ReadTask>> waiting;
  };
  struct Deferred {
    Answer answer;
    int64_t renewal_since_ms;  // INT64_MAX unless it renews a lease.
  };
  bool has_unbegun() const { return !ready_.empty() || !deferred_.empty(); }
  bool has_runnable() const { return has_unbegun() || !slices_.empty() || !resumed_.empty(); }
  int64_t FindOldestQueuedMs() const {
    return std::min(queue_.waiting_since_ms(), lease_queue_.waiting_since_ms());
  }
  void DeferReady(int64_t since_ms);
  Answer TakeUnbegun(size_t* prefetched);
  void TakeConfirmed();
  void PayForPermissions();
  void BeginLate();
  void ContinueResumed();
  bool HasRoomAtEngine() const { return static_cast<size_t>(large_read_.use_count()) <= kLargeReadsMax; }
  size_t PrefetchReady() const;
  void ReadMissing(std::shared_ptr<ReadTask> task);
  void SubmitRead(std::vector<std::shared_ptr<ReadTask>> tasks);
  void Finish(std::shared_ptr<ReadTask> task);
  void GiveUp(std::shared_ptr<ReadTask> task, Outcome outcome, std::string_view text = {});
  void Hold(const std::shared_ptr<ReadTask>& task);
  static bool MayRepeat(ReadTask* task);

  const Parts parts_;
  const Hooks hooks_;
  ReadQueue queue_;
  ReadQueue lease_queue_;         // Its requests must not wait behind reads that need an announced entry.
  std::deque<Answer> ready_;      // May run now.
  FairQueue<Deferred> deferred_;  // Ready since an earlier turn.
  std::multiset<int64_t> renewals_since_ms_;     // Of the renewals among them.
  std::deque<Answer> held_;                      // Until the state is whole.
  FairQueue<std::shared_ptr<ReadTask>> slices_;  // Begun, with more to do.
  std::deque<std::shared_ptr<ReadTask>>
      resumed_;             // With their one record: they do not wait for a round of those.
  std::vector<std::shared_ptr<ReadTask>> misses_;  // Each lacks one record. Run() submits them before it returns.
  Line late_, small_late_;  // Those without a limit.
  // Each read of several records has a copy while it is at the engine. Others wait here and not on the lane, where
  // every read of one record would wait behind them.
  const std::shared_ptr<const char> large_read_ = std::make_shared<char>();
  FairQueue<std::shared_ptr<ReadTask>> blocked_;
  std::deque<std::shared_ptr<ReadTask>> between_;  // Until OnApplied(): the one of late_, if any.
  size_t keys_left_ = 0;                           // In this turn.
  bool has_waiters_ = false;                       // Of Confirm(), that it had no room for.
};

}  // namespace keyway::core
