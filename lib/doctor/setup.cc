// SPDX-License-Identifier: Apache-2.0
#include "doctor/setup.h"

#include <algorithm>
#include <cctype>
#include <optional>
#include <string_view>
#include <utility>

namespace keyway::doctor {
namespace {

using Manager = MemberSetup::Manager;

constexpr char kStartMetric[] = "keyway_start_info";

// Longer terms come before the terms that they contain.
constexpr std::pair<std::string_view, std::string_view> kFlagsByOption[] = {
    {"[[api]] listen", "--listen-client-urls"},
    {"[[api]] http_listen", "--listen-client-http-urls"},
    {"[node] advertise_client_urls", "--advertise-client-urls"},
    {"[cluster] token", "--initial-cluster-token"},
    {"[log] dir", "--wal-dir"},
    {"[storage] dir", "--data-dir"},
    {"files named in [auth]", "files of --cert-file and --peer-cert-file"},
    {"file named in [auth]", "file of --client-crl-file or --peer-crl-file"},
    {"its cert_file and ca_file", "its --cert-file and --trusted-ca-file"},
    {" and reload it. A reload is enough for live options", ""},
    {"in its configuration", "in its flags"},
    {"configuration files", "flags and base files"}};

constexpr std::pair<std::string_view, std::string_view> kChartTermsByOption[] = {
    {"Move [log] dir", "Move its volume"},
    {"move [log] dir and [storage] dir", "move its volume"},
    {"[log] dir", "its volume"},
    {"[storage] dir", "its volume"},
    {"certificate files named in [auth]", "certificates in the release's Secrets"},
    {"configuration files", "values"}};

constexpr Cause kCausesWithRestart[] = {Cause::kRestartPending,   Cause::kSettingsIgnored,
                                        Cause::kSiteMayBootstrap, Cause::kEncryptionDiffers,
                                        Cause::kMasterKeysDiffer, Cause::kClientPortUnencrypted};

// Members choose their names, and operators paste the commands into a shell.
std::string ChooseShellWord(const std::string& word, const char* placeholder) {
  const auto is_plain = [](unsigned char c) {
    return std::isalnum(c) != 0 ||
           std::string_view("-_.@").find(static_cast<char>(c)) != std::string_view::npos;
  };
  return word.empty() || word.starts_with('-') || !std::ranges::all_of(word, is_plain) ? placeholder : word;
}

std::optional<MemberSetup> ReadSetup(const MemberView& member) {
  if (!member.HasMetric(kStartMetric)) return std::nullopt;
  constexpr std::pair<const char*, Manager> kManagers[] = {{"none", Manager::kNone},
                                                           {"systemd", Manager::kSystemd},
                                                           {"container", Manager::kContainer},
                                                           {"kubernetes", Manager::kKubernetes},
                                                           {"helm", Manager::kHelm}};
  MemberSetup setup;
  for (const auto& [label, manager] : kManagers) {
    if (member.Count(kStartMetric, {"manager", label}) > 0) setup.manager = manager;
  }
  setup.has_etcd_flags = member.Count(kStartMetric, {"options", "etcd_flags"}) > 0;
  setup.service = ChooseShellWord(Joined(member.metrics.ListLabels(kStartMetric, "service")), "SERVICE");
  return setup;
}

std::string NamePod(const MemberSetup& setup, const std::string& name) {
  return setup.manager == Manager::kHelm ? ChooseShellWord(name, "POD") : "POD";
}

// Returns an empty string if the setup has no such command.
std::string FormatLogCommand(const MemberSetup& setup, const std::string& name) {
  if (setup.manager == Manager::kSystemd) return "`journalctl -u " + setup.service + "`";
  if (setup.manager == Manager::kContainer) return "`docker logs CONTAINER`";
  const bool is_pod = setup.manager == Manager::kKubernetes || setup.manager == Manager::kHelm;
  return is_pod ? "`kubectl logs " + NamePod(setup, name) + "`" : "";
}

// Deleting the API object of a static pod restarts nothing, so other pods than the chart's get no command.
std::string FormatRestartCommand(const MemberSetup& setup, const std::string& name) {
  if (setup.manager == Manager::kSystemd) return "`systemctl restart " + setup.service + "`";
  if (setup.manager == Manager::kContainer) return "`docker restart CONTAINER`";
  return setup.manager == Manager::kHelm ? "`kubectl delete pod " + NamePod(setup, name) + "`" : "";
}

void ReplaceTerm(std::string_view term, std::string_view with, std::string* text) {
  for (size_t at = text->find(term); at != std::string::npos; at = text->find(term, at + with.size()))
    text->replace(at, term.size(), with);
}

// Returns whether the text names a section of keyway.toml, such as "[cache]" or "[[api]]".
bool NamesSection(const std::string& text) {
  for (size_t at = text.find('['); at != std::string::npos; at = text.find('[', at + 1)) {
    const size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz", at + 1);
    if (end != std::string::npos && end > at + 1 && text[end] == ']') return true;
  }
  return false;
}

}  // namespace

MemberSetup FindSetup(const Survey& survey, const std::string& subject) {
  std::optional<MemberSetup> shared;
  for (const MemberView& member : survey.members) {
    const std::optional<MemberSetup> setup = ReadSetup(member);
    if (!setup) continue;
    if (member.name() == subject) return *setup;
    shared = !shared || shared == setup ? *setup : MemberSetup();
  }
  return shared.value_or(MemberSetup());
}

std::string AdviseToStart(const MemberSetup& setup, const std::string& name) {
  const std::string read_log = ", and read " + FormatLogCommand(setup, name) + " if it exits";
  switch (setup.manager) {
    case Manager::kSystemd:
      return "Start it with `systemctl start " + setup.service + "`" + read_log;
    case Manager::kContainer:
      return "Start its container with `docker start CONTAINER`" + read_log;
    case Manager::kHelm:
      return "Check its pod with `kubectl describe pod " + NamePod(setup, name) + "`" + read_log;
    case Manager::kKubernetes:
      return "Check its pod with `kubectl describe pod POD`" + read_log +
             ". If the API server is down, use `crictl ps --all` and `crictl logs` on its machine";
    case Manager::kNone:
      return setup.has_etcd_flags ? "Start it with its usual etcd flags, and read its output if it exits"
                                  : "Start it with `keywayd --config FILE`, and read its output if it exits";
    case Manager::kUnknown:
      break;
  }
  return kHowToStart;
}

std::string AdaptAdvice(const MemberSetup& setup, Cause cause, const std::string& name, std::string advice) {
  if (setup.has_etcd_flags) {
    for (const auto& [option, flag] : kFlagsByOption) ReplaceTerm(option, flag, &advice);
    if (NamesSection(advice)) advice += ". With etcd's flags, sections go into the file of --base-config";
  } else if (setup.manager == Manager::kHelm) {
    for (const auto& [option, term] : kChartTermsByOption) ReplaceTerm(option, term, &advice);
    if (NamesSection(advice))
      advice += ". With the chart, sections go under the value \"config\", and `helm upgrade` applies them";
  }
  // The image contains no manual.
  if (setup.manager == Manager::kContainer || setup.manager == Manager::kKubernetes ||
      setup.manager == Manager::kHelm) {
    ReplaceTerm("/usr/share/doc/keyway/", "the manual's page ", &advice);
  }
  const bool names_log = advice.find("ts log") != std::string::npos;  // "its log" or "Its log"
  if (const std::string command = FormatLogCommand(setup, name);
      names_log && !command.empty() && advice.find(command) == std::string::npos) {
    advice += ". To read the log, run " + command;
  }
  if (const std::string command = FormatRestartCommand(setup, name);
      !command.empty() && std::ranges::count(kCausesWithRestart, cause) != 0) {
    advice += ". To restart a member, run " + command;
  }
  return advice;
}

}  // namespace keyway::doctor
