// SPDX-License-Identifier: Apache-2.0
//
// member recover: a member that is stopped begins a new cluster alone, with what it has. The kernel alone can
// apply the entries of a log, so keywayd does it (host/data/recover.h), as the user whose data it is; this asks, and
// tells.
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <format>
#include <future>
#include <tuple>

#include "commands.h"
#include "client/http_get.h"
#include "host/common/etcd_layout.h"
#include "output/json.h"
#include "keyway/owner.hpp"
#include "host/common/member_summary.h"
#include "offline/backup_destination.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "offline/recovery_report.h"
#include "client/socket.h"
#include "output/result.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::seconds kAskedMax{2};  // What is down keeps nobody waiting.

struct RecoverFlags {
  std::vector<std::string> data_directories;
  std::string config_file, peer_urls;
  bool yes = false, is_dry_run = false, is_forced = false, accepts_loss = false;
};

using protocol::RecoveryPlan;

// `data_directory`, unless it is empty, replaces that of the configuration.
absl::StatusOr<RecoveryPlan> PlanRecovery(const RecoverFlags& flags, const std::string& data_directory, Keywayd* keywayd) {
  protocol::Request request = {.config_file = flags.config_file, .data_dir = data_directory};
  request.work = protocol::Recover{SplitCommas(flags.peer_urls), flags.is_forced || flags.is_dry_run};
  std::string store = FindMemberDirectory(data_directory) + "/storage";
  if (flags.config_file.empty()) {
    KW_ASSIGN_OR_RETURN(request.key_file, ShareMasterKeys());
  } else if (::geteuid() == 0) {
    KW_ASSIGN_OR_RETURN(const auto member, ReadMemberSummary(flags.config_file, data_directory));
    store = member.store_dir.empty() ? member.data_dir : member.store_dir;
  }
  // The configuration may name a key command, which the comparison with the backup runs. keywayd explains a missing store.
  const std::string error = ::access(store.c_str(), F_OK) == 0 ? BecomeOwnerOf(store) : "";
  if (!error.empty()) return absl::PermissionDeniedError(error);
  KW_RETURN_IF_ERROR(keywayd->Open(request).status());
  return keywayd->Proceed<RecoveryPlan>("checking the store");
}

// Compares the member with a backup of its own history that ends at revision `saved`.
std::string NameSmallerLoss(const RecoveryPlan& plan, int64_t saved) {
  const int64_t ahead = plan.revision - saved;
  const std::string lead = FormatCount(static_cast<uint64_t>(std::abs(ahead)), "revision", "revisions") + " more";
  const bool is_damaged = plan.loss.is_damaged;
  if (ahead < 0 || (ahead == 0 && is_damaged)) {
    return "Restoring the backup loses less: " + (ahead < 0 ? "it has " + lead : "this member is damaged") +
           ". Check it with `keywayctl snapshot verify`, and keep this member's data until the restore has succeeded.";
  }
  if (is_damaged) return "This member has " + lead + ", but it is damaged. Weigh them against its lost keys.";
  const std::string verdict = "Recovering this member loses " + (ahead == 0 ? "no more." : "less: it has " + lead + ".");
  if (static_cast<uint64_t>(ahead) >= plan.unconfirmed_entries) return verdict;
  return verdict + " But if the other members went on without it, they may have replaced its last entries. Then restore the backup.";
}

struct BackupComparison {
  Json revision;  // It is null if the backup could not be compared.
  std::string advice;
};

BackupComparison CompareWithBackup(const Context& context, const RecoverFlags& flags, const RecoveryPlan& plan) {
  UseKeysOfConfig(flags.config_file);
  const auto destination =
      ReadBackupDestination(flags.config_file, flags.data_directories.empty() ? "" : flags.data_directories[0]);
  const absl::StatusOr<int64_t> saved =
      destination.ok() ? QueryRestorableRevision(*destination, plan.old_cluster_id, plan.old_history_id,
                                                 context.command_timeout)
                       : absl::StatusOr<int64_t>(destination.status());
  if (!saved.ok()) {
    return {.advice = "A backup may lose less, but it could not be compared: " + MessageOf(saved.status()) +
                      ". Look for revisions above " + std::to_string(plan.revision) +
                      " with `keywayctl snapshot list FOLDER --ranges`."};
  }
  return {*saved, "The backup in " + destination->where + " reaches revision " + std::to_string(*saved) + ". " +
                      NameSmallerLoss(plan, *saved)};
}

Json AsJson(const RecoveryPlan& plan, const BackupComparison& backup) {
  return {{"name", plan.name},
          {"old_cluster_id", HexId(plan.old_cluster_id)},
          {"old_member_id", HexId(plan.old_member_id)},
          {"cluster_id", HexId(plan.cluster_id)},
          {"member_id", HexId(plan.member_id)},
          {"revision", plan.revision},
          {"next_revision", plan.next_revision},
          {"term", plan.term},
          {"index", plan.index},
          {"keys", plan.keys},
          {"leases", plan.leases},
          {"users_roles_and_rules", plan.users_roles_and_rules},  // tools/ctl/setup/install.sh reads it.
          {"revisions", plan.revisions},
          {"keys_lost", plan.loss.keys},
          {"revisions_lost", plan.loss.revisions},
          {"log_entries_lost", plan.loss.log_entries},
          {"is_damaged", plan.loss.is_damaged},
          {"loses_most", plan.LosesMost()},
          {"peer_urls", plan.peer_urls},
          {"notes", plan.notes},
          {"backup_revision", backup.revision},
          {"backup_advice", backup.advice}};
}

