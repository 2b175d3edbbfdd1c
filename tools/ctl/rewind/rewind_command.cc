// SPDX-License-Identifier: Apache-2.0
//
// rewind: returns a prefix to its state at an earlier time or revision.
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "backup/read/point_in_time.h"
#include "commands.h"
#include "keys/past_revision.h"
#include "offline/master_keys.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "rewind/change_writer.h"
#include "rewind/earlier_state.h"
#include "rewind/key_pages.h"
#include "rewind/plan.h"
#include "rewind/preview.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

// Kubernetes' garbage collector acts on a new object within this time.
constexpr std::chrono::seconds kKubernetesSettleTime(3);

struct RewindFlags {
  RewindScope scope;
  PastFlags past;
  std::string ended_leases = "skip";
  bool is_confirmed = false, is_dry_run = false, allows_clear_text = false;
  Command* command = nullptr;
};

Fault CompleteNamespaceScope(RewindScope* scope) {
  const std::vector<std::string>& names = scope->selection.kubernetes_namespaces;
  for (const std::string& name : names) {
    if (name.empty() ||
        name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") != std::string::npos) {
      return {kBadArguments, "--kubernetes-namespace: " + Quoted(name) +
                                 " is not the name of a namespace. Repeat the flag to select several"};
    }
  }
  if (!names.empty() && !scope->prefix.ends_with('/')) scope->prefix += '/';
  return {};
}

Fault CompleteRewindFlags(const Arguments& arguments, RewindFlags* flags) {
  Command& command = *flags->command;
  RewindScope& scope = flags->scope;
  if (Fault fault = flags->past.Check(&command, arguments, /*needs_point=*/true); fault.code != kOk)
    return fault;
  if (arguments.size() != 1) {
    return {kBadArguments, "rewind needs one argument, the prefix. Put a --match pattern in quotes"};
  }
  if (flags->ended_leases != "skip" && flags->ended_leases != "detach") {
    return {kBadArguments, "--ended-leases must be skip or detach, not " + Quoted(flags->ended_leases)};
  }
  scope.detaches_leases = flags->ended_leases == "detach";
  scope.prefix = arguments[0];
  if (Fault fault = CompleteNamespaceScope(&scope); fault.code != kOk) return fault;
  if (!command.IsSet("to-prefix")) scope.to_prefix = scope.prefix;
  if (scope.prefix != scope.to_prefix && scope.prefix.starts_with(scope.to_prefix)) {
    return {kBadArguments, "--to-prefix " + Quoted(scope.to_prefix) + " contains " + Quoted(scope.prefix) +
                               ", so the copy would replace the original keys. Choose another prefix"};
  }
  if (scope.prefix.ends_with('/') && !scope.to_prefix.ends_with('/') && !scope.is_missing_only) {
    return {kBadArguments,
            "the prefix ends with a slash, but --to-prefix does not, so the rewind would delete "
            "all other keys that start with " +
                Quoted(scope.to_prefix) + ". Add the slash, or add --missing-only"};
  }
  return {};
}

// One run of the command.
class Rewinder {
 public:
  Rewinder(const Context& context, RewindFlags flags)
      : client_(context), flags_(std::move(flags)), earlier_(&client_, flags_.past) {}

  int Run() {
    Fault fault = MakePlan();
    if (fault.code == kOk) fault = CheckNamespacesExist();
    if (fault.code == kOk) fault = PrintPreview();
    if (fault.code != kOk) return Fail(fault.code, fault.text);
    if (CountWrites(plan_.changes.counts()) == 0) {
      Say("There is nothing to write.");
    } else if (flags_.is_dry_run) {
      Say("Nothing was written, because this is a dry run.");
    } else {
      std::fflush(stdout);
      if (!flags_.is_confirmed) fault = ConfirmChanges("Write these changes?");
      if (fault.code != kOk) return Fail(fault.code, fault.text);
      fault = Write();
    }
    RecordChange(CountWrites(result_.written) != 0);
    AddSummaryToResult();
    std::fflush(stdout);
    return fault.code == kOk ? kOk : Fail(fault.code, fault.text);
  }

