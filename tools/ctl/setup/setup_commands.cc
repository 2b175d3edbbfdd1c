// SPDX-License-Identifier: Apache-2.0
#include "setup/setup_commands.h"

#include <algorithm>
#include <cstdio>
#include <format>
#include <memory>
#include <ranges>
#include <string>

#include "output/output.h"
#include "output/result.h"
#include "setup/certificate_list.h"
#include "setup/cluster_files.h"
#include "setup/install_commands.h"

namespace keyway::ctl {
namespace {

struct SetupFlags {
  std::string directory;
  bool is_read_replica = false;
  std::string primary_site, site;
  std::vector<std::string> leader_priorities;
  std::string split_from, unlink;
};

void WarnAboutSetup(const std::string& text) {
  std::fputs(("Warning: " + EscapeControls(text) + "\n").c_str(), stderr);
}

int RunClusterAddHost(const SetupFlags& flags, const Arguments& hosts) {
  if (hosts.empty()) return Fail(kBadArguments, "cluster add-host needs the host of the new member");
  LinkedClusters clusters(flags.directory);
  ClusterState& state = clusters.own().state;
  if (!flags.primary_site.empty()) state.SetPrimarySite(flags.primary_site);
  for (const std::string& host : hosts) {
    const MemberArgument member = MemberArgument::Parse(host);
    if (state.HasMember(member, flags.site.empty() ? state.primary_site : flags.site, flags.is_read_replica))
      continue;
    state.AddMember(member, flags.site);
    if (flags.is_read_replica) state.read_replicas.insert(member.name);
  }
  for (const std::string& priority : flags.leader_priorities) state.SetLeaderPriority(priority);
  clusters.Save();
  PrintLine("Run every member's script. New members join by themselves, and the others keep running:");
  PrintInstallCommands(clusters.own());
  return kOk;
}

int RunClusterUpdate(const SetupFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster update accepts no arguments");
  LinkedClusters clusters(flags.directory);
  OpenCluster& own = clusters.own();
  if (!flags.primary_site.empty()) own.state.SetPrimarySite(flags.primary_site);
  for (const std::string& priority : flags.leader_priorities) own.state.SetLeaderPriority(priority);
  if (!flags.unlink.empty() && !clusters.Unlink(flags.unlink))
    return Fail(kError,
                std::format("{} has no link to {}. Nothing was changed", flags.directory, flags.unlink));
  if (!flags.split_from.empty()) {
    if (const std::string fault = ExplainOwnTlsOptions(own.state, {"ca_file", "crl_file"}); !fault.empty()) {
      return Fail(
          kError,
          std::format("in {}, {}. Put @TLS_FILES@ in the place of the TLS options. Nothing was changed",
                      own.FormatPath("shared.toml"), fault));
    }
    clusters.LinkSource(flags.split_from);
  }
  clusters.Save();
  PrintLine("Wrote the members' files from " + own.FormatPath("shared.toml") + ". Install them:");
  std::vector<const OpenCluster*> changed = {&own};
  for (const OpenCluster& cluster : clusters.all()) {
    if (&cluster != &own && cluster.has_changed) changed.push_back(&cluster);
  }
  PrintInstallCommands(changed);
  for (const OpenCluster* const cluster : changed | std::views::drop(1))
    PrintLine("The clients in " + cluster->FormatPath("clients") + " need their new ca.pem.");
  return kOk;
}

int RunClusterCertificates(const Context& context, const std::string& path, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster certificates accepts no arguments");
  PrintIssuedCertificates(context, ClusterDirectory(path, ClusterDirectory::Mode::kOpen).Load());
  return kOk;
}

int RunClusterAddClient(const std::string& path, const Arguments& names) {
  if (names.empty()) return Fail(kBadArguments, "cluster add-client needs the name of a user");
  LinkedClusters clusters(path);
  OpenCluster& own = clusters.own();
  std::vector<std::string> lines;
  Json clients = Json::array();
  for (const std::string& name : names) {
    const std::string folder = "clients/" + name;
    const bool is_new = !own.state.HasClient(name);
    if (is_new) own.state.AddClient(name);
    if (ReadCertificateFacts(own.state.holders.at(name).client_port.certificate).has_expired)
      return Fail(kError, "the certificate of " + name +
                              " has expired. Issue a new one with `keywayctl cluster renew`");
    lines.push_back(is_new ? "Wrote " + own.FormatPath(folder) + "."
                           : own.FormatPath(folder) + " has a valid certificate already.");
    clients.push_back({{"name", name}, {"directory", (own.path / folder).string()}});
  }
  clusters.Save();
  PrintLine(Joined(lines, "\n"));
  AddToResult({{"clients", clients}});
  return kOk;
}

int RunClusterRenew(const std::string& path, const Arguments& names) {
  LinkedClusters clusters(path);
  ClusterState& state = clusters.own().state;
  if (names.empty()) state.RenewAll();
  for (const std::string& name : names) state.Renew(name);
  clusters.Save();
  const auto is_member = [&](const std::string& name) { return state.holders.at(name).is_member(); };
  if (names.empty() || !std::ranges::all_of(names, is_member))
    PrintLine("The renewed client certificates are in " + clusters.own().FormatPath("clients") + ".");
  if (names.empty() || std::ranges::any_of(names, is_member))
    PrintLine("Install the renewed member certificates:");
  PrintInstallCommands(clusters.own(), names);
  return kOk;
}

// This command contacts no member, so it cannot know whether the revoked members were removed from the cluster.
void WarnOfRevocation(const ClusterState& before, const ClusterState& after) {
  const size_t voters = before.CountVoters(), kept = after.CountVoters();
  const std::string remove_first =
      "Before you run the scripts, remove the revoked members with `keywayctl member remove`. To undo a "
      "mistake, run `keywayctl cluster add-host` with the same names and hosts.";
  if (kept < voters && 2 * kept <= voters) {
    WarnAboutSetup("only " + std::to_string(kept) + " of " + std::to_string(voters) +
                   " voters keep valid certificates, which is no quorum. " + remove_first);
  } else if (kept < voters) {
    WarnAboutSetup("a revoked voter counts as failed while it is a member. " + remove_first);
  }
  if (before.holders.contains("root") && !after.holders.contains("root")) {
    WarnAboutSetup(
        "root has no valid certificate now, which can lock every administrator out. Issue a new one with "
        "`keywayctl cluster add-client root`.");
  }
}

// Returns why the install scripts would not be enough to refuse a revoked certificate everywhere.
std::string FindRevocationGap(LinkedClusters* clusters, bool is_for_member) {
  for (const OpenCluster* const cluster : clusters->ListOwnAndTargets()) {
    const std::string fault =
        ExplainOwnTlsOptions(cluster->state, {is_for_member ? "peer_crl_file" : "crl_file"});
    if (!fault.empty()) {
      return std::format("in {}, {}. Put @TLS_FILES@ in the place of the TLS options",
                         cluster->FormatPath("shared.toml"), fault);
    }
    if (is_for_member) break;  // A target accepts no member of its source.
    if (!cluster->missing_targets.empty())
      return ExplainMissingLink(*cluster, cluster->missing_targets.front());
  }
  return "";
}

int RunClusterRevoke(const std::string& path, const Arguments& names) {
  if (names.empty()) return Fail(kBadArguments, "cluster revoke needs the name of a client or a member");
  LinkedClusters clusters(path);
  ClusterState& state = clusters.own().state;
  const ClusterState before = state;
  for (const std::string& name : names) {
    if (!state.IsRevoked(name)) state.Revoke(name);
  }
  clusters.Save();
  WarnOfRevocation(before, state);
  PrintLine("The revocation takes effect when every member has the new revocation lists:");
  PrintInstallCommands(clusters.ListOwnAndTargets());
  for (const std::string& certificate : state.revoked) {
    const CertificateFacts facts = ReadCertificateFacts(certificate);
    if (!std::ranges::contains(names, facts.common_name)) continue;
    if (const std::string gap = FindRevocationGap(&clusters, facts.is_for_server); !gap.empty()) {
      return Fail(
          kError,
          std::format(
              "the lists revoke {}, but some members would still accept it: {}. Then repeat this command",
              facts.common_name, gap));
    }
  }
  return kOk;
}

}  // namespace

Command* AddDirectoryCommand(Command* cluster, const char* usage, const char* help, std::string* directory,
                             const Command::Run& run) {
  *directory = "keyway-cluster";
  return cluster->Add(usage, help, run)
      ->SetOutput(Command::Output::kResult)
      ->Add("dir", directory, "Directory for the cluster's CAs, certificates and configurations.");
}

Command* AddSiteFlags(Command* command, std::string* primary_site,
                      std::vector<std::string>* leader_priorities) {
  return command
      ->Add("primary-site", primary_site,
            "Name of the site whose members may bootstrap the cluster. Members without a site get this name.")
      ->Add("leader-priority", leader_priorities,
            "NAME=NUMBER: a member's leader priority, from -1000 to 1000. May be repeated.");
}

void AddSetupCommands(Command* cluster, const Context* context) {
  const auto flags = std::make_shared<SetupFlags>();
  const auto add = [&](const char* usage, const char* help, const Command::Run& run) {
    return AddDirectoryCommand(cluster, usage, help, &flags->directory, run);
  };
  AddClusterInitCommand(cluster);
  Command* const add_host = add("add-host <[name=]host[,host...]>...",
                                "Create the configuration and certificates of an additional member",
                                [=](const Arguments& hosts) { return RunClusterAddHost(*flags, hosts); });
  AddSiteFlags(add_host, &flags->primary_site, &flags->leader_priorities)
      ->Add("site", &flags->site,
            "Site of the new members. Outside the primary site, they join as standby members.")
      ->Add("read-replica", &flags->is_read_replica, "Add a member that serves clients and never votes.");
  AddReplaceHostCommand(cluster, context);
  Command* const update =
      add("update", "Write the members' files again after a change to shared.toml",
          [=](const Arguments& arguments) { return RunClusterUpdate(*flags, arguments); });
  AddSiteFlags(update, &flags->primary_site, &flags->leader_priorities)
      ->Add("split-from", &flags->split_from,
            "Also accept the clients of a split's source: its directory, or a PEM file with its client CAs "
            "and CRLs.")
      ->Add(
          "unlink", &flags->unlink,
          "End the link to this source or target of a split. The target then refuses the source's clients.");
  add("certificates", "List the issued certificates with their expiry", [=](const Arguments& arguments) {
    return RunClusterCertificates(*context, flags->directory, arguments);
  })->SetOutput(Command::Output::kJson);
  add("add-client <user>...", "Issue a client certificate for a user",
      [=](const Arguments& names) { return RunClusterAddClient(flags->directory, names); });
  add("renew [name...]", "Issue new certificates and keys for these members and clients, or for all",
      [=](const Arguments& names) { return RunClusterRenew(flags->directory, names); });
  add("revoke <name>...", "Revoke all certificates of a member or client",
      [=](const Arguments& names) { return RunClusterRevoke(flags->directory, names); });
  AddRotateCaCommand(cluster, context);
}

}  // namespace keyway::ctl
