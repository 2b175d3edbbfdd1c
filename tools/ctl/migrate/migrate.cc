// SPDX-License-Identifier: Apache-2.0
//
// The flags and subcommands of `keywayctl migrate`, and the first contact with the two clusters. README.md has the design.
#include <thread>

#include "cli/etcd_names.h"
#include "commands.h"
#include "migrate/initial_copy.h"
#include "migrate/migrate_source.h"
#include "migrate/subcommands.h"
#include "offline/restore_place.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl {
namespace migrate {
namespace {

constexpr char kCopiedText[] =
    "Copied. Start the members of the new cluster now: the others get the data from this one.";
constexpr char kNotCopiedText[] =
    "No copy was made, because the data directory is not empty. If it holds this migration's copy, start the "
    "members of the new cluster. Otherwise stop them, and run `keywayctl migrate restart`.";

struct CommandLine {
  MigrationSource source;
  MigrationFlags flags;
  bool finishes = false;
  std::string target_version;  // This and the next belong to etcdutl's command of the same name.
  bool is_forced = false;
};

using Subcommand = std::function<int(Clusters* clusters, const CommandLine& line)>;

// Unlike Fail(), this keeps the lines of a list.
int ReportResult(const absl::Status& status) {
  if (status.ok()) return kOk;
  std::string error = MessageOf(status);
  if (absl::IsUnavailable(status) && IsResultPending())
    error +=
        "\nIf a change got no response, its outcome is unknown. `keywayctl migrate status` shows the state.";
  RecordError(error);
  Warn("Error: " + error);
  return absl::IsInvalidArgument(status) ? kBadArguments : kError;
}

// If `waits`, it retries while the cluster may still be starting.
int ReachNewCluster(Cluster* cluster, bool waits, bool has_copied) {
  // Errors of the first seconds are those of a normal start, and are not printed.
  const Clock::time_point quiet_until = Clock::now() + std::chrono::seconds(10);
  const Client& client = cluster->client();
  std::string printed_error;
  for (bool is_told = false; !cluster->ReadRevision().ok(); is_told = true) {
    const int code = client.status().code;
    const bool is_refused = client.has_tls_failure() || code == RpcStatus::kInvalidArgument ||
                            code == RpcStatus::kPermissionDenied || code == RpcStatus::kUnauthenticated;
    if (!waits || is_refused) {
      return Fail(kBadConnection, "cannot use the new cluster: " + client.ErrorWithSilentMembers() +
                                      ". Check --endpoints, --cacert, --cert, --key and --user, and run the "
                                      "command again. A finished copy is kept");
    }
    if (!is_told) {
      Announce(absl::StrCat(has_copied ? kCopiedText : kNotCopiedText, " Waiting for ",
                            Joined(client.context().flags.endpoints), " ..."));
    }
    if (Clock::now() >= quiet_until && std::exchange(printed_error, client.error()) != client.error()) {
      Warn("Still waiting for the new cluster: " + printed_error);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(500));  // An operator starts it.
  }
  return kOk;
}

// Passes if a cluster is unreachable, because some commands work with one.
int CheckClustersDiffer(Clusters* clusters) {
  BySide<etcdserverpb::StatusResponse> answers;
  for (const Side side : kSides) {
    if (!(*clusters)[side].Call(kStatus, {}, &answers[side]).ok()) return kOk;
  }
  if (answers.old_side.header().cluster_id() != answers.new_side.header().cluster_id()) return kOk;
  return Fail(kBadArguments, "--from and --endpoints name the same cluster");
}

// A copy of a cluster that is not the primary would lack writes, and must not replace the one that has them.
absl::Status CheckOldClusterServes(Cluster* old_cluster) {
  KW_ASSIGN_OR_RETURN(const auto marks, old_cluster->ReadMarks());
  if (marks.has_taken_over)
    return absl::FailedPreconditionError(ExplainSituation({Phase::kTakenOver, Side::kOld}));
  if (!marks.is_copy && !marks.is_fenced) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "the old cluster does not serve, so the new cluster may hold the only copy of the latest writes. "
      "Nothing was changed. `keywayctl migrate status` shows the state");
}

// Returns whether it has made a copy.
absl::StatusOr<bool> CopyIfNeeded(Clusters* clusters, const MigrationFlags& flags, bool checks) {
  if (!flags.has_place()) return false;
  KW_ASSIGN_OR_RETURN(const auto is_needed, NeedsInitialCopy(flags.place));
  if (!is_needed) return false;
  if (const std::string error = CheckState(flags.place); !error.empty())
    return absl::FailedPreconditionError(error);
  const Client& source = clusters->old_side.client();
  if (!clusters->old_side.Connect().ok()) return absl::FailedPreconditionError(DescribeSourceError(source));
  KW_RETURN_IF_ERROR(CheckOldClusterServes(&clusters->old_side));
  KW_RETURN_IF_ERROR(CheckCopyStaysEncrypted(&clusters->old_side, flags.place));
  if (checks) KW_RETURN_IF_ERROR(RunCheck(clusters, flags));
  KW_RETURN_IF_ERROR(MakeInitialCopy(&clusters->old_side, flags.place));
  RecordChange(true);
  return true;
}

// `migrate --finish`.
int RunFinishCommand(Clusters* clusters, const CommandLine& line) {
  const MigrationFlags& flags = line.flags;
  const absl::StatusOr<bool> has_copied = CopyIfNeeded(clusters, flags, /*checks=*/false);
  if (!has_copied.ok()) return ReportResult(has_copied.status());
  const Client& source = clusters->old_side.client();
  if (!clusters->old_side.Connect().ok()) return Fail(kBadConnection, DescribeSourceError(source));
  if (const int code = ReachNewCluster(&clusters->new_side, flags.has_place(), *has_copied); code != kOk)
    return code;
  if (const int code = CheckClustersDiffer(clusters); code != kOk) return code;
  return ReportResult(RunFinish(clusters, flags));
}

int RunTrialCommand(Clusters* clusters, const CommandLine& line) {
  const MigrationFlags& flags = line.flags;
  if (flags.verify_interval.count() <= 0) return Fail(kBadArguments, "--verify-interval must be positive");
  if (flags.has_place() && !flags.goes_back) {
    const absl::StatusOr<bool> has_copied = CopyIfNeeded(clusters, flags, /*checks=*/true);
    if (!has_copied.ok()) return ReportResult(has_copied.status());
    if (const int code = ReachNewCluster(&clusters->new_side, /*waits=*/true, *has_copied); code != kOk)
      return code;
  }
  if (const int code = CheckClustersDiffer(clusters); code != kOk) return code;
  return ReportResult(RunTrial(clusters, flags));
}

absl::Status Restart(Clusters* clusters, const MigrationFlags& flags) {
  if (!flags.has_place())
    return absl::InvalidArgumentError("--config is required: give this member's configuration");
  KW_RETURN_IF_ERROR(CheckOldClusterServes(&clusters->old_side));
  if (!flags.joins) KW_RETURN_IF_ERROR(CheckCopyStaysEncrypted(&clusters->old_side, flags.place));
  KW_ASSIGN_OR_RETURN(const auto kept, SetDataAside(flags.place));
  RecordChange(!kept.empty() || !flags.joins);
  if (!kept.empty()) Announce("The earlier data is kept in " + Joined(kept, " and ") + ".");
  if (flags.joins) {
    Announce("This member gets its data from the others when it starts.");
    return absl::OkStatus();
  }
  KW_RETURN_IF_ERROR(MakeInitialCopy(&clusters->old_side, flags.place));
  Announce(absl::StrCat(kCopiedText,
                        " Each of them must first run this command with --join. A running "
                        "`keywayctl migrate trial` continues by itself."));
  return absl::OkStatus();
}

// Adapts a command that needs two different clusters.
Subcommand AdaptSubcommand(std::function<absl::Status(Clusters*, const MigrationFlags&)> run) {
  return [run = std::move(run)](Clusters* clusters, const CommandLine& line) {
    if (line.flags.pause_max.count() <= 0 || line.flags.bump < 0) {
      return Fail(kBadArguments, "--max-pause must be positive, and --bump-revision must not be negative");
    }
    const int code = CheckClustersDiffer(clusters);
    return code == kOk ? ReportResult(run(clusters, line.flags)) : code;
  };
}

class CommandBuilder {
 public:
  explicit CommandBuilder(const Context* context) : context_(context) {}

