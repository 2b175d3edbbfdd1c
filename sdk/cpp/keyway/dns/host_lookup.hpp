// SPDX-License-Identifier: Apache-2.0
//
// HostLookup finds the addresses of a host in the hosts file and in DNS. It reads the configuration when it starts, and
// caches nothing.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "keyway/dns/config.hpp"
#include "keyway/dns/search.hpp"
#include "keyway/url.hpp"

namespace keyway::dns {

// An instance belongs to one thread.
class HostLookup {
 public:
  HostLookup(std::string host, uint16_t port, Sources sources = {})
      : host_(std::move(host)), port_(port), sources_(std::move(sources)) {
    if (Address address; NumericAddress(Url{.host = host_, .port = port_}, &address)) {
      local_addresses_ = {address};
    } else {
      ReadFiles();
    }
  }

  // Works like Search::Await(). Silent servers can make a search last for minutes, so it starts over if the files change.
  bool Await(Deadline deadline) {
    while (search_.has_value() && !search_->Await(std::min(deadline, next_reading_))) {
      const auto now = std::chrono::steady_clock::now();
      if (now >= next_reading_) {
        ReadFiles();
      } else if (now >= deadline) {
        return false;
      }
    }
    is_done_ = true;
    return true;
  }

  // Returns the addresses, with IPv4 first. Before the end, they may be those of one family.
  [[nodiscard]] std::vector<Address> ListAddresses() const {
    std::vector<Address> addresses;
    if (search_.has_value()) {
      for (const std::string& text : search_->records().texts)
        NumericAddress(Url{.host = text, .port = port_}, &addresses.emplace_back());
    }
    if (addresses.empty() && is_done_) addresses = local_addresses_;
    std::ranges::stable_partition(addresses,
                                  [](const Address& one) { return one.storage.ss_family == AF_INET; });
    return addresses;
  }

  // Without addresses, this tells a host that does not exist from a lookup that has failed.
  [[nodiscard]] bool is_absent() const { return !search_.has_value() || search_->is_absent(); }

  [[nodiscard]] std::string DescribeFailure() const {
    return search_.has_value() ? search_->DescribeFailure()
                               : "not in " + sources_.hosts + ", and " + sources_.nsswitch + " turns DNS off";
  }

 private:
  void ReadFiles() {
    Config config = ReadConfig(sources_);
    // Containers may lack a hosts file, and the loopback name must never depend on a name server (RFC 6761).
    const bool is_localhost = IsSameName(host_, "localhost");
    if (is_localhost) config.order = HostsOrder::kFilesOnly;
    local_addresses_.clear();
    if (config.order != HostsOrder::kDnsOnly)
      local_addresses_ = FindAddressesInHostsFile(sources_.hosts, host_, port_);
    if (is_localhost && local_addresses_.empty()) {
      for (const char* const loopback : {"127.0.0.1", "::1"})
        NumericAddress(Url{.host = loopback, .port = port_}, &local_addresses_.emplace_back());
    }
    if (config.order == HostsOrder::kFilesOnly ||
        (config.order == HostsOrder::kFilesThenDns && !local_addresses_.empty())) {
      search_.reset();
    } else if (!search_.has_value() || config != config_) {
      search_.emplace(config, host_, std::vector{RecordType::kA, RecordType::kAaaa});
    }
    config_ = std::move(config);
    next_reading_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  }

  const std::string host_;
  const uint16_t port_;
  const Sources sources_;
  Config config_;
  Deadline next_reading_;
  std::vector<Address> local_addresses_;  // These need no name server.
  std::optional<Search> search_;
  bool is_done_ = false;
};

}  // namespace keyway::dns
