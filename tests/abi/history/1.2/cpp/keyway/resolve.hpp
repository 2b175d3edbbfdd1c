// SPDX-License-Identifier: Apache-2.0
//
// The addresses of a host name, for listeners that are opened on the [control] thread, and the hosts of a service.
// By c-ares, which gives up in time; getaddrinfo may sit in a resolver for half a minute. For who links c-ares.
#pragma once

#include <ares.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>
#include <functional>
#include <string>
#include <vector>

#include "keyway/url.hpp"

namespace keyway {

namespace resolve_detail {

struct Query {
  uint16_t port = 0;
  bool is_done = false;
  int status = ARES_SUCCESS;
  std::vector<Address> addresses;
};

inline void Done(void* raw, int status, int, ares_addrinfo* result) {
  auto* const query = static_cast<Query*>(raw);
  query->is_done = true;
  query->status = status;
  constexpr size_t kAddressesMax = 16;
  for (const ares_addrinfo_node* node = result == nullptr ? nullptr : result->nodes;
       node != nullptr && query->addresses.size() < kAddressesMax; node = node->ai_next) {
    Address address;
    if (node->ai_addrlen > sizeof address.storage) continue;
    std::memcpy(&address.storage, node->ai_addr, node->ai_addrlen);
    address.size = static_cast<socklen_t>(node->ai_addrlen);
    if (node->ai_family == AF_INET) {
      reinterpret_cast<sockaddr_in*>(&address.storage)->sin_port = htons(query->port);
    } else if (node->ai_family == AF_INET6) {
      reinterpret_cast<sockaddr_in6*>(&address.storage)->sin6_port = htons(query->port);
    } else {
      continue;
    }
    query->addresses.push_back(address);
  }
  if (result != nullptr) ares_freeaddrinfo(result);
}

// Runs what `ask` puts on the channel until `*is_done`. Returns the status of what kept it from an answer.
inline int Ask(const char* maybe_servers, const std::function<void(ares_channel)>& ask, const bool* is_done) {
  constexpr int kRoundsMax = 1000;
  constexpr int kAttemptMs = 1000;
  ares_options options = {};
  options.timeout = kAttemptMs;
  options.tries = 2;
  ares_channel channel = nullptr;
  int status = ares_library_init(ARES_LIB_INIT_ALL);
  if (status == ARES_SUCCESS) {
    status = ares_init_options(&channel, &options, ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES);
  }
  if (status == ARES_SUCCESS && maybe_servers != nullptr) {
    status = ares_set_servers_ports_csv(channel, maybe_servers);
  }
  if (status == ARES_SUCCESS) {
    ask(channel);
    for (int round = 0; round < kRoundsMax && !*is_done; ++round) {
      ares_socket_t sockets[ARES_GETSOCK_MAXNUM];
      const int bits = ares_getsock(channel, sockets, ARES_GETSOCK_MAXNUM);
      pollfd polled[ARES_GETSOCK_MAXNUM];
      nfds_t count = 0;
      for (int i = 0; i < ARES_GETSOCK_MAXNUM; ++i) {
        const bool reads = ARES_GETSOCK_READABLE(bits, i);
        const bool writes = ARES_GETSOCK_WRITABLE(bits, i);
        if (!reads && !writes) continue;
        polled[count++] = {sockets[i], static_cast<short>((reads ? POLLIN : 0) | (writes ? POLLOUT : 0)), 0};
      }
      timeval longest = {1, 0};
      timeval left = {};
      const timeval* const wait = ares_timeout(channel, &longest, &left);
      poll(polled, count, static_cast<int>(wait->tv_sec * 1000 + wait->tv_usec / 1000 + 1));
      bool is_ready = false;
      for (nfds_t i = 0; i < count; ++i) {
        if (polled[i].revents == 0) continue;
        is_ready = true;
        ares_process_fd(channel, (polled[i].revents & ~POLLOUT) != 0 ? polled[i].fd : ARES_SOCKET_BAD,
                        (polled[i].revents & POLLOUT) != 0 ? polled[i].fd : ARES_SOCKET_BAD);
      }
      if (!is_ready) ares_process_fd(channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    }
    if (!*is_done) status = ARES_ETIMEOUT;
  }
  if (channel != nullptr) ares_destroy(channel);  // Ends a query that is open still.
  ares_library_cleanup();
  return status;
}

}  // namespace resolve_detail

// Looks up an absolute name ("host.example.") in the hosts file, whose entries have no trailing dot. Go finds such an
// entry and c-ares does not. Returns nothing for other names.
inline std::vector<Address> FindAbsoluteNameInHostsFile(ares_channel channel, const std::string& host,
                                                        uint16_t port) {
  std::vector<Address> addresses;
  if (!host.ends_with('.')) return addresses;
  for (const int family : {AF_INET, AF_INET6}) {
    hostent* entry = nullptr;
    if (ares_gethostbyname_file(channel, host.substr(0, host.size() - 1).c_str(), family, &entry) !=
        ARES_SUCCESS) {
      continue;
    }
    for (char** bytes = entry->h_addr_list; *bytes != nullptr; ++bytes) {
      char text[INET6_ADDRSTRLEN] = "";
      inet_ntop(entry->h_addrtype, *bytes, text, sizeof text);
      Address address;
      if (NumericAddress(Url{.host = text, .port = port}, &address)) addresses.push_back(address);
    }
    ares_free_hostent(entry);
  }
  return addresses;
}

// [control] Blocks for at most about six seconds. Empty: `*error` says why. `maybe_servers` is for
// tests: name servers instead of the system's, "127.0.0.1:5353". `*maybe_is_absent` tells an answer that
// the name has no address from a failed lookup.
inline std::vector<Address> ResolveHost(const std::string& host, uint16_t port, std::string* error,
                                        const char* maybe_servers = nullptr,
                                        bool* maybe_is_absent = nullptr) {
  std::vector<Address> numeric(1);
  // c-ares asks the name servers for an address, too, and waits for them.
  if (NumericAddress(Url{.host = host, .port = port}, &numeric[0])) return numeric;
  resolve_detail::Query query;
  query.port = port;
  const auto ask = [&](ares_channel channel) {
    query.addresses = FindAbsoluteNameInHostsFile(channel, host, port);
    query.is_done = !query.addresses.empty();
    if (query.is_done) return;
    ares_addrinfo_hints hints = {};
    hints.ai_family = AF_UNSPEC;
    hints.ai_socktype = SOCK_STREAM;
    hints.ai_flags = ARES_AI_NOSORT;
    ares_getaddrinfo(channel, host.c_str(), nullptr, &hints, &resolve_detail::Done, &query);
  };
  int status = resolve_detail::Ask(maybe_servers, ask, &query.is_done);
  if (status == ARES_SUCCESS) status = query.status;
  if (maybe_is_absent != nullptr) {
    *maybe_is_absent = query.addresses.empty() &&
                       (status == ARES_SUCCESS || status == ARES_ENOTFOUND || status == ARES_ENODATA);
  }
  if (status != ARES_SUCCESS) {
    query.addresses.clear();
    *error = ares_strerror(status);
  } else if (query.addresses.empty()) {
    *error = "the name has no address";
  }
  return query.addresses;
}

// Returns the names of an IP address, from the hosts file or from DNS. Blocks like ResolveHost(). `*is_answered` is false
// if the lookup failed.
inline std::vector<std::string> ResolveNames(const Address& address, bool* is_answered) {
  struct Answer {
    bool is_done = false;
    int status = ARES_SUCCESS;
    std::vector<std::string> names;
  } answer;
  const auto done = [](void* raw, int status, int, hostent* host) {
    auto* const to = static_cast<Answer*>(raw);
    to->is_done = true;
    to->status = status;
    if (status != ARES_SUCCESS) return;
    if (host->h_name != nullptr) to->names.emplace_back(host->h_name);
    for (char** name = host->h_aliases; name != nullptr && *name != nullptr; ++name)
      to->names.emplace_back(*name);
  };
  const auto ask = [&](ares_channel channel) {
    const auto& in4 = reinterpret_cast<const sockaddr_in*>(&address.storage)->sin_addr;
    const auto& in6 = reinterpret_cast<const sockaddr_in6*>(&address.storage)->sin6_addr;
    if (address.storage.ss_family == AF_INET) {
      ares_gethostbyaddr(channel, &in4, sizeof in4, AF_INET, done, &answer);
    } else {
      ares_gethostbyaddr(channel, &in6, sizeof in6, AF_INET6, done, &answer);
    }
  };
  *is_answered =
      resolve_detail::Ask(nullptr, ask, &answer.is_done) == ARES_SUCCESS &&
      (answer.status == ARES_SUCCESS || answer.status == ARES_ENOTFOUND || answer.status == ARES_ENODATA);
  return answer.names;
}

// Where a service is, by a name's SRV records.
struct ServiceHost {
  std::string host;
  uint16_t port = 0;

