// SPDX-License-Identifier: Apache-2.0
//
// When apply has to wait for a record that is not cached, it reads the records of the next proposals along with it.
// Otherwise each of a thousand writes with prev_kv would wait for a round trip to the engine of its own. This only fills
// the cache, so a wrong guess costs a read and changes no result. [core]
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "kernel/mvcc/mvcc.h"
#include "kernel/raft/raft.h"
#include "kernel/state/proposal.h"

namespace keyway::core {

struct UpcomingReads {
  std::vector<mvcc::Revision> revisions;  // The uncached records, in the order in which they are needed.
  size_t proposals = 0;                   // How many proposals were examined.
};

// Examines a bounded number of proposals: the `rest` of the entry that is being applied, and then the later entries.
// Only this member's own proposals get a response here, so the others need fewer records.
UpcomingReads FindUpcomingReads(const mvcc::Mvcc& mvcc, const raft::Raft& raft, ProposalReader rest);

}  // namespace keyway::core
