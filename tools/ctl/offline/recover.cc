// SPDX-License-Identifier: Apache-2.0
//
// member recover: a member that is stopped begins a new cluster alone, with what it has. The kernel alone can
// apply the entries of a log, so `keywayd --recover` does it (host/data/recover.h has what both say to each
// other), as the user whose data it is; this asks, and tells.
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <future>
#include <tuple>

#include "commands.h"
#include "client/http_get.h"
#include "output/json.h"
#include "keyway/owner.hpp"
#include "host/common/member_summary.h"
#include "offline/backup_destination.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "offline/member_files.h"
#include "output/output.h"
#include "output/progress.h"
#include "offline/recovery_report.h"
#include "client/socket.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::seconds kAskedMax{2};  // What is down keeps nobody waiting.

struct RecoverFlags {
  std::vector<std::string> data_directories;
  std::string config_file, peer_urls;
  bool yes = false, is_dry_run = false, is_forced = false, accepts_loss = false;
};

// `keywayd --recover`.
class Recovery {
 public:
  // `data_directory`, unless it is empty, replaces that of the configuration.
  std::string Start(const RecoverFlags& flags, const std::string& data_directory) {
    const std::string& config_file = flags.config_file;
    std::string error, text, store;
    if (config_file.empty()) {
      error = ConfigOfDirectory(data_directory, &text);
      store = data_directory + "/storage";
    } else if (::geteuid() == 0) {
      const auto member = ReadMemberSummary(config_file, data_directory);
      if (!member.ok()) return MessageOf(member.status());
      store = member->store_dir.empty() ? member->data_dir : member->store_dir;
    }
    if (error.empty()) error = BecomeOwnerOf(store);
    if (!error.empty()) return error;
    std::vector<std::string> words = {"--recover", "--log-level", "error"};
    if (!flags.peer_urls.empty()) words.insert(words.end(), {"--peer-urls", flags.peer_urls});
    if (flags.is_forced || flags.is_dry_run) words.push_back("--force");
    if (config_file.empty()) return keywayd_.StartWith(text, std::move(words));
    words.insert(words.end(), {"--config", config_file});
    if (!data_directory.empty()) words.push_back("--data-dir=" + data_directory);
    return keywayd_.Start(std::move(words));
  }

  std::string ReadUntil(std::string_view end) {
    Progress progress;
    progress.Report(end == "ready" ? "checking the store" : "recovering");
    return keywayd_.ReadUntil(end, &said_);
  }
  uint64_t Number(const std::string& name) { return std::strtoull(One(name).c_str(), nullptr, 10); }
  uint64_t Id(const std::string& name) { return std::strtoull(One(name).c_str(), nullptr, 16); }
  const std::vector<std::string>& Said(const std::string& name) { return said_[name]; }
  std::string One(const std::string& name) { return said_[name].empty() ? "" : said_[name][0]; }

  const Keywayd::Said& said() const { return said_; }

  void Confirm(bool accepts_loss) {
    keywayd_.Write(accepts_loss ? "yes, accept data loss\n" : "yes\n");
    keywayd_.Flush();
  }

 private:
  Keywayd keywayd_;
  Keywayd::Said said_;
};

// Compares the member with a backup of its own history that ends at revision `saved`.
std::string NameSmallerLoss(Recovery* plan, int64_t saved) {
  const int64_t ahead = static_cast<int64_t>(plan->Number("revision")) - saved;
  const std::string lead = FormatCount(std::to_string(std::abs(ahead)), "revision", "revisions") + " more";
  const bool is_damaged = plan->Number("is_damaged") != 0;
  if (ahead < 0 || (ahead == 0 && is_damaged)) {
    return "Restoring the backup loses less: " + (ahead < 0 ? "it has " + lead : "this member is damaged") +
           ". Check it with `keywayctl snapshot verify`, and keep this member's data until the restore has succeeded.";
  }
  if (is_damaged) return "This member has " + lead + ", but it is damaged. Weigh them against its lost keys.";
  const std::string verdict = "Recovering this member loses " + (ahead == 0 ? "no more." : "less: it has " + lead + ".");
  if (static_cast<uint64_t>(ahead) >= plan->Number("unconfirmed_entries")) return verdict;
  return verdict + " But if the other members went on without it, they may have replaced its last entries. Then restore the backup.";
}

struct BackupComparison {
  Json revision;  // It is null if the backup could not be compared.
  std::string advice;
};

