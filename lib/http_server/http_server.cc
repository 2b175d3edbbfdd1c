// SPDX-License-Identifier: Apache-2.0
#include "http_server/http_server.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <format>
#include <list>
#include <map>
#include <optional>
#include <ranges>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "keyway/listen.hpp"
#include "keyway/listen_plan.hpp"
#include "keyway/resolve.hpp"
#include "status/propagate.h"

namespace keyway::http_server {

class OwnedDescriptor {
 public:
  explicit OwnedDescriptor(int descriptor) : descriptor_(descriptor) {}
  ~OwnedDescriptor() {
    if (descriptor_ >= 0) ::close(descriptor_);
  }
  OwnedDescriptor(const OwnedDescriptor&) = delete;
  OwnedDescriptor& operator=(const OwnedDescriptor&) = delete;
  [[nodiscard]] int get() const { return descriptor_; }

 private:
  const int descriptor_;
};

// An http:// and an https:// URL may name the same address.
struct Listener {
  explicit Listener(int descriptor) : socket(descriptor) {}
  OwnedDescriptor socket;
  bool accepts_plain = false, accepts_tls = false;
};

struct Connection {
  Connection(int descriptor, const Listener* accepted_by, std::chrono::nanoseconds request_deadline)
      : socket(descriptor), listener(accepted_by), deadline(request_deadline) {}
  OwnedDescriptor socket;
  const Listener* listener;
  std::chrono::nanoseconds deadline;
  std::unique_ptr<Stream> stream;  // It is null until the first byte has arrived.
  std::string request, response;
  size_t sent_bytes = 0;
};

namespace {

constexpr std::string_view kLineEnd = "\r\n", kHeadEnd = "\r\n\r\n";
constexpr char kTlsHandshakeByte = 0x16;

class PlainStream : public Stream {
 public:
  explicit PlainStream(int socket) : socket_(socket) {}
  ssize_t Read(std::span<char> buffer) override { return ::recv(socket_, buffer.data(), buffer.size(), 0); }
  ssize_t Write(std::string_view bytes) override {
    return ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
  }

 private:
  const int socket_;
};

bool MustWait(ssize_t result) { return result < 0 && (errno == EAGAIN || errno == EINTR); }

// Returns the parts of `text` before and after the first separator.
std::pair<std::string_view, std::string_view> Cut(std::string_view text, std::string_view separator) {
  const size_t at = text.find(separator);
  if (at == std::string_view::npos) return {text, ""};
  return {text.substr(0, at), text.substr(at + separator.size())};
}

std::optional<Request> ParseRequest(std::string_view head) {
  const auto [method, rest] = Cut(Cut(head, kLineEnd).first, " ");
  const auto [target, version] = Cut(rest, " ");
  if (!version.starts_with("HTTP/1.")) return std::nullopt;
  const auto [path, query] = Cut(target, "?");
  return Request{.method = method, .path = path, .query = query, .head = head};
}

}  // namespace

std::string_view Request::FindHeader(std::string_view name) const {
  const auto to_lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
  for (const auto line : head | std::views::split(kLineEnd) | std::views::drop(1)) {
    const auto [key, value] = Cut(std::string_view(line), ":");
    if (std::ranges::equal(key, name, {}, to_lower))
      return value.substr(std::min(value.find_first_not_of(" \t"), value.size()));
  }
  return "";
}

std::string FormatResponse(std::string_view status, std::string_view content_type, std::string_view body,
                           std::string_view headers) {
  return std::format("HTTP/1.1 {}\r\nContent-Type: {}\r\n{}Content-Length: {}\r\nConnection: close\r\n\r\n{}",
                     status, content_type, headers, body.size(), body);
}

std::string FormatErrorResponse(std::string_view status) {
  return FormatResponse(status, "text/plain; charset=utf-8", std::format("{}\n", status));
}

// After Start(), only the server's thread uses the listeners and the connections.
class Server::Loop {
 public:
  explicit Loop(Options options) : options_(std::move(options)) {}
  ~Loop() {
    if (!thread_.joinable()) return;
    ::eventfd_write(stop_event_.get(), 1);
    thread_.join();
  }

  absl::Status Start(std::span<const std::string> texts) {
    if (stop_event_.get() < 0)
      return absl::UnavailableError("cannot start the HTTP listener: out of file descriptors");
    std::vector<Url> urls;
    for (const std::string& text : texts) {
      if (std::string error; !ParseUrl(text, &urls.emplace_back(), &error, UrlUse::kClients))
        return absl::InvalidArgumentError(error);
    }
    std::ranges::stable_partition(urls, std::not_fn(IsWildcardHost));  // See ListenOn().
    for (const Url& url : urls) KW_RETURN_IF_ERROR(Listen(url));
    thread_ = std::thread([this] { Run(); });
    return absl::OkStatus();
  }

 private:
  absl::Status Listen(const Url& url) {
    std::string reason;
    std::vector<Address> addresses(1);
    if (!NumericAddress(url, addresses.data()))
      addresses = ResolveHost(url.host.empty() ? "0.0.0.0" : url.host, url.port, &reason);
    if (url.is_unix) ::unlink(url.host.c_str());  // A killed process leaves the file behind.
    bool is_served = false, is_in_use = false;
    for (const Address& address : addresses) {
      const std::string name =
          IsWildcardAddress(address) ? std::format("*:{}", url.port) : address.ToString();
      if (!listeners_.contains(name)) {
        const int socket = ListenOn(address, options_.backlog);
        if (socket < 0) {
          if (is_in_use) continue;
          is_in_use = errno == EADDRINUSE;
          reason = std::generic_category().message(errno);
          continue;
        }
        listeners_.try_emplace(name, socket);
      }
      Listener& listener = listeners_.at(name);
      (url.is_tls ? listener.accepts_tls : listener.accepts_plain) = is_served = true;
    }
    if (is_served && !(is_in_use && options_.needs_all_addresses)) return absl::OkStatus();
    return absl::UnavailableError(std::format("cannot listen on {}: {}", url.text, reason));
  }