  Command* Add(Command* parent, const char* name, const char* help, const Subcommand& run) const {
    const bool is_plain = std::string_view(name) == "migrate";
    return parent->Add(name, help, [=, context = context_, line = line_](const Arguments& arguments) {
      if (!line->target_version.empty() || line->is_forced) {
        return Fail(
            kBadArguments,
            "--target-version and --force belong to `etcdutl migrate`, which converts etcd's own files "
            "and does not apply to Keyway. To go back to etcd, run `keywayctl export FILE` and then "
            "`etcdutl snapshot restore FILE`");
      }
      if (is_plain && !line->finishes) {
        return Fail(kBadArguments,
                    "`migrate` needs a subcommand or --finish. To copy and follow the old cluster, run "
                    "`keywayctl migrate trial`");
      }
      if (!is_plain && (line->finishes || !arguments.empty())) {
        return Fail(kBadArguments, absl::StrCat("`migrate ", name, "` takes neither arguments nor --finish"));
      }
      Context to = *context;
      to.is_migration = true;
      const Context from = line->source.MakeContext(to);
      if (from.flags.endpoints.empty()) {
        return Fail(kBadArguments, "--from is required: give the endpoints of the etcd cluster");
      }
      Clusters clusters = {Cluster(from, is_plain ? "the source" : NameSide(Side::kOld)),
                           Cluster(to, NameSide(Side::kNew))};
      // The old cluster comes first, so that two passwords on standard input have the same order in every run.
      for (const Side side : kSides) {
        // With --config, the new cluster may not exist yet. A trial discovers it later.
        if (side == Side::kNew && line->flags.has_place()) continue;
        for (const std::string& error : clusters[side].DiscoverMembers(&clusters[OtherSide(side)]))
          Warn("Warning: " + error);
      }
      return run(&clusters, *line);
    });
  }

