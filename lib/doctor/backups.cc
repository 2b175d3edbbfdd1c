// SPDX-License-Identifier: Apache-2.0
//
// The rules for scheduled and continuous backups. The uploader reads its newest chain back, and reports the result in
// its metrics.
#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstdlib>
#include <ctime>
#include <format>
#include <string>
#include <system_error>
#include <vector>

#include "doctor/rules.h"
#include "doctor/setup.h"
#include "text/calendar_time.h"

namespace keyway::doctor {
namespace {

constexpr double kUnsavedSecondsMax = 30;
constexpr double kScheduleSlackSeconds = 60;
constexpr char kSuccessMetric[] = "keyway_backup_last_success_timestamp_seconds";
constexpr char kFailureMetric[] = "keyway_backup_last_failure_timestamp_seconds";

bool HasBackup(const MemberView& member) { return member.HasMetric(kSuccessMetric); }

// Returns the time by the member's own clock, which its timestamps use.
double ReadMemberTime(const MemberView& member) {
  return static_cast<double>(std::time(nullptr) + member.clock_ahead_s);
}

// A backup that is dated in the future has an unknown age, so it counts as none.
double FindLastSuccess(const MemberView& member) {
  const double success_s = member.Count(kSuccessMetric);
  return success_s > ReadMemberTime(member) + kScheduleSlackSeconds ? 0 : success_s;
}

bool KeepsOwnBackups(const MemberView& member) {
  return std::ranges::count(member.OptionValues("backup", "members"), "all") != 0;
}

double ReadPeriodSeconds(const MemberView& member, const std::string& option) {
  double seconds = 0;
  for (const std::string& ms : member.OptionValues("backup", option))
    seconds = std::max(seconds, std::strtod(ms.c_str(), nullptr) / 1000);
  return seconds;
}

std::string DescribeLastSuccess(double success_s) {
  if (success_s == 0) return "no backup has succeeded yet";
  return FormatCalendarTime("the last success was at %F %R UTC", static_cast<int64_t>(success_s));
}

// Adds the finding backup_failing, with the directory and the cause if the member knows them.
void ReportBackupFailure(const MemberView& member, const std::string& text, Diagnosis* diagnosis) {
  constexpr double kErrnoMax = 4095;
  for (const std::string option : {"to", "dir"}) {
    const double reported = member.Count("keyway_backup_last_failure_errno", {"option", option});
    if (reported < 1 || reported > kErrnoMax) continue;
    const int code = static_cast<int>(reported);
    // Only the role root sees the options.
    const std::string path = Joined(member.OptionValues("backup", option));
    const std::string directory = path.empty() ? "the directory of [backup] " + option : path;
    const std::string cause =
        code == ENOSPC ? "its disk is nearly full" : std::generic_category().message(code);
    const char* const remedy = code == ENOSPC ? "Free space on that disk"
                               : code == EACCES
                                   ? "Create that directory, and make the service's user its owner"
                               : code == EROFS ? "Make its file system writable for the service"
                                               : "Repair that directory or its mount";
    diagnosis->Add(
        Cause::kBackupFailing, member.name(),
        std::format("{}. It cannot write to {}: {}", text, directory, cause),
        std::format("{}, or change [backup] {}. The member retries by itself, and logs backup_failed", remedy,
                    option));
    return;
  }
  diagnosis->Add(Cause::kBackupFailing, member.name(), text, "Look for backup_failed in its log");
}

// The next two return whether they have found the backup to fail.

bool CheckContinuousBackup(const MemberView& member, Diagnosis* diagnosis) {
  if (member.Count("keyway_backup_uploader") != 1) return false;
  const std::string text = "is behind with the continuous backup: " + DescribeUnsavedChanges(member);
  if (member.Count(kFailureMetric) > FindLastSuccess(member)) {
    ReportBackupFailure(member, text, diagnosis);
    return true;
  }
  if (member.hides_options) return false;
  if (member.Count("keyway_backup_unsaved_seconds") >
      std::max(kUnsavedSecondsMax, 3 * ReadPeriodSeconds(member, "upload_every"))) {
    diagnosis->Add(
        Cause::kBackupStale, member.name(), text,
        "A full backup may be running. Otherwise check that the destination is reachable and fast enough");
  }
  return false;
}

// `success_s` is the newest success of any member, because each may have been the leader.
bool CheckSchedule(const Survey& survey, const MemberView& member, double success_s, Diagnosis* diagnosis) {
  const double failure_s = member.Count(kFailureMetric);
  const bool is_latest = std::ranges::none_of(
      survey.members, [&](const MemberView& other) { return other.Count(kFailureMetric) > failure_s; });
  // The successes of other members must not hide that this one has no backups of its own.
  const double own_success_s = KeepsOwnBackups(member) ? FindLastSuccess(member) : success_s;
  if (failure_s > own_success_s && (is_latest || failure_s <= success_s)) {
    ReportBackupFailure(member, "fails to take its scheduled backup; " + DescribeLastSuccess(own_success_s),
                        diagnosis);
    return true;
  }
  const double every_s = ReadPeriodSeconds(member, "every");
  const double age_s =
      own_success_s == 0 ? member.Count("keyway_uptime_seconds") : ReadMemberTime(member) - own_success_s;
  // A learner that awaits its promotion takes no backups.
  const bool is_eligible = !member.member.islearner() || member.Count("keyway_is_read_replica") > 0;
  const bool takes_backups =
      member.status.leader() == member.member.id() || (KeepsOwnBackups(member) && is_eligible);
  if (takes_backups && every_s > 0 && age_s > every_s + std::max(every_s, kScheduleSlackSeconds)) {
    diagnosis->Add(
        Cause::kBackupStale, member.name(),
        "is overdue with its scheduled backup; " + DescribeLastSuccess(own_success_s),
        "A backup may be running. Otherwise check that the destination is reachable and fast enough");
  }
  return false;
}

struct BackupFault {
  const char* metric;
  Cause cause;
  const char *text, *advice;
};

constexpr BackupFault kBackupFaults[] = {
    {"keyway_backup_chain_unusable", Cause::kBackupUnusable,
     "has found its newest backup unusable, and has not replaced it yet",
     "Look for backup_gap and backup_failed in its log"},
    {"keyway_backup_other_histories", Cause::kBackupAmbiguous,
     "shares its backup destination with another history, so a restore needs --history",
     "A clone, a rollback, a drill or another cluster has written there. Compare the histories with "
     "`keywayctl snapshot list --ranges FOLDER`. Keep all their files, because each may have the only copy "
     "of "
     "its writes. Give each cluster its own destination. See "
     "/usr/share/doc/keyway/operate/backup-branches.md"},
    {"keyway_backup_destination_differs", Cause::kBackupDestinationDiffers,
     "does not see the leader's backups in its own destination",
     "Give all members one shared directory or bucket, or set members = \"all\""},
    {"keyway_backup_undeletable_chains", Cause::kBackupNotExpiring, "cannot delete expired backups",
     "Allow deletions, or make backup.retention longer than the destination's lock or lifecycle rule"},
};

// Returns whether a member waits for a leader that takes no backups.
bool CheckLeaderTakesBackups(const Survey& survey, Diagnosis* diagnosis) {
  std::vector<std::string> names;
  for (const MemberView& member : survey.members) {
    if (member.Count("keyway_backup_unattended") > 0) names.push_back(member.name());
  }
  if (names.empty()) return false;
  diagnosis->Add(Cause::kBackupUnattended, "cluster",
                 "has a [backup] section on " + Joined(names, ", ") +
                     ", but the leader has none like it, so no backup is taken",
                 "Add the section to every member that can lead, or set members = \"all\"");
  return true;
}

void CheckEmptyStart(const Survey& survey, Diagnosis* diagnosis) {
  const auto member = std::ranges::find_if(survey.members, [](const MemberView& one) {
    return one.Count("keyway_backup_cluster_began_empty") > 0;
  });
  if (member == survey.members.end()) return;
  diagnosis->Add(
      Cause::kClusterBeganEmpty, "cluster",
      "began empty, as after the loss of all disks. Its backup destination has earlier data that it does not "
      "serve",
      "Stop the clients, and keep all backup files, because they may be the only copy of that data. Find its "
      "history with `keywayctl restore FOLDER --dry-run`, and restore it: see "
      "/usr/share/doc/keyway/operate/disaster-recovery.md. If this cluster is meant to be a new one, "
      "give it a destination of its own");
}

// A job may save snapshots, and the members cannot tell what becomes of them. So this is a note, and no finding.
void NoteMissingBackups(const Survey& survey, Diagnosis* diagnosis) {
  // A member without Keyway's metrics is down or is an etcd, and a third-party backup plugin has other metrics.
  const auto takes_no_backups = [](const MemberView& member) {
    return member.HasMetric("keyway_uptime_seconds") &&
           std::ranges::count(member.plugins, "backup", &keywaypb::PluginInfo::section) == 0;
  };
  if (survey.members.empty() || !std::ranges::all_of(survey.members, takes_no_backups)) return;
  int64_t count = 0;
  for (const MemberView& member : survey.members)
    count += std::llround(member.Count("etcd_disk_backend_snapshot_duration_seconds_count"));
  if (count > 0) {
    diagnosis->AddNote(
        "cluster",
        std::format("takes no backups itself. Clients have requested {} snapshot{} since the members "
                    "started, and doctor cannot check such files",
                    count, count == 1 ? "" : "s"));
    return;
  }
  diagnosis->AddNote(
      "cluster",
      "takes no backups itself, and no client has requested a snapshot since the members started. " +
          AdaptAdvice(FindSetup(survey, "cluster"), Cause::kBackupUnattended, "", "Add a [backup] section"));
}

}  // namespace

void CheckBackups(const Survey& survey, Diagnosis* diagnosis) {
  const auto has_lost_way_back = [](const MemberView& member) {
    return HasLeader(member) && member.Count("keyway_migration_way_back_lost") > 0;
  };
  if (std::ranges::any_of(survey.members, has_lost_way_back)) {
    diagnosis->Add(Cause::kWayBackLost, "cluster",
                   "has no current way back to etcd, or would lose it in a reboot: a migration trial has "
                   "stopped, or etcd is unreachable, behind or different",
                   "Run `keywayctl migrate status --from ETCD`. If you no longer need etcd, run `keywayctl "
                   "migrate end`");
  }
  if (std::ranges::none_of(survey.members, HasBackup)) {
    NoteMissingBackups(survey, diagnosis);
    return;
  }
  diagnosis->Include(Promise::kBackup);
  CheckEmptyStart(survey, diagnosis);
  double success_s = 0;
  for (const MemberView& member : survey.members) success_s = std::max(success_s, FindLastSuccess(member));
  bool has_cause = CheckLeaderTakesBackups(survey, diagnosis);
  bool has_uploader = false;
  for (const MemberView& member : survey.members) {
    if (!HasBackup(member)) continue;
    const bool is_continuous = member.HasMetric("keyway_backup_uploader");
    bool is_failing = is_continuous ? CheckContinuousBackup(member, diagnosis)
                                    : CheckSchedule(survey, member, success_s, diagnosis);
    if (!is_failing && member.Count("keyway_backup_full_failures") > 0) {
      is_failing = true;
      ReportBackupFailure(member, "fails to take a full backup, so no old backup expires", diagnosis);
    }
    for (const BackupFault& fault : kBackupFaults) {
      if (member.Count(fault.metric) > 0)
        diagnosis->Add(fault.cause, member.name(), fault.text, fault.advice);
    }
    if (!is_failing && member.Count("keyway_backup_listing_failed") > 0) {
      diagnosis->AddUnchecked({Promise::kBackup}, member.name(),
                              "cannot list its backup destination, so its backups may be gone",
                              "Look for backup_upkeep_failed in its log");
    }
    has_cause = has_cause || is_failing;
    has_uploader = has_uploader || member.Count("keyway_backup_uploader") == 1 ||
                   member.status.leader() == member.member.id() || KeepsOwnBackups(member);
  }
  if (has_cause || (success_s > 0 && has_uploader)) return;
  const std::string text = has_uploader ? "has not finished or found a backup yet"
                                        : "has no member that is known to take the backups";
  if (!std::ranges::all_of(survey.members, &MemberView::answers))
    return diagnosis->Skip({Promise::kBackup}, "cluster " + text);
  diagnosis->AddUnchecked(
      {Promise::kBackup}, "cluster", text,
      "Wait for backup_taken in the leader's log. Otherwise check its [backup] section, and that "
      "the destination is reachable");
}

}  // namespace keyway::doctor
