// SPDX-License-Identifier: Apache-2.0
#include "setup/cluster_state.h"

#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "cli/context.h"
#include "keyway/site_name.h"
#include "output/quoting.h"

namespace keyway::ctl {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(KeyPair, certificate, key)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(CertificateHolder, hosts, client_port, peer_port, issued)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(CaPair, client, peer, client_crl, peer_crl)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(TrustBundle, cas, crls)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ClusterLink, path, is_file, trust)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ClusterState, token, config_dir, data_dir, client_port, peer_port, days,
                                   cas, signing_ca, crl_number, holders, revoked, probe_port, read_replicas,
                                   has_shared_file, primary_site, sites, leader_priorities, storage_engine,
                                   has_finished_rotation, source, targets, restored_members, ended_links,
                                   trust_version)

namespace {

constexpr size_t kCommonNameBytesMax = 64;

bool IsPlainName(std::string_view name) {
  return !name.empty() && std::isalnum(static_cast<unsigned char>(name.front())) != 0 &&
         std::ranges::all_of(
             name, [](unsigned char c) { return std::isalnum(c) != 0 || c == '-' || c == '_' || c == '.'; });
}

std::string NormalizeMemberHost(const std::string& text) {
  std::string host = text;
  if (host.size() > 2 && host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
  if (host.ends_with('.')) host.pop_back();
  absl::AsciiStrToLower(&host);
  const bool is_numeric = host.find_first_not_of("0123456789.") == std::string::npos;
  const bool is_dns_name =
      IsPlainName(host) && !is_numeric && host.size() <= 253 && host.find("..") == std::string::npos;
  if ((!IsIpAddress(host) && !is_dns_name) || host == "0.0.0.0" || host == "::") {
    throw std::runtime_error(
        QuoteForToml(text) +
        " is not a host name or an IP address that others can connect to. Leave out the scheme, "
        "user and port; `cluster init` takes --client-port and --peer-port");
  }
  return host;
}

void CheckSiteName(const std::string& site) {
  if (IsSiteName(site)) return;
  throw std::runtime_error("cannot name a site " + QuoteForToml(site) + ". Use " + kSiteNameSyntax);
}

}  // namespace

std::string MemberArgument::NameHost(std::string host) {
  if (!host.contains(':')) return host;
  std::ranges::replace(host, ':', '-');
  return "ip-" + host;
}

MemberArgument MemberArgument::Parse(const std::string& text) {
  const size_t equals = text.find('=');
  const bool has_name = equals != std::string::npos;
  std::vector<std::string> hosts = SplitCommas(has_name ? text.substr(equals + 1) : text);
  if (hosts.empty()) throw std::runtime_error(QuoteForToml(text) + " has no host. Write HOST or NAME=HOST");
  std::ranges::transform(hosts, hosts.begin(), NormalizeMemberHost);
  std::string name = has_name ? text.substr(0, equals) : NameHost(hosts.front());
  if (!IsPlainName(name) || name.size() > kCommonNameBytesMax) {
    throw std::runtime_error(
        "cannot name a member " + QuoteForToml(name) +
        ". Write NAME=HOST, with a name of up to 64 letters, digits, dots, hyphens and underscores");
  }
  return {.name = std::move(name), .has_own_name = has_name, .hosts = std::move(hosts)};
}

ClusterState ClusterState::Parse(const std::string& json) {
  nlohmann::json document = nlohmann::json::parse(json);
  if (document.at("format") < kFormat || document.at("format") > kFormatWithSplit) {
    throw std::runtime_error("it has format " + document.at("format").dump() +
                             ", which needs a newer keywayctl");
  }
  document.emplace("probe_port", 0);
  document.emplace("read_replicas", nlohmann::json::array());
  document.emplace("has_shared_file", false);
  document.emplace("primary_site", "");
  document.emplace("sites", nlohmann::json::object());
  document.emplace("leader_priorities", nlohmann::json::object());
  document.emplace("storage_engine", "lmdb");
  document.emplace("has_finished_rotation", false);
  document.emplace("source", ClusterLink());
  document.emplace("targets", nlohmann::json::array());
  document.emplace("ended_links", nlohmann::json::array());
  document.emplace("trust_version", 0);
  document.emplace("restored_members", nlohmann::json::array());
  auto state = document.get<ClusterState>();
  if (state.signing_ca >= state.cas.size()) throw std::runtime_error("it has no CA");
  return state;
}

std::string ClusterState::Serialize() const {
  nlohmann::json document = *this;
  document["format"] = sites.empty() && leader_priorities.empty() ? kFormat : kFormatWithSites;
  if (!source.path.empty() || !targets.empty() || !restored_members.empty())
    document["format"] = kFormatWithSplit;
  return document.dump(1) + "\n";
}

bool ClusterState::IsStandby(const std::string& name) const {
  return sites.contains(name) && sites.at(name) != primary_site;
}

void ClusterState::SetPrimarySite(const std::string& site) {
  CheckSiteName(site);
  for (const auto& [name, holder] : holders) {
    if (holder.is_member()) sites.emplace(name, site);
  }
  if (std::ranges::none_of(sites, [&](const auto& member) { return member.second == site; })) {
    throw std::runtime_error("no member belongs to the site " + QuoteForToml(site) +
                             ". Add its members with `keywayctl cluster add-host --site`");
  }
  primary_site = site;
}

void ClusterState::SetLeaderPriority(const std::string& argument) {
  const size_t equals = argument.find('=');
  int64_t priority = 0;
  if (equals == std::string::npos || !ParseInteger(argument.substr(equals + 1), 10, &priority).empty() ||
      priority < -1000 || priority > 1000) {
    throw std::runtime_error(
        "--leader-priority: expected NAME=NUMBER, with a number from -1000 to 1000, got " +
        QuoteForToml(argument));
  }
  const std::string name = argument.substr(0, equals);
  if (!GetHolder(name).is_member()) throw std::runtime_error(name + " is a client, and cannot lead");
  leader_priorities[name] = priority;
  if (priority == 0) leader_priorities.erase(name);
}

bool ClusterState::IsVoter(const std::string& name) const {
  const auto found = holders.find(name);
  return found != holders.end() && found->second.is_member() && !read_replicas.contains(name) &&
         !IsStandby(name);
}

size_t ClusterState::CountVoters() const {
  return static_cast<size_t>(
      std::ranges::count_if(holders, [this](const auto& holder) { return IsVoter(holder.first); }));
}

bool ClusterState::HasClient(const std::string& name) const {
  return holders.contains(name) && !holders.at(name).is_member();
}

bool ClusterState::HasMember(const MemberArgument& member, const std::string& site,
                             bool is_read_replica) const {
  const std::string& name = member.name;
  return holders.contains(name) && holders.at(name).hosts == member.hosts &&
         (site.empty() || (sites.contains(name) && sites.at(name) == site)) &&
         read_replicas.contains(name) == is_read_replica;
}

bool ClusterState::IsRevoked(const std::string& name) const {
  return !holders.contains(name) && std::ranges::any_of(revoked, [&](const std::string& certificate) {
    return ReadCertificateFacts(certificate).common_name == name;
  });
}

int ClusterState::GetRotationStep() const {
  if (cas.size() == 1) return has_finished_rotation ? 3 : 0;
  return signing_ca == 0 ? 1 : 2;
}

TrustBundle ClusterState::CollectClientTrust() const {
  TrustBundle trust;
  for (const CaPair& pair : cas) trust += {.cas = pair.client.certificate, .crls = pair.client_crl};
  return trust += source.trust;
}

std::string ClusterState::CollectServerCas() const {
  std::string pem;
  for (const CaPair& pair : cas) pem += pair.client.certificate;
  for (const ClusterLink& target : targets) pem += target.trust.cas;
  return pem;
}

void ClusterState::AddCas() {
  // The suffix distinguishes these CAs from those of other clusters and of earlier rotations.
  const std::string suffix = MakeRandomHex(4);
  cas.push_back({CreateCa("keyway client CA " + suffix), CreateCa("keyway peer CA " + suffix)});
  IssueCrls();
}

void ClusterState::IssueCrls() {
  ++crl_number;
  for (CaPair& pair : cas) {
    pair.client_crl = IssueCrl(pair.client, revoked, crl_number);
    pair.peer_crl = IssueCrl(pair.peer, revoked, crl_number);
  }
}

void ClusterState::AddMember(const MemberArgument& member, const std::string& site) {
  CheckSiteName(site);
  if (!site.empty() && primary_site.empty()) {
    throw std::runtime_error("the existing members have no site name. Name their site with --primary-site");
  }
  const auto& [name, has_own_name, hosts] = member;
  for (const auto& [other, holder] : holders) {
    if (holder.is_member() && holder.hosts.front() == hosts.front()) {
      throw std::runtime_error(
          "the host " + hosts.front() + " already belongs to the member " + other +
          ". Each member needs its own host, such as 127.0.0.1 and 127.0.0.2 on one machine");
    }
  }
  AddHolder(name, hosts);
  if (!primary_site.empty()) sites[name] = site.empty() ? primary_site : site;
}

void ClusterState::ReplaceMember(const std::string& name, const MemberArgument& replacement) {
  const ClusterState before = *this;
  Revoke(name);
  AddMember(replacement, before.sites.contains(name) ? before.sites.at(name) : "");
  if (before.read_replicas.contains(name)) read_replicas.insert(replacement.name);
  if (before.leader_priorities.contains(name))
    leader_priorities[replacement.name] = before.leader_priorities.at(name);
}

void ClusterState::AddClient(const std::string& name) {
  const bool has_bad_byte =
      std::ranges::any_of(name, [](unsigned char c) { return c < ' ' || c == 0x7f || c == '/'; });
  if (name.empty() || name.front() == '.' || has_bad_byte) {
    throw std::runtime_error(
        "cannot name a client " + QuoteForToml(name) +
        ": the name is also a directory name, so it must not be empty, start with a dot, or contain "
        "a slash or a control character");
  }
  AddHolder(name, {});
}

void ClusterState::AddHolder(const std::string& name, std::vector<std::string> hosts) {
  if (!holders.emplace(name, CertificateHolder{.hosts = std::move(hosts)}).second) {
    throw std::runtime_error(
        "a member or client named " + QuoteForToml(name) +
        " exists already. Choose another name, or use `cluster renew` for a new certificate");
  }
  Renew(name);
}

const CertificateHolder& ClusterState::GetHolder(const std::string& name) const {
  const auto found = holders.find(name);
  if (found != holders.end()) return found->second;
  std::string names;
  for (const auto& holder : holders) names.append(names.empty() ? "" : ", ").append(holder.first);
  throw std::runtime_error(
      "no member or client is named " + QuoteForToml(name) + ". The names are: " + names +
      (source.path.empty() ? "" : ". For a client of the source, use the source's --dir"));
}

void ClusterState::Renew(const std::string& name) {
  CertificateHolder holder = GetHolder(name);
  const CaPair& ca = cas[signing_ca];
  // A member's certificate from the client CA lacks clientAuth, so it cannot log in as a user.
  holder.client_port = IssueCertificate(
      ca.client, {name, holder.is_member() ? "serverAuth" : "clientAuth", holder.hosts, days});
  holder.issued.push_back(holder.client_port.certificate);
  if (holder.is_member()) {
    holder.peer_port = IssueCertificate(ca.peer, {name, "serverAuth,clientAuth", holder.hosts, days});
    holder.issued.push_back(holder.peer_port.certificate);
  }
  holders.at(name) = std::move(holder);
}

void ClusterState::RenewAll() {
  for (const auto& holder : holders) Renew(holder.first);
}

void ClusterState::Revoke(const std::string& name) {
  const CertificateHolder& holder = GetHolder(name);
  revoked.insert(revoked.end(), holder.issued.begin(), holder.issued.end());
  read_replicas.erase(name);
  restored_members.erase(name);
  sites.erase(name);
  leader_priorities.erase(name);
  holders.erase(name);
  IssueCrls();
}

void ClusterState::RotateCas() {
  if (cas.size() == 1) {
    AddCas();
  } else if (signing_ca == 0) {
    signing_ca = 1;
    RenewAll();
  } else {
    cas.erase(cas.begin());
    signing_ca = 0;
    has_finished_rotation = true;
  }
}

}  // namespace keyway::ctl