  [[nodiscard]] CommandLine* line() const { return line_.get(); }

 private:
  const Context* const context_;
  const std::shared_ptr<CommandLine> line_ = std::make_shared<CommandLine>();
};

void AddTrialCommands(const CommandBuilder& builder, Command* parent) {
  MigrationFlags* const flags = &builder.line()->flags;
  builder
      .Add(parent, "check", "List what would not carry over to the new cluster",
           [](Clusters* clusters, const CommandLine& line) {
             return ReportResult(RunCheck(clusters, line.flags));
           })
      ->SetOutput(Command::Output::kJson)
      ->Add("back", &flags->goes_back, "Check the way from the new cluster back to the old one.")
      ->Explain(
          "The command reads every key of the source, and changes nothing. It takes the destination's "
          "limits from\n--config, or else from the running cluster. It exits with status 1 if it finds a "
          "problem.");
  builder
      .Add(parent, "trial", "Keep a read-only copy current, and verify it, until the migration ends",
           RunTrialCommand)
      ->SetOutput(Command::Output::kText)
      ->Add("verify-interval", &flags->verify_interval, "Time between two comparisons of every key.")
      ->Add("metrics-address", &flags->metrics_address,
            "Serve Prometheus metrics at this HOST:PORT, without TLS.")
      ->Add("back", &flags->goes_back, "Make the old cluster, freshly restored from an export, the copy.")
      ->Explain(
          "With --config and an empty data directory, the command first checks and copies the old cluster.\n"
          "After a cutover, it replicates in the other direction. Run it on at least two machines.");
  builder
      .Add(parent, "status", "Show the phase, the lag, the last verified revision and any foreign writes",
           AdaptSubcommand(RunStatus))
      ->SetOutput(Command::Output::kJson)
      ->Add("verify", &flags->verifies, "Compare every key now.")
      ->Explain("The command exits with status 1 if the migration has a problem.");
  builder
      .Add(parent, "restart", "Set a stopped member's data aside, and copy the old cluster again",
           [](Clusters* clusters, const CommandLine& line) {
             return ReportResult(Restart(clusters, line.flags));
           })
      ->Add("join", &flags->joins, "Only set the data aside, because another member makes the copy.");
}

void AddCutoverCommands(const CommandBuilder& builder, Command* parent) {
  MigrationFlags* const flags = &builder.line()->flags;
  builder
      .Add(parent, "cutover", "Fence the serving cluster, verify the copy, and open it",
           AdaptSubcommand(RunCutover))
      ->Add("back", &flags->goes_back, "Switch to the old cluster instead of the new one.")
      ->Add("dry-run", &flags->is_dry_run, "Show the plan, and change nothing.")
      ->Add("yes", &flags->is_confirmed, "Do not ask for confirmation.")
      ->Add("max-pause", &flags->pause_max,
            "Give up, and reopen the source, if writes have been fenced for this long.")
      ->Add("accept-loss", &flags->accepts_loss,
            "Switch even if the serving cluster is unreachable. Writes that were not replicated are lost.")
      ->Add("bump-revision", &flags->bump,
            "With --accept-loss, skip this many revisions. 0 estimates them from the recorded write rate.")
      ->Explain(
          "If the command is interrupted, run it again. --from always names the old cluster, also with "
          "--back.");
  builder.Add(
      parent, "unfence", "Lift the old cluster's fence after its clients have moved, to keep it current",
      AdaptSubcommand([](Clusters* clusters, const MigrationFlags&) { return RunUnfence(clusters); }));
  builder
      .Add(parent, "end", "End the migration, and fence the cluster that does not serve",
           AdaptSubcommand(RunEnd))
      ->Add("accept-loss", &flags->accepts_loss,
            "End even if the cluster that does not serve is gone, or has writes that the other one lacks.")
      ->Add("yes", &flags->is_confirmed, "Do not ask for confirmation.");
}

}  // namespace
}  // namespace migrate

