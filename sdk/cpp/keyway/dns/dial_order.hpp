// SPDX-License-Identifier: Apache-2.0
//
// The order in which the addresses of a host are dialed.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <optional>
#include <tuple>
#include <utility>
#include <vector>

#include "keyway/url.hpp"

namespace keyway::dns {

// Returns the local address from which the kernel would reach `destination`, or nothing if it has no route. Nothing is sent.
inline std::optional<Address> FindSourceAddress(const Address& destination) {
  const int fd = socket(destination.storage.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return std::nullopt;
  Address source;
  source.size = sizeof source.storage;
  const bool has_route =
      connect(fd, reinterpret_cast<const sockaddr*>(&destination.storage), destination.size) == 0 &&
      getsockname(fd, reinterpret_cast<sockaddr*>(&source.storage), &source.size) == 0;
  close(fd);
  return has_route ? std::optional(source) : std::nullopt;
}

namespace detail {

// The attributes of RFC 6724, sections 2.1 and 3.
struct AddressClass {
  int precedence, label, scope;
};

inline AddressClass ClassifyAddress(const Address& address) {
  constexpr int kLinkLocal = 2, kSiteLocal = 5, kGlobal = 14;
  if (address.storage.ss_family == AF_INET) {
    const uint32_t ip = ntohl(reinterpret_cast<const sockaddr_in&>(address.storage).sin_addr.s_addr);
    return {35, 4, ip >> 24 == 127 || ip >> 16 == 0xa9fe ? kLinkLocal : kGlobal};
  }
  const in6_addr& ip = reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_addr;
  const uint32_t prefix = ntohl(ip.s6_addr32[0]);
  // The RFC ranks ::1 first. Here it follows 127.0.0.1, the only address at which etcd listens for `localhost`.
  if (IN6_IS_ADDR_LOOPBACK(&ip)) return {34, 0, kLinkLocal};
  if (IN6_IS_ADDR_V4MAPPED(&ip)) return {35, 4, kGlobal};
  if (IN6_IS_ADDR_V4COMPAT(&ip)) return {1, 3, kGlobal};
  if (IN6_IS_ADDR_SITELOCAL(&ip)) return {1, 11, kSiteLocal};
  if (prefix == 0x20010000) return {5, 5, kGlobal};     // Teredo.
  if (prefix >> 16 == 0x2002) return {30, 2, kGlobal};  // 6to4.
  if (prefix >> 16 == 0x3ffe) return {1, 12, kGlobal};  // 6bone.
  if (prefix >> 25 == 0x7e) return {3, 13, kGlobal};    // Unique local addresses.
  return {40, 1, IN6_IS_ADDR_LINKLOCAL(&ip) ? kLinkLocal : kGlobal};
}

// Counts the bits that the networks of two IPv6 addresses share. For IPv4 that would defeat round-robin DNS.
inline int CountCommonBits(const Address& a, const Address& b) {
  if (a.storage.ss_family != AF_INET6 || b.storage.ss_family != AF_INET6) return 0;
  const auto read_network = [](const Address& one) {
    const in6_addr& ip = reinterpret_cast<const sockaddr_in6&>(one.storage).sin6_addr;
    return uint64_t{ntohl(ip.s6_addr32[0])} << 32 | ntohl(ip.s6_addr32[1]);
  };
  return std::countl_zero(read_network(a) ^ read_network(b));
}

}  // namespace detail

// Sorts by the rules 1, 2, 5, 6, 8 and 9 of RFC 6724, section 6, as Go does. The families then alternate (RFC 8305,
// section 4), so a broken family costs one attempt.
inline std::vector<Address> OrderForDialing(
    std::vector<Address> addresses,
    const std::function<std::optional<Address>(const Address&)>& find_source = FindSourceAddress) {
  if (addresses.size() < 2) return addresses;
  using Rank = std::tuple<bool, bool, bool, int, int, int>;
  std::vector<std::pair<Rank, Address>> ranked;
  for (const Address& address : addresses) {
    Rank rank;
    if (const std::optional<Address> source = find_source(address); source.has_value()) {
      const detail::AddressClass to = detail::ClassifyAddress(address),
                                 from = detail::ClassifyAddress(*source);
      rank = {true,
              to.scope == from.scope,
              to.label == from.label,
              to.precedence,
              -to.scope,
              detail::CountCommonBits(address, *source)};
    }
    ranked.emplace_back(rank, address);
  }
  std::ranges::stable_sort(ranked, std::greater(), [](const auto& one) { return one.first; });
  std::array<std::vector<Address>, 2> families;
  for (const auto& [rank, address] : ranked)
    families[address.storage.ss_family == ranked.front().second.storage.ss_family ? 0 : 1].push_back(address);
  addresses.clear();
  for (size_t i = 0; addresses.size() < ranked.size(); ++i) {
    for (const std::vector<Address>& family : families) {
      if (i < family.size()) addresses.push_back(family[i]);
    }
  }
  return addresses;
}

}  // namespace keyway::dns
