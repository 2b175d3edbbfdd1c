// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/obsolete_records.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/coding.h"

namespace keyway::mvcc {
namespace {

// A merged group has at most this fraction of the bytes of all newer groups.
constexpr uint64_t kErrorDivisor = 8;
// After a merge, even 2^64 bytes need fewer groups.
constexpr size_t kGroupsMax = 1024;

}  // namespace

void ObsoleteRecords::Append(const Group& records) {
  if (records.totals.count == 0) return;
  const bool begins_group = groups_.empty() || (groups_.back().totals.bytes >= kGroupBytesMin &&
                                                groups_.back().removed_at < records.removed_at);
  if (begins_group && groups_.size() >= kGroupsMax) MergeGroups();
  Group& group = begins_group ? groups_.emplace_back() : groups_.back();
  group.removed_at = std::max(group.removed_at, records.removed_at);
  group.totals.count += records.totals.count;
  group.totals.bytes += records.totals.bytes;
}

void ObsoleteRecords::MergeGroups() {
  std::vector<Group> merged;  // The newest group is first.
  uint64_t newer_bytes = 0;   // Of the groups before merged.back().
  for (const Group& group : std::views::reverse(groups_)) {
    if (!merged.empty() && merged.back().totals.bytes + group.totals.bytes <= newer_bytes / kErrorDivisor) {
      merged.back().totals.count += group.totals.count;
      merged.back().totals.bytes += group.totals.bytes;
      continue;
    }
    if (!merged.empty()) newer_bytes += merged.back().totals.bytes;
    merged.push_back(group);
  }
  groups_.assign(merged.rbegin(), merged.rend());
}

void ObsoleteRecords::AddUnknown(int64_t removed_at) {
  unknown_until_ = std::max(unknown_until_, removed_at);
}

void ObsoleteRecords::Postpone(int64_t revision) {
  Append(std::exchange(latest_, {}));
  for (Group& group : groups_) group.removed_at = std::max(group.removed_at, revision);
}

void ObsoleteRecords::OnCompacted(int64_t revision) {
  if (revision >= unknown_until_) unknown_until_ = 0;
  if (latest_.removed_at <= revision) latest_ = {};
  groups_.erase(groups_.begin(), std::ranges::upper_bound(groups_, revision, {}, &Group::removed_at));
}

std::optional<RecordTotals> ObsoleteRecords::Sum() const {
  if (unknown_until_ != 0) return std::nullopt;
  RecordTotals sum = latest_.totals;
  for (const Group& group : groups_) {
    sum.count += group.totals.count;
    sum.bytes += group.totals.bytes;
  }
  return sum;
}

// Each group is three varints: its revision minus that of the previous group, its count, and its bytes.
std::string ObsoleteRecords::Encode() {
  KW_CHECK(unknown_until_ == 0);
  Append(std::exchange(latest_, {}));
  MergeGroups();
  std::string bytes;
  int64_t previous = 0;
  for (const Group& group : groups_) {
    PutVarint(&bytes, static_cast<uint64_t>(group.removed_at - std::exchange(previous, group.removed_at)));
    PutVarint(&bytes, group.totals.count);
    PutVarint(&bytes, group.totals.bytes);
  }
  return bytes;
}

bool ObsoleteRecords::Decode(std::string_view bytes) {
  std::vector<Group> groups;
  uint64_t removed_at = 0;
  for (Reader reader(bytes); !reader.empty();) {
    const uint64_t step = reader.Varint();
    if (step > uint64_t{INT64_MAX} - removed_at) return false;
    removed_at += step;
    groups.push_back({static_cast<int64_t>(removed_at), {reader.Varint(), reader.Varint()}});
    if (!reader.ok()) return false;
  }
  groups_ = std::move(groups);
  latest_ = {};
  unknown_until_ = 0;
  return true;
}

}  // namespace keyway::mvcc