void AddMigrateCommand(Command* root, const Context* context) {
  const migrate::CommandBuilder builder(context);
  migrate::CommandLine* const line = builder.line();
  Command* const command =
      builder.Add(root, "migrate", "Try Keyway beside a running etcd cluster, switch over, and switch back",
                  migrate::RunFinishCommand);
  // etcdutl has a command of this name, which prints no result.
  if (ProgramName() != "etcdutl") command->SetOutput(Command::Output::kResult);
  line->source.AddFlagsTo(command);
  command
      ->Add("finish", &line->finishes,
            "Without a subcommand: catch up, verify, open the new cluster, and exit. It fences nothing, so "
            "stop all writers first.")
      ->Add("skip-passwords", &line->flags.skips_passwords,
            "Neither copy nor compare passwords. etcd 3.4 cannot receive them.");
  AddPlaceFlags(command, &line->flags.place);
  command
      ->Add("target-version", &line->target_version,
            "Not supported. This flag of `etcdutl migrate` only prints how to go back to etcd.")
      ->Add("force", &line->is_forced,
            "Not supported. This flag of `etcdutl migrate` only prints how to go back to etcd.");
  command->Explain(
      "--from names the old cluster, and --endpoints the new one. Use the subcommands check, trial and "
      "cutover, in\nthis order.\n\nThe global TLS and user flags apply to both clusters. If any --from-* TLS "
      "flag "
      "is given, the source uses none\nof the global TLS flags. The same holds for the user flags.\n\nSee "
      "/usr/share/doc/keyway/start/migrate-from-etcd.md.");
  migrate::AddTrialCommands(builder, command);
  migrate::AddCutoverCommands(builder, command);
}

}  // namespace keyway::ctl