void ExplainWhatItHas(const RecoveryPlan& plan, const BackupComparison& backup) {
  PrintLine(std::format("{} ({:x}) holds revision {}: {} keys, {} leases; last entry: term {}, index {}.",
                        plan.name.empty() ? "This member" : plan.name, plan.old_member_id, plan.revision, plan.keys,
                        plan.leases, plan.term, plan.index));
  PrintLine(DescribeLoss(plan));
  for (const std::string& note : plan.notes) PrintLine(" - " + note);
  PrintLine(backup.advice);
}

void Explain(const RecoveryPlan& plan, const BackupComparison& backup) {
  ExplainWhatItHas(plan, backup);
  PrintLine("It would become the only member of a new cluster, at " + Joined(plan.peer_urls) +
            ". The next write gets revision " + std::to_string(plan.next_revision) + ".");
  if (plan.next_revision != plan.revision + 1) {
    PrintLine("The history is compacted at that point, so clients must read and watch again from there.");
  }
}

// Which of several members has the most. A revision does not tell: what a leader took while it was cut off, and
// never acknowledged, raises it, too.
int Compare(const Context& context, const RecoverFlags& flags) {
  Json all = Json::array();
  std::string latest, cluster;
  std::tuple<bool, uint64_t, uint64_t> last_of_latest;
  for (const std::string& directory : flags.data_directories) {
    Keywayd keywayd;
    const absl::StatusOr<RecoveryPlan> plan = PlanRecovery(flags, directory, &keywayd);
    if (!plan.ok()) return Fail(kError, directory + ": " + MessageOf(plan.status()));
    if (!cluster.empty() && cluster != HexId(plan->old_cluster_id)) {
      return Fail(kError, directory + " belongs to cluster " + HexId(plan->old_cluster_id) + " and " +
                              latest + " to cluster " + cluster + ", so they cannot be compared");
    }
    cluster = HexId(plan->old_cluster_id);
    const std::tuple last(!plan->LosesMost(), plan->term, plan->index);
    if (latest.empty() || last > last_of_latest) std::tie(latest, last_of_latest) = std::tie(directory, last);
    const BackupComparison backup = CompareWithBackup(context, flags, *plan);
    all.push_back(AsJson(*plan, backup));
    all.back()["data_dir"] = directory;
    if (context.flags.is_json()) continue;
    Print(directory + ": ");
    ExplainWhatItHas(*plan, backup);
  }
  for (Json& one : all) one["is_latest"] = one["data_dir"] == latest;
  context.flags.is_json() ? PrintJson({{"members", all}})
                          : PrintLine("Recover " + latest + ": it has the newest usable data.");
  return kOk;
}

// What is alive at a client URL of another member and may have a majority; nothing if nobody is.
std::string AskWhetherItServes(Context context, const std::string& url) {
  context.dial_timeout = kAskedMax;
  context.waits_for_start_until = {};
  std::string page, error, why;
  const int code = HttpGet(context, url, "/readyz", &page, &error);
  if (code == kOk) return url + " serves clients";
  if (code != kBadConnection || !url.starts_with("https://")) return "";
  // Without the right certificates it says nothing, but it is there.
  const std::string plain = "http://" + url.substr(url.find("//") + 2);
  const Deadline deadline = std::chrono::steady_clock::now() + kAskedMax;
  if (Socket::Open(plain, context.flags, "http/1.1", deadline, &why) == nullptr) return "";
  return "a member runs at " + url +
         ", but its health cannot be checked without --cacert, --cert and --key: " + error;
}

// Why this member must not begin a cluster of its own. Nothing: no other one is known to serve.
std::string FindServing(const Context& context, const std::vector<std::string>& urls) {
  std::vector<std::future<std::string>> asked;
  for (const std::string& url : urls) {
    asked.push_back(std::async(std::launch::async, AskWhetherItServes, context, url));
  }
  std::string found;
  for (auto& one : asked) {
    const std::string answer = one.get();
    if (!answer.empty()) found += (found.empty() ? "" : "; ") + answer;
  }
  return found.empty() ? ""
                       : found +
                             ". Recovering this member would create a second cluster with diverging data, so "
                             "replace it instead (`keywayctl member remove`, then `keywayctl member add`)";
}

// Asks whoever is at stdin: a terminal, a pipe, or nobody, which is no.
bool IsWanted() {
  std::fflush(stdout);
  std::fputs("Type yes to do this: ", stderr);
  char answer[8] = {};
  const bool is_wanted =
      std::fgets(answer, sizeof answer, stdin) != nullptr && std::strcmp(answer, "yes\n") == 0;
  if (::isatty(0) == 0) std::fputs("\n", stderr);  // Nobody has pressed the key.
  return is_wanted;
}