  void Run() {
    pthread_setname_np(pthread_self(), options_.thread_name);
    if (options_.start_tls) {  // A TLS library writes to the socket without MSG_NOSIGNAL.
      sigset_t pipe_signal;
      sigemptyset(&pipe_signal);
      sigaddset(&pipe_signal, SIGPIPE);
      pthread_sigmask(SIG_BLOCK, &pipe_signal, nullptr);
    }
    while (true) {
      const std::vector<pollfd> events = WaitForEvents();
      auto event = events.begin();
      if (event++->revents != 0) return;
      for (auto at = connections_.begin(); at != connections_.end();) {
        const bool is_done = event++->revents != 0 && !Serve(&*at);
        at = is_done || options_.read_clock() >= at->deadline ? connections_.erase(at) : std::next(at);
      }
      for (const auto& [name, listener] : listeners_) {
        if (event++->revents != 0) Accept(listener);
      }
    }
  }

  // Returns the events of the stop request, the connections and the listeners, in this order.
  [[nodiscard]] std::vector<pollfd> WaitForEvents() const {
    std::vector<pollfd> events = {{stop_event_.get(), POLLIN, 0}};
    for (const Connection& connection : connections_) {
      const auto wanted = static_cast<short>(connection.response.empty() ? POLLIN : POLLOUT);
      events.push_back({connection.socket.get(), wanted, 0});
    }
    for (const auto& [name, listener] : listeners_) events.push_back({listener.socket.get(), POLLIN, 0});
    int timeout_ms = -1;
    if (!connections_.empty()) {
      const auto deadline = std::ranges::min_element(connections_, {}, &Connection::deadline)->deadline;
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - options_.read_clock());
      timeout_ms = std::max(0, static_cast<int>(left.count()));
    }
    ::poll(events.data(), events.size(), timeout_ms);
    return events;
  }

  void Accept(const Listener& listener) {
    const int socket = ::accept4(listener.socket.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (socket < 0) {
      // The listener stays readable during a shortage, so the loop would spin.
      if (errno == EMFILE || errno == ENFILE || errno == ENOMEM || errno == ENOBUFS) ::usleep(10'000);
      return;
    }
    connections_.emplace_back(socket, &listener, options_.read_clock() + options_.request_timeout);
    if (connections_.size() <= options_.connections_max) return;
    connections_.erase(options_.evicts_oldest ? connections_.begin() : std::prev(connections_.end()));
  }

  // Chooses TLS or plain text by the first byte. Returns null if the listener does not accept that.
  [[nodiscard]] std::unique_ptr<Stream> OpenStream(const Connection& connection) const {
    const int socket = connection.socket.get();
    char first = 0;
    if (::recv(socket, &first, 1, MSG_PEEK) != 1) return nullptr;
    if (first != kTlsHandshakeByte)
      return connection.listener->accepts_plain ? std::make_unique<PlainStream>(socket) : nullptr;
    return connection.listener->accepts_tls && options_.start_tls ? options_.start_tls(socket) : nullptr;
  }

  // Returns nothing while the request is incomplete.
  [[nodiscard]] std::optional<std::string> Answer(std::string_view received) const {
    const auto refuse = [this](std::string_view status) {
      return options_.answers_bad_requests ? FormatErrorResponse(status) : "";
    };
    const std::string_view head = Cut(received, kHeadEnd).first;
    if (head.size() > options_.request_bytes_max) return refuse("431 Request Header Fields Too Large");
    if (head.size() == received.size()) return std::nullopt;
    const std::optional<Request> request = ParseRequest(head);
    return request ? options_.handle(*request) : refuse("400 Bad Request");
  }

  // Continues as far as the socket allows. Returns whether the connection stays open.
  bool Serve(Connection* connection) const {
    if (connection->stream == nullptr) connection->stream = OpenStream(*connection);
    if (connection->stream == nullptr) return false;
    while (connection->response.empty()) {
      char buffer[4096];
      const ssize_t count = connection->stream->Read(buffer);
      if (count <= 0) return MustWait(count);
      connection->request.append(buffer, static_cast<size_t>(count));
      std::optional<std::string> response = Answer(connection->request);
      if (!response) continue;
      if (response->empty()) return false;
      connection->response = *std::move(response);
      connection->deadline = options_.read_clock() + options_.response_timeout;
    }
    const ssize_t count =
        connection->stream->Write(std::string_view(connection->response).substr(connection->sent_bytes));
    if (count <= 0) return MustWait(count);
    connection->sent_bytes += static_cast<size_t>(count);
    if (connection->sent_bytes < connection->response.size()) return true;
    connection->stream->Finish();
    return false;
  }

  const Options options_;
  const OwnedDescriptor stop_event_{::eventfd(0, EFD_CLOEXEC)};
  std::map<std::string, Listener> listeners_;  // By address.
  std::list<Connection> connections_;          // The oldest comes first.
  std::thread thread_;
};

Server::Server(Options options) : loop_(std::make_unique<Loop>(std::move(options))) {}
Server::~Server() = default;

absl::Status Server::Start(std::span<const std::string> urls) { return loop_->Start(urls); }

}  // namespace keyway::http_server
