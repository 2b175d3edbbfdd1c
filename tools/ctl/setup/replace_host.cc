// SPDX-License-Identifier: Apache-2.0
//
// `keywayctl cluster replace-host`, which replaces a dead member with one at a new address.
#include <algorithm>
#include <chrono>
#include <format>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "output/output.h"
#include "output/result.h"
#include "setup/cluster_files.h"
#include "setup/install_commands.h"
#include "setup/root_login.h"
#include "setup/setup_commands.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kRemovalRetryPause{300};
constexpr char kLostMajorityPage[] = "/usr/share/doc/keyway/operate/disaster-recovery.md";

enum class RemovalProgress : uint8_t { kAbsent, kAlive, kFailed };

// Removes the member with this name or peer URL, unless it responds to the others. A failure leaves its error in `client`.
RemovalProgress TryToRemoveDeadMember(Client* client, const std::string& name, const std::string& peer_url) {
  while (true) {
    etcdserverpb::MemberListRequest list_request;
    list_request.set_linearizable(true);
    etcdserverpb::MemberListResponse list;
    if (client->Call(kMemberList, list_request, &list) != kOk) return RemovalProgress::kFailed;
    const auto member = std::ranges::find_if(list.members(), [&](const etcdserverpb::Member& each) {
      return each.name() == name || std::ranges::count(each.peerurls(), peer_url) != 0;
    });
    if (member == list.members().end()) return RemovalProgress::kAbsent;
    keywaypb::InspectClusterResponse cluster;
    if (client->Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk)
      return RemovalProgress::kFailed;
    for (const keywaypb::MemberReport& report : cluster.members()) {
      if (report.member().id() == member->id() && report.error().empty()) return RemovalProgress::kAlive;
    }
    etcdserverpb::MemberRemoveRequest request;
    request.set_id(member->id());
    etcdserverpb::MemberRemoveResponse response;
    if (client->Call(kMemberRemove, request, &response) != kOk) return RemovalProgress::kFailed;
    RecordChange(true);
    PrintLine(std::format("Removed the member {} (ID {}) from the cluster.", name, HexId(member->id())));
  }
}

int RemoveDeadMember(const Context& context, const ClusterState& state, const std::string& name) {
  std::vector<std::string> endpoints;
  for (const auto& [other, holder] : state.holders) {
    if (holder.is_member() && other != name)
      endpoints.push_back(FormatHostUrl(holder.hosts.front(), state.client_port));
  }
  if (endpoints.empty())
    return Fail(kError, std::format("{} is the only member, so a new one has nothing to join. See {}", name,
                                    kLostMajorityPage));
  // Every member accepts the older CA of a rotation.
  const RootLogin login(context, state.cas.front().client, ListOwnServerCas(state));
  const std::string peer_url =
      state.IsRevoked(name) ? "" : FormatHostUrl(state.holders.at(name).hosts.front(), state.peer_port);
  Client client(login.context(), endpoints);
  const Deadline deadline = client.Timeout();
  while (true) {
    const RemovalProgress progress = TryToRemoveDeadMember(&client, name, peer_url);
    if (progress == RemovalProgress::kAbsent) return kOk;
    if (progress == RemovalProgress::kAlive) {
      return Fail(kError,
                  std::format("{} is running, so nothing was changed. Check the name. To retire a working "
                              "machine, stop its service first",
                              name));
    }
    if (std::chrono::steady_clock::now() >= deadline) {
      return Fail(
          kError,
          std::format("cannot confirm the removal of {}: {}. No file was changed, and the command can be "
                      "repeated. If a majority of the members is lost, see {}",
                      name, client.ErrorWithSilentMembers(), kLostMajorityPage));
    }
    client.Disconnect();  // A learner would refuse every attempt.
    std::this_thread::sleep_for(kRemovalRetryPause);
  }
}

int RunClusterReplaceHost(const Context& context, const std::string& directory, const Arguments& arguments) {
  if (arguments.size() != 2) {
    return Fail(kBadArguments,
                "cluster replace-host needs the name of the dead member and the new host, as in: cluster "
                "replace-host "
                "10.0.0.3 10.0.0.4");
  }
  const std::string& name = arguments[0];
  MemberArgument replacement = MemberArgument::Parse(arguments[1]);
  LinkedClusters clusters(directory);
  ClusterState& state = clusters.own().state;
  const auto has_new_host = [&](const std::string& member) {
    return state.holders.contains(member) && state.holders.at(member).hosts == replacement.hosts;
  };
  const bool keeps_name = !replacement.has_own_name || replacement.name == name;
  if (state.IsRevoked(name) && has_new_host(replacement.name)) {
    // `revoke` and `add-host` leave the same files, but do not remove the member.
    if (const int code = RemoveDeadMember(context, state, name); code != kOk) return code;
  } else if (!keeps_name || !has_new_host(name)) {
    const ClusterState before = state;
    const CertificateHolder& old = before.GetHolder(name);
    if (!old.is_member()) return Fail(kBadArguments, name + " is a client, and not a member");
    // A name that the operator has chosen stays.
    if (keeps_name && name != MemberArgument::NameHost(old.hosts.front())) replacement.name = name;
    state.ReplaceMember(name, replacement);
    clusters.Check();
    if (const int code = RemoveDeadMember(context, before, name); code != kOk) return code;
  }
  clusters.Save();
  PrintLine("Run every member's script. The new member joins by itself, and the others keep running:");
  PrintInstallCommands(clusters.own());
  PrintLine("Then give the clients the new address. The files " + clusters.own().FormatPath("clients") +
            "/NAME/env have it.");
  return kOk;
}

}  // namespace

void AddReplaceHostCommand(Command* cluster, const Context* context) {
  const auto directory = std::make_shared<std::string>();
  AddDirectoryCommand(
      cluster, "replace-host <name> <[name=]host[,host...]>",
      "Replace a dead member with one at a new address", directory.get(),
      [=](const Arguments& arguments) { return RunClusterReplaceHost(*context, *directory, arguments); })
      ->Explain(
          "The command removes the member from the running cluster, revokes its certificates, and creates "
          "the files of "
          "a new member with the same site, role and priority. It needs a working majority, and refuses a "
          "member that "
          "is running. Afterwards, run the install scripts.");
}

}  // namespace keyway::ctl
