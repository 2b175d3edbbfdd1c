// SPDX-License-Identifier: Apache-2.0
//
// `migrate trial`: watches the marks of both clusters, and replicates in the direction that they give. It changes no
// mark after it has adopted a copy, except that it fences a primary that was replaced while it was unreachable.
#include <fstream>
#include <map>
#include <thread>

#include "keyway/migration.h"
#include "migrate/check.h"
#include "migrate/leases.h"
#include "migrate/metrics.h"
#include "migrate/session.h"
#include "migrate/subcommands.h"
#include "migrate/verify.h"

namespace keyway::ctl::migrate {
namespace {

constexpr std::chrono::milliseconds kTrialTick{400};
constexpr double kLagWarningSeconds = 30;
constexpr int64_t kHeartbeatTtlS = 15;

// All trials that one reboot would stop get the same ID.
int64_t MakeMachineNoteId() {
  std::string boot_id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot_id;
  return MakeNoteId(NoteKind::kTrial, static_cast<int64_t>(std::hash<std::string>()(boot_id)));
}

class Trial {
 public:
  Trial(Clusters* clusters, const MigrationFlags& flags)
      : clusters_(*clusters),
        probes_{clusters->old_side.CloneImpatient(), clusters->new_side.CloneImpatient()},
        renewers_{LeaseRenewer(clusters->old_side, false), LeaseRenewer(clusters->new_side, false)},
        flags_(flags) {}

  absl::Status Run() {
    if (!flags_.metrics_address.empty()) KW_RETURN_IF_ERROR(server_.Listen(flags_.metrics_address));
    for (;; std::this_thread::sleep_for(kTrialTick)) {
      const Observation seen = Observe(&probes_);
      const Phase phase = seen.situation.phase;
      const bool may_adopt = !has_had_copy_ && (phase == Phase::kUnstarted || phase == Phase::kFinished);
      if (may_adopt) {
        const absl::Status status = Adopt(seen);
        if (!absl::IsUnavailable(status)) KW_RETURN_IF_ERROR(status);
        Report("adoption", status.ok() ? "" : absl::StrCat(status.message(), "; trying again"));
      } else if (phase == Phase::kUnstarted || phase == Phase::kFinished || phase == Phase::kEnded) {
        if (phase == Phase::kEnded) {
          Cluster& primary = clusters_[seen.situation.primary];
          primary.RemoveNotes({NoteKind::kWayBackExpected, NoteKind::kSecondTrialExpected}).IgnoreError();
        }
        Report("replication", MessageOf(CheckSingleWriter(&clusters_, seen)));
        Announce(ExplainSituation(seen.situation));
        return absl::OkStatus();
      } else {
        Follow(seen);
        if (seen.situation.has_copy() && seen.marks.old_side && seen.marks.new_side)
          SendHeartbeats(seen.situation);
      }
      server_.Publish(metrics_);
    }
  }

 private:
  // Makes an unmarked cluster the copy, if it has no write of its own.
  absl::Status Adopt(const Observation& seen) {
    const Side side = flags_.goes_back ? Side::kOld : Side::kNew;
    Cluster* const copy = &clusters_[side];
    // A service that restarts must not make a cluster read-only that clients use by now.
    if (side == Side::kNew && seen.situation.phase == Phase::kFinished)
      return absl::InvalidArgumentError(ExplainSituation(seen.situation));
    renewers_[side].set_active(true);
    KW_ASSIGN_OR_RETURN(const auto revision, VerifyCopy(&clusters_[OtherSide(side)], copy, 0));
    // During the comparison, another trial may have adopted the cluster, and a cutover may have opened it.
    CutoverLock lock(&clusters_, side);
    const absl::Status locked = lock.Acquire(seen);
    const absl::Status status = locked.ok() ? AdoptCopy(&clusters_, &lock, side, revision) : locked;
    if (!status.ok()) return lock.CheckHeld().ok() ? status : absl::UnavailableError(status.message());
    trusts_notes_ = has_had_copy_ = true;
    return absl::OkStatus();
  }