 private:
  void Say(const std::string& line) const { SayLine(client_.context(), line); }

  Fault ReadHeader(RetryPolicy policy) {
    return CheckReadable(&client_, MakePrefixRange(flags_.scope.to_prefix),
                         NamePrefix(flags_.scope.to_prefix), "rewind", policy, &header_);
  }

  Fault MakePlan() {
    if (Fault fault = earlier_.FindRevision(); fault.code != kOk) return fault;
    if (Fault fault = ReadHeader(RetryPolicy::Repeatable()); fault.code != kOk) return fault;
    flags_.scope.closed_prefixes = ReadPrefixRules(&client_);
    deletions_.emplace(&client_, flags_.scope.to_prefix, header_.revision());
    // An early start protects the watch from compactions. If it fails, the writer tries again and reports the error.
    if (!flags_.is_dry_run && client_.Connect() == kOk) deletions_->CatchUp(header_.revision());
    const bool keeps_encryption = !flags_.allows_clear_text && !flags_.is_dry_run;
    return earlier_.MakePlan(flags_.scope, header_, keeps_encryption, &plan_);
  }

  // Under any other prefix than the API server's, the segments of a key mean something else.
  [[nodiscard]] Fault CheckNamespacesExist() const {
    for (const std::string& name : flags_.scope.selection.kubernetes_namespaces) {
      if (plan_.found_namespaces.contains(name)) continue;
      return {kError,
              "the key " + QuoteForTerminal(flags_.scope.prefix + "namespaces/" + name) +
                  " exists neither now nor at revision " + std::to_string(earlier_.revision()) +
                  ". Check the name and the time. The prefix must be kube-apiserver's --etcd-prefix, which "
                  "is /registry/ by default"};
    }
    return {};
  }

  [[nodiscard]] bool IsKubernetes() const {
    return !flags_.scope.selection.kubernetes_namespaces.empty() ||
           flags_.scope.to_prefix.starts_with("/registry/");
  }

  [[nodiscard]] Fault PrintLeasedKeys() const {
    if (plan_.changes.counts()[KeyChange::kLeased] == 0) return {};
    return plan_.changes.ForEach([&](const KeyChange& change) {
      if (change.head.kind == KeyChange::kLeased) Say(FormatChange(client_.context(), change));
      return Fault{};
    });
  }

  [[nodiscard]] Fault PrintPreview() const {
    const RewindScope& scope = flags_.scope;
    Say("Rewind " + NamePrefix(scope.prefix) + " to revision " + std::to_string(earlier_.revision()) +
        (earlier_.time_us() == 0 ? "" : " (" + FormatTimeUs(earlier_.time_us()) + ")") +
        (earlier_.is_from_backups() ? " from the backups" : " from the store's history") +
        (scope.to_prefix == scope.prefix ? ":" : ", writing to " + NamePrefix(scope.to_prefix) + ":"));
    // These keys are all listed, so they come first and cannot push the changes off the screen.
    Fault fault = PrintLeasedKeys();
    if (fault.code == kOk) fault = PrintChanges(client_.context(), plan_, flags_.is_dry_run);
    if (fault.code != kOk) return fault;
    if (const uint64_t count = plan_.changes.counts()[KeyChange::kLeased]; count != 0) {
      Say(CountKeys(count) +
          " with a live lease will be skipped. A running client may rely on such a key, as on a lock.");
    }
    if (plan_.lost_leases != 0) {
      Say(CountKeys(plan_.lost_leases) + " whose lease has ended will be " +
          (scope.detaches_leases
               ? "written without a lease, and will never expire."
               : "skipped. To write such keys without a lease, add --ended-leases=detach."));
    }
    if (plan_.kept_keys != 0) {
      Say(CountKeys(plan_.kept_keys) +
          " will be left alone: written before that time, but after the backup.");
    }
    for (const std::string& prefix : plan_.closed_prefixes) {
      Say("The closed prefix " + QuoteForTerminal(prefix) +
          " will be left alone. If it has moved, rewind it in its new cluster.");
    }
    if (plan_.earlier_keys == 0 && plan_.kept_keys == 0 && plan_.closed_prefixes.empty()) {
      Say(std::string("Warning: at that revision, no key had this prefix") +
          (scope.selection.IsEverything() ? "." : " and was selected."));
    }
    if (IsKubernetes() && plan_.changes.counts()[KeyChange::kCreate] != 0) {
      Say("Warning: stop kube-controller-manager until the rewind has ended. Otherwise its garbage collector "
          "can delete "
          "restored objects, such as volume claims and secrets.");
    }
    return {};
  }

