// SPDX-License-Identifier: Apache-2.0
#include "migrate/session.h"

#include "migrate/verify.h"

namespace keyway::ctl::migrate {
namespace {

constexpr std::chrono::seconds kUserSyncInterval{10};

}  // namespace

ReplicationSession::ReplicationSession(const Cluster& primary, const Cluster& copy,
                                       const SessionOptions& options)
    : options_(options),
      primary_(primary.Clone()),
      copy_(copy.Clone()),
      lock_(copy, NoteKind::kWriterLock, kBriefLockTtlS),
      replicator_(&primary_, &copy_, options.verified_revision),
      audited_primary_(primary.Clone()),
      audited_copy_(copy.Clone()),
      users_(&audited_primary_, &audited_copy_, {.skips_passwords = options.skips_passwords}),
      next_user_sync_(Clock::now() + kUserSyncInterval),
      next_verification_(Clock::now() + options.verify_interval.value_or(std::chrono::nanoseconds(0))) {
  // The replication's transactions carry their own conditions, and a further round trip would slow it down.
  const auto check_lock = [this] { return lock_.CheckHeld(); };
  copy_.GuardChanges({.confirm = check_lock});
  audited_copy_.GuardChanges({.confirm = check_lock, .limits_delay = true});
  // Writes to the copy are never interrupted, because they could arrive after those of the lock's next holder.
  primary_.WakeAt(writer_.stop_descriptor());
  audited_primary_.WakeAt(auditor_.stop_descriptor());
  audited_copy_.WakeAt(auditor_.stop_descriptor());
  writer_.Start(std::chrono::milliseconds(250), [this] { return Replicate(); });
  if (options.verify_interval) auditor_.Start(std::chrono::milliseconds(500), [this] { return Audit(); });
}

SessionProgress ReplicationSession::progress() const {
  const std::lock_guard lock(mutex_);
  return progress_;
}

bool ReplicationSession::Replicate() {
  absl::Status status = ReplicateWithLock();
  // Another process may succeed where this one is refused, or may want to report the same error.
  if (!absl::IsUnavailable(status)) lock_.Release();
  {
    const std::lock_guard lock(mutex_);
    progress_.is_writer = false;
    progress_.has_started = progress_.has_started || absl::IsAlreadyExists(status);
  }
  return RecordError(absl::IsAlreadyExists(status) ? absl::OkStatus() : std::move(status), &copy_);
}

absl::Status ReplicationSession::ReplicateWithLock() {
  KW_RETURN_IF_ERROR(lock_.TryAcquire());
  if (options_.needs_copy_mark) {
    KW_ASSIGN_OR_RETURN(const auto is_copy, copy_.IsCopy());
    if (!is_copy) return absl::CancelledError(copy_.name() + " is no longer a copy");
  }
  const bool compares_every_key = replicator_.revision() == 0;
  bool is_first_call = true;
  return replicator_.Run([&] {
    const std::lock_guard lock(mutex_);
    if (progress_.has_stopped) return false;
    if (std::exchange(is_first_call, false) && compares_every_key) {
      progress_.verified = {replicator_.revision(), ReadUnixTime()};
    }
    progress_.is_writer = progress_.was_writer = progress_.has_started = true;
    progress_.revision = replicator_.revision();
    progress_.error = absl::OkStatus();
    return lock_.is_held() && !writer_.is_stopping();
  });
}

bool ReplicationSession::RecordError(absl::Status error, Cluster* copy) {
  if (absl::IsDataLoss(error) && options_.needs_copy_mark) {
    // After a cutover, the writes are those of the cluster's new clients.
    const absl::StatusOr<bool> is_copy = copy->IsCopy();
    if (!is_copy.ok()) error = is_copy.status();
    if (is_copy.ok() && !*is_copy) error = absl::CancelledError(copy->name() + " is no longer a copy");
  }
  const std::lock_guard lock(mutex_);
  if (progress_.has_stopped) return false;
  progress_.has_stopped = absl::IsDataLoss(error) || absl::IsOutOfRange(error);
  progress_.error = std::move(error);
  return !progress_.has_stopped;
}

bool ReplicationSession::Audit() {
  if (!progress().is_writer) return true;
  if (Clock::now() >= next_user_sync_) {
    absl::Status status = users_.Run();
    next_user_sync_ = Clock::now() + kUserSyncInterval;
    const std::lock_guard lock(mutex_);
    if (!absl::IsCancelled(status)) progress_.user_error = std::move(status);
  }
  if (Clock::now() < next_verification_) return true;
  const absl::StatusOr<int64_t> revision = VerifyCopy(&audited_primary_, &audited_copy_, 0);
  if (absl::IsDataLoss(revision.status())) return RecordError(revision.status(), &audited_copy_);
  // The writer reports all other errors. A failed comparison is repeated soon, but not at once, because it is expensive.
  const std::chrono::nanoseconds interval = *options_.verify_interval;
  next_verification_ =
      Clock::now() +
      (revision.ok() ? interval : std::min<std::chrono::nanoseconds>(interval, kUserSyncInterval));
  const std::lock_guard lock(mutex_);
  if (revision.ok()) progress_.verified = {*revision, ReadUnixTime()};
  return true;
}

}  // namespace keyway::ctl::migrate
