// SPDX-License-Identifier: Apache-2.0
//
// plugin dev: builds the plugin of this folder, runs nodes with it whose data is thrown away, and shows their logs.
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <filesystem>

#include "absl/strings/str_replace.h"
#include "commands.h"
#include "keyway/inner.h"
#include "keyway/text_file.hpp"
#include "plugin/local_node.h"
#include "host/common/installation.h"
#include "output/output.h"
#include "output/quoting.h"
#include "plugin/plugin_build.h"
#include "sdk/validator/node_launcher.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr int kPollMs = 100;
constexpr auto kStopPatience = std::chrono::seconds(15);
constexpr char kOptionsFile[] = "options.toml";

std::atomic<bool> has_stop_signal{false};

struct DevFlags {
  int64_t members = 1, port = 2379;
};

class DevNodes {
 public:
  DevNodes(fs::path folder, const DevFlags& flags) : folder_(std::move(folder)) {
    const int port = static_cast<int>(flags.port);
    for (int i = 0; i < flags.members; ++i) {
      nodes_.emplace_back(std::string(1, static_cast<char>('a' + i)), port + 2 * i, port + 2 * i + 1);
    }
  }
  ~DevNodes() {
    for (LocalNode& node : nodes_) node.Kill();
    for (const pollfd& log : logs_) ::close(log.fd);
    std::error_code ignored;
    fs::remove_all(folder_, ignored);
  }

  // `section`: that of the plugin, with its name.
  int Run(const std::string& section) {
    std::string options;
    if (fs::exists(kOptionsFile)) {
      const std::string error = ReadDocumentFile(kOptionsFile, size_t{1} << 20, &options);
      if (!error.empty()) return Fail(kError, std::string(kOptionsFile) + ": " + error);
    }
    for (size_t i = 0; i < nodes_.size(); ++i) {
      const std::string own = absl::StrReplaceAll(options, {{"@MEMBER@", std::to_string(i)}});
      const std::string why = Start(&nodes_[i], section + own + "\n");
      if (!why.empty()) return Fail(kError, why);
    }
    bool is_told = false;
    while (!has_stop_signal && Follow()) {
      if (is_told || LeaderOf(&nodes_) == nullptr) continue;
      is_told = true;
      PrintLine("ready: keywayctl --endpoints=" + Endpoints() + " put greeting hello. Press Ctrl-C to stop.");
      std::fflush(stdout);
    }
    return Stop();
  }

 private:
  std::string Start(LocalNode* node, const std::string& section) {
    int log[2];
    if (::pipe2(log, O_CLOEXEC) != 0) return std::strerror(errno);
    logs_.push_back({log[0], POLLIN, 0});
    std::string why = node->Start(folder_, nodes_, section + "[check]\nlevel = \"full\"\n", log[1]);
    ::close(log[1]);
    return why;
  }

  // Shows what the nodes say. False: one of them has ended.
  bool Follow() {
    ::poll(logs_.data(), logs_.size(), kPollMs);
    bool runs = true;
    for (size_t i = 0; i < logs_.size(); ++i) {
      char bytes[16384];
      if (logs_[i].revents == 0) continue;
      const ssize_t count = ::read(logs_[i].fd, bytes, sizeof bytes);
      if (count <= 0) runs = false;
      for (ssize_t at = 0; at < count; ++at) {
        if (is_at_line_start_ && nodes_.size() > 1) Print(nodes_[i].name + " | ");
        Print({bytes + at, 1});
        is_at_line_start_ = bytes[at] == '\n';
      }
    }
    std::fflush(stdout);
    return runs;
  }

  // As a service manager does it, so that the plugin's stop() is seen, too.
  int Stop() {
    for (const LocalNode& node : nodes_) ::kill(node.process, SIGTERM);
    int code = kOk;
    const auto end = std::chrono::steady_clock::now() + kStopPatience;
    for (LocalNode& node : nodes_) {
      int status = 0;
      while (::waitpid(node.process, &status, WNOHANG) == 0 && std::chrono::steady_clock::now() < end)
        Follow();
      if (std::chrono::steady_clock::now() >= end) {
        code = Fail(kError, "node " + node.name + " did not stop within 15 s, and was killed");
        continue;
      }
      node.process = 0;
      if (status != 0) code = Fail(kError, "node " + node.name + " failed: see its last log lines above");
    }
    Follow();
    return code;
  }

