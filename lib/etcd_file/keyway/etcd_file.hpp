// SPDX-License-Identifier: Apache-2.0
//
// The file in which etcd 3.7 keeps its state, made from ours. What its buckets hold:
//
//   key       main revision u64 BE '_' sub u64 BE, 't' behind it if the key was deleted -> mvccpb.KeyValue
//   lease     id u64 BE -> leasepb.Lease
//   members   id in hexadecimal -> JSON
//   cluster   clusterVersion -> "3.7.0"
//   meta      consistent_index, term: u64 BE; confState: JSON; storageVersion; scheduledCompactRev and
//             finishedCompactRev: as the keys of `key`; keywayFormat: the backup format in decimal, which etcd ignores;
//             keywayProof: see backup_proof.hpp; keywayChain: random bytes, in the full backup of a continuous backup
//   alarm     etcdserverpb.AlarmMember -> nothing
//   auth      authEnabled: one byte; authRevision: u64 BE
//   authUsers, authRoles
//             name -> authpb.User, authpb.Role
//   members_removed
//   keywayRules
//             kind u32 BE, name -> value. etcd ignores this bucket, which exists only if there are rules
//
// Source: go.etcd.io/etcd/server/v3 3.7, storage/schema.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/backup_proof.hpp"
#include "keyway/bbolt/writer.hpp"
#include "keyway/kernel.h"
#include "keyway/slice.hpp"
#include "text/quote_json.h"

namespace keyway {

// Made twice, as bbolt::Writer, or once with BeginBounded().
class EtcdFile {
 public:
  static constexpr std::string_view kFormatKey = "keywayFormat";
  static constexpr uint32_t kFormat = 2;
  // The cluster version in decimal. It is absent until the cluster has finalized an upgrade to version 2.
  static constexpr std::string_view kClusterVersionKey = "keywayClusterVersion";
  static constexpr std::string_view kRulesBucket = "keywayRules";
  static constexpr size_t kRuleKindBytes = 4;

  EtcdFile() = default;
  explicit EtcdFile(const bbolt::Layout& layout) : writer_(layout) {}

