// SPDX-License-Identifier: Apache-2.0
//
// `migrate cutover`, `migrate unfence` and `migrate --finish`: the steps of cutover_plan.h, on real clusters.
#include <csignal>
#include <thread>

#include "client/session.h"
#include "keyway/migration.h"
#include "migrate/check.h"
#include "migrate/cutover_plan.h"
#include "migrate/session.h"
#include "migrate/subcommands.h"
#include "migrate/verify.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl::migrate {
namespace {

constexpr std::chrono::seconds kPatience{
    30};  // For a cluster that is unreachable, or a copy that does not advance.
constexpr std::chrono::seconds kRollbackPatience{60};
constexpr int kRollbackRefusalsMax = 3;
constexpr std::chrono::milliseconds kRetryPause{250};
constexpr std::chrono::milliseconds kShortRound{300};
constexpr int kRoundsMax = 10;
constexpr char kSkippedPasswordsText[] = "Passwords were neither copied nor compared.";

class Cutover final : public CutoverActions {
 public:
  Cutover(Clusters* clusters, CutoverLock* lock, const CutoverFacts& facts, const MigrationFlags& flags,
          size_t step_count)
      : clusters_(clusters),
        lock_(lock),
        facts_(facts),
        flags_(flags),
        step_count_(step_count),
        source_(&(*clusters)[OtherSide(facts.target)]),
        target_(&(*clusters)[facts.target]),
        source_renewer_(*source_, facts.marks[OtherSide(facts.target)].value_or(Marks()).is_fenced),
        target_renewer_(*target_, true),
        leases_(source_, target_),
        users_(source_, target_,
               {.needs_copy_mark = !facts.keeps_source, .skips_passwords = flags.skips_passwords}) {}

  // A signal on this descriptor fails the current step, until the point of no return.
  void InterruptAt(int descriptor) {
    source_->WakeAt(descriptor);
    target_->WakeAt(descriptor);
  }

  absl::Status Perform(Step step) override {
    if (!facts_.keeps_source && step_count_ > 1) {
      Announce(absl::StrCat("[", ++step_number_, "/", step_count_, "] ",
                            DescribeStep(step, source_->name(), target_->name())));
    }
    if (step == Step::kMarkSource || step == Step::kOpenTarget) {
      KW_RETURN_IF_ERROR(Sleep({}));
      InterruptAt(-1);
      pause_end_ = Clock::time_point::max();
    }
    return Persist([&] { return PerformOnce(step); });
  }

  void StopReplicating() { session_.reset(); }

  absl::Status CatchUp() {
    if (!session_) {
      session_.emplace(
          *source_, *target_,
          SessionOptions{.verified_revision = verified_, .needs_copy_mark = !facts_.keeps_source});
    }
    KW_ASSIGN_OR_RETURN(const auto goal, source_->ReadRevision());
    Clock::time_point advanced = Clock::now();
    for (int64_t reached = 0;;) {
      KW_RETURN_IF_ERROR(lock_->CheckHeld());
      const SessionProgress progress = session_->progress();
      if (progress.has_stopped || absl::IsFailedPrecondition(progress.error) ||
          absl::IsAborted(progress.error)) {
        return progress.error;
      }
      if (absl::IsUnavailable(progress.error)) WarnOfRetry(progress.error);
      KW_ASSIGN_OR_RETURN(const auto revision, target_->ReadRevision());
      if (revision >= goal && progress.has_started) return absl::OkStatus();
      if (std::exchange(reached, revision) != revision) advanced = Clock::now();
      if (Clock::now() >= pause_end_ || (!facts_.keeps_source && Clock::now() >= advanced + kPatience)) {
        return absl::DeadlineExceededError(absl::StrCat(
            target_->name(), " has reached revision ", revision, " of ", goal,
            ", and did not catch up in time", progress.error.ok() ? "" : ": ", progress.error.message()));
      }
      KW_RETURN_IF_ERROR(Sleep(std::chrono::milliseconds(10)));
    }
  }

  [[nodiscard]] int64_t verified_revision() const { return verified_; }
  [[nodiscard]] std::chrono::nanoseconds pause() const { return opened_ - fenced_; }
  [[nodiscard]] bool has_copied_users() const { return users_.change_count() != 0; }
  [[nodiscard]] bool has_skipped_users() const { return skips_users_; }

