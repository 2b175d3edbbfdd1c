// SPDX-License-Identifier: Apache-2.0
#include "cluster/member_prune.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "client/client.h"
#include "cluster/checked_change.h"
#include "keyway/abi.h"
#include "output/output.h"
#include "output/result.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kPruneRetryPause{300};

struct PruneFlags {
  std::string keep;
  bool is_confirmed = false;
  std::chrono::nanoseconds timeout = std::chrono::minutes(2);
};

using ListedMember = etcdserverpb::Member;

// Asks `member` for its status, at the client URLs that it advertises.
bool FetchMemberStatus(const Context& context, const ListedMember& member,
                       etcdserverpb::StatusResponse* status) {
  if (member.clienturls().empty()) return false;
  Client client(context, {member.clienturls().begin(), member.clienturls().end()});
  return client.Call(kStatus, etcdserverpb::StatusRequest(), status) == kOk &&
         status->header().member_id() == member.id();
}

// Removing the leader works too, but clients then wait for an election. So a failure here is no error.
void TransferLeadership(const Context& context, const ListedMember& leader,
                        const std::vector<ListedMember>& kept_voters) {
  if (leader.clienturls().empty()) return;
  Client client(context, {leader.clienturls().begin(), leader.clienturls().end()});
  for (const ListedMember& voter : kept_voters) {
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(voter.id());
    etcdserverpb::MoveLeaderResponse response;
    const int code = client.Call(kMoveLeader, request, &response);
    if (code == kOk || code == kBadConnection) return;
  }
}

// Returns the member to remove next. Learners and unreachable voters go first, because removing a running voter before
// them could leave too few for a quorum. The leader goes last.
const ListedMember& ChooseSurplusMember(const Context& context, const std::vector<ListedMember>& surplus,
                                        bool* is_leader) {
  const ListedMember* follower = nullptr;
  *is_leader = false;
  for (const ListedMember& member : surplus) {
    etcdserverpb::StatusResponse status;
    if (member.islearner() || !FetchMemberStatus(context, member, &status)) return member;
    if (status.leader() != member.id()) follower = &member;
  }
  *is_leader = follower == nullptr;
  return *is_leader ? surplus.front() : *follower;
}

// Tries the members in turn, starting with `first`, and returns the result of the last attempt.
int RemoveFirstPossible(Client* client, const ListedMember& first, std::vector<ListedMember> surplus) {
  std::ranges::stable_partition(surplus, [&](const ListedMember& one) { return one.id() == first.id(); });
  int code = kOk;
  for (const ListedMember& member : surplus) {
    etcdserverpb::MemberRemoveRequest request;
    request.set_id(member.id());
    etcdserverpb::MemberRemoveResponse response;
    code = client->Call(kMemberRemove, request, &response);
    if (code != kOk) continue;
    PrintLine("Member " + HexId(member.id()) + (member.name().empty() ? "" : " (" + member.name() + ")") +
              " removed from cluster " + HexId(response.header().cluster_id()));
    break;
  }
  return code;
}

bool IsAccessError(const Client& client) {
  const int code = client.status().code;
  return code == RpcStatus::kPermissionDenied || code == RpcStatus::kUnauthenticated ||
         code == RpcStatus::kInvalidArgument;
}

// Takes the members of other sites than those of the kept members out of `surplus`. The Helm chart prunes with the names
// of one release, and must not remove the other site.
int SpareOtherSites(Client* client, const std::vector<std::string>& keep,
                    std::vector<ListedMember>* surplus) {
  keywaypb::InspectClusterResponse cluster;
  if (const int code = client->Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster);
      code != kOk) {
    return client->status().code == KW_UNIMPLEMENTED ? static_cast<int>(kOk) : code;
  }
  std::set<std::string> kept_sites;
  for (const keywaypb::MemberReport& report : cluster.members()) {
    if (std::ranges::count(keep, report.member().name()) != 0) kept_sites.insert(report.site());
  }
  for (const keywaypb::MemberReport& report : cluster.members()) {
    if (kept_sites.empty() || kept_sites.contains(report.site())) continue;
    std::erase_if(*surplus, [&](const ListedMember& one) { return one.id() == report.member().id(); });
  }
  return kOk;
}

