// SPDX-License-Identifier: Apache-2.0
//
// etcd ignores --initial-cluster once a member has data, so that flag is often outdated. These functions put etcd's real
// member list in its place.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "adoption/decision.h"
#include "config.h"

namespace keyway::etcd_flags {

// Returns the members' IDs by the names that they get in the configuration. etcd allows duplicate names.
std::map<std::string, uint64_t> NameMembers(const EtcdMembers& members, uint64_t own_id,
                                            const std::string& own_name);

void SetInitialCluster(const EtcdMembers& members, uint64_t own_id, Settings* settings);

// Returns a number that changes when the operator changes the flags that name the members.
uint64_t ChecksumMemberFlags(const Settings& settings);

// Plans the member with `directory` as its only directory, so that nothing of etcd's changes before the commit.
// `settings` receives the warnings.
Failure PlanAttempt(Outside outside, const Report& own, const std::string& directory, Settings* settings,
                    Plan* plan);

}  // namespace keyway::etcd_flags