 private:
  absl::Status PerformOnce(Step step) {
    switch (step) {
      case Step::kCompareAll:
        return CompareAll();
      case Step::kUnfenceTarget:
        // Only a cluster that has to match another one must not lose expired keys.
        if (verified_ != 0) KW_RETURN_IF_ERROR(CheckNoLeaseExpired(target_));
        return MarkTarget(&Marks::is_fenced, false);
      case Step::kCatchUp:
        return Prepare();
      case Step::kFenceSource:
        return FenceSource();
      case Step::kVerifyRest:
        return VerifyRest();
      case Step::kMarkSource:
        return MakeSourceTheCopy();
      case Step::kOpenTarget:
        return OpenTarget();
      case Step::kUnfenceSource:
        return MarkSource(&Marks::is_fenced, false);
      case Step::kStopTakeover:
      case Step::kRefenceSource:
        return MarkSource(&Marks::is_fenced, true);
      case Step::kCancelTakeover:
        return MarkSource(&Marks::has_taken_over, false);
      case Step::kUnmarkTarget:
        break;
    }
    // The killed cutover's request to open the other cluster may have been under way when the plan was made.
    KW_ASSIGN_OR_RETURN(const auto is_copy, source_->IsCopy());
    if (!is_copy) return absl::FailedPreconditionError(source_->name() + " has been opened in the meantime");
    return MarkTarget(&Marks::is_copy, false);
  }

  absl::Status MarkSource(bool Marks::* mark, bool value) {
    return lock_->SetMark(OtherSide(facts_.target), mark, value);
  }
  absl::Status MarkTarget(bool Marks::* mark, bool value) {
    return lock_->SetMark(facts_.target, mark, value);
  }

  absl::Status CompareAll() {
    KW_RETURN_IF_ERROR(Verify());
    compared_ = {verified_, ReadUnixTime()};
    const Marks& marks = *facts_.marks[facts_.target];
    if (marks.is_copy) return absl::OkStatus();
    if (!facts_.keeps_source) return AdoptCopy(clusters_, lock_, facts_.target, verified_);
    KW_ASSIGN_OR_RETURN(const auto is_untouched, HasUntouchedUsers(target_));
    skips_users_ = marks.was_released && !is_untouched;
    return absl::OkStatus();
  }

  // Does everything slow before the fence, and then repeats the rest until little is left for the pause.
  absl::Status Prepare() {
    KW_RETURN_IF_ERROR(CatchUp());
    KW_RETURN_IF_ERROR(CopyUsers());
    KW_RETURN_IF_ERROR(leases_.CompareTtls());
    KW_RETURN_IF_ERROR(RenewAllLeases(target_));
    if (facts_.target == Side::kNew && !facts_.keeps_source)
      KW_RETURN_IF_ERROR(target_->GrantLease(migration::kWayBackExpectedLease, kNoteTtlBaseS));
    Clock::duration took = Clock::duration::max();
    for (int round = 0; round < kRoundsMax && took >= kShortRound; ++round) {
      const Clock::time_point start = Clock::now();
      KW_RETURN_IF_ERROR(CatchUp());
      KW_RETURN_IF_ERROR(Verify());
      const Clock::duration previous = std::exchange(took, Clock::now() - start);
      if (took >= previous) break;
    }
    if (facts_.keeps_source || took < flags_.pause_max) return absl::OkStatus();
    return absl::DeadlineExceededError(absl::StrCat(target_->name(), " did not catch up in time: it needs ",
                                                    Duration(took),
                                                    " for the latest writes, which exceeds --max-pause"));
  }

  // A fenced cluster cannot store notes, and a takeover needs them if the target fails soon.
  absl::Status StoreNotesOnSource() {
    KW_RETURN_IF_ERROR(source_->RemoveNotes({NoteKind::kDiverged, NoteKind::kTakeover}));
    KW_ASSIGN_OR_RETURN(const auto rate, target_->ReadNote(NoteKind::kPeakRate));
    if (rate) KW_RETURN_IF_ERROR(source_->WriteNote(NoteKind::kPeakRate, *rate));
    KW_RETURN_IF_ERROR(source_->WriteNote(NoteKind::kVerified, compared_));
    KW_RETURN_IF_ERROR(source_->WriteNote(NoteKind::kPrimarySeen, {verified_, ReadUnixTime()}));
    return absl::OkStatus();
  }

