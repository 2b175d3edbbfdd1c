// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "backup/continuous/segment.h"
#include "context.h"
#include "keyway/history.h"
#include "state_table.h"

namespace keyway::backup {

// The end of a chain.
struct ChainTip {
  continuous::Step step;  // Its number is 0 at a full backup.
  continuous::ResumePoint point;
  // It is null until this process has shown that its store continues the step.
  std::shared_ptr<const StateTable> maybe_state;
};

struct StepOutcome {
  enum class Kind : uint8_t {
    kWritten,       // The file holds the step that leads to `tip`.
    kUnchanged,     // No file was written, because the cluster still has the state of `tip`.
    kGap,           // The store has lost records that the chain needs.
    kOtherHistory,  // Another cluster wrote the chain.
    kForked,        // Another copy of this cluster wrote the chain.
    kFailed,        // Another attempt may succeed.
  };

  Kind kind = Kind::kFailed;
  std::string reason;  // For the last four kinds.
  ChainTip tip;
  HistoryRecord history;
  uint64_t raft_index = 0;       // `tip` has every change up to this index.
  continuous::SegmentName name;  // For kWritten. It lacks the cluster and the chain.
};

// Reads the changes since `tip` from the kernel, and writes them to a new segment at `path`. The last step before a stop
// does not wait for a quorum, because the other members may have stopped already. If `tip` is below the log index `index_min`, a step is written even if nothing has changed.
StepOutcome WriteNextStep(const Context& context, const ChainTip& tip, const std::string& path, bool is_last,
                          uint64_t index_min);
// Makes the same checks, but reads no later changes and writes nothing. kUnchanged means that the store continues `tip`.
StepOutcome CompareWithTip(const Context& context, const ChainTip& tip);

}  // namespace keyway::backup