BackupComparison CompareWithBackup(const Context& context, const RecoverFlags& flags, Recovery* plan) {
  UseKeysOfConfig(flags.config_file);
  const auto destination =
      ReadBackupDestination(flags.config_file, flags.data_directories.empty() ? "" : flags.data_directories[0]);
  const absl::StatusOr<int64_t> saved =
      destination.ok() ? QueryRestorableRevision(*destination, plan->Id("old_cluster"), plan->Id("old_history"),
                                                 context.command_timeout)
                       : absl::StatusOr<int64_t>(destination.status());
  if (!saved.ok()) {
    return {.advice = "A backup may lose less, but it could not be compared: " + MessageOf(saved.status()) +
                      ". Look for revisions above " + plan->One("revision") +
                      " with `keywayctl snapshot list FOLDER --ranges`."};
  }
  return {*saved, "The backup in " + destination->where + " reaches revision " + std::to_string(*saved) + ". " +
                      NameSmallerLoss(plan, *saved)};
}

Json AsJson(Recovery* plan, const BackupComparison& backup) {
  Json json;
  for (const char* text : {"name", "old_cluster", "old_member", "cluster", "member"})
    json[text] = plan->One(text);
  for (const char* number : {"revision", "next_revision", "term", "index", "keys", "leases", "revisions",
                             "keys_lost", "revisions_lost", "log_entries_lost"}) {
    json[number] = plan->Number(number);
  }
  json["is_damaged"] = plan->Number("is_damaged") != 0;
  json["loses_most"] = !ExplainRefusedLoss(plan->said()).empty();
  json["peer_urls"] = plan->Said("peer_url");
  json["notes"] = plan->Said("note");
  json["backup_revision"] = backup.revision;
  json["backup_advice"] = backup.advice;
  return json;
}

void ExplainWhatItHas(Recovery* plan, const BackupComparison& backup) {
  const std::string name = plan->One("name").empty() ? "This member" : plan->One("name");
  PrintLine(name + " (" + plan->One("old_member") + ") holds revision " + plan->One("revision") + ": " +
            plan->One("keys") + " keys, " + plan->One("leases") + " leases; last entry: term " +
            plan->One("term") + ", index " + plan->One("index") + ".");
  PrintLine(DescribeLoss(plan->said()));
  for (const std::string& note : plan->Said("note")) PrintLine(" - " + note);
  PrintLine(backup.advice);
}

void Explain(Recovery* plan, const BackupComparison& backup) {
  ExplainWhatItHas(plan, backup);
  PrintLine("It would become the only member of a new cluster, at " + Joined(plan->Said("peer_url")) +
            ". The next write gets revision " + plan->One("next_revision") + ".");
  if (plan->Number("next_revision") != plan->Number("revision") + 1) {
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
    Recovery recovery;
    std::string error = recovery.Start(flags, directory);
    if (error.empty()) error = recovery.ReadUntil("ready");
    if (!error.empty()) return Fail(kError, directory + ": " + error);
    if (!cluster.empty() && cluster != recovery.One("old_cluster")) {
      return Fail(kError, directory + " belongs to cluster " + recovery.One("old_cluster") + " and " +
                              latest + " to cluster " + cluster + ", so they cannot be compared");
    }
    cluster = recovery.One("old_cluster");
    const bool keeps_most = ExplainRefusedLoss(recovery.said()).empty();
    const std::tuple last(keeps_most, recovery.Number("term"), recovery.Number("index"));
    if (latest.empty() || last > last_of_latest) std::tie(latest, last_of_latest) = std::tie(directory, last);
    const BackupComparison backup = CompareWithBackup(context, flags, &recovery);
    all.push_back(AsJson(&recovery, backup));
    all.back()["data_dir"] = directory;
    if (context.flags.is_json()) continue;
    Print(directory + ": ");
    ExplainWhatItHas(&recovery, backup);
  }
  for (Json& one : all) one["is_latest"] = one["data_dir"] == latest;
  context.flags.is_json() ? PrintJson(all)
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
  if (directories.size() > 1) return Compare(context, flags);
  Recovery recovery;
  std::string error = recovery.Start(flags, directories.empty() ? "" : directories[0]);
  if (error.empty()) error = recovery.ReadUntil("ready");
  if (!error.empty()) return Fail(kError, error);
  const BackupComparison backup = CompareWithBackup(context, flags, &recovery);
  context.flags.is_json() ? PrintJson(AsJson(&recovery, backup)) : Explain(&recovery, backup);
  const std::string serving = FindServing(context, recovery.Said("other_url"));
  const std::string loss = flags.accepts_loss ? "" : ExplainRefusedLoss(recovery.said());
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
  recovery.Confirm(flags.accepts_loss);
  error = recovery.ReadUntil("done");
  if (!error.empty()) return Fail(kError, error);
  if (context.flags.is_json()) return kOk;
  if (const std::string damaged = recovery.One("damaged_store"); !damaged.empty()) {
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
      "See /usr/share/doc/keyway/operate/disaster-recovery.md.");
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
  AddKeyFileFlag(recover, "Master keys that open an encrypted --data-dir.");
}

}  // namespace keyway::ctl
