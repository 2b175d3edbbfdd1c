// SPDX-License-Identifier: Apache-2.0
//
// Listening sockets that treat wildcard addresses as Go, and therefore etcd, does: both 0.0.0.0 and [::] accept
// connections over IPv4 and IPv6.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "keyway/url.hpp"

namespace keyway {

// Returns whether `address` is 0.0.0.0 or [::].
inline bool IsWildcardAddress(const Address& address) {
  if (address.storage.ss_family == AF_INET) {
    return reinterpret_cast<const sockaddr_in&>(address.storage).sin_addr.s_addr == htonl(INADDR_ANY);
  }
  return address.storage.ss_family == AF_INET6 &&
         IN6_IS_ADDR_UNSPECIFIED(&reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_addr);
}

// Returns the port of an IPv4 or IPv6 address.
inline uint16_t PortOfAddress(const Address& address) {
  return ntohs(address.storage.ss_family == AF_INET
                   ? reinterpret_cast<const sockaddr_in&>(address.storage).sin_port
                   : reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_port);
}

// Turns ::ffff:a.b.c.d, as which an IPv4 client appears on a dual-stack socket, into a.b.c.d.
inline void UnmapIpv4(Address* address) {
  if (address->storage.ss_family != AF_INET6) return;
  const sockaddr_in6 mapped = reinterpret_cast<const sockaddr_in6&>(address->storage);
  if (!IN6_IS_ADDR_V4MAPPED(&mapped.sin6_addr)) return;
  sockaddr_in plain = {};
  plain.sin_family = AF_INET;
  plain.sin_port = mapped.sin6_port;
  std::memcpy(&plain.sin_addr, &mapped.sin6_addr.s6_addr[12], sizeof plain.sin_addr);
  std::memcpy(&address->storage, &plain, sizeof plain);
  address->size = sizeof plain;
}

namespace listen_detail {

inline int BindAndListen(const Address& address, int backlog) {
  const int fd = socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return -1;
  const int on = 1;
  const int off = 0;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (address.storage.ss_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  if (bind(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0 &&
      listen(fd, backlog) == 0) {
    return fd;
  }
  const int cause = errno;
  close(fd);
  errno = cause;
  return -1;
}

}  // namespace listen_detail

// Returns a non-blocking listening socket, or -1 with errno set.
//
// A wildcard falls back to IPv4 alone on a machine without IPv6. So does 0.0.0.0 if an IPv6 address already uses the
// port; to combine the two, bind the specific address first.
inline int ListenOn(const Address& address, int backlog) {
  if (!IsWildcardAddress(address)) return listen_detail::BindAndListen(address, backlog);
  Address any;
  NumericAddress(Url{.host = "::", .port = PortOfAddress(address)}, &any);
  const int fd = listen_detail::BindAndListen(any, backlog);
  if (fd >= 0 || (errno == EADDRINUSE && address.storage.ss_family == AF_INET6)) return fd;
  NumericAddress(Url{.host = "0.0.0.0", .port = PortOfAddress(address)}, &any);
  return listen_detail::BindAndListen(any, backlog);
}

}  // namespace keyway
