// SPDX-License-Identifier: Apache-2.0
//
// `etcd`: takes etcd's flags, writes what they mean into DATA_DIR/keyway.toml, and becomes the `keywayd` beside it.
// Exit codes as etcd's: 2 for flags that it does not know, 1 for what is wrong with the rest.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <filesystem>

#include "config.h"
#include "discovery.h"
#include "keyway/build_info.h"
#include "new_file.h"
#include "self_signed.h"
#include "toml.h"

namespace keyway::etcd_flags {
namespace {

constexpr char kDefaultEtcdVersion[] = "3.7.1";  // As api-etcd's option etcd_version.

int Fail(const std::string& text, int exit_code = 1) {
  std::fprintf(stderr, "etcd (Keyway): %s\n", text.c_str());
  return exit_code;
}

// A line as those of the node that follows.
void Warn(const std::string& text, bool is_json) {
  if (!is_json) {
    std::fprintf(stderr, "warning: %s\n", text.c_str());
    return;
  }
  const std::time_t now = std::chrono::system_clock::to_time_t(std::chrono::system_clock::now());
  char time[32];
  std::strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%SZ", std::gmtime(&now));
  // A string of TOML is one of JSON, too.
  std::fprintf(stderr,
               R"({"level":"warn","ts":"%s","caller":"etcd","msg":"etcd_flag","hint":%s})"
               "\n",
               time, Quoted(text).c_str());
}

void PrintHelp() {
  std::puts(
      "Usage: etcd [flags]\n"
      "One node of a Keyway cluster, set up by etcd's flags, environment (ETCD_NAME for --name) or "
      "--config-file.\n"
      "  --print-config\n    Print the same as a keyway.toml, and start nothing.\n");
  for (const Flag& flag : AllFlags()) {
    if (IsRemoved(flag.name)) continue;
    std::string text(flag.text);
    if (flag.fate == Fate::kOption) text = "[" + text.replace(text.rfind('.'), 1, "] ");
    if (flag.fate == Fate::kNothing) text = "No effect: " + text;
    if (flag.fate == Fate::kRefused) text = "Not possible: " + text;
    std::printf("  --%s '%s'\n    %s\n", std::string(flag.name).c_str(), std::string(flag.fallback).c_str(),
                text.c_str());
  }
}

std::string FolderOfProgram() {
  std::error_code failure;
  return std::filesystem::read_symlink("/proc/self/exe", failure).parent_path();
}

// What is in the folder of a real etcd stays as it is.
std::string FaultOfDataDir(const std::string& data_dir) {
  std::error_code failure;
  const std::string member = data_dir + "/member";
  for (const char* part : {"/snap", "/wal"}) {
    if (!std::filesystem::exists(member + part, failure)) continue;
    return data_dir +
           " is the data of an etcd, which is left alone. To take it over, choose another --data-dir, "
           "write keyway.toml with --print-config, and run: keywayctl import " +
           data_dir + " --config keyway.toml";
  }
  std::filesystem::create_directories(data_dir, failure);
  return failure ? data_dir + ": " + failure.message() : "";
}

// In place of an older one, at once: who starts a second node by mistake leaves the first one's whole.
std::string WriteConfig(const std::string& path, const std::string& toml) {
  const std::string fresh = path + ".new";
  const std::string head =
      "# Written anew from etcd's flags at each start: changes are lost. See "
      "/usr/share/doc/keyway/etcd-flags.md.\n";
  if (WriteNewFile(fresh, head + toml) && std::rename(fresh.c_str(), path.c_str()) == 0) return "";
  return path + ": " + std::strerror(errno);
}

// The node logs to stderr, wherever that leads.
bool SendLogTo(const std::string& path) {
  if (path.empty()) return true;
  const int fd =
      path == "/dev/stdout" ? STDOUT_FILENO : open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
  return fd >= 0 && dup2(fd, STDERR_FILENO) >= 0;
}

int Start(const Plan& plan, const Settings& settings, const Discovered& discovered) {
  if (const std::string fault = FaultOfDataDir(plan.data_dir); !fault.empty()) return Fail(fault);
  for (const SelfSigned& certificate : plan.certificates) {
    if (const std::string fault = MakeCertificate(certificate); !fault.empty()) return Fail(fault);
  }
  if (!discovered.own_name.empty()) Remember(discovered, plan.data_dir + "/members-of-dns");
  const std::string config = plan.data_dir + "/keyway.toml";
  if (const std::string fault = WriteConfig(config, plan.toml); !fault.empty()) return Fail(fault);
  if (!SendLogTo(plan.log_file)) return Fail("--log-outputs: " + plan.log_file + ": " + std::strerror(errno));
  for (const std::string& text : settings.warnings) Warn(text, plan.log_format == "json");
  const std::string program = FolderOfProgram() + "/keywayd";
  execl(program.c_str(), "keywayd", "--config", config.c_str(), "--log-level", plan.log_level.c_str(),
        "--log-format", plan.log_format.c_str(), nullptr);
  return Fail(program + ": " + std::strerror(errno));
}

int Main(const std::vector<std::string>& arguments) {
  if (!arguments.empty() && (arguments[0] == "gateway" || arguments[0] == "grpc-proxy")) {
    return Fail("there is no " + arguments[0] +
                " here: clients can be given all members, and etcd's own works in front of them");
  }
  std::vector<std::string> environment;
  for (char** line = environ; *line != nullptr; ++line) environment.emplace_back(*line);
  Settings settings;
  Failure failure = ReadSettings(arguments, environment, &settings);
  if (failure.exit_code != 0) return Fail(failure.text, failure.exit_code);
  if (settings.wants_help) return PrintHelp(), 0;
  const char* const version = std::getenv("KEYWAY_ETCD_COMPAT_VERSION");
  if (settings.wants_version) {
    std::printf("etcd Version: %s\nKeyway Version: %s\n%s",
                version == nullptr ? kDefaultEtcdVersion : version, kVersion, DescribeBuild().c_str());
    return 0;
  }
  Discovered discovered;
  const Outside outside = {[&](const Settings& all, const std::string& data_dir) {
                             if (!Recall(data_dir + "/members-of-dns", &discovered)) {
                               discovered = DiscoverMembers(all);
                             }
                             return discovered;
                           },
                           version == nullptr ? "" : version};
  Plan plan;
  failure = MakePlan(&settings, outside, &plan);
  if (failure.exit_code != 0) return Fail(failure.text, failure.exit_code);
  if (!settings.wants_config) return Start(plan, settings, discovered);
  for (const std::string& text : settings.warnings) Warn(text, false);
  std::fputs(plan.toml.c_str() + 1, stdout);  // Without the empty line before the first section.
  return std::fflush(stdout) == 0 ? 0 : 1;
}

}  // namespace
}  // namespace keyway::etcd_flags

int main(int argc, char** argv) {
  umask(077);
  return keyway::etcd_flags::Main({argv + 1, argv + argc});
}
