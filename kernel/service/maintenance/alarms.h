// SPDX-License-Identifier: Apache-2.0
//
// Alarms, as clients see them, and the one that this member raises by itself: NOSPACE, when its store passes the quota.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/reply.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/service/admission/admission.h"
#include "kernel/service/answer.h"
#include "kernel/service/write/proposals.h"
#include "kernel/state/state.h"

namespace keyway::core {

// "NOSPACE"
std::string_view AlarmName(uint32_t kind);
// "memberID:7 alarm:NOSPACE", as etcd says it: without a number that is 0, and with that of a kind without a name.
std::string AlarmText(const Alarm& alarm);
// Those that were raised, and CORRUPT of the members of which this one knows that their state is damaged. The latter end
// with the damage, not by being disarmed.
std::vector<Alarm> ActiveAlarms(const Upkeep& upkeep, const Damage& damage);
void PutAlarms(const std::vector<Alarm>& alarms, Reply* reply);

class SpaceAlarm {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Admission* admission;
    Proposals* proposals;
  };
  explicit SpaceAlarm(const Parts& parts) : parts_(parts) {}

  // There is no room for what was asked. As etcd says so when all members know it: then the alarm is on.
  void Refuse(Answer answer);
  // Raises it also if this member's store has grown by what others took, and again if that got lost.
  void Tick();
  void OnApplied();
  // Answers a slice of those that have waited for it to be on.
  void Step();
  bool is_due() const { return !alarmed_.empty(); }

 private:
  bool IsOn() const;
  void Raise();

  const Parts parts_;
  std::vector<Answer> refused_;  // Until it is on;
  std::vector<Answer> alarmed_;  // then they are to be told.
  bool was_over_ = false;
  uint64_t raised_ms_ = 0;  // 0: not yet, or it came through.
};

}  // namespace keyway::core
