// SPDX-License-Identifier: Apache-2.0
//
// endpoint health, status, hashkv.
#include <algorithm>
#include <cstdio>
#include <set>
#include <thread>

#include "commands.h"
#include "client/endpoints.h"
#include "cli/etcd_names.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kHealthPause{200};
// The last attempt of a wait gets this much time, so that it can report a cause.
constexpr std::chrono::nanoseconds kHealthAttemptMin = std::chrono::seconds(2);

// Alarms name members in decimal, and commands want them in hexadecimal: people get what they can use.
std::string WithHexMember(const std::string& error) {
  static const std::string kName = "memberID:";
  const size_t at = error.find(kName);
  if (at == std::string::npos) return error;
  const size_t begin = at + kName.size(), end = std::min(error.find(' ', begin), error.size());
  return error.substr(0, begin) + HexId(std::strtoull(error.c_str() + begin, nullptr, 10)) +
         error.substr(end);
}

std::vector<std::string> StatusRow(const std::string& endpoint, const etcdserverpb::StatusResponse& status,
                                   bool is_table) {
  const int64_t size = std::max<int64_t>(status.dbsize(), 1);
  std::vector<std::string> errors;
  for (const auto& error : status.errors())
    errors.push_back(is_table && !RunsAsEtcdTool() ? WithHexMember(error) : error);
  return {endpoint, HexId(status.header().member_id()), status.version(), status.storageversion(),
          ByteSize(static_cast<uint64_t>(status.dbsize())),
          ByteSize(static_cast<uint64_t>(status.dbsizeinuse())),
          std::to_string(100 - status.dbsizeinuse() * 100 / size) + "%",
          ByteSize(static_cast<uint64_t>(status.dbsizequota())),
          // A node that waits to be named has no id, and no leader.
          status.leader() != 0 && status.leader() == status.header().member_id() ? "true" : "false",
          status.islearner() ? "true" : "false", std::to_string(status.raftterm()),
          std::to_string(status.raftindex()), std::to_string(status.raftappliedindex()), Joined(errors, ", "),
          status.downgradeinfo().targetversion(), status.downgradeinfo().enabled() ? "true" : "false"};
}

// The forms that a list of endpoints has; `fields` prints one of them.
int ShowList(const Context& context, const Json& json, const Table& table,
             const std::function<void()>& fields) {
  const Flags& flags = context.flags;
  if (flags.write_out == "protobuf") return FailForm(flags);
  if (flags.is_json()) {
    PrintJson(json.empty() ? Json(nullptr) : json);
  } else if (flags.write_out == "fields") {
    fields();
  } else {
    Print(flags.write_out == "table" ? table.ToString() : table.ToLines());
  }
  return kOk;
}

// Says which endpoints failed, and why; the exit code of the command.
template <typename Response>
int ReportFailed(const std::vector<Answer<Response>>& answers, const char* what) {
  int code = kOk;
  for (const auto& answer : answers) {
    if (answer.code == kOk) continue;
    std::fflush(stdout);
    std::fprintf(stderr, "Failed to get the %s of endpoint %s (%s)\n", what, answer.endpoint.c_str(),
                 answer.error.c_str());
    code = kError;
  }
  return code;
}

int RunStatus(const Context& context, bool of_cluster) {
  std::vector<std::string> endpoints;
  if (const int code = ListEndpoints(context, of_cluster, &endpoints); code != kOk) return code;
  const auto answers = AskAll<etcdserverpb::StatusResponse>(
      context, endpoints, [](Client* client, etcdserverpb::StatusResponse* response) {
        return client->Call(kStatus, etcdserverpb::StatusRequest(), response);
      });
  Json json = Json::array();
  Table table({"ENDPOINT", "ID", "VERSION", "STORAGE VERSION", "DB SIZE", "IN USE", "PERCENTAGE NOT IN USE",
               "QUOTA", "IS LEADER", "IS LEARNER", "RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS",
               "DOWNGRADE TARGET VERSION", "DOWNGRADE ENABLED"},
              Table::Cells::kRight);
  for (const auto& answer : answers) {
    if (answer.code != kOk) continue;
    json.push_back({{"Endpoint", answer.endpoint}, {"Status", ToJson(answer.response)}});
    table.Add(StatusRow(answer.endpoint, answer.response, context.flags.write_out == "table"));
  }
  const int failed = ReportFailed(answers, "status");
  const int shown = ShowList(context, json, table, [&] {
    for (const auto& answer : answers) {
      if (answer.code == kOk) PrintFields(answer.endpoint, answer.response, context.flags.hex);
    }
  });
  return shown == kOk ? failed : shown;
}

