// SPDX-License-Identifier: Apache-2.0
//
// Merges the members' closed prefixes, and has the rules for them. A closed prefix is a note. A client that still uses it
// is a finding, and so is a member that has not applied it.
#include "doctor/closed_prefixes.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <functional>
#include <set>
#include <string_view>
#include <utility>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

using PrefixStatus = keywaypb::ClosedPrefixStatus;

constexpr char kReopenedState[] = "reopened";
constexpr char kClosedCountMetric[] = "keyway_closed_prefixes";
constexpr size_t kNamedItemsMax = 3, kNotedPrefixesMax = 10;

std::string ReadHexField(const Json& object, const char* name) {
  const std::string hex = object.at(name).get<std::string>();
  std::string bytes;
  for (size_t i = 0; i + 1 < hex.size(); i += 2) {
    uint8_t byte = 0;
    std::from_chars(hex.data() + i, hex.data() + i + 2, byte, 16);
    bytes.push_back(static_cast<char>(byte));
  }
  return bytes;
}

PrefixStatus ReadClosedPrefix(const Json& from) {
  PrefixStatus status;
  status.set_prefix(ReadHexField(from, "prefix_hex"));
  status.set_state(from.at("state").get<std::string>());
  status.set_revision(from.at("revision").get<int64_t>());
  status.set_keys(from.at("keys").get<int64_t>());
  status.set_has_more_clients(from.value("has_more_clients", false));
  for (const Json& given : from.at("clients")) {
    PrefixStatus::Client* const client = status.add_clients();
    client->set_user(ReadHexField(given, "user_hex"));
    client->set_address(given.at("address").get<std::string>());
    client->set_requests(given.at("requests").get<int64_t>());
    client->set_seconds_ago(given.at("seconds_ago").get<int64_t>());
  }
  return status;
}

void AddRefusedClients(const PrefixStatus& from, PrefixStatus* out) {
  out->set_has_more_clients(out->has_more_clients() || from.has_more_clients());
  for (const PrefixStatus::Client& client : from.clients()) {
    const auto same = std::ranges::find_if(*out->mutable_clients(), [&](const PrefixStatus::Client& other) {
      return other.user() == client.user() && other.address() == client.address();
    });
    if (same == out->mutable_clients()->end()) {
      *out->add_clients() = client;
      continue;
    }
    same->set_requests(same->requests() + client.requests());
    same->set_seconds_ago(std::min(same->seconds_ago(), client.seconds_ago()));
  }
}

// Users choose prefixes and names. A terminal must not act on them, and a backtick would mark a command.
std::string EscapeUserText(std::string_view bytes) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text;
  for (const char character : bytes) {
    const auto byte = static_cast<uint8_t>(character);
    if (byte >= ' ' && byte <= '~' && character != '`' && character != '\\') {
      text.push_back(character);
    } else {
      text.append({'\\', 'x', kDigits[byte >> 4], kDigits[byte & 15]});
    }
  }
  return text;
}

std::string ShowAmount(int64_t count, const std::string& noun) {
  return std::to_string(count) + " " + noun + (count == 1 ? "" : "s");
}

std::string JoinFirstItems(std::vector<std::string> items, const char* between, bool has_more = false) {
  const size_t rest = items.size() - std::min(items.size(), kNamedItemsMax);
  items.resize(items.size() - rest);
  if (has_more) items.emplace_back(items.empty() ? "unlisted clients" : "and others");
  if (!has_more && rest != 0) items.push_back("and " + std::to_string(rest) + " more");
  return Joined(items, between);
}

std::string NameRefusedClient(const PrefixStatus::Client& client) {
  const std::string address = client.address().empty() ? "an unknown address" : client.address();
  return EscapeUserText(client.user().empty() ? address : "user " + client.user() + " at " + address);
}

std::string DescribeRefusals(const PrefixStatus& status) {
  std::vector<std::string> clients;
  for (const PrefixStatus::Client& client : status.clients()) {
    clients.push_back(NameRefusedClient(client) + " (" + ShowAmount(client.requests(), "request") +
                      ", the last " + std::to_string(client.seconds_ago()) + " s ago)");
  }
  return "the closed prefix " + EscapeUserText(status.prefix()) + " to " +
         JoinFirstItems(std::move(clients), ", ", status.has_more_clients());
}

// The rules are replicated, so they give one finding for the cluster.
void CheckRefusedClients(const Survey& survey, Diagnosis* diagnosis) {
  std::vector<std::string> uses, refusing_members;
  std::string client;
  for (const PrefixStatus& status : survey.closed_prefixes) {
    if (status.state() == kReopenedState || (status.clients().empty() && !status.has_more_clients()))
      continue;
    uses.push_back(DescribeRefusals(status));
    if (client.empty() && !status.clients().empty()) client = NameRefusedClient(status.clients(0));
  }
  // Only an administrator receives the names, and only from the members that reach each other.
  for (const MemberView& member : survey.members) {
    if (member.Count("keyway_closed_prefix_clients") > 0) refusing_members.push_back(member.name());
  }
  if (uses.empty() && refusing_members.empty()) return;
  diagnosis->Add(
      Cause::kClosedPrefixInUse, "cluster",
      uses.empty() ? "refuses a closed prefix to clients of " + Joined(refusing_members, ", ")
                   : "refuses " + JoinFirstItems(std::move(uses), "; "),
      "List the clients as root with `keywayctl prefix list`. Point each at the prefix's new cluster, or "
      "stop it. This finding ends a minute after the last refusal. If the prefix was closed by mistake, "
      "read the way back in /usr/share/doc/keyway/operate/split-cluster.md",
      client);
}

