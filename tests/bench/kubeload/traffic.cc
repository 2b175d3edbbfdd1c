// SPDX-License-Identifier: Apache-2.0
#include "traffic.h"

#include <algorithm>
#include <cinttypes>
#include <cmath>
#include <cstdio>
#include <string>
#include <utility>

#include "commands.h"
#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr double kLeaseIntervalSeconds = 10;
constexpr double kNodeIntervalSeconds = 300;
constexpr double kPodStepSeconds = 0.2;
constexpr double kListIntervalSeconds = 375;
constexpr double kCountIntervalSeconds = 60;
constexpr double kConsistentReadsPerNode = 0.002;  // Per second.
constexpr double kTypeReadIntervalSeconds = 90;
constexpr double kDrainSeconds = 120;
constexpr double kStartSecondsMax = 3600;
constexpr int kPodUpdates = 4;
constexpr int kPodReads = 3;
constexpr int kPodEvents = 5;
constexpr uint64_t kTimerIntervalNs = 1'000'000;
constexpr uint64_t kCommandIntervalNs = 10'000'000;
constexpr size_t kOpenCallsMax = 50'000;

}  // namespace

Traffic::Traffic(Model* model)
    : model_(model),
      writer_(model),
      duration_s_(model->shape.duration_s),
      may_compact_(model->shape.history_bytes == 0) {
  for (size_t index = 0; index < model->shape.api_servers; ++index) servers_.emplace_back(model, index);
}

bool Traffic::AreServersReady() const { return std::ranges::all_of(servers_, &ApiServer::is_ready); }

void Traffic::StartServers() {
  servers_starting_since_ns_ = NowNs();
  for (ApiServer& server : servers_) server.Start();
}

void Traffic::ReportStart() {
  if (!servers_starting_since_ns_ || !AreServersReady()) return;
  const uint64_t duration_us = MicrosecondsSince(*servers_starting_since_ns_);
  servers_starting_since_ns_.reset();
  uint64_t& figure = start_ns_ == 0 ? model_->measured.start_us : model_->measured.longest_restart_us;
  figure = std::max(figure, duration_us);
  printf("{\"started_in_us\": %" PRIu64 "}\n", duration_us);
  fflush(stdout);
}

bool Traffic::AwaitServers() {
  Client& client = model_->client;
  uint64_t list_bytes = model_->measured.list_bytes, progress_ns = NowNs();
  return client.PollUntil("the start of the API servers", kStartSecondsMax, [&] {
    FollowProgress(NowNs());
    if (std::exchange(list_bytes, model_->measured.list_bytes) != model_->measured.list_bytes)
      progress_ns = NowNs();
    if (static_cast<double>(MicrosecondsSince(progress_ns)) > kDrainSeconds * 1e6)
      client.Fail(Outcome::kNotSustained, "the start of the API servers made no progress for 120 s");
    return AreServersReady();
  });
}

void Traffic::PlanNodes() {
  const uint64_t nodes = model_->shape.nodes;
  for (const auto& plan :
       {std::pair(kNodeLease, kLeaseIntervalSeconds), std::pair(kNode, kNodeIntervalSeconds)}) {
    const Kind kind = plan.first;
    tickers_.push_back({0, plan.second / static_cast<double>(nodes),
                        [this, kind, nodes](uint64_t index, uint64_t planned_ns) {
                          // Nodes report in a fixed order that differs from the order of their keys.
                          constexpr uint64_t kLargePrime = 2'147'483'647;
                          const uint64_t node = index % nodes * kLargePrime % nodes;
                          writer_.Write({&PickServer(node).watchers()[kind], kind, node, planned_ns});
                        }});
  }
}