  // Leases come in the order of their ids, and records in that of their revisions. Only records are written at once.
  void Add(const kw_snapshot_lease& lease) { leases_.push_back(lease); }
  // Returns the key and the value in the bucket lease.
  static std::pair<std::string, std::string> EncodeLease(const kw_snapshot_lease& lease) {
    std::string value;
    PutNumberField(&value, 1, static_cast<uint64_t>(lease.id));
    PutNumberField(&value, 2, static_cast<uint64_t>(lease.granted_ttl_s));
    return {BigEndian(static_cast<uint64_t>(lease.id)), std::move(value)};
  }
  // Calls `visit(bucket, key, value)` for the authentication settings, users, roles and rules that were added.
  template <typename Visit>
  void VisitUsersAndRules(Visit visit) const {
    for (const auto& [key, value] : auth_) visit("auth", key, value);
    for (const auto& [key, value] : roles_) visit("authRoles", key, value);
    for (const auto& [key, value] : users_) visit("authUsers", key, value);
    for (const auto& [key, value] : rules_) visit(kRulesBucket, key, value);
  }
  void Add(const kw_snapshot_record& record) {
    Enter("key");
    std::string key = RevisionKey(record.revision, record.sub);
    if (record.is_delete != 0) key.push_back('t');
    writer_.Add(key, View(record.record));
    last_revision_ = record.revision;
  }
  void Add(const kw_member& member) {
    members_[HexOf(member.id)] = JsonOf(member);
    std::string& ids = member.is_learner != 0 ? learners_ : voters_;
    if (!ids.empty()) ids += ",";
    ids += std::to_string(member.id);
  }
  void Add(const kw_alarm& alarm) {
    std::string key;
    PutNumberField(&key, 1, alarm.member_id);
    PutNumberField(&key, 2, alarm.kind);
    alarms_[key];
  }
  // The secret is as bcrypt writes it; empty: nobody becomes this user by a password.
  void Add(const kw_snapshot_user& user) {
    std::string value;
    PutField(&value, 1, View(user.name));
    if (user.secret.len != 0) PutField(&value, 2, View(user.secret));
    for (size_t i = 0; i < user.role_count; ++i) PutField(&value, 3, View(user.roles[i]));
    PutField(&value, 4, user.secret.len == 0 ? "\x08\x01" : "");
    users_[std::string(View(user.name))] = value;
  }
  void Add(const kw_snapshot_role& role) {
    std::string value;
    PutField(&value, 1, View(role.name));
    for (size_t i = 0; i < role.permission_count; ++i) {
      const kw_permission& of = role.permissions[i];
      std::string permission;
      PutNumberField(&permission, 1, of.kind);
      PutField(&permission, 2, View(of.key));
      if (of.end.len != 0) PutField(&permission, 3, View(of.end));
      PutField(&value, 2, permission);
    }
    roles_[std::string(View(role.name))] = value;
  }
  void Add(const kw_rule& rule) {
    rules_[BigEndian(rule.kind).substr(8 - kRuleKindBytes).append(View(rule.name))] = View(rule.value);
  }
  void SetAuth(bool is_enabled, uint64_t revision) {
    auth_["authEnabled"] = std::string(1, is_enabled ? '\1' : '\0');
    auth_["authRevision"] = BigEndian(revision);
  }
  // Call it before Finish(), in both passes or in neither.
  void SetProof(const BackupProof& proof) { proof_ = proof.Encode(); }
  // Makes the file differ from every other. The same rule applies.
  void SetNonce(std::string_view nonce) { nonce_ = nonce; }
  // All that a chunk of a kernel's snapshot has, except its records.
  void AddAllButRecords(const kw_reply& reply) {
    const auto add = [this](const auto* items, size_t count) {
      for (size_t i = 0; i < count; ++i) Add(items[i]);
    };
    const kw_snapshot& chunk = *reply.snapshot;
    add(chunk.leases, chunk.lease_count);
    add(reply.members, reply.member_count);
    add(reply.alarms, reply.alarm_count);
    add(chunk.users, chunk.user_count);
    add(chunk.roles, chunk.role_count);
    add(chunk.rules, chunk.rule_count);
    if (chunk.auth_revision != 0) SetAuth(chunk.is_auth_enabled != 0, chunk.auth_revision);
  }
  // Begins the output of a file that was constructed without a layout. It must have everything but its records, which
  // must stay within the snapshot's bounds. Returns the layout.
  bbolt::Layout BeginBounded(const kw_snapshot& snapshot, std::string_view version) {
    constexpr uint64_t kRecordKeyBytes = 18;
    // One more record may mark the revision.
    const uint64_t record_pages =
        bbolt::Writer::BoundPages(snapshot.record_count_max + 1, kRecordKeyBytes, snapshot.record_bytes_max);
    const bbolt::Layout rest = FinishBuckets(snapshot, version);
    const bbolt::Layout layout = {rest.root + record_pages, rest.page_count + record_pages};
    writer_ = bbolt::Writer(layout);
    return layout;
  }
  // `version`: of etcd, "3.7.0".
  bbolt::Layout Finish(const kw_snapshot& snapshot, std::string_view version) {
    // etcd's tools take the revision from the last record. After a revision bump no key has that revision, and
    // etcdutl marks it with an empty record too.
    if (snapshot.revision > last_revision_ && snapshot.revision == snapshot.compact_revision) {
      Add(kw_snapshot_record{.revision = snapshot.revision, .record = Slice("")});
    }
    return FinishBuckets(snapshot, version);
  }
  // See bbolt::Writer.
  std::string& output() { return writer_.output(); }
  bool has_tail() const { return writer_.has_tail(); }
  void WriteTail() { writer_.WriteTail(); }

 private:
  using Items = std::map<std::string, std::string>;

  bbolt::Layout FinishBuckets(const kw_snapshot& snapshot, std::string_view version) {
    for (const char* bucket : {"key", "members_removed", "lease"}) Enter(bucket);
    for (const kw_snapshot_lease& lease : leases_) {
      const auto [key, value] = EncodeLease(lease);
      writer_.Add(key, value);
    }
    writer_.Begin("cluster");
    writer_.Add("clusterVersion", version);
    AddBucket("members", members_);
    AddBucket("alarm", alarms_);
    AddBucket("auth", auth_);
    AddBucket("authUsers", users_);
    AddBucket("authRoles", roles_);
    if (!rules_.empty()) AddBucket(kRulesBucket, rules_);
    FinishMeta(snapshot, version);
    return writer_.Finish();
  }