  void Follow(const Observation& seen) {
    const Situation& situation = seen.situation;
    for (const Side side : kSides) {
      metrics_.is_reachable[side] = seen.marks[side].has_value();
      if (seen.marks[side])
        renewers_[side].set_active(seen.marks[side]->is_copy || seen.marks[side]->is_fenced);
      Report(NameSide(side), std::string(seen.errors[side].message()));
    }
    const bool was_known = metrics_.situation.phase != Phase::kUnknown;
    if (situation.phase != Phase::kUnknown && std::exchange(metrics_.situation, situation) != situation) {
      if (was_known || situation != Situation{Phase::kFollowing, Side::kOld})
        Announce(ExplainSituation(situation));
      has_checked_fenced_copy_ = false;
    }
    const std::optional<Marks>& copy = seen.marks[metrics_.situation.copy()];
    const bool is_replaced = situation.phase == Phase::kTakingOver || situation.phase == Phase::kTakenOver;
    if (is_replaced && copy && !copy->is_fenced) {
      // The lock keeps this from fencing a cluster that a cutover has just reopened.
      CutoverLock lock(&probes_);
      if (lock.Acquire(seen).ok()) lock.Close(situation.copy()).IgnoreError();
    }
    const bool has_copy = situation.has_copy();
    has_had_copy_ = has_had_copy_ || has_copy;
    const bool is_replicable = has_copy && copy && !copy->is_fenced;
    // While the copy is unreachable, a session keeps trying. One that has failed waits for a new copy.
    const bool is_waiting = !copy && (has_copy || situation.phase == Phase::kUnknown);
    const bool is_over = session_ && (is_waiting ? session_->progress().has_stopped
                                                 : !is_replicable || session_primary_ != situation.primary);
    if (is_over) session_.reset();
    if (!session_ && is_replicable) StartSession(situation);
    if (has_copy) MeasureLag(seen);
    if (situation.phase == Phase::kCopyFenced && seen.marks[situation.primary]) CheckFencedCopy(seen);
    metrics_.is_replicating = false;
    if (session_) ReportSession(seen);
  }

  void StartSession(const Situation& situation) {
    Cluster& copy = probes_[situation.copy()];
    SessionOptions options = {.skips_passwords = flags_.skips_passwords,
                              .verify_interval = flags_.verify_interval};
    metrics_.verified = copy.ReadNote(NoteKind::kVerified).value_or(std::nullopt).value_or(Note());
    // Right after a cutover, a comparison of every key would hold up the new primary.
    const bool has_failed = metrics_.has_diverged || metrics_.is_overtaken;
    if (trusts_notes_ && !has_failed) options.verified_revision = metrics_.verified.value;
    peak_rate_ = copy.ReadNote(NoteKind::kPeakRate).value_or(std::nullopt).value_or(Note{-1, 0}).value;
    session_primary_ = situation.primary;
    session_.emplace(clusters_[situation.primary], clusters_[situation.copy()], options);
    has_caught_up_ = has_stored_failure_ = false;
    first_goal_ = 0;
    next_contact_note_ = next_quota_check_ = Clock::now();
  }

  void MeasureLag(const Observation& seen) {
    const Situation& situation = seen.situation;
    if (std::exchange(metered_primary_, situation.primary) != situation.primary) lag_ = {};
    if (seen.marks[situation.primary]) {
      const absl::StatusOr<int64_t> revision = probes_[situation.primary].ReadRevision();
      if (revision.ok()) {
        lag_.AddSample(*revision, Clock::now());
        contact_ = {*revision, ReadUnixTime()};
        if (first_goal_ == 0) first_goal_ = *revision;
      }
    }
    if (seen.marks[situation.copy()]) {
      metrics_.copy_revision = probes_[situation.copy()].ReadRevision().value_or(metrics_.copy_revision);
    }
    metrics_.primary_revision = lag_.primary_revision();
    metrics_.lag_seconds = lag_.MeasureLagSeconds(metrics_.copy_revision, Clock::now());
    const std::string copy = clusters_[situation.copy()].name();
    Report("lag",
           metrics_.lag_seconds < kLagWarningSeconds
               ? ""
               : absl::StrCat("Warning: ", copy, " is more than ", kLagWarningSeconds,
                              " s behind. Once a compaction overtakes it, it needs a new copy. ",
                              situation.phase == Phase::kFollowing ? "" : ExplainSituation(situation)));
  }