void Traffic::PlanPods() {
  using Action = Writer::Action;
  const Shape& shape = model_->shape;
  const double interval_s = 1 / shape.pod_lives_per_second;
  // Each life creates and updates a new pod, and updates and deletes the oldest one.
  const auto plan_write = [&](int step, uint64_t first_pod, Action action, bool is_update) {
    tickers_.push_back({step * kPodStepSeconds, interval_s, [=, this](uint64_t life, uint64_t planned_ns) {
                          const bool is_stale = is_update && MixBits(life * 8 + step) % 100 == 0;
                          writer_.Write({&PickServer(life + step).watchers()[kPod], kPod, first_pod + life,
                                         planned_ns, is_stale ? Action::kStalePut : action});
                        }});
  };
  for (int step = 0; step <= kPodUpdates; ++step) plan_write(step, shape.pods, Action::kPut, step != 0);
  plan_write(0, 0, Action::kPut, true);
  plan_write(1, 0, Action::kDelete, false);

  tickers_.push_back({0, interval_s / kPodEvents, [this](uint64_t index, uint64_t planned_ns) {
                        const ApiServer& server = PickServer(index);
                        writer_.CreateEvent(server.channel(kEvent), model_->shape.events + index,
                                            server.event_lease(), planned_ns);
                      }});
  // An API server uses a lease for 1,000 events or for a minute, but never until the lease expires.
  const double lease_use_s =
      std::min({1000 * shape.api_servers * interval_s / kPodEvents, 60.0, shape.event_ttl_s / 4.0});
  tickers_.push_back({0, lease_use_s / shape.api_servers,
                      [this](uint64_t index, uint64_t) { PickServer(index).GrantEventLease(); }});
  tickers_.push_back({kPodStepSeconds, interval_s / kPodReads, [this](uint64_t index, uint64_t planned_ns) {
                        const Key key = model_->objects.MakeKey(kPod, model_->shape.pods + index / kPodReads);
                        PickServer(index).watchers()[kPod].GetObject(key, planned_ns);
                      }});
}

void Traffic::PlanReads() {
  const Shape& shape = model_->shape;
  // The first lists start early, so that a short run has one of each kind too.
  for (const Kind kind : kWatchedKinds) {
    const double offset_s =
        std::min(shape.duration_s, kListIntervalSeconds / shape.api_servers) * (kind + 1) / 10;
    tickers_.push_back({offset_s, kListIntervalSeconds / shape.api_servers,
                        [this, kind](uint64_t index, uint64_t planned_ns) {
                          if (static_cast<double>(planned_ns - start_ns_) >= duration_s_ * 1e9) return;
                          PickServer(index + kind).watchers()[kind].StartCacheCheck(planned_ns);
                        }});
  }
  tickers_.push_back(
      {1, kCountIntervalSeconds / shape.api_servers, [this](uint64_t index, uint64_t planned_ns) {
         std::string request = EncodeRange(PrefixOf(kEvent), PrefixEnd(PrefixOf(kEvent)));
         PutInteger(&request, 9, 1);  // count_only
         model_->client.Call(PickServer(index).channel(kEvent), kRangePath, request,
                             [this, planned_ns](std::string_view) {
                               model_->measured.count.Add(MicrosecondsSince(planned_ns));
                             });
       }});
  tickers_.push_back({0, 1 / (kConsistentReadsPerNode * static_cast<double>(shape.nodes)),
                      [this](uint64_t index, uint64_t planned_ns) {
                        PickServer(index).watchers()[kPod].ReadConsistently(planned_ns);
                      }});
  const size_t servers = shape.api_servers;
  tickers_.push_back({0, kTypeReadIntervalSeconds / static_cast<double>(servers * ApiServer::kCachedTypes),
                      [this, servers](uint64_t index, uint64_t planned_ns) {
                        const size_t type = index / servers % ApiServer::kCachedTypes;
                        PickServer(index).watchers()[type].ReadConsistently(planned_ns);
                      }});
}

void Traffic::PlanCompactions() {
  const double interval_s = model_->shape.compaction_interval_s;
  tickers_.push_back(
      {interval_s, interval_s, [this, previous = model_->revision](uint64_t index, uint64_t) mutable {
         const Channel channel = PickServer(index).channel(kNode);
         const int64_t target = std::exchange(previous, model_->revision);
         if (!may_compact_) return;
         const std::string value = std::to_string(target);
         std::string txn;
         AppendPutOp(&txn, "compact_rev_key", value.size(), 0, [&] { txn.append(value); });
         model_->client.Call(channel, kTxnPath, txn, [=, this](std::string_view) {
           std::string request;
           PutInteger(&request, 1, target);
           model_->client.Call(channel, "/etcdserverpb.KV/Compact", request,
                               [this](std::string_view) { ++model_->measured.compactions; });
         });
       }});
}

void Traffic::SendDue(double until_s) {
  for (Ticker& ticker : tickers_) {
    while (true) {
      const double due_s = ticker.offset_s + static_cast<double>(ticker.next) * ticker.interval_s;
      if (due_s >= until_s) break;
      ticker.act(ticker.next++, start_ns_ + static_cast<uint64_t>(due_s * 1e9));
    }
  }
}

