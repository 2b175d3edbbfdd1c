// SPDX-License-Identifier: Apache-2.0
#include "host/offline/state_import.h"

#include <algorithm>
#include <ranges>
#include <span>
#include <utility>

#include "host/common/channel.h"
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

// Returns the `configured` members as they were in etcd, or no members if `etcd` does not fit.
Membership KeepEtcdMembers(const CoreConfig& config, const Membership& configured, const protocol::Adopt& etcd) {
  Membership members;
  if (etcd.cluster_id == 0 || etcd.members.size() != config.initial_members.size()) return {};
  for (const auto& [initial, kept] : std::views::zip(config.initial_members, etcd.members)) {
    Member member = *configured.FindByName(initial.name);
    member.id = kept.id;
    member.is_learner = kept.is_learner;
    if (member.id == 0 || members.Find(member.id) != nullptr) return {};
    if (members.members().empty()) members.BeginAnew(etcd.cluster_id, member);
    if (!members.RestoreMember(EncodeMember(member))) return {};
  }
  return members;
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

template <typename Item>
bool StateImport::TakeAs(std::string_view bytes) {
  const std::optional<Item> item = protocol::Decode<Item>(bytes);
  return item.has_value() && TakeItem(*item);
}

bool StateImport::Take(std::string_view item, std::string* error) {
  const bool has_head = applied_.index != 0;
  if (!has_head && TakeAs<protocol::Head>(item)) return FoundCluster(error);
  if (has_head && IsEnd(item)) return Finish(error);
  if (has_head && (TakeAs<protocol::Record>(item) || TakeAs<protocol::Origin>(item) || TakeAs<protocol::Lease>(item) || TakeAs<protocol::User>(item) ||
                   TakeAs<protocol::Role>(item) || TakeAs<protocol::Rule>(item))) {
    return true;
  }
  *error = !refusal_.empty() ? refusal_
                             : "the backup has an invalid item of kind '" + std::string(item.substr(0, 1)) +
                                   "' after revision " + std::to_string(last_.main);
  return false;
}

bool StateImport::CheckSize(std::string_view subject, std::string_view name, size_t bytes) {
  // An earlier release may have imported such an item, and its backups must still restore. Only they name a cluster version.
  if (!replay_.has_value() && !origin_.has_value() && cluster_version_ > kClusterVersionOldest) return true;
  const absl::Status status = CheckImportedSize(subject, name, bytes);
  if (!status.ok()) refusal_ = std::string(status.message());
  return status.ok();
}

bool StateImport::TakeItem(const protocol::Head& head) {
  name_ = head.name;
  applied_.revision = head.revision;
  applied_.compact_revision = head.compact_revision;
  // What it removes may be there.
  applied_.compacted = applied_.compact_revision == 0;
  users_.is_enabled = head.is_auth_enabled;
  users_.revision = std::max<uint64_t>(head.auth_revision, 1);
  // An adoption keeps etcd's IDs, so both releases that can meet in it must begin at the same version.
  cluster_version_ = maybe_adoption_ != nullptr ? kClusterVersionFloor : head.cluster_version;
  fork_revision_ = head.backup_revision;
  ends_sessions_ = head.ends_sessions;
  // Beyond that there would soon be no other revision.
  constexpr int64_t kRevisionMax = int64_t{1} << 62;
  return applied_.revision >= 1 && applied_.revision <= kRevisionMax &&
         applied_.compact_revision >= 0 && applied_.compact_revision <= applied_.revision &&
         fork_revision_ >= 1 && fork_revision_ <= applied_.revision;
}

// Who this member is, from now on.
bool StateImport::FoundCluster(std::string* error) {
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
  if (is_named && maybe_adoption_ != nullptr) {
    // Clients such as Patroni reject a term that goes back under the same cluster ID.
    applied_.term = std::max(maybe_adoption_->term, kTerm);
    members_ = KeepEtcdMembers(config, members_, *maybe_adoption_);
    replay_.emplace(ComputeLeaseTtlMinSeconds(config));
  }
  members_.RaiseVersion(static_cast<uint32_t>(cluster_version_));
  if (ends_sessions_) members_.RaiseVersion(kFeatureOnlineRecovery.cluster_version);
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

bool StateImport::TakeItem(const protocol::Origin& origin) { return std::ranges::is_sorted(origin_.emplace(origin.ids)); }

bool StateImport::TakeItem(const protocol::Lease& lease) {
  Put(kTableLeases, lease.id, EncodeLease(lease.ttl_s, ends_sessions_ ? 0 : lease.remaining_s, ends_sessions_));
  return lease.id != 0 && lease.ttl_s <= kLeaseTtlMaxSeconds && lease.remaining_s <= lease.ttl_s;
}

bool StateImport::TakeItem(const protocol::User& item) {
  if (!users_.is_enabled && item.name == auth::kRoot && PromisesAuth(self_->config)) {
    refusal_ = kOpenBackupText;
    return false;
  }
  auth::User user;
  user.secret = item.secret;
  user.no_password = item.has_no_password;
  user.since = users_.revision;
  user.roles = item.roles;
  std::sort(user.roles.begin(), user.roles.end());
  const std::string value = auth::Encode(item.name, user);
  Put(kTableUsers, ++users_.last_id, value);
  return !item.name.empty() && CheckSize("user", item.name, value.size());
}

bool StateImport::TakeItem(const protocol::Role& item) {
  auth::Role role;
  for (const auto& [kind, key, end] : item.permissions) role.permissions.push_back({kind, key, end});
  std::stable_sort(role.permissions.begin(), role.permissions.end(),
                   [](const auto& a, const auto& b) { return a.key < b.key; });
  const std::string value = auth::Encode(item.name, role);
  Put(kTableUsers, ++users_.last_id, value);
  return !item.name.empty() && CheckSize("role", item.name, value.size());
}

bool StateImport::TakeItem(const protocol::Rule& item) {
  const kw_rule rule = {.kind = item.kind, .name = ToSlice(item.name), .value = ToSlice(item.value)};
  if (!IsValidRule(rule) || !members_.HasPassed(ReplayGate::kClusterSettings)) return false;
  if (rules_.Find(rule).has_value() || !rules_.Set(rule).ok()) return false;
  if (rule.kind == KW_RULE_HISTORY && ToView(rule.name) == kHistoryRuleName) {
    parent_ = DecodeHistory(ToView(rule.value));
  } else if (rule.kind != KW_RULE_RESTORE) {
    PutRule(rule);
  }
  return true;
}

void StateImport::PutRule(const kw_rule& rule) {
  const std::string key = MakeRuleKey(rule), value = EncodeRule(rule);
  digest_.Add(kTableRules, key, value);
  batch_.Put(kTableRules, key, SharedBytes::Copy(value));
}

bool StateImport::TakeItem(const protocol::Record& item) {
  const auto& [main, sub, is_tombstone, bytes] = item;
  mvcc::Revision revision;
  revision.main = main;
  revision.sub = static_cast<int32_t>(sub);
  mvcc::RecordFields fields;
  if (is_tombstone) {
    fields.key = bytes;
    fields.mod_revision = revision.main;
  } else if (!mvcc::DecodeRecord(bytes, &fields) || fields.create_revision <= 0 || fields.version <= 0) {
    return false;
  }
  const bool is_next = sub <= INT32_MAX && revision > last_ && revision.main <= applied_.revision;
  if (!is_next || fields.key.empty() || fields.mod_revision != revision.main) return false;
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

// It needs all users and records.
bool StateImport::ReplayEtcdLog(std::string* error) {
  // Clients discover the members by these attributes, also while a member is down.
  for (const protocol::EtcdMember& kept : maybe_adoption_->members) {
    Member member = *members_.Find(kept.id);
    if (!kept.has_started) member.name.clear();
    member.client_urls = kept.client_urls;
    if (!NormalizeUrls(&member.client_urls).ok()) member.client_urls.clear();  // As when the member publishes them.
    if (members_.RestoreMember(EncodeMember(member))) continue;
    *error = "etcd's member " + HexId(kept.id) + " has an invalid name or URL";
    return false;
  }
  replay_->SetMinorVersion(maybe_adoption_->minor_version);
  for (const uint64_t id : maybe_adoption_->full_members) replay_->RaiseNoSpace(id);
  KW_CHECK(replay_->RestoreUserItem(0, auth::Encode(users_)));
  for (const auto& [index, request] : maybe_adoption_->entries) {
    const absl::Status status = replay_->Add(request);
    if (status.ok()) continue;
    *error = std::string(status.message());
    if (absl::IsOutOfRange(status)) return false;
    *error = "entry " + std::to_string(index) + " of etcd's WAL is " + *error +
             ", and Keyway cannot apply it. Start etcd on all members, wait until it is healthy, stop it with "
             "SIGTERM, and start Keyway again";
    return false;
  }
  return true;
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
  if (replay_.has_value() && !ReplayEtcdLog(error)) return false;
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
  if (ends_sessions_) PutRule(MakeRestoreRule(restore::kLockDelayRule, std::to_string(applied_.revision)));
  // No operator has chosen this moment for [cluster] restore_from, so later data may exist.
  const StartPolicy& start = self_->config.policy.start;
  if (!start.restore_incarnations.empty() && start.has_witnesses && members_.HasPassed(ReplayGate::kClusterSettings)) {
    for (const auto& [id, member] : members_.members()) PutRule(MakeRestoreRule(NameWaitingRule(member.name)));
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
