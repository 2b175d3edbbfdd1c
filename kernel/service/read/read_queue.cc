// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/read/read_queue.h"

#include <algorithm>
#include <iterator>
#include <ranges>
#include <utility>

namespace keyway::core {
namespace {

// Each round costs messages and wake-ups. With this spacing, a read waits a sixteenth of a round trip on average, and nearby
// members keep one round in flight.
constexpr uint64_t kRoundsPerRoundTrip = 8;
constexpr uint64_t kRoundSpacingNsMin = 1'000'000;
constexpr size_t kAskedRoundsMax = 2 * kRoundsPerRoundTrip;
constexpr uint64_t kNewIndexTicks = 5;

}  // namespace

uint64_t ReadQueue::due_ns() const {
  if (gathering_.empty() || asked_.empty() || asked_.size() == kAskedRoundsMax || retry_tick_ != 0) return 0;
  return asked_.back().asked_ns + std::max(round_ns_ / kRoundsPerRoundTrip, kRoundSpacingNsMin);
}

// A follower's shortcut can yield an index that stays uncommitted while the followers' disks hang. The leader answers a
// later round with a committed index.
bool ReadQueue::NeedsNewIndex(const raft::Raft& raft, uint64_t tick) const {
  return !confirmed_.empty() && asked_.empty() && tick >= asked_tick_ + kNewIndexTicks &&
         confirmed_.back().index > raft.commit_index();
}

// The index of a round is also valid for all reads that arrived before that round.
void ReadQueue::AddConfirmedRound(Round round) {
  for (Round& earlier : std::views::reverse(confirmed_)) {
    if (earlier.term != round.term || earlier.index <= round.index || earlier.context > round.context) break;
    earlier.index = round.index;
  }
  if (!round.empty() || confirmed_.empty()) confirmed_.push_back(std::move(round));
}

void ReadQueue::Start(raft::Raft* raft, uint64_t tick, uint64_t now_ns) {
  if (retry_tick_ <= tick) retry_tick_ = 0;
  if ((gathering_.empty() && !NeedsNewIndex(*raft, tick)) || raft->leader() == 0 || retry_tick_ != 0) return;
  if (!asked_.empty() && (due_ns() == 0 || now_ns < due_ns())) return;
  Round& round = asked_.emplace_back(std::exchange(gathering_, {}));
  gathering_.answers = std::exchange(spare_, {});
  round.context = next_context_++;
  round.asked_ns = now_ns;
  asked_tick_ = tick;
  raft->ReadIndex(round.context, scope_);
}

void ReadQueue::OnStates(const std::vector<raft::ReadState>& reads, uint64_t tick, uint64_t now_ns) {
  for (const raft::ReadState& read : reads) {
    const auto found = std::ranges::find(asked_, read.context, &Round::context);
    if (found == asked_.end()) continue;
    Round round = std::move(*found);
    asked_.erase(found);
    if (!read.failed) {
      round_ns_ = now_ns - round.asked_ns;
      round.index = read.index;
      round.term = read.term;
      AddConfirmedRound(std::move(round));
      continue;
    }
    // Not confirmed: ask again with those that came meanwhile, not before the next tick.
    retry_tick_ = tick + 1;
    if (round.empty()) continue;
    if (!gathering_.empty()) round.started_ms = std::min(round.started_ms, gathering_.started_ms);
    for (Answer& answer : gathering_.answers) round.answers.push_back(std::move(answer));
    for (Waiter& waiter : gathering_.waiters) round.waiters.push_back(std::move(waiter));
    gathering_ = std::move(round);
  }
}

bool ReadQueue::TakeReady(const raft::Raft& raft, size_t waiters_max, std::deque<Answer>* ready) {
  const auto is_ready = [&](const auto& queue) {
    return !queue.empty() && raft.HasApplied(queue.front().index, queue.front().term);
  };
  while (is_ready(confirmed_)) {
    Round round = std::move(confirmed_.front());
    confirmed_.pop_front();
    has_confirmed_ = true;
    ready->insert(ready->end(), std::make_move_iterator(round.answers.begin()),
                  std::make_move_iterator(round.answers.end()));
    round.answers.clear();
    spare_ = std::move(round.answers);
    for (Waiter& waiter : round.waiters) due_.emplace_back(round.started_ms, std::move(waiter));
  }
  for (; waiters_max != 0 && !due_.empty(); --waiters_max, --waiter_count_) {
    due_.front().second(true);
    due_.pop_front();
  }
  for (; waiters_max != 0 && is_ready(shortcuts_); --waiters_max) {
    shortcuts_.front().waiter(true);
    shortcuts_.pop_front();
  }
  return !due_.empty() || is_ready(shortcuts_);
}

int64_t ReadQueue::waiting_since_ms() const {
  const int64_t since_ms = FindOldestRoundMs();
  return shortcuts_.empty() ? since_ms : std::min(since_ms, static_cast<int64_t>(shortcuts_.front().started_ms));
}

int64_t ReadQueue::FindOldestRoundMs() const {
  if (!due_.empty()) return static_cast<int64_t>(due_.front().first);
  for (const Round& round : confirmed_) {
    if (!round.empty()) return static_cast<int64_t>(round.started_ms);
  }
  for (const Round& round : asked_) {
    if (!round.empty()) return static_cast<int64_t>(round.started_ms);
  }
  return gathering_.empty() ? INT64_MAX : static_cast<int64_t>(gathering_.started_ms);
}

size_t ReadQueue::Expire(uint64_t began_before_ms) {
  size_t rounds = 0;
  std::vector<Waiter> waiters;
  const auto expire = [&](Round* round) {
    if (round->empty()) return;
    std::erase_if(round->answers, [](const Answer& answer) { return !answer; });
    if (round->started_ms < began_before_ms) {
      for (Waiter& waiter : round->waiters) waiters.push_back(std::move(waiter));
      round->waiters.clear();
    }
    rounds += round->empty() ? 1 : 0;
  };
  expire(&gathering_);
  for (Round& round : asked_) expire(&round);
  for (Round& round : confirmed_) expire(&round);
  waiter_count_ -= waiters.size();
  for (; !shortcuts_.empty() && shortcuts_.front().started_ms < began_before_ms; shortcuts_.pop_front()) {
    waiters.push_back(std::move(shortcuts_.front().waiter));
  }
  for (const Waiter& waiter : waiters) waiter(false);
  return rounds;
}

}  // namespace keyway::core
