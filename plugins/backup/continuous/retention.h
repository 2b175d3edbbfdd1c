// SPDX-License-Identifier: Apache-2.0
//
// The retention rule. A chain expires when a later, complete chain has existed for the retention. The dates in the names
// and the monotonic clock must both show that age, so no step of a wall clock can cause a deletion.
//
// In a schedule, the later chains must also span `keep` periods. The time between two full backups counts for at most one
// period. So a planned full backup counts as one, an early one as a fraction, and an outage expires no more than one chain.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "chain_index.h"
#include "context.h"
#include "hold_keeper.h"

namespace keyway::backup {

struct RetainedChain : ChainHead {
  int64_t begun_ms = 0;  // The chain existed at this monotonic time.
  int64_t retry_ms = 0;  // When to examine it again.
  // The wall clock minus the monotonic clock when this process found the chain. It changes with a step of the wall clock.
  int64_t clock_offset_ms = 0;
  bool is_undeletable = false;
  bool is_shared = false;  // It may hold a rival's past, so it does not expire.
};

struct ClockReading {
  int64_t mono_ms = 0, wall_ms = 0;
};

// Sets `begun_ms` from the dates of chains that this process has not seen begin. A step of a clock looks like a long
// pause between two chains. So no pause counts for more than `period_ms`, and one period is subtracted from every age.
void EstimateBeginnings(std::span<RetainedChain> chains, int64_t period_ms, ClockReading now);
// Returns the later chain that makes `chains[at]` expire if it is complete, or null.
RetainedChain* FindReplacement(std::span<RetainedChain> chains, size_t at, const Options& options,
                               ClockReading now);

// Deletes expired chains of this branch and its ancestors. It belongs to one thread.
class Retention {
 public:
  using Remover = std::function<PlaceStatus(const std::string&)>;

  // The pointers must outlive this object.
  Retention(const Context* context, HoldKeeper* hold, BackupPlace* place, Remover remove)
      : context_(*context), hold_(hold), place_(place), remove_(std::move(remove)) {}

  // Other members may have written chains since the last round.
  void Invalidate();
  // The chain replaces no other.
  void NoteUnusable(uint64_t chain);
  // `maybe_current` is the uploader's chain, which replaces no other until it has been read back.
  absl::Status DeleteExpired(uint64_t branch, const continuous::Chain* maybe_current, bool is_read_back);

 private:
  absl::Status UpdateChains(const continuous::Chain* maybe_current, ClockReading now);
  void MarkSharedChains(const std::vector<ChainHead>& heads, const HistoryRecord& record);
  absl::Status Expire(RetainedChain* old, RetainedChain* replacement);
  // Lists a chain, and forgets it unless all of it belongs to this history.
  absl::Status Inspect(RetainedChain* head, continuous::Chain* out, std::vector<std::string>* maybe_labels);

  const Context& context_;
  HoldKeeper* const hold_;
  BackupPlace* const place_;
  const Remover remove_;
  std::vector<RetainedChain>
      chains_;  // In the order of ListChainHeads(). A forgotten chain has the cluster 0.
  int64_t next_scan_ms_ = 0, paused_until_ms_ = 0;
  bool was_on_all_ = false;
  uint64_t branch_ = 0;
  std::vector<uint64_t> unusable_;
  // The first point that was seen of each sibling. It must not move as the sibling's chains expire, or none would expire here.
  std::map<uint64_t, continuous::Point> sibling_starts_;
};

}  // namespace keyway::backup
