// SPDX-License-Identifier: Apache-2.0
//
// Builds the key index at a start from the index checkpoint and its tail, without reading the other records. [control]
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/engine/store_plugin.h"
#include "kernel/replica/store/index_checkpoint_format.h"
#include "kernel/state/state.h"

namespace keyway::core {

// The index checkpoint as a start has found it.
struct FoundIndexCheckpoint {
  enum class Status {
    kAbsent,   // The table is empty.
    kUnused,   // It is incomplete or stale, or checkpoints are disabled.
    kDamaged,  // It, or a record of its tail, is not what was written.
    kLoaded,
  };
  Status status = Status::kAbsent;
  std::string reason;  // Why it is unused or damaged.

  // The rest is set only if it is loaded.
  std::vector<SegmentHeader> segments;  // In key order.
  int64_t base_revision = 0;
  size_t replayed_count = 0;
  bool is_ahead = false;  // The engine has records of a batch whose end is missing.
  // The digest of the records that the engine still has although they are compacted. The index does not list them.
  uint64_t compacted_digest = 0;
};

class IndexCheckpointReader {
 public:
  // `state` must outlive this object, and must have no records yet.
  IndexCheckpointReader(const StorePlugin& store, const Applied& applied, State* state)
      : store_(store), applied_(applied), state_(state) {}

  // Loads the checkpoint into the state if `is_enabled` and it is valid, and otherwise leaves the state as it was.
  // Returns false if the engine fails for another reason than damage.
  [[nodiscard]] bool Read(bool is_enabled, FoundIndexCheckpoint* found, std::string* error);

 private:
  using Status = FoundIndexCheckpoint::Status;

  bool ReadHeaders(bool is_enabled);
  bool LoadSegments();
  bool LoadSegmentsFrom(kw_kv_view* view);
  bool ReplayTail();
  bool ReplayRecord(std::string_view key, std::string_view value);
  bool DropCompacted();
  bool Reject(Status status, std::string reason);
  bool RejectUnreadable(int32_t code, std::string error);

  const StorePlugin store_;
  const Applied applied_;
  State* const state_;
  FoundIndexCheckpoint found_;
  IndexManifest manifest_;
  StateDigest records_;  // Of the versions in the index.
  mvcc::Revision last_replayed_;
  bool has_failed_ = false;
};

}  // namespace keyway::core
