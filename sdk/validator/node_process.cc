// SPDX-License-Identifier: Apache-2.0
#include "node_process.h"

#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <fstream>
#include <set>

#include "subject.h"

namespace keyway::validator {
namespace {

constexpr int kPollMs = 100;

}  // namespace

const char* FindClusterSection(const std::string& provided) {
  const bool is_tested = provided == KW_KV_STORE || provided == KW_LOG_STORE || provided == KW_TRANSPORT;
  return is_tested ? SectionOf(provided) : nullptr;
}

std::string ExchangeHttp(uint16_t port, const std::string& request) {
  const int client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  std::string page;
  if (::connect(client, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
      ::send(client, request.data(), request.size(), MSG_NOSIGNAL) > 0) {
    char bytes[4096];
    for (ssize_t got; (got = ::recv(client, bytes, sizeof bytes, 0)) > 0;)
      page.append(bytes, static_cast<size_t>(got));
  }
  ::close(client);
  return page;
}

double MetricAt(uint16_t port, const std::string& name) {
  const std::string page = ExchangeHttp(port, "GET /metrics HTTP/1.0\r\n\r\n");
  const size_t at = std::min(page.find("\n" + name + " "), page.find("\n" + name + "{"));
  return at == std::string::npos ? 0 : std::atof(page.c_str() + page.rfind(' ', page.find('\n', at + 1)));
}

std::string NodeProcess::Program(const char* name) {
  return std::filesystem::read_symlink("/proc/self/exe").parent_path() / name;
}

std::string NodeProcess::Start(const std::string& sections) {
  Configure("a", "a = '" + peer_url() + "'\n", sections);
  const std::string fault = Launch();
  return fault.empty() ? AwaitReady() : fault;
}

void NodeProcess::Configure(const std::string& name, const std::string& members, const std::string& sections) const {
  std::ofstream(config_file()) << "[node]\nname = '" << name << "'\ndata_dir = '" << directory_
                               << "/data'\n[cluster.members]\n"
                               << members << sections;
}

std::string NodeProcess::Launch() {
  // It tells us as it would tell systemd.
  const std::string name = directory_ + "/ready";
  sockaddr_un address = {};
  address.sun_family = AF_UNIX;
  if (name.size() >= sizeof address.sun_path)
    return name + " is too long for a socket path: set TMPDIR to a shorter directory";
  name.copy(address.sun_path, name.size());
  notices_ = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (::bind(notices_, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0)
    return name + ": " + std::strerror(errno);
  const int log = ::open((directory_ + "/node.log").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666);
  process_ = LaunchNode(Program("keywayd"), config_file(), log, name.c_str());
  ::close(log);
  return process_ > 0 ? "" : std::string("fork: ") + std::strerror(errno);
}

std::string NodeProcess::AwaitReady() {
  bool is_ready = false;
  for (int64_t left_ms = flags.time_limit_s * 1000; left_ms > 0 && !is_ready; left_ms -= kPollMs) {
    int status = 0;
    if (::waitpid(process_, &status, WNOHANG) != 0) {
      process_ = 0;
      break;
    }
    char text[256] = {};
    pollfd polled = {notices_, POLLIN, 0};
    is_ready = ::poll(&polled, 1, kPollMs) == 1 && ::recv(notices_, text, sizeof text - 1, 0) > 0 &&
               std::strstr(text, "READY=1") != nullptr;
  }
  ::close(notices_);
  ::unlink((directory_ + "/ready").c_str());
  return is_ready ? "" : "the node did not become ready: " + LastWords();
}

std::vector<uint16_t> NodeProcess::ClientPorts() const {
  const std::string process = "/proc/" + std::to_string(process_);
  std::set<std::string> sockets;
  std::error_code gone;
  for (const auto& file : std::filesystem::directory_iterator(process + "/fd"))
    sockets.insert(std::filesystem::read_symlink(file, gone));
  std::vector<uint16_t> ports;
  for (const char* const table : {"/net/tcp", "/net/tcp6"}) {
    std::ifstream lines(process + table);
    for (std::string line; std::getline(lines, line);) {
      unsigned port = 0, state = 0;
      unsigned long inode = 0;
      const int found =
          std::sscanf(line.c_str(), "%*d: %*[^:]:%x %*s %x %*s %*s %*s %*s %*s %lu", &port, &state, &inode);
      const bool is_own = found == 3 && sockets.contains("socket:[" + std::to_string(inode) + "]");
      if (is_own && state == TCP_LISTEN && port != peer_port_) ports.push_back(static_cast<uint16_t>(port));
    }
  }
  return ports;
}

std::string NodeProcess::LastWords() const {
  std::ifstream log(directory_ + "/node.log");
  std::string line, last;
  while (std::getline(log, line)) {
    if (line.find("broke the contract") != std::string::npos) return line;
    if (!line.empty()) last = line;
  }
  return last;
}

std::string NodeProcess::State() const {
  const std::string process = "/proc/" + std::to_string(process_);
  std::error_code gone;
  std::string state = "folder " + std::filesystem::read_symlink(process + "/cwd", gone).string() + "\n";
  std::ifstream status(process + "/status"), limits(process + "/limits");
  for (std::string line; std::getline(status, line);) {
    for (const char* const name : {"Umask:", "SigIgn:", "SigCgt:"}) {
      if (line.starts_with(name)) state += line + "\n";
    }
  }
  for (std::string line; std::getline(limits, line);) state += line + "\n";
  return state;
}

}  // namespace keyway::validator
