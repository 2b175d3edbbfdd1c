// SPDX-License-Identifier: Apache-2.0
//
// A cutover whose source is unreachable. The copy then lacks the source's last writes. Clients may have seen those, so
// the copy skips past their revisions and compacts: a watch that resumes fails, and its client lists the keys again.
#include "migrate/cutover_plan.h"
#include "migrate/lease_lock.h"
#include "migrate/leases.h"
#include "migrate/subcommands.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl::migrate {
namespace {

constexpr int64_t kFillersInFlight = 500;
constexpr int64_t kFillersPerCompaction = 100'000;

// Only the first write is a guarded call. The others need the key, so they fail once any run has finished the bump.
absl::Status WriteFillers(Cluster* cluster, int64_t count) {
  etcdserverpb::PutRequest request;
  etcdserverpb::PutResponse ignored;
  request.set_key(std::string(kFillerKey));
  KW_RETURN_IF_ERROR(cluster->Call(kPut, request, &ignored));
  request.set_ignore_value(true);
  std::vector<std::unique_ptr<Rpc>> calls;
  for (int64_t i = 1; i < count; ++i) {
    calls.push_back(cluster->client().Start(kPut, cluster->client().Timeout()));
    calls.back()->Send(request, true);
  }
  for (const std::unique_ptr<Rpc>& call : calls) {
    if (!call->Receive(&ignored)) return cluster->ExplainSilence(*call);
  }
  return absl::OkStatus();
}

// Returns the revision at which the cluster is compacted.
absl::StatusOr<int64_t> BumpAndCompact(Cluster* cluster, int64_t goal) {
  for (int64_t batch = 1;; ++batch) {
    KW_ASSIGN_OR_RETURN(const auto revision, cluster->ReadRevision());
    if (revision >= goal) break;
    if (batch % (kFillersPerCompaction / kFillersInFlight) == 0) {
      KW_RETURN_IF_ERROR(cluster->Compact(revision));
      Announce(absl::StrCat("At revision ", revision, " of ", goal, " ..."));
    }
    KW_RETURN_IF_ERROR(WriteFillers(cluster, std::min(kFillersInFlight, goal - revision)));
  }
  etcdserverpb::DeleteRangeRequest request;
  etcdserverpb::DeleteRangeResponse response;
  request.set_key(std::string(kFillerKey));
  KW_RETURN_IF_ERROR(cluster->Call(kDeleteRange, request, &response));
  KW_RETURN_IF_ERROR(cluster->Compact(response.header().revision()));
  return response.header().revision();
}

std::string StateLoss(const Cluster& source, const Cluster& target, bool is_target_fenced, int64_t revision,
                      const std::optional<Note>& seen) {
  std::string text = absl::StrCat("The last replicated revision on ", target.name(), " is ", revision, ". ");
  if (is_target_fenced) absl::StrAppend(&text, "It is fenced, and has received nothing since the cutover. ");
  if (!seen || is_target_fenced)
    return absl::StrCat(text, "Every later write to ", source.name(), " would be lost.");
  absl::StrAppend(&text, "At ", FormatUnixTime(seen->extra), ", the last recorded contact, ", source.name(),
                  " had revision ", seen->value, ".\nThese writes would be lost: ");
  if (seen->value > revision) {
    absl::StrAppend(&text, "revisions ", revision + 1, " to ", seen->value, ", and any later ones.");
  } else {
    absl::StrAppend(&text, "any after revision ", revision, ". Their number is unknown.");
  }
  if (seen->value < revision) {
    absl::StrAppend(&text, " So would those from revision ", seen->value + 1, " on, if ", target.name(),
                    " has used these revisions for expired leases or for another client's writes.");
  }
  return text + " So would the latest changes of users and leases.";
}

// The bump can take long. Meanwhile the source may have returned, or the opposite cutover may have canceled the switch.
absl::Status OpenAlone(Clusters* clusters, Side side, bool was_source_reachable) {
  Cluster& source = (*clusters)[OtherSide(side)];
  source.DiscoverMembers(&(*clusters)[side]);
  const Observation seen = Observe(clusters);
  CutoverLock lock(clusters);
  KW_RETURN_IF_ERROR(lock.Acquire(seen));
  const bool is_reachable = !absl::IsUnavailable(seen.errors[OtherSide(side)]);
  if (seen.situation != Situation{Phase::kTakingOver, side} || (is_reachable && !was_source_reachable))
    return absl::FailedPreconditionError(is_reachable ? source.name() + " is back" : "the state has changed");
  if (is_reachable) KW_RETURN_IF_ERROR(lock.Close(OtherSide(side)));
  return lock.SetMark(side, &Marks::is_copy, false);
}

absl::Status TakeOver(Clusters* clusters, Side side, const Observation& seen, int64_t goal) {
  const LeaseRenewer renewer((*clusters)[side], true);
  {
    CutoverLock lock(clusters);
    KW_RETURN_IF_ERROR(lock.Acquire(seen));
    // This mark makes a running trial release the writer's lock, and fence the source when it returns.
    KW_RETURN_IF_ERROR(lock.SetMark(side, &Marks::has_taken_over, true));
    KW_RETURN_IF_ERROR(lock.SetMark(side, &Marks::is_fenced, false));
  }
  // The bump holds only the writer's lock, so that the opposite cutover can cancel it.
  LeaseLock lock((*clusters)[side], NoteKind::kWriterLock, kLongLockTtlS);
  KW_RETURN_IF_ERROR(lock.Acquire(std::chrono::minutes(1)));
  Cluster writer = (*clusters)[side].Clone();
  Cluster* const target = &writer;
  target->GuardChanges({.confirm = [&lock] { return lock.Confirm(); }, .limits_delay = true});
  KW_ASSIGN_OR_RETURN(const auto marks, target->ReadMarks());
  if (!marks.is_copy || !marks.has_taken_over)
    return absl::FailedPreconditionError("another command has finished or canceled this switch");
  KW_ASSIGN_OR_RETURN(const auto earlier, target->ReadNote(NoteKind::kTakeover));
  KW_ASSIGN_OR_RETURN(const auto revision, target->ReadRevision());
  if (!earlier) KW_RETURN_IF_ERROR(target->WriteNote(NoteKind::kTakeover, {revision, ReadUnixTime()}));
  KW_ASSIGN_OR_RETURN(const auto compacted, BumpAndCompact(target, std::max(goal, revision + 1)));
  KW_RETURN_IF_ERROR(RenewAllLeases(target));
  KW_RETURN_IF_ERROR(lock.Confirm());
  KW_RETURN_IF_ERROR(OpenAlone(clusters, side, seen.marks[OtherSide(side)].has_value()));
  Announce(absl::StrCat("Switched with the data of revision ", earlier ? earlier->value : revision, ". Now ",
                        target->name(), " is at revision ", compacted,
                        " and compacted there. A watch that resumes from an earlier revision fails, and its "
                        "client lists again. The replaced cluster's last revision is unknown. If it got this "
                        "far, watches can miss changes, so restart their clients. Point the clients at ",
                        Joined(target->client().context().flags.endpoints), "."));
  return absl::OkStatus();
}

}  // namespace

