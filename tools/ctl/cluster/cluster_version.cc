// SPDX-License-Identifier: Apache-2.0
#include "cluster/cluster_version.h"

#include <algorithm>
#include <memory>
#include <vector>

#include "client/client.h"
#include "cluster/cluster_history.h"
#include "etcd/keyway.pb.h"
#include "keyway/abi.h"
#include "output/result.h"
#include "output/show.h"
#include "setup/setup_commands.h"
#include "site/failover.h"

namespace keyway::ctl {
namespace {

using VersionState = keywaypb::ClusterVersionResponse;

constexpr Method<keywaypb::ClusterVersionRequest, VersionState> kClusterVersion{
    "/keywaypb.Upgrade/ClusterVersion", true};
constexpr Method<keywaypb::FinalizeUpgradeRequest, VersionState> kFinalizeUpgrade{
    "/keywaypb.Upgrade/FinalizeUpgrade"};

std::string NameOfVersionedMember(const keywaypb::MemberVersion& member) {
  return member.name().empty() ? HexId(member.id()) : member.name();
}

std::string ListUpgradeBlockers(const VersionState& state) {
  std::vector<std::string> blockers;
  for (const keywaypb::MemberVersion& member : state.members()) {
    if (!member.connected()) {
      blockers.push_back(NameOfVersionedMember(member) + " (unreachable)");
    } else if (member.supported_version() < state.target_version()) {
      blockers.push_back(NameOfVersionedMember(member) + " (older release)");
    }
  }
  return Joined(blockers, ", ");
}

std::string FormatTimeLeft(uint64_t ms) {
  const uint64_t seconds = (ms + 999) / 1000;
  if (seconds < 60) return std::to_string(seconds) + "s";
  const std::string hours = seconds < 3600 ? "" : std::to_string(seconds / 3600) + "h";
  return hours + std::to_string(seconds / 60 % 60) + "m" + std::to_string(seconds % 60) + "s";
}

std::string DescribeUpgrade(const VersionState& state) {
  const std::string pending =
      "The upgrade to version " + std::to_string(state.target_version()) + " is not finalized. ";
  switch (state.upgrade()) {
    case VersionState::NONE:
      return "No upgrade is pending.";
    case VersionState::SCHEDULED:
      return pending + "The leader finalizes it in " + FormatTimeLeft(state.finalize_in_ms()) + ".";
    case VersionState::MANUAL:
      return pending + "Run `keywayctl cluster finalize` to finalize it.";
    default:
      return pending + "It waits for: " + ListUpgradeBlockers(state) + ".";
  }
}

std::string SummarizeVersion(const VersionState& state) {
  return "Cluster version " + std::to_string(state.cluster_version()) + ". " + DescribeUpgrade(state);
}

int ShowVersionState(const Context& context, const VersionState& state) {
  return Show(context, state, [&] {
    PrintLine(SummarizeVersion(state));
    Table members({"ID", "NAME", "SUPPORTS VERSION", "REACHABLE"});
    for (const keywaypb::MemberVersion& member : state.members()) {
      const uint32_t supported = member.supported_version();
      members.Add({HexId(member.id()), member.name(), supported == 0 ? "unknown" : std::to_string(supported),
                   member.connected() ? "true" : "false"});
    }
    Print(members.ToString());
    for (const keywaypb::Feature& feature : state.features()) {
      const bool is_active = feature.cluster_version() <= state.cluster_version();
      PrintLine(
          "Feature " + feature.name() + ": " +
          (is_active ? "active" : "needs cluster version " + std::to_string(feature.cluster_version())));
    }
  });
}

// Calls the endpoints in turn, because a learner refuses the RPC.
template <typename Request>
int CallUpgradedMember(const Context& context, const Method<Request, VersionState>& method,
                       const Request& request, VersionState* state) {
  int code = kError;
  std::vector<std::string> errors;
  for (const std::string& endpoint : context.flags.endpoints) {
    Client client(context, {endpoint});
    const int result = client.Call(method, request, state);
    if (result == kOk) return kOk;
    if (client.status().code == KW_UNIMPLEMENTED) continue;
    code = result;
    const std::string error = method.is_read ? client.error() : client.ErrorWithSilentMembers();
    if (std::ranges::find(errors, error) == errors.end()) errors.push_back(error);
  }
  if (!errors.empty()) return Fail(code, Joined(errors, "; "));
  return Fail(kError, "no endpoint reports a cluster version, because they run etcd");
}

int RunClusterVersion(const Context& context, bool is_serializable, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster version command accepts no arguments");
  keywaypb::ClusterVersionRequest request;
  request.set_serializable(is_serializable);
  VersionState state;
  const int code = CallUpgradedMember(context, kClusterVersion, request, &state);
  return code != kOk ? code : ShowVersionState(context, state);
}

int RunClusterFinalize(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster finalize command accepts no arguments");
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  VersionState before, state;
  int code = CallUpgradedMember(context, kClusterVersion, keywaypb::ClusterVersionRequest(), &before);
  if (code == kOk)
    code = CallUpgradedMember(context, kFinalizeUpgrade, keywaypb::FinalizeUpgradeRequest(), &state);
  if (code != kOk) return code;
  RecordChange(state.cluster_version() != before.cluster_version());
  return Show(context, state, [&] { PrintLine(SummarizeVersion(state)); });
}

}  // namespace

int ReadClusterVersion(Client* client, uint64_t* version) {
  VersionState state;
  RetryPolicy policy = RetryPolicy::Repeatable();
  const int code = client->Call(kClusterVersion, keywaypb::ClusterVersionRequest(), &state, &policy);
  *version = state.cluster_version();
  return code;
}

void AddClusterCommands(Command* root, const Context* context) {
  const auto is_serializable = std::make_shared<bool>(false);
  Command* const cluster =
      root->Add("cluster", "Set up a cluster, manage its certificates, recover it, and finalize upgrades");
  AddSetupCommands(cluster, context);
  AddHistoryCommand(cluster, context);
  AddClusterRecoverCommand(cluster, context);
  Command* const version = cluster->Add(
      "version", "Show the cluster version, the state of an upgrade and each member's supported version",
      [=](const Arguments& arguments) { return RunClusterVersion(*context, *is_serializable, arguments); });
  version->Add("serializable", is_serializable.get(),
               "Answer without a quorum, or from a learner. The answer may be stale.");
  Command* const finalize =
      cluster->Add("finalize", "Finalize an upgrade and activate the new release's features",
                   [=](const Arguments& arguments) { return RunClusterFinalize(*context, arguments); });
  finalize->SetOutput(Command::Output::kResult);
  finalize->Explain(
      "This cannot be undone: afterwards no member can run the previous release. Every member, learners "
      "included, must be reachable and run the new release. See /usr/share/doc/keyway/operate/upgrade.md.");
}

std::string DescribePendingUpgrade(const Context& context, const Survey& survey) {
  keywaypb::ClusterVersionRequest request;
  request.set_serializable(true);
  VersionState newest;
  for (const MemberView& member : survey.members) {
    VersionState state;
    if (!member.answers() || Client(context, {member.endpoint}).Call(kClusterVersion, request, &state) != kOk)
      continue;
    // The leader decides, so its view is preferred. Another member's may lag.
    const bool is_leader = member.status.leader() == member.member.id();
    if (is_leader || state.cluster_version() > newest.cluster_version()) newest = state;
    if (is_leader) break;
  }
  return newest.upgrade() == VersionState::NONE ? "" : SummarizeVersion(newest);
}

}  // namespace keyway::ctl
