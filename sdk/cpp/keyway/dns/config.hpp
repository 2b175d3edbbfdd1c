// SPDX-License-Identifier: Apache-2.0
//
// The resolver's configuration files, with the meaning and the defaults that they have for Go, and therefore for etcd.
#pragma once

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/url.hpp"

namespace keyway::dns {

// Only tests change these.
struct Sources {
  std::string resolv_conf = "/etc/resolv.conf";
  std::string hosts = "/etc/hosts";
  std::string nsswitch = "/etc/nsswitch.conf";
  std::string servers;  // A list such as "127.0.0.1:5353,[::1]:5353" replaces the servers of `resolv_conf`.
};

enum class HostsOrder : uint8_t { kFilesThenDns, kDnsThenFiles, kFilesOnly, kDnsOnly };

struct NameServer {
  std::string host;  // An IP address, with its zone if it has one.
  uint16_t port = 53;

  bool operator==(const NameServer&) const = default;
};

struct Config {
  std::vector<NameServer> servers;
  std::vector<std::string> search;  // The domains have no final dot.
  int ndots = 1;
  int attempts = 2;
  std::chrono::seconds timeout{5};  // The limit for one query to one server.
  bool rotates = false;
  bool is_sequential = false;  // The AAAA query waits for the end of the A query.
  bool uses_tcp = false;
  HostsOrder order = HostsOrder::kFilesThenDns;

  bool operator==(const Config&) const = default;
};

inline std::vector<std::string_view> SplitFields(std::string_view text,
                                                 std::string_view separators = " \t\r") {
  std::vector<std::string_view> fields;
  for (size_t at = text.find_first_not_of(separators); at != std::string_view::npos;) {
    const size_t end = text.find_first_of(separators, at);
    fields.push_back(text.substr(at, end - at));
    at = text.find_first_not_of(separators, end);
  }
  return fields;
}

inline std::string_view TrimFinalDot(std::string_view name) {
  return name.ends_with('.') ? name.substr(0, name.size() - 1) : name;
}

// Ignores the case and a final dot.
inline bool IsSameName(std::string_view a, std::string_view b) {
  const auto fold = [](char byte) { return byte >= 'A' && byte <= 'Z' ? byte - 'A' + 'a' : byte; };
  return std::ranges::equal(TrimFinalDot(a), TrimFinalDot(b), {}, fold, fold);
}

namespace detail {

inline void ReadOption(std::string_view option, Config* config) {
  constexpr int kNdotsMax = 15;
  const size_t colon = option.find(':');
  const std::string_view name = option.substr(0, colon + 1);
  int number = 0;
  std::from_chars(option.data() + name.size(), option.data() + option.size(), number);
  if (name == "ndots:") config->ndots = std::clamp(number, 0, kNdotsMax);
  if (name == "timeout:") config->timeout = std::chrono::seconds(std::clamp(number, 1, 3600));
  if (name == "attempts:") config->attempts = std::max(number, 1);
  if (option == "rotate") config->rotates = true;
  if (option == "single-request" || option == "single-request-reopen") config->is_sequential = true;
  if (option == "use-vc" || option == "usevc" || option == "tcp") config->uses_tcp = true;
}

inline void AddDomain(std::string_view domain, Config* config) {
  if (domain != ".") config->search.emplace_back(TrimFinalDot(domain));
}

inline void ReadResolvConf(const std::string& path, Config* config) {
  constexpr size_t kServersMax = 3;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    std::vector<std::string_view> values = SplitFields(line);
    if (values.empty()) continue;
    const std::string_view keyword = values.front();
    values.erase(values.begin());
    if (keyword == "nameserver" && !values.empty() && config->servers.size() < kServersMax) {
      std::string host(values.front());
      if (host == "0.0.0.0")
        host = "127.0.0.1";  // The kernel does the same, and the response comes from there.
      if (Address ignored; NumericAddress(Url{.host = host}, &ignored)) config->servers.push_back({host});
    } else if (keyword == "search" || (keyword == "domain" && !values.empty())) {
      if (keyword == "domain") values.resize(1);
      config->search.clear();
      for (const std::string_view domain : values) AddDomain(domain, config);
    } else if (keyword == "options") {
      for (const std::string_view option : values) ReadOption(option, config);
    }
  }
}

// NSS modules are not loaded. If `dns` is not listed, DNS takes the place of the first unknown source, such as `resolve`.
inline HostsOrder ReadHostsOrder(const std::string& path) {
  std::vector<std::string> sources;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    line = line.substr(0, line.find('#'));
    for (size_t open = line.find('['); open != std::string::npos; open = line.find('['))
      line.replace(open, std::min(line.find(']', open), line.size()) - open + 1, " ");
    const std::vector<std::string_view> fields = SplitFields(line, ": \t\r");
    if (!fields.empty() && fields.front() == "hosts")
      sources.insert(sources.end(), fields.begin() + 1, fields.end());
  }
  if (sources.empty()) return HostsOrder::kFilesThenDns;
  const auto files = std::ranges::find(sources, "files");
  auto dns = std::ranges::find(sources, "dns");
  if (dns == sources.end())
    dns = std::ranges::find_if(sources, [](const auto& one) { return one != "files"; });
  if (files == sources.end()) return HostsOrder::kDnsOnly;
  if (dns == sources.end()) return HostsOrder::kFilesOnly;
  return files < dns ? HostsOrder::kFilesThenDns : HostsOrder::kDnsThenFiles;
}

