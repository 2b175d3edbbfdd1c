// SPDX-License-Identifier: Apache-2.0
#include "adoption/probe_server.h"

#include <poll.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <functional>
#include <list>
#include <map>
#include <mutex>
#include <thread>

#include "absl/strings/str_cat.h"
#include "keyway/listen.hpp"
#include "keyway/listen_plan.hpp"
#include "keyway/resolve.hpp"
#include "keyway/tls.hpp"

namespace keyway::etcd_flags {
namespace {

using Steady = std::chrono::steady_clock;

constexpr int kProbeBacklog = 1024, kProbePollMs = 10;
constexpr size_t kProbeConnectionsMax = 256, kProbeRequestBytesMax = 16384;
constexpr std::chrono::seconds kProbeLife{5};
constexpr char kTlsHandshakeByte = 0x16;

class OwnedSocket {
 public:
  explicit OwnedSocket(int descriptor) : descriptor_(descriptor) {}
  ~OwnedSocket() { ::close(descriptor_); }
  OwnedSocket(const OwnedSocket&) = delete;
  OwnedSocket& operator=(const OwnedSocket&) = delete;
  [[nodiscard]] int get() const { return descriptor_; }

 private:
  const int descriptor_;
};

// An http:// and an https:// URL may name the same address.
struct ProbeListener {
  explicit ProbeListener(int descriptor) : socket(descriptor) {}
  OwnedSocket socket;
  bool accepts_plain = false, accepts_tls = false;
};

struct ProbeConnection {
  ProbeConnection(int descriptor, const ProbeListener* accepted_by)
      : socket(descriptor), listener(accepted_by) {}
  OwnedSocket socket;
  const ProbeListener* listener;
  Steady::time_point deadline = Steady::now() + kProbeLife;
  tls::SessionPtr session;
  std::string request;
};

// A gRPC client gets the protocol that it offers, so that it sees a closed connection and no TLS error.
int SelectProbeProtocol(SSL*, const unsigned char** out, unsigned char* out_bytes,
                        const unsigned char* offered, unsigned int offered_bytes, void*) {
  static constexpr unsigned char kProtocols[] = "\x08http/1.1\x02h2";
  const int result = SSL_select_next_proto(const_cast<unsigned char**>(out), out_bytes, kProtocols,
                                           sizeof kProtocols - 1, offered, offered_bytes);
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

std::string FormatProbeResponse(bool is_ok, const char* type, const std::string& body) {
  return absl::StrCat("HTTP/1.1 ", is_ok ? "200 OK" : "503 Service Unavailable", "\r\nContent-Type: ", type,
                      "\r\nX-Content-Type-Options: nosniff\r\nContent-Length: ", body.size(),
                      "\r\nConnection: close\r\n\r\n", body);
}

}  // namespace

std::string AnswerProbe(std::string_view request_line, const std::string& activity) {
  constexpr std::string_view kMethod = "GET ";
  constexpr char kText[] = "text/plain; charset=utf-8", kJson[] = "application/json";
  if (!request_line.starts_with(kMethod)) return "";
  request_line.remove_prefix(kMethod.size());
  const std::string_view target = request_line.substr(0, request_line.find(' '));
  const std::string_view path = target.substr(0, target.find('?'));
  if (path == "/keyway/adoption") return FormatProbeResponse(true, kText, activity);
  if (path == "/livez" || path.starts_with("/livez/") || path == "/keyway/alive")
    return FormatProbeResponse(true, kText, "ok\n");
  if (path == "/readyz" || path.starts_with("/readyz/") || path == "/keyway/safe-to-stop")
    return FormatProbeResponse(false, kText, "adopting etcd's data: " + activity + "\n");
  if (path != "/health") return "";
  // Before etcd had /livez, liveness probes used a serializable health check.
  if (target.find("serializable=true") != std::string_view::npos)
    return FormatProbeResponse(true, kJson, R"({"health":"true","reason":""})");
  return FormatProbeResponse(false, kJson, R"({"health":"false","reason":"ADOPTING ETCD DATA"})");
}

class ProbeServer::Loop {
 public:
  ~Loop() {
    stops_ = true;
    if (thread_.joinable()) thread_.join();
  }

  absl::Status Start(const std::vector<std::string>& urls, const kw_tls* maybe_tls) {
    std::string error;
    if (maybe_tls != nullptr) {
      context_ = tls::NewContext(*maybe_tls, /*is_server=*/true, &error);
      if (context_ == nullptr)
        return absl::InvalidArgumentError("cannot use the client port's certificate: " + error);
      SSL_CTX_set_alpn_select_cb(context_.get(), &SelectProbeProtocol, nullptr);
    }
    std::vector<Url> parsed;
    for (const std::string& text : urls) {
      if (!ParseUrl(text, &parsed.emplace_back(), &error, UrlUse::kClients))
        return absl::InvalidArgumentError(error);
    }
    std::ranges::stable_partition(parsed, std::not_fn(IsWildcardHost));  // See ListenOn().
    for (const Url& url : parsed) {
      if (error = Listen(url); !error.empty())
        return absl::UnavailableError("cannot listen on " + url.text + ": " + error);
    }
    thread_ = std::thread([this] { Run(); });
    return absl::OkStatus();
  }