  friend bool operator<(const ServiceHost& a, const ServiceHost& b) {
    return a.host != b.host ? a.host < b.host : a.port < b.port;
  }
};

// As ResolveHost(), for "_SERVICE._tcp.DOMAIN"; in order, so that all who ask get the same.
inline std::vector<ServiceHost> ResolveService(const std::string& name, std::string* error,
                                               const char* maybe_servers = nullptr) {
  struct Answer {
    bool is_done = false;
    int status = ARES_SUCCESS;
    std::vector<ServiceHost> hosts;
  } answer;
  const auto done = [](void* raw, int status, int, unsigned char* message, int bytes) {
    auto* const to = static_cast<Answer*>(raw);
    ares_srv_reply* first = nullptr;
    to->is_done = true;
    to->status = status == ARES_SUCCESS ? ares_parse_srv_reply(message, bytes, &first) : status;
    for (const ares_srv_reply* one = first; one != nullptr; one = one->next) {
      to->hosts.push_back({one->host, one->port});
    }
    if (first != nullptr) ares_free_data(first);
  };
  constexpr int kInternet = 1, kSrv = 33;  // RFC 1035, RFC 2782.
  const auto ask = [&](ares_channel channel) {
    ares_search(channel, name.c_str(), kInternet, kSrv, done, &answer);  // With the search list, as Go.
  };
  int status = resolve_detail::Ask(maybe_servers, ask, &answer.is_done);
  if (status == ARES_SUCCESS) status = answer.status;
  if (status != ARES_SUCCESS) {
    answer.hosts.clear();
    *error = ares_strerror(status);
  }
  std::sort(answer.hosts.begin(), answer.hosts.end());
  return answer.hosts;
}

}  // namespace keyway