int RunHashKv(const Context& context, bool of_cluster, int64_t revision) {
  std::vector<std::string> endpoints;
  if (const int code = ListEndpoints(context, of_cluster, &endpoints); code != kOk) return code;
  etcdserverpb::HashKVRequest request;
  request.set_revision(revision);
  const auto answers = AskAll<etcdserverpb::HashKVResponse>(
      context, endpoints, [&request](Client* client, etcdserverpb::HashKVResponse* response) {
        if (const int code = client->Connect(); code != kOk) return code;
        // The hash of a given revision does not depend on whether the member is current.
        const bool is_current = request.revision() != 0 || client->ConfirmCurrent() == kOk;
        const std::string doubt = client->error();
        const int code = client->Call(kHashKV, request, response);
        if (code != kOk || is_current) return code;
        std::fprintf(stderr,
                     "Warning: %s may be behind the cluster. Its hash is of revision %lld, and it has completed no "
                     "linearizable read (%s).\n",
                     client->endpoint().c_str(), static_cast<long long>(response->hash_revision()),
                     EscapeControls(doubt).c_str());
        return code;
      });
  Json json = Json::array();
  Table table({"ENDPOINT", "HASH", "HASH REVISION"}, Table::Cells::kRight);
  for (const auto& answer : answers) {
    if (answer.code != kOk) continue;
    json.push_back({{"Endpoint", answer.endpoint}, {"HashKV", ToJson(answer.response)}});
    table.Add({answer.endpoint, std::to_string(answer.response.hash()),
               std::to_string(answer.response.hash_revision())});
  }
  ReportFailed(answers, "hash");
  const int shown = ShowList(context, json, table, [&] {
    for (const auto& answer : answers) {
      if (answer.code == kOk) PrintFields(answer.endpoint, answer.response, context.flags.hex);
    }
  });
  for (const auto& answer : answers) {
    if (answer.code != kOk) return Fail(kError, answer.error);
  }
  return shown;
}

// Whether the member can read by way of a quorum, and nothing keeps it from writing. Else `*error` says what does.
int AskHealth(Client* client, std::string* error) {
  etcdserverpb::RangeRequest request;
  request.set_key("health");
  etcdserverpb::RangeResponse ignored;
  const int code = client->Call(kRange, request, &ignored);
  // Who may not read it has an answer of the quorum all the same.
  if (code != kOk && client->error() != "etcdserver: permission denied") {
    *error = client->error();
    return code;
  }
  etcdserverpb::AlarmResponse alarms;
  if (client->Call(kAlarm, etcdserverpb::AlarmRequest(), &alarms) != kOk) {
    *error = "Unable to fetch the alarm list";
    return kError;
  }
  if (alarms.alarms().empty()) return kOk;
  *error = "Active Alarm(s): ";
  for (const auto& alarm : alarms.alarms()) {
    const bool is_known = alarm.alarm() == etcdserverpb::NOSPACE || alarm.alarm() == etcdserverpb::CORRUPT;
    *error += (is_known ? etcdserverpb::AlarmType_Name(alarm.alarm()) : "UNKNOWN") + " ";
  }
  return kError;
}

// A member completes the linearizable read of AskHealth() only after it has applied all acknowledged writes. So a restarted
// member that passes has caught up, and the next one may stop.
std::vector<Answer<std::string>> WaitForHealth(Context context, const std::vector<std::string>& endpoints,
                                               Deadline deadline) {
  const std::chrono::nanoseconds attempt_max = context.command_timeout;
  while (true) {
    const std::chrono::nanoseconds left = deadline - std::chrono::steady_clock::now();
    context.command_timeout = std::min(attempt_max, std::max(left, kHealthAttemptMin));
    auto answers = AskAll<std::string>(context, endpoints, AskHealth);
    const auto is_healthy = [](const Answer<std::string>& answer) { return answer.code == kOk; };
    if (std::ranges::all_of(answers, is_healthy) || std::chrono::steady_clock::now() >= deadline) return answers;
    std::this_thread::sleep_for(kHealthPause);
  }
}

// A member that has never started has no client URL, so --cluster would leave it out. Returns an exit code.
int WaitForMemberUrls(const Context& context, Deadline deadline) {
  for (Client client(context);; std::this_thread::sleep_for(kHealthPause)) {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(true);
    etcdserverpb::MemberListResponse list;
    const int code = client.Call(kMemberList, request, &list);
    const auto unstarted =
        std::ranges::find_if(list.members(), [](const etcdserverpb::Member& member) { return member.name().empty(); });
    if (code == kOk && unstarted == list.members().end()) return kOk;
    if (std::chrono::steady_clock::now() < deadline) continue;
    if (code != kOk) return client.Report(code);
    return Fail(kError, "unhealthy cluster: member " + HexId(unstarted->id()) + " has not started");
  }
}

