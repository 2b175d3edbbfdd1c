// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "client/client.h"
#include "keys/kv.h"
#include "rewind/change_list.h"
#include "rewind/change_watch.h"

namespace keyway::ctl {

struct RewindResult {
  ChangeCounts written = {};
  // The keys that another client changed after the plan was made. They were left alone.
  uint64_t conflicts = 0;
  uint64_t ended_leases = 0;  // The keys whose lease ended after the plan was made.
  std::set<std::string>
      unwritten_keys;  // The keys that were left alone or skipped for one of these two reasons.
  // The closed prefixes that the plan did not know, because listing them needs the role root. They were left alone.
  std::set<std::string> closed_prefixes;
  uint64_t vanished = 0;  // The written keys that another client has deleted since.
};

// Writes the changes in small transactions, each of which requires its keys to be as the plan saw them. It names
// each conflict on standard error. It stops at the first key that the cluster refuses, and at SIGINT or SIGTERM. `result` is valid in any case.
// `deletions` must start no later than the plan.
Fault WriteChanges(Client* client, const ChangeList& changes, bool detaches_leases, ChangeWatch* deletions,
                   RewindResult* result);

// After a complete WriteChanges(), counts the written keys under `prefix` that no longer exist, and names them on standard
// error.
Fault FindVanishedKeys(Client* client, const std::string& prefix, const ChangeList& changes,
                       RewindResult* result);

}  // namespace keyway::ctl
