// SPDX-License-Identifier: Apache-2.0
#include "migrate/cutover_lock.h"

#include "kernel/base/check.h"
#include "keyway/migration.h"

namespace keyway::ctl::migrate {
namespace {

// It exceeds the time for which the lock of a killed command stays taken.
constexpr std::chrono::seconds kCutoverLockPatience{kLongLockTtlS + 2};

absl::Status ExplainChangedMarks() {
  return absl::FailedPreconditionError(
      "the state has changed since the plan was made. Run the command again");
}

std::string_view NameRoleOfMark(bool Marks::* mark) {
  if (mark == &Marks::is_copy) return migration::kCopyRole;
  if (mark == &Marks::has_taken_over) return kTakeoverRole;
  KW_CHECK(mark == &Marks::is_retired);
  return kRetiredRole;
}

}  // namespace

CutoverLock::CutoverLock(Clusters* clusters, std::optional<Side> only)
    : clusters_(clusters), readers_{clusters->old_side.Clone(), clusters->new_side.Clone()}, only_(only) {
  for (const Side side : kSides) {
    (*clusters_)[side].GuardChanges({.confirm = [this] { return Confirm(); }, .limits_delay = true});
  }
}

CutoverLock::~CutoverLock() {
  for (const Side side : kSides) (*clusters_)[side].GuardChanges({});
}

absl::Status CutoverLock::Acquire(const Observation& seen) {
  is_lost_ = true;
  marks_ = next_marks_ = seen.marks;
  KW_RETURN_IF_ERROR(TakeLeases(kCutoverLockPatience));
  if (Observe(clusters_).marks != seen.marks) return ExplainChangedMarks();
  is_lost_ = false;
  return absl::OkStatus();
}

absl::Status CutoverLock::Reacquire(const Observation& seen) {
  is_lost_ = true;
  marks_ = next_marks_ = seen.marks;
  KW_RETURN_IF_ERROR(TakeLeases(kCutoverLockPatience));
  KW_RETURN_IF_ERROR(CheckMarks());
  is_lost_ = false;
  return absl::OkStatus();
}

// A fenced cluster cannot revoke a lease either, so a finished cutover leaves one there. A lease that was taken as one
// of a pair therefore does not count on a fenced cluster: its holder needs the other lease too.
absl::Status CutoverLock::TakeLeases(std::chrono::seconds patience) {
  const auto is_wanted = [this](Side side) { return marks_[side] && only_.value_or(side) == side; };
  const auto is_open = [&](Side side) { return is_wanted(side) && !marks_[side]->is_fenced; };
  const Side first = is_open(Side::kOld) ? Side::kOld : Side::kNew;
  BySide<bool> taken = {false, false};
  relies_on_ = taken;
  for (const Side side : {first, OtherSide(first)}) {
    if (!is_wanted(side)) continue;
    if (!leases_[side]) leases_[side].emplace((*clusters_)[side], NoteKind::kCutoverLock, kLongLockTtlS);
    const absl::Status status =
        leases_[side]->Acquire(patience, {.is_paired = is_open(Side::kOld) && is_open(Side::kNew),
                                          .ignores_paired = !is_open(side) && taken[OtherSide(side)]});
    if (absl::IsAlreadyExists(status))
      return absl::FailedPreconditionError("another cutover, `migrate unfence` or `migrate end` is running");
    if (!absl::IsAborted(status) && !absl::IsFailedPrecondition(status)) KW_RETURN_IF_ERROR(status);
    taken[side] = status.ok() && (is_open(side) || !leases_[side]->is_paired());
  }
  relies_on_ = taken;
  return absl::OkStatus();
}

absl::Status CutoverLock::CheckMarks() {
  for (const Side side : kSides) {
    if (!marks_[side]) continue;
    KW_ASSIGN_OR_RETURN(const auto read, readers_[side].ReadMarks());
    Marks marks = read;
    marks.was_released = marks_[side]->was_released;
    if (marks != *marks_[side] && marks != *next_marks_[side]) return ExplainChangedMarks();
  }
  return absl::OkStatus();
}

absl::Status CutoverLock::CheckHeld() const {
  bool is_lost = is_lost_;
  for (const Side side : kSides) is_lost = is_lost || (relies_on_[side] && !leases_[side]->is_held());
  if (!is_lost) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "this command has lost its lock, because it was stalled or could not reach a cluster. Another command "
      "may have run since. `keywayctl migrate status` shows the state");
}

absl::Status CutoverLock::Confirm() {
  KW_RETURN_IF_ERROR(CheckHeld());
  if (!relies_on_.old_side && !relies_on_.new_side) {
    absl::Status status = TakeLeases({});
    if (status.ok()) status = CheckMarks();
    if (status.ok()) return status;
    relies_on_ = {false, false};  // A lease counts only if the marks were unchanged after it was taken.
    is_lost_ = !absl::IsUnavailable(status);
    return is_lost_ ? CheckHeld() : status;
  }
  for (const Side side : kSides) {
    const absl::Status status = relies_on_[side] ? leases_[side]->Confirm() : absl::OkStatus();
    KW_RETURN_IF_ERROR(CheckHeld());
    KW_RETURN_IF_ERROR(status);
  }
  return absl::OkStatus();
}

absl::Status CutoverLock::SetMark(Side side, bool Marks::* mark, bool value) {
  KW_CHECK(marks_[side].has_value());
  next_marks_ = marks_;
  (*next_marks_[side]).*mark = value;
  Cluster& cluster = (*clusters_)[side];
  const absl::Status status =
      mark == &Marks::is_fenced ? cluster.SetFence(value) : cluster.SetRole(NameRoleOfMark(mark), value);
  if (status.ok()) marks_ = next_marks_;
  if (!status.ok()) KW_RETURN_IF_ERROR(CheckHeld());  // A lost lock explains the failure best.
  return status;
}

absl::Status CutoverLock::Close(Side side) {
  KW_RETURN_IF_ERROR(SetMark(side, &Marks::is_copy, true));
  return SetMark(side, &Marks::is_fenced, true);
}

}  // namespace keyway::ctl::migrate
