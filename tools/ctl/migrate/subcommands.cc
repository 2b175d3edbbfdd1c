// SPDX-License-Identifier: Apache-2.0
#include "migrate/subcommands.h"

#include <unistd.h>

#include <cstdio>

#include "absl/strings/ascii.h"
#include "cli/password.h"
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

void WarnOfChangedUsers(Clusters* clusters, const Observation& seen) {
  const Situation& situation = seen.situation;
  if (situation.phase != Phase::kCopyFenced || !seen.marks[situation.primary]) return;
  const absl::Status status =
      CheckFencedUsers(&(*clusters)[situation.primary], &(*clusters)[situation.copy()]);
  if (!status.ok()) Warn(absl::StrCat("Warning: ", status.message(), "."));
}

absl::Status AdoptCopy(Clusters* clusters, CutoverLock* lock, Side side, int64_t verified_revision) {
  Cluster* const copy = &(*clusters)[side];
  KW_RETURN_IF_ERROR(lock->SetMark(side, &Marks::is_copy, true));
  KW_RETURN_IF_ERROR(copy->RemoveNotes({NoteKind::kDiverged, NoteKind::kPrimarySeen, NoteKind::kTakeover}));
  return copy->WriteNote(NoteKind::kVerified, {verified_revision, ReadUnixTime()});
}

absl::StatusOr<bool> HasUntouchedUsers(Cluster* cluster) {
  KW_ASSIGN_OR_RETURN(const auto release, cluster->ReadNote(NoteKind::kReleased));
  KW_ASSIGN_OR_RETURN(const auto stamp, ReadAuthStamp(cluster));
  return release && release->extra == stamp;
}

std::string FormatUnixTime(int64_t time_s) { return FormatCalendarTime("%Y-%m-%dT%H:%M:%SZ", time_s); }

}  // namespace keyway::ctl::migrate
