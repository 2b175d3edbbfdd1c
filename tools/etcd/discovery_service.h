// SPDX-License-Identifier: Apache-2.0
//
// etcd's v3 discovery protocol (--discovery-endpoints). The requests are made by running keywayctl.
//
// An existing cluster holds these keys under /_etcd/registry/TOKEN:
//
//   _config/size   The number of initial members, written by the operator.
//   members/ID     "NAME=URL,NAME=URL", written by each member. ID is derived from its URLs and the token.
//
// The first `size` registrations, in the order of their creation, form the cluster.
#pragma once

#include <functional>
#include <string>

#include "flags.h"

namespace keyway::etcd_flags {

// Registers this member, given as `own_entry` ("NAME=URL,..."), and waits until the cluster is complete. Like etcd, it
// retries failed requests without limit; `report` receives each failure and each change of progress. On success, sets
// `members` to a value for --initial-cluster. Returns an error message, or an empty string.
std::string JoinByDiscoveryService(const Settings& settings, const std::string& own_entry,
                                   const std::function<void(const std::string&)>& report,
                                   std::string* members);

}  // namespace keyway::etcd_flags