int RunHealth(const Context& context, bool of_cluster, std::chrono::nanoseconds wait) {
  if (wait.count() < 0) return Fail(kBadArguments, "--wait must not be negative");
  const bool waits = wait.count() != 0;
  const Deadline deadline = std::chrono::steady_clock::now() + wait;
  if (const int code = waits && of_cluster ? WaitForMemberUrls(context, deadline) : kOk; code != kOk) return code;
  std::vector<std::string> endpoints;
  if (const int code = ListEndpoints(context, of_cluster, &endpoints); code != kOk) return code;
  if (waits && endpoints.empty()) return Fail(kBadArguments, "no endpoints were given: set --endpoints");
  const auto answers =
      waits ? WaitForHealth(context, endpoints, deadline) : AskAll<std::string>(context, endpoints, AskHealth);
  const bool is_simple = context.flags.write_out.empty() || context.flags.write_out == "simple";
  Json json = Json::array();
  Table table({"ENDPOINT", "HEALTH", "TOOK", "ERROR"}, Table::Cells::kRight);
  std::string fields;
  bool all_healthy = true;
  for (const auto& answer : answers) {
    const std::string &error = answer.response, took = FormatGoDuration(answer.took);
    const char* const healthy = error.empty() ? "true" : "false";
    all_healthy = all_healthy && error.empty();
    json.push_back({{"endpoint", answer.endpoint}, {"health", error.empty()}, {"took", took}});
    if (!error.empty()) json.back()["error"] = error;
    table.Add({answer.endpoint, healthy, took, error});
    fields += "\"Endpoint\" : " + Quoted(answer.endpoint) + "\n\"Health\" : " + healthy +
              "\n\"Took\" : " + took + "\n\"Error\" : " + error + "\n\n";
    if (!is_simple) continue;
    if (error.empty()) {
      PrintLine(answer.endpoint + " is healthy: successfully committed proposal: took = " + took);
    } else {
      std::fprintf(stderr, "%s is unhealthy: failed to commit proposal: %s\n", answer.endpoint.c_str(),
                   error.c_str());
    }
  }
  const int shown =
      is_simple ? static_cast<int>(kOk) : ShowList(context, json, table, [&] { Print(fields); });
  return all_healthy ? shown : Fail(kError, "unhealthy cluster");
}

}  // namespace

int ListEndpoints(const Context& context, bool of_cluster, std::vector<std::string>* out) {
  *out = context.flags.endpoints;
  if (!of_cluster) return kOk;
  Client client(context);
  etcdserverpb::MemberListResponse response;
  const int code = client.Call(kMemberList, etcdserverpb::MemberListRequest(), &response);
  if (code != kOk) {
    return Fail(
        code, "failed to fetch endpoints from etcd cluster member list: " + client.ErrorWithSilentMembers());
  }
  out->clear();
  std::set<std::string> seen;
  for (const auto& member : response.members()) {
    for (const auto& url : member.clienturls()) {
      if (seen.insert(url).second) out->push_back(url);
    }
  }
  if (out->empty()) return Fail(kError, "no member has published a client URL. Start a majority of the members");
  return kOk;
}

void AddEndpointCommands(Command* root, const Context* context) {
  Command* const endpoint = root->Add("endpoint", "Query individual endpoints");
  auto of_cluster = std::make_shared<bool>(false);
  endpoint->Add("cluster", of_cluster.get(), "Query all members of the cluster instead of only --endpoints.");
  auto wait = std::make_shared<std::chrono::nanoseconds>(0);
  endpoint
      ->Add("health", "Check that each endpoint can serve requests",
            [=](const Arguments&) { return RunHealth(*context, *of_cluster, *wait); })
      ->Add("wait", wait.get(), "Repeat the check for up to this long, until all endpoints are healthy. 0 checks once.")
      ->Explain(
          "A healthy member has a quorum and no alarm, and has applied all acknowledged writes. A learner counts as\n"
          "unhealthy until it is promoted. See /usr/share/doc/keyway/operate/automation.md.");
  endpoint->Add("status", "Show the status of each endpoint",
                [=](const Arguments&) { return RunStatus(*context, *of_cluster); });
  auto revision = std::make_shared<int64_t>(0);
  endpoint
      ->Add("hashkv", "Print a hash of each endpoint's key history",
            [=](const Arguments&) { return RunHashKv(*context, *of_cluster, *revision); })
      ->Add("rev", revision.get(), "Hash the history up to this revision. 0 means the latest.");
}

}  // namespace keyway::ctl
