// SPDX-License-Identifier: Apache-2.0
//
// `migrate status`. It asks only the two clusters, so it works on any machine, and while one of them is down.
#include <algorithm>
#include <thread>

#include "migrate/check.h"
#include "migrate/history.h"
#include "migrate/lease_lock.h"
#include "migrate/leases.h"
#include "migrate/subcommands.h"
#include "migrate/users.h"
#include "migrate/verify.h"
#include "output/json.h"
#include "output/output.h"

namespace keyway::ctl::migrate {
namespace {

constexpr std::chrono::seconds kLagWaitMax{2};
constexpr size_t kDivergedLinesMax = 100;

struct StatusReport {
  Situation situation;
  BySide<std::optional<int64_t>> revisions;
  std::optional<std::chrono::nanoseconds> lag;  // It may be absent above kLagWaitMax.
  std::optional<Note> verified;
  bool is_replicating = false;
  std::vector<std::string> problems;
};

// Measures how long the copy takes to reach a revision that the primary already has.
absl::Status MeasureLag(Cluster* copy, int64_t goal, StatusReport* report) {
  const Clock::time_point start = Clock::now();
  const Clock::time_point end = copy->client().Timeout();
  const int64_t first = *report->revisions[report->situation.copy()];
  for (Clock::time_point asked = start;; asked = Clock::now()) {
    KW_ASSIGN_OR_RETURN(const auto revision, copy->ReadRevision());
    if (revision >= goal) report->lag = asked - start;
    if (revision >= goal || (revision > first && asked >= start + kLagWaitMax)) return absl::OkStatus();
    if (revision <= first && asked >= end)
      return absl::DeadlineExceededError("The copy does not advance. Read the trial's log");
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
}

absl::Status InspectUsers(Cluster* primary, Cluster* copy) {
  KW_ASSIGN_OR_RETURN(const auto names, CompareUsers(primary, copy));
  if (names.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "The clusters differ in: ", Joined(names, ", "),
      ". `keywayctl migrate trial` copies such changes every 10 seconds. If they stay, read its log"));
}

// A migration that an earlier release has switched lacks the record of the users, which is no problem in itself.
absl::Status InspectFencedUsers(Cluster* primary, Cluster* copy) {
  const absl::Status status = CheckFencedUsers(primary, copy);
  if (!absl::IsUnknown(status)) return status;
  Warn(absl::StrCat("Warning: ", status.message(), "."));
  return absl::OkStatus();
}

// Once the primary has compacted the copy's revision, no comparison can list the foreign writes.
absl::Status ListWritesAfterDivergence(Cluster* copy, int64_t copy_revision) {
  KW_ASSIGN_OR_RETURN(const auto divergence, copy->ReadNote(NoteKind::kDiverged));
  if (!divergence || divergence->value == 0) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto list, ReadRemainingWrites(copy, divergence->value + 1, copy_revision));
  return absl::DataLossError(absl::StrCat(
      "After the last verified revision, ", copy->name(),
      " has received these writes. Some may be replicated ones:", FormatWriteList(list, kDivergedLinesMax)));
}

absl::Status InspectCopy(Cluster* primary, Cluster* copy, StatusReport* report) {
  const Situation& situation = report->situation;
  KW_ASSIGN_OR_RETURN(const auto server, copy->Describe());
  if (const std::string warning = WarnOfFullCopy(server, copy->name()); !warning.empty()) {
    report->problems.push_back(warning);
  }
  KW_ASSIGN_OR_RETURN(const auto divergence, copy->ReadNote(NoteKind::kDiverged));
  // A comparison finds nothing once the foreign writes were repeated on the primary, or compacted.
  if (divergence) {
    return absl::DataLossError(
        absl::StrCat("Replication stopped at ", FormatUnixTime(divergence->extra), ", because ", copy->name(),
                     " differed from ", primary->name(),
                     ". Keep its data. Once that is resolved, restart `keywayctl migrate trial`"));
  }
  if (situation == Situation{Phase::kCopyFenced, Side::kNew}) {
    KW_ASSIGN_OR_RETURN(const auto trials, primary->ListNotes(NoteKind::kTrial));
    if (trials.empty())
      report->problems.emplace_back(
          "Nothing has renewed leases on the copy. Start `keywayctl migrate trial`");
    return CheckNoLeaseExpired(copy);
  }
  if (situation.phase != Phase::kFollowing) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto is_replicating, IsLockTaken(copy, NoteKind::kWriterLock));
  report->is_replicating = is_replicating;
  if (!is_replicating)
    return absl::UnavailableError("Nothing is replicating. Start `keywayctl migrate trial`");
  return MeasureLag(copy, *report->revisions[situation.primary], report);
}

