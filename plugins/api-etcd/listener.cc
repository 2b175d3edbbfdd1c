// SPDX-License-Identifier: Apache-2.0
//
// Binding and accepting.
#include "listener.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "connection.h"
#include "keyway/resolve.hpp"

namespace keyway::api_etcd {

int32_t Listener::Open(Server* server, const std::string& url, std::unique_ptr<Listener>* out,
                       kw_error* error, bool is_for_probes) {
  std::unique_ptr<Listener> listener(new Listener(server));
  listener->is_for_probes_ = is_for_probes;
  std::string why;
  if (!ParseUrl(url, &listener->url_, &why, UrlUse::kClients)) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "listen: ", std::string_view(why));
  }
  const int32_t code = listener->url_.is_unix ? listener->BindUnix(error) : listener->BindTcp(error);
  if (code != KW_OK) return code;
  *out = std::move(listener);
  return KW_OK;
}

Listener::~Listener() { Close(); }

int32_t Listener::BindUnix(kw_error* error) {
  Address address;
  NumericAddress(url_, &address);
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return Fail(error, KW_INTERNAL, "listen ", url_.text, ": ", std::strerror(errno));
  unlink(url_.host.c_str());  // Left behind by a process that was killed.
  if (bind(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0 ||
      listen(fd, 1024) != 0) {
    const int code = errno;
    close(fd);
    return Fail(error, KW_UNAVAILABLE, "listen ", url_.text, ": ", std::strerror(code));
  }
  fd_ = fd;
  return KW_OK;
}

int32_t Listener::BindTcp(kw_error* error) {
  std::string why;
  const std::vector<Address> found = ResolveHost(url_.host.empty() ? "0.0.0.0" : url_.host, url_.port, &why);
  if (found.empty()) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "listen \"", url_.text, "\": host \"",
                      url_.host, "\": ", std::string_view(why));
  }
  int last_errno = 0;
  for (size_t i = 0; i < found.size() && fd_ < 0; ++i) {
    const int fd = socket(found[i].storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
      last_errno = errno;
      continue;
    }
    const int on = 1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(fd, reinterpret_cast<const sockaddr*>(&found[i].storage), found[i].size) == 0 &&
        listen(fd, 1024) == 0) {
      fd_ = fd;
    } else {
      last_errno = errno;
      close(fd);
    }
  }
  if (fd_ < 0) {
    return Fail(error, KW_UNAVAILABLE, "listen ", url_.text, ": ", std::strerror(last_errno));
  }
  return KW_OK;
}

void Listener::Attach(IoThread* accepting, std::vector<IoThread*> serving) {
  accepting_ = accepting;
  threads_ = std::move(serving);
  accepting_->AddListener(this);
}

void Listener::Close() {
  if (fd_ < 0) return;
  if (accepting_ != nullptr) accepting_->timers().Clear(&pause_);
  close(fd_);
  fd_ = -1;
  if (url_.is_unix) unlink(url_.host.c_str());
}

// Out of file descriptors or memory: leaves the queue alone for a moment.
void Listener::Pause() {
  accepting_->poller().Modify(fd_, 0, this);
  pause_.listener = this;
  pause_.fire = [](TimerWheel::Timer* timer) {
    Listener* const self = static_cast<PauseTimer*>(timer)->listener;
    self->accepting_->poller().Modify(self->fd_, EPOLLIN, self);
  };
  accepting_->timers().Set(&pause_, accepting_->now_ns() + 100'000'000);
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
  const uint64_t now_ns = accepting_->now_ns();
  if (now_ns < next_make_room_ns_) return;
  next_make_room_ns_ = now_ns + kIntervalNs;
  if (now_ns >= quiet_until_ns_) {
    quiet_until_ns_ = now_ns + kQuietNs;
    server_->log.Warn("too_many_connections", {{"url", url_.text},
                                               {"refused", from},
                                               {"connections", server_->connections.count()},
                                               {"descriptors_max", server_->descriptors_max}});
  }
  for (IoThread* thread : server_->io_threads) {
    auto* const wish = new CloseIdle();
    wish->run = &CloseIdle::Run;
    thread->Post(wish);
  }
}

void Listener::OnEvents(uint32_t) {
  const uint32_t accepts_max = !is_tls()                       ? kAcceptsPerTurnMax
                               : accepting_->OthersAreServed() ? kTlsAcceptsPerTurnYielding
                                                               : kTlsAcceptsPerTurnMax;
  for (uint32_t i = 0; i < accepts_max && fd_ >= 0; ++i) {
    Address address;
    address.size = sizeof address.storage;
    const int fd = accept4(fd_, reinterpret_cast<sockaddr*>(&address.storage), &address.size,
                           SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
      if (errno == ECONNABORTED || errno == EINTR) continue;
      if (errno != EAGAIN && errno != EWOULDBLOCK) Pause();
      return;
    }
    const std::string from = url_.is_unix ? "unix" : address.ToString();
    // Descriptors are given out from the lowest one on: this one tells how many are in use.
    ConnectionPlaces::Place place =
        server_->connections.Take(from.substr(0, from.rfind(':')), server_->descriptors_max - fd);
    if (!place) {
      server_->metrics.connections_refused.Add();
      MakeRoom(from);
      close(fd);
      continue;
    }
    if (!url_.is_unix) {
      const int on = 1;
      const int idle_s = 60;
      const int interval_s = 20;
      setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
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
    accepted->is_for_probes = is_for_probes_;
    accepted->address = from;
    accepted->place = std::move(place);
    IoThread* const thread = threads_[next_thread_++ % threads_.size()];
    if (thread == accepting_) {
      Arrival::Run(accepted, thread);
    } else {
      thread->Post(accepted);
    }
  }
}

}  // namespace keyway::api_etcd
