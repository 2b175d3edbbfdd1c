// SPDX-License-Identifier: Apache-2.0
#include "discovery.h"

#include <algorithm>
#include <fstream>

#include "keyway/resolve.hpp"
#include "new_file.h"

namespace keyway::etcd_flags {
namespace {

struct Record {
  std::string scheme;
  ServiceHost at;
};

std::vector<std::string> AddressesOf(const std::string& host, uint16_t port, const char* maybe_servers) {
  std::string error;
  std::vector<std::string> texts;
  for (const Address& address : ResolveHost(host, port, &error, maybe_servers)) {
    texts.push_back(address.ToString());
  }
  return texts;
}

// Whether `record` is where one of this member's URLs leads: by its name, else by its address.
bool IsOwn(const Record& record, const std::vector<Url>& own, const char* maybe_servers) {
  const auto is_named = [&](const Url& url) {
    return url.host == record.at.host && url.port == record.at.port;
  };
  if (std::any_of(own.begin(), own.end(), is_named)) return true;
  const std::vector<std::string> theirs = AddressesOf(record.at.host, record.at.port, maybe_servers);
  for (const Url& url : own) {
    for (const std::string& address : AddressesOf(url.host, url.port, maybe_servers)) {
      if (std::find(theirs.begin(), theirs.end(), address) != theirs.end()) return true;
    }
  }
  return false;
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
  for (const Record& record : records) {
    const auto is_same_host = [&](const Record& other) { return other.at.host == record.at.host; };
    const std::string place = record.at.host + ":" + std::to_string(record.at.port);
    const bool is_alone = std::count_if(records.begin(), records.end(), is_same_host) == 1;
    found.members.push_back({is_alone ? record.at.host : place, {record.scheme + "://" + place}});
    if (found.own_name.empty() && IsOwn(record, own, maybe_servers)) {
      found.own_name = found.members.back().name;
    }
  }
  found.error = "no record has the host and port of --initial-advertise-peer-urls=" +
                settings.Value("initial-advertise-peer-urls");
  return found;
}

void Remember(const Discovered& found, const std::string& path) {
  std::string text = found.own_name + "\n";
  for (const Member& member : found.members) text += member.name + "=" + member.urls[0] + ",";
  (void)WriteNewFile(path, text + "\n");
}

bool Recall(const std::string& path, Discovered* out) {
  std::ifstream file(path);
  std::string members;
  return std::getline(file, out->own_name) && std::getline(file, members) &&
         ParseMembers(members, &out->members);
}

}  // namespace keyway::etcd_flags