  std::string Endpoints() const {
    std::vector<std::string> addresses;
    for (const LocalNode& node : nodes_) addresses.push_back(node.client_address);
    return Joined(addresses);
  }

  const fs::path folder_;
  std::vector<LocalNode> nodes_;
  std::vector<pollfd> logs_;  // One for each.
  bool is_at_line_start_ = true;
};

int RunDev(const Arguments& words, const DevFlags& flags) {
  if (words.size() > 1)
    return Fail(kBadArguments, "plugin dev accepts at most one argument, the plugin's library");
  if (flags.members < 1 || flags.members > 9) return Fail(kBadArguments, "--members must be between 1 and 9");
  if (flags.port < 1 || flags.port > 65000) return Fail(kBadArguments, "--port must be between 1 and 65000");
  for (int64_t port = flags.port; port < flags.port + 2 * flags.members; ++port) {
    if (FreePort(static_cast<int>(port)) != 0) continue;
    return Fail(kError, "port " + std::to_string(port) +
                            " is in use: stop the process that listens there (for the service: `systemctl "
                            "stop keyway`), or give another --port");
  }
  fs::path library = words.empty() ? "" : words[0];
  if (words.empty()) {
    const absl::StatusOr<std::vector<std::string>> built = BuildPlugins(".", "");
    if (!built.ok()) return Fail(kError, MessageOf(built.status()));
    if (built->size() > 1)
      return Fail(kError, "the build made several plugins; give one as the argument: " + Joined(*built, ", "));
    library = built->front();
  }
  const auto manifests = ReadLibraryManifests(library);
  if (const std::string error = MessageOf(manifests.status()); !error.empty()) {
    return Fail(kError, library.string() + ": " + error);
  }
  const Manifest& manifest = manifests->front();
  const auto* const provided = std::ranges::find_if(
      kPluginSections, [&](const auto& row) { return std::ranges::count(manifest.provides, row.first) != 0; });
  if (provided == std::end(kPluginSections)) {
    return Fail(kError, library.string() + " provides " + Joined(manifest.provides, ", ") +
                            ", and a node loads none of these interfaces");
  }
  ::signal(SIGINT, [](int) { has_stop_signal = true; });
  ::signal(SIGTERM, [](int) { has_stop_signal = true; });
  fs::path folder;
  if (const std::string error = MakeScratchDirectory("keyway-dev-", &folder); !error.empty())
    return Fail(kError, error);
  std::string section = provided->second;
  if (std::ranges::count(manifest.needs, KW_INNER) != 0) section.insert(section.size() - 1, ".wrapper");
  return DevNodes(folder, flags).Run(section + "\nplugin = " + QuoteForToml(fs::absolute(library)) + "\n");
}

}  // namespace

void AddPluginDevCommand(Command* plugin) {
  auto flags = std::make_shared<DevFlags>();
  Command* const dev =
      plugin->Add("dev [library]", "Build the plugin in this directory and run temporary nodes with it",
                  [=](const Arguments& words) { return RunDev(words, *flags); });
  dev->SetOutput(Command::Output::kText);
  dev->Add("members", &flags->members, "Number of nodes to run, from 1 to 9.")
      ->Add(
          "port", &flags->port,
          "Client port of the first node. Each node uses two consecutive ports, for clients and for peers.");
  dev->Explain(
      "The nodes use default settings and check the plugin against the ABI at level \"full\". Ctrl-C stops "
      "them and\ndeletes their data. Put the plugin's options in options.toml in this directory. In that "
      "file, @MEMBER@ is\nreplaced with the node's number.");
}

}  // namespace keyway::ctl
