// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/background_budget.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::core {
namespace {

struct WorkRule {
  const char* name;
  uint64_t fixed_share;      // In percent. It is 0 for attended work.
  uint64_t read_per_stored;  // A pass reads at least this many bytes for each byte that the store takes.
};
// A snapshot must arrive before the log behind it is truncated.
constexpr WorkRule kWorkRules[] = {
    {"scrub", 5, 1}, {"backup", 0, 1}, {"snapshot", 0, 4}, {"compaction", 0, 0}, {"checkpoint", 10, 0}};

// The share halves after a period with delayed requests, and grows by this after any other.
constexpr uint64_t kShareStep = 15;
// A slice that took very long has mostly waited for others. It delays the next one of its kind by at most this.
constexpr uint64_t kRestNsMax = 1'000'000'000;
// Appends may be slow because of attended work that ran this long ago.
constexpr uint64_t kAftermathNs = 1'000'000'000;
// A pass never waits for its first bytes, so a small store is not paced.
constexpr uint64_t kUnpacedBytes = 1U << 20;

const WorkRule& RuleOf(WorkKind kind) { return kWorkRules[static_cast<size_t>(kind)]; }

}  // namespace

BackgroundBudget::BackgroundBudget(const uint64_t* now_ns, MetricsRegistry* registry)
    : now_ns_(now_ns),
      share_gauge_(registry->Gauge("keyway_background_share_percent",
                                   "Share of the time in which backups, snapshots and compactions may run. "
                                   "It is 100, and falls as low as 25 while requests are delayed.")) {
  static_assert(std::size(kWorkRules) == std::tuple_size_v<decltype(accounts_)>);
  for (size_t i = 0; i < accounts_.size(); ++i) {
    const MetricLabels labels = {{"kind", kWorkRules[i].name}};
    accounts_[i].microseconds = registry->Counter("keyway_background_microseconds_total",
                                                  "Time charged to the background budget.", labels);
    accounts_[i].bytes = registry->Counter("keyway_background_bytes_total",
                                           "Bytes that background work has read or written.", labels);
  }
  Set(share_gauge_, kShareMax);
}

void BackgroundBudget::NoteBacklog(bool has_backlog) {
  if (!has_backlog) return backlog_since_ns_.reset();
  const uint64_t since_ns = backlog_since_ns_.value_or(*now_ns_);
  backlog_since_ns_ = since_ns;
  is_delayed_ |= *now_ns_ > since_ns + kDelayNsMax;
}

bool BackgroundBudget::IsAppendLate() const {
  return !appends_begun_ns_.empty() && usual_append_ns_.has_value() &&
         *now_ns_ > appends_begun_ns_.front() + *usual_append_ns_ + kDelayNsMax;
}

void BackgroundBudget::EndAppend() {
  KW_CHECK(!appends_begun_ns_.empty());
  is_delayed_ |= IsAppendLate();
  const uint64_t latency_ns = *now_ns_ - appends_begun_ns_.front();
  appends_begun_ns_.pop_front();
  // The usual latency falls quickly and rises slowly. The delay that attended work causes never becomes the norm.
  uint64_t usual_ns = usual_append_ns_.value_or(latency_ns);
  if (latency_ns < usual_ns) {
    usual_ns -= (usual_ns - latency_ns) / 8;
  } else if (!attended_ns_.has_value() || *now_ns_ > *attended_ns_ + kAftermathNs) {
    usual_ns += std::min(latency_ns - usual_ns, kDelayNsMax) / 64;
  }
  usual_append_ns_ = usual_ns;
}

void BackgroundBudget::EndPeriod() {
  const uint64_t count = (*now_ns_ - std::exchange(period_begun_ns_, *now_ns_)) / kPeriodNs;
  const bool was_delayed = std::exchange(is_delayed_, false) || IsAppendLate();
  share_ = was_delayed ? std::max(share_ / 2, kShareMin) : std::min(share_ + (count * kShareStep), kShareMax);
  Set(share_gauge_, static_cast<int64_t>(share_));
}

