// SPDX-License-Identifier: Apache-2.0
//
// `keywayctl cluster rotate-ca`, which checks before each step that no member or root would be locked out.
#include <algorithm>
#include <chrono>
#include <format>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "client/endpoints.h"
#include "cluster/checked_change.h"
#include "output/output.h"
#include "setup/cluster_files.h"
#include "setup/install_commands.h"
#include "setup/root_login.h"
#include "setup/setup_commands.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kReloadPollInterval{500};
constexpr std::chrono::seconds kReloadWaitMax{10};
constexpr std::string_view kRotationTexts[] = {
    "Step 1 of 3 added new CAs. Give every client its new ca.pem, and update every member:",
    "Step 2 of 3 renewed all certificates. Give every client its new files, and update every member:",
    "Step 3 of 3 removed the old CAs. Give every client its new ca.pem, and update every member:"};

struct RotationFlags {
  std::string directory;
  int64_t step = 0;
  bool is_confirmed = false;
};

// The members that are not known to have the files of the last step.
struct RotationLaggards {
  std::vector<std::string> outdated;
  std::vector<std::string> unchecked;  // With the reason.
};

// Returns the error of each endpoint at which root cannot log in.
std::map<std::string, std::string> ListLoginErrors(const RootLogin& login,
                                                   const std::vector<std::string>& endpoints) {
  std::map<std::string, std::string> errors;
  for (const auto& answer : AskAll<etcdserverpb::StatusResponse>(
           login.context(), endpoints, [](Client* client, etcdserverpb::StatusResponse* response) {
             return client->Call(kStatus, etcdserverpb::StatusRequest(), response);
           })) {
    if (answer.code != kOk) errors[answer.endpoint] = answer.error;
  }
  return errors;
}

// A member is outdated if root can log in as `before` the step, but not as `after` it. Its script installs the files of
// both ports together, so the client port stands for the peer port. A member needs a few seconds to load new files.
void FindLaggards(const ClusterState& state, const RootLogin& before, const RootLogin& after,
                  RotationLaggards* out) {
  std::vector<std::string> endpoints;
  std::map<std::string, std::string> names;
  for (const auto& [name, holder] : state.holders) {
    if (holder.is_member())
      names[endpoints.emplace_back(FormatHostUrl(holder.hosts.front(), state.client_port))] = name;
  }
  const auto deadline = std::chrono::steady_clock::now() +
                        std::min<std::chrono::nanoseconds>(after.context().command_timeout, kReloadWaitMax);
  while (true) {
    const auto refusals = ListLoginErrors(after, endpoints);
    std::erase_if(endpoints, [&](const std::string& endpoint) { return !refusals.contains(endpoint); });
    for (const auto& [endpoint, error] : ListLoginErrors(before, endpoints)) {
      out->unchecked.push_back(std::format("{} ({})", names.at(endpoint), error));
      std::erase(endpoints, endpoint);
    }
    if (endpoints.empty() || std::chrono::steady_clock::now() >= deadline) break;
    std::this_thread::sleep_for(kReloadPollInterval);
  }
  for (const std::string& endpoint : endpoints) out->outdated.push_back(names.at(endpoint));
}

// Step 2 needs every member, also of a split's target, to accept the new CA's clients. Step 3 needs every member to
// have a certificate of the new CA.
int CheckMembersHaveLastStep(const Context& context, const RotationFlags& flags, LinkedClusters* clusters) {
  const ClusterState& own = clusters->own().state;
  const KeyPair& old_ca = own.cas.front().client;
  const KeyPair& new_ca = own.cas.back().client;
  RotationLaggards laggards;
  for (const OpenCluster* const cluster : clusters->ListOwnAndTargets()) {
    const std::string server_cas = ListOwnServerCas(cluster->state);
    const bool loses_old_ca = flags.step == 3 && cluster == &clusters->own();
    FindLaggards(cluster->state, RootLogin(context, old_ca, server_cas),
                 RootLogin(context, new_ca, loses_old_ca ? new_ca.certificate : server_cas), &laggards);
  }
  if (!laggards.outdated.empty()) {
    return Fail(kError,
                std::format("step {} would lock out these members, which lack the files of step {}: {}. Run "
                            "their install scripts, and repeat this command. Nothing was changed",
                            flags.step, flags.step - 1, Joined(laggards.outdated, ", ")));
  }
  if (laggards.unchecked.empty() ||
      ConfirmWarning(std::format("cannot check that these members have the files of step {}: {}.",
                                 flags.step - 1, Joined(laggards.unchecked, "; ")),
                     flags.is_confirmed, WithoutTerminal::kRefuse)) {
    return kOk;
  }
  return Fail(kError,
              "nothing was changed. Start these members, or remove and revoke them. If their install scripts "
              "have run "
              "since the last step, add --yes");
}

