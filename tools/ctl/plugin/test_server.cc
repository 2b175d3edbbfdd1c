// SPDX-License-Identifier: Apache-2.0
//
// test-server: one node with temporary data and a free port, for the tests of an application.
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <iterator>
#include <memory>
#include <utility>

#include "absl/strings/match.h"
#include "commands.h"
#include "layout/disk_files.h"
#include "output/output.h"
#include "plugin/local_node.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Deletes `folder` once this process has ended, even by SIGKILL, which is how many test runners stop a child.
void DeleteAfterExit(const fs::path& folder) {
  std::array<int, 2> ends = {};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return;
  if (::fork() != 0) {
    ::close(ends[0]);
    return;
  }
  ::setsid();  // A signal to the process group must not reach this process.
  ::dup2(ends[0], STDIN_FILENO);
  ::closefrom(STDOUT_FILENO);
  for (char byte = 0; ::read(STDIN_FILENO, &byte, 1) < 0 && errno == EINTR;) continue;
  // The node is killed at the same moment, and may create one more file.
  std::error_code error;
  for (int attempt = 0; attempt < 10; ++attempt) {
    fs::remove_all(folder, error);
    if (!error) break;
    ::usleep(100'000);
  }
  ::_exit(0);
}

class TestServer {
 public:
  TestServer(fs::path folder, int signals) : folder_(std::move(folder)), signals_(signals) {}
  TestServer(const TestServer&) = delete;
  TestServer& operator=(const TestServer&) = delete;
  ~TestServer() {
    node_.Kill();
    std::error_code ignored;
    fs::remove_all(folder_, ignored);
  }

  // A `port` of 0 selects a free one.
  int Run(int port) {
    constexpr int kAttemptsMax = 10;
    State state = State::kEnded;
    for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
      if (const std::string error = Start(port); !error.empty()) return Fail(kError, error);
      // Only the node's own log proves that it has the port: a probe could reach the server of a parallel test.
      while ((state = Wait(2)) == State::kRunning && !absl::StrContains(ReadLog(), "ready to serve"))
        continue;
      if (state != State::kEnded || !absl::StrContains(ReadLog(), std::strerror(EADDRINUSE))) break;
    }
    if (state == State::kRunning) {
      PrintLine("http://" + node_.client_address);
      std::fflush(stdout);
    }
    while (state == State::kRunning) state = Wait(-1);
    if (state == State::kStopRequested) return kOk;
    std::fputs(ReadLog().c_str(), stderr);
    return Fail(kError, "the server has ended: its log is above");
  }

 private:
  enum class State : uint8_t { kRunning, kEnded, kStopRequested };

  std::string Start(int port) {
    std::error_code ignored;
    fs::remove_all(folder_ / node_.name, ignored);  // An earlier attempt has recorded other ports.
    node_ = LocalNode(node_.name, port != 0 ? port : FreePort(), FreePort());
    const layout::OpenFile log(folder_ / "log", O_WRONLY | O_CREAT | O_TRUNC);
    if (log.get() < 0) return "cannot write to " + folder_.string() + ": " + std::strerror(errno);
    // Segments are written in full when they are created, so small ones make the start cheap.
    const std::string sections =
        "[log]\nsegment_bytes = \"512KiB\"\n[[metrics]]\nplugin = \"metrics-prometheus\"\n";
    return node_.Start(folder_, {node_}, sections, log.get());
  }

  State Wait(int timeout_ms) {
    // With no events requested, standard output reports only that its reader has gone.
    std::array<pollfd, 2> watched = {{{signals_, POLLIN, 0}, {STDOUT_FILENO, 0, 0}}};
    ::poll(watched.data(), watched.size(), timeout_ms);
    if (watched[1].revents != 0) return State::kStopRequested;
    signalfd_siginfo signal = {};
    if (watched[0].revents == 0 || ::read(signals_, &signal, sizeof signal) <= 0) return State::kRunning;
    if (signal.ssi_signo != SIGCHLD) return State::kStopRequested;
    if (::waitpid(node_.process, nullptr, WNOHANG) != node_.process) return State::kRunning;
    node_.process = 0;
    return State::kEnded;
  }

  std::string ReadLog() const {
    std::ifstream file(folder_ / "log");
    return {std::istreambuf_iterator<char>(file), {}};
  }

  const fs::path folder_;
  const int signals_;
  LocalNode node_{"test", 0, 0};
};

int RunTestServer(const Arguments& words, int64_t port) {
  if (!words.empty()) return Fail(kBadArguments, "test-server accepts no arguments");
  if (port < 0 || port > UINT16_MAX) return Fail(kBadArguments, "--port must be between 0 and 65535");
  if (port != 0 && FreePort(static_cast<int>(port)) == 0)
    return Fail(kError, "port " + std::to_string(port) + " is not available: omit --port to get a free one");
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGCHLD}) sigaddset(&signals, number);
  ::sigprocmask(SIG_BLOCK, &signals, nullptr);
  const int descriptor = ::signalfd(-1, &signals, SFD_CLOEXEC);
  if (descriptor < 0) return Fail(kError, std::string("cannot watch signals: ") + std::strerror(errno));
  fs::path folder;
  if (const std::string error = MakeScratchDirectory("keyway-test-server-", &folder); !error.empty())
    return Fail(kError, error);
  DeleteAfterExit(folder);
  return TestServer(folder, descriptor).Run(static_cast<int>(port));
}

}  // namespace

void AddTestServerCommand(Command* root) {
  auto port = std::make_shared<int64_t>(0);
  Command* const command =
      root->Add("test-server", "Run a temporary server for tests, and print its URL when it serves",
                [=](const Arguments& words) { return RunTestServer(words, *port); });
  command->SetOutput(Command::Output::kText);
  command->Add("port", port.get(), "Client port on 127.0.0.1. 0 selects a free port.");
  command->Explain(
      "The server stops and its data is deleted when the command gets a signal, or when the reader of its\n"
      "standard output closes the pipe or ends. The data is in a new directory under $TMPDIR.");
}

}  // namespace keyway::ctl