  void AddBucket(std::string_view bucket, const Items& items) {
    writer_.Begin(bucket);
    for (const auto& [key, value] : items) writer_.Add(key, value);
  }
  void Enter(std::string_view bucket) {
    if (!writer_.Has(bucket)) writer_.Begin(bucket);
  }

  void FinishMeta(const kw_snapshot& snapshot, std::string_view version) {
    std::string members = "{\"voters\":[" + voters_ + "]";
    if (!learners_.empty()) members += ",\"learners\":[" + learners_ + "]";
    const std::string compacted = RevisionKey(snapshot.compact_revision, 0);
    writer_.Begin("meta");
    writer_.Add("confState", members + ",\"auto_leave\":false}");
    writer_.Add("consistent_index", BigEndian(snapshot.raft_index));
    const bool has_compaction = snapshot.compact_revision != 0;
    if (has_compaction && snapshot.is_compacted != 0) writer_.Add("finishedCompactRev", compacted);
    if (!nonce_.empty()) writer_.Add("keywayChain", nonce_);
    if (snapshot.cluster_version > 1) {
      writer_.Add(kClusterVersionKey, std::to_string(snapshot.cluster_version));
    }
    writer_.Add(kFormatKey, std::to_string(kFormat));
    if (!proof_.empty()) writer_.Add(BackupProof::kKey, proof_);
    if (has_compaction) writer_.Add("scheduledCompactRev", compacted);
    writer_.Add("storageVersion", version);
    writer_.Add("term", BigEndian(snapshot.raft_term));
  }

  static std::string BigEndian(uint64_t number) {
    std::string bytes(8, '\0');
    for (size_t i = 0; i < 8; ++i) bytes[i] = static_cast<char>(number >> (56 - 8 * i));
    return bytes;
  }
  static std::string RevisionKey(int64_t main, uint64_t sub) {
    return BigEndian(static_cast<uint64_t>(main)) + "_" + BigEndian(sub);
  }
  static void PutVarint(std::string* out, uint64_t number) {
    for (; number >= 0x80; number >>= 7) out->push_back(static_cast<char>(number | 0x80));
    out->push_back(static_cast<char>(number));
  }
  static void PutNumberField(std::string* out, int field, uint64_t number) {
    if (number == 0) return;
    out->push_back(static_cast<char>(field << 3));
    PutVarint(out, number);
  }
  static void PutField(std::string* out, int field, std::string_view bytes) {
    out->push_back(static_cast<char>(field << 3 | 2));
    PutVarint(out, bytes.size());
    out->append(bytes);
  }
  static std::string HexOf(uint64_t number) {
    std::string hex;
    do {
      hex.insert(hex.begin(), "0123456789abcdef"[number & 15]);
      number >>= 4;
    } while (number != 0);
    return hex;
  }

  static std::string JsonOf(const kw_member& member) {
    std::string json = "{\"id\":" + std::to_string(member.id);
    json += ",\"peerURLs\":" + JsonOf(member.peer_urls, member.peer_url_count);
    if (member.is_learner != 0) json += ",\"isLearner\":true";
    if (member.name.len != 0) json += ",\"name\":" + JsonOf(&member.name, 1, false);
    if (member.client_url_count != 0) {
      json += ",\"clientURLs\":" + JsonOf(member.client_urls, member.client_url_count);
    }
    return json + "}";
  }
  static std::string JsonOf(const kw_slice* texts, size_t count, bool is_list = true) {
    std::string json = is_list ? "[" : "";
    for (size_t i = 0; i < count; ++i) {
      if (i != 0) json += ',';
      AppendQuotedJson(View(texts[i]), &json);
    }
    return is_list ? json + "]" : json;
  }

  bbolt::Writer writer_;
  std::vector<kw_snapshot_lease> leases_;
  Items members_, alarms_, auth_, users_, roles_, rules_;  // Of the buckets.
  std::string voters_, learners_;                  // The members' ids, with commas.
  std::string proof_, nonce_;
  int64_t last_revision_ = 1;  // An empty store has revision 1.
};

}  // namespace keyway
