// SPDX-License-Identifier: Apache-2.0
#include "plugin/local_node.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <utility>

#include "client/client.h"
#include "client/methods.h"
#include "layout/programs.h"
#include "output/quoting.h"
#include "sdk/validator/node_launcher.h"

namespace keyway::ctl {

namespace fs = std::filesystem;

LocalNode::LocalNode(std::string its_name, int client_port, int peer_port)
    : name(std::move(its_name)),
      client_address("127.0.0.1:" + std::to_string(client_port)),
      peer_url("http://127.0.0.1:" + std::to_string(peer_port)) {}

std::string LocalNode::Start(const fs::path& folder, const std::vector<LocalNode>& members,
                             const std::string& sections, int out) {
  const fs::path config = folder / (name + ".toml");
  std::ofstream file(config);
  file << "[node]\nname = \"" << name << "\"\ndata_dir = " << QuoteForToml(folder / name)
       << "\n[cluster]\ntoken = \"" << folder.filename().string() << "\"\n[cluster.members]\n";
  for (const LocalNode& each : members) file << each.name << " = \"" << each.peer_url << "\"\n";
  file << sections << "[[api]]\nplugin = \"api-etcd\"\nlisten = [\"http://" << client_address << "\"]\n";
  file.close();
  std::error_code code;
  const std::string program = layout::FindProgram("keywayd");
  if (!fs::exists(program, code)) return "cannot find the server " + program + ": install the package keyway";
  process = LaunchNode(program, config, out);
  return process > 0 ? "" : std::strerror(errno);
}

void LocalNode::Kill() { StopChild(&process, SIGKILL); }

std::string MakeScratchDirectory(const std::string& prefix, fs::path* out) {
  const char* const chosen = std::getenv("TMPDIR");
  std::vector<fs::path> parents = {"/tmp", "/var/tmp", "."};
  if (chosen != nullptr && *chosen != '\0') parents = {chosen};
  std::string reasons;
  for (const fs::path& parent : parents) {
    std::error_code ignored;
    std::string path = fs::absolute(parent, ignored) / (prefix + "XXXXXX");
    if (::mkdtemp(path.data()) != nullptr) {
      *out = fs::path(path).lexically_normal();
      return "";
    }
    reasons += (reasons.empty() ? "" : "; ") + parent.string() + ": " + std::strerror(errno);
  }
  return "cannot create a temporary directory (" + reasons + "): set TMPDIR to a writable directory";
}

int FreePort(int wanted) {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const int on = 1;  // As the nodes do it: a connection that has just ended takes no port.
  ::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_port = htons(static_cast<uint16_t>(wanted));
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const bool is_free = ::bind(fd, reinterpret_cast<const sockaddr*>(&address), size) == 0;
  ::getsockname(fd, reinterpret_cast<sockaddr*>(&address), &size);
  ::close(fd);
  return is_free ? ntohs(address.sin_port) : 0;
}

LocalNode* LeaderOf(std::vector<LocalNode>* nodes) {
  for (LocalNode& node : *nodes) {
    Client client(Context(), {node.client_address});
    etcdserverpb::StatusResponse status;
    if (node.process > 0 && client.Call(kStatus, etcdserverpb::StatusRequest(), &status) == kOk &&
        status.leader() != 0 && status.leader() == status.header().member_id()) {
      return &node;
    }
  }
  return nullptr;
}

}  // namespace keyway::ctl
