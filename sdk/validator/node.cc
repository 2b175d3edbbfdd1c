// SPDX-License-Identifier: Apache-2.0
//
// A real node with the plugin in it. Comes last: what goes wrong there is harder to read.
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <filesystem>
#include <sstream>

#include "identity.h"
#include "node_certificates.h"
#include "node_process.h"
#include "subject.h"

namespace keyway::validator {
namespace {

std::string QuoteForShell(const std::string& word) {
  std::string quoted = "'";
  for (const char c : word) quoted += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return quoted + "'";
}

class Node : public ::testing::Test {
 protected:
  ~Node() override {
    for (const pollfd& client : clients_) ::close(client.fd);
  }
  // All but where the node is.
  std::string Sections(const std::string& section, const char* scheme) const {
    std::string text = "[check]\nlevel = 'full'\ndeadline_stop = '" + QuickCallLimitMs() +
                       "ms'\ndeadline_control_stop = '" + std::to_string(flags.time_limit_s * 1000 / 3) +
                       "ms'\n" + SectionAsToml(section);
    if (section != "[[api]]")
      text += "[[api]]\nplugin = 'api-etcd'\nlisten = ['" + (scheme + client_) + "']\n";
    if (section == "[backup]") text += "[[metrics]]\nplugin = 'metrics-prometheus'\n";
    return text;
  }
  // Returns a section that supplies the TLS material behind a chained authenticator of certificates.
  std::string MakeMtlsSection() const {
    const std::string& at = node_.directory();
    WriteNodeCertificates(at);
    return "[[auth]]\nplugin = 'auth-mtls'\ncert_file = '" + at + "/node.pem'\nkey_file = '" + at +
           "/node.key'\nca_file = '" + at + "/ca.pem'\n";
  }
  // The plugin may refuse this certificate, so only the checking host judges the call.
  void PresentCertificate() const {
    const std::string& at = node_.directory();
    const std::string command = QuoteForShell(NodeProcess::Program("keywayctl")) + " --endpoints=https://" + client_ +
                                " --cacert=" + QuoteForShell(at + "/ca.pem") + " --cert=" +
                                QuoteForShell(at + "/node.pem") + " --key=" + QuoteForShell(at + "/node.key") +
                                " get key >&2";
    (void)!std::system(command.c_str());
  }
  // At each port clients that stay: silent, in the middle of a request, with nonsense, and with lines that many simple
  // protocols know. They give the node a moment to answer.
  void ConnectClients() {
    for (const uint16_t port : node_.ClientPorts()) {
      for (const std::string& text : {std::string(), std::string("GET / HT"), std::string(1000, '\xff'),
                                      std::string("GET key\r\nSET key value\r\nPUT key value\r\n")}) {
        sockaddr_in address = {};
        address.sin_family = AF_INET;
        address.sin_port = htons(port);
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        const int client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        clients_.push_back({client, POLLIN, 0});
        if (::connect(client, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) continue;
        (void)!::send(client, text.data(), text.size(), MSG_NOSIGNAL);
      }
    }
    for (pollfd& client : clients_) ::poll(&client, 1, 50);
  }
  // Whoever takes backups begins when he likes, and the node counts the snapshots that were read.
  bool WaitForBackup() const {
    const uint64_t end_ns = Alarms::Now() + static_cast<uint64_t>(flags.time_limit_s) * 500'000'000;
    const uint16_t port = node_.ClientPorts().at(0);
    while (MetricAt(port, "etcd_disk_backend_snapshot_duration_seconds_count") == 0) {
      if (Alarms::Now() > end_ns) return false;
      std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
    return true;
  }

  const std::string client_ = "127.0.0.1:" + std::to_string(transport_test::FreePort());
  NodeProcess node_{Scratch()};
  std::vector<pollfd> clients_;
};

// The first line in which two states differ.
std::string FindDifference(const std::string& before, const std::string& now) {
  std::istringstream old_lines(before), new_lines(now);
  for (std::string was, is; std::getline(old_lines, was) && std::getline(new_lines, is);) {
    if (was != is) return "was " + was + ", is " + is;
  }
  return "";
}

PROMISE(Node, StartsServesAndStops,
        "a node starts, serves and stops with this plugin at [check] level = \"full\"") {
  const char* const section = SectionOf(Provider(nullptr).provides[0]);
  const std::string program = NodeProcess::Program("keywayd");
  if (section == nullptr) GTEST_SKIP() << "keyway.toml has no section for " << Provider(nullptr).provides[0];
  if (!std::filesystem::exists(program))
    GTEST_SKIP() << program << " does not exist: install the package keyway";
  const bool is_api = std::string_view(section) == "[[api]]";
  // Who knows people by certificates alone is of no use without encryption, and the node says so.
  bool chains = false;
  const bool is_encrypted =
      std::string_view(section) == "[[auth]]" && Identity::KnowsCertificatesAlone(Provider(nullptr), &chains);
  const bool uses_mtls = is_encrypted && chains;
  const std::string fault =
      node_.Start(Sections(section, is_encrypted ? "https://" : "http://") + (uses_mtls ? MakeMtlsSection() : ""));
  if (!fault.empty()) FAIL() << fault;
  const std::string before = node_.State();
  if (!is_api && !is_encrypted) {
    const std::string tool = QuoteForShell(NodeProcess::Program("keywayctl")) + " --endpoints=" + client_ +
                             " --command-timeout=" + std::to_string(flags.time_limit_s) + "s";
    std::string script = tool + " put key value >&2 && " + tool + " get key >&2";
    // An access policy may deny an anonymous client.
    if (std::string_view(section) == "[[admission]]")
      script = "out=$( (" + script + ") 2>&1) || { echo \"$out\" >&2; echo \"$out\" | grep -q 'permission denied'; }";
    EXPECT_EQ(std::system(script.c_str()), 0) << node_.LastWords();
  }
  if (uses_mtls) PresentCertificate();
  if (is_api) ConnectClients();
  if (std::string_view(section) == "[backup]" && !WaitForBackup())
    ADD_FAILURE() << "the plugin requested no snapshot (KW_REQ_SNAPSHOT in keyway/kernel.h): pass --option "
                     "KEY=VALUE so that a backup is due immediately";
  const std::string change = FindDifference(before, node_.State());
  EXPECT_EQ(node_.Stop(), 0) << node_.LastWords();
  if (!change.empty())
    FAIL() << "the plugin changed the state of the process while serving clients: " << change;
}

}  // namespace
}  // namespace keyway::validator
