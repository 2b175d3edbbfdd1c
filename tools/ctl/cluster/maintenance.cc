// SPDX-License-Identifier: Apache-2.0
//
// alarm, defrag, move-leader, downgrade.
#include <cstdio>

#include "commands.h"
#include "client/endpoints.h"
#include "cli/etcd_names.h"
#include "keyway/migration.h"
#include "offline/master_keys.h"
#include "cli/member_id.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

int RunAlarm(const Context& context, bool disarm, bool lifts_fence, const Arguments& arguments) {
  if (!arguments.empty()) {
    return Fail(kBadArguments,
                std::string("alarm ") + (disarm ? "disarm" : "list") + " command accepts no arguments");
  }
  Client client(context);
  etcdserverpb::AlarmRequest request;
  etcdserverpb::AlarmResponse response;
  int code = client.Call(kAlarm, request, &response);
  bool has_left_fence = false;
  if (code == kOk && disarm) {
    const etcdserverpb::AlarmResponse active = response;
    response.Clear();
    for (const auto& alarm : active.alarms()) {
      if (alarm.memberid() == migration::kFenceMemberId && !lifts_fence) {
        has_left_fence = true;
        continue;
      }
      request.set_action(etcdserverpb::AlarmRequest::DEACTIVATE);
      request.set_memberid(alarm.memberid());
      request.set_alarm(alarm.alarm());
      etcdserverpb::AlarmResponse one;
      code = client.Call(kAlarm, request, &one);
      if (code != kOk) break;
      response.mutable_alarms()->MergeFrom(one.alarms());
    }
  }
  if (code != kOk) return client.Report(code);
  code = Show(context, response, [&] {
    for (const auto& alarm : response.alarms()) {
      PrintLine("memberID:" + std::to_string(alarm.memberid()) +
                " alarm:" + etcdserverpb::AlarmType_Name(alarm.alarm()));
    }
  });
  if (!has_left_fence) return code;
  return Fail(kError,
              "one CORRUPT alarm was not cleared, because it is the fence of a migration. Without it, both "
              "clusters could accept writes. `keywayctl migrate status` shows the next step. To use a retired "
              "cluster for something else, add --lift-fence");
}

int RunDefrag(const Context& context, bool of_cluster) {
  std::vector<std::string> endpoints;
  if (const int code = ListEndpoints(context, of_cluster, &endpoints); code != kOk) return code;
  int code = kOk;
  Json json = Json::array();
  // One after the other: each stops for a while.
  for (const std::string& endpoint : endpoints) {
    Client client(context, {endpoint});
    etcdserverpb::DefragmentResponse response;
    const auto begin = std::chrono::steady_clock::now();
    const int defragmented = client.Call(kDefragment, etcdserverpb::DefragmentRequest(), &response);
    const std::string took = FormatGoDuration(std::chrono::steady_clock::now() - begin);
    json.push_back({{"endpoint", endpoint}, {"took", took}});
    if (defragmented == kOk) {
      PrintLine("Finished defragmenting etcd member[" + endpoint + "]. took " + took);
      std::fflush(stdout);
      continue;
    }
    std::fprintf(stderr, "Failed to defragment etcd member[%s]. took %s. (%s)\n", endpoint.c_str(),
                 took.c_str(), client.error().c_str());
    json.back()["error"] = client.error();
    code = kError;
  }
  if (IsStdoutReservedForJson()) PrintJson(json);
  return code;
}

int RunMoveLeader(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "move-leader command needs 1 argument");
  uint64_t target = 0;
  std::string why;
  Client any_member(context);
  if (const int code = ResolveMemberId(&any_member, arguments[0], &target, &why); code != kOk)
    return Fail(code, why);
  // Only the leader can hand over: it is looked for among all endpoints.
  std::string last_error;
  int last_code = kOk;
  for (const std::string& endpoint : context.flags.endpoints) {
    Client client(context, {endpoint});
    etcdserverpb::StatusResponse status;
    if (const int code = client.Call(kStatus, etcdserverpb::StatusRequest(), &status); code != kOk) {
      last_error = client.error();
      last_code = code;
      continue;
    }
    const uint64_t leader = status.leader();
    if (leader == 0 || leader != status.header().member_id()) continue;
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(target);
    etcdserverpb::MoveLeaderResponse response;
    const int code = client.Call(kMoveLeader, request, &response);
    if (code != kOk) return client.Report(code);
    if (context.flags.write_out == "fields") return FailForm(context.flags);
    return Show(context, response,
                [&] { PrintLine("Leadership transferred from " + HexId(leader) + " to " + HexId(target)); });
  }
  if (last_code != kOk) return Fail(last_code, last_error);
  return Fail(kBadArguments, "no leader endpoint given at [" + Joined(context.flags.endpoints, " ") + "]");
}

