// SPDX-License-Identifier: Apache-2.0
//
// PolicyHost is the deterministic part of the host: autopilot, automatic compaction, the space guard, rules,
// witnesses, the lock delay and browsing. It uses no clock, thread or plugin, so the simulator runs it too. It belongs to the core thread.
#pragma once

#include <cstdint>
#include <memory>

#include "host/policy/auto_compaction.h"
#include "host/policy/autopilot.h"
#include "host/policy/lock_delay.h"
#include "host/policy/rule_requests.h"
#include "host/policy/settings_host.h"
#include "host/policy/space_guard.h"
#include "host/policy/witnesses.h"
#include "kernel/api/kernel.h"
#include "kernel/base/host.h"

namespace keyway::core {

class PolicyHost : public Host {
 public:
  // `maybe_settings` must outlive this object. Without it, settings are stored unchecked and have no effect.
  PolicyHost(const Kernel& kernel, SettingsHost* maybe_settings);

  void OnTick() override;
  void OnMemberChange(const ProposalSource& source, const MemberChange& change) override;
  void OnRulesChanged(uint32_t kind) override { rules_.ApplyRules(kind); }
  std::shared_ptr<ReadTask> BeginRead(Answer* answer) override;
  void RunRequest(Answer* answer) override;
  void CheckProposal(Answer* answer) override;

 protected:
  // Runs when a change that this member's autopilot proposed has been applied. `kind` is its KW_REQ_ constant.
  virtual void OnAutopilotStep(uint16_t /*kind*/, uint64_t /*member*/) {}
  // Runs once for each tick. A host with a clock can measure this better than late ticks show it.
  virtual bool IsStarvedOfCpu() { return false; }

  Kernel kernel_;
  Witnesses witnesses_;

 private:
  bool WasHeldUp();

  uint64_t tick_time_ms_ = 0;
  AutoCompaction auto_compaction_;
  Autopilot autopilot_;
  RuleRequests rules_;
  SpaceGuard space_guard_;
  LockDelay lock_delay_;
};

}  // namespace keyway::core
