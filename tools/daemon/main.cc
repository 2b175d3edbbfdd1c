// SPDX-License-Identifier: Apache-2.0
//
// keywayd: flags and exit codes. 0: ended as asked; 1: the node failed; 2: flags or configuration;
// 3: a plugin broke the contract; 4: out of memory; 5: this member must be replaced.
#include <fcntl.h>
#include <malloc.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <format>
#include <string>
#include <string_view>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "host/common/distribution.h"
#include "host/common/installation.h"
#include "host/common/machine_defaults.h"
#include "host/common/start_undo.h"
#include "host/node/daemon.h"
#include "host/system/real_clock.h"
#include "layout/programs.h"
#include "tools/daemon/signals.h"
#include "tools/daemon/static_plugins.h"
#include "host/plugins/host_services.h"
#include "keyway/build_info.h"
#include "keyway/process.hpp"
#include "process/runtime.h"

namespace {

constexpr char kNoConfigAdvice[] = R"(keywayd: --config FILE is required. For one node, save this as keyway.toml:

  [node]
  name = "a"
  data_dir = "keyway-data"
  [cluster.members]
  a = "http://127.0.0.1:2380"
  [[api]]
  plugin = "api-etcd"
  listen = ["http://127.0.0.1:2379"]
  [[metrics]]
  plugin = "metrics-prometheus"

Then run `keywayd --config keyway.toml`. `keywayctl cluster init` writes the files for a cluster.
`keywayd --etcd-flags` takes etcd's flags and defaults, and needs no file.
)";

// Becomes the program beside this one that knows etcd's flags; it starts this one again.
int StartWithEtcdFlags(char** arguments) {
  const std::string program = keyway::layout::FindProgram("keyway-etcd");
  execv(program.c_str(), arguments);
  std::fprintf(stderr, "%s: %s\n", program.c_str(), std::strerror(errno));
  return keyway::kExitUsage;
}

// The variable stands in for --ignore-cluster-settings where a launcher or an image decides the flags. Returns false if
// its value is invalid.
bool ReadIgnoreVariable(keyway::DaemonOptions* options) {
  const char* const variable = std::getenv("KEYWAY_IGNORE_CLUSTER_SETTINGS");
  const std::string_view value = variable == nullptr ? "" : variable;
  if (value.empty() || value == "false" || value == "0") return true;
  options->ignores_cluster_settings = true;
  if (value == "true" || value == "1") return true;
  std::fprintf(stderr, "keywayd: KEYWAY_IGNORE_CLUSTER_SETTINGS: expected true or false, got \"%s\"\n", variable);
  return false;
}

int PrintVersion() {
  std::printf("%s\n%s", keyway::kProduct, keyway::DescribeBuild().c_str());
  const keyway::Distribution distribution = keyway::ReadDistribution(keyway::FindInstallationRoot());
  if (distribution.name.empty()) return keyway::kExitOk;
  std::printf("distribution: %s\nplugins: %s\n", distribution.name.c_str(),
              keyway::FormatPluginVersions(distribution.plugins).c_str());
  return keyway::kExitOk;
}

int RunVerify(const std::string& distribution, std::string lock_file) {
  if (lock_file.empty()) lock_file = distribution + "/" + keyway::kDistLockPath;
  keyway::DistLock lock;
  const int code = keyway::VerifyDistribution(distribution, lock_file, &lock);
  if (code == keyway::kExitOk) std::printf("%zu files match the lock file\n", lock.file_count());
  return code;
}

int RunDaemon(keyway::DaemonOptions options) {
  if (!ReadIgnoreVariable(&options)) return keyway::kExitUsage;
  return keyway::RunDaemon(options, {keyway::WatchSignals, keyway::StartLastGuard, keyway::EndWithin});
}

int RunWithFlags(int argc, char** argv) {
  keyway::DaemonOptions options;
  CLI::App app("Run one node of a Keyway cluster. Options are in the configuration file, which SIGHUP reloads.",
               "keywayd");
  bool print_version = false;
  app.add_flag("--version", print_version,
               "Print the version, the plugin ABI, the commit and the supported formats");
  app.add_option("--config", options.config_file, "Path of the configuration file (TOML)");
  app.add_flag("--check-config", options.check_only,
               "Validate the configuration, print it with all defaults, and exit");
  bool has_etcd_flags = false;
  app.add_flag("--etcd-flags", has_etcd_flags,
               "Read the remaining arguments as etcd's flags. Must be the first argument. See "
               "/usr/share/doc/keyway/start/etcd-drop-in.md");
  app.add_option("--data-dir", options.data_dir, "Use this data directory instead of [node] data_dir");
  app.option_defaults()->group("");  // The help omits the flags that only keywayctl passes.
  std::string distribution, lock_file;
  app.add_option("--verify", distribution, "Internal. Run `keywayctl dist verify` instead");
  app.add_option("--lock", lock_file,
                 "Internal, with --verify: use this lock file instead of the distribution's own");
  app.option_defaults()->group(app.get_help_ptr()->get_group());
  app.add_flag("--ignore-cluster-settings", options.ignores_cluster_settings,
               "Ignore cluster settings on this member, except those for backups and observers. "
               "KEYWAY_IGNORE_CLUSTER_SETTINGS=true does the same");
  std::string format = "console";
  app.add_option("--log-level", options.log_level,
                 "Lowest level to log: debug, info, warn or error. Overrides [node] log_level, but not a cluster setting")
      ->check(CLI::IsMember({"debug", "info", "warn", "error"}));
  app.add_option("--log-format", format, "Format of log lines: console or json")
      ->check(CLI::IsMember({"console", "json"}))
      ->capture_default_str();
  try {
    app.parse(argc, argv);
  } catch (const CLI::ExtrasError& error) {
    std::fprintf(stderr, "%s\nTo use etcd's flags, put --etcd-flags first. --help lists keywayd's own flags, such as --config FILE.\n",
                 error.what());
    return keyway::kExitUsage;
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? keyway::kExitOk : keyway::kExitUsage;
  }
  if (print_version) return PrintVersion();
  if (has_etcd_flags) {
    std::fputs("keywayd: --etcd-flags must be the first argument\n", stderr);
    return keyway::kExitUsage;
  }
  if (!distribution.empty()) return RunVerify(distribution, lock_file);
  if (options.config_file.empty()) {
    std::fputs(kNoConfigAdvice, stderr);
    return keyway::kExitUsage;
  }
  if (format == "json") options.log_format = keyway::LogFormat::kJson;
  return RunDaemon(options);
}

