// SPDX-License-Identifier: Apache-2.0
#include "client/tcp_dial.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "keyway/dns/dial_order.hpp"
#include "keyway/dns/host_lookup.hpp"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kNextAddressDelay{300};  // Go waits as long for the other address family.
constexpr int kTcpKeepAliveSeconds = 15;                     // This is Go's default too.
// A silent name server takes five seconds by default, as does the lookup's own limit. The next server gets this long.
constexpr std::chrono::seconds kLookupGraceTime{1};

absl::StatusOr<std::vector<Address>> ResolveForDialing(const std::string& host, uint16_t port,
                                                       dns::Deadline deadline,
                                                       std::chrono::nanoseconds lookup_timeout) {
  dns::HostLookup lookup(host.empty() ? "localhost" : host, port);
  // Some networks drop the queries of one address family, so one family is enough after half of the time.
  const auto now = std::chrono::steady_clock::now();
  bool is_done = lookup.Await(now + (deadline - now) / 2);
  deadline = std::max(deadline, now + lookup_timeout + kLookupGraceTime);
  while (!is_done && lookup.ListAddresses().empty() && std::chrono::steady_clock::now() < deadline)
    is_done = lookup.Await(std::min(deadline, std::chrono::steady_clock::now() + kNextAddressDelay));
  std::vector<Address> addresses = dns::OrderForDialing(lookup.ListAddresses());
  if (!addresses.empty()) return addresses;
  return absl::UnavailableError(
      absl::StrCat(is_done ? "" : "the DNS lookup timed out: ", lookup.DescribeFailure()));
}

// Returns the socket, or -1 with errno set.
int StartTcpConnection(const Address& address) {
  const int fd = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return -1;
  const int on = 1;
  ::setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  ::setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  for (const int option : {TCP_KEEPIDLE, TCP_KEEPINTVL})
    ::setsockopt(fd, IPPROTO_TCP, option, &kTcpKeepAliveSeconds, sizeof kTcpKeepAliveSeconds);
  if (::connect(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0 ||
      errno == EINPROGRESS)
    return fd;
  const int cause = errno;
  ::close(fd);
  errno = cause;
  return -1;
}

// Returns the socket that connects first, or -1. `errors` gets the errno of each address that has failed.
int RaceConnections(const std::vector<Address>& addresses, dns::Deadline deadline, std::vector<int>* errors) {
  std::vector<pollfd> attempts;  // A failed attempt has the descriptor -1.
  const auto is_open = [](const pollfd& attempt) { return attempt.fd >= 0; };
  auto next_start = std::chrono::steady_clock::now();
  int connected = -1;
  while (connected < 0) {
    const auto now = std::chrono::steady_clock::now();
    const bool has_more = attempts.size() < addresses.size();
    if (has_more && now >= next_start) {
      const int fd = StartTcpConnection(addresses[attempts.size()]);
      if (fd < 0) (*errors)[attempts.size()] = errno;
      attempts.push_back({fd, POLLOUT, 0});
      const auto share = (deadline - now) / static_cast<int>(addresses.size() - attempts.size() + 1);
      if (fd >= 0) next_start = now + std::min<std::chrono::nanoseconds>(kNextAddressDelay, share);
      continue;
    }
    if (!has_more && std::ranges::none_of(attempts, is_open)) break;
    const auto wait = std::chrono::ceil<std::chrono::milliseconds>((has_more ? next_start : deadline) - now);
    ::poll(attempts.data(), attempts.size(), static_cast<int>(std::clamp<int64_t>(wait.count(), 0, 1000)));
    for (size_t i = 0; i < attempts.size() && connected < 0; ++i) {
      if (!is_open(attempts[i]) || attempts[i].revents == 0) continue;
      const int fd = std::exchange(attempts[i].fd, -1);
      socklen_t size = sizeof(int);
      ::getsockopt(fd, SOL_SOCKET, SO_ERROR, &(*errors)[i], &size);
      if ((*errors)[i] == 0) {
        connected = fd;
      } else {
        ::close(fd);
        next_start = now;
      }
    }
    if (now >= deadline) break;
  }
  for (const pollfd& attempt : attempts) {
    if (is_open(attempt)) ::close(attempt.fd);
  }
  return connected;
}

}  // namespace

absl::StatusOr<int> DialTcp(const std::string& host, uint16_t port,
                            std::chrono::steady_clock::time_point deadline,
                            std::chrono::nanoseconds lookup_timeout, std::chrono::nanoseconds* lookup_time) {
  const auto start = std::chrono::steady_clock::now();
  const absl::StatusOr<std::vector<Address>> addresses =
      ResolveForDialing(host, port, deadline, lookup_timeout);
  const auto elapsed = std::chrono::steady_clock::now() - start;
  *lookup_time += elapsed;
  deadline += elapsed;
  if (!addresses.ok()) return addresses.status();
  std::vector<int> errors(addresses->size());
  if (const int fd = RaceConnections(*addresses, deadline, &errors); fd >= 0) return fd;
  std::string reasons;
  for (size_t i = 0; i < errors.size(); ++i) {
    absl::StrAppend(&reasons, i == 0 ? "" : "; ", errors.size() == 1 ? "" : (*addresses)[i].ToString() + ": ",
                    errors[i] == 0 ? "no answer in time" : std::strerror(errors[i]));
  }
  return absl::UnavailableError(reasons);
}

}  // namespace keyway::ctl
