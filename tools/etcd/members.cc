// SPDX-License-Identifier: Apache-2.0
//
// Derives [cluster] from the --initial-* and discovery flags.
//
// As in etcd, these flags cannot break a member that already has data. If they are missing or unusable at a restart,
// the values of the previous start apply. The kernel then takes the membership from its own data.
#include <algorithm>
#include <set>

#include "draft.h"

namespace keyway::etcd_flags {
namespace {

Member* FindMember(std::vector<Member>* members, const std::string& name) {
  const auto found =
      std::find_if(members->begin(), members->end(), [&](const Member& one) { return one.name == name; });
  return found == members->end() ? nullptr : &*found;
}

// Like etcd, a member that listens on 0.0.0.0 and advertises the default advertises the host's address instead.
std::vector<std::string> OwnPeerUrls(const Draft& draft, const std::string& default_address) {
  constexpr std::string_view kFlag = "initial-advertise-peer-urls", kWildcard = "://0.0.0.0:";
  std::string listen = draft.settings.List("listen-peer-urls").front();
  const size_t at = listen.find(kWildcard);
  if (draft.settings.Value(kFlag) != FindFlag(kFlag)->fallback || at == std::string::npos ||
      default_address.empty()) {
    return draft.settings.List(kFlag);
  }
  return {listen.replace(at, kWildcard.size(), "://" + default_address + ":")};
}

// etcd's sample files spell out the default, which etcd then replaces by this member.
bool HasInitialCluster(const Draft& draft) {
  const bool is_default = draft.settings.Value("initial-cluster") == "default=http://localhost:2380";
  return draft.settings.IsGiven("initial-cluster") && !(is_default && draft.name != "default");
}

void CheckDiscoveryFlags(Draft* draft) {
  const Settings& settings = draft->settings;
  if (settings.IsGiven("discovery-endpoints") != settings.IsGiven("discovery-token")) {
    draft->Fail("--discovery-endpoints and --discovery-token must be set together");
  }
  if (settings.IsGiven("discovery-endpoints") &&
      (HasInitialCluster(*draft) || settings.IsGiven("discovery-srv"))) {
    draft->Fail("choose only one of --initial-cluster, --discovery-endpoints and --discovery-srv");
  }
  if (settings.IsGiven("discovery-srv") && HasInitialCluster(*draft)) {
    draft->Warn("discovery-srv", "ignored: " + draft->Source("initial-cluster") + " takes precedence");
  }
}

// Returns nothing if --initial-cluster is unusable.
std::vector<Member> ListedMembers(Draft* draft, bool is_initialized) {
  std::vector<Member> members;
  std::string why = ParseMembers(draft->settings.Value("initial-cluster"), &members);
  const Member* const self = FindMember(&members, draft->name);
  if (why.empty() && self == nullptr) why = "it has no member " + Quoted(draft->name) + "; check --name";
  if (!why.empty() || self == nullptr) {
    if (is_initialized) {
      draft->Warn("initial-cluster", "ignored, because this member already has data: " + why);
    } else {
      draft->Reject("initial-cluster", why);
    }
    return {};
  }
  const std::vector<std::string> advertised = draft->settings.List("initial-advertise-peer-urls");
  if (draft->settings.IsGiven("initial-advertise-peer-urls") &&
      !std::is_permutation(advertised.begin(), advertised.end(), self->urls.begin(), self->urls.end())) {
    draft->Warn("initial-advertise-peer-urls",
                "ignored: --initial-cluster lists this member at " + Join(self->urls, ','));
  }
  return members;
}

// The records have hosts and no names, and all members must know each other by the same names.
std::vector<Member> DnsMembers(Draft* draft, const Discovered& found) {
  if (found.own_name.empty()) {
    draft->Fail(draft->Source("discovery-srv") + ": " + found.error);
    return {};
  }
  for (const std::string& host : found.skipped) {
    draft->Warn("discovery-srv", "the SRV target " + host + " has no address and does not become a member");
  }
  if (draft->settings.IsGiven("name") && found.own_name != draft->name) {
    draft->Warn("name", "members from DNS are named after their hosts; this member is " + found.own_name);
  }
  draft->name = found.own_name;
  draft->toml.Set("node", "name", Quoted(draft->name), draft->Source("discovery-srv"));
  draft->plan.from_dns = found;
  return found.members;
}

// Returns the members of a restart whose flags list none.
std::vector<Member> RememberedMembers(Draft* draft, const History& history) {
  if (!history.from_dns.members.empty()) return DnsMembers(draft, history.from_dns);
  const std::vector<std::string> own_urls = draft->settings.List("initial-advertise-peer-urls");
  std::vector<Member> members;
  const bool is_known = ParseMembers(history.last_start.members, &members).empty();
  if (Member* const self = FindMember(&members, draft->name); is_known && self != nullptr) {
    if (draft->settings.IsGiven("initial-advertise-peer-urls")) self->urls = own_urls;
    return members;
  }
  // The other members are unknown here, so this list must never bootstrap a cluster.
  if (members.size() > 1 || HasInitialCluster(*draft) || draft->settings.IsGiven("discovery-srv") ||
      draft->settings.IsGiven("discovery-endpoints")) {
    draft->plan.initial_cluster.state = "existing";
  }
  return {{draft->name, own_urls}};
}

// Sets `source` to the flag that the members come from.
std::vector<Member> ChooseMembers(Draft* draft, const Outside& outside, std::string* source) {
  const bool is_initialized = outside.history.is_initialized;
  if (HasInitialCluster(*draft)) {
    *source = draft->Source("initial-cluster");
    std::vector<Member> members = ListedMembers(draft, is_initialized);
    if (!members.empty() || !is_initialized) return members;
  }
  if (is_initialized) {
    *source = "from an earlier start";
    return RememberedMembers(draft, outside.history);
  }
  if (draft->settings.IsGiven("discovery-srv")) {
    *source = draft->Source("discovery-srv");
    return DnsMembers(draft, outside.discover(draft->settings, draft->plan.data_dir));
  }
  draft->plan.needs_discovery_service = draft->settings.IsGiven("discovery-endpoints");
  if (draft->plan.needs_discovery_service && draft->plan.initial_cluster.state == "existing") {
    draft->Fail("--discovery-endpoints only creates new clusters. To join one, set --initial-cluster");
  }
  *source = draft->Source("initial-advertise-peer-urls");
  return {{draft->name, OwnPeerUrls(*draft, outside.default_address)}};
}

void TakeToken(Draft* draft, const Outside& outside) {
  const History& history = outside.history;
  const std::string_view flag =
      draft->settings.IsGiven("discovery-token") ? "discovery-token" : "initial-cluster-token";
  const std::string file =
      (outside.member_dir.empty() ? MemberDirOf(draft->settings) : outside.member_dir) + "/" + kTokenFile;
  std::string token = draft->settings.Value(flag), source = draft->Source(flag);
  if (!draft->settings.IsGiven(flag) && !history.last_start.token.empty()) token = history.last_start.token;
  if (history.accepted_token.has_value() && *history.accepted_token != token) {
    if (draft->settings.IsGiven(flag)) draft->Warn(flag, "ignored: the cluster uses the token in " + file);
    token = *history.accepted_token;
    source = file;
  }
  draft->plan.initial_cluster.token = token;
  draft->plan.saves_token = draft->settings.has_agreed_token;
  draft->toml.Set("cluster", "token", Quoted(token), source);
  // With a token file, an empty node adopts the token of whoever connects. With auto it must know the token itself.
  if (draft->plan.initial_cluster.state != "auto" && draft->PluginOf("transport") == "transport-tcp")
    draft->toml.Set("transport", "token_file", Quoted(file), "");
}

// Returns the other names under which the cluster may know each member. See protocol::Start.
std::vector<Member> FindAliases(const Outside& outside, const std::vector<Member>& members) {
  constexpr size_t kUrlsMax = 32;  // The kernel's limit for one member.
  std::set<std::string> seen;
  for (const Member& member : members) seen.insert(member.urls.begin(), member.urls.end());
  std::vector<Member> aliases;
  for (const Member& member : members) {
    std::vector<std::string>& found = aliases.emplace_back(Member{member.name, {}}).urls;
    for (const std::string& url : member.urls) {
      for (const std::string& alias : outside.find_aliases(url)) {
        if (member.urls.size() + found.size() < kUrlsMax && seen.insert(alias).second) found.push_back(alias);
      }
    }
  }
  return aliases;
}

}  // namespace

std::string ParseMembers(const std::string& text, std::vector<Member>* out) {
  constexpr size_t kPartsMax = 2048;
  const std::vector<std::string> parts = Split(text, ',');
  if (parts.empty() || parts.size() > kPartsMax) return "expected 1 to 2048 entries of the form NAME=URL";
  std::set<std::string> seen;
  for (const std::string& part : parts) {
    const size_t equals = part.find('=');
    if (equals == std::string::npos) return "expected NAME=URL, got " + Quoted(part);
    std::string name = part.substr(0, equals), url = part.substr(equals + 1);
    if (const std::string why = NormalizeUrl(&url); !why.empty())
      return Quoted(part).append(": ").append(why);
    if (!seen.insert(url).second) return "it lists the URL " + url + " twice";
    if (name.empty()) name = "unstarted " + url;  // `member add` prints no name for a member that never ran.
    if (Member* const known = FindMember(out, name)) {
      known->urls.push_back(url);
    } else {
      out->push_back({name, {url}});
    }
  }
  return "";
}

std::string FormatMembers(const std::vector<Member>& members) {
  std::vector<std::string> parts;
  for (const Member& member : members) {
    for (const std::string& url : member.urls) parts.push_back(member.name + "=" + url);
  }
  return Join(parts, ',');
}

void TakeMembers(Draft* draft, const Outside& outside) {
  constexpr std::string_view kStateFlag = "initial-cluster-state";
  const History& history = outside.history;
  InitialCluster& initial = draft->plan.initial_cluster;
  CheckDiscoveryFlags(draft);
  if (draft->failure.exit_code != 0) return;
  const std::string& last_state = history.last_start.state;
  const bool keeps_state =
      !draft->settings.IsGiven(kStateFlag) && (last_state == "existing" || last_state == "auto");
  initial.state = keeps_state ? last_state : draft->settings.Value(kStateFlag);
  std::string source;
  std::vector<Member> members = ChooseMembers(draft, outside, &source);
  const Member* const self = FindMember(&members, draft->name);
  if (self == nullptr) return draft->Fail("the initial cluster has no member " + Quoted(draft->name));
  draft->own_peer_urls = self->urls;
  initial.members = FormatMembers(members);
  if (initial.state != "new") {
    draft->toml.Set("cluster", "state", Quoted(initial.state), draft->Source(kStateFlag));
  }
  if (initial.state == "existing" && !draft->settings.has_exact_members) {
    const bool may_be_joining = !history.accepted_token.has_value() && members.size() > 1;
    if (may_be_joining && outside.find_aliases != nullptr)
      draft->plan.aliases = FindAliases(outside, members);
  }
  for (const Member& member : members) {
    draft->toml.Set("cluster.members", member.name, Quoted(member.urls), source);
  }
  draft->SetList("transport", "listen_urls", "listen-peer-urls");
  TakeToken(draft, outside);
}

}  // namespace keyway::etcd_flags
