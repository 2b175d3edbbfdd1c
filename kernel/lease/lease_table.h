// SPDX-License-Identifier: Apache-2.0
//
// The leases of one member. What is granted is replicated: it changes only
// by applied entries and is the same everywhere. When a lease runs out is known to the leader alone, in
// monotonic time that the caller passes in.
//
// Checkpoints. A new leader gives every lease its full TTL again, so long ones would never end where leaders change often.
// Hence what is left of a lease that nobody has renewed for half its TTL goes through the log, an eighth of the TTL after
// the other, and a new leader gives it that. Clients renew more often: a lease that is kept alive costs the log nothing, any
// other four entries at most. If one is renewed after all, nobody may be told before the log has forgotten the checkpoint: a
// new leader would end the lease too early. Source: etcd, server/lease/lessor.go (LeaseCheckpoint, LeaseCheckpointPersist).
//
// Nothing here takes longer the more leases there are, but Ids(), which LeaseIdReader does in slices. To forget
// all, replace the table together with the store and destroy the old ones on any thread.
//
// Memory: 40 bytes a lease, beside the slack of trees (a third, or none for ascending ids).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "kernel/base/outcome.h"
#include "kernel/lease/set_reader.h"
#include "kernel/mvcc/lease_keys.h"

namespace keyway {

inline constexpr int64_t kLeaseTtlMaxSeconds = 9'000'000'000;  // etcd's.
inline constexpr int64_t kLeaseReportAgainMs = 3000;

class LeaseIdReader;
class LeaseKeyReader;

class LeaseTable final : public mvcc::LeaseKeys {
 public:
  // ---- replicated ----
  // `ttl_s` is final: the proposer has raised it to the minimum. `now_ms` matters to the leader only.
  // Errors: LEASE_EXISTS, LEASE_TTL_TOO_LARGE (a negative one, too).
  Outcome Grant(int64_t id, int64_t ttl_s, int64_t now_ms);
  bool Exists(int64_t id) const override { return leases_.contains(id); }
  // The store's index holds the keys: see attached_keys(). These two only notify the readers.
  void Attach(int64_t id, std::string_view key) override;
  void Detach(int64_t id, std::string_view key) override;
  void Forget(int64_t id) override;
  // The TTL as granted, 0 if unknown.
  int64_t GrantedTtl(int64_t id) const;
  std::vector<int64_t> Ids() const;  // Ascending. In slices: LeaseIdReader.
  size_t count() const { return leases_.size(); }
  size_t key_count() const { return attached_keys().attached_count(); }  // Of all leases.
  // A lease as the engine has it. Before Promote().
  void Restore(int64_t id, int64_t ttl_s, int64_t checkpoint_s);
  // Seconds that a new leader gives the lease; 0: its full TTL.
  int64_t Checkpoint(int64_t id) const;
  std::vector<int64_t> ListCheckpointed() const;
  void SetCheckpoint(int64_t id, int64_t left_s);
  // An ended lease keeps its keys until it expires, but its owner cannot renew it any more.
  bool IsEnded(int64_t id) const;
  void End(int64_t id);

  // ---- leader only ----
  // Every lease gets its checkpoint or its full TTL from now, plus `extend_ms`.
  void Promote(int64_t now_ms, int64_t extend_ms);
  // The same for a leader that stays promoted. It keeps the grants and checkpoints that it has proposed.
  void RestartClocks(int64_t now_ms);
  // Takes `pause_ms` that have just passed out of every lease's time. Later calls still pass the caller's own clock.
  void SkipPause(int64_t pause_ms) { paused_ms_ += pause_ms; }
  void Demote() { primary_ = false; }
  bool primary() const { return primary_; }
  // Renewals may be waiting that have come at this time or later, for a quorum or for apply: no lease runs out after it
  // until they have had their turn. INT64_MAX: none waits. It is told with each tick.
  void HoldAt(int64_t time_ms) { held_at_ms_ = time_ms - paused_ms_; }
  // The TTL from now on; 0 if the lease is unknown or has run out already.
  int64_t Renew(int64_t id, int64_t now_ms);
  // Gives a lease that Expired() has just returned its full TTL again.
  void Revive(int64_t id, int64_t now_ms);
  // Whether the log has a checkpoint, or is to get one: a renewal is not to be told yet.
  bool HasCheckpoint(int64_t id) const;
  // Looks at the next `max` leases, and says what is to be proposed now. `step_s_min`: less is not worth an entry.
  struct Left {
    int64_t id, left_s;
  };
  std::vector<Left> DueCheckpoints(int64_t now_ms, int64_t step_s_min, size_t max);
  // A grant of this id was proposed. Until it is applied, the lease is not among those that have run out: they would be
  // revoked after it.
  void ExpectGrant(int64_t id) { expected_.insert(id); }
  // It was applied, and refused for another reason than Grant() knows.
  void OnGrantRefused(int64_t id) { expected_.erase(id); }
  // At most `max` leases that have run out, to be revoked by a proposal; the earliest first. Each is
  // reported again after kLeaseReportAgainMs while it is not revoked, since a proposal may get lost.
  // None on a member that does not lead; called there, too, it prepares the next Promote().
  std::vector<int64_t> Expired(int64_t now_ms, size_t max);
  // Whole seconds left, rounded down, not below 0; -1 if unknown. The granted TTL if not primary.
  int64_t Remaining(int64_t id, int64_t now_ms) const;

