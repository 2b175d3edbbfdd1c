// SPDX-License-Identifier: Apache-2.0
//
// NameLookups resolves the hosts of one dialer's URLs without blocking the I/O thread, which polls it on a timer.
//
// A lookup can outlast a round of dialing, as when a name server is down. The round then goes on to the next URL, and a later
// round continues the lookup. A result is used once, so each connection gets the current addresses.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "keyway/dns/dial_order.hpp"
#include "keyway/dns/host_lookup.hpp"
#include "keyway/url.hpp"

namespace keyway::peer_transport {

// It belongs to the I/O thread.
class NameLookups {
 public:
  struct Result {
    std::vector<Address> addresses;  // In the order of dialing.
    std::string error;               // It is set if there is no address.
  };

  explicit NameLookups(dns::Sources sources = {}) : sources_(std::move(sources)) {}

  // Returns nothing while the round should wait for this URL. Call again after poll_delay_ns().
  std::optional<Result> Poll(const Url& url) {
    // This outlasts the default timeout of one silent name server.
    constexpr std::chrono::seconds kWaitMax{6};
    // Some networks drop the queries of one address family.
    constexpr std::chrono::seconds kOtherFamilyWaitMax{1};
    const auto now = std::chrono::steady_clock::now();
    if (!waiting_since_.has_value()) waiting_since_ = now;
    const auto waited = now - *waiting_since_;
    dns::HostLookup& lookup = lookups_.try_emplace(url.text, url.host, url.port, sources_).first->second;
    const bool is_done = lookup.Await(now);
    Result result = {dns::OrderForDialing(lookup.ListAddresses()), ""};
    if (!is_done && waited < (result.addresses.empty() ? kWaitMax : kOtherFamilyWaitMax)) {
      poll_delay_ns_ = static_cast<uint64_t>(
          std::clamp<int64_t>(std::chrono::nanoseconds(waited).count() / 4, 1'000'000, 25'000'000));
      return std::nullopt;
    }
    if (result.addresses.empty()) result.error = "name \"" + url.host + "\": " + lookup.DescribeFailure();
    if (is_done) lookups_.erase(url.text);
    waiting_since_.reset();
    return result;
  }

  [[nodiscard]] uint64_t poll_delay_ns() const { return poll_delay_ns_; }

  // Ends the unfinished lookups.
  void Clear() {
    lookups_.clear();
    waiting_since_.reset();
  }

 private:
  const dns::Sources sources_;
  std::map<std::string, dns::HostLookup> lookups_;  // By URL.
  std::optional<dns::Deadline> waiting_since_;
  uint64_t poll_delay_ns_ = 0;
};

}  // namespace keyway::peer_transport
