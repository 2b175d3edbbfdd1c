// SPDX-License-Identifier: Apache-2.0
//
// The groups of this member's external callers, for admission plugins. Groups can take many kilobytes, and a caller goes
// into the log with every command. The caller therefore carries only a digest of its groups, in the place of a last role.
// The digest starts with the byte 1 and names no role, so members of every release ignore it.
#pragma once

#include <atomic>
#include <cstddef>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "keyway/kernel.h"

namespace keyway {

// Immutable once it is shared.
struct GroupSet {
  std::string digest;
  std::vector<std::string> names;  // Sorted, without duplicates.
  std::vector<kw_slice> slices;    // They point into `names`.
  // False if the session had no space for all groups, and kept only those that a rule maps to a role.
  bool is_complete = true;
};

// Any thread may call it; it has one mutex.
class CallerGroups {
 public:
  // Beyond `bytes_max`, the sets that have been unused for the longest time are dropped.
  explicit CallerGroups(size_t bytes_max = size_t{32} << 20) : bytes_max_(bytes_max) {}

  // Callers carry a digest only after this call, which must come before the API plugins start.
  void Enable() { is_enabled_ = true; }

  // Remembers the groups, and appends their digest to the kw_caller.name of an external identity.
  void Attach(std::vector<std::string> groups, bool is_complete, std::string* caller_name);

  // Returns the caller's groups, which are empty for a caller without a digest. Returns NULL if they have been dropped.
  // The request must then be refused, and the next authentication of the client stores them again.
  std::shared_ptr<const GroupSet> Find(const kw_caller& caller);

  // Returns whether a role field of an external caller is a digest instead of a role.
  static bool IsDigest(std::string_view field) { return field.starts_with('\1'); }

 private:
  using Sets = std::list<std::shared_ptr<const GroupSet>>;

  const size_t bytes_max_;
  const std::shared_ptr<const GroupSet> no_groups_ = std::make_shared<const GroupSet>();
  std::atomic<bool> is_enabled_ = false;
  std::mutex mutex_;
  Sets sets_;  // The most recently used one is the first.
  std::unordered_map<std::string_view, Sets::iterator> by_digest_;
  size_t bytes_ = 0;
};

}  // namespace keyway
