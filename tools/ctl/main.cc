// SPDX-License-Identifier: Apache-2.0
//
// keywayctl: the entry. Parses the line, then runs the command that was named.
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <exception>

#include "cluster/cluster_version.h"
#include "commands.h"
#include "client/discovery.h"
#include "cli/etcd_names.h"
#include "cli/flag_values.h"
#include "keyway/build_info.h"
#include "keyway/process.hpp"
#include "offline/keywayd.h"
#include "process/runtime.h"
#include "output/output.h"
#include "output/progress.h"
#include "output/result.h"
#include "cli/password.h"
#include "cli/path_warnings.h"
#include "cluster/quota.h"
#include "cluster/rate_limits.h"
#include "diagnose/events.h"
#include "client/retry.h"
#include "cluster/settings.h"
#include "keyway/features.h"
#include "site/site_commands.h"

namespace keyway::ctl {
namespace {

struct DiscoveryFlags {
  std::string domain, service;
  bool with_plain = true;
};
struct IgnoredFlags {
  bool debug = false;
  std::string timeout;
};

void AddGlobalFlags(Command* root, Context* context, DiscoveryFlags* where, IgnoredFlags* ignored) {
  Flags* const flags = &context->flags;
  root->Add("endpoints", &flags->endpoints,
            "Client addresses of members, separated by commas: HOST:PORT, http(s)://HOST:PORT or "
            "unix(s)://PATH.")
      ->Add("discovery-srv,d", &where->domain, "Take the endpoints from the DNS SRV records of this domain.")
      ->Add("discovery-srv-name", &where->service,
            "Suffix of the SRV service name, for a domain with several clusters.")
      ->Add("insecure-discovery", &where->with_plain, "Accept SRV records of endpoints without TLS.")
      ->Add("write-out,w", &flags->write_out, "Output format: fields, json, protobuf, simple or table.")
      ->OfferValues({"fields", "json", "protobuf", "simple", "table"})
      ->Add("hex", &flags->hex, "Print keys and values as hexadecimal bytes.")
      ->Add("user", &flags->user, "Authenticate as USER or USER:PASSWORD.")
      ->Add("password", &flags->password,
            "Password of --user. If it is not given, it is read from the terminal or from the first line of "
            "standard input.")
      ->Add("auth-jwt-token", &flags->token, "Authenticate with this token instead of --user.")
      ->Add("cacert", &flags->ca_file,
            "Verify server certificates with this CA bundle (PEM) instead of the system's.")
      ->Add("cert", &flags->certificate_file, "Client certificate chain (PEM).")
      ->Add("key", &flags->key_file, "Private key of the client certificate (PEM).")
      ->Add("insecure-transport", &flags->is_insecure,
            "Connect without TLS, unless the endpoint's scheme or a certificate flag requires TLS.")
      ->Add("insecure-skip-tls-verify", &flags->skips_tls_verify,
            "Accept any server certificate. This is unsafe: use it only for debugging.")
      ->Add("dial-timeout", &context->dial_timeout,
            "Time limit for connecting to one endpoint. 0 uses --command-timeout.")
      ->Add("command-timeout", &context->command_timeout, "Time limit for one request. 0 means no limit.")
      ->Add("keepalive-time", &context->keepalive_time,
            "Ping a server that has been silent for this long, but at most once in 10s. 0 disables pings.")
      ->Add("keepalive-timeout", &context->keepalive_timeout,
            "Close the connection if a ping gets no response for this long. 0 means 20s.")
      ->Add("max-request-bytes", &flags->request_bytes_max,
            "Largest request to send, in bytes or as a size such as 2MiB. 0 means no limit.")
      ->SetUnit(NumberUnit::kBytes)
      ->Add("max-recv-bytes", &flags->response_bytes_max,
            "Largest response to accept, in bytes or as a size such as 2MiB. 0 means no limit.")
      ->SetUnit(NumberUnit::kBytes)
      ->Add("debug", &ignored->debug, "Accepted for compatibility with etcdctl. It has no effect.")
      ->Add("timeout", &ignored->timeout,
            "Accepted for compatibility with etcdutl. It has no effect: a locked file is an error at once.");
}

// Replaces each timeout that is zero or negative with the limit that this stands for.
void ResolveZeroTimeouts(Context* context) {
  const auto replace = [](std::chrono::nanoseconds* timeout, std::chrono::nanoseconds with) {
    if (timeout->count() <= 0) *timeout = with;
  };
  replace(&context->command_timeout, kNoTimeLimit);
  replace(&context->dial_timeout, context->command_timeout);
  replace(&context->keepalive_time, kNoTimeLimit);
  replace(&context->keepalive_timeout, std::chrono::seconds(20));  // The default of gRPC.
}

// Scripts start etcd in the background and call etcdctl at once. A name lookup may take as long as that wait.
void WaitForStartingServers(Command* root, Context* context) {
  const auto if_given = [root](const char* flag, std::chrono::nanoseconds timeout) {
    return root->IsSet(flag) ? std::optional(timeout) : std::nullopt;
  };
  const std::chrono::nanoseconds wait = ChooseStartWait(if_given("dial-timeout", context->dial_timeout),
                                                        if_given("command-timeout", context->command_timeout));
  context->waits_for_start_until = std::chrono::steady_clock::now() + wait;
  context->flags.lookup_timeout = std::max(context->flags.lookup_timeout, wait);
}

// Flags that were not given come from KEYWAYCTL_NAME, or ETCDCTL_NAME; as for etcdctl, an empty variable is none.
// Returns an error text.
std::string ReadEnvironment(Command* group) {
  for (Command::Flag& flag : group->flags()) {
    // These two are actions. Image builds often set ETCDCTL_VERSION for a purpose of their own.
    if (flag.name == "help" || flag.name == "version") continue;
    std::string name = flag.name;
    for (char& c : name) c = c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
    for (const char* prefix : {"KEYWAYCTL_", "ETCDCTL_"}) {
      const char* const value = std::getenv((prefix + name).c_str());
      if (value == nullptr || *value == '\0' || flag.is_set) continue;
      const std::string error = Command::Set(&flag, value);
      // etcdctl keeps its default if a variable holds an invalid duration.
      if (RunsAsEtcdTool() && std::holds_alternative<std::chrono::nanoseconds*>(flag.value)) continue;
      if (!error.empty()) return prefix + name + ": " + error;
    }
  }
  return group->parent() == nullptr ? "" : ReadEnvironment(group->parent());
}

int ReportUsageError(const Command& command, const std::string& error) {
  const int code = Fail(kError, error);
  if (const std::vector<std::string> names = command.Suggestions(); !names.empty()) {
    std::fprintf(stderr, "\nDid you mean this?\n\t%s\n\n", Joined(names, "\n\t").c_str());
  }
  std::fprintf(stderr, "Run '%s --help' for usage.\n", command.path().c_str());
  return code;
}

int RunHelp(Command* root, const Arguments& words) {
  Command* command = root;
  Arguments ignored;
  const std::string error = root->Parse(words, &command, &ignored);
  if (!error.empty()) return ReportUsageError(*command, error);
  Print(command->HelpText());
  return kOk;
}

int PrintVersion(const Flags& flags) {
  if (RunsAsEtcdTool()) {
    PrintLine(std::string(ProgramName()) + " version: 3.7.1\nAPI version: 3.7");
    Advise(std::string("keywayctl version: ") + kVersion);
    return kOk;
  }
  if (flags.is_json()) {
    PrintJson({{"version", std::string(kVersion)},
               {"api_version", "3.7"},
               {"commit", std::string(kCommit)},
               {"oldest_cluster_version", kClusterVersionOldest},
               {"newest_cluster_version", kClusterVersionNewest}});
    return kOk;
  }
  PrintLine(std::string("keywayctl version: ") + kVersion + "\nAPI version: 3.7");
  Print(DescribeBuild());
  return kOk;
}

void AddCommands(Command* root, const Context* context) {
  AddKvCommands(root, context);
  AddTxnCommand(root, context);
  AddWatchCommand(root, context);
  AddLeaseCommands(root, context);
  AddLockCommands(root, context);
  AddMemberCommands(root, context);
  AddEndpointCommands(root, context);
  AddMaintenanceCommands(root, context);
  AddAuthCommands(root, context);
  AddMirrorCommand(root, context);
  AddCheckCommands(root, context);
  AddBrowseCommands(root, context);
  AddDiffCommand(root, context);
  AddKeyHistoryCommand(root, context);
  AddRewindCommand(root, context);
  AddOnlineRestoreCommand(root, context);
  AddConsoleCommand(root, context);
  AddUsageCommand(root, context);
  AddDoctorCommand(root, context);
  AddBundleCommand(root, context);
  AddDemoCommand(root);
  AddTestServerCommand(root);
  AddPluginCommands(root, context);
  AddDistCommands(root);
  AddStoreCommands(root, context);
  AddSnapshotCommands(root, context);
  AddMigrateCommand(root, context);
  AddPrefixCommands(root, context);
  AddClusterCommands(root, context);
  AddSiteCommands(root, context);
  AddSettingsCommands(root, context);
  AddQuotaCommands(root, context);
  AddLimitCommands(root, context);
  AddTopCommand(root, context);
  AddDisconnectCommand(root, context);
  AddEventsCommand(root, context);
  AddCompletionCommand(root);
  root->Add("version", "Print the version", [=](const Arguments&) { return PrintVersion(context->flags); });
  root->Add("options", "List the global flags", [=](const Arguments&) {
    Print(
        "Every command accepts these flags. Each can also be set in the environment: --dial-timeout, for "
        "example,\nas KEYWAYCTL_DIAL_TIMEOUT or ETCDCTL_DIAL_TIMEOUT.\n\n" +
        root->FlagsText());
    return static_cast<int>(kOk);
  })->SetOutput(Command::Output::kText);
  root->Add("help [command]", "Show the help of a command",
            [=](const Arguments& words) { return RunHelp(root, words); })
      ->SetOutput(Command::Output::kText);
  // An abbreviation that is unambiguous in etcdctl means the same here.
  root->PreferInAbbreviations({"alarm",    "auth",        "check",     "compaction", "completion",
                               "defrag",   "del",         "downgrade", "elect",      "endpoint",
                               "get",      "help",        "lease",     "lock",       "make-mirror",
                               "member",   "move-leader", "options",   "put",        "role",
                               "snapshot", "txn",         "user",      "version",    "watch"});
}

// Returns whether the command uses keys as an application does, so that a closed prefix must refuse it like one.
bool ActsAsApplication(const Command* command) {
  static constexpr std::string_view kNames[] = {"del", "elect", "get", "lease", "lock", "make-mirror", "put", "txn", "watch"};
  while (command->parent() != nullptr && command->parent()->parent() != nullptr) command = command->parent();
  return std::ranges::count(kNames, command->name()) != 0;
}

int Execute(const Command& command, const Arguments& arguments, Flags* flags) {
  if (command.output() == Command::Output::kText) {
    if (const int code = RefuseJson(*flags, command.path()); code != kOk) return code;
    if (flags->is_json() && !RunsAsEtcdTool()) flags->write_out.clear();
  }
  Progress::SetOutputFormat(flags->write_out);
  // keywayd logs the output of a restore that it has started.
  const bool has_result = command.output() == Command::Output::kResult && !IsStartedByKeywayd();
  if (flags->is_json() && (has_result || !RunsAsEtcdTool())) ReserveStdoutForJson();
  if (!has_result) return command.Execute(arguments);
  BeginResult(flags->is_json());
  if (flags->write_out == "protobuf") MoveResultToStderr();
  try {
    return EndResult(command.Execute(arguments));
  } catch (const std::exception& error) {
    return EndResult(Fail(kError, error.what()));
  }
}

int Run(const Arguments& words) {
  Context context;
  IgnoredFlags ignored;
  DiscoveryFlags where;
  Command root("keywayctl",
               "Manage a Keyway cluster. keywayctl accepts the commands and flags of etcdctl and etcdutl.");
  AddGlobalFlags(&root, &context, &where, &ignored);
  AddCommands(&root, &context);
  bool wants_help = false, wants_version = false;
  root.Add("version", &wants_version, "Print the version and exit.");
  root.Add("help,h", &wants_help, "Show the help of the command.");
  Command* command = nullptr;
  Arguments arguments;
  std::string error = root.Parse(words, &command, &arguments);
  if (wants_version && error.empty()) return PrintVersion(context.flags);
  if (wants_help || (error.empty() && !command->can_run())) {
    Print(command->HelpText());
    return kOk;
  }
  context.flags.is_format_inherited = !root.IsSet("write-out");
  // As in etcdctl, the environment sets the flags that the command inherits, and not its own.
  if (error.empty()) error = ReadEnvironment(command->parent());
  if (!error.empty()) return ReportUsageError(*command, error);
  if (const int code = CheckFlagValues(command); code != kOk) return code;
  if (const int code = CheckTypedPaths(command, arguments); code != kOk) return code;
  ResolveZeroTimeouts(&context);
  context.accepts_closed_prefixes = !ActsAsApplication(command);
  if (RunsAsEtcdTool()) WaitForStartingServers(&root, &context);
  Flags* const flags = &context.flags;
  if (RunsAsEtcdTool() && flags->certificate_file.empty() != flags->key_file.empty()) {
    return Fail(kBadArguments, "KeyFile and CertFile must both be present[key: " + flags->key_file +
                                   ", cert: " + flags->certificate_file + "]");
  }
  flags->endpoints = SplitList(Joined(flags->endpoints));
  if (!where.domain.empty()) {
    flags->endpoints.clear();
    error = Discover(where.domain, where.service, where.with_plain, &flags->endpoints);
    if (!error.empty()) return Fail(kError, error);
  }
  static constexpr std::string_view kForms[] = {"", "fields", "json", "protobuf", "simple", "table"};
  if (std::find(std::begin(kForms), std::end(kForms), flags->write_out) == std::end(kForms)) {
    return Fail(kBadFeature, "unsupported output format");
  }
  SplitUser(flags);
  const int code = Execute(*command, arguments, flags);
  if (std::fflush(stdout) == 0 || code != kOk) return code;
  // `| head` has what it wants.
  return errno == EPIPE ? static_cast<int>(kError) : Fail(kError, "cannot write to stdout");
}

}  // namespace
}  // namespace keyway::ctl

int main(int argc, char** argv) {
  keyway::PrepareProcess();
  keyway::process::MakeStandardStreamsBlocking();
  return keyway::process::RunProgram([=] {
    try {
      const auto keywayd = keyway::protocol::ParseDescriptorFlag(argc > 1 ? argv[1] : "", keyway::protocol::kKeywaydFlag);
      if (keywayd) keyway::ctl::ServeKeywayd(*keywayd);
      return keyway::ctl::Run({argv + (keywayd ? 2 : 1), argv + argc});
    } catch (const std::exception& error) {  // The standard library reports file system errors this way.
      return keyway::ctl::Fail(keyway::ctl::kError, error.what());
    }
  });
}
