// SPDX-License-Identifier: Apache-2.0
//
// A Failover is the command that begins an epoch. The applied ones are kept in a rule, so that a member that returns later
// can tell whether its own log belongs to the cluster's history. See docs/adr/0036.
//
//   failover: varint epoch | bytes site | varint count | u64 voter, each | varint count | (varint term | varint index),
//             each | varint committed revision | varint fork revision | varint revision jump
//   history:  any number of failovers, the oldest first
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/state/state.h"

namespace keyway::core {

// The revision jumps by this much if other members may have issued revisions that this history lacks. Clients would
// otherwise see one revision twice with different contents. It covers a day of 10 million writes a second.
inline constexpr int64_t kRevisionsSkipped = 1'000'000'000'000;

struct Failover {
  struct TermEnd {
    uint64_t term = 0, index = 0;
  };

  // Returns whether the new epoch keeps the log of the previous epoch that ends with this entry.
  [[nodiscard]] bool Keeps(uint64_t term, uint64_t index) const;

  uint64_t epoch = 0;
  std::string site;
  std::vector<uint64_t> voters;  // Sorted.
  // The candidate's last committed entry, and then the last entry of each term in the rest of its log. Never empty.
  std::vector<TermEnd> ends;
  int64_t committed_revision = 0;  // The candidate's revision before it applied the rest of its log.
  int64_t fork_revision = 0;       // The revision before the jump. It is set when the command is applied.
  int64_t revision_jump = 0;
};

std::string EncodeFailovers(std::span<const Failover> failovers);
std::optional<std::vector<Failover>> DecodeFailovers(std::string_view bytes);

// Returns the failovers that led to `epoch`. It ignores those that a backup brought from another cluster.
std::vector<Failover> ReadFailovers(const State& state, uint64_t epoch);
// Skips revisions of keys and users, compacts the history, resets the leases, and makes the site's members the only voters.
void ApplyFailoverTo(State* state, Failover failover, uint64_t previous_epoch);

}  // namespace keyway::core
