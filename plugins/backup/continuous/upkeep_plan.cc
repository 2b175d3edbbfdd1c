// SPDX-License-Identifier: Apache-2.0
#include "upkeep_plan.h"

#include <algorithm>

namespace keyway::backup {
namespace {

constexpr size_t kFilesPerMerge = 16;
constexpr uint64_t kSmallFileBytes = 4 << 20;

// A file of level n has been through n merges.
int ComputeMergeLevel(const continuous::SegmentName& name) {
  int level = 0;
  for (uint64_t steps = name.last_step - name.first_step + 1; steps >= kFilesPerMerge;
       steps /= kFilesPerMerge)
    ++level;
  return level;
}

}  // namespace

std::vector<std::span<const continuous::SegmentName>> PlanMerges(
    std::span<const continuous::SegmentName> path) {
  std::vector<std::span<const continuous::SegmentName>> groups;
  size_t first = 0;
  for (size_t at = 0; at < path.size(); ++at) {
    if (path[at].bytes >= kSmallFileBytes) {
      first = at + 1;
    } else if (ComputeMergeLevel(path[at]) != ComputeMergeLevel(path[first])) {
      first = at;
    } else if (at + 1 - first == kFilesPerMerge) {
      groups.push_back(path.subspan(first, kFilesPerMerge));
      first = at + 1;
    }
  }
  return groups;
}

// An idle cluster keeps the end state of a chain until the next chain begins, however old that end is.
bool IsExpired(const continuous::Chain& chain, std::span<const continuous::Chain> chains, int64_t cutoff_ms) {
  return chain.newest_time_ms < cutoff_ms &&
         std::ranges::any_of(
             chains,
             [&](const continuous::Chain& next) {
               if (!next.base || next.segments.empty() || !next.fault.empty()) return false;
               const bool is_later = !chain.base || next.base->time_ms > chain.base->time_ms;
               return is_later && next.base->time_ms <= cutoff_ms &&
                      next.end_time_ms() >= chain.newest_time_ms;
             });
}

std::vector<std::string> ListForDeletion(const continuous::Chain& chain) {
  std::vector<std::string> names;
  for (const continuous::SegmentName& name : chain.unused) names.push_back(name.ToText());
  for (auto name = chain.segments.rbegin(); name != chain.segments.rend(); ++name)
    names.push_back(name->ToText());
  if (chain.base) names.push_back(chain.base->ToText());
  return names;
}

}  // namespace keyway::backup
