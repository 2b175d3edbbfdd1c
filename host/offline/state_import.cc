// SPDX-License-Identifier: Apache-2.0
#include "host/offline/state_import.h"

#include <algorithm>
#include <span>
#include <utility>

#include "host/common/record_limit.h"
#include "kernel/base/limits.h"
#include "kernel/mvcc/record.h"
#include "kernel/replica/membership/discovery.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/replica/recovery.h"
#include "kernel/replica/settings.h"
#include "kernel/state/state.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// Of the last entry, which nobody ever had. Not that of a cluster's first one: that would be one that is unused.
constexpr uint64_t kIndex = kRestoreIndex, kTerm = 1;

// Take() fills revisions, leases, users and rules, Finish() the members. A new cluster has no upkeep.
constexpr uint32_t kTablesSeenTo = 6;
static_assert(kReplicatedTables.size() == kTablesSeenTo, "a replicated table is not restored from a backup");

// The initial authentication does nothing once a root user exists, so such a cluster would serve anonymous clients.
constexpr char kOpenBackupText[] =
    "the backup has a root user and authentication is disabled in it, so [cluster] initial_auth or "
    "initial_root_password_file would not protect the restored cluster. Restore without that option, and "
    "then "
    "run `keywayctl auth enable`";

// Returns whether this restore is run for [cluster] restore_from, by a node with initial authentication.
bool PromisesAuth(const CoreConfig& config) {
  return !config.policy.start.restore_incarnations.empty() && config.policy.start.root_secret.has_value();
}

// As for a client's grant, the minimum is one and a half election timeouts.
int64_t ComputeLeaseTtlMinSeconds(const CoreConfig& config) {
  return (static_cast<int64_t>(config.election_ticks * 3 / 2 * config.tick_ms) + 999) / 1000;
}

// Returns the `configured` members with the IDs and roles that they had in etcd, or no members if `ids` does not fit.
Membership KeepEtcdIds(const CoreConfig& config, const Membership& configured, uint64_t cluster_id, Reader* ids) {
  Membership members;
  for (const InitialMember& initial : config.initial_members) {
    Member member = *configured.FindByName(initial.name);
    member.id = ids->Varint();
    member.is_learner = ids->Varint() != 0;
    if (cluster_id == 0 || member.id == 0 || members.Find(member.id) != nullptr) return {};
    if (members.members().empty()) members.BeginAnew(cluster_id, member);
    if (!members.RestoreMember(EncodeMember(member))) return {};
  }
  return ids->ok() && ids->empty() ? members : Membership();
}

}  // namespace

bool StateImport::Begin(std::string* error) {
  MetaTable meta;
  if (!ReadMetaTable(engine_->store(), &meta, error) || !CheckStoreFormat(meta, error)) return false;
  const bool is_empty = !meta.identity.has_value() && !meta.applied.has_value() && !meta.is_damaged &&
                        !meta.is_restoring && !meta.is_installing;
  if (is_empty && !log_.Open(&meta, error)) return false;
  if (!is_empty || !log_.IsNew()) {
    *error = "this member's data directory already holds data. Restore into an empty directory";
    return false;
  }
  batch_.Put(kTableMeta, kMetaFormat, SharedBytes::Copy(EncodeFormat(kStoreFormatBase)));
  // A force_new_cluster that was left in a unit file must not split the restored cluster at its first start.
  batch_.Put(kTableMeta, kMetaForced, SharedBytes::Copy("1"));
  batch_.Put(kTableMeta, kMetaRestoring, SharedBytes::Copy("1"));
  return Write(error);
}