  Fault Write() {
    // The guards admit only keys that are unchanged since the plan, so this revision has every value that is replaced.
    Fault fault = ReadHeader(MakeOutagePolicy());
    if (fault.code != kOk) return fault;
    fault = WriteChanges(&client_, plan_.changes, flags_.scope.detaches_leases, &*deletions_, &result_);
    if (const uint64_t count = plan_.changes.counts()[KeyChange::kLeased]; count != 0 && fault.code == kOk) {
      Say("Skipped " + CountKeys(count) + " with a live lease:");
      fault = PrintLeasedKeys();
    }
    const ChangeCounts& written = result_.written;
    Say("Created " + std::to_string(written[KeyChange::kCreate]) + ", changed " +
        std::to_string(written[KeyChange::kChange]) + " and deleted " +
        CountKeys(written[KeyChange::kDelete]) + ". The state before this rewind is revision " +
        std::to_string(header_.revision()) + ".");
    SayUndoCommand();
    if (const uint64_t count = plan_.lost_leases + result_.ended_leases; count != 0 && fault.code == kOk) {
      Say((flags_.scope.detaches_leases ? "Removed the ended lease from " + CountKeys(count) + "."
                                        : "Skipped " + CountKeys(count) + " whose lease has ended."));
    }
    // An age would mean a later time in the next run. A revision of the backups may also exist in a newer history.
    std::string repeat = "the command again";
    if (earlier_.time_us() != 0) {
      repeat += earlier_.is_from_backups()
                    ? " with --time " + FormatTimeUs(earlier_.time_us())
                    : " with --revision " + std::to_string(earlier_.revision()) + " instead of --time";
    }
    if (fault.code != kOk)
      return {fault.code, fault.text + ". The rewind is incomplete. To finish it, run " + repeat};
    fault = CheckKeysStay(repeat);
    if (result_.conflicts == 0) return fault;
    return {kError, "another client changed " + CountKeys(result_.conflicts) +
                        " after the preview. To overwrite those changes too, run " + repeat};
  }

  void SayUndoCommand() const {
    const RewindScope& scope = flags_.scope;
    // Patterns describe keys under the original prefix.
    if (scope.to_prefix != scope.prefix && !scope.selection.patterns.empty()) return;
    Say("To undo it, run: keywayctl rewind --revision " + std::to_string(header_.revision()) +
        scope.selection.FormatFlags() + " -- " + QuoteForShell(scope.to_prefix));
  }

  // Other applications may delete a restored key on purpose, so only a namespace that loses one is an error.
  Fault CheckKeysStay(const std::string& repeat) {
    const bool is_namespace = !flags_.scope.selection.kubernetes_namespaces.empty();
    std::fflush(stdout);
    if (IsKubernetes()) std::this_thread::sleep_for(kKubernetesSettleTime);
    const Fault fault = FindVanishedKeys(&client_, flags_.scope.to_prefix, plan_.changes, &result_);
    if (fault.code != kOk) {
      return {fault.code, "all keys were written, but they could not be read back: " + fault.text};
    }
    if (result_.vanished == 0 || !is_namespace) return {};
    return {kError, "Kubernetes has deleted " + CountKeys(result_.vanished) +
                        " again. Stop kube-controller-manager, and run " + repeat};
  }

