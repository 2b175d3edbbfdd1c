// SPDX-License-Identifier: Apache-2.0
//
// State: what is identical on every member once it has applied the same entries. Keys with all their versions,
// leases, members, users, rules, and a digest of all of it. What changes goes into `changes`, on its way to the engine. Owned by
// [core].
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/auth/users.h"
#include "kernel/lease/lease_table.h"
#include "kernel/member/membership.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/state/closed_prefixes.h"
#include "kernel/state/closure.h"
#include "kernel/state/quotas.h"
#include "kernel/state/rules.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_batch.h"
#include "kernel/state/upkeep.h"

namespace keyway::core {

// A whole membership as bytes: the body of the first entry of a cluster.
std::string EncodeMembers(const Membership& membership);
bool RestoreMembers(std::string_view bytes, Membership* membership);
// The value of a lease's item. store_format.h has the layout.
std::string EncodeLease(uint64_t ttl_s, uint64_t checkpoint_s, bool is_ended);

class State {
 public:
  explicit State(const mvcc::Options& options);
  State(const State&) = delete;
  State& operator=(const State&) = delete;

  // ---- the parts ----
  std::unique_ptr<LeaseTable> leases;
  std::unique_ptr<mvcc::Mvcc> mvcc;
  Membership members;
  Upkeep upkeep;
  auth::Users users;
  Rules rules;
  Quotas quotas;                   // Derived from `rules`.
  ClosedPrefixes closed_prefixes;  // Derived from `rules`.
  Closure closure;                 // Derived from `rules`.
  StateDigest keys_digest;         // Of what the engine has of all but the members once `changes` are written.
  StoreBatch changes;              // Not given to the engine yet.

  // A snapshot comes instead, or has come in part: nobody may read the keys or build upon them.
  bool is_partial = false;
  // The store also holds the chunks of an incoming snapshot. See kernel/replica/snapshot/staged_snapshot.h.
  bool is_staging = false;
  // The state is partial, but the store still has the tables from before a rejoin. See kMetaRetired.
  bool has_retired_copy = false;
  // Grows when that begins and ends. What was read of the engine for an earlier epoch is void.
  uint64_t epoch = 0;
  // A command has changed some keys, and has still to change others. Reads at a revision do not see them.
  bool is_changing = false;
  // Puts since the start, and the bytes of their records. For /metrics only.
  uint64_t puts = 0, put_bytes = 0;

  uint64_t digest() const { return DigestWith(members); }
  // With other members than these.
  uint64_t DigestWith(const Membership& others) const {
    return keys_digest.value() + DigestOfMembers(others);
  }
  static uint64_t DigestOfMembers(const Membership& members);

  // Takes an item as it lies in the engine or in a snapshot. Members and users go where they count from: those of a
  // snapshot only when all of it is there. False if it is not what was written.
  bool Restore(uint32_t table, std::string_view key, std::string_view value, Membership* membership,
               auth::Users* users_to);
  // The same for an item of the table of members.
  static bool RestoreMember(std::string_view key, std::string_view value, Membership* membership);
  // Replaces what the engine has of the table, which is not that of the keys, by what is in memory.
  void SaveAnew(Table table);
  // Forgets all but members and users. Returns what there was, to be given up on any thread: it may be millions of keys.
  // With `keeps_index`, the keys stay for an incremental snapshot, and the caller adds their digest.
  [[nodiscard]] std::shared_ptr<void> ClearKeys(bool keeps_index = false);
  // Forgets the records that Restore() took. `before`: keys_digest before the first of them.
  void ForgetRestoredRecords(StateDigest before);

  // ---- commands; those that change keys: keys_run.h ----
  Outcome ApplyGrant(int64_t lease, int64_t ttl_s, uint64_t now_ms);
  void ApplyLeaseCheckpoint(int64_t lease, int64_t remaining_s);
  // See LeaseTable::End(). The lease must exist. It gets its full TTL, in which its owner notices the end.
  void EndLease(int64_t lease);
  // Ends all clients' leases after writes were lost or undone, because a lock may have returned whose owner has released it.
  // If a lock may have vanished instead, `delays_locks` makes new claims wait until its owner has noticed.
  // It needs the feature "online-recovery".
  void EndSessions(bool delays_locks);
  Outcome ApplyMemberChange(const MemberChange& change);
  // What was asked for, and whether something has changed. Source: etcd, server/etcdserver/api/v3alarm.
  // `is_automatic` means that a member decided it by itself. Such a command never ends an alarm that a client has raised.
  bool ApplyAlarm(uint64_t action, const Alarm& alarm, bool is_automatic = false);
  // Errors: DOWNGRADE_IN_PROCESS.
  Outcome ApplyDowngrade(uint64_t action, std::string_view version);
  // Errors: TOO_MANY_RULES.
  Outcome SetRule(const kw_rule& rule);
  void RemoveRule(const kw_rule& rule);
  Outcome ApplyAuthChange(const auth::Change& change);
  // Until it returns false, that has not ended: see auth::Users::Step().
  bool ChangeMoreUsers(size_t users_max);
  // For a member that begins alone after a loss: auth::Users::MendSettings.
  bool MendUsers(std::string_view token_key);
  // The initial members. False if they cannot be decoded.
  [[nodiscard]] bool ApplyBootstrap(std::string_view members);

  // ---- after a change ----
  // Takes at most `max` changed keys into `changes`. Returns whether there are more.
  bool CollectChanges(size_t max);
  // How the lease is written down; and that it is, or was before it was forgotten.
  std::string LeaseValue(int64_t id) const;
  void SaveLease(int64_t id, std::string_view value, bool exists);
  void ClearUpkeep();
  // The member, or its absence, and what the cluster knows of removed ones; 0: only that.
  void SaveMember(uint64_t id);
  void SaveUsers();

 private:
  void MakeKeys();
  void SaveItem(Table table, std::string_view key, std::string_view value, bool exists);

  const mvcc::Options options_;
};

}  // namespace keyway::core
