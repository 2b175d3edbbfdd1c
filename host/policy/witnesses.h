// SPDX-License-Identifier: Apache-2.0
//
// Opens a new cluster once it is known that no earlier data exists. The cluster has one rule for each initial member
// (kernel/state/closure.h). A member removes its own when the witnesses in its configuration agree:
//
//   - the backup plugin has found no earlier data in its destination;
//   - each node of [cluster] standby_peer_urls has joined this cluster, which only an empty node can do.
//
// A directory may exist on one machine only. So a member speaks for those that have not started only if it has none.
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <string>

#include "kernel/api/kernel.h"

namespace keyway::core {

class Witnesses {
 public:
  explicit Witnesses(const Kernel& kernel) : kernel_(kernel) {}

  void Tick();
  void SetBackupTestimony(restore::Testimony testimony);
  // Returns the highest revision in the backup destination, or 0.
  [[nodiscard]] int64_t highest_revision() const { return backup_.highest_revision; }
  // Proposes to open the cluster on the operator's word. Returns a refusal, or an empty text.
  std::string StartEmpty();
  // Returns what a waiting cluster waits for, as far as this member knows.
  [[nodiscard]] std::string Explain() const;

 private:
  [[nodiscard]] std::string FindOwnObjection() const;
  void ProposeConfirmations();

  Kernel kernel_;
  restore::Testimony backup_ = {.objection = "the backup destination has not answered yet"};
  uint64_t next_proposal_ms_ = 0, next_log_ms_ = 0;
};

}  // namespace keyway::core
