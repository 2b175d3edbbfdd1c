// SPDX-License-Identifier: Apache-2.0
//
// restore: returns a running cluster to a backup, aborts such a restore, or opens a new cluster without one.
#include <algorithm>
#include <cstdio>
#include <format>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "backup/read/point_in_time.h"
#include "cli/endpoint_address.h"
#include "client/session.h"
#include "client/socket.h"
#include "cluster/cluster_version.h"
#include "commands.h"
#include "keyway/features.h"
#include "offline/backup_contents.h"
#include "offline/master_keys.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "restore/preflight.h"
#include "restore/restore_plan.h"
#include "restore/undo.h"
#include "rewind/preview.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

struct OnlineRestoreFlags {
  RestoreFlags backup;
  RestoreTargetFlags target;
  std::string config_file, undo_file;
  bool is_confirmed = false, aborts = false, starts_empty = false;
  Command* command = nullptr;
};

Context MakeRestoreContext(Context context) {
  context.is_restore = true;
  return context;
}

// Writes through the leader save a copy of each.
std::vector<std::string> PutLeaderFirst(std::vector<std::string> endpoints, const Survey& survey) {
  for (const MemberView& member : survey.members) {
    const auto given = std::ranges::find(endpoints, member.endpoint);
    if (given != endpoints.end() && member.status.leader() == member.member.id())
      std::iter_swap(endpoints.begin(), given);
  }
  return endpoints;
}

std::string FormatDifference(const restore::Rule& difference) {
  if (difference.kind == restore::kAuthSubject) return "  enable  authentication";
  static const std::map<uint32_t, std::string_view> kSubjects = {
      {restore::kUserSubject, "user"}, {restore::kRoleSubject, "role"},
      {KW_RULE_SETTING, "setting"},    {KW_RULE_QUOTA, "quota"},
      {KW_RULE_LIMIT, "limit"},        {KW_RULE_CLOSED_PREFIX, "closed prefix"}};
  const auto subject = kSubjects.find(difference.kind);
  return std::format("  {:8}{} {}", difference.value, subject == kSubjects.end() ? "rule" : subject->second,
                     QuoteForTerminal(difference.name));
}

// Returns whether the cluster still has the keys from before the unfinished restore. A failover compacts them.
Fault CheckCanAbort(Client* client, RestoreRun* run, bool* can_abort) {
  uint64_t count = 0;
  const Fault fault =
      run->CountKeys(run->status().progress.value_or(restore::Progress()).start_revision, &count);
  *can_abort = fault.code == kOk;
  return client->status().detail() == KW_DETAIL_COMPACTED ? Fault{} : fault;
}

// One run of the command with a backup.
class Restorer {
 public:
  Restorer(const Context& context, const OnlineRestoreFlags& flags, const Survey& survey)
      : flags_(flags),
        survey_(survey),
        client_(MakeRestoreContext(context), PutLeaderFirst(context.flags.endpoints, survey)) {}

  Fault Run() {
    Fault fault = Preview();
    if (fault.code != kOk) return fault;
    const bool is_closed = run_.status().progress.has_value() || run_.status().testimony.has_value();
    const ChangeCounts& planned = plan_.compared().changes.counts();
    if (CountWrites(planned) + planned[KeyChange::kLeased] == 0 && differences_.empty() && !is_closed) {
      Say("The cluster already has this state. Nothing was changed.");
      return Report(/*is_changed=*/false);
    }
    fault = CheckBeforeRestore({survey_, plan_.compared(), source_.target(), run_.status().request_bytes_max,
                                flags_.backup.skips_quota});
    if (fault.code != kOk) return Refuse(fault);
    if (flags_.backup.is_dry_run) {
      Say("Nothing was written, because this is a dry run.");
      return Report(/*is_changed=*/false);
    }
    if (fault = CheckEncryption(); fault.code != kOk) return Refuse(fault);
    Say("Clients are refused while the changes are written. Afterwards, all watches and leases end.");
    if (!flags_.is_confirmed) fault = ConfirmChanges("Restore the cluster?");
    if (fault.code != kOk) return fault;
    if (fault = PrepareToClose(); fault.code != kOk) return Refuse(fault);
    if (fault = CloseAndWrite(); fault.code != kOk) return fault;
    const ChangeCounts& written = run_.written();
    Say(std::format("Restored. Created {}, changed {} and deleted {}.", written[KeyChange::kCreate],
                    written[KeyChange::kChange], CountKeys(written[KeyChange::kDelete])));
    if (!undo_command_.empty()) Say("To undo it, run: " + undo_command_);
    return Report(/*is_changed=*/true);
  }