bool StateImport::Take(std::string_view item, std::string* error) {
  Reader reader(item);
  const char kind = static_cast<char>(reader.Byte());
  bool is_sound = false;
  switch ((applied_.index == 0) == (kind == 'h') ? kind : '?') {  // The head comes first, and once.
    case 'h':
      if (TakeHead(&reader)) return FoundCluster(&reader, error);
      break;
    case 'o':
      is_sound = TakeOrigin(&reader);
      break;
    case 'l':
      is_sound = TakeLease(&reader);
      break;
    case 'u':
      if (!users_.is_enabled && Reader(reader).Bytes() == auth::kRoot && PromisesAuth(self_->config)) {
        *error = kOpenBackupText;
        return false;
      }
      is_sound = TakeUser(&reader);
      break;
    case 'r':
      is_sound = TakeRole(&reader);
      break;
    case 'c':
      is_sound = TakeRule(&reader);
      break;
    case 'k':
    case 't':
      is_sound = TakeRecord(&reader, kind == 't');
      break;
    case 'm':
      is_sound = replay_.has_value() && TakeEtcdMember(&reader);
      break;
    case 's':
      is_sound = replay_.has_value() && TakeEtcdStatus(&reader);
      break;
    case 'w':
      if (replay_.has_value()) return TakeEtcdRequest(&reader, error);
      break;
    case 'e':
      return Finish(error);
    default:
      break;
  }
  if (!size_error_.empty()) {
    *error = size_error_;
    return false;
  }
  if (!is_sound || !reader.ok()) {
    *error = std::string("the backup has an invalid item of kind '") + kind + "' after revision " +
             std::to_string(last_.main);
    return false;
  }
  return true;
}

bool StateImport::CheckSize(std::string_view subject, std::string_view name, size_t bytes) {
  // An earlier release may have imported such an item, and its backups must still restore. Only they name a cluster version.
  if (!replay_.has_value() && !origin_.has_value() && cluster_version_ > kClusterVersionOldest) return true;
  const absl::Status status = CheckImportedSize(subject, name, bytes);
  if (!status.ok()) size_error_ = std::string(status.message());
  return status.ok();
}

bool StateImport::TakeHead(Reader* reader) {
  name_ = reader->Bytes();
  applied_.revision = static_cast<int64_t>(reader->Varint());
  applied_.compact_revision = static_cast<int64_t>(reader->Varint());
  // What it removes may be there.
  applied_.compacted = applied_.compact_revision == 0;
  users_.is_enabled = reader->Varint() != 0;
  users_.revision = std::max<uint64_t>(reader->Varint(), 1);
  cluster_version_ = reader->empty() ? kClusterVersionOldest : reader->Varint();
  fork_revision_ = reader->empty() ? applied_.revision : static_cast<int64_t>(reader->Varint());
  // Beyond that there would soon be no other revision.
  constexpr int64_t kRevisionMax = int64_t{1} << 62;
  return reader->ok() && applied_.revision >= 1 && applied_.revision <= kRevisionMax &&
         applied_.compact_revision >= 0 && applied_.compact_revision <= applied_.revision &&
         fork_revision_ >= 1 && fork_revision_ <= applied_.revision;
}

// Who this member is, from now on.
bool StateImport::FoundCluster(Reader* adopted_ids, std::string* error) {
  const CoreConfig& config = self_->config;
  if (cluster_version_ > self_->supported_version) {
    *error = ExplainTooNew("the backup", cluster_version_, self_->supported_version);
    return false;
  }
  // Members restore separately, perhaps with different releases. The version and the IDs therefore follow from the backup
  // alone, and the cluster raises the version through its log.
  if (cluster_version_ > kClusterVersionOldest) name_ += "\n" + std::to_string(cluster_version_);
  const bool is_named = members_.Bootstrap(config.initial_members, config.cluster_token + "\n" + name_).ok();
  const auto& incarnations = config.policy.start.restore_incarnations;
  if (is_named && !incarnations.empty())
    members_ = PlanMembership(config, incarnations).value_or(Membership());
  applied_.term = kTerm;
  if (is_named && !adopted_ids->empty()) {
    const uint64_t cluster_id = adopted_ids->Varint();
    // Clients such as Patroni reject a term that goes back under the same cluster ID.
    applied_.term = std::max(adopted_ids->Varint(), kTerm);
    members_ = KeepEtcdIds(config, members_, cluster_id, adopted_ids);
    replay_.emplace(ComputeLeaseTtlMinSeconds(config));
  }
  members_.RaiseVersion(static_cast<uint32_t>(cluster_version_));
  applied_.cluster_version = members_.version();
  const Member* own = is_named ? members_.FindByName(config.name) : nullptr;
  if (own == nullptr) {
    *error = "[cluster.members] does not name this node (\"" + config.name +
             "\"), or lists a URL twice, or has a URL that is not of the form http(s)://host:port";
    return false;
  }
  applied_.index = kIndex;
  index_.emplace(self_, engine_, members_);
  self_->identity = {members_.cluster_id(), own->id,
                     own->incarnation != 0 ? own->incarnation : self_->random() | 1};
  return true;
}

