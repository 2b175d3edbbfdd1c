// SPDX-License-Identifier: Apache-2.0
#include "migrate/subcommands.h"

#include <unistd.h>

#include <cstdio>

#include "absl/strings/ascii.h"
#include "cli/password.h"
#include "keyway/migration.h"
#include "migrate/users.h"
#include "text/calendar_time.h"

namespace keyway::ctl::migrate {

absl::Status Confirm(const MigrationFlags& flags, const std::string& question) {
  if (flags.is_confirmed) return absl::OkStatus();
  std::fflush(stdout);
  std::fprintf(stderr, "%s [y/N] ", question.c_str());
  std::string answer;
  const bool has_answer = ReadInputLine(&answer);
  if (::isatty(STDIN_FILENO) == 0 || !has_answer) std::fputs("\n", stderr);
  absl::AsciiStrToLower(&answer);
  if (answer == "y" || answer == "yes") return absl::OkStatus();
  return absl::CancelledError(has_answer
                                  ? "canceled. Nothing was changed"
                                  : "nothing was changed, because there was no confirmation. Add --yes");
}

void WarnOfSingleTrial(Clusters* clusters) {
  const absl::StatusOr<LeaseIds> machines = clusters->new_side.ListNotes(NoteKind::kTrial);
  if (!machines.ok() || machines->size() > 1) return;
  Warn(absl::StrCat("Warning: ", machines->empty() ? "no" : "only one",
                    " machine runs `keywayctl migrate trial`.",
                    " If none runs after the cutover, as in a reboot, the old cluster's leases expire, "
                    "which ends the way back. Keep a second trial running on another machine."));
}

absl::Status LockMarks(Clusters* clusters, const Observation& seen, CutoverLocks* locks) {
  for (const Side side : kSides) {
    if (!seen.marks[side]) continue;
    LeaseLock& lock = (*locks)[side].emplace((*clusters)[side], NoteKind::kCutoverLock);
    const absl::Status status = lock.Acquire(std::chrono::seconds(10));
    if (absl::IsAlreadyExists(status))
      return absl::FailedPreconditionError("another cutover, `migrate unfence` or `migrate end` is running");
    // A fenced or full cluster grants no lease, so the other one's lock counts.
    if (!absl::IsAborted(status) && !absl::IsFailedPrecondition(status)) KW_MIGRATE_TRY(status);
  }
  if (Observe(clusters).marks == seen.marks) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "the state has changed since the plan was made. Run the command again");
}

absl::Status AdoptCopy(Cluster* copy, int64_t verified_revision) {
  KW_MIGRATE_TRY(copy->SetRole(migration::kCopyRole, true));
  KW_MIGRATE_TRY(copy->RemoveNotes({NoteKind::kDiverged, NoteKind::kPrimarySeen, NoteKind::kTakeover}));
  return copy->WriteNote(NoteKind::kVerified, {verified_revision, ReadUnixTime()});
}

absl::StatusOr<bool> HasUntouchedUsers(Cluster* cluster) {
  KW_MIGRATE_LET(release, cluster->ReadNote(NoteKind::kReleased));
  KW_MIGRATE_LET(stamp, ReadAuthStamp(cluster));
  return release && release->extra == stamp;
}

std::string FormatUnixTime(int64_t time_s) { return FormatCalendarTime("%Y-%m-%dT%H:%M:%SZ", time_s); }

}  // namespace keyway::ctl::migrate
