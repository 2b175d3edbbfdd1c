// SPDX-License-Identifier: Apache-2.0
//
// `keywayctl cluster init`, which creates the directory of a new cluster, or of a split's target.
#include <algorithm>
#include <filesystem>
#include <format>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_replace.h"
#include "output/output.h"
#include "output/quoting.h"
#include "setup/cluster_files.h"
#include "setup/install_commands.h"
#include "setup/setup_commands.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kDefaultProbePort = 2381;

struct InitFlags {
  Command* command = nullptr;
  std::string directory;
  ClusterState settings;
  std::string primary_site, standby_site;
  std::vector<std::string> standby_hosts, leader_priorities;
  std::string split_from, backup_to;
};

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

// Returns the settings of the flags. A split's target has those of its source, except where a flag is given.
ClusterState ChooseClusterSettings(const InitFlags& flags) {
  ClusterState state = flags.settings;
  const auto is_given = [&](const char* flag) { return flags.command->IsSet(flag); };
  if (is_given("split-from")) CheckSplitSource(flags.split_from);
  if (!std::filesystem::is_directory(flags.split_from)) {
    // A cluster with other ports may share its machines with a cluster that has the default ports.
    const ClusterState defaults;
    if (!is_given("probe-port") && state.client_port == defaults.client_port &&
        state.peer_port == defaults.peer_port)
      state.probe_port = kDefaultProbePort;
    state.shared_settings = RenderDefaultSharedSettings(state);
    return state;
  }
  if (is_given("storage-engine"))
    throw std::runtime_error(
        "a target gets its source's shared.toml. To use another engine, edit [storage] there afterwards");
  const ClusterState source = OpenCluster(flags.split_from, ClusterDirectory::Mode::kOpen).state;
  if (const std::string fault =
          ExplainOwnTlsOptions(source, {"ca_file", "crl_file", "cert_file", "peer_cert_file"});
      !fault.empty()) {
    throw std::runtime_error(
        std::format("in the source's shared.toml, {}. Put @TLS_FILES@ in the place of the TLS options, "
                    "or give --split-from a PEM file with the source's client CAs and CRLs",
                    fault));
  }
  if (!is_given("client-port")) state.client_port = source.client_port;
  if (!is_given("peer-port")) state.peer_port = source.peer_port;
  if (!is_given("probe-port") && state.client_port == source.client_port)
    state.probe_port = source.probe_port;
  if (!is_given("config-dir")) state.config_dir = source.config_dir;
  if (!is_given("data-dir")) state.data_dir = source.data_dir;
  if (!is_given("days")) state.days = source.days;
  state.storage_engine = source.storage_engine;
  state.shared_settings = source.shared_settings;
  return state;
}

// Two clusters must not share a backup destination, and a target must not be left without backups by omission.
void SetBackupDestination(const std::string& destination, ClusterState* state) {
  const std::optional<std::string> inherited = FindSharedSetting(*state, "backup", "to");
  const auto normalize = [](const std::filesystem::path& folder) { return (folder / "").lexically_normal(); };
  if (inherited && (destination.empty() || normalize(destination) == normalize(*inherited))) {
    throw std::runtime_error(
        std::format("the source saves its backups to {}. Give the target a destination of its own with "
                    "--backup-to",
                    QuoteForToml(*inherited)));
  }
  if (destination.empty()) return;
  const std::string quoted = QuoteForToml(destination);
  if (inherited) {  // This includes [cluster] restore_from.
    absl::StrReplaceAll({{QuoteForToml(*inherited), quoted}, {"'" + *inherited + "'", quoted}},
                        &state->shared_settings);
  } else {
    state->shared_settings += "\n[backup]\nto = " + quoted + "\ncontinuous = true\n";
  }
  if (FindSharedSetting(*state, "backup", "to") != destination)
    throw std::runtime_error(
        "cannot replace [backup] to of the source's shared.toml. Write it there as a plain string in quotes");
}

// Returns what keeps the directory from being the one that the command asks for. It may have gained members since.
std::string FindInitDifference(const InitFlags& flags, const ClusterState& wanted,
                               const OpenCluster& cluster) {
  const ClusterState& present = cluster.state;
  const std::pair<const char*, bool> checks[] = {
      {"--client-port", wanted.client_port == present.client_port},
      {"--peer-port", wanted.peer_port == present.peer_port},
      {"--probe-port", !flags.command->IsSet("probe-port") || wanted.probe_port == present.probe_port},
      {"--config-dir", wanted.config_dir == present.config_dir},
      {"--data-dir", wanted.data_dir == present.data_dir},
      {"--days", wanted.days == present.days},
      {"--storage-engine", wanted.storage_engine == present.storage_engine},
      {"--leader-priority", std::ranges::includes(present.leader_priorities, wanted.leader_priorities)},
      {"--split-from", flags.split_from.empty() || HasSourceAt(cluster, flags.split_from)},
      {"--backup-to",
       flags.backup_to.empty() || FindSharedSetting(present, "backup", "to") == flags.backup_to}};
  for (const auto& [flag, is_same] : checks) {
    if (!is_same) return std::format("another value of {}", flag);
  }
  for (const auto& [name, holder] : wanted.holders) {
    const std::string site = wanted.sites.contains(name) ? wanted.sites.at(name) : "";
    if (holder.is_member() && !present.HasMember({.name = name, .hosts = holder.hosts}, site, false))
      return std::format("no member {} with these hosts and this site", name);
  }
  return "";
}

