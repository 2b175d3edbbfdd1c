// SPDX-License-Identifier: Apache-2.0
#include "migrate/lease_lock.h"

#include <random>

namespace keyway::ctl::migrate {
namespace {

constexpr int64_t kLockTtlS = 3;
// Servers round the remaining time down, so others take the lock for free during its last second.
constexpr std::chrono::seconds kLockValidity{kLockTtlS - 1};

}  // namespace

absl::StatusOr<bool> IsLockTaken(Cluster* cluster, NoteKind kind, int64_t own_id) {
  KW_MIGRATE_LET(ids, cluster->ListNotes(kind));
  // A member that lacks the own lease lags, and may lack earlier ones too.
  if (own_id != 0 && !ids.contains(own_id))
    return absl::UnavailableError(cluster->name() + ": a member lags");
  for (const int64_t id : ids) {
    if (id == own_id) continue;
    KW_MIGRATE_LET(lease, cluster->ReadLease(id));
    if (lease.ttl() > 0) return true;
  }
  return false;
}

LeaseLock::LeaseLock(const Cluster& cluster, NoteKind kind)
    : cluster_(cluster.Clone()), renewals_(cluster.CloneImpatient()), kind_(kind) {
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

absl::Status LeaseLock::TryAcquire() {
  if (is_held()) return absl::OkStatus();
  Release();
  const auto check_free = [this](int64_t own_id) -> absl::Status {
    KW_MIGRATE_LET(is_taken, IsLockTaken(&cluster_, kind_, own_id));
    return is_taken ? absl::AlreadyExistsError("another `keywayctl migrate` is running") : absl::OkStatus();
  };
  KW_MIGRATE_TRY(check_free(0));
  const int64_t id = MakeNoteId(kind_, std::random_device()());
  const Clock::time_point start = Clock::now();
  KW_MIGRATE_TRY(cluster_.GrantLease(id, kLockTtlS));
  if (const absl::Status status = check_free(id); !status.ok()) {
    cluster_.RevokeLease(id).IgnoreError();
    return status;
  }
  held_until_ = start + kLockValidity;
  id_ = id;
  return absl::OkStatus();
}

absl::Status LeaseLock::Acquire(std::chrono::seconds patience) {
  const Clock::time_point end = Clock::now() + patience;
  // The lock is a lease without keys, so no watch can report its release.
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    absl::Status status = TryAcquire();
    if (!(absl::IsAlreadyExists(status) || absl::IsUnavailable(status)) || Clock::now() >= end) return status;
  }
}

void LeaseLock::Release() {
  const int64_t id = id_.exchange(0);
  held_until_ = Clock::time_point::min();
  if (id != 0) cluster_.RevokeLease(id).IgnoreError();  // Otherwise it expires.
}

void LeaseLock::Renew() {
  const int64_t id = id_;
  // After a lapse, another process may hold the lock, so only TryAcquire() can take it again.
  if (id == 0 || !is_held() || !renewals_.Connect().ok()) return;
  const Clock::time_point start = Clock::now();
  if (!renewals_.RenewLease(id).value_or(false)) return;
  Clock::time_point until = held_until_;
  if (Clock::now() < until && id == id_) held_until_.compare_exchange_strong(until, start + kLockValidity);
}

}  // namespace keyway::ctl::migrate
