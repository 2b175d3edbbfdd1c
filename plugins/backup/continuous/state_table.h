// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "backup/continuous/segment.h"
#include "keyway/kernel.h"

namespace keyway::backup {

// The leases, users, roles and rules of one snapshot.
class StateTable {
 public:
  // Takes the chunks in their order.
  void Add(const kw_snapshot& chunk);

  [[nodiscard]] std::string ComputeDigest() const;
  // Passes on the changes that turn `before` into this table. Returns false if the visitor stops.
  bool VisitChanges(const StateTable& before, continuous::StepVisitor* visitor) const;

 private:
  bool VisitLeaseChanges(const StateTable& before, continuous::StepVisitor* visitor) const;

  std::vector<kw_snapshot_lease> leases_;  // In the order of their unsigned IDs. There may be millions.
  std::map<std::pair<std::string, std::string>, std::string> items_;  // By bucket and key.
};

}  // namespace keyway::backup
