// SPDX-License-Identifier: Apache-2.0
#include "migrate/lease_lock.h"

#include <random>

namespace keyway::ctl::migrate {
namespace {

// Servers round the remaining time down, so others take the lock for free during its last second.
constexpr std::chrono::seconds FindLockValidity(int64_t ttl_s) { return std::chrono::seconds(ttl_s - 1); }
static_assert(FindLockValidity(kLongLockTtlS) > 2 * kChangeDelayMax);

bool IsPairedLock(int64_t id) { return (id & (kNoteValueMask + 1)) != 0; }

}  // namespace

absl::StatusOr<bool> IsLockTaken(Cluster* cluster, NoteKind kind, int64_t own_id, bool ignores_paired) {
  KW_ASSIGN_OR_RETURN(const auto ids, cluster->ListNotes(kind));
  // A member that lacks the own lease lags, and may lack earlier ones too.
  if (own_id != 0 && !ids.contains(own_id))
    return absl::UnavailableError(cluster->name() + ": a member lags");
  for (const int64_t id : ids) {
    if (id == own_id || (ignores_paired && IsPairedLock(id))) continue;
    KW_ASSIGN_OR_RETURN(const auto lease, cluster->ReadLease(id));
    if (lease.ttl() > 0) return true;
  }
  return false;
}

LeaseLock::LeaseLock(const Cluster& cluster, NoteKind kind, int64_t ttl_s)
    : cluster_(cluster.Clone()), renewals_(cluster.CloneImpatient()), kind_(kind), ttl_s_(ttl_s) {
  renewals_.WakeAt(worker_.stop_descriptor());
  worker_.Start(std::chrono::milliseconds(400), [this] {
    Renew();
    return true;
  });
}

LeaseLock::~LeaseLock() {
  worker_.Stop();
  Release();
}

absl::Status LeaseLock::TryAcquire(LockPairing pairing) {
  if (is_held()) return absl::OkStatus();
  Release();
  const auto check_free = [&](int64_t own_id) -> absl::Status {
    KW_ASSIGN_OR_RETURN(const auto is_taken, IsLockTaken(&cluster_, kind_, own_id, pairing.ignores_paired));
    return is_taken ? absl::AlreadyExistsError("another `keywayctl migrate` is running") : absl::OkStatus();
  };
  KW_RETURN_IF_ERROR(check_free(0));
  const int64_t id = MakeNoteId(kind_, std::random_device()(), pairing.is_paired);
  const Clock::time_point start = Clock::now();
  KW_RETURN_IF_ERROR(cluster_.GrantLease(id, ttl_s_));
  if (const absl::Status status = check_free(id); !status.ok()) {
    cluster_.RevokeLease(id).IgnoreError();
    return status;
  }
  held_until_ = start + FindLockValidity(ttl_s_);
  id_ = id;
  return absl::OkStatus();
}

absl::Status LeaseLock::Acquire(std::chrono::seconds patience, LockPairing pairing) {
  const Clock::time_point end = Clock::now() + patience;
  // The lock is a lease without keys, so no watch can report its release.
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    absl::Status status = TryAcquire(pairing);
    if (!(absl::IsAlreadyExists(status) || absl::IsUnavailable(status)) || Clock::now() >= end) return status;
  }
}

void LeaseLock::Release() {
  const int64_t id = id_.exchange(0);
  held_until_ = Clock::time_point::min();
  if (id != 0) cluster_.RevokeLease(id).IgnoreError();  // Otherwise it expires.
}

bool LeaseLock::is_paired() const { return IsPairedLock(id_); }

absl::Status LeaseLock::CheckHeld() const {
  if (is_held()) return absl::OkStatus();
  return absl::UnavailableError("this process has lost its lock on " + cluster_.name());
}

absl::Status LeaseLock::Confirm() {
  KW_RETURN_IF_ERROR(CheckHeld());
  KW_ASSIGN_OR_RETURN(const auto lease, cluster_.ReadLease(id_));
  if (lease.ttl() <= 0) held_until_ = Clock::time_point::min();
  KW_RETURN_IF_ERROR(CheckHeld());
  if (FindLockValidity(lease.ttl()) > kChangeDelayMax) return absl::OkStatus();
  return absl::UnavailableError("the lock on " + cluster_.name() + " was not renewed in time");
}

void LeaseLock::Renew() {
  const int64_t id = id_;
  // After a lapse, another process may hold the lock, so only TryAcquire() can take it again.
  if (id == 0 || !is_held() || !renewals_.Connect().ok()) return;
  const Clock::time_point start = Clock::now();
  if (!renewals_.RenewLease(id).value_or(false)) return;
  Clock::time_point until = held_until_;
  if (Clock::now() < until && id == id_)
    held_until_.compare_exchange_strong(until, start + FindLockValidity(ttl_s_));
}

}  // namespace keyway::ctl::migrate
