// SPDX-License-Identifier: Apache-2.0
//
// Vitals measures a member's recent past for the rules in lib/doctor: its linearizable reads, the outcomes of its clients'
// requests, its log and its CPU time. The figures are metrics, so one scrape is enough to judge them. Metrics need no
// login, so the names of clients and rules appear only in an administrator's report.
//
// The class belongs to the core thread, except where noted. A mutex guards the part that other threads use.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "host/telemetry/closed_prefix_clients.h"
#include "host/telemetry/episodes.h"
#include "kernel/base/clock.h"
#include "kernel/base/metrics.h"
#include "keyway/kernel.h"

namespace keyway {

class Vitals {
 public:
  using Suspects = std::map<std::string, std::string>;

  struct Tick {
    uint64_t period_ns = 0;    // The configured time between two ticks.
    bool is_starved = false;   // The process was woken late.
    bool is_serving = true;    // The member has a leader, and is not impaired.
    uint64_t leader_term = 0;  // It is 0 without a leader.
    // The monotonic time until which the last successful read probe vouches for the member, or 0.
    uint64_t read_valid_until_ns = 0;
    uint64_t first_unsynced_index = 0;  // It is 0 if the whole log is durable.
    bool is_store_stalled = false;
    uint64_t admission_delay_ns = 0;  // The longest wait of a request that an admission plugin is delaying.
    uint64_t temporary_delay_ns =
        0;  // The same for the limits that expire, which the previous field leaves out.
    bool is_way_back_lost = false;  // A migration no longer keeps etcd current.
  };
  // Both are 0 if requests are not timed.
  struct Latency {
    uint64_t total_ns = 0;   // The time since the request arrived.
    uint64_t kernel_ns = 0;  // The part of it after the admission.
  };

  // The arguments must outlive this object.
  Vitals(MetricsRegistry* metrics, Clock* clock);
  ~Vitals();
  Vitals(const Vitals&) = delete;
  Vitals& operator=(const Vitals&) = delete;

  void RecordRequest(const kw_request& request, int32_t code, uint32_t detail, uint64_t now_ns,
                     Latency latency) {
    if (request.caller.kind == KW_CALLER_INTERNAL || request.kind == KW_REQ_INSPECT_CLUSTER) return;
    ++seconds_[newest_].requests;
    if (latency.kernel_ns >= kSlowNs) ++seconds_[newest_].slow_in_kernel;
    const uint64_t judged_ns = IsThrottling() ? latency.kernel_ns : latency.total_ns;
    if (judged_ns >= kSlowNs && (request.kind == KW_REQ_TXN || request.kind == KW_REQ_LEASE_KEEP_ALIVE))
      seconds_[newest_].has_slow_write = true;
    // The kernel finishes a write that it has proposed, even if its client no longer waits for it.
    const uint64_t deadline_ns = __atomic_load_n(&request.deadline_ns, __ATOMIC_RELAXED);
    const bool is_abandoned = deadline_ns != 0 && deadline_ns <= now_ns;
    if (code == KW_OK && is_abandoned) code = KW_DEADLINE_EXCEEDED;
    if (code != KW_OK)
      RecordError(request.caller, code, detail, is_abandoned && latency.total_ns < kPatienceNsMin);
  }
  // Takes the code with which a watch was opened or ended.
  void RecordWatch(int32_t code) { seconds_[newest_].has_failed_watch |= code == KW_UNAVAILABLE; }
  // Takes a request or a watch that the closed `prefix` has refused. An empty prefix is ignored.
  void RecordClosedPrefixUse(std::string_view prefix, const kw_caller& caller, uint64_t now_ns) {
    closed_prefix_clients_.RecordRefusal(prefix, caller, now_ns);
  }
  // Call it for each tick, and when the rules change.
  void FollowClosedPrefixes(const ClosedPrefixClients::Rules& rules, uint64_t now_ns);
  void RecordTick(const Tick& tick);
  // [any] Takes the values of the limits by name. Earlier refusals and delays no longer count after a change.
  void SetLimits(const std::map<std::string, std::string>& rules);

