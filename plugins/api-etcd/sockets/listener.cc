// SPDX-License-Identifier: Apache-2.0
//
// Binding and accepting.
#include "sockets/listener.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <set>
#include <utility>

#include "sockets/connection.h"
#include "keyway/listen.hpp"

namespace keyway::api_etcd {

int32_t Listener::OpenAll(Server* server, std::vector<std::unique_ptr<Listener>>* out, kw_error* error) {
  std::vector<Endpoint> endpoints;
  const int32_t code = ResolveEndpoints(server->options, &endpoints, error);
  if (code != KW_OK) return code;
  const auto fail = [error](const Endpoint& endpoint, int cause) {
    return Fail(error, KW_UNAVAILABLE, "cannot listen on ", endpoint.url.text, ": ", std::strerror(cause));
  };
  std::set<size_t> served_urls;
  std::vector<std::pair<const Endpoint*, int>> absent;  // Addresses that this machine does not have.
  for (const Endpoint& endpoint : endpoints) {
    if (endpoint.url.is_unix) unlink(endpoint.url.host.c_str());  // Left behind by a process that was killed.
    const int fd = ListenOn(endpoint.address, kBacklog);
    if (fd >= 0) {
      out->emplace_back(new Listener(server, endpoint, fd));
      served_urls.insert(endpoint.url_indexes.begin(), endpoint.url_indexes.end());
    } else if (errno == EADDRNOTAVAIL || errno == EAFNOSUPPORT) {
      absent.emplace_back(&endpoint, errno);
    } else {
      return fail(endpoint, errno);
    }
  }
  for (const auto& [endpoint, cause] : absent) {
    for (const size_t url_index : endpoint->url_indexes) {
      if (!served_urls.contains(url_index)) return fail(*endpoint, cause);
    }
  }
  return KW_OK;
}

Listener::~Listener() { Close(); }

void Listener::Attach(IoThread* accepting) {
  accepting_ = accepting;
  accepting_->AddListener(this);
}

void Listener::Close() {
  if (fd_ < 0) return;
  if (accepting_ != nullptr) accepting_->timers().Clear(&pause_);
  close(fd_);
  fd_ = -1;
  if (endpoint_.url.is_unix) unlink(endpoint_.url.host.c_str());
}

// Out of file descriptors or memory: leaves the queue alone for a moment.
void Listener::Pause() {
  accepting_->poller().Modify(fd_, 0, this);
  pause_.listener = this;
  pause_.fire = [](TimerWheel::Timer* timer) {
    Listener* const self = static_cast<PauseTimer*>(timer)->listener;
    self->accepting_->poller().Modify(self->fd_, EPOLLIN, self);
  };
  accepting_->timers().Set(&pause_, accepting_->now_ns() + kPauseNs);
}

void Listener::MakeRoom(const std::string& from) {
  constexpr uint64_t kIntervalNs = 1'000'000'000;
  constexpr uint64_t kQuietNs = 60'000'000'000;
  struct CloseIdle final : Posted {
    static void Run(Posted* posted, IoThread* io) {
      const std::unique_ptr<CloseIdle> self(static_cast<CloseIdle*>(posted));
      io->CloseIdle();
    }
  };
  server_->metrics.connections_refused.Add();
  server_->metrics.troubles.refused_connections.Add();
  const uint64_t now_ns = accepting_->now_ns();
  if (now_ns < next_make_room_ns_) return;
  next_make_room_ns_ = now_ns + kIntervalNs;
  if (now_ns >= quiet_until_ns_) {
    quiet_until_ns_ = now_ns + kQuietNs;
    server_->log.Warn("too_many_connections", {{"url", endpoint_.url.text},
                                               {"refused", from},
                                               {"connections", server_->connections.count()},
                                               {"descriptors_max", server_->connections.descriptors_max()}});
  }
  for (IoThread* thread : server_->io_threads) {
    auto* const wish = new CloseIdle();
    wish->run = &CloseIdle::Run;
    thread->Post(wish);
  }
}

ConnectionPlaces::Place Listener::TakePlace(const std::string& from, int fd) {
  ConnectionPlaces& places = server_->connections;
  ConnectionPlaces::Place place =
      places.Take(from.substr(0, from.rfind(':')), fd, endpoint_.role == PortRole::kProbes);
  if (!place) {
    MakeRoom(from);
  } else if (!server_->is_short_of_memory() || places.count() < server_->many_connections()) {
    places.MakeAllPermanent();
  } else if (const std::optional<std::string> displaced = places.MakeTemporary(place)) {
    MakeRoom(*displaced);
  }
  return place;
}

// The node reports a memory shortage with a delay, in which a flood of connections must not exceed the limit.
bool Listener::IsGrowingTooFast() {
  const size_t count = server_->connections.count(), many = server_->many_connections();
  if (accepting_->now_ns() >= growth_.until_ns) {
    growth_ = {accepting_->now_ns() + kPauseNs, std::max(count, many) + std::max(many / 2, kGrowthMin)};
  }
  return count >= growth_.count_max && endpoint_.role != PortRole::kProbes;
}

void Listener::OnEvents(uint32_t) {
  const uint32_t accepts_max = !is_tls()                       ? kAcceptsPerTurnMax
                               : accepting_->OthersAreServed() ? kTlsAcceptsPerTurnYielding
                                                               : kTlsAcceptsPerTurnMax;
  for (uint32_t i = 0; i < accepts_max && fd_ >= 0; ++i) {
    if (IsGrowingTooFast()) return Pause();
    Address address;
    address.size = sizeof address.storage;
    const int fd = accept4(fd_, reinterpret_cast<sockaddr*>(&address.storage), &address.size,
                           SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
      if (errno == ECONNABORTED || errno == EINTR) continue;
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      server_->metrics.troubles.refused_connections.Add();
      return Pause();
    }
    if (endpoint_.role != PortRole::kProbes && server_->is_loading()) {  // The client tries another member.
      close(fd);
      continue;
    }
    UnmapIpv4(&address);
    const std::string from = endpoint_.url.is_unix ? "unix" : address.ToString();
    ConnectionPlaces::Place place = TakePlace(from, fd);
    if (!place) {
      close(fd);
      continue;
    }
    if (!endpoint_.url.is_unix) {
      const int on = 1;
      const int idle_s = 60;
      const int interval_s = 20;
      setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
      // HTTP/2 can interleave only the bytes that are not in the socket yet. Without this bound, a small response would
      // wait behind megabytes of a large one on the same connection.
      const int unsent_bytes_max = kOutputBytesSoft;
      setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes_max, sizeof unsent_bytes_max);
      setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
      setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
      setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof interval_s);
    }
    server_->metrics.connections.Add();
    auto* const accepted = new Arrival();
    accepted->run = &Arrival::Run;
    accepted->server = server_;
    accepted->fd = fd;
    accepted->is_tls = is_tls();
    accepted->may_be_tls = endpoint_.accepts_plain && endpoint_.accepts_tls;
    accepted->role = endpoint_.role;
    accepted->address = from;
    accepted->place = std::move(place);
    IoThread* const thread = is_tls() ? accepting_ : accepting_->NextServingThread();
    if (thread == accepting_) {
      Arrival::Run(accepted, thread);
    } else {
      thread->Post(accepted);
    }
  }
}

}  // namespace keyway::api_etcd
