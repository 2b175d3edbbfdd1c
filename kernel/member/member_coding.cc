// SPDX-License-Identifier: Apache-2.0
//
// Bytes of members and changes: a version byte (1), then varints and length-prefixed strings.
//   member:  1 | id | name | peer urls (count, each) | client urls | role | incarnation | placement
//   placement: site | u32 leader priority | u8 is standby. It is absent if all three have their defaults.
//   role:    0 voter, 1 learner, or 2 read replica
//   change:  1 | kind | member without its version byte
//   cluster: 1 | cluster id | removed ids (count, each)
//        or: 2 | cluster version | cluster id | removed ids, from cluster version 2 on
// Written by one engine or log write each, so a torn one is the engine's or the log's to detect.
#include "kernel/base/coding.h"
#include "kernel/member/membership.h"
#include "keyway/site_name.h"

namespace keyway {
namespace {

constexpr uint8_t kVersion = 1;
constexpr uint8_t kWithClusterVersion = 2;
constexpr uint64_t kRoleVoter = 0, kRoleLearner = 1, kRoleReadReplica = 2;

void PutUrls(std::string* out, const std::vector<std::string>& urls) {
  PutVarint(out, urls.size());
  for (const std::string& url : urls) PutBytes(out, url);
}

bool ReadUrls(Reader* reader, std::vector<std::string>* urls) {
  uint64_t count = reader->Varint();
  if (count > kMemberUrlsMax) return false;
  urls->clear();
  for (uint64_t i = 0; i < count; ++i) urls->emplace_back(reader->Bytes());
  return reader->ok();
}

bool HasPlacement(const Member& member) {
  return !member.site.empty() || member.leader_priority != 0 || member.is_standby;
}

// The digest covers the encoded member, so only the canonical encoding is accepted.
bool ReadPlacement(Reader* reader, Member* member) {
  const bool is_present = !reader->empty();
  member->site = is_present ? reader->Bytes() : std::string_view();
  member->leader_priority = is_present ? static_cast<int32_t>(reader->Fixed32()) : 0;
  const uint8_t is_standby = is_present ? reader->Byte() : 0;
  member->is_standby = is_standby != 0;
  return is_present == HasPlacement(*member) && IsSiteName(member->site) &&
         is_standby <= (member->is_learner ? 1 : 0);
}

void PutMember(std::string* out, const Member& member) {
  PutFixed64(out, member.id);
  PutBytes(out, member.name);
  PutUrls(out, member.peer_urls);
  PutUrls(out, member.client_urls);
  const uint64_t learner_role = member.is_read_replica ? kRoleReadReplica : kRoleLearner;
  PutVarint(out, member.is_learner ? learner_role : kRoleVoter);
  PutFixed64(out, member.incarnation);
  if (!HasPlacement(member)) return;
  PutBytes(out, member.site);
  PutFixed32(out, static_cast<uint32_t>(member.leader_priority));
  out->push_back(member.is_standby ? 1 : 0);
}

bool ReadMember(Reader* reader, Member* member) {
  member->id = reader->Fixed64();
  member->name = reader->Bytes();
  if (!ReadUrls(reader, &member->peer_urls)) return false;
  if (!ReadUrls(reader, &member->client_urls)) return false;
  const uint64_t role = reader->Varint();
  member->is_learner = role != kRoleVoter;
  member->is_read_replica = role == kRoleReadReplica;
  member->incarnation = reader->Fixed64();
  if (!ReadPlacement(reader, member)) return false;
  return reader->ok() && reader->empty() && role <= kRoleReadReplica && member->id != 0;
}

}  // namespace

std::string EncodeMemberChange(const MemberChange& change) {
  std::string out;
  out.push_back(kVersion);
  out.push_back(static_cast<char>(change.kind));
  PutMember(&out, change.member);
  return out;
}

bool DecodeMemberChange(std::string_view bytes, MemberChange* change) {
  Reader reader(bytes);
  if (reader.Byte() != kVersion) return false;
  uint8_t kind = reader.Byte();
  if (kind < static_cast<uint8_t>(ChangeKind::kAdd)) return false;
  if (kind > static_cast<uint8_t>(ChangeKind::kPublish) && kind != static_cast<uint8_t>(ChangeKind::kAdmit) &&
      kind != static_cast<uint8_t>(ChangeKind::kDemote))
    return false;
  change->kind = static_cast<ChangeKind>(kind);
  return ReadMember(&reader, &change->member);
}

std::string EncodeMember(const Member& member) {
  std::string out;
  out.reserve(256);  // Enough for most: every change of the store digests all members.
  out.push_back(kVersion);
  PutMember(&out, member);
  return out;
}

bool DecodeMember(std::string_view bytes, Member* member) {
  Reader reader(bytes);
  return reader.Byte() == kVersion && ReadMember(&reader, member);
}

std::string Membership::EncodeCluster() const {
  std::string out;
  const bool is_versioned = HasPassed(ReplayGate::kVersionedState);
  out.push_back(static_cast<char>(is_versioned ? kWithClusterVersion : kVersion));
  if (is_versioned) PutFixed32(&out, version_);
  PutFixed64(&out, cluster_id_);
  PutVarint(&out, removed_.size());
  for (uint64_t id : removed_) PutFixed64(&out, id);
  return out;
}

bool Membership::RestoreCluster(std::string_view bytes) {
  Reader reader(bytes);
  const uint8_t coding = reader.Byte();
  if (coding != kVersion && coding != kWithClusterVersion) return false;
  const uint32_t version = coding == kVersion ? kClusterVersionOldest : reader.Fixed32();
  if (coding == kWithClusterVersion && version <= kClusterVersionOldest) return false;
  uint64_t cluster_id = reader.Fixed64();
  uint64_t count = reader.Varint();
  if (!reader.ok() || cluster_id == 0 || count != reader.remaining() / 8) return false;
  std::set<uint64_t> removed;
  while (!reader.empty()) removed.insert(removed.end(), reader.Fixed64());
  if (!reader.ok() || removed.size() != count) return false;
  cluster_id_ = cluster_id;
  version_ = version;
  removed_ = std::move(removed);
  return true;
}

bool Membership::RestoreMember(std::string_view bytes) {
  Member member;
  if (!DecodeMember(bytes, &member)) return false;
  members_[member.id] = std::move(member);
  return true;
}

}  // namespace keyway