void BackgroundBudget::EndTurn(uint64_t duration_ns) {
  const auto has_run = [](const Account& account) { return account.turn_estimate_ns.has_value(); };
  const auto kinds = static_cast<uint64_t>(std::ranges::count_if(accounts_, has_run));
  if (kinds == 0) return;
  for (size_t i = 0; i < accounts_.size(); ++i) {
    const std::optional<uint64_t> estimate_ns = std::exchange(accounts_[i].turn_estimate_ns, std::nullopt);
    if (estimate_ns.has_value() && duration_ns / kinds > *estimate_ns) {
      Charge(static_cast<WorkKind>(i), (duration_ns / kinds) - *estimate_ns, 0);
    }
  }
}

void BackgroundBudget::Update() {
  EndTurn(*now_ns_ - std::exchange(updated_ns_, *now_ns_));
  // A period begins with a turn, so attended work runs in each one even if turns are rare.
  if (*now_ns_ >= period_begun_ns_ + kPeriodNs) EndPeriod();
  for (size_t i = 0; i < waiting_.size();) {
    if (!MayRun(waiting_[i].pass.kind) && !IsBehind(waiting_[i].pass)) {
      ++i;
      continue;
    }
    const std::function<void()> start = std::move(waiting_[i].start);
    waiting_.erase(waiting_.begin() + static_cast<ptrdiff_t>(i));
    start();
  }
}

void BackgroundBudget::Close() {
  is_closed_ = true;
  Update();
}

bool BackgroundBudget::IsAttended(WorkKind kind) const {
  return RuleOf(kind).fixed_share == 0 || (kind == WorkKind::kCheckpoint && is_compacting_);
}

bool BackgroundBudget::MayRun(WorkKind kind) const {
  if (is_closed_) return true;
  if (!IsAttended(kind)) return *now_ns_ >= accounts_[static_cast<size_t>(kind)].rested_ns;
  return share_ == kShareMax || *now_ns_ < period_begun_ns_ + (kPeriodNs * share_ / 100);
}

bool BackgroundBudget::IsBehind(const BackgroundPass& pass) const {
  const uint64_t due_bytes = RuleOf(pass.kind).read_per_stored * (stored_bytes_ - pass.stored_at_start);
  return pass.is_urgent || pass.read_bytes < kUnpacedBytes + due_bytes;
}

bool BackgroundBudget::Admit(WorkKind kind) {
  const bool is_admitted = MayRun(kind);
  has_refused_ |= !is_admitted;
  return is_admitted;
}

bool BackgroundBudget::TakeRefusal() { return std::exchange(has_refused_, false); }

void BackgroundBudget::Charge(WorkKind kind, uint64_t duration_ns, uint64_t bytes) {
  Account& account = accounts_[static_cast<size_t>(kind)];
  Add(account.microseconds, duration_ns / 1000);
  Add(account.bytes, bytes);
  if (IsAttended(kind)) {
    attended_ns_ = *now_ns_;
    return;
  }
  // An unused share is kept for one period, because a lightly loaded member has few turns.
  const uint64_t from_ns = std::max(account.rested_ns, *now_ns_ - std::min(*now_ns_, kPeriodNs));
  account.rested_ns =
      std::min(from_ns + (duration_ns * 100 / RuleOf(kind).fixed_share), *now_ns_ + kRestNsMax);
}

void BackgroundBudget::ChargeTurn(WorkKind kind, uint64_t estimate_ns, uint64_t bytes) {
  Charge(kind, estimate_ns, bytes);
  accounts_[static_cast<size_t>(kind)].turn_estimate_ns = estimate_ns;
}

void BackgroundBudget::Schedule(const BackgroundPass& pass, std::function<void()> start) {
  if (MayRun(pass.kind) || IsBehind(pass)) {
    start();
  } else {
    waiting_.push_back({pass, std::move(start)});
  }
}

void BackgroundBudget::FinishSlice(BackgroundPass* pass, uint64_t started_ns, uint64_t bytes) {
  pass->read_bytes += bytes;
  Charge(pass->kind, *now_ns_ - started_ns, bytes);
}

}  // namespace keyway::core
