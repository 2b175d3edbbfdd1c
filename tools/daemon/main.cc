// SPDX-License-Identifier: Apache-2.0
//
// keywayd: flags and exit codes. 0: ended as asked; 1: the node failed; 2: flags or configuration;
// 3: a plugin broke the contract; 4: out of memory; 5: this member must be replaced.
#include <malloc.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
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

int Main(int argc, char** argv, keyway::StartUndo* undo) {
  keyway::DaemonOptions options;
  options.on_started = [undo] { undo->Confirm(); };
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
  app.add_flag("--recover", options.recover, "Internal. Run `keywayctl member recover` instead");
  app.add_option("--peer-urls", options.recover_urls,
                 "Internal, with --recover: this member's peer URLs, separated by commas")
      ->delimiter(',');
  app.add_flag("--restore", options.restore, "Internal. Run `keywayctl snapshot restore` instead");
  app.add_flag("--export", options.exports, "Internal. Run `keywayctl export --data-dir` instead");
  app.add_flag("--force", options.recover_fenced,
               "Internal, with --recover: recover even if the member is fenced");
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
  if (!ReadIgnoreVariable(&options)) return keyway::kExitUsage;
  if (format == "json") options.log_format = keyway::LogFormat::kJson;
  return keyway::RunDaemon(options, {keyway::WatchSignals, keyway::StartLastGuard, keyway::EndWithin});
}

// Start scripts that were written for etcd wait for a line of this level, which the node's logger does not have.
void LogFatalLine(int code) {
  keyway::RealClock clock;
  std::string line = keyway::FormatLine(keyway::LogFormat::kJson, clock.WallNs(), KW_LOG_ERROR, "etcd",
                                        "the server failed", {});
  line.replace(0, line.find(','), R"({"level":"fatal")");
  line.insert(line.size() - 1, R"(,"error":"exit status )" + std::to_string(code) +
                                   R"(; the preceding lines give the cause")");
  for (const keyway::LogOutput& output : keyway::GetLogOutputs()) {
    (void)keyway::WriteWithin(output.fd, line + "\n", 100);
  }
}

// The program `etcd` keeps its own command line when it becomes keywayd, because scripts find etcd by its process name
// and its flags. It passes keywayd's arguments in the environment instead.
int MainOfLauncher(const char* program, keyway::StartUndo* undo) {
  std::string words[] = {"keywayd", "--config=", "--log-format=", "--log-level="};
  size_t count = 1;
  for (const char* name :
       {"KEYWAY_LAUNCHER_CONFIG", "KEYWAY_LAUNCHER_LOG_FORMAT", "KEYWAY_LAUNCHER_LOG_LEVEL"}) {
    if (const char* const value = std::getenv(name)) words[count] += value;
    unsetenv(name);
    ++count;
  }
  if (words[3] == "--log-level=") --count;  // The user gave none.
  const char* const slash = std::strrchr(program, '/');
  prctl(PR_SET_NAME, slash == nullptr ? program : slash + 1);
  char* arguments[] = {words[0].data(), words[1].data(), words[2].data(), words[3].data(), nullptr};
  const int code = Main(static_cast<int>(count), arguments, undo);
  if (code == keyway::kExitOk || code == keyway::kRestartInPlace) return code;
  undo->Undo();  // A script may act on the next line.
  if (words[2] == "--log-format=json") LogFatalLine(code);
  return code;
}

// Runs this program again with the arguments and the environment that it started with, under the same process ID.
int RestartInPlace(char** argv, std::vector<char*> environment) {
  alarm(0);
  environment.push_back(nullptr);
  execve(keyway::layout::FindRunningFile().c_str(), argv, environment.data());
  std::fprintf(stderr, "keywayd: cannot restart itself: %s. Start it again.\n", std::strerror(errno));
  return keyway::kExitRuntime;
}

int RunServer(int argc, char** argv) {
  // Else blocks that were freed are merged all at once when a large one is asked for: 40 ms in one turn of the core
  // thread, after a delete of 300,000 keys.
  mallopt(M_MXFAST, 0);
  keyway::ConfigureAllocator();
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  keyway::RegisterStaticPlugins();
  umask(077);  // Plugins write what all clients store; not each of them chooses the mode of its files.
  keyway::StartUndo undo = keyway::StartUndo::Import();
  std::vector<char*> environment;
  for (char** variable = environ; *variable != nullptr; ++variable) environment.push_back(*variable);
  int code = std::getenv("KEYWAY_LAUNCHER_CONFIG") != nullptr ? MainOfLauncher(argv[0], &undo)
                                                              : Main(argc, argv, &undo);
  if (code == keyway::kRestartInPlace) undo.Confirm();
  undo.Undo();
  std::fflush(nullptr);
  if (code == keyway::kRestartInPlace) code = RestartInPlace(argv, environment);
  // Libraries are never unloaded, and their static destructors have nothing to save.
  _exit(code);
}

}  // namespace

int main(int argc, char** argv) {
  keyway::PrepareProcess(keyway::kAwaitedSignals);
  if (argc > 1 && std::strcmp(argv[1], "--etcd-flags") == 0) return StartWithEtcdFlags(argv + 1);
  return keyway::process::RunProgram([=] { return RunServer(argc, argv); });
}