 private:
  void Say(const std::string& line) const { SayLine(client_.context(), line); }
  static Fault Refuse(const Fault& fault) { return {fault.code, fault.text + ". Nothing was changed"}; }

  Fault Preview() {
    Fault fault = run_.ReadStatus();
    if (fault.code == kOk) fault = source_.Open(client_.context(), flags_.backup);
    if (fault.code == kOk) fault = CheckVersions();
    if (fault.code == kOk) fault = run_.ReadStatus();
    if (fault.code == kOk) fault = CheckUnfinishedRestore();
    if (fault.code == kOk) fault = plan_.Compare(run_.status());
    // The preflight explains a target that is too large.
    if (fault.code == kOk && restore::Encode(source_.target()).size() <= run_.status().request_bytes_max)
      fault = run_.Preview(source_.target(), &differences_);
    return fault.code == kOk ? PrintPreview() : fault;
  }

  Fault CheckVersions() {
    uint64_t version = 0;
    if (const int code = ReadClusterVersion(&client_, &version); code != kOk)
      return {code, client_.ErrorWithSilentMembers()};
    const uint64_t needed =
        std::max<uint64_t>(kFeatureOnlineRecovery.cluster_version, source_.state().cluster_version());
    if (version >= needed) return {};
    return {
        kError,
        std::format(
            "this restore needs cluster version {}, and the cluster has {}. Start all members with a release "
            "that has it, and run `keywayctl cluster finalize`, or restore with `keywayctl snapshot restore`",
            needed, version)};
  }

  // The keys with a lease that another backup has brought would stay.
  Fault CheckUnfinishedRestore() {
    const std::optional<restore::Progress> progress = run_.status().progress;
    if (!progress.has_value() || progress->start_revision == 0 || progress->backup == source_.ComputeId())
      return {};
    bool can_abort = false;
    if (Fault fault = CheckCanAbort(&client_, &run_, &can_abort); fault.code != kOk || !can_abort)
      return fault;
    return {kError, "the restore of another backup is unfinished. Finish it with `" +
                        progress->resume_command + "`, or run `keywayctl restore --abort` first"};
  }

  Fault PrintPreview() {
    const RestoreStatus& status = run_.status();
    const BackupChain::Point& point = source_.state().point();
    const bool has_time = point.time_ms > 0 && point.time_ms != INT64_MAX;
    Say(std::format("{} cluster {} to revision {} of the backup{}:",
                    status.is_started() ? "Continue to restore" : "Restore", HexId(status.cluster_id),
                    point.revision, has_time ? " (" + FormatPointInTime(point.time_ms) + ")" : ""));
    const auto is_kept = [](const restore::Rule& difference) {
      return difference.value == restore::kKeepVerb;
    };
    const bool keeps_auth = std::erase_if(differences_, is_kept) != 0;
    for (const restore::Rule& difference : differences_) Say(FormatDifference(difference));
    const RewindPlan& plan = plan_.compared();
    if (Fault fault = PrintChanges(client_.context(), plan, flags_.backup.is_dry_run); fault.code != kOk)
      return fault;
    if (const uint64_t count = plan.changes.counts()[KeyChange::kLeased]; count != 0)
      Say(CountKeys(count) +
          " with a live lease will stay until that lease expires, because a client may rely on it, as on a "
          "lock.");
    if (plan_.longest_lease_ttl_s() != 0)
      Say(DescribeRestoredLeases(plan_.longest_lease_ttl_s(), /*can_be_renewed=*/false));
    if (keeps_auth)
      Say("Authentication stays enabled, although the backup has none. `keywayctl auth disable` changes "
          "that.");
    for (const std::string& prefix : plan.closed_prefixes)
      Say("The closed prefix " + QuoteForTerminal(prefix) +
          " will be left alone. To restore it too, reopen it first.");
    if (plan.current_bytes != 0 && !status.is_started() &&
        !IsDescendant(status.history, source_.FindHistory()))
      Say("Warning: this backup is not from this cluster's history. Check --endpoints.");
    return {};
  }