bool StateImport::TakeOrigin(Reader* reader) {
  std::vector<uint64_t>& ids = origin_.emplace();
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) ids.push_back(reader->Varint());
  return std::ranges::is_sorted(ids);
}

bool StateImport::TakeLease(Reader* reader) {
  const uint64_t id = reader->Varint(), ttl_s = reader->Varint(), left_s = reader->Varint();
  std::string value;
  PutVarint(&value, ttl_s);
  if (left_s != 0) PutVarint(&value, left_s);
  Put(kTableLeases, id, value);
  return reader->ok() && id != 0 && ttl_s <= kLeaseTtlMaxSeconds && left_s <= ttl_s;
}

bool StateImport::TakeUser(Reader* reader) {
  const std::string name(reader->Bytes());
  auth::User user;
  user.secret = reader->Bytes();
  user.no_password = reader->Varint() != 0;
  user.since = users_.revision;
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    user.roles.emplace_back(reader->Bytes());
  }
  std::sort(user.roles.begin(), user.roles.end());
  const std::string value = auth::Encode(name, user);
  Put(kTableUsers, ++users_.last_id, value);
  return reader->ok() && !name.empty() && CheckSize("user", name, value.size());
}

bool StateImport::TakeRole(Reader* reader) {
  const std::string name(reader->Bytes());
  auth::Role role;
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) {
    auth::Permission& permission = role.permissions.emplace_back();
    permission.kind = static_cast<uint32_t>(reader->Varint());
    permission.key = reader->Bytes();
    permission.end = reader->Bytes();
  }
  std::stable_sort(role.permissions.begin(), role.permissions.end(),
                   [](const auto& a, const auto& b) { return a.key < b.key; });
  const std::string value = auth::Encode(name, role);
  Put(kTableUsers, ++users_.last_id, value);
  return reader->ok() && !name.empty() && CheckSize("role", name, value.size());
}

bool StateImport::TakeRule(Reader* reader) {
  const kw_rule rule = {.kind = static_cast<uint32_t>(reader->Varint()),
                        .name = ToSlice(reader->Bytes()),
                        .value = ToSlice(reader->Bytes())};
  if (!reader->ok() || !IsValidRule(rule) || !members_.HasPassed(ReplayGate::kClusterSettings)) return false;
  if (rules_.Find(rule).has_value() || !rules_.Set(rule).ok()) return false;
  if (rule.kind == KW_RULE_HISTORY && ToView(rule.name) == kHistoryRuleName) {
    parent_ = DecodeHistory(ToView(rule.value));
  } else {
    PutRule(rule);
  }
  return true;
}

void StateImport::PutRule(const kw_rule& rule) {
  const std::string key = MakeRuleKey(rule), value = EncodeRule(rule);
  digest_.Add(kTableRules, key, value);
  batch_.Put(kTableRules, key, SharedBytes::Copy(value));
}

bool StateImport::TakeRecord(Reader* reader, bool is_tombstone) {
  mvcc::Revision revision;
  revision.main = static_cast<int64_t>(reader->Varint());
  const uint64_t sub = reader->Varint();
  revision.sub = static_cast<int32_t>(sub);
  const std::string_view bytes = reader->Bytes();
  mvcc::RecordFields fields;
  if (is_tombstone) {
    fields.key = bytes;
    fields.mod_revision = revision.main;
  } else if (!mvcc::DecodeRecord(bytes, &fields) || fields.create_revision <= 0 || fields.version <= 0) {
    return false;
  }
  const bool is_next = sub <= INT32_MAX && revision > last_ && revision.main <= applied_.revision;
  if (!reader->ok() || !is_next || fields.key.empty() || fields.mod_revision != revision.main) return false;
  const SharedBytes record = mvcc::EncodeSealed(fields);
  if (!CheckSize("key", fields.key, record.size())) return false;
  revision.crc32c = mvcc::SealedChecksum(record);
  digest_.Add(revision);
  index_->Add(revision, record);
  batch_.PutRecord(revision, record);
  last_ = revision;
  if (replay_.has_value()) replay_->NoteKey(fields.key, fields.lease);
  return true;
}

// Clients discover the members by these attributes, also while a member is down.
bool StateImport::TakeEtcdMember(Reader* reader) {
  const Member* const known = members_.Find(reader->Varint());
  if (known == nullptr) return false;
  Member member = *known;
  if (reader->Varint() == 0) member.name.clear();
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left)
    member.client_urls.emplace_back(reader->Bytes());
  if (!NormalizeUrls(&member.client_urls).ok()) member.client_urls.clear();  // As when the member publishes them.
  return members_.RestoreMember(EncodeMember(member));
}

