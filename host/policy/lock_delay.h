// SPDX-License-Identifier: Apache-2.0
//
// A failover, a recovery or a restore can lose the key of a lock whose holder is still at work. That holder notices within
// its lease's TTL. Until then, LockDelay holds new claims on locks and elections. The lost TTL is unknown, so that of the
// claim stands for it. The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "kernel/api/kernel.h"

namespace keyway::core {

class LockDelay {
 public:
  // After this time, no claim waits any more, and the leader removes the rule.
  static constexpr uint64_t kDelayMsMax = 600'000;

  explicit LockDelay(const Kernel& kernel) : kernel_(kernel) {}

  void Tick();
  // Takes `answer` if it is a claim that has to wait.
  void CheckWrite(Answer* answer);

 private:
  // Returns whether the rule exists, and notes when this member first saw it.
  bool FollowRule();

  Kernel kernel_;
  std::string rule_value_;
  uint64_t since_ms_ = 0, next_proposal_ms_ = 0;
  std::multimap<uint64_t, Answer> held_;  // By the time at which each continues.
};

}  // namespace keyway::core
