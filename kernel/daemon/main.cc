// SPDX-License-Identifier: Apache-2.0
//
// keywayd: flags and exit codes. 0: ended as asked; 1: the node failed; 2: flags or configuration;
// 3: a plugin broke the contract; 4: out of memory; 5: this member must be replaced.
#include <malloc.h>
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <map>
#include <string>

#include "absl/synchronization/mutex.h"
#include "kernel/daemon/daemon.h"
#include "kernel/daemon/signals.h"
#include "kernel/daemon/static_plugins.h"
#include "kernel/plugin/host_services.h"
#include "keyway/build_info.h"

namespace {

// Becomes the program beside this one that knows etcd's flags; it starts this one again.
int StartWithEtcdFlags(char** arguments) {
  std::string program(4096, '\0');
  const ssize_t bytes = readlink("/proc/self/exe", program.data(), program.size());
  program.resize(bytes > 0 ? static_cast<size_t>(bytes) : 0);
  program.resize(program.rfind('/') + 1);
  program += "keyway-etcd";
  execv(program.c_str(), arguments);
  std::fprintf(stderr, "%s: %s\n", program.c_str(), std::strerror(errno));
  return keyway::kExitUsage;
}

int Main(int argc, char** argv) {
  keyway::DaemonOptions options;
  CLI::App app("One node of a Keyway cluster. Everything but logging is configured in the file.", "keywayd");
  bool print_version = false;
  app.add_flag("--version", print_version, "Print the version and the ABI that plugins find");
  app.add_option("--config", options.config_file, "The configuration (TOML)");
  app.add_flag("--check-config", options.check_only,
               "Check the configuration against all plugins and print it with every default");
  bool has_etcd_flags = false;
  app.add_flag("--etcd-flags", has_etcd_flags,
               "As the first one: those after it are etcd's (/usr/share/doc/keyway/etcd-flags.md)");
  app.add_flag("--recover", options.recover, "What `keywayctl member recover` runs: use that");
  app.add_option("--peer-urls", options.recover_urls,
                 "With --recover: this member's own, with commas between")
      ->delimiter(',');
  app.add_flag("--restore", options.restore, "What `keywayctl snapshot restore` runs: use that");
  app.add_option("--data-dir", options.data_dir, "With --restore: instead of the one in the configuration");
  app.add_flag("--export", options.exports, "What `keywayctl export --data-dir` runs: use that");
  app.add_flag("--force", options.recover_fenced, "With --recover: also a member that has fenced itself");
  std::string distribution, lock_file;
  app.add_option("--verify", distribution, "What `keywayctl dist verify` runs: use that");
  app.add_option("--lock", lock_file, "With --verify: another lock than that in the distribution");
  const std::map<std::string, uint32_t> levels = {
      {"debug", KW_LOG_DEBUG}, {"info", KW_LOG_INFO}, {"warn", KW_LOG_WARN}, {"error", KW_LOG_ERROR}};
  std::string level = "info", format = "console";
  app.add_option("--log-level", level, "debug, info, warn or error")
      ->check(CLI::IsMember({"debug", "info", "warn", "error"}))
      ->capture_default_str();
  app.add_option("--log-format", format, "console or json")
      ->check(CLI::IsMember({"console", "json"}))
      ->capture_default_str();
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? keyway::kExitOk : keyway::kExitUsage;
  }
  if (print_version) {
    std::printf("%s\n%s", keyway::kProduct, keyway::DescribeBuild().c_str());
    return keyway::kExitOk;
  }
  if (has_etcd_flags) {
    std::fputs("keywayd: --etcd-flags must come first\n", stderr);
    return keyway::kExitUsage;
  }
  if (!distribution.empty()) {
    if (lock_file.empty()) lock_file = distribution + "/" + keyway::kDistLockPath;
    keyway::DistLock lock;
    const int code = keyway::VerifyDistribution(distribution, lock_file, &lock);
    if (code == keyway::kExitOk) std::printf("%zu files are as in the lock\n", lock.file_count());
    return code;
  }
  if (options.config_file.empty()) {
    std::fputs("keywayd: --config FILE is needed; see --help\n", stderr);
    return keyway::kExitUsage;
  }
  options.log_level_min = levels.at(level);
  if (format == "json") options.log_format = keyway::LogFormat::kJson;
  return keyway::RunDaemon(options);
}

}  // namespace

int main(int argc, char** argv) {
  if (argc > 1 && std::strcmp(argv[1], "--etcd-flags") == 0) return StartWithEtcdFlags(argv + 1);
  // Else blocks that were freed are merged all at once when a large one is asked for: 40 ms in one turn of the core
  // thread, after a delete of 300,000 keys.
  mallopt(M_MXFAST, 0);
  // Nor does memory go back to the system each time that a little is free, to be asked for again at once: that halved
  // the events that watches get in a burst. The API plugin gives it back when nobody asks anything.
  mallopt(M_TRIM_THRESHOLD, 64 << 20);
  mallopt(M_MMAP_THRESHOLD, 32 << 20);
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  keyway::BlockSignals();
  keyway::RegisterStaticPlugins();
  umask(077);  // Plugins write what all clients store; not each of them chooses the mode of its files.
  const int code = Main(argc, argv);
  std::fflush(nullptr);
  // Libraries are never unloaded, and their static destructors have nothing to save.
  _exit(code);
}