// Calls `visit(address, names)` for each line of the hosts file.
template <typename Visit>
void ForEachHostsLine(const std::string& path, const Visit& visit) {
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    std::vector<std::string_view> names = SplitFields(std::string_view(line).substr(0, line.find('#')));
    if (names.size() < 2) continue;
    const std::string_view address = names.front();
    names.erase(names.begin());
    visit(address, names);
  }
}

}  // namespace detail

// Reads the files now. A missing file counts as an empty one.
inline Config ReadConfig(const Sources& sources) {
  Config config;
  detail::ReadResolvConf(sources.resolv_conf, &config);
  config.order = detail::ReadHostsOrder(sources.nsswitch);
  if (!sources.servers.empty()) config.servers.clear();
  for (const std::string_view server : SplitFields(sources.servers, ",")) {
    Url url;
    std::string ignored;
    if (ParseUrl("tcp://" + std::string(server), &url, &ignored))
      config.servers.push_back({url.host, url.port});
  }
  if (config.servers.empty()) config.servers = {{"127.0.0.1"}, {"::1"}};
  if (char own[256] = ""; config.search.empty() && gethostname(own, sizeof own - 1) == 0) {
    const std::string_view name = TrimFinalDot(own);
    if (const size_t dot = name.find('.'); dot != std::string_view::npos)
      detail::AddDomain(name.substr(dot + 1), &config);
  }
  // Builds of etcd with cgo use this variable and the others do not, so its domains come after those of the file.
  if (const char* const domains = std::getenv("LOCALDOMAIN"); domains != nullptr) {
    for (const std::string_view domain : SplitFields(domains)) detail::AddDomain(domain, &config);
  }
  return config;
}

// Returns whether `name` may be sent to a name server (RFC 1035, with underscores).
inline bool IsDomainName(std::string_view name) {
  constexpr size_t kNameBytesMax = 253, kLabelBytesMax = 63;
  constexpr std::string_view kAllowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
  name = TrimFinalDot(name);
  if (name.size() > kNameBytesMax || name.find_first_not_of(kAllowed) != std::string_view::npos) return false;
  if (name.find_first_not_of("0123456789.") == std::string_view::npos) return false;
  if (name.starts_with('.') || name.ends_with('.') || name.find("..") != std::string_view::npos) return false;
  return std::ranges::all_of(SplitFields(name, "."), [](std::string_view label) {
    return label.size() <= kLabelBytesMax && !label.starts_with('-') && !label.ends_with('-');
  });
}

// Returns the names to query for `name`, in order and without a final dot.
inline std::vector<std::string> ListCandidates(const Config& config, const std::string& name) {
  std::vector<std::string> candidates;
  if (!IsDomainName(name)) return candidates;
  if (!name.ends_with('.')) {
    for (const std::string& domain : config.search) candidates.emplace_back(name).append(".").append(domain);
  }
  const bool is_first = std::ranges::count(name, '.') >= config.ndots;
  candidates.emplace(is_first ? candidates.begin() : candidates.end(), TrimFinalDot(name));
  std::erase_if(candidates, [](std::string_view candidate) {
    constexpr std::string_view kOnion = ".onion";  // RFC 7686 keeps these names out of DNS.
    return !IsDomainName(candidate) ||
           (candidate.size() >= kOnion.size() &&
            IsSameName(candidate.substr(candidate.size() - kOnion.size()), kOnion));
  });
  return candidates;
}

inline std::vector<Address> FindAddressesInHostsFile(const std::string& path, std::string_view name,
                                                     uint16_t port) {
  std::vector<Address> addresses;
  detail::ForEachHostsLine(path, [&](std::string_view text, const std::vector<std::string_view>& names) {
    if (std::ranges::none_of(names, [&](std::string_view one) { return IsSameName(one, name); })) return;
    Address address;
    if (NumericAddress(Url{.host = std::string(text), .port = port}, &address)) addresses.push_back(address);
  });
  return addresses;
}

inline std::vector<std::string> FindNamesInHostsFile(const std::string& path, const Address& address) {
  const auto format_host = [](const Address& one) {
    const std::string text = one.ToString();
    return text.substr(0, text.rfind(':'));
  };
  const std::string wanted = format_host(address);
  std::vector<std::string> found;
  detail::ForEachHostsLine(path, [&](std::string_view text, const std::vector<std::string_view>& names) {
    Address listed;
    if (!NumericAddress(Url{.host = std::string(text)}, &listed) || format_host(listed) != wanted) return;
    for (const std::string_view name : names) found.emplace_back(TrimFinalDot(name));
  });
  return found;
}

}  // namespace keyway::dns