// Asks about the members that `confirmed` lacks, and adds them to it. The list can grow while the command runs.
bool ConfirmRemovals(const std::vector<ListedMember>& surplus, bool is_confirmed,
                     std::set<uint64_t>* confirmed) {
  std::vector<std::string> names;
  for (const ListedMember& member : surplus) {
    if (confirmed->insert(member.id()).second)
      names.push_back(member.name().empty() ? HexId(member.id()) : member.name());
  }
  return names.empty() ||
         ConfirmWarning("These members will be removed permanently, and will stop serving their clients: " +
                            Joined(names, ", ") + ".",
                        is_confirmed);
}

int RunMemberPrune(const Context& context, const PruneFlags& flags) {
  const std::vector<std::string> keep = SplitCommas(flags.keep);
  if (keep.empty()) return Fail(kBadArguments, "specify the members that remain with --keep=NAME,NAME");
  auto deadline = std::chrono::steady_clock::now() + flags.timeout;
  std::set<uint64_t> confirmed;
  // One client for all attempts: after an error, it moves on to the next endpoint.
  for (Client client(context);;) {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(true);
    etcdserverpb::MemberListResponse list;
    int code = client.Call(kMemberList, request, &list);
    std::vector<ListedMember> surplus, kept_voters;
    for (const ListedMember& member : list.members()) {
      if (std::ranges::count(keep, member.name()) == 0) {
        surplus.push_back(member);
      } else if (!member.islearner()) {
        kept_voters.push_back(member);
      }
    }
    const size_t unlisted_count = surplus.size();
    if (code == kOk && !surplus.empty()) code = SpareOtherSites(&client, keep, &surplus);
    if (code == kOk) {
      if (surplus.empty()) {
        RecordChange(!confirmed.empty());  // A removal that has timed out may have been applied too.
        PrintLine(std::string("The cluster has no members outside of --keep") +
                  (unlisted_count == 0 ? "" : ", except in other sites"));
        return kOk;
      }
      if (kept_voters.empty() && !std::ranges::all_of(surplus, &ListedMember::islearner)) {
        return Fail(kError, "--keep names no voter of this cluster. Compare it with `keywayctl member list`");
      }
      const auto asked_at = std::chrono::steady_clock::now();
      if (!ConfirmRemovals(surplus, flags.is_confirmed, &confirmed)) return Fail(kError, kCanceledText);
      deadline += std::chrono::steady_clock::now() - asked_at;
      bool is_leader = false;
      const ListedMember next = ChooseSurplusMember(context, surplus, &is_leader);
      if (is_leader) TransferLeadership(context, next, kept_voters);
      code = RemoveFirstPossible(&client, next, surplus);
    }
    if (code == kOk) continue;
    if (IsAccessError(client) || std::chrono::steady_clock::now() >= deadline) return client.Report(code);
    client.Disconnect();                            // A learner would refuse every attempt.
    std::this_thread::sleep_for(kPruneRetryPause);  // An election or a membership change needs time.
  }
}

}  // namespace

void AddPruneCommand(Command* member, const Context* context) {
  auto flags = std::make_shared<PruneFlags>();
  Command* const prune = member->Add(
      "prune", "Remove all members except the named ones, one at a time", [=](const Arguments& words) {
        if (!words.empty()) return Fail(kBadArguments, "member prune takes no arguments; use --keep");
        return RunMemberPrune(*context, *flags);
      });
  AddYesFlag(prune, &flags->is_confirmed)
      ->SetOutput(Command::Output::kResult)
      ->Add("keep", &flags->keep,
            "Names of the members that remain, separated by commas. Names of no member are ignored. Sites "
            "without a named member are left alone.")
      ->Add("timeout", &flags->timeout, "How long to retry while the cluster is unavailable or unhealthy.");
}

}  // namespace keyway::ctl
