// SPDX-License-Identifier: Apache-2.0
//
// The file names of a continuous backup. They tell enough to find every chain without opening a file.
//
//   keyway-CLUSTER-CHAIN-TIME-MEMBER-REVISION-BYTES.db                  the full backup with which a chain starts
//   keyway-CLUSTER-CHAIN-FIRST-LAST-FROM-TO-TIME-REVISION-INDEX-BYTES.seg   the steps FIRST to LAST of that chain
//
// IDs have 16 hexadecimal digits, and TIME is UTC, as in 20261230T014300.250Z. Releases without continuous backup take
// these names for foreign files, and so never delete them.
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

// Each returns nothing for any other name.
std::optional<BaseName> ParseBaseName(std::string_view text);
std::optional<SegmentName> ParseSegmentName(std::string_view text);

// Returns the first eight bytes, big-endian, of the SHA-256 that ends a full backup.
uint64_t ChainIdOf(std::string_view checksum);

}  // namespace keyway::continuous