int CheckRotationReachesAllFiles(LinkedClusters* clusters) {
  for (const OpenCluster& cluster : clusters->all()) {
    const std::string& missing =
        cluster.missing_targets.empty() ? cluster.missing_source : cluster.missing_targets[0];
    if (!missing.empty())
      return Fail(kError, "nothing was changed, because " + ExplainMissingLink(cluster, missing));
  }
  for (const OpenCluster* const cluster : clusters->ListOwnAndTargets()) {
    const std::string fault =
        cluster == &clusters->own()
            ? ExplainOwnTlsOptions(cluster->state,
                                   {"ca_file", "crl_file", "peer_ca_file", "peer_crl_file", "peer_cert_file"})
            : ExplainOwnTlsOptions(cluster->state, {"ca_file", "crl_file"});
    if (fault.empty()) continue;
    return Fail(
        kError,
        std::format("a rotation would lock out root or the members. In {}, {}. Put @TLS_FILES@ in the "
                    "place of the TLS options. To accept another cluster's clients, use `keywayctl "
                    "cluster update --split-from`. Nothing was changed",
                    cluster->FormatPath("shared.toml"), fault));
  }
  return kOk;
}

int RunClusterRotateCa(const Context& context, const RotationFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "cluster rotate-ca accepts no arguments. Use --step");
  LinkedClusters clusters(flags.directory);
  ClusterState& state = clusters.own().state;
  const int last_step = state.GetRotationStep(), next_step = (last_step % 3) + 1;
  if (flags.step == next_step) {
    if (const int code = CheckRotationReachesAllFiles(&clusters); code != kOk) return code;
    if (const int code = next_step == 1 ? kOk : CheckMembersHaveLastStep(context, flags, &clusters);
        code != kOk)
      return code;
    state.RotateCas();
  } else if (flags.step < 1 || flags.step > last_step) {
    return Fail(kBadArguments,
                std::format("the next step is --step {}. Run it only after all members and clients have "
                            "the current files. Nothing was changed",
                            next_step));
  }
  clusters.Save();
  PrintLine(kRotationTexts[state.GetRotationStep() - 1]);
  PrintInstallCommands(clusters.ListOwnAndTargets());
  for (const OpenCluster& cluster : clusters.all()) {
    if (&cluster != &clusters.own() && cluster.has_changed)
      PrintLine("The clients in " + cluster.FormatPath("clients") + " need their new ca.pem too.");
  }
  return kOk;
}

}  // namespace

void AddRotateCaCommand(Command* cluster, const Context* context) {
  const auto flags = std::make_shared<RotationFlags>();
  Command* const command = AddDirectoryCommand(
      cluster, "rotate-ca", "Replace both CAs in three steps, without a restart", &flags->directory,
      [=](const Arguments& arguments) { return RunClusterRotateCa(*context, *flags, arguments); });
  AddYesFlag(command, &flags->is_confirmed)
      ->Add("step", &flags->step,
            "The step to take: 1 trusts new CAs, 2 renews all certificates, 3 removes the old CAs.")
      ->Explain(
          "Steps 2 and 3 first connect to every member, and refuse if one lacks the files of the previous "
          "step. If a "
          "member cannot be reached, they need --yes. The command cannot check the files of clients.");
}

}  // namespace keyway::ctl
