// SPDX-License-Identifier: Apache-2.0
#include "adoption/etcd_cluster.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <ranges>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"

namespace keyway::etcd_flags {
namespace {

using Json = nlohmann::json;

constexpr std::string_view kV2MembersRoot = "/0/members/", kV2VersionKey = "/0/version";
constexpr uint32_t kV2RequestField = 2, kVersionRequestField = 1300, kAttributesRequestField = 1301;

uint64_t ParseHexNumber(std::string_view text) {
  return std::strtoull(std::string(text).c_str(), nullptr, 16);
}

std::vector<std::string> ReadTexts(const Json& object, const char* key) {
  const auto found = object.find(key);
  return found == object.end() || found->is_null() ? std::vector<std::string>()
                                                   : found->get<std::vector<std::string>>();
}

EtcdMember ParseMember(const Json& member) {
  return {member.value("name", ""), ReadTexts(member, "peerURLs"), member.value("isLearner", false),
          ReadTexts(member, "clientURLs")};
}

const std::map<std::string, std::string>& GetBucket(const EtcdBuckets& buckets, const std::string& name) {
  static const std::map<std::string, std::string> kEmpty;
  const auto found = buckets.find(name);
  return found == buckets.end() ? kEmpty : found->second;
}

std::string GetItem(const EtcdBuckets& buckets, const std::string& bucket, const std::string& key) {
  const auto& items = GetBucket(buckets, bucket);
  return items.contains(key) ? items.at(key) : "";
}

// A promotion in etcd 3.5 may be missing from the bucket, so a member is a voter if Raft's configuration says so. After a
// restore, that configuration still has the previous cluster's IDs.
EtcdCluster ReadDatabaseMembers(const EtcdBuckets& buckets) {
  EtcdCluster cluster;
  for (const auto& [key, unused] : GetBucket(buckets, "members_removed"))
    cluster.removals[ParseHexNumber(key)] = 0;
  for (const auto& [key, text] : GetBucket(buckets, "members")) {
    const uint64_t id = ParseHexNumber(key);
    if (!cluster.removals.contains(id)) cluster.members[id] = ParseMember(Json::parse(text));
  }
  if (const std::string configuration = GetItem(buckets, "meta", "confState"); !configuration.empty()) {
    for (const uint64_t id : Json::parse(configuration).value("voters", std::vector<uint64_t>())) {
      if (cluster.members.contains(id)) cluster.members[id].is_learner = false;
    }
  }
  return cluster;
}

// Returns the children of the v2 directory at this path, or null.
const Json& FindChildren(const Json& root, std::initializer_list<const char*> path) {
  static const Json kNone;
  const Json* children = &root.at("Children");
  for (const char* name : path)
    children = children->contains(name) ? &children->at(name).at("Children") : &kNone;
  return *children;
}

// Reads all nodes but those below /0. The users of the v2 API are below /2, and their changes count too.
V2Store ReadV2Nodes(const Json& store) {
  V2Store nodes(store.value("CurrentIndex", uint64_t{0}));
  std::vector<std::pair<std::string, const Json*>> pending;
  for (const auto& top : store.at("Root").at("Children").items()) {
    if (top.key() != "0") pending.emplace_back("/" + top.key(), &top.value());
  }
  while (!pending.empty()) {
    const std::string path = std::move(pending.back().first);
    const Json& node = *pending.back().second;
    pending.pop_back();
    for (const auto& child : node.at("Children").items())
      pending.emplace_back(path + "/" + child.key(), &child.value());
    absl::Time expiry;  // Go writes the year 1 for a key that does not expire.
    const bool expires =
        absl::ParseTime(absl::RFC3339_full, node.value("ExpireTime", ""), &expiry, nullptr) &&
        expiry > absl::UnixEpoch();
    nodes.SetNode(path, {.is_directory = !node.at("Children").is_null(),
                         .value = node.value("Value", ""),
                         .modified_index = node.value("ModifiedIndex", uint64_t{0}),
                         .expiry = expires ? expiry : absl::InfiniteFuture()});
  }
  return nodes;
}

EtcdCluster ParseV2Store(std::string_view text) {
  const Json store = Json::parse(text);
  const Json& root = store.at("Root");
  EtcdCluster cluster;
  for (const auto& removed : FindChildren(root, {"0", "removed_members"}).items())
    cluster.removals[ParseHexNumber(removed.key())] = 0;
  for (const auto& member : FindChildren(root, {"0", "members"}).items()) {
    Json attributes = Json::object();
    for (const Json& part : member.value().at("Children"))
      attributes.update(Json::parse(part.at("Value").get<std::string>()));
    cluster.members[ParseHexNumber(member.key())] = ParseMember(attributes);
  }
  cluster.v2_store = ReadV2Nodes(store);
  return cluster;
}

// Returns nothing if the snapshot's file is missing or damaged.
std::optional<EtcdCluster> ReadSnapFile(const std::string& directory, EtcdPosition snapshot) {
  MappedFile file;
  if (file.Open(absl::StrCat(directory, "/", absl::Hex(snapshot.term, absl::kZeroPad16), "-",
                             absl::Hex(snapshot.index, absl::kZeroPad16), ".snap")) != 0) {
    return std::nullopt;
  }
  const MessageFields envelope(file.bytes());
  const std::string_view contents = envelope.bytes[2];
  if (contents.empty() || kw_crc32c(0, contents.data(), contents.size()) != envelope.numbers[1])
    return std::nullopt;
  return ParseV2Store(MessageFields(contents).bytes[1]);
}

// A change that etcd would reject has no effect.
void ApplyMemberChange(const EtcdEntry& entry, uint64_t learners_max, EtcdCluster* cluster) {
  constexpr uint64_t kRemove = 1, kUpdate = 2;
  const MessageFields change(entry.data);
  const uint64_t kind = change.numbers[2], id = change.numbers[3];
  EtcdMembers& members = cluster->members;
  if (cluster->removals.contains(id)) return;
  if (kind == kRemove) {
    if (members.erase(id) == 0) return;
    cluster->removals[id] = entry.position.index;
    cluster->v2_store.CountChanges(2);  // etcd deletes the member, and records its ID.
    return;
  }
  const Json context = Json::parse(change.bytes[4]);
  const EtcdMember given = ParseMember(context);
  const bool has_taken_url = std::ranges::any_of(members, [&](const auto& other) {
    const std::vector<std::string>& urls = other.second.peer_urls;
    return other.first != id && std::ranges::find_first_of(urls, given.peer_urls) != urls.end();
  });
  const auto learners =
      static_cast<uint64_t>(std::ranges::count_if(members | std::views::values, &EtcdMember::is_learner));
  if (kind == kUpdate) {
    if (!members.contains(id) || has_taken_url) return;
    members[id].peer_urls = given.peer_urls;
  } else if (context.value("isPromote", false)) {
    if (!members.contains(id) || !std::exchange(members[id].is_learner, false)) return;
  } else if (has_taken_url || (given.is_learner && learners >= learners_max) ||
             !members.emplace(id, given).second) {
    return;
  }
  cluster->v2_store.CountChanges(1);
}

void PublishMember(uint64_t id, const EtcdMember& attributes, EtcdCluster* cluster) {
  const auto member = cluster->members.find(id);
  if (member == cluster->members.end()) return;
  member->second.name = attributes.name;
  member->second.client_urls = attributes.client_urls;
  cluster->v2_store.CountChanges(1);
}

void ApplyV2Request(std::string_view message, EtcdCluster* cluster) {
  const MessageFields request(message);
  const std::string_view method = request.bytes[2], path = request.bytes[3];
  if (!path.starts_with("/0/")) return cluster->v2_store.Apply(message);
  if (method == "PUT" && path == kV2VersionKey) cluster->v2_store.CountChanges(1);
  if (method == "PUT" && path.starts_with(kV2MembersRoot) && path.ends_with("/attributes")) {
    PublishMember(ParseHexNumber(path.substr(kV2MembersRoot.size())),
                  ParseMember(Json::parse(request.bytes[4])), cluster);
  }
}

void ApplyClusterEntry(const EtcdEntry& entry, uint64_t learners_max, EtcdCluster* cluster) {
  if (entry.changes_members) return ApplyMemberChange(entry, learners_max, cluster);
  VisitMessageFields(entry.data, [&](uint32_t field, uint64_t, std::string_view bytes) {
    if (field == kV2RequestField) {
      // The entry is either the request itself, whose field 2 is the method, or an envelope for it.
      const bool is_bare = bytes == "PUT" || bytes == "POST" || bytes == "DELETE" || bytes == "SYNC";
      ApplyV2Request(is_bare ? std::string_view(entry.data) : bytes, cluster);
    } else if (field == kVersionRequestField) {
      cluster->v2_store.CountChanges(1);
    } else if (field == kAttributesRequestField) {
      const MessageFields request(bytes);
      EtcdMember attributes;
      VisitMessageFields(request.bytes[2], [&attributes](uint32_t part, uint64_t, std::string_view text) {
        if (part == 1) attributes.name = text;
        if (part == 2) attributes.client_urls.emplace_back(text);
      });
      PublishMember(request.numbers[1], attributes, cluster);
    }
  });
}

// Returns the v2 store from which the WAL continues, and sets `index` to its last entry.
std::optional<EtcdCluster> FindV2Start(const std::string& snap_dir, const EtcdWal& wal, uint64_t* index) {
  const uint64_t first = wal.entries.empty() ? wal.last.index + 1 : wal.entries.front().position.index;
  for (const EtcdPosition& snapshot : std::views::reverse(wal.snapshots)) {
    if (snapshot.index + 1 < first) break;
    *index = snapshot.index;
    if (std::optional<EtcdCluster> cluster = ReadSnapFile(snap_dir, snapshot)) return cluster;
  }
  *index = 0;
  return first == 1 ? std::optional(EtcdCluster()) : std::nullopt;
}

}  // namespace

uint64_t ReadMinorVersion(const EtcdBuckets& buckets) {
  const std::string version = GetItem(buckets, "cluster", "clusterVersion");
  return version.starts_with("3.") ? std::strtoull(&version[2], nullptr, 10) : 0;
}

absl::StatusOr<EtcdCluster> RecoverEtcdCluster(const EtcdClusterSources& sources, const EtcdWal& wal) {
  // A cluster that has just begun has no version, and is still in its first WAL file.
  const uint64_t version = ReadMinorVersion(sources.buckets);
  const bool is_3_5 = version == 5;
  try {
    uint64_t index = 0;
    std::optional<EtcdCluster> cluster;
    if (is_3_5 || version == 0) cluster = FindV2Start(sources.snap_dir, wal, &index);
    if (!cluster.has_value() && is_3_5)
      return absl::DataLossError("no intact .snap file in " + sources.snap_dir +
                                 " fits etcd's WAL, so the members are unknown");
    if (!cluster.has_value()) {
      cluster = ReadDatabaseMembers(sources.buckets);
      index = sources.applied_index;
    }
    for (const EtcdEntry& entry : wal.entries) {
      if (entry.position.index > index) ApplyClusterEntry(entry, sources.learners_max, &*cluster);
    }
    return *std::move(cluster);
  } catch (const Json::exception& error) {
    return absl::DataLossError(absl::StrCat("etcd's member list is damaged: ", error.what()));
  }
}

bool IsV3Request(const EtcdEntry& entry) {
  return !entry.changes_members && !entry.data.empty() &&
         MessageFields(entry.data).bytes[kV2RequestField].empty();
}

}  // namespace keyway::etcd_flags
