// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/read/read_queue.h"

#include <iterator>
#include <utility>

#include "kernel/base/mutant.h"

namespace keyway::core {

void ReadQueue::Start(raft::Raft* raft, uint64_t tick) {
  if (asked_.has_value() || gathering_.empty()) return;
  if (raft->leader() == 0 || retry_tick_ > tick) return;
  asked_ = std::exchange(gathering_, {});
  gathering_.answers = std::exchange(spare_, {});
  asked_->context = next_context_++;
  raft->ReadIndex(asked_->context);
}

void ReadQueue::OnStates(const std::vector<raft::ReadState>& reads, uint64_t tick) {
  for (const raft::ReadState& read : reads) {
    if (!asked_.has_value() || asked_->context != read.context) continue;
    Round round = std::move(*asked_);
    asked_.reset();
    if (!read.failed) {
      round.index = read.index;
      confirmed_.push_back(std::move(round));
      continue;
    }
    // Not confirmed: ask again with those that came meanwhile, not before the next tick.
    retry_tick_ = tick + 1;
    for (Answer& answer : gathering_.answers) round.answers.push_back(std::move(answer));
    for (Waiter& waiter : gathering_.waiters) round.waiters.push_back(std::move(waiter));
    gathering_ = std::move(round);
  }
}

bool ReadQueue::TakeReady(uint64_t applied, size_t waiters_max, std::deque<Answer>* ready) {
  while (!confirmed_.empty() && (confirmed_.front().index <= applied || mutant::Is(mutant::kReadNotWaited))) {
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
  return !due_.empty();
}

int64_t ReadQueue::waiting_since_ms() const {
  if (!due_.empty()) return static_cast<int64_t>(due_.front().first);
  for (const Round& round : confirmed_) {
    if (!round.empty()) return static_cast<int64_t>(round.started_ms);
  }
  if (asked_.has_value() && !asked_->empty()) return static_cast<int64_t>(asked_->started_ms);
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
  if (asked_.has_value()) expire(&*asked_);
  for (Round& round : confirmed_) expire(&round);
  waiter_count_ -= waiters.size();
  for (const Waiter& waiter : waiters) waiter(false);
  return rounds;
}

}  // namespace keyway::core
