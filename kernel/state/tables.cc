// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/tables.h"

#include <iterator>
#include <optional>
#include <string>

#include "kernel/base/check.h"
#include "kernel/base/coding.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/state.h"
#include "keyway/kv_store.h"

namespace keyway::core {
namespace {

// ---- revisions -------------------------------------------------------------------------------------------

bool RestoreRecord(State* state, std::string_view key, std::string_view value, Membership*, auth::Users*) {
  mvcc::RecordFields fields;
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  if (key.size() != mvcc::kRevisionKeyBytes || !sealed.is_intact) return false;
  mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  revision.crc32c = sealed.crc32c;
  if (!mvcc::DecodeRecord(sealed.record, &fields) || fields.mod_revision != revision.main) return false;
  state->keys_digest.Add(state->mvcc->RestoreRecord(revision, sealed.record));
  return true;
}
void SaveRecords(State*) { KW_UNREACHABLE(); }  // The engine has them: memory does not.
bool BackUpRecord(std::string_view key, std::string_view value, BackupPart* part) {
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  mvcc::RecordFields fields;
  if (key.size() != mvcc::kRevisionKeyBytes || !sealed.is_intact) return false;
  if (!mvcc::DecodeRecord(sealed.record, &fields)) return false;
  const mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  part->records.push_back({revision.main, static_cast<uint32_t>(revision.sub),
                           fields.create_revision == 0 ? 1u : 0u,
                           ToSlice(mvcc::EtcdValue(sealed.record, fields))});
  return true;
}
void GoesWithKeys(State*) {}  // State::ClearKeys() has cleared it.

// ---- leases ----------------------------------------------------------------------------------------------

bool RestoreLease(State* state, std::string_view key, std::string_view value, Membership*, auth::Users*) {
  Reader reader(value);
  const uint64_t ttl_s = reader.Varint();
  const uint64_t checkpoint_s = reader.empty() ? 0 : reader.Varint();
  const bool is_ended = !reader.empty() && reader.Varint() != 0;
  if (key.size() != 8 || !reader.ok()) return false;
  const auto id = static_cast<int64_t>(ReadBigEndian64(key.data()));
  state->leases->Restore(id, static_cast<int64_t>(ttl_s), static_cast<int64_t>(checkpoint_s));
  if (is_ended) state->leases->End(id);
  return true;
}
void SaveLeases(State* state) {
  for (int64_t id : state->leases->Ids()) {
    const std::string value = state->LeaseValue(id);
    state->SaveLease(id, value, false);
    state->SaveLease(id, value, true);
  }
}
bool BackUpLease(std::string_view key, std::string_view value, BackupPart* part) {
  if (key.size() != sizeof(int64_t)) return false;
  Reader ttl(value);
  part->leases.push_back(
      {static_cast<int64_t>(ReadBigEndian64(key.data())), static_cast<int64_t>(ttl.Varint())});
  return ttl.ok();
}

// ---- members ---------------------------------------------------------------------------------------------

bool RestoreMember(State*, std::string_view key, std::string_view value, Membership* members, auth::Users*) {
  return State::RestoreMember(key, value, members);
}
void SaveMembers(State* state) {
  state->SaveMember(0);
  for (const auto& [id, member] : state->members.members()) state->SaveMember(id);
}
bool BackUpMember(std::string_view key, std::string_view value, BackupPart* part) {
  if (key.size() != sizeof(uint64_t)) return false;
  return ReadBigEndian64(key.data()) == 0 || part->members.RestoreMember(value);  // 0: who was removed.
}
void CountsUntilReplaced(State*) {}  // By what the snapshot has of it.

// ---- users -----------------------------------------------------------------------------------------------

bool RestoreUser(State*, std::string_view key, std::string_view value, Membership*, auth::Users* users) {
  return key.size() == 8 && users->Restore(ReadBigEndian64(key.data()), value);
}
void SaveUsers(State* state) {
  for (const auth::Users::Item& item : state->users.AllItems()) {
    char key[8];
    WriteBigEndian64(key, item.id);
    state->changes.Put(kTableUsers, {key, 8}, SharedBytes::Copy(item.after));
  }
}
// Settings, a user or a role.
bool BackUpUser(std::string_view, std::string_view value, BackupPart* part) {
  Arena& arena = *part->arena;
  std::string name;
  auth::User user;
  auth::Role role;
  if (auth::Decode(value, &part->auth)) {
    part->auth_revision = part->auth.revision;
  } else if (auth::Decode(value, &name, &user)) {
    kw_slice* roles = arena.NewArray<kw_slice>(user.roles.size());
    for (size_t i = 0; i < user.roles.size(); ++i) roles[i] = arena.CopyOf(user.roles[i]);
    part->users.push_back({arena.CopyOf(name), arena.CopyOf(user.secret), roles, user.roles.size()});
  } else if (auth::Decode(value, &name, &role)) {
    kw_permission* permissions = arena.NewArray<kw_permission>(role.permissions.size());
    for (size_t i = 0; i < role.permissions.size(); ++i) {
      const auth::Permission& of = role.permissions[i];
      permissions[i] = {.kind = of.kind, .key = arena.CopyOf(of.key), .end = arena.CopyOf(of.end)};
    }
    part->roles.push_back({arena.CopyOf(name), permissions, role.permissions.size()});
  } else {
    return false;
  }
  return true;
}

// ---- upkeep ----------------------------------------------------------------------------------------------

bool RestoreUpkeep(State* state, std::string_view key, std::string_view value, Membership*, auth::Users*) {
  Alarm alarm;
  if (key == kDowngradeKey) {
    state->upkeep.downgrade = value;
  } else if (ReadAlarmKey(key, &alarm)) {
    state->upkeep.alarms.insert(alarm);
    if (value == kAutomaticAlarmValue) state->upkeep.automatic_alarms.insert(alarm);
  } else {
    return false;
  }
  return true;
}
void SaveUpkeep(State* state) {
  for (const Alarm& alarm : state->upkeep.alarms) {
    state->changes.Put(kTableUpkeep, AlarmKey(alarm), SharedBytes::Copy(state->upkeep.FindAlarmValue(alarm)));
  }
  if (!state->upkeep.downgrade.empty()) {
    state->changes.Put(kTableUpkeep, kDowngradeKey, SharedBytes::Copy(state->upkeep.downgrade));
  }
}
void ClearUpkeep(State* state) { state->upkeep = {}; }
bool BackUpUpkeep(std::string_view key, std::string_view, BackupPart* part) {
  Alarm alarm;  // A downgrade is none.
  if (ReadAlarmKey(key, &alarm)) part->alarms.push_back({.member_id = alarm.member, .kind = alarm.kind});
  return true;
}

// ---- rules -----------------------------------------------------------------------------------------------

bool RestoreRule(State* state, std::string_view key, std::string_view value, Membership*, auth::Users*) {
  const std::optional<kw_rule> rule = DecodeRule(key, value);
  if (!rule.has_value() || !state->rules.Set(*rule).ok()) return false;
  state->quotas.Set(*rule);
  state->closed_prefixes.Set(*rule);
  if (rule->kind == KW_RULE_RESTORE) state->closure.Update(state->rules);
  return true;
}
void SaveRules(State* state) {
  for (const auto& [kind, values] : state->rules.by_kind()) {
    for (const auto& [name, value] : values) {
      const kw_rule rule = {.kind = kind, .name = ToSlice(name), .value = ToSlice(value)};
      state->changes.Put(kTableRules, MakeRuleKey(rule), SharedBytes::Copy(EncodeRule(rule)));
    }
  }
}
void ClearRules(State* state) {
  state->rules = {};
  state->quotas = {};
  state->closed_prefixes = {};
  state->closure.Update(state->rules);
}
bool BackUpRule(std::string_view key, std::string_view value, BackupPart* part) {
  const std::optional<kw_rule> rule = DecodeRule(key, value);
  if (rule.has_value()) part->rules.push_back(*rule);
  return rule.has_value();
}

// ---- the rows --------------------------------------------------------------------------------------------

constexpr TableRow kRows[] = {
    {kTableRevisions, RestoreRecord, SaveRecords, GoesWithKeys, BackUpRecord, true},
    {kTableLeases, RestoreLease, SaveLeases, GoesWithKeys, BackUpLease},
    {kTableMembers, RestoreMember, SaveMembers, CountsUntilReplaced, BackUpMember, true},
    {kTableUsers, RestoreUser, SaveUsers, CountsUntilReplaced, BackUpUser},
    {kTableUpkeep, RestoreUpkeep, SaveUpkeep, ClearUpkeep, BackUpUpkeep},
    {kTableIndex},
    {kTableRules, RestoreRule, SaveRules, ClearRules, BackUpRule},
};

constexpr bool IsWhole() {
  for (size_t i = 0; i < std::size(kRows); ++i) {
    const TableRow& row = kRows[i];
    if (i + 1 == kTableIndex) continue;
    if (row.table != i + 1 || row.restore == nullptr || row.save == nullptr) return false;
    if (row.clear == nullptr || row.back_up == nullptr) return false;
  }
  return true;
}
static_assert(std::size(kRows) == kTableEnd - 1, "a replicated table has no row");
static_assert(uint32_t{kTableEnd} <= KW_KV_TABLE_COUNT, "engines do not have as many tables");
static_assert(IsWhole(), "a row is not in its place, or lacks something");

}  // namespace

const TableRow* RowOf(uint32_t table) {
  return table == kTableMeta || table == kTableIndex || table >= kTableEnd ? nullptr : &kRows[table - 1];
}

}  // namespace keyway::core
