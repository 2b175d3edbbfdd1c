// SPDX-License-Identifier: Apache-2.0
//
// `etcd`: takes etcd's flags, writes what they mean into DATA_DIR/keyway.toml, and becomes the `keywayd` beside it.
// Exit codes as etcd's: 2 for flags that it does not know, 1 for what is wrong with the rest.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <format>
#include <set>

#include "adoption/adoption.h"
#include "adoption/check.h"
#include "base_file.h"
#include "config.h"
#include "container.h"
#include "data_dir.h"
#include "discovery.h"
#include "discovery_service.h"
#include "host/common/channel.h"
#include "host/common/etcd_layout.h"
#include "keyway/build_info.h"
#include "keyway/process.hpp"
#include "process/runtime.h"
#include "restart_check.h"
#include "status/propagate.h"
#include "subprocess.h"
#include "toml.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
#include "text/calendar_time.h"

namespace keyway::etcd_flags {
namespace {

constexpr char kDefaultEtcdVersion[] = "3.7.1";  // As api-etcd's option etcd_version.
constexpr mode_t kPrivateUmask = 077;

int Fail(const std::string& text, int exit_code = 1) {
  std::fprintf(stderr, "etcd (Keyway): %s\n", text.c_str());
  return exit_code;
}

std::string FormatNow() {
  return FormatCalendarTime("%Y-%m-%dT%H:%M:%SZ", std::time(nullptr));
}

// Like etcd, this also logs a fatal line, because start scripts wait for one.
int FailStart(const Settings& settings, const Failure& failure, const LogOutputs& log = {}) {
  log.Write("etcd (Keyway): " + failure.text + "\n");
  if (settings.wants_config || settings.wants_check || settings.Value("log-format") == "console") return failure.exit_code;
  log.Write(R"({"level":"fatal","ts":")" + FormatNow() + R"(","caller":"etcd","msg":"the server failed","error":)" +
            Quoted(failure.text) + "}\n");
  return failure.exit_code;
}

// A line as those of the node that follows.
void Warn(const std::string& text, bool is_json, const LogOutputs& log) {
  if (!is_json) return log.Write("warning: " + text + "\n");
  // A string of TOML is one of JSON, too.
  log.Write(R"({"level":"warn","ts":")" + FormatNow() + R"(","caller":"etcd","msg":"etcd_flag","hint":)" +
            Quoted(text) + "}\n");
}

// An adoption prints the warnings before it waits, and the start that follows finds them again.
void WarnOnce(const std::vector<std::string>& texts, const Plan& plan, const LogOutputs& log) {
  static std::set<std::string> printed;
  for (const std::string& text : texts) {
    if (printed.insert(text).second) Warn(text, plan.log_format == "json", log);
  }
}

std::string DescribeOption(const Flag& flag) {
  const size_t dot = flag.text.rfind('.');
  const std::string section(flag.text.substr(0, dot));
  std::string text = "Sets " + (section == "api" ? "[[api]] " : "[" + section + "] ");
  text += flag.text.substr(dot + 1);
  if (flag.max != INT64_MAX) {
    text += ", from " + std::to_string(flag.min) + " to " + std::to_string(flag.max);
    if (flag.kind == Kind::kDuration || !flag.unit.empty()) text += " ms";
  }
  return text + (flag.zero_is_default ? ". 0 selects the default." : ".");
}

void PrintHelp() {
  std::puts(
      "Usage: etcd [flags]\n"
      "Runs a Keyway node that is configured with etcd's flags, environment variables (ETCD_NAME for --name) "
      "or\n"
      "configuration file. Each flag is listed with etcd's default.\n"
      "  --print-config\n    Prints the equivalent keyway.toml, checks the base file, and exits.\n"
      "  --check-adoption\n    Reports the obstacles to --adopt-etcd-data and the expected downtime, and "
      "exits. It runs beside\n"
      "    etcd, with etcd's flags, and changes nothing.\n");
  for (const Flag& flag : AllFlags()) {
    if (IsRemoved(flag.name)) continue;
    std::string text(flag.text);
    if (flag.fate == Fate::kOption) text = DescribeOption(flag);
    if (flag.fate == Fate::kNothing) text = "No effect: " + text + ".";
    if (flag.fate == Fate::kRefused) text = "Refused where a new member would need it, and otherwise ignored: " + text + ".";
    std::printf("  --%s '%s'\n    %s\n", std::string(flag.name).c_str(), std::string(flag.fallback).c_str(),
                text.c_str());
  }
}

// Overwrites the values of secret flags, because every local user can read a process's arguments.
void MaskSecretArguments(int argc, char** argv) {
  for (int i = 1; i < argc; ++i) {
    std::string_view word = argv[i];
    if (!word.starts_with('-')) continue;
    word.remove_prefix(word.starts_with("--") ? 2 : 1);
    const size_t equals = word.find('=');
    const Flag* const flag = FindFlag(word.substr(0, equals));
    if (flag == nullptr || flag->kind == Kind::kBool) continue;
    if (equals == std::string_view::npos && ++i == argc) return;
    char* const value = equals == std::string_view::npos ? argv[i] : std::strchr(argv[i], '=') + 1;
    if (flag->name == "initial-cluster-token" || flag->name == "discovery-token" ||
        flag->name == "discovery-password") {
      std::memset(value, '*', std::strlen(value));
    }
  }
}

// Replaces this process by keywayd. Under a name such as "etcd", the process keeps that name and its flags, because
// scripts look for them.
int BecomeNode(const Plan& plan, const DataDir& data_dir, protocol::Start start, char** argv) {
  start.log_level = plan.log_level;
  start.logs_json = plan.log_format == "json";
  for (const Member& member : plan.aliases) {
    for (const std::string& url : member.urls) start.peer_aliases.emplace_back(member.name, url);
  }
  data_dir.PassOn(&start);
  const absl::StatusOr<int> request =
      protocol::WriteMessageFile(protocol::Encode(protocol::Request{.config_file = data_dir.ConfigPath(), .work = start}));
  if (!request.ok()) return Fail(std::string(request.status().message()));
  fcntl(*request, F_SETFD, 0);
  std::vector<std::string> words;
  while (*argv != nullptr) words.emplace_back(*argv++);
  const std::string called = std::filesystem::path(words[0]).filename();
  if (called == "keyway-etcd" || called == "--etcd-flags") words = {"keywayd", "--config", data_dir.ConfigPath()};
  words.push_back(std::format("{}{}", protocol::kRequestFlag, *request));
  const std::string program = SiblingPath("keywayd");
  execv(program.c_str(), MakeArgumentList(words).data());
  return Fail("cannot run " + program + ": " + std::strerror(errno));
}

struct ConfigReview {
  int exit_code = 0;
  std::string report;       // The errors and warnings, one on each line.
  std::string base_report;  // Those of them that concern a line of the base.
  bool has_base_error = false;
};

// Lets keywayd check the configuration in `path`, which may be its standard input. Positions in the base replace those in
// the generated file.
ConfigReview ReviewConfig(const Plan& plan, const std::string& path) {
  const ProgramResult result = RunSibling("keywayd", {"--check-config", "--config", path},
                                          CurrentEnvironment(), std::string(kConfigHeader) + plan.toml);
  ConfigReview review;
  review.exit_code = result.exit_code < 0 ? 1 : result.exit_code;
  const std::map<int64_t, std::string> base_lines = ListBaseLines(plan);
  for (std::string line : Split(result.errors, '\n')) {  // PATH:LINE:COLUMN: [warning: ]TEXT
    if (PointAtBaseFile(path, base_lines, &line)) {
      review.has_base_error |= !line.contains(": warning: ");
      review.base_report += line + "\n";
    }
    review.report += line + "\n";
  }
  return review;
}

std::string DescribeRejection(const ConfigReview& review) {
  return "keywayd rejects the configuration that these flags produce (--print-config shows it):\n" +
         std::string(TrimSpace(review.report));
}

// Implements ReviewPlan.
std::string ReviewForAdoption(const Plan& plan, std::vector<std::string>* warnings) {
  const ConfigReview review = ReviewConfig(plan, "/proc/self/fd/0");
  if (review.exit_code != 0) return DescribeRejection(review);
  constexpr std::string_view kMark = ": warning: ";
  for (const std::string& line : Split(review.report, '\n')) {
    if (const size_t at = line.find(kMark); at != std::string::npos) warnings->push_back(line.substr(at + kMark.size()));
  }
  return "";
}

// Finds a mistake before a new member registers anywhere. An existing member is stopped only by a mistake in its base,
// because the check also requires files that only a first start reads.
Failure CheckConfig(const Plan& plan, const DataDir& data_dir) {
  const bool is_new = !data_dir.history().is_initialized;
  if (!is_new && plan.base_lines.empty()) return {};
  const ConfigReview review = ReviewConfig(plan, data_dir.ConfigPath());
  if (!is_new && !review.has_base_error) return {};
  return {review.exit_code, DescribeRejection(review)};
}

// As in etcd, a new log file follows the user's umask unless it is rotated.
std::string OpenLog(const Plan& plan, mode_t user_umask, LogOutputs* log,
                    std::vector<std::string>* warnings) {
  const bool rotates = plan.log_rotation.has_value();
  if (!rotates) umask(user_umask);
  std::string error = log->Open(plan.log_outputs, /*creates_directories=*/rotates, warnings);
  umask(kPrivateUmask);
  return error;
}

// Waits for the other initial members, and makes `plan` again with all of them.
Failure AskDiscoveryService(Settings settings, const Outside& outside, const LogOutputs& log, Plan* plan) {
  const std::string source = settings.given.at("discovery-endpoints").source;
  const auto report = [&](const std::string& text) {
    Warn(source + ": " + text, plan->log_format == "json", log);
  };
  std::string members;
  const std::string error = JoinByDiscoveryService(settings, plan->initial_cluster.members, report, &members);
  if (!error.empty()) return {1, source + ": " + error};
  settings.given["initial-cluster"] = {members, source};
  settings.given["initial-cluster-token"] = settings.given.at("discovery-token");
  settings.given.erase("discovery-endpoints");
  settings.given.erase("discovery-token");
  *plan = {};
  return MakePlan(&settings, outside, plan);
}

// Returns whether the flags make an empty member join other members, as after `member add`.
bool JoinsOtherMembers(const Settings& settings) {
  std::vector<Member> members;
  return settings.Value("initial-cluster-state") == "existing" && !settings.IsOn("force-new-cluster") &&
         ParseMembers(settings.Value("initial-cluster"), &members).empty() && members.size() > 1;
}

// Makes the data directory this process's own, which includes adopting etcd's data.
absl::Status TakeDataDir(const Outside& outside, mode_t user_umask, Settings* settings, DataDir* data_dir, LogOutputs* log) {
  KW_RETURN_IF_ERROR(data_dir->Claim());
  const auto prepare = [&](const Plan& plan, const DataDir* maybe_attempt_dir, std::vector<std::string> warnings) {
    const std::string error = OpenLog(plan, user_umask, log, &warnings);
    WarnOnce(warnings, plan, *log);
    if (!error.empty()) return Failure{1, error};
    return maybe_attempt_dir == nullptr ? Failure{} : CheckConfig(plan, *maybe_attempt_dir);
  };
  const absl::Status adopted = AdoptEtcdData(*settings, outside, *data_dir, prepare, *log);
  if (!adopted.ok())
    return {adopted.code(), std::format("cannot adopt etcd's data in {}: {}", DataDirOf(*settings), std::string(adopted.message()))};
  KW_RETURN_IF_ERROR(data_dir->Check(outside.base));
  return data_dir->MigrateLayout(JoinsOtherMembers(*settings), &settings->warnings);
}

Failure PrepareStart(const Settings& settings, const Outside& outside, mode_t user_umask, DataDir* data_dir,
                     LogOutputs* log, Plan* plan) {
  const auto failure_of = [](const std::string& error) { return Failure{error.empty() ? 0 : 1, error}; };
  std::vector<std::string> warnings = settings.warnings;
  Failure failure = failure_of(data_dir->Prepare(*plan));
  if (failure.exit_code == 0) failure = CheckConfig(*plan, *data_dir);
  if (failure.exit_code == 0) failure = failure_of(OpenLog(*plan, user_umask, log, &warnings));
  if (failure.exit_code != 0) return failure;
  WarnOnce(warnings, *plan, *log);
  if (plan->needs_discovery_service) {
    data_dir->Rollback();  // The wait has no limit, and may be interrupted.
    failure = AskDiscoveryService(settings, outside, *log, plan);
    if (failure.exit_code == 0) failure = failure_of(data_dir->Prepare(*plan));
  }
  return failure.exit_code == 0 ? failure_of(data_dir->Commit(*plan)) : failure;
}

int PrintConfig(const Settings& settings, const Plan& plan) {
  if (plan.needs_discovery_service) {
    return Fail(
        "--print-config cannot list the members before discovery has run. Use --initial-cluster instead");
  }
  for (const std::string& text : settings.warnings) Warn(text, false, {});
  std::fputs(plan.toml.c_str() + 1, stdout);  // Without the empty line before the first section.
  if (std::fflush(stdout) != 0) return 1;
  if (settings.Value("base-config").empty()) return 0;
  // The flags may name files that do not exist yet, so only the base is judged.
  const ConfigReview review = ReviewConfig(plan, "/proc/self/fd/0");
  std::fputs(review.base_report.c_str(), stderr);
  return review.has_base_error ? review.exit_code : 0;
}

// keywayd runs this after each rotation.
int TidyLogs(const std::string& path, const std::string& settings) {
  LogRotation rotation;
  std::string error = ParseRotation(settings, &rotation);
  if (error.empty()) error = TidyRotatedLogs(path, rotation, std::time(nullptr));
  return error.empty() ? 0 : Fail(error);
}

int Main(int argc, char** argv) {
  const mode_t user_umask = umask(kPrivateUmask);
  // A script may repeat the command line of a running member.
  if (argc > 1 && protocol::ParseDescriptorFlag(argv[argc - 1], protocol::kRequestFlag)) argv[--argc] = nullptr;
  std::vector<std::string> arguments(argv + 1, argv + argc);
  const bool is_restart_check = ReceiveRestartArguments(&arguments);
  if (arguments.size() == 3 && arguments[0] == kTidyLogsFlag) return TidyLogs(arguments[1], arguments[2]);
  MaskSecretArguments(argc, argv);
  if (!arguments.empty() && (arguments[0] == "gateway" || arguments[0] == "grpc-proxy")) {
    return Fail("Keyway has no " + arguments[0] +
                " command. Give clients the URLs of all members, or run etcd's own " + arguments[0] +
                " in front of Keyway");
  }
  Settings settings;
  Failure failure = ReadSettings(arguments, CurrentEnvironment(), &settings);
  if (failure.exit_code != 0) return Fail(failure.text, failure.exit_code);
  if (settings.wants_help) return PrintHelp(), 0;
  const char* const version = std::getenv("KEYWAY_ETCD_COMPAT_VERSION");
  if (settings.wants_version) {
    std::printf("etcd Version: %s\nKeyway Version: %s\n%s",
                version == nullptr ? kDefaultEtcdVersion : version, kVersion, DescribeBuild().c_str());
    return 0;
  }
  base_config::BaseConfig base;
  failure = LoadBase(FindInstallationRoot(), &settings, &base);
  if (failure.exit_code != 0) return FailStart(settings, failure);
  const base_config::Section* const storage = base.Find("storage");
  DataDir data_dir(DataDirOf(settings), storage == nullptr ? "" : storage->GetText("dir"), settings.Value("wal-dir"),
                   settings.Value("base-config"));
  Outside outside = {[](const Settings& all, const std::string&) { return DiscoverMembers(all); },
                     version == nullptr ? "" : version, data_dir.history(), DefaultRouteAddress()};
  outside.base = std::move(base);
  // keywayd does not choose etcd's layout by itself.
  if (settings.wants_config) outside.member_dir = FindMemberDirectory(DataDirOf(settings));
  if (settings.wants_check) return CheckAdoption(settings, outside, data_dir, &ReviewForAdoption);
  AliasFinder aliases;
  LogOutputs log;
  if (!settings.wants_config) {
    const absl::Status status = TakeDataDir(outside, user_umask, &settings, &data_dir, &log);
    if (!status.ok()) return FailStart(settings, {1, std::string(status.message())}, log);
    outside.history = data_dir.history();
    outside.find_aliases = [&aliases](const std::string& url) { return aliases.Find(url); };
  }
  if (const absl::Status status = ApplyAdoptedMembers(data_dir.history(), &settings); !status.ok()) {
    return FailStart(settings, {1, std::string(status.message())}, log);
  }
  Plan plan;
  failure = MakePlan(&settings, outside, &plan);
  if (failure.exit_code != 0) return FailStart(settings, failure);
  if (is_restart_check) return AnswerRestartCheck(plan, outside.base, data_dir);
  if (settings.wants_config) return PrintConfig(settings, plan);
  failure = PrepareStart(settings, outside, user_umask, &data_dir, &log, &plan);
  if (failure.exit_code != 0) {
    data_dir.Rollback();
    return FailStart(settings, failure, log);
  }
  const protocol::Start start = {.log_outputs = log.Describe(plan.log_rotation ? &*plan.log_rotation : nullptr),
                                 .adopts_etcd_data = settings.IsOn("adopt-etcd-data"),
                                 .launcher = ListRestartInputs(arguments, settings, outside.base)};
  const int exit_code = BecomeNode(plan, data_dir, start, argv);
  data_dir.Rollback();
  return exit_code;
}

}  // namespace
}  // namespace keyway::etcd_flags

int main(int argc, char** argv) {
  keyway::PrepareProcess();
  if (argc > 0 && std::filesystem::path(argv[0]).filename() == keyway::etcd_flags::kEntryPointName) {
    return keyway::etcd_flags::RunEntryPoint({argv + 1, argv + argc});
  }
  keyway::etcd_flags::EnterEtcdVolume();
  // A stop while this program waits for discovery is no failure.
  for (const int number : {SIGTERM, SIGINT}) std::signal(number, [](int) { _exit(0); });
  return keyway::process::RunProgram([=] { return keyway::etcd_flags::Main(argc, argv); });
}
