// SPDX-License-Identifier: Apache-2.0
#include "console_server.h"

#include <arpa/inet.h>
#include <httplib.h>
#include <netinet/in.h>
#include <openssl/crypto.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdio>
#include <exception>
#include <string_view>
#include <system_error>
#include <utility>

#include "console_calls.h"
#include "keyway/abi.h"

namespace keyway::ctl {
namespace {

constexpr size_t kBrowserConnectionsMax = 64;
constexpr size_t kBrowserHeadBytesMax = 48 << 10;  // A token may have 32 KiB.
constexpr size_t kBrowserBodyBytesMax = 16 << 20;
constexpr std::chrono::seconds kBrowserReadTimeout{10};
constexpr timeval kBrowserWriteTimeout = {60, 0};

// The socket of the request that this thread serves. cpp-httplib does not tell it to handlers.
thread_local int browser_descriptor = -1;

// Owns a socket, and limits the size and the duration of its request, which cpp-httplib's own stream does not.
// NOLINTBEGIN(modernize-use-override,readability-*): Each version of cpp-httplib declares only some of these functions.
class BrowserStream final : public httplib::Stream {
 public:
  explicit BrowserStream(int descriptor) : descriptor_(descriptor) {
    ::setsockopt(descriptor_, SOL_SOCKET, SO_SNDTIMEO, &kBrowserWriteTimeout, sizeof kBrowserWriteTimeout);
  }
  // Closing a socket with unread input resets the connection, which can discard the response.
  ~BrowserStream() {
    ::shutdown(descriptor_, SHUT_WR);
    deadline_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    while (Refill()) unread_ = {};
    ::close(descriptor_);
  }
  void AllowBody() { bytes_left_ = kBrowserBodyBytesMax; }

  ssize_t read(char* bytes, size_t size) {
    if (bytes_left_ == 0 || (unread_.empty() && !Refill())) return -1;
    const size_t count = unread_.copy(bytes, std::min(size, bytes_left_));
    unread_.remove_prefix(count);
    bytes_left_ -= count;
    return static_cast<ssize_t>(count);
  }
  ssize_t write(const char* bytes, size_t size) { return ::send(descriptor_, bytes, size, MSG_NOSIGNAL); }
  socket_t socket() const { return descriptor_; }
  bool is_readable() const { return true; }
  bool is_writable() const { return true; }
  bool wait_readable() const { return true; }
  bool wait_writable() const { return true; }
  time_t duration() const { return 0; }
  void get_remote_ip_and_port(std::string&, int&) const {}
  void get_local_ip_and_port(std::string&, int&) const {}

 private:
  bool Refill() {
    const auto left =
        std::chrono::ceil<std::chrono::milliseconds>(deadline_ - std::chrono::steady_clock::now());
    pollfd readable = {descriptor_, POLLIN, 0};
    if (left.count() <= 0 || ::poll(&readable, 1, static_cast<int>(left.count())) <= 0) return false;
    const ssize_t count = ::recv(descriptor_, buffer_.data(), buffer_.size(), 0);
    if (count > 0) unread_ = {buffer_.data(), static_cast<size_t>(count)};
    return count > 0;
  }

  const int descriptor_;
  std::chrono::steady_clock::time_point deadline_ = std::chrono::steady_clock::now() + kBrowserReadTimeout;
  size_t bytes_left_ = kBrowserHeadBytesMax;
  std::array<char, 16 << 10> buffer_ = {};
  std::string_view unread_;
};
// NOLINTEND(modernize-use-override,readability-*)

// Turns off the library's ranges, form parsing and compression, which would also hold back the events of a watch.
void SimplifyRequest(httplib::Request* request) {
  request->ranges.clear();
  for (const char* name : {"accept-encoding", "content-encoding", "content-type"})
    request->headers.erase(name);
  if (!request->has_header("content-length")) request->set_header("content-length", "0");
  request->path =
      request->target.substr(0, request->target.find('?'));  // The routes are not percent-decoded.
}

// These two functions return false after they have set an error response.
bool CheckSender(const httplib::Request& request, httplib::Response* response) {
  const std::string host = request.get_header_value("host"), origin = request.get_header_value("origin");
  const auto is_repeated = [&request](const char* name) { return request.get_header_value_count(name) > 1; };
  if (std::ranges::any_of(std::array{"host", "origin", "content-length", "authorization"}, is_repeated)) {
    SetHttpError(response, 400, KW_INVALID_ARGUMENT, "the request repeats a header");
  } else if (!IsLoopbackHost(host)) {
    SetHttpError(response, 421, KW_PERMISSION_DENIED,
                 "the Host header must name a loopback address or localhost");
  } else if (!origin.empty() && origin != std::string("http://").append(host)) {
    SetHttpError(response, 403, KW_PERMISSION_DENIED, "requests from pages of other origins are not allowed");
  } else {
    return true;
  }
  return false;
}

bool CheckBodyLength(const httplib::Request& request, httplib::Response* response) {
  const std::string text = request.get_header_value("content-length");
  size_t length = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), length);
  if (error != std::errc() || end != text.data() + text.size() || request.has_header("transfer-encoding")) {
    SetHttpError(response, 400, KW_INVALID_ARGUMENT, "the request's body needs a valid Content-Length");
    return false;
  }
  if (length <= kBrowserBodyBytesMax) return true;
  SetHttpError(response, 413, KW_RESOURCE_EXHAUSTED, "the request's body is larger than 16 MiB");
  return false;
}

// cpp-httplib limits a header to 8 KiB, so the pages continue a long token in numbered headers.
std::string JoinAuthorization(const httplib::Request& request) {
  std::string value = request.get_header_value("authorization");
  for (int part = 1;; ++part) {
    const std::string name = std::string("keyway-authorization-").append(std::to_string(part));
    if (!request.has_header(name)) return value;
    value += request.get_header_value(name);
  }
}

}  // namespace