int RunRecover(const Context& context, const RecoverFlags& flags) {
  const std::vector<std::string>& directories = flags.data_directories;
  if (directories.empty() && flags.config_file.empty()) {
    return Fail(kBadArguments, "specify --data-dir or --config");
  }
  if (directories.size() > 1 && !flags.config_file.empty()) {
    return Fail(kBadArguments, "--config describes one member. Run --dry-run once for each member");
  }
  if (directories.size() > 1 && !flags.is_dry_run) {
    return Fail(kBadArguments,
                "only one member can be recovered. Add --dry-run to find the one with the newest data");
  }
  RecordChange(false);
  if (directories.size() > 1) return Compare(context, flags);
  Keywayd keywayd;
  const absl::StatusOr<RecoveryPlan> plan = PlanRecovery(flags, directories.empty() ? "" : directories[0], &keywayd);
  if (!plan.ok()) return Fail(kError, MessageOf(plan.status()));
  const BackupComparison backup = CompareWithBackup(context, flags, *plan);
  context.flags.is_json() ? PrintJson(AsJson(*plan, backup)) : Explain(*plan, backup);
  const std::string serving = FindServing(context, plan->other_urls);
  const std::string loss = plan->LosesMost() && !flags.accepts_loss ? plan->ExplainLoss() : "";
  if (flags.is_dry_run) {
    if (!loss.empty()) std::fprintf(stderr, "Warning: %s\n", loss.c_str());
    if (!serving.empty()) std::fprintf(stderr, "Warning: %s\n", serving.c_str());
    if (context.flags.is_json()) return kOk;
    PrintLine(
        "If several members are left, recover the one whose last entry has the highest term. If the terms "
        "are equal, choose the highest index.");
    return kOk;
  }
  std::fflush(stdout);  // The plan is on record before anything changes.
  if (!loss.empty()) return Fail(kError, loss);
  if (!serving.empty() && !flags.is_forced)
    return Fail(kError, serving + ". To recover it anyway, add --force");
  if (!flags.yes && !IsWanted())
    return Fail(kError, "nothing was changed. To confirm, type yes or add --yes");
  const auto recovered = keywayd.Proceed<protocol::Recovered>("recovering", flags.accepts_loss);
  if (!recovered.ok()) return Fail(kError, MessageOf(recovered.status()));
  RecordChange(true);
  if (context.flags.is_json()) return kOk;
  if (const std::string& damaged = recovered->damaged_store; !damaged.empty()) {
    PrintLine("The damaged store was moved to " + damaged + ". Keep it until you have checked the data.");
  }
  PrintLine(
      "Done. Start this member with its usual configuration. Then add the other members, one at a time:\n"
      "  1. Move the member's old data aside. It may have writes that this member lacked.\n"
      "  2. Run `keywayctl member add NAME --learner --peer-urls=URL`, which prints the new member's ID.\n"
      "  3. Start the member with [cluster] state = \"existing\".\n"
      "  4. When it has caught up, run `keywayctl member promote ID`.\n"
      "If the members have [cluster] state = \"auto\", skip these steps and start them after this one.\n"
      "Members of another site join as standbys. If their files do not name this member, first run\n"
      "`keywayctl cluster update`, or they could create a second, empty cluster.\n"
      "See /usr/share/doc/keyway/operate/offline-recovery.md.");
  return kOk;
}

}  // namespace

void AddRecoverCommand(Command* member, const Context* context) {
  auto flags = std::make_shared<RecoverFlags>();
  Command* const recover =
      member
          ->Add("recover", "Create a new cluster from one stopped member, after the majority is lost",
                [=](const Arguments&) { return RunRecover(*context, *flags); })
          ->Add("data-dir", &flags->data_directories,
                "The member's data directory. Repeat it with --dry-run to find the member with the newest "
                "data.")
          ->Add("config", &flags->config_file,
                "The member's configuration file. It is required if [storage] or [log] sets dir or a "
                "custom plugin, and for the comparison with the backup. --data-dir then replaces [node] data_dir.")
          ->Add("peer-urls", &flags->peer_urls,
                "The member's new peer URLs, separated by commas. By default it keeps its URLs.")
          ->Add("dry-run", &flags->is_dry_run, "Report what would be kept and lost, and change nothing.")
          ->Add("yes", &flags->yes, "Do not ask for confirmation.")
          ->Add("force", &flags->is_forced,
                "Recover even if other members are serving or this one is fenced. Writes that only they hold "
                "are "
                "lost.")
          ->Add("accept-data-loss", &flags->accepts_loss,
                "Recover even if most or all of this member's data is unreadable. That data is lost.");
  recover->SetOutput(Command::Output::kResult);
  AddKeyFileFlag(recover, "Master keys that open an encrypted --data-dir.");
}

}  // namespace keyway::ctl
