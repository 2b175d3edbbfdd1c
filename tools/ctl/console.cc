// SPDX-License-Identifier: Apache-2.0
//
// console: serves the web console on loopback, with the credentials of the command.
//
// Other local users can connect to the port, so every call must carry a random secret. The secret is printed to standard
// output and nowhere else. It is never an argument, which `ps` would show, nor a cookie, which other ports would receive.
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <exception>
#include <memory>
#include <optional>
#include <semaphore>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "client.h"
#include "commands.h"
#include "console/site.h"
#include "console_calls.h"
#include "console_http.h"
#include "endpoint_address.h"
#include "keyway/abi.h"
#include "output.h"

namespace keyway::ctl {
namespace {

constexpr int kBrowserConnectionsMax = 64;

struct ConsoleFlags {
  std::string listen = "127.0.0.1:0";
  console::SiteOptions site;
};

// `host` is the value of a Host header. Any port is allowed, because an SSH tunnel may use another one.
bool IsLoopbackHost(const std::string& host) {
  const std::string name = host.substr(0, host.starts_with('[') ? host.find(']') + 1 : host.find(':'));
  in_addr address = {};
  return name == "localhost" || name == "[::1]" ||
         (::inet_pton(AF_INET, name.c_str(), &address) == 1 && ntohl(address.s_addr) >> 24 == 127);
}

// Threads share one object, which lives until the process exits.
class ConsoleServer {
 public:
  ConsoleServer(const Context* context, const console::SiteOptions& options, std::string secret)
      : site_(options), secret_(std::move(secret)), calls_(context) {}

  [[noreturn]] void AcceptForever(int listener) {
    while (true) {
      slots_.acquire();
      const int descriptor = ::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
      if (descriptor >= 0) {
        std::thread(&ConsoleServer::ServeConnection, this, descriptor).detach();
        continue;
      }
      slots_.release();
      std::this_thread::sleep_for(std::chrono::milliseconds(100));  // The process may be out of descriptors.
    }
  }

 private:
  void ServeConnection(int descriptor) {
    const int on = 1;
    ::setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    try {
      BrowserConnection browser(descriptor);
      if (browser.ReadHead() && CheckSender(&browser)) ServeRequest(&browser);
    } catch (const std::exception& error) {
      std::fprintf(stderr, "A request failed: %s\n", error.what());
    }
    slots_.release();
  }

  static bool CheckSender(BrowserConnection* browser) {
    const std::string host = browser->FindHeader("host"), origin = browser->FindHeader("origin");
    if (!IsLoopbackHost(host)) {
      browser->RespondError(421, KW_PERMISSION_DENIED,
                            "the Host header must name a loopback address or localhost");
      return false;
    }
    if (origin.empty() || origin == std::string("http://").append(host)) return true;
    browser->RespondError(403, KW_PERMISSION_DENIED, "requests from pages of other origins are not allowed");
    return false;
  }

  void ServeRequest(BrowserConnection* browser) {
    constexpr std::string_view kRoot = console::kMountPath;
    std::string_view path = browser->path();
    if (path == "/" || path == kRoot.substr(0, kRoot.size() - 1)) {
      return browser->Respond(308, "text/plain", "", std::string("location: ").append(kRoot).append("\r\n"));
    }
    if (!path.starts_with(kRoot)) return browser->RespondError(404, KW_NOT_FOUND, "the console is at /ui/");
    path.remove_prefix(kRoot.size());
    if (path.starts_with(console::kApiPrefix) && !HasSecret(*browser)) {
      return browser->RespondError(
          401, KW_UNAUTHENTICATED,
          "the secret is missing or wrong. Open the address that keywayctl console printed.");
    }
    const console::Decision decision = site_.Route(browser->method(), path);
    if (decision.maybe_route == nullptr)
      return browser->Respond(decision.status, decision.content_type, decision.body);
    std::string body;
    if (browser->ReadBody(&body)) calls_.Forward(decision.maybe_route->rpc, body, browser);
  }

  [[nodiscard]] bool HasSecret(const BrowserConnection& browser) const {
    const std::string given = browser.FindHeader("keyway-console-secret");
    return given.size() == secret_.size() && CRYPTO_memcmp(given.data(), secret_.data(), given.size()) == 0;
  }

