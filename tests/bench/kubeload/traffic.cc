// SPDX-License-Identifier: Apache-2.0
#include "traffic.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "lister.h"
#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr double kLeaseIntervalSeconds = 10;
constexpr double kNodeIntervalSeconds = 300;
constexpr double kPodStepSeconds = 0.2;
constexpr double kListIntervalSeconds = 375;
constexpr double kCountIntervalSeconds = 60;
constexpr double kProgressIntervalSeconds = 0.1;
constexpr double kConsistentReadsPerNode = 0.002;  // Per second.
constexpr double kDrainSeconds = 120;
constexpr int kPodUpdates = 4;
constexpr int kPodReads = 3;
constexpr int kPodEvents = 5;
constexpr uint32_t kQuietWatches = 60;
constexpr size_t kOpenCallsMax = 50'000;

}  // namespace

bool Traffic::Connect(const std::vector<std::string>& endpoints) {
  Client& client = model_->client;
  for (size_t i = 0; i < model_->shape.api_servers; ++i) {
    ApiServer& server = servers_.emplace_back();
    for (Connection*& connection : server.connections)
      connection = client.Connect(endpoints[i % endpoints.size()]);
    for (const Kind kind : kWatchedKinds) {
      server.watchers.emplace_back(model_, server.connections[kind], kind, kind == kNode ? kQuietWatches : 0);
    }
    GrantEventLease(&server);
    // This linearizable read ends when the member has applied the fill.
    client.Call(server.connections[kPod], kRangePath, EncodeRange("/registry/health"),
                [](std::string_view) {});
  }
  return client.PollUntil("opening the watches", kDrainSeconds, [&] {
    return client.open_calls() == 0 && std::ranges::all_of(servers_, [](const ApiServer& server) {
             return std::ranges::all_of(server.watchers, &Watcher::is_created);
           });
  });
}

void Traffic::GrantEventLease(ApiServer* server) {
  model_->client.Call(server->connections[kEvent], kGrantPath, EncodeGrant(model_->shape.event_ttl_s),
                      [server](std::string_view reply) { server->event_lease = GrantedLease(reply); });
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
                          writer_.Write({PickServer(node).connections[kind], kind, node, planned_ns});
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
                          writer_.Write({PickServer(life + step).connections[kPod], kPod, first_pod + life,
                                         planned_ns, is_stale ? Action::kStalePut : action});
                        }});
  };
  for (int step = 0; step <= kPodUpdates; ++step) plan_write(step, shape.pods, Action::kPut, step != 0);
  plan_write(0, 0, Action::kPut, true);
  plan_write(1, 0, Action::kDelete, false);

  tickers_.push_back({0, interval_s / kPodEvents, [this](uint64_t index, uint64_t planned_ns) {
                        const ApiServer& server = PickServer(index);
                        writer_.CreateEvent(server.connections[kEvent], model_->shape.events + index,
                                            server.event_lease, planned_ns);
                      }});
  // An API server uses a lease for 1,000 events or for a minute, but never until the lease expires.
  const double lease_use_s =
      std::min({1000 * shape.api_servers * interval_s / kPodEvents, 60.0, shape.event_ttl_s / 4.0});
  tickers_.push_back({0, lease_use_s / shape.api_servers,
                      [this](uint64_t index, uint64_t) { GrantEventLease(&PickServer(index)); }});
  tickers_.push_back({kPodStepSeconds, interval_s / kPodReads, [this](uint64_t index, uint64_t planned_ns) {
                        const Key key = model_->objects.MakeKey(kPod, model_->shape.pods + index / kPodReads);
                        model_->client.Call(PickServer(index).connections[kPod], kRangePath,
                                            EncodeRange(key.view()), [this, planned_ns](std::string_view) {
                                              model_->measured.read.Add(MicrosecondsSince(planned_ns));
                                            });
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
                          StartList(model_, PickServer(index + kind).connections[kind], kind, planned_ns);
                        }});
  }
  tickers_.push_back(
      {1, kCountIntervalSeconds / shape.api_servers, [this](uint64_t index, uint64_t planned_ns) {
         std::string request = EncodeRange(PrefixOf(kEvent), PrefixEnd(PrefixOf(kEvent)));
         PutInteger(&request, 9, 1);  // count_only
         model_->client.Call(PickServer(index).connections[kEvent], kRangePath, request,
                             [this, planned_ns](std::string_view) {
                               model_->measured.count.Add(MicrosecondsSince(planned_ns));
                             });
       }});
  tickers_.push_back({0, 1 / (kConsistentReadsPerNode * static_cast<double>(shape.nodes)),
                      [this](uint64_t index, uint64_t planned_ns) {
                        ApiServer* const server = &PickServer(index);
                        const int64_t acknowledged = model_->revision;
                        model_->client.Call(
                            server->connections[kPod], kRangePath, EncodeRange("/registry/pods"),
                            [=, this](std::string_view reply) {
                              if (ReplyRevision(reply) < acknowledged)
                                model_->client.Fail(Outcome::kWrongResult, "a linearizable read was stale");
                              server->watchers[kPod].AwaitRevision(ReplyRevision(reply), planned_ns);
                            });
                      }});
  tickers_.push_back({0, kProgressIntervalSeconds / shape.api_servers, [this](uint64_t index, uint64_t) {
                        PickServer(index).watchers[kPod].RequestProgress();
                      }});
}

