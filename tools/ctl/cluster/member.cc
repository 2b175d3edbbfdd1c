// SPDX-License-Identifier: Apache-2.0
//
// member list, add, remove, update, promote.
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "client/client.h"
#include "commands.h"
#include "cli/endpoint_address.h"
#include "cli/etcd_names.h"
#include "cli/flag_values.h"
#include "keys/kv.h"
#include "cli/member_id.h"
#include "cluster/member_prune.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "site/sites.h"
#include "text/host_port.h"

namespace keyway::ctl {
namespace {

bool IsSimple(const Context& context) {
  return context.flags.write_out.empty() || context.flags.write_out == "simple";
}

// As etcdctl pads them.
std::string Wide(uint64_t id) {
  const std::string text = HexId(id);
  return std::string(16 - text.size(), ' ') + text;
}

// Members with --hex have their ids in hexadecimal in JSON as well.
template <typename Response>
int ShowMembers(const Context& context, const Response& response, const std::function<void()>& simple) {
  if (!context.flags.is_json() || !context.flags.hex) return Show(context, response, simple);
  PrintJson(WithHexIds(ToJson(response)));
  return kOk;
}

int RunMemberList(const Context& context, const std::string& consistency) {
  if (const Fault fault = CheckConsistency(consistency); fault.code != kOk)
    return Fail(fault.code, fault.text);
  Client client(context);
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(consistency == "l");
  etcdserverpb::MemberListResponse response;
  const int code = client.Call(kMemberList, request, &response);
  if (code != kOk) return client.Report(code);
  Table table({"ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"}, Table::Cells::kRight);
  for (const auto& member : response.members()) {
    table.Add({HexId(member.id()), member.name().empty() ? "unstarted" : "started", member.name(),
               Joined(member.peerurls()), Joined(member.clienturls()),
               member.islearner() ? "true" : "false"});
  }
  if (context.flags.write_out == "table") {
    Print(table.ToString());
    return kOk;
  }
  return ShowMembers(context, response, [&] { Print(table.ToLines()); });
}

std::string Toml(const google::protobuf::RepeatedPtrField<std::string>& urls) {
  std::string out;
  for (const std::string& url : urls) out += (out.empty() ? "" : ", ") + QuoteForToml(url);
  return "[" + out + "]";
}

// What the new member needs: in the words of etcd, and for keywayd.
void PrintConfiguration(const std::string& name, const etcdserverpb::MemberAddResponse& response) {
  std::string cluster, members;
  for (const auto& member : response.members()) {
    const std::string& shown = member.id() == response.member().id() ? name : member.name();
    for (const auto& url : member.peerurls()) cluster += (cluster.empty() ? "" : ",") + shown + "=" + url;
    // One that was added and has never started has no name yet: its own configuration has it.
    if (!shown.empty()) members += QuoteForToml(shown) + " = " + Toml(member.peerurls()) + "\n";
  }
  PrintLine("");
  PrintRawLine("ETCD_NAME=" + QuoteForShell(name));
  PrintRawLine("ETCD_INITIAL_CLUSTER=" + QuoteForShell(cluster));
  PrintRawLine("ETCD_INITIAL_ADVERTISE_PEER_URLS=" + QuoteForShell(Joined(response.member().peerurls())));
  PrintLine("ETCD_INITIAL_CLUSTER_STATE=\"existing\"");
  // Scripts load this output as the member's environment, often through a terminal, which merges stderr into it.
  if (RunsAsEtcdTool()) return;
  PrintLine(
      "\n# keyway.toml for the new member. Start it with an empty data_dir.\n# Copy all other sections, such "
      "as [[api]] and [[auth]], from an existing member.\n# With transport-tcp, the member learns [cluster] "
      "token from the cluster. With another transport, copy it too.");
  PrintRawLine("[node]\nname = " + QuoteForToml(name));
  PrintLine("[cluster]\nstate = \"existing\"");
  PrintRawLine("[cluster.members]\n" + members +
               "[transport]\nlisten_urls = " + Toml(response.member().peerurls()));
}

// What etcdctl looks at before it asks. Empty, or what is wrong.
std::string CheckUrl(const std::string& url) {
  const size_t colon = url.find("://");
  const std::string scheme = url.substr(0, colon);
  if (colon != std::string::npos && (scheme == "unix" || scheme == "unixs")) return "";
  if (colon == std::string::npos || (scheme != "http" && scheme != "https")) {
    return "URL scheme must be http, https, unix, or unixs: " + url;
  }
  const std::string place = url.substr(colon + 3);
  const std::string host = place.substr(0, place.find('/'));
  if (!SplitHostPort(host).port_text.has_value()) {
    return "URL address does not have the form \"host:port\": " + url;
  }
  return host == place ? "" : "URL must not contain a path: " + url;
}

bool IsPlainUrl(const std::string& url) { return url.starts_with("http://"); }
bool IsTlsUrl(const std::string& url) { return url.starts_with("https://") || url.starts_with("unixs://"); }

// Returns an error text if a plain URL is about to enter a cluster whose members all use TLS.
std::string CheckEncryption(const etcdserverpb::MemberListResponse& list,
                            const etcdserverpb::MemberAddRequest& request) {
  const auto plain = std::find_if(request.peerurls().begin(), request.peerurls().end(), IsPlainUrl);
  if (plain == request.peerurls().end() || list.members().empty()) return "";
  for (const auto& member : list.members()) {
    for (const std::string& url : member.peerurls()) {
      if (!IsTlsUrl(url)) return "";
    }
  }
  return "member not added: all members use TLS for peer traffic, but " + *plain + " does not. Use https" +
         plain->substr(4) + ", or give --allow-plain-peer-urls to send the cluster's data to it unencrypted";
}

// A new member on another machine would never reach one that is known by local URLs alone, and as a voter it could end the
// service. Empty, or what to do first.
std::string CheckReach(const etcdserverpb::MemberListResponse& list,
                       const etcdserverpb::MemberAddRequest& request) {
  const auto are_local = [](const auto& urls) {
    return std::all_of(urls.begin(), urls.end(), IsLocalEndpoint);
  };
  if (std::any_of(request.peerurls().begin(), request.peerurls().end(), IsLocalEndpoint)) return "";
  for (const auto& member : list.members()) {
    if (member.peerurls().empty() || !are_local(member.peerurls())) continue;
    return "member not added: the new member could not reach " +
           (member.name().empty() ? HexId(member.id()) : member.name()) + " at " + Joined(member.peerurls()) +
           ", which is a local address. First run `keywayctl member update " + HexId(member.id()) +
           " --peer-urls=URL` with a URL that other machines can reach. See "
           "/usr/share/doc/keyway/operate/members.md";
  }
  return "";
}

int RunMemberAdd(const Context& context, const std::string& peer_urls, bool is_learner,
                 bool allows_plain_urls, const Arguments& arguments) {
  if (arguments.empty()) return Fail(kBadArguments, "member name not provided");
  if (arguments.size() > 1) {
    std::string hint;
    for (const std::string& word : arguments) {
      if (word.rfind("http", 0) == 0) hint += ", did you mean --peer-urls=" + word;
    }
    return Fail(kBadArguments, "too many arguments" + hint);
  }
  if (peer_urls.empty()) return Fail(kBadArguments, "member peer urls not provided");
  Client client(context);
  etcdserverpb::MemberAddRequest request;
  for (const std::string& url : SplitList(peer_urls)) {
    if (const std::string why = CheckUrl(url); !why.empty()) return Fail(kError, why);
    request.add_peerurls(url);
  }
  request.set_islearner(is_learner);
  etcdserverpb::MemberListResponse list;
  // If only the list fails, the checks see no members and the request itself reports the error.
  if (client.Call(kMemberList, etcdserverpb::MemberListRequest(), &list) == kBadConnection)
    return client.Report(kBadConnection);
  std::string refusal = CheckReach(list, request);
  if (refusal.empty() && !allows_plain_urls) refusal = CheckEncryption(list, request);
  if (!refusal.empty()) return Fail(kError, refusal);
  etcdserverpb::MemberAddResponse response;
  const int code = client.Call(kMemberAdd, request, &response);
  if (code != kOk) return client.Report(code);
  const int shown = ShowMembers(context, response, [&] {
    PrintLine("Member " + Wide(response.member().id()) + " added" +
              (response.member().islearner() ? " as learner " : " ") + "to cluster " +
              Wide(response.header().cluster_id()));
  });
  if (IsSimple(context)) PrintConfiguration(arguments[0], response);
  return shown;
}

int ResolveMemberOrReport(Client* client, const std::string& argument, uint64_t* id) {
  std::string why;
  const int code = ResolveMemberId(client, argument, id, &why);
  if (code == kOk) return kOk;
  return Fail(code, code == kBadArguments ? "bad member ID arg (" + why + "), expecting ID in Hex" : why);
}

// A command with one member as its argument, and how it is told of when it is done.
template <typename Request, typename Response>
int ChangeMember(const Context& context, const Method<Request, Response>& method, Request request,
                 const Arguments& arguments, const std::string& done) {
  uint64_t id = 0;
  Client client(context);
  if (const int code = ResolveMemberOrReport(&client, arguments[0], &id); code != kOk) return code;
  request.set_id(id);
  Response response;
  const int code = client.Call(method, request, &response);
  if (code != kOk) return client.Report(code);
  return ShowMembers(context, response, [&] {
    PrintLine("Member " + Wide(id) + " " + done + " cluster " + Wide(response.header().cluster_id()));
  });
}

// Returns whether the cluster, with all acknowledged changes, has this member as a standby.
bool IsCurrentStandby(Client* client, uint64_t id) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  etcdserverpb::MemberListResponse list;
  if (client->Call(kMemberList, request, &list) != kOk) return false;
  const auto listed = std::ranges::find(list.members(), id, &etcdserverpb::Member::id);
  keywaypb::InspectClusterResponse cluster;
  if (listed == list.members().end() || !listed->islearner() ||
      client->Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk ||
      cluster.header().member_id() != list.header().member_id())
    return false;
  return std::ranges::any_of(cluster.members(), [id](const keywaypb::MemberReport& report) {
    return report.member().id() == id && report.is_standby();
  });
}

int RunMemberDemote(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "member ID is not provided");
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  Client client(context);
  uint64_t id = 0;
  if (const int code = ResolveMemberOrReport(&client, arguments[0], &id); code != kOk) return code;
  const bool was_standby = IsCurrentStandby(&client, id);
  keywaypb::DemoteMemberRequest request;
  request.set_id(id);
  keywaypb::DemoteMemberResponse response;
  if (const int code = client.Call(kDemoteMember, request, &response); code != kOk) return client.Report(code);
  RecordChange(!was_standby);
  return Show(context, response, [&] {
    PrintLine("Member " + Wide(id) + (was_standby ? " is already a standby in" : " demoted in") + " cluster " +
              Wide(response.header().cluster_id()));
  });
}