absl::Status RunTakeover(Clusters* clusters, Side side, const Observation& seen,
                         const MigrationFlags& flags) {
  Cluster& source = (*clusters)[OtherSide(side)];
  Cluster& target = (*clusters)[side];
  if (seen.marks[side]->is_retired) return absl::FailedPreconditionError(ExplainSituation(seen.situation));
  KW_ASSIGN_OR_RETURN(const auto begun, target.ReadNote(NoteKind::kTakeover));
  KW_ASSIGN_OR_RETURN(const auto current, target.ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto contact, target.ReadNote(NoteKind::kPrimarySeen));
  KW_ASSIGN_OR_RETURN(const auto rate, target.ReadNote(NoteKind::kPeakRate));
  KW_ASSIGN_OR_RETURN(const auto divergence, target.ReadNote(NoteKind::kDiverged));
  const int64_t revision = begun ? begun->value : current;
  if (!seen.errors[OtherSide(side)].ok())
    PrintLine(absl::StrCat("Cannot reach ", seen.errors[OtherSide(side)].message()));
  PrintLine(StateLoss(source, target, seen.marks[side]->is_fenced, revision, contact));
  if (divergence) {
    PrintLine(absl::StrCat("Warning: replication had stopped, because another client wrote to ",
                           target.name(), " after revision ", divergence->value, ". Those writes stay."));
  }
  if (!contact && flags.bump == 0) {
    return absl::FailedPreconditionError(
        "there is no record of the source's revision. Add --bump-revision with more revisions than it can "
        "have written since");
  }
  const int64_t goal = flags.bump > 0 ? revision + flags.bump
                                      : ChooseTakeoverRevision(
                                            revision, *contact,
                                            rate ? std::optional(rate->value) : std::nullopt, ReadUnixTime());
  if (contact && goal <= contact->value) {
    return absl::InvalidArgumentError(
        absl::StrCat("--bump-revision must exceed ", contact->value - revision,
                     ", or revisions that clients have seen would be used again"));
  }
  PrintLine(absl::StrCat("Plan: advance ", target.name(), " by ", goal - revision, " revisions to ", goal,
                         ", compact its whole history, and open it. Each revision takes one write, and "
                         "--bump-revision sets their number.\nWarning: first make sure that ",
                         source.name(),
                         " is stopped, and not merely unreachable from here. If you can start it "
                         "again, do that instead: then nothing is lost."));
  if (flags.is_dry_run) return absl::OkStatus();
  if (!flags.accepts_loss) {
    return absl::FailedPreconditionError(
        "nothing was changed. To switch without these writes, add --accept-loss");
  }
  KW_RETURN_IF_ERROR(Confirm(flags, "Switch, and lose these writes?"));
  if (const absl::Status status = TakeOver(clusters, side, seen, goal); !status.ok()) {
    return {status.code(),
            absl::StrCat(status.message(), "\n", ExplainSituation(Observe(clusters).situation))};
  }
  RecordChange(true);
  Announce(ExplainSituation({Phase::kTakenOver, side}));
  return absl::OkStatus();
}

}  // namespace keyway::ctl::migrate
