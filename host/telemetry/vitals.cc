// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/vitals.h"

#include <algorithm>
#include <atomic>
#include <optional>
#include <string_view>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "keyway/admission.hpp"
#include "limits/rule.h"

namespace keyway {
namespace {

constexpr uint64_t kVitalsSecondNs = 1'000'000'000;
constexpr size_t kStarvationSeconds = 10;
constexpr uint64_t kStallNsMax = 2 * kVitalsSecondNs;  // One long stall is not steady starvation.
// A client that exits cancels all of its requests at once, so failures count only if they go on.
constexpr size_t kFailingSecondsMin = 3;
constexpr uint64_t kElectionWindowNs = 60 * kVitalsSecondNs;
constexpr uint64_t kSettlingNs = 2 * kVitalsSecondNs;
constexpr uint64_t kFailedPercentMin = 1, kSlowPercentMin = 5;  // Of the requests of one second.

// Clients retry these on another member, or a finding about the quorum or an alarm covers them.
bool HasOtherCause(uint32_t detail) {
  constexpr uint32_t kDetails[] = {KW_DETAIL_IMPAIRED,
                                   KW_DETAIL_STOPPED,
                                   KW_DETAIL_NO_LEADER,
                                   KW_DETAIL_LEADER_CHANGED,
                                   KW_DETAIL_NO_SPACE,
                                   KW_DETAIL_REPLY_TOO_LARGE,
                                   KW_DETAIL_TIMEOUT_LEADER_FAILED,
                                   KW_DETAIL_UNHEALTHY_CLUSTER};
  return std::ranges::count(kDetails, detail) != 0;
}

double ToVitalsSeconds(uint64_t ns) { return static_cast<double>(ns) / kVitalsSecondNs; }

}  // namespace

Vitals::Vitals(MetricsRegistry* metrics, Clock* clock)
    : metrics_(metrics),
      clock_(clock),
      start_ns_(clock->MonoNs()),
      collector_(metrics->AddCollector([this](MetricSink& sink) { WriteMetrics(&sink); })) {
  for (size_t i = 0; i < api_counters_.size(); ++i) {
    api_counters_[i].cell =
        metrics->Counter("keyway_client_troubles_total",
                         "Requests that failed or were slow, failed TLS handshakes and refused connections.",
                         {{"symptom", kSymptomNames[i]}});
  }
}

Vitals::~Vitals() { metrics_->RemoveCollector(collector_); }

void Vitals::Vote::Add(const kw_caller& caller) {
  if (lead == 0) {
    user = ExtractUserName(caller);
    host = ExtractHost(caller);
  }
  lead = user == ExtractUserName(caller) && host == ExtractHost(caller) ? lead + 1 : lead - 1;
}

void Vitals::RecordError(const kw_caller& caller, int32_t code, uint32_t detail, bool is_impatient) {
  Second& second = seconds_[newest_];
  const bool is_overload = code == KW_RESOURCE_EXHAUSTED || code == KW_DEADLINE_EXCEEDED;
  if (is_overload && detail == KW_DETAIL_NOT_ADMITTED) {
    ++second.refused;
    second.refused_client.Add(caller);
  } else if (code == KW_PERMISSION_DENIED && detail == KW_DETAIL_NOT_ADMITTED) {
    ++second.denied;
  } else if (detail == KW_DETAIL_QUOTA_EXCEEDED) {
    ++second.over_quota;
    second.over_quota_client.Add(caller);
  } else if ((is_overload || code == KW_UNAVAILABLE || code == KW_INTERNAL || code == KW_DATA_LOSS) &&
             !HasOtherCause(detail) && !is_impatient) {
    ++second.failed;
    second.failed_client.Add(caller);
  }
}

void Vitals::RecordStateSymptoms(const Tick& tick, uint64_t before_ns) {
  if (!tick.is_serving || tick.leader_term != leader_term_) unsettled_until_ns_ = tick_ns_ + kSettlingNs;
  // Waits are counted in ticks, so that a pause of the process is not blamed on the disk.
  const bool has_synced =
      std::exchange(unsynced_index_, tick.first_unsynced_index) != tick.first_unsynced_index;
  unsynced_ticks_ = has_synced || unsynced_index_ == 0 ? 0 : unsynced_ticks_ + 1;
  outage_ticks_ = tick.is_serving ? 0 : outage_ticks_ + 1;
  if (!std::exchange(has_served_, has_served_ || tick.is_serving)) return;
  const auto add = [&](Symptom symptom) {
    episodes_[symptom].Add(ToVitalsSeconds(before_ns), ToVitalsSeconds(tick_ns_));
  };
  if (unsynced_ticks_ * tick.period_ns >= kSlowNs || tick.is_store_stalled) add(kDisk);
  // A limit may concern few of the requests, and they may never finish, so this symptom does not count results.
  if (are_limits_new_) {
    episodes_[kDelayedRequests] = episodes_[kThrottledRequests] = {};
  } else {
    if (tick.admission_delay_ns >= kSlowNs) add(kDelayedRequests);
    if (tick.temporary_delay_ns >= kSlowNs) add(kThrottledRequests);
  }
  if (tick.temporary_delay_ns != 0) throttling_until_ns_ = tick_ns_ + kSettlingNs;
  if (outage_ticks_ > 1) add(kOutage);  // A transfer of the leadership is shorter.
  // Probes are scheduled in ticks. Small delays of the ticks add up for a probe, but not for a client's read.
  if (tick.read_valid_until_ns != figures_.read_valid_until_ns) probe_delay_ns_ = 0;
  const uint64_t tick_delay_ns = std::max(tick_ns_ - before_ns, tick.period_ns) - tick.period_ns;
  if (tick_delay_ns < kSlowNs) probe_delay_ns_ += tick_delay_ns;
  const bool is_read_late =
      tick.read_valid_until_ns != 0 && tick_ns_ >= tick.read_valid_until_ns + probe_delay_ns_ + kSlowNs;
  if (is_read_late && tick_ns_ >= unsettled_until_ns_) add(kLateReads);
}

void Vitals::RecordRequestSymptoms(const Second& second) {
  std::array<uint64_t, kLateReads> counts = {};
  for (size_t i = 0; i < counts.size(); ++i) {
    const uint64_t total = std::atomic_ref(*api_counters_[i].cell).load();
    counts[i] = total - std::exchange(api_counters_[i].seen, total);
  }
  const double now_s = ToVitalsSeconds(tick_ns_);
  const auto add = [&](Symptom symptom) { episodes_[symptom].Add(now_s - 1, now_s); };
  if (counts[kHandshakes] != 0) add(kHandshakes);
  if (counts[kConnections] != 0) add(kConnections);
  if (tick_ns_ < unsettled_until_ns_) return;
  const uint64_t failed = std::max(second.failed, counts[kFailedRequests]);
  const uint64_t slow =
      IsThrottling() ? std::min(counts[kSlowRequests], second.slow_in_kernel) : counts[kSlowRequests];
  if (100 * failed > kFailedPercentMin * second.requests || second.has_failed_watch) add(kFailedRequests);
  // Writes finish in order, so one slow write stands for all that clients could not send meanwhile.
  if (100 * slow > kSlowPercentMin * second.requests || second.has_slow_write) add(kSlowRequests);
}

void Vitals::RecordTick(const Tick& tick) {
  const uint64_t now_ns = clock_->MonoNs();
  const uint64_t before_ns = std::exchange(tick_ns_, now_ns);
  const uint64_t elapsed_ns = before_ns == 0 ? 0 : now_ns - before_ns;
  const uint64_t new_seconds = (now_ns / kVitalsSecondNs) - (before_ns / kVitalsSecondNs);
  const std::lock_guard lock(mutex_);
  RecordStateSymptoms(tick, before_ns);
  if (new_seconds != 0) RecordRequestSymptoms(seconds_[newest_]);
  for (uint64_t i = 0; i < std::min<uint64_t>(new_seconds, kWindowSeconds); ++i) {
    newest_ = (newest_ + 1) % kWindowSeconds;
    seconds_[newest_] = {};
  }
  if (tick.is_starved || 2 * elapsed_ns >= 3 * tick.period_ns)
    seconds_[newest_].starved_ns += std::min(elapsed_ns, kStallNsMax);
  if (tick.leader_term != 0) {
    if (leader_term_ != 0 && leader_term_ != tick.leader_term) election_times_ns_.push_back(now_ns);
    leader_term_ = tick.leader_term;
  }
  while (!election_times_ns_.empty() && now_ns - election_times_ns_.front() >= kElectionWindowNs)
    election_times_ns_.pop_front();
  // A blocking rule denies requests in the same way as a policy, and has a finding of its own.
  const bool has_denials = std::ranges::any_of(seconds_, [](const Second& one) { return one.denied != 0; });
  const bool may_have_blocked = has_denials && (are_limits_new_ || !ListBlockingRules().empty());
  for (Second& second : seconds_) {
    if (may_have_blocked) second.denied = 0;
    if (are_limits_new_) second.refused = second.refused_client.lead = 0;
    // An outage has findings of its own, and its failures must not outlast it.
    if (!tick.is_serving) second.failed = second.failed_client.lead = 0;
  }
  are_limits_new_ = false;
  figures_ = SumSeconds();
  figures_.read_valid_until_ns = tick.read_valid_until_ns;
  figures_.elections = election_times_ns_.size();
  figures_.is_way_back_lost = tick.is_way_back_lost;
}

void Vitals::FollowClosedPrefixes(const ClosedPrefixClients::Rules& rules, uint64_t now_ns) {
  closed_prefix_clients_.ForgetOld(rules, now_ns);
  const std::lock_guard lock(mutex_);
  closed_counts_ = {.prefixes = rules.size(), .clients = closed_prefix_clients_.CountClients()};
}

Vitals::Figures Vitals::SumSeconds() const {
  Figures sum;
  size_t failing_seconds = 0, denying_seconds = 0;
  for (size_t age = 0; age < kWindowSeconds; ++age) {
    const Second& second = seconds_[(newest_ + kWindowSeconds - age) % kWindowSeconds];
    sum.requests += second.requests;
    sum.failed += second.failed;
    sum.refused += second.refused;
    sum.over_quota += second.over_quota;
    sum.denied += second.denied;
    if (age < kStarvationSeconds) sum.starved_ns += second.starved_ns;
    if (second.failed != 0) ++failing_seconds;
    if (second.denied != 0) ++denying_seconds;
  }
  if (failing_seconds < kFailingSecondsMin) sum.failed = 0;
  if (denying_seconds < kFailingSecondsMin) sum.denied = 0;
  return sum;
}

void Vitals::SetLimits(const std::map<std::string, std::string>& rules) {
  const std::lock_guard lock(mutex_);
  if (rules == limits_) return;
  limits_ = rules;
  are_limits_new_ = true;
}

std::vector<std::string> Vitals::ListBlockingRules() const {
  const uint64_t now_ms = clock_->WallNs() / 1'000'000;
  std::vector<std::string> names;
  for (const auto& [name, value] : limits_) {
    const std::optional<limits::Rule> rule = limits::DecodeRule(name, value);
    if (rule.has_value() && rule->is_blocking && (rule->expires_ms == 0 || rule->expires_ms > now_ms))
      names.push_back(name);
  }
  return names;
}

std::string Vitals::NameClient(Vote Second::* vote) const {
  std::map<std::pair<std::string, std::string>, uint64_t> leads;
  for (const Second& second : seconds_) {
    const Vote& one = second.*vote;
    if (one.lead != 0) leads[{one.user, one.host}] += one.lead;
  }
  const auto first = std::ranges::max_element(leads, {}, [](const auto& item) { return item.second; });
  if (first == leads.end()) return "";
  const auto& [user, host] = first->first;
  return absl::CHexEscape(user.empty() ? host : absl::StrCat("user ", user, " at ", host));
}

Vitals::Suspects Vitals::ListSuspects() const {
  Suspects suspects = {{"failed_client", NameClient(&Second::failed_client)},
                       {"refused_client", NameClient(&Second::refused_client)},
                       {"over_quota_client", NameClient(&Second::over_quota_client)}};
  suspects.insert(closure_texts_.begin(), closure_texts_.end());
  const std::lock_guard lock(mutex_);
  if (const std::vector<std::string> rules = ListBlockingRules(); !rules.empty())
    suspects["blocking_rule"] = rules.front();
  std::erase_if(suspects, [](const auto& item) { return item.second.empty(); });
  return suspects;
}

void Vitals::WriteMetrics(MetricSink* sink) const {
  const uint64_t now_ns = clock_->MonoNs();
  const std::lock_guard lock(mutex_);
  sink->Gauge("keyway_uptime_seconds", "Time since this member started.",
              ToVitalsSeconds(now_ns - start_ns_));
  if (const uint64_t until_ns = figures_.read_valid_until_ns; until_ns != 0) {
    sink->Gauge("keyway_read_probe_wait_seconds",
                "Time for which this member's own linearizable reads have had no result. It is absent before "
                "the first.",
                ToVitalsSeconds(now_ns - std::min(now_ns, until_ns)));
  }
  sink->Gauge("keyway_cpu_starved_ratio", "Share of the last 10 seconds in which this member got a CPU late.",
              std::min(ToVitalsSeconds(figures_.starved_ns) / kStarvationSeconds, 1.0));
  const std::pair<const char*, uint64_t> outcomes[] = {
      {"failed", figures_.failed},
      {"refused", figures_.refused},
      {"over_quota", figures_.over_quota},
      {"denied", figures_.denied},
      {"other",
       figures_.requests - figures_.failed - figures_.refused - figures_.over_quota - figures_.denied}};
  for (const auto& [outcome, count] : outcomes) {
    sink->Gauge("keyway_recent_requests",
                "Requests of the last 15 seconds that failed on this member, that a rate limit or a "
                "storage quota refused, that an access policy denied, and all others.",
                static_cast<double>(count), {{"outcome", outcome}});
  }
  for (size_t i = 0; i < episodes_.size(); ++i) {
    const Episodes::Summary summary = episodes_[i].Summarize(ToVitalsSeconds(now_ns));
    if (summary.total_s == 0) continue;
    const MetricLabels labels = {{"symptom", kSymptomNames[i]}};
    sink->Gauge("keyway_trouble_seconds", "Time of the last 5 minutes with this symptom.", summary.total_s,
                labels);
    sink->Gauge("keyway_trouble_age_seconds", "Time since this symptom was present.", summary.age_s, labels);
    sink->Gauge("keyway_trouble_ongoing_seconds", "Longest episode since the last calm 10 s.",
                summary.ongoing_s, labels);
    sink->Gauge("keyway_trouble_ongoing_episodes",
                "Episodes of the symptom in 2 minutes. 0 if they have stopped.",
                static_cast<double>(summary.ongoing_count), labels);
  }
  sink->Gauge("keyway_migration_way_back_lost",
              "1 while a migration's way back to etcd is not current, or has lost its second trial.",
              figures_.is_way_back_lost ? 1 : 0);
  sink->Gauge("keyway_recent_elections",
              "Elections and leadership transfers that this member saw in the last minute.",
              static_cast<double>(figures_.elections));
  sink->Gauge("keyway_admission_blocking_rules",
              "Rules of `keywayctl limit` that block, and have not expired.",
              static_cast<double>(ListBlockingRules().size()));
  sink->Gauge("keyway_closed_prefixes", "Closed and purged prefixes that this member has applied.",
              static_cast<double>(closed_counts_.prefixes));
  sink->Gauge("keyway_closed_prefix_clients",
              "Clients that this member refused within the last minute because they use a closed prefix.",
              static_cast<double>(closed_counts_.clients));
}

}  // namespace keyway
