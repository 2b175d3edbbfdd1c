// SPDX-License-Identifier: Apache-2.0
//
// Reads records of the engine: those of given revisions, and those of a span of history. Not on [core].
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/store_plugin.h"
#include "kernel/mvcc/mvcc.h"

namespace keyway::core {

struct Records {
  std::vector<SharedBytes>
      records;           // In the order asked for; without a value: absent, or not what was written.
  int32_t code = KW_OK;  // DATA_LOSS: some are not what was written.
  std::string error;
};
// `revisions` come from the index, with the checksums of their records. What comes after `bytes_max` of them is
// left out.
void ReadRecords(const StorePlugin& store, const std::vector<mvcc::Revision>& revisions, size_t bytes_max,
                 Records* out);

// The memory that one watch event takes beside its record, from the engine to the API plugin.
inline constexpr size_t kEventMemoryBytes = 320;

// How a read of the history treats a key.
enum class KeyUse : uint8_t { kSkip, kKeep, kKeepAndCount };

// Of the revisions [from, to): whole ones, until one of the limits.
struct Span {
  int64_t from = 0, to = 0;
  size_t bytes_max = 0, revisions_max = 0;
  // A revision whose counted events need more memory is left out. So is one whose counted values do, if they also
  // exceed an entry. Only puts that keep their values can write that much.
  size_t events_bytes_max = SIZE_MAX;
  // May be empty, and then all keys are kept and counted. Otherwise `revisions_max` must be 1.
  std::function<KeyUse(std::string_view key, size_t record_bytes)> filter;
};
struct History {
  std::vector<mvcc::Change> changes;
  int64_t reached = 0;  // They are complete up to this revision.
  // The last revision of which records are missing by the numbers of the others, as they are below a compaction; or 0.
  int64_t last_gap = 0;
  mvcc::Revision last_read;  // Including the records that the filter has skipped.
  // Set if the first revision, that of `last_read`, exceeds `events_bytes_max` at this key. There are no changes then.
  std::optional<std::string> excess_key;
  int32_t code = KW_OK;
  std::string error;
};
void ReadHistory(const StorePlugin& store, const Span& span, History* out);
// History::last_gap of all that was found of the main revisions [from, to), in order.
int64_t LastGap(const std::vector<mvcc::Change>& changes, int64_t from, int64_t to);

// What is wrong with the record of a revision that has another checksum than it should.
std::string Changed(mvcc::Revision revision);

}  // namespace keyway::core