void Traffic::PlanCompactions() {
  const double interval_s = model_->shape.compaction_interval_s;
  tickers_.push_back(
      {interval_s, interval_s, [this, previous = model_->revision](uint64_t index, uint64_t) mutable {
         Connection* const connection = PickServer(index).connections[kNode];
         const int64_t target = std::exchange(previous, model_->revision);
         const std::string value = std::to_string(target);
         std::string txn;
         AppendPutOp(&txn, "compact_rev_key", value.size(), 0, [&] { txn.append(value); });
         model_->client.Call(connection, kTxnPath, txn, [=, this](std::string_view) {
           std::string request;
           PutInteger(&request, 1, target);
           model_->client.Call(connection, "/etcdserverpb.KV/Compact", request,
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

void Traffic::Run(const std::function<bool()>& is_stopped, const std::function<bool()>& is_complete) {
  PlanNodes();
  PlanPods();
  PlanReads();
  PlanCompactions();
  Client& client = model_->client;
  Timeline& timeline = model_->timeline;
  duration_s_ = model_->shape.duration_s;
  const auto check_progress = [&](uint64_t planned_until_ns) {
    timeline.PrintFinished(planned_until_ns);
    if (is_stopped()) client.Fail(Outcome::kNotSustained, "the run was stopped");
  };
  start_ns_ = NowNs();
  timeline.Start(start_ns_);
  for (double sent_s = 0; client.ok();) {
    const uint64_t now_ns = NowNs();
    const double now_s = static_cast<double>(now_ns - start_ns_) / 1e9;
    if (is_complete()) duration_s_ = std::min(duration_s_, std::ceil(now_s));
    // An unfinished list prolongs the traffic, so that no part of the list meets an idle server.
    const double end_s =
        timeline.has_open_lists() ? duration_s_ + kOvertimeSeconds : std::max(duration_s_, sent_s);
    sent_s = std::min(now_s, end_s);
    SendDue(sent_s);
    if (now_s >= end_s) break;
    check_progress(now_ns);
    client.Poll();
    if (client.open_calls() > kOpenCallsMax)
      client.Fail(Outcome::kNotSustained, "more than 50,000 requests are waiting");
  }
  const bool is_drained = client.PollUntil("the last requests", kDrainSeconds, [&] {
    check_progress(NowNs());
    return client.open_calls() == 0;
  });
  if (is_drained) CheckWatches();
  timeline.PrintRemaining();
}

void Traffic::CheckWatches() {
  for (const ApiServer& server : servers_) {
    for (const Watcher& watcher : server.watchers) {
      const ChangeDigest& expected = model_->acknowledged[watcher.kind()];
      const uint64_t start_ns = NowNs();
      model_->client.PollUntil("the last watch events", 2 * kDrainSeconds, [&] {
        return watcher.received().count >= expected.count ||
               static_cast<double>(MicrosecondsSince(start_ns)) > kDrainSeconds * 1e6;
      });
      if (watcher.received() == expected) continue;
      model_->client.Fail(Outcome::kWrongResult, std::string("the ")
                                                     .append(std::to_string(watcher.received().count))
                                                     .append(" events on ")
                                                     .append(PrefixOf(watcher.kind()))
                                                     .append(" differ from the ")
                                                     .append(std::to_string(expected.count))
                                                     .append(" acknowledged changes"));
    }
  }
}

}  // namespace keyway::kubeload