  Fault CheckEncryption() {
    if (flags_.backup.allows_clear_text || !source_.state().is_encrypted()) return {};
    const Context& context = client_.context();
    const absl::Status status = CheckCopyStaysEncrypted(true, "the source of " + flags_.backup.files.front(),
                                                        context, client_.endpoint());
    if (!status.ok()) return {kError, MessageOf(status)};
    if (UsesTls(ParseEndpoint(client_.endpoint()).value_or(EndpointAddress()), context.flags) ||
        IsLocalEndpoint(client_.endpoint()))
      return {};
    return {kError, "the backup is encrypted, but its data would travel to " + client_.endpoint() +
                        " without TLS. Use an endpoint with TLS, or add --allow-clear-text"};
  }

  // Does all slow work while the cluster still serves. The question may have been open for a long time.
  Fault PrepareToClose() {
    const auto identify = [this] {
      return std::pair(GetHistoryId(run_.status().history), run_.status().is_started());
    };
    const auto previewed = identify();
    Fault fault = run_.ReadStatus();
    if (fault.code == kOk && !run_.status().is_started()) fault = undo_.Prepare(survey_, run_.status());
    if (fault.code == kOk) fault = run_.ReadStatus();
    if (fault.code == kOk && identify() != previewed)
      return {kError, "the cluster was restored or recovered after the preview. Run the command again"};
    // Another run may still be writing until this one has taken over.
    return fault.code != kOk || run_.status().is_started() ? fault : plan_.CatchUp(run_.status());
  }

  Fault Start() {
    const RestoreStatus& status = run_.status();
    int64_t start_revision = 0;
    Fault fault = source_.ChooseStartRevision(
        status.revision, status.testimony.value_or(restore::Testimony()).highest_revision, &start_revision);
    if (fault.code == kOk) fault = undo_.Complete(survey_, status);
    undo_command_ = undo_.command();
    return fault.code == kOk ? run_.Start(start_revision, undo_command_) : fault;
  }

  Fault CloseAndWrite() {
    std::fflush(stdout);
    const Interrupts interrupts;
    client_.WakeAt(interrupts.descriptor());
    const bool was_started = run_.status().is_started();
    Fault fault = run_.Freeze(source_.ComputeId(), source_.command());
    if (fault.code == kOk && run_.status().is_started() != was_started)
      fault = {kError, "another command has started a restore meanwhile"};
    if (fault.code == kOk) fault = plan_.CatchUp(run_.status());
    if (fault.code == kOk && was_started)
      undo_command_ = run_.status().progress.value_or(restore::Progress()).undo_command;
    if (fault.code == kOk && !was_started) fault = Start();
    if (fault.code == kOk) fault = plan_.Write(&run_);
    if (fault.code == kOk) fault = run_.Finish(source_.FindHistory(), source_.target());
    client_.WakeAt(-1);
    if (fault.code != kOk) fault.text += ". " + Retreat();
    interrupts.Discard();
    return fault;
  }

  // Opens the cluster again if no key has changed yet. Returns what the operator must know.
  std::string Retreat() {
    const std::string choices =
        "finish it with `" + source_.command() + "`, or run `keywayctl restore --abort`";
    if (run_.ReadStatus().code != kOk)
      return "The state of the restore is unknown. If `keywayctl doctor` shows it as unfinished, " + choices;
    if (run_.HasCommitted()) return "The restore is complete nevertheless";
    if (!run_.IsOwner())
      return run_.status().progress.has_value() ? "Another command's restore is unfinished"
                                                : "No restore is unfinished";
    if (!run_.status().is_started() && run_.Abort().code == kOk)
      return "Nothing was changed, and the cluster is open again";
    return "The cluster refuses clients until you " + choices;
  }

