// SPDX-License-Identifier: Apache-2.0
#include "finding_monitor.h"

#include <pthread.h>

#include <algorithm>
#include <cmath>
#include <exception>
#include <numeric>
#include <string_view>
#include <vector>

#include "doctor/catalog.h"
#include "doctor/doctor.h"
#include "doctor/report_parser.h"
#include "rpcs/rpc_inspect.h"
#include "server.h"

namespace keyway::api_etcd {
namespace {

constexpr std::chrono::milliseconds kUrgentRoundPause{2000};
constexpr std::chrono::milliseconds kFsyncWindowMin{10'000};
constexpr int kFsyncWindowRounds = 6;

// Returns the median of the events between two states of a histogram, or 0 if there are too few.
double FindMedianSeconds(const keywaypb::Histogram& before, const keywaypb::Histogram& after) {
  std::vector<double> counts(after.counts().begin(), after.counts().end());
  for (int i = 0; i < std::min(before.counts_size(), after.counts_size()); ++i)
    counts[static_cast<size_t>(i)] -= before.counts(i);
  const double total = std::accumulate(counts.begin(), counts.end(), 0.0);
  if (total < doctor::kFsyncCountMin) return 0;
  double rank = total / 2, lower = 0;
  for (int i = 0; i < after.bounds_size(); ++i) {
    const double count = counts[static_cast<size_t>(i)];
    if (rank <= count) return lower + ((after.bounds(i) - lower) * rank / count);
    rank -= count;
    lower = after.bounds(i);
  }
  return lower;
}

Gauge MakeFindingGauge(const kw_host* host, std::string_view name, std::string_view severity,
                       std::string_view subject) {
  return Gauge(host, "keyway_finding", "1 while this member's diagnosis of the cluster has this finding.",
               {LogField("finding", name), LogField("severity", severity), LogField("subject", subject)});
}

}  // namespace

FindingMonitor::FindingMonitor(const Server* server, std::chrono::milliseconds interval)
    : server_(*server),
      interval_(interval),
      last_run_(Gauge(server->host, "keyway_doctor_last_run_timestamp_seconds",
                      "Time at which this member last diagnosed the cluster, or 0.")),
      fsync_median_(
          Gauge(server->host, "keyway_log_fsync_median_microseconds",
                "Median duration of the log's fsyncs in about the last minute. 0 if there were few.")),
      asker_(server->host, {.kind = KW_CALLER_INTERNAL}),
      parser_(std::make_unique<doctor::ReportParser>()) {
  // Other series appear with their first finding. This one makes the metric exist on a healthy member.
  const doctor::FindingKind& kind = doctor::GetKind(doctor::Cause::kNoQuorum);
  MakeFindingGauge(server->host, kind.name, kind.severity, "cluster");
  thread_ = std::thread([this] { RunLoop(); });
}

FindingMonitor::~FindingMonitor() {
  RequestStop();
  thread_.join();
}

void FindingMonitor::RequestStop() {
  asker_.Cancel();
  const std::lock_guard lock(mutex_);
  is_stopping_ = true;
  changed_.notify_one();
}

int64_t FindingMonitor::ReadWallMs() const {
  return static_cast<int64_t>(server_.clock.WallNs() / 1'000'000);
}

void FindingMonitor::DateFindings(keywaypb::InspectClusterResponse* inspection) {
  const std::lock_guard lock(mutex_);
  if (!tracker_.DateFindings(inspection->mutable_findings(), ReadWallMs())) return;
  is_urgent_ = true;
  changed_.notify_one();
}

void FindingMonitor::RunLoop() {
  pthread_setname_np(pthread_self(), "api-etcd/doctor");
  std::unique_lock lock(mutex_);
  while (true) {
    const Time begin = std::chrono::steady_clock::now();
    changed_.wait_until(lock, begin + interval_, [this] { return is_stopping_ || is_urgent_; });
    if (changed_.wait_until(lock, begin + std::min(interval_, kUrgentRoundPause),
                            [this] { return is_stopping_; }))
      return;
    is_urgent_ = false;
    lock.unlock();
    try {
      if (server_.member_id() != 0 && !server_.is_loading()) RunRound();
    } catch (const std::exception& error) {
      server_.log.Warn("diagnosis_failed", {{"reason", error.what()}});
    }
    lock.lock();
  }
}

void FindingMonitor::RunRound() {
  kw_inspect_request request = {};
  PrepareInspection(&request, /*has_request_figures=*/false);
  const Answer answer = asker_.Ask(KW_REQ_INSPECT_CLUSTER, &request);
  if (!answer.ok()) return;
  keywaypb::InspectClusterResponse inspection;
  ReadInspection(*answer.operator->(), parser_.get(), &inspection);
  const auto own = std::ranges::find(inspection.members(), answer->member_id,
                                     [](const keywaypb::MemberReport& one) { return one.member().id(); });
  if (own == inspection.members().end() || !own->error().empty()) return;
  MeasureFsyncs(own->fsync_seconds());
  const int64_t now_ms = ReadWallMs();
  std::unique_lock lock(mutex_);
  const doctor::FindingTracker::Changes changes = tracker_.RecordRound(inspection.findings(), now_ms);
  is_urgent_ = is_urgent_ || changes.has_unconfirmed;
  lock.unlock();
  Publish(changes, now_ms);
}

void FindingMonitor::MeasureFsyncs(const keywaypb::Histogram& histogram) {
  const Time now = std::chrono::steady_clock::now();
  const Time oldest = now - std::max(kFsyncWindowRounds * interval_, kFsyncWindowMin);
  fsyncs_.emplace_back(now, histogram);
  while (fsyncs_.front().first < oldest) fsyncs_.pop_front();
  fsync_median_.Set(
      static_cast<uint64_t>(std::llround(1e6 * FindMedianSeconds(fsyncs_.front().second, histogram))));
}

void FindingMonitor::Publish(const doctor::FindingTracker::Changes& changes, int64_t now_ms) const {
  for (const keywaypb::Finding& one : changes.cleared) {
    server_.log.Info("finding_cleared", {{"finding", one.name()},
                                         {"severity", one.severity()},
                                         {"subject", one.member()},
                                         {"lasted_s", (now_ms - one.since_ms()) / 1000}});
    MakeFindingGauge(server_.host, one.name(), one.severity(), one.member()).Set(0);
  }
  for (const keywaypb::Finding& one : changes.raised) {
    server_.log.Info("finding_raised", {{"finding", one.name()},
                                        {"severity", one.severity()},
                                        {"subject", one.member()},
                                        {"text", one.finding()},
                                        {"client", one.client()}});
    MakeFindingGauge(server_.host, one.name(), one.severity(), one.member()).Set(1);
  }
  last_run_.Set(static_cast<uint64_t>(now_ms / 1000));
}

}  // namespace keyway::api_etcd
