// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/background_budget.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <iterator>
#include <utility>

namespace keyway::core {
namespace {

struct WorkRule {
  const char* name;
  uint64_t share_min;        // In percent.
  uint64_t read_per_stored;  // A pass reads at least this many bytes for each byte that the store takes.
};
// A backup reads its view twice. A snapshot must arrive before the log behind it is truncated.
constexpr WorkRule kWorkRules[] = {
    {"scrub", 3, 1}, {"backup", 5, 2}, {"snapshot", 33, 4}, {"compaction", 10, 0}, {"checkpoint", 10, 0}};

constexpr uint64_t kNsPerByte = 5;  // 200 MB/s
// A slice that took very long has mostly waited for others. It delays the next one of its kind by at most this.
constexpr uint64_t kRestNsMax = 200'000'000;
constexpr uint64_t kCompactionAgeNsPerPercent = 500'000'000;
constexpr int64_t kDebtNsMax = 100'000'000;
// A pass never waits for its first bytes, so a small store is not paced.
constexpr uint64_t kUnpacedBytes = 1U << 20;

// A member is busy if it had requests in three of the last five periods. A single request does not slow anything down.
constexpr uint32_t kRecentPeriodsMask = 0b11111;
constexpr int kBusyPeriods = 3;
// An append has waited if it took twice as long as usual, plus this.
constexpr uint64_t kAppendSlackNs = 1'000'000;

const WorkRule& RuleOf(WorkKind kind) { return kWorkRules[static_cast<size_t>(kind)]; }

}  // namespace

BackgroundBudget::BackgroundBudget(const uint64_t* now_ns, MetricsRegistry* registry)
    : now_ns_(now_ns),
      share_gauge_(registry->Gauge("keyway_background_share_percent",
                                   "Share of the time that background work may use. It is 100 on an idle "
                                   "member, and falls to 5 while requests wait.")) {
  static_assert(std::size(kWorkRules) == std::tuple_size_v<decltype(accounts_)>);
  for (size_t i = 0; i < accounts_.size(); ++i) {
    const MetricLabels labels = {{"kind", kWorkRules[i].name}};
    accounts_[i].microseconds = registry->Counter("keyway_background_microseconds_total",
                                                  "Time charged to the background budget.", labels);
    accounts_[i].bytes = registry->Counter("keyway_background_bytes_total",
                                           "Bytes that background work has read or written.", labels);
  }
  Set(share_gauge_, kShareIdle);
}

void BackgroundBudget::NoteAppend(uint64_t latency_ns) {
  NoteRequests();
  if (usual_append_ns_ == 0) usual_append_ns_ = latency_ns;
  if (latency_ns > (2 * usual_append_ns_) + kAppendSlackNs) NoteWaiting();
  // The usual latency falls quickly and rises slowly, so that a queue does not become the norm.
  if (latency_ns < usual_append_ns_) {
    usual_append_ns_ -= (usual_append_ns_ - latency_ns) / 8;
  } else {
    usual_append_ns_ += std::min(latency_ns - usual_append_ns_, usual_append_ns_) / 256;
  }
}

void BackgroundBudget::EndPeriods(uint64_t count) {
  share_ = std::exchange(has_waited_, false) ? std::max(share_ / 2, kShareMin)
                                             : std::min(share_ + count, kShareMax);
  const bool is_sustained = std::popcount(active_periods_ & kRecentPeriodsMask) >= kBusyPeriods;
  // A stalled disk completes no appends, so a few silent periods do not make a busy member idle.
  active_periods_ = count < 5 ? active_periods_ << count : 0;
  is_busy_ = !is_closed_ && (is_busy_ || is_sustained) && (active_periods_ & kRecentPeriodsMask) != 0;
  Set(share_gauge_, static_cast<int64_t>(share()));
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
  const uint64_t now_ns = *now_ns_;
  const uint64_t before_ns = std::exchange(updated_ns_, now_ns);
  EndTurn(now_ns - before_ns);
  if (const uint64_t ended = (now_ns / kPeriodNs) - (before_ns / kPeriodNs); ended != 0) EndPeriods(ended);
  // Unused credit is kept for one period, because a lightly loaded member has few turns.
  const auto earned = static_cast<int64_t>(std::min(now_ns - before_ns, 10 * kPeriodNs) * share() / 100);
  credit_ns_ = std::min(credit_ns_ + earned, static_cast<int64_t>(kPeriodNs * share_ / 100));
  for (size_t i = 0; i < waiting_.size();) {
    if (!HasCredit(waiting_[i].pass.kind) && !IsBehind(waiting_[i].pass)) {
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
  is_busy_ = false;
  Update();
}

bool BackgroundBudget::HasCredit(WorkKind kind) const {
  return !is_busy_ || credit_ns_ > 0 || *now_ns_ >= accounts_[static_cast<size_t>(kind)].guaranteed_ns;
}

bool BackgroundBudget::IsBehind(const BackgroundPass& pass) const {
  const uint64_t due_bytes = RuleOf(pass.kind).read_per_stored * (stored_bytes_ - pass.stored_at_start);
  return pass.is_urgent || pass.read_bytes < kUnpacedBytes + due_bytes;
}

bool BackgroundBudget::Admit(WorkKind kind) {
  const bool is_admitted = HasCredit(kind);
  has_refused_ |= !is_admitted;
  return is_admitted;
}

bool BackgroundBudget::TakeRefusal() { return std::exchange(has_refused_, false); }

void BackgroundBudget::Charge(WorkKind kind, uint64_t duration_ns, uint64_t bytes) {
  Account& account = accounts_[static_cast<size_t>(kind)];
  const uint64_t cost_ns = std::max(duration_ns, bytes * kNsPerByte);
  Add(account.microseconds, cost_ns / 1000);
  Add(account.bytes, bytes);
  if (!is_busy_) return;
  credit_ns_ = std::max(credit_ns_ - static_cast<int64_t>(cost_ns), -kDebtNsMax);
  uint64_t share_min = RuleOf(kind).share_min;
  if (kind == WorkKind::kCompaction || kind == WorkKind::kCheckpoint) {
    share_min = std::min(share_min + (compaction_age_ns_ / kCompactionAgeNsPerPercent), kShareIdle);
  }
  const uint64_t rest_ns = (cost_ns * 100 / share_min) - duration_ns;
  account.guaranteed_ns =
      std::min(std::max(account.guaranteed_ns, *now_ns_) + rest_ns, *now_ns_ + kRestNsMax);
}

void BackgroundBudget::ChargeTurn(WorkKind kind, uint64_t estimate_ns, uint64_t bytes) {
  Charge(kind, estimate_ns, bytes);
  accounts_[static_cast<size_t>(kind)].turn_estimate_ns = std::max(estimate_ns, bytes * kNsPerByte);
}

void BackgroundBudget::Schedule(const BackgroundPass& pass, std::function<void()> start) {
  if (!is_busy_ || IsBehind(pass)) {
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