  void AddSummaryToResult() const {
    std::set<std::string> closed = plan_.closed_prefixes;
    closed.insert(result_.closed_prefixes.begin(), result_.closed_prefixes.end());
    AddToResult({{"dry_run", flags_.is_dry_run},
                 {"revision", earlier_.revision()},
                 {"source", earlier_.is_from_backups() ? "backups" : "history"},
                 {"previous_revision", header_.revision()},
                 {"planned", FormatCountsJson(plan_.changes.counts())},
                 {"written", FormatCountsJson(result_.written)},
                 {"unchanged", plan_.unchanged_keys},
                 {"ended_leases", plan_.lost_leases + result_.ended_leases},
                 {"live_leases", plan_.changes.counts()[KeyChange::kLeased]},
                 {"closed_prefixes", closed.size()},
                 {"conflicts", result_.conflicts},
                 {"vanished", result_.vanished}});
  }

  Client client_;
  RewindFlags flags_;
  EarlierState earlier_;
  etcdserverpb::ResponseHeader header_;  // The cluster before the rewind.
  std::optional<ChangeWatch> deletions_;
  RewindPlan plan_;
  RewindResult result_;
};

int RunRewind(const Context& context, RewindFlags flags, const Arguments& arguments) {
  if (const Fault fault = CompleteRewindFlags(arguments, &flags); fault.code != kOk)
    return Fail(fault.code, fault.text);
  if (context.flags.write_out == "fields" || context.flags.write_out == "protobuf")
    return FailForm(context.flags);
  UseKeysOfConfig(flags.past.config_file);
  return Rewinder(context, std::move(flags)).Run();
}

}  // namespace

void AddRewindCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<RewindFlags>();
  Command* const command =
      root->Add("rewind <prefix>", "Return a prefix to its state at an earlier time or revision",
                [=](const Arguments& words) { return RunRewind(*context, *flags, words); });
  flags->command = command;
  command->Explain(
      "It shows the keys that it will create, change and delete, and asks before it writes. The earlier "
      "state comes from\n"
      "the store's history, or from the backups in --from if that history has been compacted.\n\n"
      "The writes are ordinary transactions: watchers see them, and permissions and quotas apply. A large "
      "rewind is not\n"
      "atomic, and can be repeated after an interruption. A key that another client changes after the "
      "preview is left\n"
      "alone and reported, and the exit code is then 1. A key that has a live lease, such as a lock, is\n"
      "skipped and reported.");
  command->SetOutput(Command::Output::kResult);
  command->Add("time", &flags->past.time, "Rewind to this time. " + std::string(kTimeHelp))
      ->Add("revision", &flags->past.revision, "Rewind to this revision.");
  flags->past.AddBackupFlags(command,
                             "With --revision, a single backup file takes precedence over the store.");
  command
      ->Add("missing-only", &flags->scope.is_missing_only,
            "Only create keys that are missing. Change and delete nothing.")
      ->Add("match", &flags->scope.selection.patterns,
            "Select only keys that match this shell pattern, with or without the prefix. * also matches /. "
            "Repeat the "
            "flag to select more keys.")
      ->Add("kubernetes-namespace", &flags->scope.selection.kubernetes_namespaces,
            "Select this Kubernetes namespace and its objects. The prefix must be the API server's, such as "
            "/registry/. Repeat the flag, or add --match, to select more keys.")
      ->Add("to-prefix", &flags->scope.to_prefix,
            "Write the earlier state under this prefix instead. Other keys there are deleted, unless "
            "--missing-only is set.")
      ->Add("ended-leases", &flags->ended_leases,
            "What to do with a key whose lease has ended: skip it, or detach it from the lease and write it.")
      ->OfferValues({"skip", "detach"})
      ->Add("dry-run", &flags->is_dry_run, "List all changes, and write nothing.")
      ->Add("yes,y", &flags->is_confirmed, "Write without asking.");
  AddClearTextFlag(command, &flags->allows_clear_text);
}

}  // namespace keyway::ctl
