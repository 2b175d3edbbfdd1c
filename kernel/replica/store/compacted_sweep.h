// SPDX-License-Identifier: Apache-2.0
//
// Resumes a compaction that a restart from an index checkpoint has interrupted. [core]
//
// The loaded index lists no compacted version, so it cannot tell which of them the engine still has. The sweep reads the
// records below the compaction revision in the background, and passes those that the index lacks to the compaction.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/replica/core_config.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/state/state.h"

namespace keyway::core {

class CompactedSweep {
 public:
  // The dependencies are not owned, and must outlive this object.
  struct Parts {
    const CoreConfig& config;
    State* state;
    Engine* engine;
    Compaction* compaction;
  };
  using OnReadError = std::function<void(int32_t code, const std::string& error)>;

  explicit CompactedSweep(const Parts& parts) : parts_(parts) {}

  // Looks for records with this digest, which is 0 if there are none.
  void Begin(uint64_t compacted_digest);
  // Ends the sweep, because the state is being replaced.
  void Cancel() { missing_digest_ = 0; }
  // Starts the next read, unless one is under way. After `on_read_error`, the next step repeats the read.
  void Step(const OnReadError& on_read_error);
  // While this is true the index must not be compacted, because the sweep would find those versions a second time.
  bool is_active() const { return missing_digest_ != 0; }

 private:
  struct Record {
    mvcc::Revision revision;
    std::string key;
  };
  struct Batch {
    std::vector<Record> records;
    int32_t code = KW_OK;
    std::string error;
  };

  static void ReadBatch(const StorePlugin& store, mvcc::Revision from, int64_t end_main, size_t count_max,
                        Batch* batch);
  void TakeBatch(const Batch& batch, const OnReadError& on_read_error);

  const Parts parts_;
  uint64_t missing_digest_ = 0;
  mvcc::Revision next_;
  int64_t end_main_ = 0;
  bool is_reading_ = false;
};

}  // namespace keyway::core