void Traffic::ObeyCommand(double now_s) {
  const Command command = TakeCommand();
  if (command == Command::kRestart) StartServers();
  if (command == Command::kCompact) may_compact_ = true;
  if (command == Command::kAbort) model_->client.Fail(Outcome::kNotSustained, "the run was stopped");
  if (command == Command::kFinish || command == Command::kStop)
    duration_s_ = std::min(duration_s_, std::ceil(now_s));
  if (command != Command::kStop) return;
  for (ApiServer& server : servers_) {
    for (Watcher& watcher : server.watchers()) watcher.CancelCacheCheck();
  }
}

void Traffic::RunCacheTimers(uint64_t now_ns) {
  if (now_ns < next_timers_ns_) return;
  next_timers_ns_ = now_ns + kTimerIntervalNs;
  for (ApiServer& server : servers_) {
    for (Watcher& watcher : server.watchers()) watcher.RunTimers(now_ns);
  }
}

void Traffic::FollowProgress(uint64_t now_ns) {
  RunCacheTimers(now_ns);
  if (now_ns < next_command_ns_) return;
  next_command_ns_ = now_ns + kCommandIntervalNs;
  ReportStart();
  ObeyCommand(start_ns_ == 0 ? 0 : static_cast<double>(now_ns - start_ns_) / 1e9);
  if (start_ns_ == 0) return;
  const uint64_t failures = model_->client.failed_requests();
  model_->timeline.AddFailures(now_ns, failures - std::exchange(reported_failures_, failures));
  model_->timeline.PrintFinished(now_ns);
}

void Traffic::SendTraffic() {
  Client& client = model_->client;
  reported_failures_ = client.failed_requests();
  start_ns_ = NowNs();
  model_->timeline.Start(start_ns_);
  printf("{\"traffic_start_ns\": %" PRIu64 "}\n", start_ns_);
  fflush(stdout);
  for (double sent_s = 0; client.ok();) {
    const uint64_t now_ns = NowNs();
    const double now_s = static_cast<double>(now_ns - start_ns_) / 1e9;
    // An unfinished list prolongs the traffic, so that no part of the list meets an idle server.
    const double end_s =
        model_->timeline.has_open_lists() ? duration_s_ + kOvertimeSeconds : std::max(duration_s_, sent_s);
    sent_s = std::min(now_s, end_s);
    SendDue(sent_s);
    if (now_s >= end_s) break;
    FollowProgress(now_ns);
    client.Poll();
    if (client.open_calls() > kOpenCallsMax)
      client.Fail(Outcome::kNotSustained, "more than 50,000 requests are waiting");
  }
}

void Traffic::Run() {
  Client& client = model_->client;
  StartServers();
  if (!AwaitServers()) return;
  ReportStart();
  // A start can last longer than a lease, so the first leases are granted after it.
  for (ApiServer& server : servers_) server.GrantEventLease();
  if (!client.PollUntil("a lease grant", kDrainSeconds, [&] { return client.open_calls() == 0; })) return;
  PlanNodes();
  PlanPods();
  PlanReads();
  PlanCompactions();
  SendTraffic();
  const bool is_drained = AwaitServers() && client.PollUntil("the last requests", kDrainSeconds, [&] {
    FollowProgress(NowNs());
    return client.open_calls() == 0 && writer_.is_idle() && !model_->timeline.has_open_lists();
  });
  if (is_drained) CheckCaches();
  ReportStart();
  model_->timeline.AddFailures(NowNs(), client.failed_requests() - reported_failures_);
  model_->timeline.PrintRemaining();
}

void Traffic::CheckCaches() {
  for (ApiServer& server : servers_) {
    for (const Kind kind : kWatchedKinds) {
      Watcher& watcher = server.watchers()[kind];
      // A cache that has reached the last acknowledged revision must have every acknowledged change.
      const bool is_current = model_->client.PollUntil("the last watch events", kDrainSeconds, [&] {
        watcher.RequestProgress(NowNs());
        return watcher.is_watching() && watcher.revision() >= model_->revision;
      });
      const uint64_t differences = is_current ? watcher.CountDifferences() : 0;
      if (differences == 0) continue;
      model_->client.Fail(Outcome::kWrongResult, std::to_string(differences)
                                                     .append(" cached objects on ")
                                                     .append(PrefixOf(kind))
                                                     .append(" differ from the acknowledged changes"));
    }
  }
}

}  // namespace keyway::kubeload