// The threads of the pool share one object.
class ConsoleServer::Impl : public httplib::Server {
 public:
  Impl(const Context* context, const console::SiteOptions& options, std::string secret)
      : site_(options), secret_(std::move(secret)), calls_(context) {
    new_task_queue = [] { return new httplib::ThreadPool(kBrowserConnectionsMax); };
    set_tcp_nodelay(true);
    // The default, SO_REUSEPORT, would let a second console take half of the connections.
    set_socket_options([](socket_t listener) {
      const int on = 1;
      ::setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    });
    httplib::Headers headers = {{"x-content-type-options", "nosniff"}};
    for (const console::Header& header : site_.headers()) headers.emplace(header.name, header.value);
    set_default_headers(std::move(headers));
    set_pre_routing_handler([this](const httplib::Request& request, httplib::Response& response) {
      return AdmitCall(request, &response) ? HandlerResponse::Unhandled : HandlerResponse::Handled;
    });
    Post(".*", [this](const httplib::Request& request, httplib::Response& response) {
      calls_.Forward(
          {Route(request).maybe_route->rpc, JoinAuthorization(request), request.body, browser_descriptor},
          &response);
    });
    set_error_handler([](const httplib::Request&, httplib::Response& response) {
      if (!response.body.empty()) return;
      SetHttpError(&response, response.status, KW_INVALID_ARGUMENT,
                   "the request is malformed, too large or too slow");
    });
    set_exception_handler(
        [](const httplib::Request&, httplib::Response& response, const std::exception_ptr&) {
          SetHttpError(&response, 500, KW_INTERNAL, "keywayctl console failed to process the request");
        });
  }

  using httplib::Server::process_request;

  // The library's backlog of 5 is less than the connections that a browser opens at once.
  void WidenBacklog() { ::listen(svr_sock_, SOMAXCONN); }

 private:
  // A connection serves one request, so the unread body of a refused request is never taken for another request.
  bool process_and_close_socket(socket_t descriptor) override {
    BrowserStream stream(descriptor);
    browser_descriptor = descriptor;
    try {
      return ProcessRequest(&stream);
    } catch (const std::exception& error) {
      std::fprintf(stderr, "A request failed: %s\n", error.what());
      return false;
    }
  }

  // This is a template because the parameters of process_request() depend on the library's version.
  template <typename StreamType>
  bool ProcessRequest(StreamType* stream) {
    const auto on_head = [stream](httplib::Request& request) {
      stream->AllowBody();
      SimplifyRequest(&request);
    };
    bool is_closed = false;
    if constexpr (requires { this->process_request(*stream, true, is_closed, on_head); }) {
      return this->process_request(*stream, true, is_closed, on_head);
    } else {
      return this->process_request(*stream, "", 0, "", 0, true, is_closed, on_head);
    }
  }

  [[nodiscard]] console::Decision Route(const httplib::Request& request) const {
    return site_.Route(request.method, std::string_view(request.path).substr(kRoot.size()));
  }

  // Runs before the body is read. Returns true for a call that goes to the cluster, and responds to all other requests.
  bool AdmitCall(const httplib::Request& request, httplib::Response* response) const {
    const std::string_view path = request.path;
    if (!CheckSender(request, response)) return false;
    if (path == "/" || path == kRoot.substr(0, kRoot.size() - 1)) {
      response->set_redirect(console::kMountPath, 308);
      response->set_content("", 0, "text/plain");
    } else if (!path.starts_with(kRoot)) {
      SetHttpError(response, 404, KW_NOT_FOUND, "the console is at /ui/");
    } else if (path.substr(kRoot.size()).starts_with(console::kApiPrefix) && !HasSecret(request)) {
      SetHttpError(response, 401, KW_UNAUTHENTICATED,
                   "the secret is missing or wrong. Open the address that keywayctl console printed.");
    } else {
      const console::Decision decision = Route(request);
      if (decision.maybe_route != nullptr) return CheckBodyLength(request, response);
      response->status = decision.status;
      response->set_content(decision.body.data(), decision.body.size(), std::string(decision.content_type));
    }
    return false;
  }

  [[nodiscard]] bool HasSecret(const httplib::Request& request) const {
    const std::string given = request.get_header_value("keyway-console-secret");
    return given.size() == secret_.size() && CRYPTO_memcmp(given.data(), secret_.data(), given.size()) == 0;
  }

  static constexpr std::string_view kRoot = console::kMountPath;
  const console::Site site_;
  const std::string secret_;
  ConsoleCalls calls_;
};

bool IsLoopbackHost(const std::string& host) {
  const std::string name = host.substr(0, host.starts_with('[') ? host.find(']') + 1 : host.find(':'));
  in_addr address = {};
  return name == "localhost" || name == "[::1]" ||
         (::inet_pton(AF_INET, name.c_str(), &address) == 1 && ntohl(address.s_addr) >> 24 == 127);
}

ConsoleServer::ConsoleServer(const Context* context, const console::SiteOptions& options, std::string secret)
    : impl_(std::make_unique<Impl>(context, options, std::move(secret))) {}

ConsoleServer::~ConsoleServer() = default;

int ConsoleServer::Bind(const std::string& address, uint16_t port) {
  if (port != 0 && !impl_->bind_to_port(address, port)) return -1;
  const int bound = port != 0 ? port : impl_->bind_to_any_port(address);
  if (bound > 0) impl_->WidenBacklog();
  return bound;
}

void ConsoleServer::Serve() { impl_->listen_after_bind(); }

}  // namespace keyway::ctl
