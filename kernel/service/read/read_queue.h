// SPDX-License-Identifier: Apache-2.0
//
// ReadQueue: linearizable reads on their way. They wait until a quorum has confirmed the leader (ReadIndex,
// dissertation 6.4), and until this member has applied what was committed then. All that come meanwhile share the
// next round. Between distant members, several rounds are in flight, so that a read does not wait for the previous round.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <utility>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/service/answer.h"

namespace keyway::core {

class ReadQueue {
 public:
  // `first_context`: another one in each process. The leader may answer a question of this member's former life, and that
  // must not be taken for an answer to one of this: its index may be older than what others have read meanwhile.
  ReadQueue(uint64_t first_context, raft::ReadScope scope) : scope_(scope), next_context_(first_context) {}

  using Waiter = std::function<void(bool is_confirmed)>;  // False: it took too long, or the node ends.

  void Add(Answer&& answer, uint64_t now_ms) { Gather(now_ms).answers.push_back(std::move(answer)); }
  void Add(Waiter waiter, uint64_t now_ms) {
    Gather(now_ms).waiters.push_back(std::move(waiter));
    ++waiter_count_;
  }
  // For a request that has itself confirmed the leader of `term`. It waits only for `index`.
  void AddConfirmed(Waiter waiter, uint64_t index, uint64_t term, uint64_t now_ms) {
    shortcuts_.push_back({index, term, now_ms, std::move(waiter)});
  }
  // Returns whether a quorum has confirmed any round of this process, and its index has been applied.
  bool has_confirmed() const { return has_confirmed_; }
  size_t waiter_count() const { return waiter_count_ + shortcuts_.size(); }
  // Asks for those that have come, if the next round is due. `tick` counts up.
  void Start(raft::Raft* raft, uint64_t tick, uint64_t now_ns);
  // The time at which Start() would begin a round beside those in flight, or 0.
  uint64_t due_ns() const;
  void OnStates(const std::vector<raft::ReadState>& reads, uint64_t tick, uint64_t now_ns);
  // Appends those that may run on what `raft` has applied, and calls up to `waiters_max` waiters. Returns
  // whether there are more of these.
  bool TakeReady(const raft::Raft& raft, size_t waiters_max, std::deque<Answer>* ready);
  // Ends the waiters of rounds that began before, and forgets whom nobody owes anything any more. Returns how many rounds
  // have failed.
  size_t Expire(uint64_t began_before_ms);
  // When the first one came of those that wait; INT64_MAX if none does.
  int64_t waiting_since_ms() const;

 private:
  struct Round {
    uint64_t context = 0, index = 0, term = 0, started_ms = 0, asked_ns = 0;
    std::vector<Answer> answers;
    std::vector<Waiter> waiters;
    bool empty() const { return answers.empty() && waiters.empty(); }
  };
  struct Shortcut {
    uint64_t index, term, started_ms;
    Waiter waiter;
  };
  int64_t FindOldestRoundMs() const;
  bool NeedsNewIndex(const raft::Raft& raft, uint64_t tick) const;
  void AddConfirmedRound(Round round);
  Round& Gather(uint64_t now_ms) {
    if (gathering_.empty()) gathering_.started_ms = now_ms;
    return gathering_;
  }

  const raft::ReadScope scope_;
  Round gathering_;                 // Not yet asked for.
  std::deque<Round> asked_;         // Their ReadIndex is under way.
  std::deque<Round> confirmed_;     // Wait for apply, ascending by term and index.
  std::deque<Shortcut> shortcuts_;  // The same.
  std::deque<std::pair<uint64_t, Waiter>>
      due_;  // That a turn had no room for, with the start of their round.
  size_t waiter_count_ = 0;
  bool has_confirmed_ = false;
  std::vector<Answer> spare_;  // Empty; its memory is for the next round.
  uint64_t next_context_;
  uint64_t retry_tick_ = 0;  // Not before this tick; 0 once it has come.
  uint64_t asked_tick_ = 0;  // When the last round began.
  uint64_t round_ns_ = 0;    // The duration of the last confirmed round.
};

}  // namespace keyway::core