  absl::Status FenceSource() {
    KW_ASSIGN_OR_RETURN(const auto is_fenced, source_->IsFenced());
    if (!is_fenced) {
      // A full source refuses the notes, which must not keep anybody from leaving it.
      if (const absl::Status status = StoreNotesOnSource(); !absl::IsFailedPrecondition(status))
        KW_RETURN_IF_ERROR(status);
      // A lease that runs out behind the fence cannot be renewed, and would lose its keys when the fence is lifted.
      KW_RETURN_IF_ERROR(RenewAllLeases(source_));
    }
    source_renewer_.set_active(true);
    if (fenced_ == Clock::time_point()) fenced_ = Clock::now();
    pause_end_ = fenced_ + flags_.pause_max;
    return MarkSource(&Marks::is_fenced, true);
  }

  absl::Status VerifyRest() {
    KW_RETURN_IF_ERROR(CatchUp());
    KW_RETURN_IF_ERROR(Verify());
    KW_RETURN_IF_ERROR(leases_.Synchronize(/*revokes=*/!facts_.keeps_source));
    KW_RETURN_IF_ERROR(leases_.CompareTtls());
    KW_RETURN_IF_ERROR(CopyUsers());
    KW_ASSIGN_OR_RETURN(const auto revision, source_->ReadRevision());
    if (revision != verified_) {
      return absl::UnavailableError(source_->name() + " is still receiving writes");
    }
    session_.reset();
    if (!facts_.keeps_source)
      KW_RETURN_IF_ERROR(target_->WriteNote(NoteKind::kFencedUsers, users_.checksums()));
    // An earlier --finish has recorded the users, and only OpenTarget() may replace that.
    return facts_.marks[facts_.target]->was_released ? absl::OkStatus()
                                                     : RecordRelease(/*records_users=*/false);
  }

  // This is the last step that can be undone, so it proves that the source has stayed closed.
  absl::Status MakeSourceTheCopy() {
    KW_RETURN_IF_ERROR(MarkSource(&Marks::is_copy, true));
    KW_RETURN_IF_ERROR(source_->RecordMembersOf(target_));
    KW_ASSIGN_OR_RETURN(const auto is_fenced, source_->IsFenced());
    KW_ASSIGN_OR_RETURN(const auto revision, source_->ReadRevision());
    if (is_fenced && revision == verified_) return absl::OkStatus();
    // Without a fence, two copies would not show the rollback which of them is the primary.
    KW_RETURN_IF_ERROR(MarkSource(&Marks::is_fenced, true));
    return absl::FailedPreconditionError(
        absl::StrCat("the fence of ", source_->name(),
                     " was lifted during the cutover. Stop any job that runs `alarm disarm`, and try again"));
  }

  absl::Status OpenTarget() {
    KW_RETURN_IF_ERROR(MarkTarget(&Marks::is_copy, false));
    opened_ = Clock::now();
    if (facts_.keeps_source) KW_RETURN_IF_ERROR(target_->ForgetOtherCluster().status());
    return facts_.keeps_source && !skips_users_ ? RecordRelease(/*records_users=*/true) : absl::OkStatus();
  }

  // The note keeps a later run from taking the opened cluster for a new copy.
  absl::Status RecordRelease(bool records_users) {
    KW_ASSIGN_OR_RETURN(const auto stamp, ReadAuthStamp(target_));
    etcdserverpb::StatusResponse status;
    KW_RETURN_IF_ERROR(target_->Call(kStatus, {}, &status));
    const auto cluster_id = static_cast<int64_t>(status.header().cluster_id() & kNoteValueMask);
    return target_->WriteNote(NoteKind::kReleased, {cluster_id, records_users ? stamp : 0});
  }

  absl::Status Verify() {
    KW_ASSIGN_OR_RETURN(const auto revision, VerifyCopy(source_, target_, verified_));
    verified_ = revision;
    return absl::OkStatus();
  }

  absl::Status CopyUsers() { return skips_users_ ? absl::OkStatus() : users_.Run(); }

  absl::Status Sleep(std::chrono::milliseconds time) {
    return source_->Explain(source_->client().SleepUntil(Clock::now() + time));
  }