  // No session runs while the copy is fenced, so none would notice the end of the way back. A fenced copy does not
  // change, so one comparison is enough.
  void CheckFencedCopy(const Observation& seen) {
    const absl::Status status =
        has_checked_fenced_copy_ ? CheckNotOvertaken(&probes_[seen.situation.primary],
                                                     &probes_[seen.situation.copy()], metrics_.copy_revision)
                                 : CheckSingleWriter(&probes_, seen);
    if (!status.ok() && !absl::IsDataLoss(status) && !absl::IsOutOfRange(status)) return;
    if (!std::exchange(has_checked_fenced_copy_, true)) metrics_.has_diverged = absl::IsDataLoss(status);
    metrics_.is_overtaken = absl::IsOutOfRange(status);
    if (!status.ok()) Report("replication", absl::StrCat("Error: ", status.message()));
  }

  // Returns whether this machine is the last of several that ran a trial. The commands warn of a single machine, but
  // the second one may fail weeks after the last command.
  absl::StatusOr<bool> TrackTrialMachines() {
    Cluster& cluster = probes_.new_side;
    const int64_t note_id = MakeNoteId(NoteKind::kSecondTrialExpected, 0);
    KW_ASSIGN_OR_RETURN(const auto machines, cluster.ListNotes(NoteKind::kTrial));
    KW_ASSIGN_OR_RETURN(const auto is_expected, cluster.RenewLease(note_id));
    if (machines.size() > 1 && !is_expected) KW_RETURN_IF_ERROR(cluster.GrantLease(note_id, kNoteTtlBaseS));
    metrics_.trial_machines = machines.size();
    const bool is_last = is_expected && machines.size() < 2;
    Report("machines", is_last ? "Warning: no other machine runs a trial anymore. After a cutover, a reboot "
                                 "of this machine would end the way back. Start a second trial."
                               : "");
    return is_last;
  }

  // These leases show `doctor` the state of the way back, and show a cutover how many machines run a trial.
  void SendHeartbeats(const Situation& situation) {
    Cluster& cluster = probes_.new_side;
    const auto keep_lease = [&cluster](int64_t id, int64_t ttl_s) {
      if (!cluster.RenewLease(id).value_or(true)) cluster.GrantLease(id, ttl_s).IgnoreError();
    };
    keep_lease(MakeMachineNoteId(), kHeartbeatTtlS);
    const absl::StatusOr<bool> has_lost_second_trial = TrackTrialMachines();
    const SessionProgress progress = session_ ? session_->progress() : SessionProgress{.has_started = true};
    const bool has_failed = session_ ? progress.has_stopped : metrics_.has_diverged || metrics_.is_overtaken;
    if (has_failed || has_lost_second_trial.value_or(false)) {
      cluster.RemoveNotes({NoteKind::kWayBackCurrent}).IgnoreError();
    } else if (has_lost_second_trial.ok() && progress.has_started &&
               metrics_.lag_seconds < kLagWarningSeconds) {
      keep_lease(migration::kWayBackCurrentLease, kHeartbeatTtlS);
    }
    if (situation.primary == Side::kNew) keep_lease(migration::kWayBackExpectedLease, kNoteTtlBaseS);
  }

  void ReportSession(const Observation& seen) {
    const SessionProgress progress = session_->progress();
    const absl::Status& error = progress.error;
    Cluster* const copy = &probes_[OtherSide(session_primary_)];
    metrics_.is_replicating = progress.is_writer;
    metrics_.users_differ = !progress.user_error.ok() && !absl::IsUnavailable(progress.user_error);
    if (progress.is_writer || progress.has_stopped) {
      metrics_.has_diverged = absl::IsDataLoss(error);
      metrics_.is_overtaken = absl::IsOutOfRange(error);
    }
    if (seen.marks[OtherSide(session_primary_)] && (progress.was_writer || progress.has_stopped))
      StoreNotes(copy, progress).IgnoreError();
    if (progress.has_stopped) {
      Report("replication", absl::StrCat("Error: replication has stopped: ", error.message()));
    } else if (!error.ok() && !absl::IsCancelled(error)) {
      Report("replication", absl::StrCat(error.message(), "; resuming from revision ", progress.revision));
    } else if (progress.is_writer) {
      Report("replication", "");
    }
    Report("users", metrics_.users_differ ? absl::StrCat("Warning: ", progress.user_error.message()) : "");
    trusts_notes_ = trusts_notes_ || progress.is_writer;
    if (progress.is_writer && first_goal_ != 0 && progress.revision >= first_goal_ &&
        !std::exchange(has_caught_up_, true)) {
      Announce(absl::StrCat("Caught up at revision ", progress.revision, "; still replicating. ",
                            ExplainSituation({Phase::kFollowing, session_primary_})));
    }
  }