  Fault Report(bool is_changed) {
    RecordChange(is_changed);
    if (!client_.context().flags.is_json()) return {};
    PrintJson({{"revision", source_.state().revision()},
               {"planned", FormatCountsJson(plan_.compared().changes.counts())},
               {"written", FormatCountsJson(run_.written())},
               {"unchanged", plan_.compared().unchanged_keys},
               {"live_leases", plan_.compared().changes.counts()[KeyChange::kLeased]},
               {"longest_lease_ttl_s", plan_.longest_lease_ttl_s()},
               {"other_changes", differences_.size()},
               {"undo", undo_command_}});
    return {};
  }

  const OnlineRestoreFlags& flags_;
  const Survey& survey_;
  Client client_;
  RestoreRun run_{&client_};
  BackupSource source_;
  RestorePlan plan_{&client_, &source_};
  UndoBackup undo_{&client_, {flags_.undo_file, flags_.backup.allows_clear_text}};
  std::vector<restore::Rule> differences_;  // Of users, roles and rules.
  std::string undo_command_;
};

Fault ReportOutcome(const Context& context, bool is_changed, const std::string& line) {
  SayLine(context, line);
  RecordChange(is_changed);
  return {};
}

Fault AbortRestore(const Context& context) {
  Client client(MakeRestoreContext(context));
  RestoreRun run(&client);
  Fault fault = run.ReadStatus();
  if (fault.code != kOk) return fault;
  const std::optional<restore::Progress> progress = run.status().progress;
  if (!progress.has_value()) {
    if (run.status().history.back().kind != ForkKind::kOnlineRestore)
      return ReportOutcome(context, false, "No restore is unfinished.");
    return {kError,
            "no restore is unfinished, and the last one is complete. To undo it, restore a backup from "
            "before it"};
  }
  bool can_abort = true;
  if (run.status().is_started()) fault = CheckCanAbort(&client, &run, &can_abort);
  if (fault.code == kOk && !can_abort) {
    return {kError,
            "the cluster no longer has the keys from before the restore, because it has failed over or was "
            "recovered since. "
            "Finish the restore with `" +
                progress->resume_command + "`, or restore another backup" +
                (progress->undo_command.empty()
                     ? ""
                     : ". The earlier state returns with `" + progress->undo_command + "`")};
  }
  if (fault.code == kOk) fault = run.Freeze(progress->backup, progress->resume_command);
  if (fault.code == kOk && run.status().is_started()) fault = WriteEarlierKeys(&client, &run);
  if (fault.code == kOk) fault = run.Abort();
  if (fault.code != kOk) return {fault.code, fault.text + ". Run the command again"};
  return ReportOutcome(context, true, "The restore was aborted. The cluster has the state from before it.");
}

// The flag itself is the operator's statement, so there is no question.
Fault StartEmpty(const Context& context) {
  Client client(MakeRestoreContext(context));
  RestoreRun run(&client);
  Fault fault = run.ReadStatus();
  if (fault.code != kOk) return fault;
  const std::optional<restore::Testimony> testimony = run.status().testimony;
  if (!testimony.has_value())
    return ReportOutcome(context, false, "The cluster is not waiting. Nothing was changed.");
  const uint64_t history = GetHistoryId(run.status().history);
  if (fault = run.StartEmpty(); fault.code != kOk) return fault;
  if (GetHistoryId(run.status().history) != history &&
      run.status().history.back().kind == ForkKind::kOnlineRestore)
    return {kError, "another command has restored the cluster meanwhile. Nothing was changed"};
  return ReportOutcome(
      context, true,
      "The cluster starts empty. It had waited, because " + EscapeControls(testimony->objection) + ".");
}

