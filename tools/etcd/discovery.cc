// SPDX-License-Identifier: Apache-2.0
#include "discovery.h"

#include <ifaddrs.h>

#include <algorithm>
#include <fstream>

#include "keyway/replace_file.hpp"
#include "keyway/resolve.hpp"

namespace keyway::etcd_flags {
namespace {

struct Record {
  std::string scheme;
  ServiceHost at;
  bool is_own = false;
};

std::vector<std::string> AddressesOf(const std::string& host, uint16_t port, const char* maybe_servers) {
  std::string error;
  std::vector<std::string> texts;
  for (const Address& address : ResolveHost(host, port, &error, maybe_servers)) {
    texts.push_back(address.ToString());
  }
  return texts;
}

// Returns the one of this member's URLs that leads where `record` does, by name or else by address, or nullptr.
const Url* FindOwn(const Record& record, const std::vector<Address>& addresses, const std::vector<Url>& own,
                   const char* maybe_servers) {
  for (const Url& url : own) {
    if (url.host == record.at.host && url.port == record.at.port) return &url;
  }
  for (const Url& url : own) {
    for (const std::string& text : AddressesOf(url.host, url.port, maybe_servers)) {
      const auto is_same = [&](const Address& address) { return address.ToString() == text; };
      if (std::any_of(addresses.begin(), addresses.end(), is_same)) return &url;
    }
  }
  return nullptr;
}

// Like etcd, this drops records whose target has no address, and this member's record under the other scheme. A failed
// lookup is an error instead: members that dropped different records would form different clusters.
bool SelectRecords(const std::vector<Url>& own, const char* maybe_servers, std::vector<Record>* records,
                   Discovered* found) {
  std::vector<Record> kept;
  for (Record& record : *records) {
    std::string error;
    bool is_absent = false;
    const std::vector<Address> addresses =
        ResolveHost(record.at.host, record.at.port, &error, maybe_servers, &is_absent);
    if (addresses.empty() && !is_absent) {
      found->error = "cannot resolve the SRV target " + record.at.host + ": " + error;
      return false;
    }
    const Url* const url = FindOwn(record, addresses, own, maybe_servers);
    record.is_own = url != nullptr;
    if (addresses.empty()) {
      found->skipped.push_back(record.at.host);
    } else if (url == nullptr || url->is_tls == (record.scheme == "https")) {
      kept.push_back(record);
    }
  }
  *records = std::move(kept);
  return true;
}

}  // namespace

Discovered DiscoverMembers(const Settings& settings, const char* maybe_servers) {
  Discovered found;
  std::vector<Record> records;
  const std::string suffix =
      settings.Value("discovery-srv-name").empty() ? "" : "-" + settings.Value("discovery-srv-name");
  for (const auto& [scheme, service] :
       {std::pair("https", "_etcd-server-ssl"), std::pair("http", "_etcd-server")}) {
    const std::string name = service + suffix + "._tcp." + settings.Value("discovery-srv");
    std::string error;
    for (ServiceHost& at : ResolveService(name, &error, maybe_servers)) {
      records.push_back({scheme, std::move(at)});
    }
    if (!error.empty()) found.error += (found.error.empty() ? "" : "; ") + name + ": " + error;
  }
  if (records.empty()) return found;
  std::vector<Url> own;
  for (const std::string& text : settings.List("initial-advertise-peer-urls")) {
    Url url;
    if (ParseUrl(text, &url, &found.error)) own.push_back(std::move(url));
  }
  if (!SelectRecords(own, maybe_servers, &records, &found)) return found;
  for (const Record& record : records) {
    const auto is_same_host = [&](const Record& other) { return other.at.host == record.at.host; };
    const std::string place = record.at.host + ":" + std::to_string(record.at.port);
    const bool is_alone = std::count_if(records.begin(), records.end(), is_same_host) == 1;
    found.members.push_back({is_alone ? record.at.host : place, {record.scheme + "://" + place}});
    if (found.own_name.empty() && record.is_own) found.own_name = found.members.back().name;
  }
  found.error = "no SRV record resolves to the scheme, host and port of --initial-advertise-peer-urls=" +
                settings.Value("initial-advertise-peer-urls");
  return found;
}

std::vector<std::string> AliasFinder::Find(const std::string& text) {
  constexpr size_t kAliasesMax = 8;
  Url url;
  std::string error;
  if (!is_dns_working_ || !ParseUrl(text, &url, &error) || url.is_unix) return {};
  const std::string scheme = text.substr(0, text.find("://") + 3);
  bool is_absent = false;
  const std::vector<Address> addresses = ResolveHost(url.host, url.port, &error, nullptr, &is_absent);
  is_dns_working_ = !addresses.empty() || is_absent;
  std::vector<std::string> aliases;
  for (const Address& address : addresses) {
    aliases.push_back(scheme + address.ToString());
    if (!is_dns_working_ || aliases.size() >= kAliasesMax) continue;
    for (const std::string& name : ResolveNames(address, &is_dns_working_)) {
      // The owner of an address controls its reverse records, so the name must also resolve to the address.
      const std::vector<std::string> forward = AddressesOf(name, url.port, nullptr);
      if (std::count(forward.begin(), forward.end(), address.ToString()) == 0) continue;
      aliases.push_back(scheme + name + ":" + std::to_string(url.port));
    }
  }
  aliases.resize(std::min(aliases.size(), kAliasesMax));
  return aliases;
}

std::string DefaultRouteAddress() {
  std::ifstream routes("/proc/net/route");
  std::string interface, destination, rest;
  while (routes >> interface >> destination && destination != "00000000") std::getline(routes, rest);
  ifaddrs* first = nullptr;
  if (destination != "00000000" || getifaddrs(&first) != 0) return "";
  char text[INET_ADDRSTRLEN] = "";
  for (const ifaddrs* one = first; one != nullptr && text[0] == '\0'; one = one->ifa_next) {
    if (one->ifa_addr == nullptr || one->ifa_addr->sa_family != AF_INET || interface != one->ifa_name)
      continue;
    inet_ntop(AF_INET, &reinterpret_cast<const sockaddr_in*>(one->ifa_addr)->sin_addr, text, sizeof text);
  }
  freeifaddrs(first);
  return text;
}

bool Remember(const Discovered& found, const std::string& path) {
  return ReplaceFile(path, found.own_name + "\n" + FormatMembers(found.members) + "\n");
}

bool Recall(const std::string& path, Discovered* out) {
  std::ifstream file(path);
  std::string members;
  return std::getline(file, out->own_name) && std::getline(file, members) &&
         ParseMembers(members, &out->members).empty();
}

}  // namespace keyway::etcd_flags