void PrintFirstSteps(const InitFlags& flags, const Arguments& hosts, const OpenCluster& cluster) {
  if (hosts.size() == 1 && hosts.front().contains(',')) {
    PrintLine("Note: this cluster has one member with several addresses. Separate members by spaces.");
  } else if (hosts.size() % 2 == 0) {
    PrintLine("Note: an even number of members tolerates no more failures than one member fewer.");
  }
  PrintLine(cluster.has_changed
                ? "Wrote " + flags.directory + ". It contains the CA keys: keep it private and back it up."
                : flags.directory + " already has this cluster.");
  if (cluster.state.storage_engine == "rocksdb")
    PrintLine("Each member needs the package keyway-storage-rocksdb, or the complete archive.");
  PrintLine(flags.split_from.empty() ? "Start the members:"
                                     : "Install the members. They stay stopped for the restore:");
  PrintInstallCommands(cluster);
  if (flags.split_from.empty())
    PrintLine("Connect as root:\n  . " + cluster.FormatPath("clients/root/env") +
              "\n  keywayctl endpoint health");
}

int RunClusterInit(const InitFlags& flags, const Arguments& hosts) {
  if (hosts.empty())
    return Fail(kBadArguments, "cluster init needs the host of each member, as in: cluster init db1 db2 db3");
  ClusterState state = ChooseClusterSettings(flags);
  if (const std::string error = CheckSetupSettings(state); !error.empty()) return Fail(kBadArguments, error);
  if (flags.standby_hosts.empty() != flags.standby_site.empty() ||
      (!flags.standby_site.empty() && flags.standby_site == flags.primary_site)) {
    return Fail(kBadArguments,
                "a standby site needs --standby for each member, and a name in --standby-site that "
                "differs from --primary-site");
  }
  state.token = MakeRandomHex(16);
  state.AddCas();
  state.AddClient("root");
  for (const std::string& host : hosts) {
    const MemberArgument member = MemberArgument::Parse(host);
    state.AddMember(member);
    if (!flags.split_from.empty()) state.restored_members.insert(member.name);
  }
  if (!flags.primary_site.empty()) state.SetPrimarySite(flags.primary_site);
  for (const std::string& host : flags.standby_hosts)
    state.AddMember(MemberArgument::Parse(host), flags.standby_site);
  for (const std::string& priority : flags.leader_priorities) state.SetLeaderPriority(priority);
  if (!ClusterDirectory::HasCluster(flags.directory)) SetBackupDestination(flags.backup_to, &state);

  LinkedClusters clusters(flags.directory, ClusterDirectory::Mode::kCreate);
  OpenCluster& own = clusters.own();
  if (own.state.cas.empty()) {
    own.state = std::move(state);
  } else if (const std::string difference = FindInitDifference(flags, state, own); !difference.empty()) {
    return Fail(
        kError,
        std::format("{} already has a cluster, with {}. Choose another --dir for a new cluster, or use "
                    "`keywayctl cluster add-host` to extend this one",
                    flags.directory, difference));
  }
  const OpenCluster* const source =
      flags.split_from.empty() ? nullptr : clusters.LinkSource(flags.split_from);
  clusters.Save();
  PrintFirstSteps(flags, hosts, own);
  if (!flags.split_from.empty()) {
    PrintLine("A client of both clusters needs this CA file: " +
              (source != nullptr ? source->FormatPath("clients") + "/NAME/ca.pem"
                                 : own.FormatPath("clients/root/ca.pem")));
  }
  return kOk;
}

}  // namespace

void AddClusterInitCommand(Command* cluster) {
  const auto flags = std::make_shared<InitFlags>();
  Command* const init = flags->command = AddDirectoryCommand(
      cluster, "init <[name=]host[,host...]>...",
      "Create the configurations and certificates of a new cluster with mutual TLS", &flags->directory,
      [=](const Arguments& hosts) { return RunClusterInit(*flags, hosts); });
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
  AddSiteFlags(init, &flags->primary_site, &flags->leader_priorities)
      ->Add("standby-site", &flags->standby_site, "Name of the standby site.")
      ->Add("standby", &flags->standby_hosts,
            "A member of the standby site, as [NAME=]HOST. May be repeated.")
      ->Add("split-from", &flags->split_from,
            "Create the target of a split, which also accepts the source's clients. Give the source's "
            "directory, "
            "whose settings the target gets, or a PEM file with the source's client CAs and CRLs.")
      ->Add("backup-to", &flags->backup_to,
            "Directory or S3 URL for the backups. A split's target needs it if the source has backups.");
  init->Explain(
      "Each argument is one member. Its first host name or IP address goes into its URLs, and further ones, "
      "such as a load "
      "balancer's, into its certificates only. The command contacts no machine. See "
      "/usr/share/doc/keyway/start/cluster.md.");
}

}  // namespace keyway::ctl