  // Takes "witness_objection" and "resume_command", each of which may be empty.
  void SetClosureTexts(Suspects texts) { closure_texts_ = std::move(texts); }
  // Returns those of these two, "failed_client", "refused_client", "over_quota_client" and "blocking_rule" that exist, as
  // printable text.
  [[nodiscard]] Suspects ListSuspects() const;
  [[nodiscard]] const ClosedPrefixClients& closed_prefix_clients() const { return closed_prefix_clients_; }

 private:
  static constexpr size_t kWindowSeconds = 15;
  static constexpr uint64_t kSlowNs = 500'000'000;
  static constexpr uint64_t kPatienceNsMin =
      150'000'000;  // A client that gives up sooner is at fault itself.

  // An API plugin counts the first four in keyway_client_troubles_total, because the kernel sees only a part of them.
  enum Symptom : uint8_t {
    kFailedRequests,
    kSlowRequests,
    kHandshakes,
    kConnections,
    kLateReads,
    kDisk,
    kOutage,
    kDelayedRequests,
    kThrottledRequests
  };
  static constexpr std::array kSymptomNames = {
      "failed_requests", "slow_requests", "failed_handshakes", "refused_connections", "late_reads",
      "stalled_disk",    "impaired",      "delayed_requests",  "throttled_requests"};
  struct ApiCounter {
    uint64_t* cell = nullptr;
    uint64_t seen = 0;
  };

  // Finds the client that most events belong to, if there is one (Boyer and Moore's majority vote).
  struct Vote {
    void Add(const kw_caller& caller);

    std::string user, host;
    uint64_t lead = 0;
  };
  struct Second {
    uint64_t requests = 0, failed = 0, refused = 0, over_quota = 0, denied = 0, slow_in_kernel = 0,
             starved_ns = 0;
    Vote failed_client, refused_client, over_quota_client;
    bool has_slow_write = false, has_failed_watch = false;
  };
  struct ClosedCounts {
    size_t prefixes = 0, clients = 0;
  };
  struct Figures {
    uint64_t requests = 0, failed = 0, refused = 0, over_quota = 0, denied = 0;
    uint64_t starved_ns = 0, read_valid_until_ns = 0, elections = 0;
    bool is_way_back_lost = false;
  };

  // A limit with an expiry delays requests on purpose. While it does, only their time in the kernel makes them slow.
  [[nodiscard]] bool IsThrottling() const { return tick_ns_ < throttling_until_ns_; }
  void RecordError(const kw_caller& caller, int32_t code, uint32_t detail, bool is_impatient);
  // The caller of these two holds the mutex.
  void RecordStateSymptoms(const Tick& tick, uint64_t before_ns);
  void RecordRequestSymptoms(const Second& second);
  [[nodiscard]] Figures SumSeconds() const;
  [[nodiscard]] std::string NameClient(Vote Second::* vote) const;
  // The caller holds the mutex.
  [[nodiscard]] std::vector<std::string> ListBlockingRules() const;
  void WriteMetrics(MetricSink* sink) const;

  MetricsRegistry* const metrics_;
  Clock* const clock_;
  const uint64_t start_ns_;
  uint64_t tick_ns_ = 0;
  std::array<Second, kWindowSeconds> seconds_;  // A ring.
  size_t newest_ = 0;
  uint64_t leader_term_ = 0;
  std::deque<uint64_t> election_times_ns_;  // Of the last minute, oldest first.
  std::array<ApiCounter, kLateReads> api_counters_;
  uint64_t unsettled_until_ns_ = 0;  // Until this time, an election explains what happens to requests.
  uint64_t throttling_until_ns_ = 0;
  uint64_t unsynced_index_ = 0, unsynced_ticks_ = 0, outage_ticks_ = 0;
  uint64_t probe_delay_ns_ = 0;  // The time by which late ticks have put off the next read probe.
  bool has_served_ = false;
  Suspects closure_texts_;
  ClosedPrefixClients closed_prefix_clients_;

  mutable std::mutex mutex_;  // Guards what follows.
  Figures figures_;
  ClosedCounts closed_counts_;
  std::array<Episodes, kSymptomNames.size()> episodes_;
  std::map<std::string, std::string> limits_;
  bool are_limits_new_ = false;
  const uint64_t collector_;
};

}  // namespace keyway
