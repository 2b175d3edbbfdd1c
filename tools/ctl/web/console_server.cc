// SPDX-License-Identifier: Apache-2.0
#include "web/console_server.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdio>
#include <exception>
#include <mutex>
#include <optional>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "keyway/abi.h"
#include "text/host_port.h"
#include "web/console_calls.h"
#include "web/console_connection.h"

namespace keyway::ctl {
namespace {

constexpr size_t kBrowserConnectionsMax = 64;

std::string GetHeader(const BrowserRequest& request, const std::string& name) {
  const auto found = request.headers.find(name);
  return found == request.headers.end() ? std::string() : found->second;
}

// Returns false after it has set an error response.
bool CheckSender(const BrowserRequest& request, BrowserResponse* response) {
  const std::string host = GetHeader(request, "host"), origin = GetHeader(request, "origin");
  const auto is_repeated = [&request](const char* name) { return request.headers.count(name) > 1; };
  if (std::ranges::any_of(std::array{"host", "origin", "content-length", "authorization"}, is_repeated)) {
    SetHttpError(response, 400, KW_INVALID_ARGUMENT, "the request repeats a header");
  } else if (!SplitHostPort(host).IsLoopback()) {  // An SSH tunnel may use any port.
    SetHttpError(response, 421, KW_PERMISSION_DENIED,
                 "the Host header must name a loopback address or localhost");
  } else if (!origin.empty() && origin != std::string("http://").append(host)) {
    SetHttpError(response, 403, KW_PERMISSION_DENIED, "requests from pages of other origins are not allowed");
  } else {
    return true;
  }
  return false;
}

void RefuseWithoutSecret(BrowserResponse* response) {
  SetHttpError(response, 401, KW_UNAUTHENTICATED,
               "the secret is missing or wrong. Open the address that keywayctl console printed.");
}

// The pages continue a long token in numbered headers.
std::string JoinAuthorization(const BrowserRequest& request) {
  std::string value = GetHeader(request, "authorization");
  for (int part = 1;; ++part) {
    const std::string name = std::string("keyway-authorization-").append(std::to_string(part));
    if (!request.headers.contains(name)) return value;
    value += GetHeader(request, name);
  }
}

}  // namespace

// The threads share one object. Each serves one connection at a time.
class ConsoleServer::Impl {
 public:
  Impl(const Context* context, const console::SiteOptions& options, std::string secret)
      : site_(options), secret_(std::move(secret)), calls_(context) {}
  ~Impl() {
    if (listener_ >= 0) ::close(listener_);
  }

