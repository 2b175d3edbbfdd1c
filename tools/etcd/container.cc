// SPDX-License-Identifier: Apache-2.0
#include "container.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <string_view>

#include "flags.h"
#include "subprocess.h"

namespace keyway::etcd_flags {
namespace {

constexpr char kImageConfig[] = "/etc/keyway/keyway.toml";
// A copy of kImageConfig, which shows whether the user has mounted another file there.
constexpr char kImageConfigAsShipped[] = "/usr/share/keyway/image-default.toml";
constexpr char kImageDataDir[] = "/var/lib/keyway";
constexpr char kEtcdWorkDir[] = "/var/lib/etcd";

std::string ReadImageFile(const char* path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

// Returns the variables that set one of etcd's flags, separated by commas. Other ETCD_* variables are common: Kubernetes
// sets ETCD_PORT for a service named etcd, and image builds set ETCD_VERSION.
std::string ListFlagVariables() {
  std::string names;
  for (const Flag& flag : AllFlags()) {
    if (flag.name == "version" || flag.name == "help") continue;
    std::string name = "ETCD_";
    for (const char c : flag.name) {
      name += c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
    }
    const char* const value = std::getenv(name.c_str());
    if (value == nullptr || *value == '\0') continue;
    names.append(names.empty() ? "" : ", ").append(name);
  }
  return names;
}

// Returns why the node must use the image's configuration file despite ETCD_* variables, or an empty string. Starting it
// from the variables would select another data directory, and serve an empty store.
std::string FindReasonForConfigFile() {
  if (ReadImageFile(kImageConfig) != ReadImageFile(kImageConfigAsShipped)) {
    return std::string("the container has its own ") + kImageConfig;
  }
  // keyway-etcd leaves a keyway.toml in its data directory, and keywayd does not.
  const std::filesystem::path data = kImageDataDir;
  std::error_code error;
  if (std::filesystem::exists(data / "storage", error) &&
      !std::filesystem::exists(data / "keyway.toml", error)) {
    return std::string(kImageDataDir) + " holds a node that was started from " + kImageConfig;
  }
  return "";
}

// The image's own configuration serves every client in clear text, so it must not replace settings that forbid this.
bool WouldDropSecuritySettings(const std::string& variables) {
  const auto is_set = [&](std::string_view part) { return variables.find(part) != std::string::npos; };
  return ReadImageFile(kImageConfig) == ReadImageFile(kImageConfigAsShipped) &&
         (is_set("_CERT_") || is_set("_CA_FILE") || is_set("_AUTO_TLS"));
}

}  // namespace

int RunEntryPoint(std::vector<std::string> arguments) {
  const std::string variables = ListFlagVariables();
  std::string reason;
  if (arguments.empty()) {
    if (!variables.empty()) reason = FindReasonForConfigFile();
    if (!reason.empty() && WouldDropSecuritySettings(variables)) {
      std::fprintf(stderr,
                   "cannot apply %s, because %s. That file has no TLS. Mount a configuration with the TLS "
                   "options at that path, or remove the variables.\n",
                   variables.c_str(), reason.c_str());
      return 2;
    }
    arguments = variables.empty() || !reason.empty()
                    ? std::vector<std::string>{"keywayd", "--config", kImageConfig}
                    : std::vector<std::string>{"etcd"};
  } else if (arguments[0].starts_with('-')) {
    const auto is_config = [](const std::string& word) {
      return word == "--config" || word.starts_with("--config=");
    };
    if (!variables.empty() && std::ranges::any_of(arguments, is_config)) reason = "the command has --config";
    arguments.insert(arguments.begin(), "keywayd");
  }
  if (!reason.empty()) {
    std::fprintf(stderr, "warning: ignoring %s, because %s. To use the variables, run the command `etcd`.\n",
                 variables.c_str(), reason.c_str());
  }
  std::vector<char*> pointers;
  pointers.reserve(arguments.size() + 1);
  for (std::string& word : arguments) pointers.push_back(word.data());
  pointers.push_back(nullptr);
  // Keyway's own programs are found even if the container has another PATH.
  if (arguments[0].find('/') == std::string::npos) execv(SiblingPath(arguments[0]).c_str(), pointers.data());
  execvp(pointers[0], pointers.data());
  const int error = errno;
  std::fprintf(
      stderr,
      "cannot run %s: %s. The image has no shell. Run etcd, etcdctl, etcdutl, keywayd or keywayctl.\n",
      pointers[0], std::strerror(error));
  return error == ENOENT ? 127 : 126;
}

void EnterEtcdVolume() {
  std::error_code error;
  if (!std::filesystem::exists(kImageConfigAsShipped, error) ||
      std::filesystem::current_path(error) != kImageDataDir ||
      !std::filesystem::is_empty(kImageDataDir, error)) {
    return;
  }
  struct stat volume = {}, parent = {};
  if (stat(kEtcdWorkDir, &volume) != 0 || stat("/var/lib", &parent) != 0) return;
  // A volume on a subdirectory, such as default.etcd, leaves the directory on the image's device but not empty.
  if (volume.st_dev == parent.st_dev && std::filesystem::is_empty(kEtcdWorkDir, error)) return;
  std::filesystem::current_path(kEtcdWorkDir, error);
}

}  // namespace keyway::etcd_flags
