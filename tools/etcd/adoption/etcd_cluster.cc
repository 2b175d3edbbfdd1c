// SPDX-License-Identifier: Apache-2.0
#include "adoption/etcd_cluster.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <ranges>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"

namespace keyway::etcd_flags {
namespace {

using Json = nlohmann::json;

constexpr std::string_view kV2KeysRoot = "/1", kV2MembersRoot = "/0/members/";
constexpr uint32_t kV2RequestField = 2, kAttributesRequestField = 1301;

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
  for (std::vector<const Json*> directories = {&FindChildren(root, {"1"})}; !directories.empty();) {
    const Json& children = *directories.back();
    directories.pop_back();
    for (const Json& node : children) {
      if (!node.at("Children").is_null()) {
        directories.push_back(&node.at("Children"));
        continue;
      }
      absl::Time expiry;  // Go writes the year 1 for a key that does not expire.
      const bool expires =
          absl::ParseTime(absl::RFC3339_full, node.value("ExpireTime", ""), &expiry, nullptr) &&
          expiry > absl::UnixEpoch();
      cluster.v2_keys[node.at("Path").get<std::string>().substr(kV2KeysRoot.size())] =
          expires ? expiry : absl::InfiniteFuture();
    }
  }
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
    if (members.erase(id) != 0) cluster->removals[id] = entry.position.index;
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
    if (members.contains(id) && !has_taken_url) members[id].peer_urls = given.peer_urls;
  } else if (context.value("isPromote", false)) {
    if (members.contains(id)) members[id].is_learner = false;
  } else if (!has_taken_url && !(given.is_learner && learners >= learners_max)) {
    members.emplace(id, given);
  }
}

void PublishMember(uint64_t id, const EtcdMember& attributes, EtcdCluster* cluster) {
  const auto member = cluster->members.find(id);
  if (member == cluster->members.end()) return;
  member->second.name = attributes.name;
  member->second.client_urls = attributes.client_urls;
}

// The conditions of a request are not evaluated. A write counts, and a conditional deletion does not, so no key is missed.
void ApplyV2Request(const MessageFields& request, EtcdCluster* cluster) {
  const std::string_view method = request.bytes[2], path = request.bytes[3];
  if (method == "PUT" && path.starts_with(kV2MembersRoot) && path.ends_with("/attributes")) {
    PublishMember(ParseHexNumber(path.substr(kV2MembersRoot.size())),
                  ParseMember(Json::parse(request.bytes[4])), cluster);
  }
  if (!path.starts_with(kV2KeysRoot)) return;
  std::string key(path.substr(kV2KeysRoot.size()));
  const bool is_directory = request.numbers[5] != 0,
             is_conditional = request.numbers[6] != 0 || request.numbers[7] != 0;
  const bool is_recursive = request.numbers[12] != 0;
  if ((method == "PUT" || method == "POST") && !is_directory) {
    const auto expiry_ns = static_cast<int64_t>(request.numbers[9]);
    if (method == "POST") key += "/*";  // etcd chooses the last part of the name.
    cluster->v2_keys[key] = expiry_ns == 0 ? absl::InfiniteFuture() : absl::FromUnixNanos(expiry_ns);
  } else if (method == "DELETE" && !is_conditional) {
    std::map<std::string, absl::Time>& keys = cluster->v2_keys;
    keys.erase(key);
    if (is_recursive && !key.empty()) keys.erase(keys.lower_bound(key + "/"), keys.lower_bound(key + "0"));
  }
}

void ApplyClusterEntry(const EtcdEntry& entry, uint64_t learners_max, EtcdCluster* cluster) {
  if (entry.changes_members) return ApplyMemberChange(entry, learners_max, cluster);
  VisitMessageFields(entry.data, [&](uint32_t field, uint64_t, std::string_view bytes) {
    if (field == kV2RequestField) {
      // The entry is either the request itself, whose field 2 is the method, or an envelope for it.
      const MessageFields bare(entry.data);
      ApplyV2Request(bare.bytes[2] == "PUT" || bare.bytes[2] == "POST" || bare.bytes[2] == "DELETE"
                         ? bare
                         : MessageFields(bytes),
                     cluster);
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
    std::erase_if(cluster->v2_keys, [now = absl::Now()](const auto& key) { return key.second <= now; });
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