// A member that has not applied a closing still serves the prefix to serializable reads and watches.
void CheckRuleLag(const Survey& survey, const MemberView& member, Diagnosis* diagnosis) {
  std::vector<std::string> changes;
  for (const PrefixStatus& status : survey.closed_prefixes) {
    if (std::ranges::count(status.lagging_members(), member.member.id()) != 0)
      changes.push_back(EscapeUserText(status.prefix()) + " is " + status.state());
  }
  if (changes.empty()) return;
  const std::string text = "has not yet applied that " + JoinFirstItems(std::move(changes), ", ");
  // Another finding can hide this one as its consequence, so the note is always added. A standby lags by design.
  diagnosis->AddNote(member.name(), text);
  if (member.is_standby || diagnosis->Has(Cause::kMemberLagging, member.name())) return;
  diagnosis->Add(
      Cause::kMemberLagging, member.name(), text,
      "Wait until it has caught up, before any client uses the prefix's new cluster. If it does not, "
      "check its disk and its network to the leader");
}

// The metrics also cover the members that sent no report, and callers who may not see the prefixes.
void NoteClosedCounts(const Survey& survey, Diagnosis* diagnosis) {
  std::map<std::string, std::string> groups;
  for (const MemberView& member : survey.members) {
    if (member.HasMetric(kClosedCountMetric))
      groups[std::to_string(std::llround(member.Count(kClosedCountMetric)))] += " " + member.name();
  }
  if (groups.size() > 1) {
    diagnosis->AddNote(
        "cluster", "has members that differ in their number of closed prefixes (" + ListGroups(groups) + ")");
  } else if (survey.closed_prefixes.empty() && !groups.empty() && !groups.contains("0")) {
    diagnosis->AddNote("cluster", "has closed prefixes. List them as root with `keywayctl prefix list`");
  }
}

void NoteClosedPrefixes(const Survey& survey, Diagnosis* diagnosis) {
  size_t count = 0;
  for (const PrefixStatus& status : survey.closed_prefixes) {
    if (status.state() == kReopenedState) continue;
    if (++count > kNotedPrefixesMax)
      return diagnosis->AddNote("cluster",
                                "has more closed prefixes. List them with `keywayctl prefix list`");
    diagnosis->AddNote(
        "cluster", "closed the prefix " + EscapeUserText(status.prefix()) + " at revision " +
                       std::to_string(status.revision()) +
                       (status.state() == "purged" ? ", and has purged it"
                                                   : ", and keeps its " + ShowAmount(status.keys(), "key")));
  }
}

}  // namespace

void ClosedPrefixMerger::AddReport(uint64_t member_id, const Json& report) {
  if (!report.contains("closed_prefixes")) return;
  Member member;
  member.id = member_id;
  member.applied_index = report.at("status").at("raft_applied_index").get<uint64_t>();
  member.is_complete = !report.value("has_more_closed_prefixes", false);
  for (const Json& given : report.at("closed_prefixes")) {
    const PrefixStatus status = ReadClosedPrefix(given);
    member.prefixes[status.prefix()] = status;
  }
  const auto place =
      std::ranges::upper_bound(members_, member.applied_index, std::greater<>(), &Member::applied_index);
  members_.insert(place, std::move(member));
}

PrefixStatus ClosedPrefixMerger::MergePrefix(const std::string& prefix) const {
  PrefixStatus merged;
  merged.set_prefix(prefix);
  for (const Member& member : members_) {
    const auto found = member.prefixes.find(prefix);
    const bool has_rule = found != member.prefixes.end();
    if (!has_rule && !member.is_complete) continue;
    const std::string state = has_rule ? found->second.state() : kReopenedState;
    const int64_t revision = has_rule ? found->second.revision() : 0;
    if (merged.state().empty()) {
      merged.set_state(state);
      merged.set_revision(revision);
      merged.set_keys(has_rule ? found->second.keys() : 0);
    } else if (state != merged.state() || revision != merged.revision()) {
      merged.add_lagging_members(member.id);
    }
    if (has_rule) AddRefusedClients(found->second, &merged);
  }
  std::ranges::stable_sort(*merged.mutable_clients(), std::greater<>(), &PrefixStatus::Client::requests);
  return merged;
}

std::vector<PrefixStatus> ClosedPrefixMerger::Merge() const {
  std::set<std::string> prefixes;
  for (const Member& member : members_) {
    for (const auto& item : member.prefixes) prefixes.insert(item.first);
  }
  std::vector<PrefixStatus> merged;
  merged.reserve(prefixes.size());
  for (const std::string& prefix : prefixes) merged.push_back(MergePrefix(prefix));
  return merged;
}

void CheckClosedPrefixes(const Survey& survey, Diagnosis* diagnosis) {
  CheckRefusedClients(survey, diagnosis);
  NoteClosedPrefixes(survey, diagnosis);
  NoteClosedCounts(survey, diagnosis);
  for (const MemberView& member : survey.members) CheckRuleLag(survey, member, diagnosis);
}

}  // namespace keyway::doctor
