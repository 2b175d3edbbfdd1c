// SPDX-License-Identifier: Apache-2.0
//
// Hashes. HashKV is over the records that a member must hold at a revision: those newer than the last compaction, and of
// each key the one that the compaction kept. It is etcd's own, so that a cluster which moves from one to the other can be
// compared. Hash is over these and the other replicated tables. Both are equal on all members whatever their engine.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/service/telemetry/service_metrics.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Hashes {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const State* state;
    Engine* engine;
    const Compaction* compaction;
    const Checkpointer* checkpointer;
    Damage* damage;
    const ServiceMetrics* metrics;
  };
  explicit Hashes(const Parts& parts) : parts_(parts) {}

  void Start(Answer answer);
  // Goes on with those that have waited for the engine.
  void Step();
  // Whether any do.
  bool is_waiting() const { return !waiting_.empty(); }
  // A snapshot comes instead of the state.
  void GiveUpState();

 private:
  struct Asked {
    Answer answer;
    int64_t revision = 0;
  };
  struct Hashed {
    uint32_t hash = 0;
    int32_t code = KW_OK;
    std::string error;
  };
  void DropUnwanted();
  bool IsReady(Asked* asked, const std::vector<Asked>& with) const;
  void Hash(std::vector<Asked> asked);
  static void Tell(Asked* asked, uint32_t hash, int64_t revision, int64_t compact_revision);

  const Parts parts_;
  std::vector<Asked> waiting_;  // For the engine to have all up to the revision.
  bool is_hashing_ = false;
  std::vector<Asked> hashing_;                      // Who waits for that.
  std::shared_ptr<std::atomic<bool>> is_unwanted_;  // Nobody does: it ends.
};

}  // namespace keyway::core