  void WarnOfRetry(const absl::Status& error) {
    if (std::exchange(printed_error_, error) != error) Warn(absl::StrCat(error.message(), "; trying again"));
  }

  // Repeats an attempt while its fault may pass.
  absl::Status Persist(const std::function<absl::Status()>& attempt) {
    std::optional<Clock::time_point> patience_end;
    while (true) {
      KW_RETURN_IF_ERROR(lock_->CheckHeld());
      const absl::Status status = attempt();
      // After a stall, any other error may come from the changes of the lock's next holder.
      if (!status.ok()) KW_RETURN_IF_ERROR(lock_->CheckHeld());
      if (!absl::IsUnavailable(status)) return status;
      if (!patience_end) patience_end = Clock::now() + kPatience;
      if (Clock::now() >= pause_end_ || (!facts_.keeps_source && Clock::now() >= *patience_end))
        return status;
      WarnOfRetry(status);
      KW_RETURN_IF_ERROR(Sleep(kRetryPause));
    }
  }

  Clusters* const clusters_;
  CutoverLock* const lock_;
  const CutoverFacts facts_;
  const MigrationFlags& flags_;
  const size_t step_count_;
  size_t step_number_ = 0;
  Cluster* const source_;
  Cluster* const target_;
  LeaseRenewer source_renewer_, target_renewer_;
  LeaseMirror leases_;
  UserSync users_;
  std::optional<ReplicationSession> session_;  // It stands by while the trial replicates.
  int64_t verified_ = 0;
  Note compared_;  // The comparison of every key.
  Clock::time_point fenced_, opened_;
  Clock::time_point pause_end_ = Clock::time_point::max();
  absl::Status printed_error_;
  bool skips_users_ = false;
};

// An interrupted cutover must be able to reopen its source, so there its own steps find the same writes.
absl::Status RefuseSecondWriter(Clusters* clusters, const Observation& seen) {
  if (seen.situation.phase == Phase::kSwitching) return absl::OkStatus();
  const absl::Status status = CheckSingleWriter(clusters, seen);
  return absl::IsDataLoss(status) ? status : absl::OkStatus();
}

absl::StatusOr<CutoverFacts> GatherCutoverFacts(Clusters* clusters, Side target, const Observation& seen) {
  CutoverFacts facts = {.target = target, .marks = seen.marks};
  if (!seen.marks.old_side || !seen.marks.new_side) return facts;
  Cluster& source = (*clusters)[OtherSide(target)];
  KW_ASSIGN_OR_RETURN(const auto server, source.Describe());
  KW_ASSIGN_OR_RETURN(const auto source_revision, source.ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto target_revision, (*clusters)[target].ReadRevision());
  facts.source_guards_itself = server.is_keyway;
  facts.is_level = source_revision == target_revision;
  return facts;
}

void PrintPlan(Clusters* clusters, const CutoverFacts& facts, const std::vector<Step>& steps) {
  Cluster& source = (*clusters)[OtherSide(facts.target)];
  Cluster& target = (*clusters)[facts.target];
  PrintLine(absl::StrCat("Plan: make ", target.name(), " (",
                         Joined(target.client().context().flags.endpoints), ") serve instead of ",
                         source.name(), " (", Joined(source.client().context().flags.endpoints), ")."));
  for (size_t i = 0; i < steps.size(); ++i) {
    PrintLine(absl::StrCat("  ", i + 1, ". ", DescribeStep(steps[i], source.name(), target.name()), "."));
  }
  if (steps.front() != Step::kCompareAll) return;
  PrintLine(
      absl::StrCat("If a step fails before ", target.name(), " is opened, ", source.name(), " serves on."));
  if (facts.marks[facts.target]->is_fenced && !facts.is_level) {
    PrintLine(absl::StrCat("Warning: stop every client that still uses ", target.name(),
                           ". A write there before it has caught up makes the clusters differ."));
  }
  for (const std::string& line : ListCutoverWarnings(&source, &target)) PrintLine(line);
  if (facts.target == Side::kNew) WarnOfSingleTrial(clusters);
}

// Reads the state again, and runs the opposite cutover if `source` is still the primary.
absl::Status TryRollBack(Clusters* clusters, CutoverLock* lock, Side source, bool refences) {
  const Observation seen = Observe(clusters);
  KW_RETURN_IF_ERROR(seen.errors[source]);
  const CutoverFacts opposite = {.target = source, .marks = seen.marks};
  const std::vector<Step> steps = PlanRollback(opposite, refences);
  if (steps.empty()) return absl::OkStatus();
  KW_RETURN_IF_ERROR(lock->Reacquire(seen));
  const MigrationFlags flags;
  Cutover cutover(clusters, lock, opposite, flags, 1);
  return RunCutoverSteps(opposite, steps, &cutover).error;
}

absl::Status RollBack(Clusters* clusters, CutoverLock* lock, Side source, bool refences) {
  const Clock::time_point end = Clock::now() + kRollbackPatience;
  for (int refusals = 0;; std::this_thread::sleep_for(kRetryPause)) {
    // The source has every write, so it reopens even if the other cluster cannot be fenced.
    absl::Status status = TryRollBack(clusters, lock, source, std::exchange(refences, false));
    refusals += absl::IsUnavailable(status) ? 0 : 1;
    if (status.ok() || refusals == kRollbackRefusalsMax || Clock::now() >= end) return status;
  }
}

// Says which cluster serves `now`. It succeeds if the cutover is complete after all.
absl::Status ExplainFailure(Clusters* clusters, const CutoverFacts& facts, const CutoverResult& result,
                            const Observation& now) {
  const Side source = OtherSide(facts.target);
  const absl::Status error = result.error.ok()
                                 ? absl::FailedPreconditionError("the state has changed after the last step")
                                 : result.error;
  const auto add = [&error](const std::string& text) {
    return absl::Status(error.code(), absl::StrCat(error.message(), "\n", text));
  };
  if (IsServing(now.marks, facts.target)) {
    const std::string done = absl::StrCat("The cutover is done, and ", NameSide(facts.target), " serves");
    const bool lacks_last_step = now.situation.phase == Phase::kCopyFenced && facts.source_guards_itself;
    if (lacks_last_step || !now.marks[source])
      return add(done + ". Run the command again to finish the last step.");
    Warn(absl::StrCat("Warning: ", error.message()));
    Announce(absl::StrCat(done, " at ", Joined((*clusters)[facts.target].client().context().flags.endpoints),
                          ". ", ExplainSituation(now.situation)));
    return absl::OkStatus();
  }
  if (IsServing(now.marks, source))
    return add("The cutover has failed, and " + NameSide(source) + " serves.");
  if (!now.marks[source] && !result.source_may_be_fenced && !result.error.ok())
    return add("The cutover has failed, and has not fenced " + NameSide(source) + ".");
  return add(absl::StrCat(
      "The cutover is unfinished, and writes may be stopped. Run the command again to finish it, or ",
      NameCutoverCommand(source), " to go back."));
}

absl::Status ExplainUnreachable(Clusters* clusters, Side target, const Observation& seen,
                                const MigrationFlags& flags) {
  const absl::Status& source_error = seen.errors[OtherSide(target)];
  KW_RETURN_IF_ERROR(seen.errors[target]);
  // A cluster that refuses the credentials is running.
  if (!absl::IsUnavailable(source_error)) return source_error;
  if (seen.marks[target]->is_copy) return RunTakeover(clusters, target, seen, flags);
  KW_ASSIGN_OR_RETURN(const auto release, (*clusters)[target].ReadNote(NoteKind::kReleased));
  if (!release) {
    return absl::FailedPreconditionError(
        absl::StrCat("cannot switch. Cannot reach ", source_error.message(), ". No cutover has opened ",
                     NameSide(target), ", and it is no copy, so it may lack the other cluster's writes"));
  }
  Announce(absl::StrCat(
      "Nothing to do: ", NameSide(target),
      " is no copy, and accepts writes. The other cluster is unreachable: ", source_error.message()));
  return absl::OkStatus();
}

void PrintSwitch(Cluster* target, const Cutover& cutover) {
  Announce(absl::StrCat("Switched at revision ", cutover.verified_revision(),
                        ": every key, lease and user is the same. Writes were fenced for ",
                        Duration(std::chrono::ceil<std::chrono::milliseconds>(cutover.pause())),
                        ". Point the clients at ", Joined(target->client().context().flags.endpoints), "."));
}

}  // namespace

