// SPDX-License-Identifier: Apache-2.0
#include "schedule.h"

#include <algorithm>
#include <cstdlib>
#include <set>
#include <tuple>
#include <utility>

namespace keyway::backup {

namespace {

// Returns the backups that precede the last `full_count` full backups up to `taken`, which is in `ordered`.
// Full backups that different members began within `period_s` are copies, and count as one.
std::vector<BackupName> ListOlder(const std::vector<BackupName>& ordered, const BackupName& taken,
                                  size_t full_count, int64_t period_s) {
  auto first_kept = std::find(ordered.begin(), ordered.end(), taken) + 1;
  std::set<uint64_t> members;  // Those with a copy of the full backup that was counted last.
  int64_t counted_s = 0;
  for (auto each = first_kept; each != ordered.begin();) {
    if ((--each)->is_increment) {
      if (full_count != 0) first_kept = each;
      continue;
    }
    if (members.empty() || members.contains(each->member) || std::abs(counted_s - each->time_s) >= period_s) {
      if (full_count == 0) break;
      --full_count;
      members.clear();
      counted_s = each->time_s;
    }
    members.insert(each->member);
    first_kept = each;
  }
  return {ordered.begin(), first_kept};
}

// Marks the backups that the incremental backup at `at` may be based on. A leader continues any member's backup. If
// another member's backup is less than an interval older, each member had its own schedule and its own chain.
void MarkBases(const std::vector<BackupName>& by_time, size_t at, int64_t every_s, std::vector<bool>* is_needed) {
  if (at == 0) return;
  (*is_needed)[at - 1] = true;
  if (by_time[at].time_s - by_time[at - 1].time_s >= every_s) return;
  for (size_t base = at; base-- != 0;) {
    if (by_time[base].member != by_time[at].member) continue;
    (*is_needed)[base] = true;
    return;
  }
}

}  // namespace

Schedule::Schedule(const Rules& rules, std::vector<BackupName> kept) : rules_(rules), kept_(std::move(kept)) {
  std::sort(kept_.begin(), kept_.end(), [](const BackupName& a, const BackupName& b) {
    return std::tie(a.time_s, a.revision) < std::tie(b.time_s, b.revision);
  });
}

int64_t Schedule::DueAt(int64_t now_s, int64_t revision) const {
  int64_t last_s = 0;
  for (const BackupName& each : kept_) {
    if (each.time_s <= now_s && each.revision <= revision) last_s = each.time_s;
  }
  return last_s == 0 ? 0 : last_s + rules_.every_s;
}

std::vector<BackupName> Schedule::ListNewestChain(int64_t now_s) const {
  std::vector<BackupName> chain;
  for (const BackupName& each : kept_) {
    if (each.time_s > now_s) break;
    if (!each.is_increment) chain.clear();
    if (!each.is_increment || !chain.empty()) chain.push_back(each);
  }
  return chain;
}

std::optional<BackupName> Schedule::Base(int64_t now_s) const {
  const std::vector<BackupName> chain = ListNewestChain(now_s);
  if (chain.empty() || now_s >= chain.front().time_s + rules_.full_every_s) return std::nullopt;
  const bool was_clock_set_back = std::any_of(kept_.begin(), kept_.end(), [&](const BackupName& each) {
    return each.time_s > now_s && each.revision >= chain.back().revision;
  });
  if (was_clock_set_back) return std::nullopt;
  return chain.back();
}

std::vector<BackupName> Schedule::Expired(const BackupName& taken) const {
  if (std::find(kept_.begin(), kept_.end(), taken) == kept_.end()) return {};
  std::vector<BackupName> by_revision = kept_;
  std::stable_sort(by_revision.begin(), by_revision.end(),
                   [](const BackupName& a, const BackupName& b) { return a.revision < b.revision; });
  const int64_t period_s = std::max(rules_.every_s, rules_.full_every_s);
  const std::vector<BackupName> lower = ListOlder(by_revision, taken, rules_.full_kept, period_s);
  const size_t earlier_count = ListOlder(kept_, taken, rules_.full_kept, period_s).size();
  std::vector<BackupName> expired;
  std::vector<bool> is_needed(kept_.size());  // By an incremental backup that stays.
  for (size_t at = kept_.size(); at-- != 0;) {
    const BackupName& each = kept_[at];
    const bool is_old = (at < earlier_count || each.time_s > taken.time_s) &&
                        std::find(lower.begin(), lower.end(), each) != lower.end();
    const bool stays = is_needed[at] || !is_old;
    if (!stays) expired.push_back(each);
    if (stays && each.is_increment) MarkBases(kept_, at, rules_.every_s, &is_needed);
  }
  return {expired.rbegin(), expired.rend()};
}

}  // namespace keyway::backup