  const console::Site site_;
  const std::string secret_;
  ConsoleCalls calls_;
  std::counting_semaphore<kBrowserConnectionsMax> slots_{kBrowserConnectionsMax};
};

// Opens the listening socket, and sets `authority` to its HOST:PORT. Returns kOk, or the exit code of a reported error.
int ListenOnLoopback(const std::string& text, int* listener, std::string* authority) {
  const std::optional<EndpointAddress> given = ParseEndpoint(text);
  const std::string digits = given.has_value() ? given->port : "";
  uint16_t port = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), port);
  if (error != std::errc() || end != digits.data() + digits.size() || !IsLoopbackHost(text)) {
    return Fail(kBadArguments,
                "--listen must be a loopback address with a port, such as 127.0.0.1:8080, not " +
                    Quoted(text) + ". Use an SSH tunnel to reach the console from another machine.");
  }
  const bool is_v6 = given->host == "::1";
  const std::string host = given->host == "localhost" ? "127.0.0.1" : given->host;
  sockaddr_in v4 = {};
  v4.sin_family = AF_INET;
  v4.sin_port = htons(port);
  sockaddr_in6 v6 = {};
  v6.sin6_family = AF_INET6;
  v6.sin6_port = htons(port);
  v6.sin6_addr = in6addr_loopback;
  if (!is_v6 && ::inet_pton(AF_INET, host.c_str(), &v4.sin_addr) != 1) {
    return Fail(kBadArguments, std::string("--listen has no valid address: ").append(Quoted(text)));
  }
  auto* const address = is_v6 ? reinterpret_cast<sockaddr*>(&v6) : reinterpret_cast<sockaddr*>(&v4);
  socklen_t bytes = is_v6 ? sizeof v6 : sizeof v4;
  const int on = 1;
  *listener = ::socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (*listener < 0 || ::setsockopt(*listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
      ::bind(*listener, address, bytes) != 0 || ::listen(*listener, SOMAXCONN) != 0 ||
      ::getsockname(*listener, address, &bytes) != 0) {
    return Fail(kError, "cannot listen on " + text + ": " + std::strerror(errno));
  }
  *authority = (is_v6 ? "[::1]" : host) + ":" + std::to_string(ntohs(is_v6 ? v6.sin6_port : v4.sin_port));
  return kOk;
}

int RunConsole(const Context& context, ConsoleFlags flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "console takes no arguments");
  int listener = -1;
  std::string authority;
  if (const int code = ListenOnLoopback(flags.listen, &listener, &authority); code != kOk) return code;
  // This reports wrong endpoints or certificates at once, and asks for a password while the terminal is free.
  if (Client client(context); client.Connect() != kOk) return client.Report(kBadConnection);
  unsigned char random[32];
  if (RAND_bytes(random, sizeof random) != 1) return Fail(kError, "cannot generate the console's secret");
  std::string secret;
  for (const unsigned char byte : random)
    secret += {"0123456789abcdef"[byte >> 4], "0123456789abcdef"[byte & 15]};
  flags.site.is_proxy = true;
  ConsoleServer server(&context, flags.site, secret);
  std::fputs("Open this address. It gives access with your credentials until you press Ctrl-C.\n", stderr);
  PrintLine("http://" + authority + console::kMountPath + "#secret=" + secret);
  if (std::fflush(stdout) != 0) return Fail(kError, "cannot write to stdout");
  server.AcceptForever(listener);
}

}  // namespace

void AddConsoleCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<ConsoleFlags>();
  Command* const command =
      root->Add("console", "Serve the web console on this machine, with this command's credentials",
                [=](const Arguments& arguments) { return RunConsole(*context, *flags, arguments); });
  command->Add("listen", &flags->listen, "Loopback address and port to listen on. Port 0 picks a free port.")
      ->Add("read-only", &flags->site.is_read_only, "Refuse every change.")
      ->Add("secret-prefix", &flags->site.secret_prefixes,
            "Mask the values under this prefix, in addition to /registry/secrets/. May be repeated.");
  command->Explain(
      "Use this for a cluster that requires client certificates or has no console plugin. The printed "
      "address "
      "contains\na random secret, which keeps other users of this machine out. Paste it into the browser, "
      "because "
      "they could\nread it in the browser's command line.");
}

}  // namespace keyway::ctl