  // These notes let `migrate status` and a takeover work on any machine.
  absl::Status StoreNotes(Cluster* copy, const SessionProgress& progress) {
    if (absl::IsDataLoss(progress.error) && !has_stored_failure_) {
      // Only a comparison of every key can find a difference that is older than the replicated position.
      const bool is_recent = metrics_.copy_revision > progress.revision;
      KW_RETURN_IF_ERROR(
          copy->WriteNote(NoteKind::kDiverged, {is_recent ? progress.revision : 0, ReadUnixTime()}));
      has_stored_failure_ = true;
    }
    if (progress.verified.extra > metrics_.verified.extra ||
        progress.verified.value > metrics_.verified.value) {
      KW_RETURN_IF_ERROR(copy->WriteNote(NoteKind::kVerified, progress.verified));
      KW_RETURN_IF_ERROR(copy->RemoveNotes({NoteKind::kDiverged}));
      metrics_.verified = progress.verified;
    }
    const bool is_new_contact =
        contact_.value != stored_contact_.value || contact_.extra >= stored_contact_.extra + 10;
    if (is_new_contact && contact_.value != 0 && Clock::now() >= next_contact_note_) {
      KW_RETURN_IF_ERROR(copy->WriteNote(NoteKind::kPrimarySeen, contact_));
      stored_contact_ = contact_;
      next_contact_note_ = Clock::now() + std::chrono::seconds(1);
    }
    if (lag_.peak_rate() > peak_rate_) {
      KW_RETURN_IF_ERROR(copy->WriteNote(NoteKind::kPeakRate, {lag_.peak_rate(), ReadUnixTime()}));
      peak_rate_ = lag_.peak_rate();
    }
    if (Clock::now() < next_quota_check_) return absl::OkStatus();
    next_quota_check_ = Clock::now() + std::chrono::seconds(10);
    KW_ASSIGN_OR_RETURN(const auto server, copy->Describe());
    metrics_.copy_quota_ratio = server.quota_bytes == 0 ? 0
                                                        : static_cast<double>(server.size_bytes) /
                                                              static_cast<double>(server.quota_bytes);
    const std::string warning = WarnOfFullCopy(server, copy->name());
    Report("quota", warning.empty() ? "" : "Warning: " + warning);
    return absl::OkStatus();
  }

  // Prints a line when it differs from the last one on its topic. An empty line means that the topic is fine again.
  void Report(const std::string& topic, const std::string& line) {
    if (std::exchange(reports_[topic], line) != line && !line.empty()) Warn(line);
  }

  Clusters& clusters_;
  Clusters probes_;
  BySide<LeaseRenewer> renewers_;
  const MigrationFlags& flags_;
  MetricsServer server_;
  TrialMetrics metrics_;
  std::map<std::string, std::string> reports_;
  LagMeter lag_;
  Side metered_primary_ = Side::kOld;
  Note contact_, stored_contact_;
  int64_t peak_rate_ = 0;   // As the copy's note has it.
  int64_t first_goal_ = 0;  // The primary's revision at the start of the session.
  Clock::time_point next_contact_note_, next_quota_check_;
  bool has_had_copy_ = false;
  bool trusts_notes_ = false;  // This process has proved that the two clusters belong together.
  bool has_caught_up_ = false;
  bool has_stored_failure_ = false;
  bool has_checked_fenced_copy_ = false;
  Side session_primary_ = Side::kOld;
  std::optional<ReplicationSession> session_;
};

}  // namespace

absl::Status RunTrial(Clusters* clusters, const MigrationFlags& flags) {
  // Members start, join and move during a trial. A silent member must not hold up the trial's own loop.
  Clusters clones = {clusters->old_side.Clone(), clusters->new_side.Clone()};
  Worker discovery;
  discovery.Start(std::chrono::seconds(2), [&clones] {
    for (const Side side : kSides) {
      clones[side].DiscoverMembers(&clones[OtherSide(side)]);
      clones[OtherSide(side)].RecordMembersOf(&clones[side]).IgnoreError();
    }
    return true;
  });
  return Trial(clusters, flags).Run();
}

}  // namespace keyway::ctl::migrate