StatusReport GatherStatus(Clusters* clusters, bool compares_every_key) {
  const Observation seen = Observe(clusters);
  StatusReport report = {.situation = seen.situation};
  const auto note_problem = [&report](const absl::Status& status) {
    if (!status.ok()) report.problems.emplace_back(status.message());
  };
  for (const Side side : {seen.situation.copy(), seen.situation.primary}) {
    const auto revision = seen.marks[side] ? (*clusters)[side].ReadRevision() : seen.errors[side];
    note_problem(revision.status());
    if (revision.ok()) report.revisions[side] = *revision;
  }
  Cluster* const primary = &(*clusters)[seen.situation.primary];
  Cluster* const copy = &(*clusters)[seen.situation.copy()];
  const Phase phase = seen.situation.phase;
  const bool has_copy = seen.situation.has_copy();
  if (has_copy && report.revisions[seen.situation.copy()]) {
    report.verified = copy->ReadNote(NoteKind::kVerified).value_or(std::nullopt);
  }
  if (phase == Phase::kSwitching || phase == Phase::kTakingOver || phase == Phase::kConflict) {
    report.problems.emplace_back("The migration needs an operator");
  }
  if (!report.revisions.old_side || !report.revisions.new_side) return report;
  if (compares_every_key && !has_copy)
    report.problems.emplace_back("No keys were compared, because neither cluster follows the other");
  const absl::Status writers = CheckSingleWriter(clusters, seen, compares_every_key && has_copy);
  note_problem(writers);
  if (writers.ok() && compares_every_key && has_copy)
    report.verified = Note{*report.revisions[seen.situation.copy()], ReadUnixTime()};
  if (has_copy) note_problem(InspectCopy(primary, copy, &report));
  if (has_copy && absl::IsOutOfRange(writers))
    note_problem(ListWritesAfterDivergence(copy, *report.revisions[seen.situation.copy()]));
  if (phase == Phase::kFollowing) note_problem(InspectUsers(primary, copy));
  if (phase == Phase::kCopyFenced) note_problem(InspectFencedUsers(primary, copy));
  if (phase == Phase::kTakenOver) note_problem(ListLostWrites(primary, copy));
  return report;
}

std::optional<int64_t> CountLag(const StatusReport& report) {
  const std::optional<int64_t>& primary = report.revisions[report.situation.primary];
  const std::optional<int64_t>& copy = report.revisions[report.situation.copy()];
  if (!primary || !copy || !report.verified) return std::nullopt;
  return std::max<int64_t>(*primary - *copy, 0);
}

void PrintStatusJson(const StatusReport& report) {
  Json json = {{"phase", std::string(NamePhase(report.situation.phase))},
               {"primary", report.situation.primary == Side::kOld ? "old" : "new"},
               {"replicating", report.is_replicating}};
  if (report.revisions.old_side) json["old_revision"] = *report.revisions.old_side;
  if (report.revisions.new_side) json["new_revision"] = *report.revisions.new_side;
  if (const std::optional<int64_t> lag = CountLag(report)) json["lag_revisions"] = *lag;
  if (report.lag) json["lag_seconds"] = std::chrono::duration<double>(*report.lag).count();
  if (report.verified) {
    json["verified_revision"] = report.verified->value;
    json["verified_time"] = FormatUnixTime(report.verified->extra);
  }
  json["problems"] = report.problems;
  PrintJson(json);
}

void PrintStatusText(const StatusReport& report) {
  PrintLine(absl::StrCat("Phase:     ", std::string(NamePhase(report.situation.phase))));
  for (const Side side : kSides) {
    const std::optional<int64_t>& revision = report.revisions[side];
    PrintLine(absl::StrCat(side == Side::kOld ? "Old:       " : "New:       ",
                           revision ? absl::StrCat("revision ", *revision) : "unreachable"));
  }
  if (const std::optional<int64_t> lag = CountLag(report)) {
    const auto in_ms = std::chrono::ceil<std::chrono::milliseconds>(report.lag.value_or(kLagWaitMax));
    PrintLine(absl::StrCat("Lag:       ", *lag, " revisions",
                           report.is_replicating ? (report.lag ? ", " : ", over ") + Duration(in_ms) : ""));
  }
  if (report.verified) {
    PrintLine(absl::StrCat("Verified:  every key at revision ", report.verified->value, ", ",
                           FormatUnixTime(report.verified->extra)));
  }
  PrintLine(ExplainSituation(report.situation));
  for (const std::string& problem : report.problems) PrintLine("Problem: " + problem);
}

}  // namespace

absl::Status RunStatus(Clusters* clusters, const MigrationFlags& flags) {
  const StatusReport report = GatherStatus(clusters, flags.verifies);
  if (clusters->new_side.client().context().flags.is_json()) {
    PrintStatusJson(report);
  } else {
    PrintStatusText(report);
  }
  if (report.situation.has_copy() && report.revisions.new_side) WarnOfSingleTrial(clusters);
  return report.problems.empty() ? absl::OkStatus()
                                 : absl::FailedPreconditionError("the migration has problems");
}

}  // namespace keyway::ctl::migrate
