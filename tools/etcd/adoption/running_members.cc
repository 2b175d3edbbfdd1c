// SPDX-License-Identifier: Apache-2.0
#include "adoption/running_members.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <future>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "keyway/resolve.hpp"
#include "keyway/url.hpp"
#include "subprocess.h"

namespace keyway::etcd_flags {
namespace {

constexpr timeval kProbeTimeout = {.tv_sec = 5};

struct PeerProbe {
  std::string error;  // It is empty if a process has responded.
  bool is_hung =
      false;  // The port accepts connections, which the operating system also does for a frozen process.
};

// A port with TLS closes the connection, and so does a member that already runs Keyway. Either shows a live process.
bool HasResponse(int socket) {
  constexpr std::string_view kRequest = "GET /version HTTP/1.0\r\n\r\n";
  (void)::send(socket, kRequest.data(), kRequest.size(), MSG_NOSIGNAL);
  char byte = 0;
  return ::recv(socket, &byte, 1, 0) >= 0 || errno != EAGAIN;
}

PeerProbe ProbePeerUrl(const std::string& text) {
  Url url;
  PeerProbe probe;
  if (!ParseUrl(text, &url, &probe.error)) return probe;
  std::vector<Address> addresses(1);
  if (!NumericAddress(url, addresses.data())) addresses = ResolveHost(url.host, url.port, &probe.error);
  for (const Address& address : addresses) {
    const int socket = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    for (const int option : {SO_SNDTIMEO, SO_RCVTIMEO})
      ::setsockopt(socket, SOL_SOCKET, option, &kProbeTimeout, sizeof kProbeTimeout);
    const bool is_open =
        ::connect(socket, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0;
    if (!probe.is_hung) probe.error = std::strerror(errno == EINPROGRESS ? ETIMEDOUT : errno);
    const bool has_responded = is_open && HasResponse(socket);
    ::close(socket);
    if (has_responded) return {};
    if (is_open)
      probe = {absl::StrCat("it accepts connections, but sent no response in ", kProbeTimeout.tv_sec, " s"),
               true};
  }
  return {text + ": " + probe.error, probe.is_hung};
}

// Returns the best result of the member's URLs.
PeerProbe ProbeMember(const EtcdMember& member) {
  PeerProbe best = {"it has no peer URL"};
  for (const std::string& url : member.peer_urls) {
    PeerProbe probe = ProbePeerUrl(url);
    if (probe.error.empty()) return probe;
    if (!best.is_hung) best = std::move(probe);
  }
  return best;
}

// The operator's ETCDCTL_ variables apply. Otherwise the member's own certificate serves as the client's, as with kubeadm.
std::vector<std::string> MakeClientEnvironment(const Settings& settings) {
  std::vector<std::string> environment = CurrentEnvironment();
  const auto names = [](const std::string& line, const std::string& variable) {
    return line.starts_with("ETCDCTL_" + variable + "=") || line.starts_with("KEYWAYCTL_" + variable + "=");
  };
  std::erase_if(environment, [&](const std::string& line) {
    return names(line, "ENDPOINTS") || names(line, "WRITE_OUT") || names(line, "COMMAND_TIMEOUT");
  });
  constexpr std::pair<const char*, const char*> kFiles[] = {
      {"CACERT", "trusted-ca-file"}, {"CERT", "cert-file"}, {"KEY", "key-file"}};
  for (const auto& file : kFiles) {
    const auto is_given = [&](const std::string& line) { return names(line, file.first); };
    if (settings.IsGiven(file.second) && std::ranges::none_of(environment, is_given))
      environment.push_back(absl::StrCat("KEYWAYCTL_", file.first, "=", settings.Value(file.second)));
  }
  return environment;
}

struct MemberHash {
  std::string error;
  uint64_t hash = 0;
  int64_t compact_revision = 0;
};

MemberHash ReadHash(uint64_t id, const EtcdMember& member, int64_t revision,
                    const std::vector<std::string>& environment) {
  if (member.client_urls.empty()) return {"it has no client URL"};
  const ProgramResult result =
      RunSibling("keywayctl",
                 {"endpoint", "hashkv", absl::StrCat("--rev=", revision), "--write-out=json",
                  "--command-timeout=10m", "--endpoints=" + member.client_urls.front()},
                 environment);
  if (result.exit_code != 0) return {result.errors.substr(0, result.errors.find('\n'))};
  try {
    const nlohmann::json response = nlohmann::json::parse(result.output).at(0).at("HashKV");
    if (response.at("header").at("member_id") != id)
      return {"another member answers at " + member.client_urls.front()};
    return {"", response.value("hash", uint64_t{0}), response.value("compact_revision", int64_t{0})};
  } catch (const nlohmann::json::exception& error) {
    return {error.what()};
  }
}

void CompareHashes(const Settings& settings, const EtcdMembers& voters, int64_t revision,
                   CheckResults* results) {
  const std::vector<std::string> environment = MakeClientEnvironment(settings);
  std::map<uint64_t, std::future<MemberHash>> requests;
  for (const auto& [id, member] : voters)
    requests[id] = std::async(std::launch::async, ReadHash, id, member, revision, environment);
  std::map<uint64_t, std::vector<std::string>> names_by_hash;
  std::set<int64_t> compactions;
  for (auto& [id, request] : requests) {
    const MemberHash found = request.get();
    if (found.error.empty()) {
      names_by_hash[found.hash].push_back(voters.at(id).name);
      compactions.insert(found.compact_revision);
    } else {
      results->unchecked.push_back(
          absl::StrCat("the keys of ", voters.at(id).name, " (", found.error,
                       "). Check that this machine can reach its client URL. If etcd needs a login or a "
                       "certificate, set etcdctl's variables, "
                       "such as ETCDCTL_USER. The adoption compares the keys in any case"));
    }
  }
  if (compactions.size() > 1) {
    results->unchecked.emplace_back(
        "the members' keys, because a compaction was under way. Run the check again");
  } else if (names_by_hash.size() > 1) {
    const auto append = [](std::string* out, const auto& group) {
      absl::StrAppend(out, group.first, " on ", absl::StrJoin(group.second, ", "));
    };
    results->obstacles.push_back(
        absl::StrCat("the members' keys differ at revision ", revision, ". The hash is ",
                     absl::StrJoin(names_by_hash, ", and ", append), ". Replace the damaged member in etcd"));
  }
}

}  // namespace

void CheckRunningMembers(const Settings& settings, const Report& own, CheckResults* results) {
  EtcdMembers voters;
  for (const auto& [id, member] : own.members) {
    if (member.is_learner) continue;
    const PeerProbe probe = ProbeMember(member);
    // The member's own etcd may have been stopped already.
    if (probe.error.empty() || (id == own.member_id && !probe.is_hung)) {
      voters[id] = member;
    } else {
      results->obstacles.push_back(absl::StrCat(
          "the voter ", member.name.empty() ? "that has never started" : member.name, " is unreachable (",
          probe.error, "), and an adoption needs every voter. ", probe.is_hung ? "Restart" : "Start",
          " it, or run `etcdctl member remove ", absl::Hex(id), "`"));
    }
  }
  if (voters.size() > 1) CompareHashes(settings, voters, own.revision, results);
}

}  // namespace keyway::etcd_flags