// An update may be one step of a rolling move to or from TLS, so a mix is allowed, with a warning.
void WarnOfMixedEncryption(const Context& context) {
  etcdserverpb::MemberListResponse list;
  if (Client(context).Call(kMemberList, etcdserverpb::MemberListRequest(), &list) != kOk) return;
  for (const auto& member : list.members()) {
    for (const std::string& url : member.peerurls()) {
      if (!IsTlsUrl(url)) continue;
      return Advise("Warning: this member now has an unencrypted peer URL, while other peer URLs use TLS.");
    }
  }
}

int RunMemberUpdate(const Context& context, const std::string& peer_urls, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "member ID is not provided");
  if (peer_urls.empty()) {
    return Fail(kBadArguments, "member peer urls not provided");
  }
  etcdserverpb::MemberUpdateRequest request;
  for (const std::string& url : SplitList(peer_urls)) request.add_peerurls(url);
  const int code = ChangeMember(context, kMemberUpdate, request, arguments, "updated in");
  if (code == kOk && std::any_of(request.peerurls().begin(), request.peerurls().end(), IsPlainUrl))
    WarnOfMixedEncryption(context);
  if (code == kOk && ::isatty(2) != 0) {  // Scripts get what etcdctl says.
    std::fputs(
        "The other members now connect to the new URLs. If this member does not listen there yet, update "
        "[cluster.members] in its configuration and restart it.\n",
        stderr);
  }
  return code;
}

}  // namespace