int RunDowngrade(const Context& context, etcdserverpb::DowngradeRequest::DowngradeAction action,
                 const char* name, const Arguments& arguments) {
  const bool has_target = action != etcdserverpb::DowngradeRequest::CANCEL;
  if (has_target && arguments.empty()) return Fail(kBadArguments, "TARGET_VERSION not provided");
  if (has_target && arguments.size() > 1) return Fail(kBadArguments, "too many arguments");
  if (has_target && arguments[0].empty()) return Fail(kBadArguments, "target version not provided");
  etcdserverpb::DowngradeRequest request;
  request.set_action(action);
  if (has_target) request.set_version(arguments[0]);
  Client client(context);
  etcdserverpb::DowngradeResponse response;
  const int code = client.Call(kDowngrade, request, &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] {
    PrintLine(std::string("Downgrade ") + name + " success, cluster version " + response.version());
  });
}

}  // namespace

void AddMaintenanceCommands(Command* root, const Context* context) {
  Command* const alarm = root->Add("alarm", "List or clear the alarms that block writes");
  alarm->Add("list", "List all alarms",
             [=](const Arguments& words) { return RunAlarm(*context, false, false, words); });
  auto lifts_fence = std::make_shared<bool>(false);
  alarm
      ->Add("disarm", "Clear all alarms, except the fence of a migration",
            [=](const Arguments& words) { return RunAlarm(*context, true, *lifts_fence, words); })
      ->Add("lift-fence", lifts_fence.get(),
            "Also clear the fence of a migration. Both of its clusters may then accept writes.");
  auto of_cluster = std::make_shared<bool>(false);
  auto directory = std::make_shared<std::string>();
  auto config_file = std::make_shared<std::string>();
  Command* const defrag =
      root->Add("defrag", "Return the store's unused space to the file system",
                [=](const Arguments&) {
                  const bool is_offline = !directory->empty() || !config_file->empty();
                  if (!is_offline && ProgramName() == "etcdutl") {
                    return Fail(kError, "required flag(s) \"data-dir\" not set");
                  }
                  return is_offline ? RunOfflineDefrag(*directory, *config_file)
                                    : RunDefrag(*context, *of_cluster);
                })
          ->Add("cluster", of_cluster.get(),
                "Defragment all members of the cluster, one at a time, instead of only --endpoints.")
          ->Add("data-dir", directory.get(), "Defragment this data directory of a stopped member.")
          ->Add("config", config_file.get(),
                "Defragment the stopped member that has this configuration file. It is required if [storage] sets "
                "dir or a custom plugin. --data-dir then replaces [node] data_dir.");
  AddKeyFileFlag(defrag, "Master keys that open an encrypted --data-dir.");
  root->Add("move-leader <member ID or name>", "Transfer leadership to another member",
            [=](const Arguments& words) { return RunMoveLeader(*context, words); });
  using Request = etcdserverpb::DowngradeRequest;
  Command* const downgrade =
      root->Add("downgrade", "Lower the etcd version that the cluster reports to clients");
  downgrade->Add(
      "validate <TARGET_VERSION>", "Check that a downgrade to an etcd version is possible",
      [=](const Arguments& words) { return RunDowngrade(*context, Request::VALIDATE, "validate", words); });
  downgrade->Add(
      "enable <TARGET_VERSION>", "Start a downgrade to an etcd version",
      [=](const Arguments& words) { return RunDowngrade(*context, Request::ENABLE, "enable", words); });
  downgrade->Add("cancel", "Cancel the downgrade", [=](const Arguments& words) {
    return RunDowngrade(*context, Request::CANCEL, "cancel", words);
  });
}

}  // namespace keyway::ctl
