// SPDX-License-Identifier: Apache-2.0
#include "setup/setup_commands.h"

#include <algorithm>
#include <cctype>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <string>
#include <string_view>

#include "cli/context.h"
#include "output/output.h"
#include "output/quoting.h"
#include "setup/certificate_list.h"
#include "setup/cluster_directory.h"

namespace keyway::ctl {
namespace {

struct SetupFlags {
  std::string directory = "keyway-cluster";
  ClusterState settings;
  bool is_read_replica = false;
  std::string primary_site,
      site;  // `site` is that of the standby members in init, and of the new ones in add-host.
  std::vector<std::string> standby_hosts, leader_priorities;
};

constexpr int64_t kDefaultProbePort = 2381;

std::string FormatSetupPath(const std::string& directory, const std::string& relative) {
  const std::string path = std::filesystem::path(directory) / relative;
  const bool is_plain = std::ranges::all_of(path, [](unsigned char c) {
    return std::isalnum(c) != 0 ||
           std::string_view("/._-").find(static_cast<char>(c)) != std::string_view::npos;
  });
  return is_plain ? path : QuoteForShell(path);
}

// Prints the install commands of the members in `names`, or of all members if `names` is empty.
void PrintInstallCommands(const std::string& directory, const ClusterState& state,
                          const Arguments& names = {}) {
  for (const auto& [name, holder] : state.holders) {
    if (!holder.is_member() || (!names.empty() && std::ranges::find(names, name) == names.end())) continue;
    PrintLine("  ssh root@" + holder.hosts.front() + " sh < " +
              FormatSetupPath(directory, "members/" + name + "/install.sh"));
  }
}

std::string CheckSetupSettings(const ClusterState& settings) {
  for (const int64_t port : {settings.client_port, settings.peer_port}) {
    if (port < 1 || port > 65535) return "a port must be between 1 and 65535, got " + std::to_string(port);
  }
  if (settings.client_port == settings.peer_port) return "--client-port and --peer-port must differ";
  if (settings.probe_port < 0 || settings.probe_port > 65535)
    return "--probe-port must be between 0 and 65535, got " + std::to_string(settings.probe_port);
  if (settings.probe_port == settings.client_port || settings.probe_port == settings.peer_port)
    return "--probe-port must differ from --client-port and --peer-port";
  if (settings.days < 1 || settings.days > 3650) return "--days must be between 1 and 3650";
  if (settings.storage_engine != "lmdb" && settings.storage_engine != "rocksdb")
    return "--storage-engine must be lmdb or rocksdb, got " + QuoteForToml(settings.storage_engine);
  if (settings.config_dir.empty() || settings.data_dir.empty())
    return "--config-dir and --data-dir must not be empty";
  // The install script sets the contents of the data directory aside, so that directory must hold nothing else.
  const std::string data = (std::filesystem::path(settings.data_dir) / "").lexically_normal();
  if (std::string((std::filesystem::path(settings.config_dir) / "").lexically_normal()).starts_with(data) ||
      data == "./") {
    return "--data-dir must be a directory of its own, and must not contain --config-dir";
  }
  return "";
}

int RunClusterInit(const SetupFlags& flags, bool has_probe_port, const Arguments& hosts) {
  if (hosts.empty())
    return Fail(kBadArguments, "cluster init needs the host of each member, as in: cluster init db1 db2 db3");
  if (const std::string error = CheckSetupSettings(flags.settings); !error.empty())
    return Fail(kBadArguments, error);
  if (flags.standby_hosts.empty() != flags.site.empty() ||
      (!flags.site.empty() && flags.site == flags.primary_site)) {
    return Fail(kBadArguments,
                "a standby site needs --standby for each member, and a name in --standby-site that "
                "differs from --primary-site");
  }
  ClusterState state = flags.settings;
  // A cluster with other ports may share its machines with a cluster that has the default ports.
  const ClusterState defaults;
  if (!has_probe_port && state.client_port == defaults.client_port && state.peer_port == defaults.peer_port)
    state.probe_port = kDefaultProbePort;
  state.token = MakeRandomHex(16);
  state.AddCas();
  state.AddClient("root");
  for (const std::string& host : hosts) state.AddMember(host);
  if (!flags.primary_site.empty()) state.SetPrimarySite(flags.primary_site);
  for (const std::string& host : flags.standby_hosts) state.AddMember(host, flags.site);
  for (const std::string& priority : flags.leader_priorities) state.SetLeaderPriority(priority);
  ClusterDirectory(flags.directory, ClusterDirectory::Mode::kCreate).Save(state);
  if (hosts.size() == 1 && hosts.front().find(',') != std::string::npos) {
    PrintLine("Note: this cluster has one member with several addresses. Separate members by spaces.");
  } else if (hosts.size() % 2 == 0) {
    PrintLine("Note: an even number of members tolerates no more failures than one member fewer.");
  }
  PrintLine("Wrote " + flags.directory + ". It contains the CA keys: keep it private and back it up.");
  if (state.storage_engine == "rocksdb")
    PrintLine("Each member needs the package keyway-storage-rocksdb, or the complete archive.");
  PrintLine("Start the members:");
  PrintInstallCommands(flags.directory, state);
  PrintLine("Connect as root:\n  . " + FormatSetupPath(flags.directory, "clients/root/env") +
            "\n  keywayctl endpoint health");
  return kOk;
}

int RunClusterAddHost(const SetupFlags& flags, const Arguments& hosts) {
  const std::string& path = flags.directory;
  if (hosts.empty()) return Fail(kBadArguments, "cluster add-host needs the host of the new member");
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  ClusterState state = directory.Load();
  if (!flags.primary_site.empty()) state.SetPrimarySite(flags.primary_site);
  for (const std::string& host : hosts) {
    const std::string name = state.AddMember(host, flags.site);
    if (flags.is_read_replica) state.read_replicas.insert(name);
  }
  for (const std::string& priority : flags.leader_priorities) state.SetLeaderPriority(priority);
  directory.Save(state);
  PrintLine("Run every member's script. New members join by themselves, and the others keep running:");
  PrintInstallCommands(path, state);
  return kOk;
}

int RunClusterUpdate(const SetupFlags& flags, const Arguments& arguments) {
  const std::string& path = flags.directory;
  if (!arguments.empty()) return Fail(kBadArguments, "cluster update accepts no arguments");
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  ClusterState state = directory.Load();
  if (!flags.primary_site.empty()) state.SetPrimarySite(flags.primary_site);
  for (const std::string& priority : flags.leader_priorities) state.SetLeaderPriority(priority);
  directory.Save(state);
  PrintLine("Wrote the members' files from " + FormatSetupPath(path, "shared.toml") + ". Install them:");
  PrintInstallCommands(path, state);
  return kOk;
}

int RunClusterCertificates(const Context& context, const std::string& path, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster certificates accepts no arguments");
  PrintIssuedCertificates(context, ClusterDirectory(path, ClusterDirectory::Mode::kOpen).Load());
  return kOk;
}

int RunClusterAddClient(const std::string& path, const Arguments& names) {
  if (names.empty()) return Fail(kBadArguments, "cluster add-client needs the name of a user");
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  ClusterState state = directory.Load();
  for (const std::string& name : names) state.AddClient(name);
  directory.Save(state);
  for (const std::string& name : names) PrintLine("Wrote " + FormatSetupPath(path, "clients/" + name) + ".");
  return kOk;
}

int RunClusterRenew(const std::string& path, const Arguments& names) {
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  ClusterState state = directory.Load();
  if (names.empty()) state.RenewAll();
  for (const std::string& name : names) state.Renew(name);
  directory.Save(state);
  const auto is_member = [&](const std::string& name) { return state.holders.at(name).is_member(); };
  if (names.empty() || !std::ranges::all_of(names, is_member)) {
    PrintLine("The renewed client certificates are in " + FormatSetupPath(path, "clients") + ".");
  }
  if (names.empty() || std::ranges::any_of(names, is_member))
    PrintLine("Install the renewed member certificates:");
  PrintInstallCommands(path, state, names);
  return kOk;
}

// This command contacts no member, so it cannot know whether the revoked members were removed from the cluster.
void WarnOfRevocation(const ClusterState& before, const ClusterState& after) {
  const auto warn = [](const std::string& text) { std::fputs(("Warning: " + text + "\n").c_str(), stderr); };
  const size_t voters = before.CountVoters(), kept = after.CountVoters();
  const std::string remove_first =
      "Before you run the scripts, remove the revoked members with `keywayctl member remove`. To undo a "
      "mistake, run `keywayctl cluster add-host` with the same names and hosts.";
  if (kept < voters && 2 * kept <= voters) {
    warn("only " + std::to_string(kept) + " of " + std::to_string(voters) +
         " voters keep valid certificates, which is no quorum. " + remove_first);
  } else if (kept < voters) {
    warn("a revoked voter counts as failed while it is a member. " + remove_first);
  }
  if (before.holders.contains("root") && !after.holders.contains("root")) {
    warn(
        "root has no valid certificate now, which can lock every administrator out. Issue a new one with "
        "`keywayctl cluster add-client root`.");
  }
}

int RunClusterRevoke(const std::string& path, const Arguments& names) {
  if (names.empty()) return Fail(kBadArguments, "cluster revoke needs the name of a client or a member");
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  const ClusterState before = directory.Load();
  ClusterState state = before;
  for (const std::string& name : names) state.Revoke(name);
  directory.Save(state);
  WarnOfRevocation(before, state);
  PrintLine("The revocation takes effect when every member has the new revocation lists:");
  PrintInstallCommands(path, state);
  return kOk;
}

int RunClusterRotateCa(const std::string& path, int64_t step, const Arguments& arguments) {
  constexpr std::string_view kNextActions[] = {
      "Step 1 of 3 added new CAs. Give every client its new ca.pem, and update every member:",
      "Step 2 of 3 renewed all certificates with the new CAs. Give every client its new files, and update "
      "every member:",
      "Step 3 of 3 removed the old CAs. Give every client its new ca.pem, and update every member:"};
  if (!arguments.empty()) return Fail(kBadArguments, "cluster rotate-ca accepts no arguments. Use --step");
  const ClusterDirectory directory(path, ClusterDirectory::Mode::kOpen);
  ClusterState state = directory.Load();
  const int next_step = state.RotateCas();
  // A command that is repeated by mistake must not skip the installation of a step.
  if (step != next_step) {
    return Fail(
        kBadArguments,
        "the next step is --step " + std::to_string(next_step) +
            ". Run it only after all members and clients have the current files. Nothing was changed");
  }
  directory.Save(state);
  PrintLine(std::string(kNextActions[next_step - 1]));
  PrintInstallCommands(path, state);
  return kOk;
}

Command* AddSiteFlags(Command* command, SetupFlags* flags) {
  return command
      ->Add("primary-site", &flags->primary_site,
            "Name of the site whose members may bootstrap the cluster. Members without a site get this name.")
      ->Add("leader-priority", &flags->leader_priorities,
            "NAME=NUMBER: a member's leader priority, from -1000 to 1000. May be repeated.");
}

}  // namespace

void AddSetupCommands(Command* cluster, const Context* context) {
  const auto flags = std::make_shared<SetupFlags>();
  const auto step = std::make_shared<int64_t>(0);
  const auto add = [&](const char* usage, const char* help, const Command::Run& run) {
    return cluster->Add(usage, help, run)
        ->Add("dir", &flags->directory, "Directory for the cluster's CAs, certificates and configurations.");
  };
  const auto init_command = std::make_shared<Command*>();
  Command* const init = *init_command =
      add("init <[name=]host[,host...]>...",
          "Create the configurations and certificates of a new cluster with mutual TLS",
          [=](const Arguments& hosts) {
            return RunClusterInit(*flags, (*init_command)->IsSet("probe-port"), hosts);
          });
  ClusterState& settings = flags->settings;
  init->Add("client-port", &settings.client_port, "Port on which members accept clients.")
      ->Add("peer-port", &settings.peer_port, "Port on which members accept each other.")
      ->Add(
          "probe-port", &settings.probe_port,
          "Port on each member's loopback address for health checks and metrics, without TLS. 0 means none. "
          "The default is 2381 if the other ports have their defaults, and none otherwise.")
      ->Add("config-dir", &settings.config_dir, "Directory on each member for keyway.toml and tls/.")
      ->Add("data-dir", &settings.data_dir, "Data directory on each member.")
      ->Add("storage-engine", &settings.storage_engine, "Storage engine of the members: lmdb or rocksdb.")
      ->Add("days", &settings.days,
            "Validity of member and client certificates, in days. The CAs are valid for ten years.");
  AddSiteFlags(init, flags.get())
      ->Add("standby-site", &flags->site, "Name of the standby site.")
      ->Add("standby", &flags->standby_hosts,
            "A member of the standby site, as [NAME=]HOST. May be repeated.");
  init->Explain(
      "Each argument is one member. Its first host name or IP address goes into its URLs, and further ones, "
      "such as a load "
      "balancer's, into its certificates only. The command contacts no machine. See "
      "/usr/share/doc/keyway/start/cluster.md.");
  Command* const add_host = add("add-host <[name=]host[,host...]>...",
                                "Create the configuration and certificates of an additional member",
                                [=](const Arguments& hosts) { return RunClusterAddHost(*flags, hosts); });
  AddSiteFlags(add_host, flags.get())
      ->Add("site", &flags->site,
            "Site of the new members. Outside the primary site, they join as standby members.")
      ->Add("read-replica", &flags->is_read_replica, "Add a member that serves clients and never votes.");
  Command* const update =
      add("update", "Write the members' files again after a change to shared.toml",
          [=](const Arguments& arguments) { return RunClusterUpdate(*flags, arguments); });
  AddSiteFlags(update, flags.get());
  add("certificates", "List the issued certificates with their expiry", [=](const Arguments& arguments) {
    return RunClusterCertificates(*context, flags->directory, arguments);
  });
  add("add-client <user>...", "Issue a client certificate for a user",
      [=](const Arguments& names) { return RunClusterAddClient(flags->directory, names); });
  add("renew [name...]", "Issue new certificates and keys for these members and clients, or for all",
      [=](const Arguments& names) { return RunClusterRenew(flags->directory, names); });
  add("revoke <name>...", "Revoke all certificates of a member or client",
      [=](const Arguments& names) { return RunClusterRevoke(flags->directory, names); });
  add("rotate-ca", "Replace both CAs in three steps, without a restart",
      [=](const Arguments& arguments) { return RunClusterRotateCa(flags->directory, *step, arguments); })
      ->Add("step", step.get(),
            "The step to take: 1 trusts new CAs, 2 renews all certificates, 3 removes the old CAs.");
}

}  // namespace keyway::ctl