absl::Status RunCutover(Clusters* clusters, const MigrationFlags& flags) {
  const Side target = flags.goes_back ? Side::kOld : Side::kNew;
  RecordChange(false);
  const Observation seen = Observe(clusters);
  if (seen.situation == Situation{Phase::kTakingOver, target})
    return RunTakeover(clusters, target, seen, flags);
  KW_ASSIGN_OR_RETURN(const auto facts, GatherCutoverFacts(clusters, target, seen));
  const absl::StatusOr<std::vector<Step>> steps = PlanCutover(facts);
  if (absl::IsUnavailable(steps.status())) return ExplainUnreachable(clusters, target, seen, flags);
  KW_RETURN_IF_ERROR(steps.status());
  KW_RETURN_IF_ERROR(RefuseSecondWriter(clusters, seen));
  if (steps->empty()) {
    Announce(absl::StrCat("Nothing to do: ", NameSide(target), " already serves at ",
                          Joined((*clusters)[target].client().context().flags.endpoints), ". ",
                          ExplainSituation(seen.situation)));
    return absl::OkStatus();
  }
  PrintPlan(clusters, facts, *steps);
  WarnOfChangedUsers(clusters, seen);
  if (flags.is_dry_run) return absl::OkStatus();
  KW_RETURN_IF_ERROR(Confirm(flags, "Switch now?"));
  RecordChange(true);
  std::signal(SIGHUP, SIG_IGN);  // A lost terminal must not leave the source fenced.
  const Interrupts interrupts;
  CutoverLock lock(clusters);
  KW_RETURN_IF_ERROR(lock.Acquire(seen));
  Cutover cutover(clusters, &lock, facts, flags, steps->size());
  cutover.InterruptAt(interrupts.descriptor());
  const CutoverResult result = RunCutoverSteps(facts, *steps, &cutover);
  cutover.InterruptAt(-1);
  if (result.needs_rollback) {
    // After a lost lock, another command may have lifted the fence on purpose.
    const bool refences = result.target_may_be_unfenced && lock.CheckHeld().ok();
    if (refences) cutover.StopReplicating();
    const absl::Status status = RollBack(clusters, &lock, OtherSide(target), refences);
    if (!status.ok()) Warn(absl::StrCat("The rollback has failed: ", status.message()));
    // The record is from before this command has copied the users.
    if (status.ok() && cutover.has_copied_users())
      (*clusters)[OtherSide(target)].RemoveNotes({NoteKind::kFencedUsers}).IgnoreError();
  }
  // The command may have been stalled at any point, so only the current marks say where clients belong.
  const Observation now = Observe(clusters);
  const bool serves = now.marks[target] ? IsServing(now.marks, target) : lock.CheckHeld().ok();
  if (!result.error.ok() || !serves) return ExplainFailure(clusters, facts, result, now);
  if (steps->front() == Step::kCompareAll) PrintSwitch(&(*clusters)[target], cutover);
  Announce(ExplainSituation(now.situation));
  if (flags.skips_passwords) Warn(absl::StrCat("Warning: ", kSkippedPasswordsText));
  return absl::OkStatus();
}