// Start scripts that were written for etcd wait for a line of this level, which the node's logger does not have.
void LogFatalLine(int code, const std::vector<keyway::LogOutput>& outputs) {
  keyway::RealClock clock;
  std::string line = keyway::FormatLine(keyway::LogFormat::kJson, clock.WallNs(), KW_LOG_ERROR, "etcd",
                                        "the server failed", {});
  line.replace(0, line.find(','), R"({"level":"fatal")");
  line.insert(line.size() - 1, R"(,"error":"exit status )" + std::to_string(code) +
                                   R"(; the preceding lines give the cause")");
  for (const keyway::LogOutput& output : outputs) {
    (void)keyway::WriteWithin(output.fd, line + "\n", 100);
  }
}

// Runs this program again under the same process ID.
int RestartInPlace(char** argv) {
  alarm(0);
  std::fflush(nullptr);
  execv(keyway::layout::FindRunningFile().c_str(), argv);
  std::fprintf(stderr, "keywayd: cannot restart itself: %s. Start it again.\n", std::strerror(errno));
  return keyway::kExitRuntime;
}

// Runs the node that keyway-etcd has prepared. The other arguments are those of `etcd`, by which scripts find the process.
int RunForLauncher(keyway::DaemonOptions options, int argc, char** argv) {
  auto& start = std::get<keyway::protocol::Start>(options.request.work);
  const char* const slash = std::strrchr(argv[0], '/');
  prctl(PR_SET_NAME, slash == nullptr ? argv[0] : slash + 1);
  options.log_level = start.log_level;
  if (start.logs_json) options.log_format = keyway::LogFormat::kJson;
  options.on_started = [&start] { keyway::ConfirmStart(&start.undo); };
  options.maybe_channel->Close();
  for (const int lock : start.locks) fcntl(lock, F_SETFD, FD_CLOEXEC);  // A child must not keep the directory locked.
  const int code = RunDaemon(options);
  if (code != keyway::kRestartInPlace) {
    keyway::UndoStart(&start.undo);  // A script may act on the next line.
    if (code != keyway::kExitOk && start.logs_json) LogFatalLine(code, start.log_outputs);
    return code;
  }
  keyway::ConfirmStart(&start.undo);
  start.locks.clear();
  const int file = keyway::protocol::WriteMessageFile(keyway::protocol::Encode(options.request)).value_or(-1);
  fcntl(file, F_SETFD, 0);
  std::string flag = std::format("{}{}", keyway::protocol::kRequestFlag, file);
  argv[argc - 1] = flag.data();
  return RestartInPlace(argv);
}

int RunRequest(int descriptor, int argc, char** argv) {
  keyway::protocol::Channel channel(keyway::protocol::TakeDescriptor(descriptor), "the calling program");
  const auto request = channel.Receive<keyway::protocol::Request>();
  if (!request.ok() || request->version != keyway::protocol::kVersion) {
    std::fputs("keywayd: --request-fd is for Keyway's own programs of the same release\n", stderr);
    return keyway::kExitUsage;
  }
  keyway::DaemonOptions options = {.config_file = request->config_file,
                                   .data_dir = request->data_dir,
                                   .log_level = "error",
                                   .request = *request,
                                   .maybe_channel = &channel};
  return std::holds_alternative<keyway::protocol::Start>(request->work) ? RunForLauncher(std::move(options), argc, argv)
                                                                        : RunDaemon(std::move(options));
}

int RunServer(int argc, char** argv) {
  // Else blocks that were freed are merged all at once when a large one is asked for: 40 ms in one turn of the core
  // thread, after a delete of 300,000 keys.
  mallopt(M_MXFAST, 0);
  keyway::ConfigureAllocator();
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  keyway::RegisterStaticPlugins();
  umask(077);  // Plugins write what all clients store; not each of them chooses the mode of its files.
  const auto request = keyway::protocol::ParseDescriptorFlag(argv[argc - 1], keyway::protocol::kRequestFlag);
  int code = request ? RunRequest(*request, argc, argv) : RunWithFlags(argc, argv);
  if (code == keyway::kRestartInPlace) code = RestartInPlace(argv);
  std::fflush(nullptr);
  // Libraries are never unloaded, and their static destructors have nothing to save.
  _exit(code);
}

}  // namespace

int main(int argc, char** argv) {
  keyway::PrepareProcess(keyway::kAwaitedSignals);
  if (argc > 1 && std::strcmp(argv[1], "--etcd-flags") == 0) return StartWithEtcdFlags(argv + 1);
  return keyway::process::RunProgram([=] { return RunServer(argc, argv); });
}