  bool Listen(const addrinfo& address) {
    listener_ = ::socket(address.ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (listener_ < 0) return false;
    const int on = 1;
    ::setsockopt(listener_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    ::setsockopt(listener_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);  // Connections inherit it.
    return ::bind(listener_, address.ai_addr, address.ai_addrlen) == 0 && ::listen(listener_, SOMAXCONN) == 0;
  }

  [[nodiscard]] int FindPort() const {
    sockaddr_in6 address = {};  // An IPv4 address has its port at the same offset.
    socklen_t size = sizeof address;
    if (::getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) != 0) return -1;
    return ntohs(address.sin6_port);
  }

  void ServeConnections() {
    while (IsListening()) {
      try {
        ServeConnection();
      } catch (const std::exception& error) {
        std::fprintf(stderr, "A request failed: %s\n", error.what());
      }
    }
  }

 private:
  [[nodiscard]] bool IsListening() const {
    int is_listening = 0;
    socklen_t size = sizeof is_listening;
    return ::getsockopt(listener_, SOL_SOCKET, SO_ACCEPTCONN, &is_listening, &size) == 0 && is_listening != 0;
  }

  void ServeConnection() {
    std::unique_lock turn(accept_mutex_);
    BrowserConnection connection;
    if (!connection.Accept(listener_)) {
      std::this_thread::sleep_for(std::chrono::milliseconds(100));  // The process may be out of descriptors.
      return;
    }
    turn.unlock();
    std::optional<BrowserResponse> response = ReadAndHandle(&connection);
    if (!response) return;
    response->headers.push_back({"x-content-type-options", "nosniff"});
    for (const console::Header& header : site_.headers()) response->headers.push_back(header);
    connection.Respond(*response);
  }

  // Returns nothing if the connection was never used.
  std::optional<BrowserResponse> ReadAndHandle(BrowserConnection* connection) {
    BrowserRequest request;
    BrowserResponse response;
    try {
      const int status =
          connection->Read([this](const BrowserHeaders& headers) { return HasSecret(headers); }, &request);
      if (status == BrowserConnection::kNoRequest) return std::nullopt;
      if (status == 401) {
        RefuseWithoutSecret(&response);
      } else if (status == 413) {
        SetHttpError(&response, status, KW_RESOURCE_EXHAUSTED,
                     "the request's body is larger than 16 MiB, or its headers are larger than 48 KiB");
      } else if (status != 200) {
        SetHttpError(&response, status, KW_INVALID_ARGUMENT,
                     "the request is malformed, too large or too slow");
      } else if (const console::ApiRoute* route = AdmitCall(request, &response); route != nullptr) {
        calls_.Forward({route->rpc, JoinAuthorization(request), request.body, connection->descriptor()},
                       &response);
      }
    } catch (const std::exception&) {
      response = {};
      SetHttpError(&response, 500, KW_INTERNAL, "keywayctl console failed to process the request");
    }
    return response;
  }

  // Returns the route of a call that goes to the cluster. For all other requests it fills `response` and returns null.
  const console::ApiRoute* AdmitCall(const BrowserRequest& request, BrowserResponse* response) const {
    const std::string_view path = request.path;
    if (!CheckSender(request, response)) return nullptr;
    if (request.headers.contains("transfer-encoding")) {
      SetHttpError(response, 400, KW_INVALID_ARGUMENT, "the request's body needs a valid Content-Length");
    } else if (path == "/" || path == kRoot.substr(0, kRoot.size() - 1)) {
      response->status = 308;
      response->headers.push_back({"location", console::kMountPath});
      response->content_type = "text/plain";
    } else if (!path.starts_with(kRoot)) {
      SetHttpError(response, 404, KW_NOT_FOUND, "the console is at /ui/");
    } else if (path.substr(kRoot.size()).starts_with(console::kApiPrefix) && !HasSecret(request.headers)) {
      RefuseWithoutSecret(response);
    } else {
      const console::Decision decision = site_.Route(request.method, path.substr(kRoot.size()));
      if (decision.maybe_route != nullptr) return decision.maybe_route;
      response->status = decision.status;
      response->content_type = decision.content_type;
      response->body = decision.body;
    }
    return nullptr;
  }

  [[nodiscard]] bool HasSecret(const BrowserHeaders& headers) const {
    const auto found = headers.find("keyway-console-secret");
    if (found == headers.end()) return false;
    const std::string& given = found->second;
    return given.size() == secret_.size() && CRYPTO_memcmp(given.data(), secret_.data(), given.size()) == 0;
  }

  static constexpr std::string_view kRoot = console::kMountPath;
  const console::Site site_;
  const std::string secret_;
  ConsoleCalls calls_;
  int listener_ = -1;
  std::mutex accept_mutex_;  // Only its holder waits for a connection.
};

ConsoleServer::ConsoleServer(const Context* context, const console::SiteOptions& options, std::string secret)
    : impl_(std::make_unique<Impl>(context, options, std::move(secret))) {}

ConsoleServer::~ConsoleServer() = default;

int ConsoleServer::Bind(const std::string& address, uint16_t port) {
  addrinfo hints = {};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(address.c_str(), std::to_string(port).c_str(), &hints, &found) != 0) {
    errno = EADDRNOTAVAIL;
    return -1;
  }
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owned(found, ::freeaddrinfo);
  return impl_->Listen(*found) ? impl_->FindPort() : -1;
}

void ConsoleServer::Serve() {
  std::vector<std::thread> workers(kBrowserConnectionsMax);
  for (std::thread& worker : workers) worker = std::thread([this] { impl_->ServeConnections(); });
  for (std::thread& worker : workers) worker.join();
}

}  // namespace keyway::ctl
