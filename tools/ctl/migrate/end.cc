// SPDX-License-Identifier: Apache-2.0
//
// `migrate end`. It deletes no data: the copy is fenced and marked, and every running trial then exits.
#include "migrate/subcommands.h"
#include "migrate/verify.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl::migrate {

absl::Status RunEnd(Clusters* clusters, const MigrationFlags& flags) {
  const Observation seen = Observe(clusters);
  const Situation& situation = seen.situation;
  Cluster& primary = (*clusters)[situation.primary];
  Cluster& copy = (*clusters)[situation.copy()];
  // Without a working primary, the copy may be the only cluster left.
  KW_RETURN_IF_ERROR(seen.errors[situation.primary]);
  const Phase phase = situation.phase;
  const bool reaches_copy = seen.marks[situation.copy()].has_value();
  if (phase == Phase::kUnknown || phase == Phase::kFinished) {
    if (!flags.accepts_loss) {
      return absl::FailedPreconditionError(absl::StrCat(
          reaches_copy ? "the old cluster is no copy" : seen.errors[situation.copy()].message(),
          ". If that cluster is permanently gone, stop `keywayctl migrate trial`, and add --accept-loss"));
    }
    CutoverLock lock(clusters, situation.primary);
    KW_RETURN_IF_ERROR(lock.Acquire(seen));
    KW_ASSIGN_OR_RETURN(const auto had_records, primary.ForgetOtherCluster());
    RecordChange(had_records);
    Announce("The migration has ended. Keep clients away from " + copy.name() + ", which was not fenced.");
    return absl::OkStatus();
  }
  if (phase != Phase::kFollowing && phase != Phase::kCopyFenced && phase != Phase::kTakenOver &&
      phase != Phase::kEnded) {
    return absl::FailedPreconditionError("cannot end the migration. " + ExplainSituation(situation));
  }
  if (phase == Phase::kTakenOver && !reaches_copy && !flags.accepts_loss) {
    return absl::FailedPreconditionError(
        absl::StrCat(seen.errors[situation.copy()].message(),
                     ". If the migration ends now, nothing fences that cluster when it returns, and nothing "
                     "lists the writes that only it has. Start it first. If it is permanently lost, add "
                     "--accept-loss"));
  }
  const absl::Status writers = phase == Phase::kTakenOver && reaches_copy
                                   ? ListLostWrites(&primary, &copy)
                                   : CheckSingleWriter(clusters, seen, /*compares_every_key=*/true);
  if (!writers.ok()) Warn(absl::StrCat("Warning: ", writers.message()));
  // In the other phases, the copy has been closed to clients, or the operator has accepted the loss before.
  const bool may_hide_writes = absl::IsDataLoss(writers) ? situation.has_copy() : phase == Phase::kFollowing;
  if (!writers.ok() && may_hide_writes && !flags.accepts_loss) {
    return absl::FailedPreconditionError("nothing was changed, because " + copy.name() +
                                         " may have writes of its own. To end anyway, add --accept-loss");
  }
  WarnOfChangedUsers(clusters, seen);
  PrintLine(absl::StrCat(
      "Plan: stop keeping ", copy.name(), " (", Joined(copy.client().context().flags.endpoints),
      ") current, and fence it if it is reachable. Its data stays. Afterwards there is no switch to it."));
  KW_RETURN_IF_ERROR(Confirm(flags, "End the migration?"));
  CutoverLock lock(clusters);
  KW_RETURN_IF_ERROR(lock.Acquire(seen));
  if (reaches_copy) {
    KW_RETURN_IF_ERROR(lock.SetMark(situation.copy(), &Marks::is_retired, true));
    KW_RETURN_IF_ERROR(lock.Close(situation.copy()));
  } else {
    Warn(absl::StrCat("Warning: ", copy.name(),
                      " is unreachable, and was not fenced. Keep its clients away from it."));
  }
  KW_ASSIGN_OR_RETURN(const auto had_records, primary.ForgetOtherCluster());
  KW_RETURN_IF_ERROR(lock.SetMark(situation.primary, &Marks::has_taken_over, false));
  const Observation now = Observe(clusters);
  RecordChange(had_records || now.marks != seen.marks);
  Announce(ExplainSituation({Phase::kEnded, situation.primary}));
  // A client may have written between the check and the fence.
  return writers.ok() ? CheckSingleWriter(clusters, now) : absl::OkStatus();
}

}  // namespace keyway::ctl::migrate
