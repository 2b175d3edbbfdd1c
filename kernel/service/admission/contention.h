// SPDX-License-Identifier: Apache-2.0
//
// ContentionDetector tells whether a light connection competes with heavy ones. A narrow write window costs throughput,
// so the intake uses it only then.
//
// Connections are compared by the cost of their bursts. Their rates would not tell them apart, because each of a flood's
// many connections may be slower than the light one. [core]
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "keyway/kernel.h"

namespace keyway::core {

class ContentionDetector {
 public:
  // Ends the current burst, and decides again if a period is over.
  void BeginTurn(uint64_t now_ms);
  // Records an arrival. `is_loaded` says that more writes are in progress than the narrow window holds.
  void AddRequest(const kw_caller& caller, size_t cost, bool is_loaded);

  [[nodiscard]] bool is_contended() const { return now_ms_ < contended_until_ms_; }
  // Returns the cost of the current burst so far.
  [[nodiscard]] size_t burst_cost() const { return burst_.cost; }
  [[nodiscard]] bool IsHeavy(const kw_caller& caller) const;

 private:
  // The consecutive requests of one connection.
  struct Burst {
    uint64_t connection = 0;
    size_t cost = 0;
    bool is_loaded = false;
  };
  void EndBurst();
  [[nodiscard]] size_t GetLargestBurst(uint64_t connection) const;
  void EndPeriod();

  Burst burst_;
  // The largest burst of each connection, in the current and in the previous kBurstMemoryMs.
  std::array<absl::flat_hash_map<uint64_t, size_t>, 2> largest_bursts_;
  uint64_t forget_ms_ = 0;
  std::vector<Burst> loaded_bursts_;  // Of this period.
  uint64_t period_end_ms_ = 0;
  uint64_t contended_until_ms_ = 0;
  uint64_t now_ms_ = 0;
};

}  // namespace keyway::core