bool StateImport::TakeEtcdStatus(Reader* reader) {
  replay_->SetMinorVersion(reader->Varint());
  for (uint64_t left = reader->Varint(); left != 0 && reader->ok(); --left) replay_->RaiseNoSpace(reader->Varint());
  return true;
}

bool StateImport::TakeEtcdRequest(Reader* reader, std::string* error) {
  if (!std::exchange(has_requests_, true)) KW_CHECK(replay_->RestoreUserItem(0, auth::Encode(users_)));
  const uint64_t index = reader->Varint();
  const absl::Status status = replay_->Add(reader->Bytes());
  if (status.ok()) return true;
  if (absl::IsOutOfRange(status)) {
    *error = std::string(status.message());
    return false;
  }
  *error = "entry " + std::to_string(index) + " of etcd's WAL is " + std::string(status.message()) +
           ", and Keyway cannot apply it. Start etcd on all members, wait until it is healthy, stop it with "
           "SIGTERM, and start Keyway again";
  return false;
}

void StateImport::Put(Table table, uint64_t id, std::string_view value) {
  char key[8];
  WriteBigEndian64(key, id);
  if (table != kTableMembers) digest_.Add(table, {key, 8}, value);
  // The value has just been encoded, so it is well-formed.
  if (table == kTableUsers && replay_.has_value()) (void)replay_->RestoreUserItem(id, value);
  batch_.Put(table, {key, 8}, SharedBytes::Copy(value));
}

bool StateImport::Finish(std::string* error) {
  // A leader gives them a key for their tokens: OwnProposals::GiveTokenKey().
  if (users_.last_id != 0) Put(kTableUsers, 0, auth::Encode(users_));
  if (members_.HasPassed(ReplayGate::kHistoryRecord)) {
    // Members that restore separately must write the same record, so its ID is provisional.
    const uint64_t id = DeriveHistoryId(members_.cluster_id(), 0, 0);
    Fork fork = {.id = id,
                 .derived_id = id,
                 .kind = ForkKind::kRestore,
                 .fork_revision = fork_revision_,
                 .start_revision = applied_.revision};
    if (origin_.has_value()) {  // A part of the keys shares no revision with the whole.
      parent_.clear();
      fork.fork_revision = 0;
      fork.voters = *origin_;
    }
    PutRule(MakeHistoryRule(EncodeHistory(ExtendHistory(parent_, fork))));
  }
  Put(kTableMembers, 0, members_.EncodeCluster());
  for (const auto& [id, member] : members_.members()) Put(kTableMembers, id, EncodeMember(member));
  applied_.members = State::DigestOfMembers(members_);
  applied_.digest = digest_.value() + applied_.members;
  if (!Write(error)) return false;
  if (kw_kv_stats stats; engine_->Stats(&stats)) store_bytes_ = stats.live_bytes;
  if (!index_->WriteCheckpoint(applied_, error) || !WriteLog(error)) return false;
  batch_.Put(kTableMeta, kMetaIdentity, SharedBytes::Copy(EncodeIdentity(self_->identity)));
  batch_.Put(kTableMeta, kMetaBootstrappedWith, SharedBytes::Copy(EncodeFormat(self_->supported_version)));
  PutApplied(applied_, &batch_);
  batch_.Delete(kTableMeta, kMetaRestoring);
  is_done_ = Write(error);
  return is_done_;
}

bool StateImport::WriteLog(std::string* error) {
  uint64_t index = applied_.index;
  if (!log_.Reset(index, applied_.term, error)) return false;
  for (const std::string& data : replay_.has_value() ? std::span(replay_->entries()) : std::span<const std::string>()) {
    const raft::Entry entry = {.index = ++index,
                               .term = applied_.term,
                               .crc32c = kw_crc32c(0, data.data(), data.size()),
                               .data = SharedBytes::Copy(data)};
    if (!log_.Append({entry}, {.term = applied_.term, .vote = 0, .commit = applied_.index}, error)) return false;
  }
  return log_.Append({}, {.term = applied_.term, .vote = 0, .commit = index}, error);
}

bool StateImport::Write(std::string* error) { return engine_->WriteNow(TakeBatch(), error); }

}  // namespace keyway::core
