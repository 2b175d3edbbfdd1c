// SPDX-License-Identifier: Apache-2.0
#include "cluster/cluster_history.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "keyway/history.h"
#include "output/quoting.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

// The endpoints that have the same record.
struct HistoryGroup {
  HistoryRecord history;
  std::vector<std::string> endpoints;
};

Json HistoryToJson(const HistoryGroup& group) {
  Json forks = Json::array();
  for (const Fork& fork : std::views::reverse(group.history)) {
    forks.push_back({{"history_id", HexId(fork.id)},
                     {"provisional", fork.is_provisional()},
                     {"started_by", std::string(NameFork(fork))},
                     {"site", fork.site},
                     {"fork_revision", fork.fork_revision},
                     {"start_revision", fork.start_revision}});
  }
  return {{"endpoints", group.endpoints}, {"histories", forks}};
}

void PrintHistory(const HistoryGroup& group) {
  PrintLine("Endpoints: " + Joined(group.endpoints, ", "));
  Table table({"HISTORY", "STARTED BY", "LAST SHARED REVISION", "START REVISION"});
  const auto format = [](int64_t revision) { return revision == 0 ? "-" : std::to_string(revision); };
  for (const Fork& fork : std::views::reverse(group.history)) {
    table.Add({HexId(fork.id) + (fork.is_provisional() ? " (provisional)" : ""),
               std::string(NameFork(fork)) + (fork.site.empty() ? "" : " " + QuoteForTerminal(fork.site)),
               format(fork.fork_revision), format(fork.start_revision)});
  }
  Print(table.ToString());
}

int RunClusterHistory(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster history command accepts no arguments");
  const Flags& flags = context.flags;
  if (flags.write_out == "protobuf" || flags.write_out == "fields") return FailForm(flags);
  std::vector<HistoryGroup> groups;
  std::vector<std::string> errors;
  for (const auto& answer : ReadHistories(context, flags.endpoints)) {
    HistoryRecord history = DecodeHistory(answer.response.history());
    if (answer.code != kOk || history.empty()) {
      errors.push_back(answer.endpoint + ": " +
                       (answer.code != kOk ? answer.error
                                           : "no history is reported. The member is waiting for its data, or "
                                             "runs etcd"));
      continue;
    }
    auto group = std::ranges::find(groups, history, &HistoryGroup::history);
    if (group == groups.end()) group = groups.insert(group, HistoryGroup{.history = std::move(history)});
    group->endpoints.push_back(answer.endpoint);
  }
  if (flags.is_json()) {
    Json json = Json::array();
    for (const HistoryGroup& group : groups) json.push_back(HistoryToJson(group));
    PrintJson(json);
  } else {
    std::ranges::for_each(groups, PrintHistory);
  }
  return errors.empty() ? kOk : Fail(kError, Joined(errors, "; "));
}

}  // namespace

std::vector<Answer<etcdserverpb::StatusResponse>> ReadHistories(const Context& context,
                                                                const std::vector<std::string>& endpoints) {
  etcdserverpb::StatusRequest request;
  request.set_withhistory(true);
  return AskAll<etcdserverpb::StatusResponse>(
      context, endpoints, [&request](Client* client, etcdserverpb::StatusResponse* response) {
        return client->Call(kStatus, request, response);
      });
}

void AddHistoryCommand(Command* cluster, const Context* context) {
  Command* const history =
      cluster->Add("history", "Show each endpoint's history, and the histories that it descends from",
                   [=](const Arguments& arguments) { return RunClusterHistory(*context, arguments); });
  history->Explain(
      "A bootstrap, a restore, a recovery, force_new_cluster and `site failover` each start a history. "
      "The current one comes first. Endpoints in different histories have different data. The command needs "
      "no "
      "quorum.");
}

}  // namespace keyway::ctl
