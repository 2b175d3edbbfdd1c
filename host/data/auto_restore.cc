// SPDX-License-Identifier: Apache-2.0
#include "host/data/auto_restore.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <vector>

#include "keyway/spawn.hpp"

namespace keyway {
namespace {

// The incarnations in decimal, separated by spaces, in the order of the members' names.
constexpr char kIncarnationsVariable[] = "KEYWAY_INTERNAL_RESTORE_INCARNATIONS";
constexpr useconds_t kRestorePollUs = 20'000;

}  // namespace

std::string RunAutoRestore(const Config& config, const std::string& keywayctl, const std::string& directory,
                           const std::map<std::string, uint64_t>& incarnations,
                           const std::function<bool()>& is_canceled) {
  const StartConfig& start = config.policy.start;
  // keywayctl would refuse a data directory that starts with "~", which etcd's flag takes as it is written.
  const std::filesystem::path here = ".";
  std::vector<std::string> words = {"keywayctl",        "snapshot",   "restore",        "--config",
                                    here / config.file, "--data-dir", here / directory, "--write-out=json"};
  words.insert(words.end(), start.restore_flags.begin(), start.restore_flags.end());
  words.emplace_back("--");
  words.insert(words.end(), start.restore_from.begin(), start.restore_from.end());
  std::string variable = std::string(kIncarnationsVariable) + "=";
  for (const auto& [name, incarnation] : incarnations) variable += std::to_string(incarnation) + " ";
  const SpawnOptions options = {.program = keywayctl,
                                .variables = {variable},
                                .leads_process_group = true,
                                .blocked_signals = MakeEmptySignalSet()};

  const std::string failed = "cannot restore [cluster] restore_from: ";
  pid_t child = 0;
  if (const int code = SpawnProcess(words, options, &child); code != 0) {
    return failed + "cannot run " + keywayctl + ": " + std::strerror(code);
  }
  int status = -1;
  while (waitpid(child, &status, WNOHANG) == 0) {
    if (is_canceled()) kill(-child, SIGKILL);
    usleep(kRestorePollUs);  // A blocking wait could not notice a cancellation.
  }
  if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return "";
  return failed +
         "`keywayctl snapshot restore` failed, and the preceding lines give the cause. This node is " +
         "still empty, and tries again at its next start";
}

std::map<std::string, uint64_t> ReadRestoreIncarnations(const Config& config) {
  std::map<std::string, uint64_t> incarnations;
  char* rest = std::getenv(kIncarnationsVariable);
  if (rest == nullptr) return incarnations;
  for (const MemberConfig& member : config.members)
    incarnations[member.name] = std::strtoull(rest, &rest, 10);
  return incarnations;
}

}  // namespace keyway
