// SPDX-License-Identifier: Apache-2.0
//
// RuleRequests lists, validates and proposes replicated rules of every kind: cluster settings, quotas, rate limits,
// closed prefixes and ended tokens. It also puts them into force, and serves reloads.
// It belongs to the core thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "host/policy/change_warnings.h"
#include "host/policy/settings_host.h"
#include "kernel/api/kernel.h"
#include "kernel/service/cluster/rule_changes.h"

namespace keyway::core {

class RuleRequests {
 public:
  // `maybe_settings` is borrowed, and must outlive this object.
  RuleRequests(const Kernel& kernel, SettingsHost* maybe_settings)
      : kernel_(kernel), maybe_settings_(maybe_settings) {}

  void ListRules(Answer answer) const;
  void ChangeRule(Answer answer);
  void Reload(Answer answer);

  // Has the contract of Host::OnRulesChanged().
  void ApplyRules(uint32_t kind);
  // Forgets requests that timed out while they waited for the SettingsHost.
  void Tick();

 private:
  struct Kind {
    uint32_t kind;
    // Fails or proposes a change that has passed the checks that all kinds share.
    void (RuleRequests::*validate)(Answer answer, const RuleChange& change);
  };
  static const Kind kKinds[5];

  // Fails the request and returns null if it cannot have this kind of rule.
  static const Kind* FindKind(Answer* answer, uint32_t kind, bool is_setting_request);
  void ValidateSetting(Answer answer, const RuleChange& change);
  void ValidateQuota(Answer answer, const RuleChange& change);
  void ValidateLimit(Answer answer, const RuleChange& change);
  void ValidateClosedPrefix(Answer answer, const RuleChange& change);
  void ValidateEndedToken(Answer answer, const RuleChange& change);
  // Measures the store as far as the comparison needs it, and then calls `finish`.
  void CompareOptions(Answer answer, const LiveOptions& before, const LiveOptions& after,
                      std::function<void(Answer, const Warnings&)> finish);
  // Keeps `answer` until the returned function is called on any thread, and then calls `finish` on the core thread.
  template <typename Result>
  std::function<void(Result)> AwaitResult(Answer answer, std::function<void(Answer, const Result&)> finish);
  void ProposeSetting(Answer answer, const std::string& error);

  Kernel kernel_;
  SettingsHost* const maybe_settings_;
  ClusterSettings settings_;  // A copy that remains valid while a snapshot replaces the state.
  std::map<uint64_t, Answer> waiting_;
  uint64_t last_id_ = 0;
};

}  // namespace keyway::core
