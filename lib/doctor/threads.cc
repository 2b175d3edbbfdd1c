// SPDX-License-Identifier: Apache-2.0
//
// The rules that find members without enough CPU time, and saturated threads. They judge the last few seconds.
#include <algorithm>
#include <cmath>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

constexpr double kSaturatedRatio = 0.9;  // The thread runs or waits for a CPU.
constexpr double kSaturatedBusyRatioMin = 0.15;
constexpr double kStarvedRatio = 0.3;  // With this much waiting, more threads would not help.
constexpr double kThrottledRatioMax = 0.5;
constexpr double kSpareThreadRatio = 0.5;
// A busy machine holds up all of its members now and then. So a member counts as starved only if it is much worse off
// than another one, or held up nearly all the time.
constexpr double kHeldUpRatioMax = 0.5, kHeldUpFactor = 4, kHeldUpRatioAloneMax = 0.8;
constexpr char kHardwarePage[] = ". See /usr/share/doc/keyway/operate/hardware.md";

constexpr char kReadAdvice[] =
    "Reads miss the record cache. Find large ranges with `keywayctl top`, or raise [cache] bytes";
constexpr char kWriteAdvice[] = "Write fewer or smaller values, or split the keys over several clusters";
constexpr char kPeerAdvice[] =
    "Replication saturates it. Connect writing clients to the leader, use fewer members, or split the keys "
    "over "
    "several clusters";
// The first entry whose name is a prefix of the thread's name applies.
constexpr std::pair<std::string_view, const char*> kAdviceByThread[] = {
    {"kw-core",
     "One thread applies all requests. Find the busiest clients with `keywayctl top`, move reads and watches "
     "to "
     "other members, or split the keys over several clusters"},
    {"api-etcd/tls", "Clients open many TLS connections. Make them reuse their connections"},
    {"api-etcd/json", "Move the busiest clients from the JSON gateway to gRPC"},
    {"kw-read", kReadAdvice},
    {"kw-scan", kReadAdvice},
    {"kw-apply", "Writes miss the record cache. Raise [cache] bytes"},
    {"kw-log", kWriteAdvice},
    {"log/flush", kWriteAdvice},
    {"kw-store", kWriteAdvice},
    {"kw-tcp", kPeerAdvice},
    {"kw-grpc", kPeerAdvice},
    {"kw-report", "Run `keywayctl doctor`, `keywayctl top` and the console less often"},
    {"kw-observe", "Audit or trace fewer requests in [[observer]]"},
    {"auth-", "Clients authenticate too often. Make them reuse their tokens and connections"},
};

struct ThreadLoad {
  std::string name;
  double busy = 0, waiting = 0;

  [[nodiscard]] double demand() const { return busy + waiting; }
  [[nodiscard]] bool ServesConnections() const {
    constexpr std::string_view kPrefix = "api-etcd/";
    return name.starts_with(kPrefix) &&
           name.find_first_not_of("0123456789", kPrefix.size()) == std::string::npos;
  }
};

// No request waits for these threads, and they may use a whole CPU.
bool IsBackgroundThread(const std::string& name) {
  return name == "kw-sweep" || name.starts_with("kw-backup") || name.starts_with("rocksdb") ||
         name == "lmdb/worker" || name == "api-etcd/doctor" || name == "log/segments";
}

std::string ShowPercent(double ratio) { return std::to_string(std::llround(ratio * 100)) + " %"; }

// Returns the threads that requests wait for. The one that ran longest comes first.
std::vector<ThreadLoad> ListThreadLoads(const MemberView& member) {
  std::vector<ThreadLoad> loads;
  for (const std::string& name : member.metrics.ListLabels("keyway_thread_busy_ratio", "thread")) {
    if (IsBackgroundThread(name)) continue;
    const Label label = {"thread", name};
    // No ordinary request waits for the scan thread.
    const double waiting = name == "kw-scan" ? 0 : member.Count("keyway_thread_cpu_wait_ratio", label);
    loads.push_back({name, member.Count("keyway_thread_busy_ratio", label), waiting});
  }
  std::ranges::stable_sort(loads, std::ranges::greater(), &ThreadLoad::busy);
  return loads;
}

std::string AdviseOnThread(const ThreadLoad& thread, const std::vector<ThreadLoad>& all) {
  if (thread.waiting >= kStarvedRatio) {
    return "The machine has too few free CPUs. Add CPUs, or move other processes or some clients elsewhere";
  }
  if (thread.ServesConnections()) {
    const bool has_spare = std::ranges::any_of(all, [](const ThreadLoad& other) {
      return other.ServesConnections() && other.demand() < kSpareThreadRatio;
    });
    return has_spare
               ? "Each connection uses one of the io_threads, and others have spare time. "
                 "Reconnect the busiest clients, or spread their requests over more connections"
               : "Raise [[api]] io_threads if the member has free CPUs, and restart it. Otherwise add CPUs, "
                 "or "
                 "spread the clients over more members";
  }
  for (const auto& [prefix, advice] : kAdviceByThread) {
    if (thread.name.starts_with(prefix)) return advice;
  }
  return "Find the busiest clients with `keywayctl top`, and check the options of the plugin that runs this "
         "thread";
}

void CheckCpuTime(const Survey& survey, const MemberView& member, const std::vector<ThreadLoad>& loads,
                  Diagnosis* diagnosis) {
  if (const double throttled = member.Count("keyway_cpu_throttled_ratio"); throttled > kThrottledRatioMax) {
    return diagnosis->Add(
        Cause::kCpuStarved, member.name(),
        "was throttled by its CPU limit during " + ShowPercent(throttled) + " of the last seconds" +
            (loads.empty() ? "" : "; its busiest thread is " + loads.front().name),
        std::string("Raise or remove the CPU limit of its container or systemd unit") + kHardwarePage);
  }
  const double held_up = member.Count("keyway_cpu_starved_ratio");
  const bool is_outpaced = std::ranges::any_of(survey.members, [&](const MemberView& other) {
    const std::optional<double> ratio = other.metrics.Sum("keyway_cpu_starved_ratio");
    return ratio.has_value() && held_up >= kHeldUpFactor * *ratio;
  });
  if (held_up < (is_outpaced ? kHeldUpRatioMax : kHeldUpRatioAloneMax)) return;
  diagnosis->Add(
      Cause::kCpuStarved, member.name(),
      "is starved of CPU time: it was held up during " + ShowPercent(held_up) + " of the last seconds",
      std::string("Look on its machine for other busy processes, a CPU limit, swapping or steal time") +
          kHardwarePage);
}

}  // namespace

void CheckThreads(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    const std::vector<ThreadLoad> loads = ListThreadLoads(member);
    CheckCpuTime(survey, member, loads, diagnosis);
    // Threads that mostly wait share one cause, a busy machine, which CheckCpuTime() judges.
    const auto thread = std::ranges::find_if(loads, [](const ThreadLoad& one) {
      return one.demand() >= kSaturatedRatio && one.busy >= kSaturatedBusyRatioMin;
    });
    if (thread == loads.end()) continue;
    diagnosis->Add(Cause::kThreadSaturated, member.name(),
                   "has a saturated thread: " + thread->name + " ran for " + ShowPercent(thread->busy) +
                       " of the last seconds, and waited for a CPU for " + ShowPercent(thread->waiting),
                   AdviseOnThread(*thread, loads) + kHardwarePage);
  }
}

}  // namespace keyway::doctor