absl::Status RunFinish(Clusters* clusters, const MigrationFlags& flags) {
  const Observation seen = Observe(clusters);
  for (const Side side : kSides) KW_RETURN_IF_ERROR(seen.errors[side]);
  if (seen.situation.phase == Phase::kSwitching)
    return absl::FailedPreconditionError(ExplainSituation(seen.situation));
  const CutoverFacts facts = {.marks = seen.marks, .keeps_source = true};
  KW_ASSIGN_OR_RETURN(const auto steps, PlanCutover(facts));
  if (steps.empty()) {
    KW_RETURN_IF_ERROR(RefuseSecondWriter(clusters, seen));
    RecordChange(false);
    Announce("Migration complete: the new cluster already serves. " + ExplainSituation(seen.situation));
    return absl::OkStatus();
  }
  CutoverLock lock(clusters, facts.target);
  KW_RETURN_IF_ERROR(lock.Acquire(seen));
  Cluster& target = (*clusters)[facts.target];
  KW_ASSIGN_OR_RETURN(const auto earlier_revision, target.ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto earlier_leases, target.ListLeases());
  Cutover cutover(clusters, &lock, facts, flags, steps.size());
  KW_RETURN_IF_ERROR(RunCutoverSteps(facts, steps, &cutover).error);
  KW_RETURN_IF_ERROR(lock.CheckHeld());
  const absl::StatusOr<LeaseIds> leases = target.ListLeases();
  RecordChange(seen.situation.phase != Phase::kFinished || cutover.verified_revision() != earlier_revision ||
               cutover.has_copied_users() || !leases.ok() || *leases != earlier_leases);
  if (cutover.has_copied_users()) PrintLine("Copied the changes to users and roles.");
  std::vector<std::string> lines = CompareSettings(clusters);
  if (cutover.has_skipped_users()) {
    lines.emplace_back(
        "Users and roles were not copied, because they have changed in the new cluster since it was opened.");
  }
  if (flags.skips_passwords) lines.emplace_back(kSkippedPasswordsText);
  for (const std::string& line : lines) PrintLine(line);
  Announce(absl::StrCat("Migration complete: both clusters ",
                        lines.empty() ? "are the same" : "have the same data", " at revision ",
                        cutover.verified_revision(), ". ",
                        lines.empty() ? "Point" : "Review the differences above, and then point",
                        " the clients at the new cluster."));
  Warn(
      "Warning: the source still accepts writes, which will not be copied. Stop it once the clients have "
      "moved. `keywayctl migrate cutover`, used instead of --finish, fences the source and keeps a way "
      "back.");
  return absl::OkStatus();
}

