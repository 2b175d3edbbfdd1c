// SPDX-License-Identifier: Apache-2.0
//
// Verifies that every member has applied the rules, including learners, standbys and read replicas.
//
// A linearizable read of the rules proves that the responding member has applied them. That member then collects all
// members' reports over the peer transport, so its member list is no older than the rules, and no client URL is needed.
// A member has applied the rules if it has reached the applied index in the responding member's own report.
#pragma once

#include <string>
#include <vector>

#include "prefix/closed_prefixes.h"

namespace keyway::ctl {

struct LaggingMember {
  std::string name, id;  // The name is empty if the member has never started. The ID is hexadecimal.
  std::string reason;
};

struct RulePropagation {
  PrefixRules rules;
  int member_count = 0;  // It is 0 if the members could not be asked.
  std::vector<LaggingMember> lagging;
  std::string error;  // Why the members could not be asked.
};

// Asks at least once, and again until no member lags or `deadline` has passed.
RulePropagation AwaitRulePropagation(Client* client, Deadline deadline);

}  // namespace keyway::ctl