Fault CheckOnlineRestoreFlags(const Arguments& arguments, OnlineRestoreFlags* flags) {
  const int choices = (arguments.empty() ? 0 : 1) + (flags->aborts ? 1 : 0) + (flags->starts_empty ? 1 : 0);
  if (choices != 1) {
    return {kBadArguments,
            "specify a folder of backups or a backup with its increments, or else one of --abort and "
            "--start-empty"};
  }
  if (arguments.empty() && flags->backup.is_dry_run) return {kBadArguments, "--dry-run needs a backup"};
  if (flags->backup.target.revision < 0) return {kBadArguments, "--revision must not be negative"};
  flags->backup.files = arguments;
  std::string error = ParseRestoreTarget(flags->command, flags->target, &flags->backup.target);
  if (error.empty() && flags->backup.target.time_ms) error = CheckTimeIsWhole(flags->target.time, arguments);
  return {error.empty() ? kOk : kBadArguments, error};
}

int RunOnlineRestore(const Context& given, OnlineRestoreFlags flags, const Arguments& arguments) {
  Fault fault = CheckOnlineRestoreFlags(arguments, &flags);
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  if (given.flags.write_out == "fields" || given.flags.write_out == "protobuf") return FailForm(given.flags);
  UseKeysOfConfig(flags.config_file);
  const Context context = ShareLogin(given);
  if (arguments.empty()) {
    fault = flags.aborts ? AbortRestore(context) : StartEmpty(context);
  } else {
    Survey survey;
    if (const int code = TakeSurvey(context, &survey); code != kOk) return code;
    if (survey.clusters.size() - survey.clusters.count(0) > 1)
      return Fail(kError,
                  "the endpoints belong to several clusters. Name only the members of the one to restore");
    fault = Restorer(context, flags, survey).Run();
  }
  std::fflush(stdout);
  return fault.code == kOk ? kOk : Fail(fault.code, fault.text);
}

}  // namespace

void AddOnlineRestoreCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<OnlineRestoreFlags>();
  Command* const command = flags->command =
      root->Add("restore <directory | file> [increments]", "Return the running cluster to a backup",
                [=](const Arguments& words) { return RunOnlineRestore(*context, *flags, words); });
  command->SetOutput(Command::Output::kResult);
  command->Explain(
      "It shows the differences, asks, and then writes only those. Keys, users, roles, settings, quotas and "
      "limits return.\n"
      "The members and their IDs stay, and no revision is used twice. Clients are refused meanwhile, and all "
      "watches and\n"
      "leases end. The source may also be s3://BUCKET/FOLDER, and a backup of etcd.\n\n"
      "After an interruption, the cluster stays closed until the command is run again, from any machine, or "
      "with --abort.\n"
      "It needs a leader and the role root. For members that cannot run, see `snapshot restore`.");
  AddRestoreTargetFlags(command, &flags->target, &flags->backup.target);
  command->Add("dry-run", &flags->backup.is_dry_run, "List all changes, and write nothing.")
      ->Add("yes,y", &flags->is_confirmed, "Restore without asking.")
      ->Add("abort", &flags->aborts, "Return to the state before an unfinished restore.")
      ->Add("start-empty", &flags->starts_empty,
            "Let a new cluster that waits because of earlier data serve without that data.")
      ->Add("undo-file", &flags->undo_file,
            "Save the current state to this file first, or nowhere with \"none\". The default is the "
            "continuous backup, or "
            "without one a file in the working directory.")
      ->Add("config", &flags->config_file,
            "A member's configuration file, whose master keys decrypt the backups.")
      ->Add("skip-quota-check", &flags->backup.skips_quota,
            "Restore even if the data exceeds the quota. The cluster then refuses writes until you raise the "
            "quota.")
      ->Add("skip-hash-check", &flags->backup.skips_checksum,
            "Restore even if the checksum is missing or wrong.");
  AddS3Flag(command, &flags->backup.s3_endpoint);
  AddKeyFileFlag(command, "Decrypt the backups, and encrypt the undo file.");
  AddClearTextFlag(command, &flags->backup.allows_clear_text);
}

}  // namespace keyway::ctl
