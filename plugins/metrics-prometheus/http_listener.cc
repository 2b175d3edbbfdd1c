// SPDX-License-Identifier: Apache-2.0
#include "http_listener.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cstring>
#include <string_view>

#include "keyway/gzip.hpp"
#include "keyway/listen.hpp"
#include "keyway/resolve.hpp"
#include "render.h"

namespace keyway::metrics_prometheus {
namespace {

bool AsksForGzip(std::string head) {
  for (char& byte : head) byte = static_cast<char>(std::tolower(static_cast<unsigned char>(byte)));
  constexpr std::string_view kName = "\r\naccept-encoding:";
  const size_t at = head.find(kName);
  if (at == std::string::npos) return false;
  const size_t begin = at + kName.size();
  return TakesGzip(std::string_view(head).substr(begin, head.find("\r\n", begin) - begin));
}

// `type`: with further fields, if there are any.
std::string Response(std::string_view status, std::string_view type, std::string_view body, bool with_body) {
  std::string out = "HTTP/1.1 ";
  out.append(status).append("\r\nContent-Type: ").append(type).append("\r\nContent-Length: ");
  out.append(std::to_string(body.size())).append("\r\nConnection: close\r\n\r\n");
  if (with_body) out.append(body);
  return out;
}

std::string Problem(std::string_view status) {
  return Response(status, "text/plain; charset=utf-8", std::string(status) + "\n", true);
}

}  // namespace

bool HttpListener::Start(const std::vector<std::string>& urls, std::string* error) {
  wake_fd_ = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  bool ok = wake_fd_ >= 0;
  if (!ok) *error = "cannot start the metrics listener: out of file descriptors";
  // ListenOn() needs the specific addresses before 0.0.0.0.
  std::vector<std::string> ordered = urls;
  std::ranges::stable_partition(ordered,
                                [](const std::string& url) { return !url.starts_with("http://0.0.0.0:"); });
  std::set<std::string> bound;
  for (size_t i = 0; ok && i < ordered.size(); ++i) ok = Bind(ordered[i], &bound, error);
  if (!ok) {
    Stop();
    return false;
  }
  thread_ = std::thread([this] { ThreadMain(); });
  return true;
}

void HttpListener::Stop() {
  if (thread_.joinable()) {
    const uint64_t one = 1;
    [[maybe_unused]] const ssize_t written = write(wake_fd_, &one, sizeof(one));
    thread_.join();
  }
  for (const int fd : listeners_) close(fd);
  listeners_.clear();
  if (wake_fd_ >= 0) close(wake_fd_);
  wake_fd_ = -1;
}

bool HttpListener::ParseUrl(const std::string& text, Url* url, std::string* error) {
  if (text.starts_with("http://") && keyway::ParseUrl(text, url, error)) return true;
  *error = "\"" + text + "\" is not of the form http://host:port";
  return false;
}

bool HttpListener::Bind(const std::string& url, std::set<std::string>* bound, std::string* error) {
  Url parsed;
  if (!ParseUrl(url, &parsed, error)) {
    *error = "listen: " + *error;
    return false;
  }
  const std::vector<Address> addresses = ResolveHost(parsed.host, parsed.port, error);
  if (addresses.empty()) *error = "cannot listen on " + url + ": " + *error;
  size_t opened = 0;
  for (const Address& address : addresses) {
    const std::string name =
        IsWildcardAddress(address) ? "*:" + std::to_string(parsed.port) : address.ToString();
    if (!bound->contains(name)) {
      const int fd = ListenOn(address, 32);
      if (fd < 0) {
        char text[128];
        *error = "cannot listen on " + url + ": " + strerror_r(errno, text, sizeof(text));
        continue;
      }
      listeners_.push_back(fd);
      bound->insert(name);
    }
    ++opened;
  }
  return opened > 0;
}

void HttpListener::ThreadMain() {
  pthread_setname_np(pthread_self(), "kw-metrics");
  while (true) {
    std::vector<pollfd> polled = {{wake_fd_, POLLIN, 0}};
    for (const int fd : listeners_) polled.push_back({fd, POLLIN, 0});
    const uint64_t now = clock_();
    int timeout_ms = -1;
    for (const Connection& connection : connections_) {
      polled.push_back({connection.fd, static_cast<short>(connection.answer.empty() ? POLLIN : POLLOUT), 0});
      const uint64_t left_ns = connection.deadline_ns > now ? connection.deadline_ns - now : 0;
      const int left_ms = static_cast<int>(left_ns / 1'000'000 + 1);
      timeout_ms = timeout_ms < 0 ? left_ms : std::min(timeout_ms, left_ms);
    }
    poll(polled.data(), polled.size(), timeout_ms);
    if (polled[0].revents != 0) break;
    const size_t first = 1 + listeners_.size();
    for (size_t i = 0; i < connections_.size(); ++i) {
      Connection& connection = connections_[i];
      if (polled[first + i].revents != 0) {
        if (connection.answer.empty()) {
          Read(&connection);
        } else {
          Write(&connection);
        }
      }
      if (clock_() >= connection.deadline_ns) connection.is_done = true;
    }
    for (size_t i = 0; i < listeners_.size(); ++i) {
      if (polled[1 + i].revents != 0) Accept(listeners_[i]);
    }
    std::erase_if(connections_, [](const Connection& connection) {
      if (connection.is_done) close(connection.fd);
      return connection.is_done;
    });
  }
  for (const Connection& connection : connections_) close(connection.fd);
  connections_.clear();
}

void HttpListener::Accept(int listener) {
  const int fd = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) {
    // Out of descriptors, the listener stays readable: a short sleep instead of a spin.
    if (errno == EMFILE || errno == ENFILE || errno == ENOMEM || errno == ENOBUFS) usleep(10'000);
    return;
  }
  if (connections_.size() >= kConnectionsMax) {
    close(fd);
    return;
  }
  Connection connection;
  connection.fd = fd;
  connection.deadline_ns = clock_() + kRequestTimeoutNs;
  connections_.push_back(std::move(connection));
}

void HttpListener::Read(Connection* connection) {
  char bytes[2048];
  const ssize_t got = recv(connection->fd, bytes, sizeof(bytes), 0);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (got <= 0) {
    connection->is_done = true;
    return;
  }
  connection->request.append(bytes, static_cast<size_t>(got));
  if (connection->request.find("\r\n\r\n") != std::string::npos) {
    connection->answer = Answer(connection->request);
  } else if (connection->request.size() > kRequestBytesMax) {
    connection->answer = Problem("431 Request Header Fields Too Large");
  } else {
    return;
  }
  connection->deadline_ns = clock_() + kAnswerTimeoutNs;
  Write(connection);
}

void HttpListener::Write(Connection* connection) {
  const ssize_t sent = send(connection->fd, connection->answer.data() + connection->answer_sent,
                            connection->answer.size() - connection->answer_sent, MSG_NOSIGNAL);
  if (sent < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (sent > 0) connection->answer_sent += static_cast<size_t>(sent);
  connection->is_done = sent < 0 || connection->answer_sent == connection->answer.size();
}

std::string HttpListener::Answer(const std::string& request) const {
  const std::string_view line = std::string_view(request).substr(0, request.find("\r\n"));
  const size_t method_end = line.find(' ');
  const size_t target_end =
      method_end == std::string_view::npos ? method_end : line.find(' ', method_end + 1);
  if (target_end == std::string_view::npos || line.substr(target_end + 1).substr(0, 7) != "HTTP/1.") {
    return Problem("400 Bad Request");
  }
  const std::string_view method = line.substr(0, method_end);
  std::string_view target = line.substr(method_end + 1, target_end - method_end - 1);
  target = target.substr(0, target.find('?'));
  if (method != "GET" && method != "HEAD") return Problem("405 Method Not Allowed");
  if (target != "/metrics") return Problem("404 Not Found");
  const bool is_packed = AsksForGzip(request);
  const std::string type = std::string(kContentType) + (is_packed ? "\r\nContent-Encoding: gzip" : "");
  return Response("200 OK", type, is_packed ? Gzip(body_()) : body_(), method == "GET");
}

}  // namespace keyway::metrics_prometheus
