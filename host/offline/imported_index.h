// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/member/membership.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

// Builds the key index from the records of a restore, and stores it as an index checkpoint. The first start is then like
// any other start from a checkpoint: it reads no values, and leaves their verification to reads and to the scrub.
//
// The rules of a running member decide whether there is a checkpoint: a small store gets none, and neither does one whose
// cluster version or configuration excludes it. One thread at a time may use this object.
class ImportedIndex {
 public:
  // The dependencies are not owned, and must outlive this object.
  ImportedIndex(Self* self, Engine* engine, const Membership& members);

  // The revisions must ascend, and carry the checksums of their records.
  void Add(mvcc::Revision revision, SharedBytes record);
  // Writes the checkpoint. It counts only once the caller has stored exactly `applied`. Call it once.
  [[nodiscard]] bool WriteCheckpoint(const Applied& applied, std::string* error);

 private:
  void IndexPending();

  Self* const self_;
  Engine* const engine_;
  const bool is_enabled_;
  State state_{{}};
  // Records enter the index in small groups, so that their misses of the processor's cache overlap.
  std::vector<std::pair<mvcc::Revision, SharedBytes>> pending_;
};

}  // namespace keyway::core
