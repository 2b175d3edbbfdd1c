// SPDX-License-Identifier: Apache-2.0
//
// Compares the earlier keys of a prefix with the current ones, and lists the changes that make them equal.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>

#include "client/client.h"
#include "keys/kv.h"
#include "prefix/closed_prefixes.h"
#include "rewind/change_list.h"
#include "rewind/selection.h"

namespace keyway::ctl {

struct RewindScope {
  // A rewind writes as a client does. A restore and an abort also return create_revision and version, and need a closed
  // cluster.
  enum class Mode : uint8_t {
    kRewind,
    kRestore,  // Keys under another lease stay. The plan has no values, because the backup has them.
    kAbort,    // Every key returns.
    kCompare,  // The plan lists every difference, whatever the leases are, and is never written. See DecodeDifference().
  };

  Mode mode = Mode::kRewind;
  std::string prefix, to_prefix;  // They are equal unless the keys are written elsewhere.
  KeySelection selection;
  bool is_missing_only = false;
  // A lock that the cluster lacks returns too. Otherwise it counts as released.
  bool returns_locks = false;
  // A key whose lease has ended is written without one, instead of being skipped.
  bool detaches_leases = false;
  bool keeps_values = false;  // This applies only to kCompare.
  // If the earlier keys are older than requested, this is the requested revision. Otherwise it is 0.
  int64_t missed_revision = 0;
  PrefixRules closed_prefixes;  // No change is planned inside them.
};

struct RewindPlan {
  ChangeList changes;
  uint64_t earlier_keys = 0;    // The selected keys of the earlier state.
  uint64_t unchanged_keys = 0;  // Those of them that need no write.
  uint64_t lost_leases = 0;     // Those of them whose lease has ended.
  uint64_t kept_keys = 0;  // Keys that existed at `missed_revision`, and that the older state must not undo.
  // Only kCompare sets these two. The rewritten keys are the unchanged ones that have been written in between.
  uint64_t rewritten_keys = 0;
  int64_t current_revision = 0;
  uint64_t earlier_bytes = 0, current_bytes = 0;  // The sizes of the selected keys and values in both states.
  std::set<std::string> closed_prefixes;          // Those that have a selected key in either state.
  std::set<std::string> found_namespaces;  // The selected namespaces whose own key exists in either state.
};

// One change of a plan in the mode kCompare. A version that does not exist has no key.
struct KeyDifference {
  mvccpb::KeyValue earlier, current;
  uint64_t earlier_bytes = 0, current_bytes = 0;  // The sizes of the values, even if those are left out.
  bool has_same_value = false;                    // Only the lease differs.
};
KeyDifference DecodeDifference(const KeyChange& change);

// Sets its argument to the next key in ascending order, or clears it at the end.
using KeyReader = std::function<Fault(mvccpb::KeyValue*)>;

// `read_earlier` returns the earlier keys under `scope.prefix`. Nothing is written to the cluster.
Fault PlanRewind(Client* client, const RewindScope& scope, const KeyReader& read_earlier, RewindPlan* plan);
// Adds the change for one key to the plan of a restore. One of the two versions may be null.
Fault PlanRestoredKey(const RewindScope& scope, const mvccpb::KeyValue* maybe_earlier,
                      const mvccpb::KeyValue* maybe_current, RewindPlan* plan);

}  // namespace keyway::ctl
