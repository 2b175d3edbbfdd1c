// SPDX-License-Identifier: Apache-2.0
//
// Counts the stored records that are not the newest version of a live key: replaced versions and tombstones. Together
// with the totals of the index, this bounds the size of a backup before any record is read.
//
// The index does not know the sizes of the versions that a compaction removes. So the records are counted in groups, by
// the revision at which a compaction removes them, and a group is dropped when all of its records are gone. Older groups
// are larger (an exponential histogram: Datar et al., "Maintaining stream statistics over sliding windows", 2002).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace keyway::mvcc {

struct RecordTotals {
  uint64_t count = 0, bytes = 0;
  friend bool operator==(const RecordTotals&, const RecordTotals&) = default;
};

class ObsoleteRecords {
 public:
  // Adds a record that a compaction at `removed_at` or later removes. It may be one less than in an earlier call, because
  // the tombstones of a revision outlast the versions that they delete.
  void Add(int64_t removed_at, size_t bytes) {
    if (removed_at < latest_.removed_at) {
      Append({removed_at, {1, bytes}});
      return;
    }
    if (removed_at > latest_.removed_at) Append(std::exchange(latest_, {.removed_at = removed_at}));
    ++latest_.totals.count;
    latest_.totals.bytes += bytes;
  }
  // Declares that the store has an unknown number of records that a compaction at `removed_at` removes.
  void AddUnknown(int64_t removed_at);
  // Declares that no compaction below `revision` removes any of the records that were added so far.
  void Postpone(int64_t revision);
  // Call it when the store has none of the records left that a compaction at `revision` removes.
  void OnCompacted(int64_t revision);

  // Returns an upper bound, if one is known. Its bytes exceed the exact figure by at most an eighth plus one record
  // and kGroupBytesMin.
  [[nodiscard]] std::optional<RecordTotals> Sum() const;

  // Call it between two revisions. Sum() must have a value.
  [[nodiscard]] std::string Encode();
  // Replaces the contents. Returns false, and changes nothing, if `bytes` are malformed.
  [[nodiscard]] bool Decode(std::string_view bytes);

  static constexpr uint64_t kGroupBytesMin = 4096;

 private:
  struct Group {
    int64_t removed_at = 0;  // It does not decrease from one group to the next.
    RecordTotals totals;
  };

  void Append(const Group& records);
  void MergeGroups();

  std::vector<Group> groups_;
  Group
      latest_;  // The records with the highest revision so far. They join `groups_` once no earlier ones can follow.
  int64_t unknown_until_ = 0;  // It is 0 if all records are counted.
};

}  // namespace keyway::mvcc
