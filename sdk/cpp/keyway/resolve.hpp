// SPDX-License-Identifier: Apache-2.0
//
// Blocking name lookups that give Go's results, and therefore etcd's. A user links c-ares. dns/host_lookup.hpp has the form
// for event loops.
//
// In all functions, `maybe_servers` is for tests. It replaces the system's name servers, as in "127.0.0.1:5353".
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "keyway/dns/config.hpp"
#include "keyway/dns/host_lookup.hpp"
#include "keyway/dns/search.hpp"
#include "keyway/url.hpp"

namespace keyway {

// No function here blocks for longer. etcd allows the same time to resolve its peer URLs at a start.
inline constexpr std::chrono::seconds kLookupTimeMax{30};

namespace resolve_detail {

inline dns::Sources MakeSources(const char* maybe_servers) {
  return {.servers = maybe_servers == nullptr ? "" : maybe_servers};
}

inline std::string FormatReverseName(const Address& address) {
  std::string name;
  if (address.storage.ss_family == AF_INET) {
    const uint32_t ip = ntohl(reinterpret_cast<const sockaddr_in&>(address.storage).sin_addr.s_addr);
    for (int shift = 0; shift < 32; shift += 8) name.append(std::to_string(ip >> shift & 0xff)).append(".");
    return name + "in-addr.arpa.";
  }
  constexpr char kDigits[] = "0123456789abcdef";
  for (const uint8_t byte : reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_addr.s6_addr)
    name.insert(name.begin(), {kDigits[byte & 15], '.', kDigits[byte >> 4], '.'});
  return name + "ip6.arpa.";
}

}  // namespace resolve_detail

// Returns the addresses of `host`, with IPv4 first. If there are none, `*error` says why, and `*maybe_is_absent` tells a host
// that does not exist from a failed lookup.
inline std::vector<Address> ResolveHost(const std::string& host, uint16_t port, std::string* error,
                                        const char* maybe_servers = nullptr,
                                        bool* maybe_is_absent = nullptr) {
  dns::HostLookup lookup(host, port, resolve_detail::MakeSources(maybe_servers));
  lookup.Await(std::chrono::steady_clock::now() + kLookupTimeMax);
  std::vector<Address> addresses = lookup.ListAddresses();
  if (maybe_is_absent != nullptr) *maybe_is_absent = addresses.empty() && lookup.is_absent();
  if (addresses.empty()) *error = lookup.DescribeFailure();
  return addresses;
}

// Returns the names of an IP address, from the hosts file or from DNS. `*is_answered` is false if the lookup failed.
// Many networks drop reverse queries, so this waits for four seconds at most.
inline std::vector<std::string> ResolveNames(const Address& address, bool* is_answered,
                                             const char* maybe_servers = nullptr) {
  using enum dns::HostsOrder;
  const dns::Sources sources = resolve_detail::MakeSources(maybe_servers);
  const dns::Config config = dns::ReadConfig(sources);
  std::vector<std::string> listed;
  if (config.order != kDnsOnly) listed = dns::FindNamesInHostsFile(sources.hosts, address);
  *is_answered = true;
  if (config.order == kFilesOnly || (config.order == kFilesThenDns && !listed.empty())) return listed;
  dns::Search search(config, resolve_detail::FormatReverseName(address), {dns::RecordType::kPtr});
  search.Await(std::chrono::steady_clock::now() + std::chrono::seconds(4));
  if (!search.records().empty()) return search.records().texts;
  *is_answered = search.is_absent();
  return listed;
}

// Returns the targets of "_SERVICE._tcp.DOMAIN", sorted by host and port, so that all callers get the same list. If there
// are none, `*error` says why.
inline std::vector<ServiceHost> ResolveService(const std::string& name, std::string* error,
                                               const char* maybe_servers = nullptr) {
  dns::Search search(dns::ReadConfig(resolve_detail::MakeSources(maybe_servers)), name, {dns::RecordType::kSrv});
  search.Await(std::chrono::steady_clock::now() + kLookupTimeMax);
  std::vector<ServiceHost> hosts = search.records().services;
  if (hosts.empty()) *error = search.DescribeFailure();
  std::sort(hosts.begin(), hosts.end());
  return hosts;
}

}  // namespace keyway