void AddMemberCommands(Command* root, const Context* context) {
  Command* const member = root->Add("member", "Manage cluster membership");
  auto consistency = std::make_shared<std::string>("l");
  auto is_serializable = std::make_shared<bool>(false);
  member
      ->Add("list", "List all members",
            [=](const Arguments&) { return RunMemberList(*context, *is_serializable ? "s" : *consistency); })
      ->Add("consistency", consistency.get(),
            "Read consistency: l (linearizable) or s (serializable, which may be stale).")
      ->OfferValues({"l", "s"})
      ->Add("serializable", is_serializable.get(),
            "Read the member's local list, which works without a quorum. The same as --consistency=s.");
  auto add_urls = std::make_shared<std::string>();
  auto is_learner = std::make_shared<bool>(false);
  auto allows_plain_urls = std::make_shared<bool>(false);
  member
      ->Add("add <memberName>", "Add a member and print the settings that it needs to join",
            [=](const Arguments& words) {
              return RunMemberAdd(*context, *add_urls, *is_learner, *allows_plain_urls, words);
            })
      ->Add("peer-urls", add_urls.get(), "Peer URLs of the new member, separated by commas.")
      ->Add("learner", is_learner.get(),
            "Add the member as a learner, which does not vote until it is promoted.")
      ->Add("allow-plain-peer-urls", allows_plain_urls.get(),
            "Accept http:// peer URLs although all current members use TLS.");
  member->Add("remove <member ID or name>", "Remove a member permanently", [=](const Arguments& words) {
    if (words.size() != 1) return Fail(kBadArguments, "member ID is not provided");
    return ChangeMember(*context, kMemberRemove, etcdserverpb::MemberRemoveRequest(), words, "removed from");
  });
  auto update_urls = std::make_shared<std::string>();
  member
      ->Add("update <member ID or name>", "Change the peer URLs of a member",
            [=](const Arguments& words) { return RunMemberUpdate(*context, *update_urls, words); })
      ->Add("peer-urls", update_urls.get(),
            "New peer URLs, separated by commas. Also set them in the member's own [cluster.members].");
  member->Add("promote <member ID or name>", "Promote a learner to a voting member",
              [=](const Arguments& words) {
                if (words.size() != 1) return Fail(kBadArguments, "member ID is not provided");
                return ChangeMember(*context, kMemberPromote, etcdserverpb::MemberPromoteRequest(), words,
                                    "promoted in");
              });
  member->Add("demote <member ID or name>", "Make a member a standby, which serves clients and does not vote",
              [=](const Arguments& words) { return RunMemberDemote(*context, words); })
      ->SetOutput(Command::Output::kResult);
  AddPruneCommand(member, context);
  AddRecoverCommand(member, context);
}

}  // namespace keyway::ctl
