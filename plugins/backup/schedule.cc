// SPDX-License-Identifier: Apache-2.0
#include "schedule.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace keyway::backup {

namespace {

// Returns the backups that precede the last `full_count` full backups up to `taken`, which is in `ordered`.
std::vector<BackupName> ListOlder(const std::vector<BackupName>& ordered, const BackupName& taken,
                                  size_t full_count) {
  auto first_kept = std::find(ordered.begin(), ordered.end(), taken) + 1;
  while (first_kept != ordered.begin() && full_count != 0) {
    --first_kept;
    if (!first_kept->is_increment) --full_count;
  }
  return {ordered.begin(), first_kept};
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
  const std::vector<BackupName> lower = ListOlder(by_revision, taken, rules_.full_kept);
  const size_t earlier_count = ListOlder(kept_, taken, rules_.full_kept).size();
  std::vector<BackupName> expired;
  bool is_needed = false;  // An incremental backup that stays is next in time.
  for (size_t at = kept_.size(); at-- != 0;) {
    const BackupName& each = kept_[at];
    const bool is_old = (at < earlier_count || each.time_s > taken.time_s) &&
                        std::find(lower.begin(), lower.end(), each) != lower.end();
    const bool stays = is_needed || !is_old;
    if (!stays) expired.push_back(each);
    is_needed = stays && each.is_increment;
  }
  return {expired.rbegin(), expired.rend()};
}

}  // namespace keyway::backup