namespace {

// A trial notices a cutover at its next tick. Until then it would copy a forgotten client's write into the primary, instead
// of reporting it. Such a write loses no data, so a trial that is suspended delays the caller only briefly.
absl::Status WaitForTrialToLeave(Cluster* primary) {
  const Clock::time_point deadline = Clock::now() + std::chrono::seconds(3);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
    KW_ASSIGN_OR_RETURN(const auto is_taken, IsLockTaken(primary, NoteKind::kWriterLock));
    if (!is_taken || Clock::now() >= deadline) return absl::OkStatus();
  }
}

}  // namespace

absl::Status RunUnfence(Clusters* clusters) {
  const Observation seen = Observe(clusters);
  for (const Side side : kSides) KW_RETURN_IF_ERROR(seen.errors[side]);
  const Situation& situation = seen.situation;
  if (situation.phase != Phase::kCopyFenced && situation.phase != Phase::kFollowing) {
    return absl::FailedPreconditionError("there is no fence to lift. " + ExplainSituation(situation));
  }
  KW_RETURN_IF_ERROR(RefuseSecondWriter(clusters, seen));
  WarnOfSingleTrial(clusters);
  KW_RETURN_IF_ERROR(WaitForTrialToLeave(&(*clusters)[situation.primary]));
  Cluster& copy = (*clusters)[situation.copy()];
  CutoverLock lock(clusters);
  KW_RETURN_IF_ERROR(lock.Acquire(seen));
  const MigrationFlags flags;
  Cutover helper(clusters, &lock, {.target = situation.copy(), .marks = seen.marks}, flags, 1);
  KW_RETURN_IF_ERROR(helper.Perform(Step::kCompareAll));
  if (situation.phase == Phase::kCopyFenced) KW_RETURN_IF_ERROR(CheckNoLeaseExpired(&copy));
  WarnOfChangedUsers(clusters, seen);
  KW_RETURN_IF_ERROR(lock.SetMark(situation.copy(), &Marks::is_fenced, false));
  KW_RETURN_IF_ERROR((*clusters)[situation.primary].RemoveNotes({NoteKind::kFencedUsers}));
  KW_RETURN_IF_ERROR(helper.CatchUp());
  KW_ASSIGN_OR_RETURN(const auto revision,
                      VerifyCopy(&(*clusters)[situation.primary], &copy, helper.verified_revision()));
  KW_RETURN_IF_ERROR(lock.CheckHeld());
  RecordChange(situation.phase != Phase::kFollowing);
  Announce(absl::StrCat(
      situation.phase == Phase::kFollowing ? "There was no fence to lift" : "The fence is lifted", ", and ",
      copy.name(), " has caught up at revision ", revision,
      ". `keywayctl migrate trial` keeps it current, and reports any client that writes to it."));
  return absl::OkStatus();
}

}  // namespace keyway::ctl::migrate