 private:
  friend class LeaseIdReader;
  friend class LeaseKeyReader;

  // Each lease is in one of two sets. Those that were neither granted nor renewed by this leader are in
  // by_ttl_, for they all have their checkpoint or TTL from the promotion on: so Promote() need not touch them. The others
  // are in by_time_. What an earlier leadership of this member left there comes too early in it, never too
  // late, and goes to by_ttl_ when its time comes.
  struct Lease {
    uint64_t ttl_s : 34;
    uint64_t is_reported : 1;  // Ran out: no renewal any more.
    uint64_t is_ended : 1;
    uint64_t leadership : 28;  // In by_time_ since this one; 0: in by_ttl_.
    int64_t time_ms;           // In by_time_: the expiry, then the next report.
  };
  static_assert(sizeof(Lease) == 16 && kLeaseTtlMaxSeconds < int64_t{1} << 34);
  using Place = std::pair<int64_t, int64_t>;  // (TTL or time, id)
  static constexpr size_t kMovedMax = 2000;   // Leases of an earlier leadership, by one call.

  bool IsOfThisLeader(const Lease& lease) const { return lease.leadership == leadership_; }
  int64_t ExpiryMs(int64_t id, const Lease& lease) const;
  bool IsOver(int64_t id, const Lease& lease, int64_t now_ms) const;
  int64_t LeftForNewLeader(int64_t id, const Lease& lease) const;
  int64_t SincePromotionMs(int64_t left_s) const;
  void PutByTtl(int64_t id, Lease* lease);
  void MoveByTtl(int64_t id);
  void PutByTime(int64_t id, Lease* lease, int64_t time_ms);
  void TakeOut(int64_t id, const Lease& lease);
  // The earliest of both sets; the second is INT64_MAX if there is none.
  std::pair<Place, bool> Next() const;

  absl::btree_map<int64_t, Lease> leases_;
  absl::btree_set<Place> by_ttl_, by_time_;
  absl::btree_map<int64_t, int64_t> checkpoints_;  // In seconds.
  absl::flat_hash_set<int64_t> expected_;          // Grants in the log, since the promotion.
  absl::flat_hash_map<int64_t, int64_t> coming_;   // Those in the log, one a lease, since the promotion.
  int64_t looked_at_ = INT64_MIN;                  // Where DueCheckpoints() goes on.
  bool primary_ = false;
  uint64_t leadership_ = 0;  // Counts promotions.
  int64_t paused_ms_ = 0;    // All times in this table are the caller's time minus this.
  int64_t promoted_ms_ = 0;
  int64_t held_at_ms_ = INT64_MAX;
  std::vector<LeaseIdReader*> id_readers_;
  std::vector<LeaseKeyReader*> key_readers_;
};

// All leases as they are when it is made, ascending, in slices. The table outlives it.
class LeaseIdReader : public SetReader<int64_t> {
 public:
  explicit LeaseIdReader(LeaseTable* table);
  ~LeaseIdReader();
  LeaseIdReader(const LeaseIdReader&) = delete;
  LeaseIdReader& operator=(const LeaseIdReader&) = delete;
  // Calls emit(int64_t) for up to `max` ids. False: that was all.
  template <typename Emit>
  bool Step(size_t max, Emit emit) {
    auto at = has_last() ? table_->leases_.upper_bound(last()) : table_->leases_.begin();
    return Read(at, table_->leases_.end(), [](const auto& at) { return at->first; }, max, emit);
  }

 private:
  LeaseTable* const table_;
};

// The keys of one lease as they are when it is made, in order, in slices. The table outlives it.
class LeaseKeyReader : public SetReader<std::string> {
 public:
  LeaseKeyReader(LeaseTable* table, int64_t lease);
  ~LeaseKeyReader();
  LeaseKeyReader(const LeaseKeyReader&) = delete;
  LeaseKeyReader& operator=(const LeaseKeyReader&) = delete;
  // Calls emit(const std::string&) for up to `max` keys; its bytes are gone afterwards. False: that was all.
  template <typename Emit>
  bool Step(size_t max, Emit emit) {
    found_.clear();
    const std::string from = has_last() ? last() + '\0' : std::string();
    table_->attached_keys().KeysFrom(lease_, from, max, &found_);
    return Read(
        found_.begin(), found_.end(), [](const auto& at) -> const std::string& { return *at; }, max, emit);
  }
  int64_t lease() const { return lease_; }

 private:
  LeaseTable* const table_;
  const int64_t lease_;
  std::vector<std::string> found_;
};

}  // namespace keyway