  void SetActivity(std::string text) {
    const std::lock_guard lock(mutex_);
    activity_ = std::move(text);
  }

 private:
  // Returns an error text unless one address of the URL is served.
  std::string Listen(const Url& url) {
    std::string error;
    std::vector<Address> addresses(1);
    if (!NumericAddress(url, addresses.data()))
      addresses = ResolveHost(url.host.empty() ? "0.0.0.0" : url.host, url.port, &error);
    if (url.is_unix) ::unlink(url.host.c_str());  // A killed process leaves the file behind.
    bool is_served = false;
    for (const Address& address : addresses) {
      const std::string name = IsWildcardAddress(address) ? absl::StrCat("*:", url.port) : address.ToString();
      auto listener = listeners_.find(name);
      const int descriptor = listener == listeners_.end() ? ListenOn(address, kProbeBacklog) : -1;
      if (descriptor >= 0) listener = listeners_.try_emplace(name, descriptor).first;
      if (listener != listeners_.end()) {
        (url.is_tls ? listener->second.accepts_tls : listener->second.accepts_plain) = is_served = true;
      } else if (error = std::strerror(errno); errno == EADDRINUSE) {
        return error;
      }
    }
    return is_served ? "" : error;
  }

  void Run() {
    sigset_t pipe_signal;
    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &pipe_signal, nullptr);
    while (!stops_) {
      std::vector<pollfd> watched;
      for (const ProbeConnection& connection : connections_)
        watched.push_back({connection.socket.get(), POLLIN, 0});
      for (const auto& [name, listener] : listeners_) watched.push_back({listener.socket.get(), POLLIN, 0});
      ::poll(watched.data(), watched.size(), kProbePollMs);
      auto event = watched.begin();
      connections_.remove_if([&](ProbeConnection& connection) {
        const bool is_readable = event++->revents != 0;
        return (is_readable && !Serve(&connection)) || connection.deadline < Steady::now();
      });
      for (const auto& [name, listener] : listeners_) {
        const bool is_readable = event++->revents != 0;
        const int accepted =
            is_readable ? ::accept4(listener.socket.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)
                        : -1;
        if (accepted >= 0) connections_.emplace_back(accepted, &listener);
        if (connections_.size() > kProbeConnectionsMax) connections_.pop_front();
      }
    }
  }

  // Chooses TLS or plain text by the first byte. Returns false if the listener does not accept that.
  bool Begin(ProbeConnection* connection) const {
    char first = 0;
    if (::recv(connection->socket.get(), &first, 1, MSG_PEEK) != 1) return false;
    if (first != kTlsHandshakeByte) return connection->listener->accepts_plain;
    if (!connection->listener->accepts_tls || context_ == nullptr) return false;
    connection->session.reset(SSL_new(context_.get()));
    if (connection->session == nullptr) return false;
    SSL_set_accept_state(connection->session.get());
    return SSL_set_fd(connection->session.get(), connection->socket.get()) == 1;
  }

  // Returns false when the connection is to be closed. The handshake and the response fit into the socket's buffer.
  bool Serve(ProbeConnection* connection) {
    if (connection->session == nullptr && connection->request.empty() && !Begin(connection)) return false;
    SSL* const session = connection->session.get();
    std::string& request = connection->request;
    while (request.find("\r\n\r\n") == std::string::npos) {
      char buffer[4096];
      ERR_clear_error();
      const ssize_t count = session != nullptr ? SSL_read(session, buffer, sizeof buffer)
                                               : ::recv(connection->socket.get(), buffer, sizeof buffer, 0);
      if (count <= 0 && session != nullptr)
        return SSL_get_error(session, static_cast<int>(count)) == SSL_ERROR_WANT_READ;
      if (count <= 0) return count < 0 && errno == EAGAIN;
      request.append(buffer, static_cast<size_t>(count));
      if (request.size() > kProbeRequestBytesMax) return false;
    }
    const std::lock_guard lock(mutex_);
    const std::string response = AnswerProbe(request.substr(0, request.find('\r')), activity_);
    if (response.empty()) return false;
    if (session == nullptr) {
      (void)::send(connection->socket.get(), response.data(), response.size(), 0);
    } else if (SSL_write(session, response.data(), static_cast<int>(response.size())) > 0) {
      SSL_shutdown(session);
    }
    return false;
  }

  tls::ContextPtr context_;
  std::map<std::string, ProbeListener> listeners_;  // By address.
  std::list<ProbeConnection> connections_;          // The oldest comes first.
  std::mutex mutex_;
  std::string activity_ = "reading etcd's files";  // Guarded by `mutex_`.
  std::atomic<bool> stops_ = false;
  std::thread thread_;
};

ProbeServer::ProbeServer() : loop_(std::make_unique<Loop>()) {}
ProbeServer::~ProbeServer() = default;

absl::Status ProbeServer::Start(const std::vector<std::string>& urls, const kw_tls* maybe_tls) {
  return loop_->Start(urls, maybe_tls);
}

void ProbeServer::SetActivity(std::string text) { loop_->SetActivity(std::move(text)); }

}  // namespace keyway::etcd_flags
