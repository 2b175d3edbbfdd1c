// SPDX-License-Identifier: Apache-2.0
//
// The file names of a chain. They tell enough to find every chain and its history without opening a file.
//
//   keyway-CLUSTER-CHAIN-0-TIME-MEMBER-REVISION-HISTORY-PARENT-FORK-PERIOD.label   the history of the chain
//   keyway-CLUSTER-CHAIN-0-TIME-MEMBER-REVISION-HISTORY-BRANCH.branch              its branch, only after a fork
//   keyway-CLUSTER-CHAIN-TIME-MEMBER-REVISION-BYTES.db                             the full backup with which it starts
//   keyway-CLUSTER-CHAIN-FIRST-LAST-FROM-TO-TIME-REVISION-INDEX-BYTES.seg          its steps FIRST to LAST
//
// IDs have 16 hexadecimal digits, and TIME is UTC, as in 20261230T014300.250Z. A release takes the names that it does not
// know for foreign files, and so never deletes them.
//
// The label is written first and deleted last, so a crash can leave a label without a chain. It sorts before the chain's
// other files. A chain of release 0.4 has no label, and gets one when a later release continues it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway::continuous {

// The file is an ordinary full backup.
struct BaseName {
  uint64_t cluster = 0;
  uint64_t chain = 0;   // ChainIdOf() the file's checksum.
  int64_t time_ms = 0;  // The cluster had the state in the file at this time.
  uint64_t member = 0;
  int64_t revision = 0;
  uint64_t bytes = 0;

  [[nodiscard]] std::string ToText() const;
  friend bool operator==(const BaseName&, const BaseName&) = default;
};

// The name holds all that programs need, so it stays usable when a bucket archives the file.
struct ChainLabel {
  uint64_t cluster = 0, chain = 0;
  // These three repeat the BaseName.
  int64_t time_ms = 0;
  uint64_t member = 0;
  int64_t revision = 0;
  uint64_t history = 0;
  uint64_t parent = 0;        // The history from which `history` forked, or 0.
  int64_t fork_revision = 0;  // The last revision that it shares with `parent`.
  // The time between full backups of the continuous backup that began the chain. It is 0 for a schedule.
  int64_t period_s = 0;

  [[nodiscard]] std::string ToText() const;
  friend bool operator==(const ChainLabel&, const ChainLabel&) = default;
};

// Says that the chain belongs to `branch`, and that its writer had a quorum at `time_ms`. If `chain` equals `branch`, it
// announces a branch whose first full backup is still being taken.
struct BranchMark {
  uint64_t cluster = 0, chain = 0;
  int64_t time_ms = 0;
  uint64_t member = 0;
  int64_t revision = 0;
  uint64_t history = 0;
  uint64_t branch = 0;  // It is 0 for the trunk, which is the branch with which a history begins.

  [[nodiscard]] std::string ToText() const;
};

struct SegmentName {
  uint64_t cluster = 0, chain = 0;
  uint64_t first_step = 0, last_step = 0;
  uint64_t from_id = 0;  // The ID of the step before `first_step`, or the chain's ID.
  // These four describe `last_step`.
  uint64_t to_id = 0;
  int64_t time_ms = 0;
  int64_t revision = 0;
  uint64_t raft_index = 0;
  uint64_t bytes = 0;

  [[nodiscard]] std::string ToText() const;
  friend bool operator==(const SegmentName&, const SegmentName&) = default;
};

// Each returns the text with which the names of all its files start.
std::string MakeClusterPrefix(uint64_t cluster);
std::string MakeChainPrefix(uint64_t cluster, uint64_t chain);

// Each returns nothing for any other name.
std::optional<ChainLabel> ParseChainLabel(std::string_view text);
std::optional<BranchMark> ParseBranchMark(std::string_view text);
std::optional<BaseName> ParseBaseName(std::string_view text);
std::optional<SegmentName> ParseSegmentName(std::string_view text);

// Returns the first eight bytes, big-endian, of the SHA-256 that ends a full backup.
uint64_t ChainIdOf(std::string_view checksum);

}  // namespace keyway::continuous
