// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/state.h"

#include <optional>
#include <utility>

#include "kernel/base/coding.h"
#include "kernel/state/tables.h"
#include "keyway/migration.h"

namespace keyway::core {

State::State(const mvcc::Options& options) : options_(options) { MakeKeys(); }

void State::MakeKeys() {
  leases = std::make_unique<LeaseTable>();
  mvcc = std::make_unique<mvcc::Mvcc>(options_, leases.get());
}

std::shared_ptr<void> State::ClearKeys(bool keeps_index) {
  struct Old {
    std::unique_ptr<LeaseTable> leases;
    std::unique_ptr<mvcc::Mvcc> mvcc;  // Goes first.
  };
  auto old = std::make_shared<Old>(Old{std::move(leases), keeps_index ? nullptr : std::move(mvcc)});
  if (keeps_index) {
    leases = std::make_unique<LeaseTable>();
    mvcc->BeginPatch(leases.get());
  } else {
    MakeKeys();
  }
  for (Table table : kReplicatedTables) RowOf(table)->clear(this);
  keys_digest.Clear();
  changes = {};
  return old;
}

void State::ForgetRestoredRecords(StateDigest before) {
  mvcc = std::make_unique<mvcc::Mvcc>(options_, leases.get());
  keys_digest = before;
}

bool State::CollectChanges(size_t max) {
  return mvcc->TakeChanges(max, [this](const mvcc::Change& change) {
    keys_digest.Add(change.revision);
    changes.PutRecord(change.revision, change.record);
  });
}

uint64_t State::DigestOfMembers(const Membership& members) {
  StateDigest digest;
  char key[8];
  WriteBigEndian64(key, 0);
  digest.Add(kTableMembers, {key, 8}, members.EncodeCluster());
  for (const auto& [id, member] : members.members()) {
    WriteBigEndian64(key, id);
    digest.Add(kTableMembers, {key, 8}, EncodeMember(member));
  }
  return digest.value();
}

// ---- out of the engine, and into it ------------------------------------------------------------------------

bool State::Restore(uint32_t table, std::string_view key, std::string_view value, Membership* membership,
                    auth::Users* users_to) {
  const TableRow* const row = RowOf(table);
  if (row == nullptr || !row->restore(this, key, value, membership, users_to)) return false;
  if (!row->is_counted_apart) keys_digest.Add(table, key, value);
  return true;
}

void State::SaveAnew(Table table) {
  changes.Clear(table);
  RowOf(table)->save(this);
}

bool State::RestoreMember(std::string_view key, std::string_view value, Membership* membership) {
  if (key.size() != 8) return false;
  return ReadBigEndian64(key.data()) == 0 ? membership->RestoreCluster(value)
                                          : membership->RestoreMember(value);
}

// ---- commands --------------------------------------------------------------------------------------------

Outcome State::ApplyGrant(int64_t lease, int64_t ttl_s, uint64_t now_ms) {
  const Outcome outcome = leases->Grant(lease, ttl_s, static_cast<int64_t>(now_ms));
  if (outcome.ok()) SaveLease(lease, LeaseValue(lease), true);
  return outcome;
}

void State::ApplyLeaseCheckpoint(int64_t lease, int64_t remaining_s) {
  if (!leases->Exists(lease)) return;
  SaveLease(lease, LeaseValue(lease), false);
  leases->SetCheckpoint(lease, remaining_s);
  SaveLease(lease, LeaseValue(lease), true);
}

void State::EndLease(int64_t lease) {
  SaveLease(lease, LeaseValue(lease), false);
  leases->SetCheckpoint(lease, 0);
  leases->End(lease);
  SaveLease(lease, LeaseValue(lease), true);
}

void State::EndSessions(bool delays_locks) {
  for (const int64_t lease : leases->Ids()) {
    if (!migration::IsOwnLease(lease)) EndLease(lease);
  }
  if (!delays_locks) return;
  const std::string revision = std::to_string(mvcc->revision());
  (void)SetRule(MakeRestoreRule(restore::kLockDelayRule, revision));  // No limit applies to this kind.
}

Outcome State::ApplyMemberChange(const MemberChange& change) {
  const Outcome outcome = members.Apply(change);
  if (!outcome.ok()) return outcome;
  SaveMember(change.member.id);
  // A voter's new site name can change the role of every learner.
  for (const auto& [id, member] : members.members()) {
    if (change.kind == ChangeKind::kPublish && member.is_learner && !member.site.empty()) SaveMember(id);
  }
  return outcome;
}

bool State::ApplyAlarm(uint64_t action, const Alarm& alarm, bool is_automatic) {
  const bool is_on = upkeep.alarms.contains(alarm);
  const bool was_automatic = upkeep.automatic_alarms.contains(alarm);
  const bool has_room = upkeep.alarms.size() < kAlarmsMax;  // Somebody may invent members.
  const std::string key = AlarmKey(alarm);
  if (action == KW_ALARM_ACTIVATE && alarm.kind != KW_ALARM_NONE && !is_on && has_room) {
    upkeep.alarms.insert(alarm);
    if (is_automatic) upkeep.automatic_alarms.insert(alarm);
    SaveItem(kTableUpkeep, key, upkeep.FindAlarmValue(alarm), true);
    return true;
  }
  if (action == KW_ALARM_DEACTIVATE && is_on && (was_automatic || !is_automatic)) {
    SaveItem(kTableUpkeep, key, upkeep.FindAlarmValue(alarm), false);
    upkeep.alarms.erase(alarm);
    upkeep.automatic_alarms.erase(alarm);
    return true;
  }
  if (action == KW_ALARM_ACTIVATE && was_automatic && !is_automatic) {  // The client takes the alarm over.
    upkeep.automatic_alarms.erase(alarm);
    keys_digest.Remove(kTableUpkeep, key, kAutomaticAlarmValue);
    SaveItem(kTableUpkeep, key, {}, true);
  }
  return false;
}

Outcome State::ApplyDowngrade(uint64_t action, std::string_view version) {
  const bool is_under_way = !upkeep.downgrade.empty();
  if (action == KW_DOWNGRADE_CANCEL) {
    if (!is_under_way) return {};  // As etcd, which only logs it.
    SaveItem(kTableUpkeep, kDowngradeKey, std::exchange(upkeep.downgrade, {}), false);
    return {};
  }
  if (is_under_way) return Failure(KW_DETAIL_DOWNGRADE_IN_PROCESS);
  if (action != KW_DOWNGRADE_ENABLE || version.empty()) return {};
  upkeep.downgrade = version;
  SaveItem(kTableUpkeep, kDowngradeKey, version, true);
  return {};
}

// What was said of a cluster does not concern the next one.
void State::ClearUpkeep() {
  for (const Alarm& alarm : std::exchange(upkeep.alarms, {})) {
    SaveItem(kTableUpkeep, AlarmKey(alarm), upkeep.FindAlarmValue(alarm), false);
  }
  upkeep.automatic_alarms.clear();
  if (!upkeep.downgrade.empty()) (void)ApplyDowngrade(KW_DOWNGRADE_CANCEL, {});
}

Outcome State::SetRule(const kw_rule& rule) {
  const std::optional<kw_rule> old = rules.Find(rule);
  const std::string old_item = old.has_value() ? EncodeRule(*old) : "";
  const Outcome outcome = rules.Set(rule);
  if (!outcome.ok()) return outcome;
  const std::string key = MakeRuleKey(rule);
  if (!old_item.empty()) keys_digest.Remove(kTableRules, key, old_item);
  SaveItem(kTableRules, key, EncodeRule(rule), true);
  quotas.Set(rule);
  closed_prefixes.Set(rule);
  if (rule.kind == KW_RULE_RESTORE) closure.Update(rules);
  return {};
}

void State::RemoveRule(const kw_rule& rule) {
  const std::optional<kw_rule> old = rules.Find(rule);
  if (!old.has_value()) return;
  SaveItem(kTableRules, MakeRuleKey(rule), EncodeRule(*old), false);
  quotas.Remove(rule);
  closed_prefixes.Remove(rule);
  rules.Remove(rule);
  if (rule.kind == KW_RULE_RESTORE) closure.Update(rules);
}

Outcome State::ApplyAuthChange(const auth::Change& change) {
  const Outcome outcome = users.Begin(change);
  SaveUsers();
  return outcome;
}

bool State::ChangeMoreUsers(size_t users_max) {
  const bool has_more = users.Step(users_max);
  SaveUsers();
  return has_more;
}

bool State::MendUsers(std::string_view token_key) {
  const bool has_mended = users.MendSettings(token_key);
  SaveUsers();
  return has_mended;
}

// What has changed of them.
void State::SaveUsers() {
  for (const auth::Users::Item& item : users.TakeItems()) {
    char key[8];
    WriteBigEndian64(key, item.id);
    if (item.after.empty()) {
      SaveItem(kTableUsers, {key, 8}, item.before, false);
      continue;
    }
    if (!item.before.empty()) keys_digest.Remove(kTableUsers, {key, 8}, item.before);
    SaveItem(kTableUsers, {key, 8}, item.after, true);
  }
}

bool State::ApplyBootstrap(std::string_view bytes) {
  if (!RestoreMembers(bytes, &members)) return false;
  SaveMember(0);
  for (const auto& [id, member] : members.members()) SaveMember(id);
  return true;
}

std::string EncodeLease(uint64_t ttl_s, uint64_t checkpoint_s, bool is_ended) {
  std::string value;
  PutVarint(&value, ttl_s);
  if (checkpoint_s != 0 || is_ended) PutVarint(&value, checkpoint_s);
  if (is_ended) PutVarint(&value, 1);
  return value;
}

std::string State::LeaseValue(int64_t id) const {
  return EncodeLease(static_cast<uint64_t>(leases->GrantedTtl(id)), static_cast<uint64_t>(leases->Checkpoint(id)),
                     leases->IsEnded(id));
}

void State::SaveLease(int64_t id, std::string_view value, bool exists) {
  char key[8];
  WriteBigEndian64(key, static_cast<uint64_t>(id));
  SaveItem(kTableLeases, {key, 8}, value, exists);
}

// An item that came with this value, or goes; `value` is what it has had.
void State::SaveItem(Table table, std::string_view key, std::string_view value, bool exists) {
  if (exists) {
    keys_digest.Add(table, key, value);
    changes.Put(table, key, SharedBytes::Copy(value));
  } else {
    keys_digest.Remove(table, key, value);
    changes.Delete(table, key);
  }
}

// The member's bytes, or their absence, and with it the cluster's.
void State::SaveMember(uint64_t id) {
  char key[8];
  WriteBigEndian64(key, 0);
  changes.Put(kTableMembers, {key, 8}, SharedBytes::Copy(members.EncodeCluster()));
  if (id == 0) return;
  WriteBigEndian64(key, id);
  const Member* member = members.Find(id);
  if (member == nullptr) {
    changes.Delete(kTableMembers, {key, 8});
  } else {
    changes.Put(kTableMembers, {key, 8}, SharedBytes::Copy(EncodeMember(*member)));
  }
}

// u32 count | bytes of the cluster | bytes of each member: a whole membership, for the first entry.
std::string EncodeMembers(const Membership& membership) {
  std::string out;
  PutFixed32(&out, static_cast<uint32_t>(membership.members().size()));
  PutBytes(&out, membership.EncodeCluster());
  for (const auto& [id, member] : membership.members()) PutBytes(&out, EncodeMember(member));
  return out;
}

bool RestoreMembers(std::string_view bytes, Membership* membership) {
  Reader reader(bytes);
  const uint32_t count = reader.Fixed32();
  membership->Clear();
  if (!membership->RestoreCluster(reader.Bytes())) return false;
  for (uint32_t i = 0; i < count && reader.ok(); ++i) {
    if (!membership->RestoreMember(reader.Bytes())) return false;
  }
  return reader.ok() && reader.empty();
}

}  // namespace keyway::core
