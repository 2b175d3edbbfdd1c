// SPDX-License-Identifier: Apache-2.0
//
// prefix close, list, checksum, reopen and purge: the commands that move a prefix out of a cluster.
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "client/own_calls.h"
#include "cluster/affected_clients.h"
#include "cluster/checked_change.h"
#include "cluster/quota.h"
#include "commands.h"
#include "keyway/closed_prefix.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "prefix/copy_check.h"
#include "prefix/prefix_keys.h"
#include "prefix/refused_clients.h"
#include "prefix/rule_propagation.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::ClosePrefixRequest, keywaypb::ClosePrefixResponse> kClosePrefix{
    "/keywaypb.Prefixes/ClosePrefix"};
constexpr Method<keywaypb::ReopenPrefixRequest, keywaypb::ReopenPrefixResponse> kReopenPrefix{
    "/keywaypb.Prefixes/ReopenPrefix"};
constexpr Method<keywaypb::PurgePrefixRequest, keywaypb::PurgePrefixResponse> kPurgePrefix{
    "/keywaypb.Prefixes/PurgePrefix"};

// A member waits up to 3 s for the reports of the others. A shorter request could not name a silent one.
constexpr std::chrono::seconds kPrefixRequestTimeoutMin{5};
// The time of a purge grows with its keys, so it gets this long unless --command-timeout is given.
constexpr std::chrono::minutes kPurgeTimeout{10};
constexpr char kSplitPage[] = "/usr/share/doc/keyway/operate/split-cluster.md";

struct PrefixFlags {
  int64_t revision = 0;
  bool is_confirmed = false;
  bool is_dry_run = false;
  std::vector<std::string> target;
  bool has_no_copy = false;
};

void WarnAboutPrefix(const std::string& text) {
  std::fflush(stdout);
  std::fprintf(stderr, "Warning: %s\n", text.c_str());
}

std::string ShowKeyCount(std::optional<int64_t> count) {
  if (!count.has_value()) return "an unknown number of keys";
  return absl::StrCat(*count, *count == 1 ? " key" : " keys");
}

int CheckPrefixOutputFormat(const Flags& flags) {
  return flags.write_out == "fields" || flags.write_out == "protobuf" ? FailForm(flags) : kOk;
}

// Checks the arguments of a command that takes prefixes, and removes repeated ones.
int CheckPrefixArguments(const Context& context, const std::string& verb, Arguments* prefixes) {
  if (prefixes->empty() || std::ranges::count(*prefixes, "") != 0) {
    return Fail(kBadArguments,
                absl::StrCat("prefix ", verb, " needs at least one prefix, and none may be empty. ",
                             "Example: keywayctl prefix ", verb, " /registry/pods/"));
  }
  if (const auto bad = std::ranges::find_if_not(*prefixes, IsClosablePrefix); bad != prefixes->end()) {
    std::string command = "keywayctl prefix " + verb;
    for (const std::string& prefix : *prefixes) {
      const std::string word = IsClosablePrefix(prefix) ? prefix : prefix + "/";
      const bool is_plain = word.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789/._-") == word.npos;
      command += " " + (is_plain ? word : QuoteForShell(word));
    }
    return Fail(kBadArguments,
                absl::StrCat("the prefix ", QuoteForTerminal(*bad),
                             " must end with \"/\", or it would also cover longer names. Run: ", command));
  }
  std::ranges::sort(*prefixes);
  prefixes->erase(std::ranges::unique(*prefixes).begin(), prefixes->end());
  return CheckPrefixOutputFormat(context.flags);
}

Context AllowForReports(Context context) {
  context.command_timeout =
      std::max<std::chrono::nanoseconds>(context.command_timeout, kPrefixRequestTimeoutMin);
  return context;
}

// One run of close, reopen, purge or list.
class PrefixCommand {
 public:
  PrefixCommand(const Context& context, Arguments prefixes)
      : context_(context), client_(AllowForReports(context)), prefixes_(std::move(prefixes)) {}

  int List() {
    if (const int code = ReadRules(); code != kOk) return code;
    RefusedClients refused;
    if (!rules_.prefixes().empty()) refused.Read(&client_);
    Json items = Json::array();
    Table table({"PREFIX", "STATE", "CLOSED AT REVISION", "KEYS", "REFUSED CLIENTS"});
    for (const keywaypb::PrefixRule& rule : rules_.prefixes()) {
      const std::optional<int64_t> count = CountPrefixKeys(&client_, rules_, rule.prefix());
      items.push_back(DescribePrefix(rule.prefix(), count));
      items.back()["clients"] = refused.FormatJson(rule.prefix());
      const std::string clients = refused.FormatText(rule.prefix());
      table.Add({QuoteForTerminal(rule.prefix()), NameState(rule.prefix()), std::to_string(rule.revision()),
                 count.has_value() ? std::to_string(*count) : "unknown", clients.empty() ? "none" : clients});
    }
    if (context_.flags.is_json()) {
      PrintJson({{"header", ToJson(rules_.header())}, {"prefixes", items}});
    } else {
      Print(context_.flags.wants_table(true) ? table.ToString() : table.ToLines());
    }
    if (!refused.gap().empty()) WarnAboutPrefix(refused.gap());
    return kOk;
  }

  int Close(const PrefixFlags& flags) {
    if (const int code = ReadRules(); code != kOk) return code;
    if (const std::optional<int> code = PreviewClose(flags)) return *code;
    RecordChange(std::ranges::any_of(prefixes_,
                                     [&](const std::string& prefix) { return NameState(prefix) == "open"; }));
    if (const int code = ChangeAll(&client_, kClosePrefix, "close"); code != kOk) return code;
    return Finish(
        "The prefixes are closed, but a lagging member can still serve stale reads and watches. Repeat "
        "this command when it has caught up, or stop it and remove it with `keywayctl member remove ID`",
        {"closed", "purged"}, [&](const std::string& prefix, std::optional<int64_t> count) {
          const keywaypb::PrefixRule& rule = *FindPrefixRule(rules_, prefix);
          Say(absl::StrCat("Closed ", QuoteForTerminal(prefix), " at revision ", rule.revision(),
                           rule.is_purged() ? ". It is purged." : ", with " + ShowKeyCount(count) + "."));
          if (count != 0 || rule.is_purged()) return;
          WarnAboutPrefix(QuoteForTerminal(prefix) +
                          " has no keys. Check its spelling with `keywayctl ls`. `keywayctl prefix "
                          "reopen` removes a wrong rule.");
          WarnAboutWildcard(prefix, "Name each prefix separately");
        });
  }

  int Reopen(bool is_confirmed) {
    if (const int code = ReadRules(); code != kOk) return code;
    // An interrupted run may have reopened some of the prefixes.
    const auto has_rule = [&](const std::string& prefix) {
      return FindPrefixRule(rules_, prefix) != nullptr;
    };
    const bool has_work = std::ranges::any_of(prefixes_, has_rule);
    RecordChange(has_work);
    for (const std::string& prefix : prefixes_) {
      if (!has_work && FindEnclosingRule(rules_, prefix) != nullptr)
        return FailWithoutRule(prefix, "Reopen that prefix");
      WarnBeforeReopening(prefix);
    }
    if (has_work) {
      if (const int code =
              Confirm("if any client has read from the new cluster, reopening makes two copies that "
                      "diverge, and informers that come back to this cluster silently miss changes.",
                      is_confirmed);
          code != kOk) {
        return code;
      }
      if (const int code = ChangeAll(&client_, kReopenPrefix, "reopen"); code != kOk) return code;
    }
    return Finish(
        "The rules are removed, but a lagging member can refuse reads and watches until it has caught "
        "up. Check it with `keywayctl doctor`",
        {"open"}, [&](const std::string& prefix, std::optional<int64_t> count) {
          Say(absl::StrCat(has_work ? "Reopened " : "", QuoteForTerminal(prefix), has_work ? "" : " is open",
                           ", with ", ShowKeyCount(count), "."));
          for (const keywaypb::PrefixRule& rule : rules_.prefixes()) {
            if (!prefix.starts_with(rule.prefix()) && !rule.prefix().starts_with(prefix)) continue;
            WarnAboutPrefix(QuoteForTerminal(rule.prefix()) + " overlaps it, and is still closed.");
          }
        });
  }

  int Purge(const PrefixFlags& flags, bool has_timeout) {
    if (const int code = ReadRules(); code != kOk) return code;
    for (const std::string& prefix : prefixes_) {
      if (FindPrefixRule(rules_, prefix) == nullptr) return FailWithoutRule(prefix, "Purge that prefix");
      // The keys of a wider closed prefix must stay as they were copied.
      const keywaypb::PrefixRule& outer = *FindEnclosingRule(rules_, prefix);
      if (outer.is_purged() || std::ranges::count(prefixes_, outer.prefix()) != 0) continue;
      return Fail(kError,
                  absl::StrCat("cannot purge ", QuoteForTerminal(prefix), " inside the closed prefix ",
                               QuoteForTerminal(outer.prefix()), ". Purge or reopen that prefix first"));
    }
    for (const std::string& prefix : prefixes_) {
      const std::optional<int64_t> count = CountPrefixKeys(&client_, rules_, prefix);
      if (!count.has_value())
        return FailCall(kError, client_, "cannot count the keys of " + QuoteForTerminal(prefix));
      deleted_keys_[prefix] = *count;
    }
    const bool has_work = std::ranges::any_of(
        prefixes_, [&](const std::string& prefix) { return NameState(prefix) != "purged"; });
    RecordChange(has_work);
    if (has_work) {
      if (const int code = VerifyCopies(flags); code != kOk) return code;
      if (const int code = ConfirmPurge(flags); code != kOk) return code;
    }
    Context patient = client_.context();
    if (!has_timeout) patient.command_timeout = kPurgeTimeout;
    patient.shared_token = client_.token();
    Client client(patient);
    if (const int code = ChangeAll(&client, kPurgePrefix, "purge"); code != kOk) return code;
    return Finish(
        "The prefixes are purged, but a lagging member keeps their keys until it has caught up. Repeat "
        "this command then, or remove the member with `keywayctl member remove ID`",
        {"purged"}, [&](const std::string& prefix, std::optional<int64_t> /*count*/) {
          Say(absl::StrCat("Purged ", ShowKeyCount(deleted_keys_[prefix]), " under ",
                           QuoteForTerminal(prefix), ". The prefix stays closed."));
        });
  }

 private:
  using PrintResult = std::function<void(const std::string& prefix, std::optional<int64_t> count)>;

  void Say(const std::string& line) const {
    if (!context_.flags.is_json()) PrintLine(line);
  }

  static int FailCall(int code, const Client& client, const std::string& what) {
    const std::string lack = absl::StrCat(
        "cannot close a prefix. Upgrade Keyway to 0.8 or later, or stop all writers instead. See ",
        kSplitPage);
    return Fail(code, what + ": " + ExplainOwnCall(client, lack));
  }

  [[nodiscard]] int FailWithoutRule(const std::string& prefix, const std::string& advice) const {
    const keywaypb::PrefixRule* const outer = FindEnclosingRule(rules_, prefix);
    if (outer == nullptr) {
      return Fail(
          kError,
          QuoteForTerminal(prefix) +
              " is not closed, so nothing was changed. Check `keywayctl prefix list` and --endpoints");
    }
    return Fail(kError, absl::StrCat(QuoteForTerminal(prefix),
                                     " has no rule of its own, but lies inside the closed prefix ",
                                     QuoteForTerminal(outer->prefix()), ". ", advice));
  }

  int ReadRules() {
    const int code = client_.Call(kListClosedPrefixes, {}, &rules_);
    return code == kOk ? kOk : FailCall(code, client_, "cannot read the closed prefixes");
  }

  [[nodiscard]] std::string NameState(const std::string& prefix) const {
    const keywaypb::PrefixRule* const rule = FindPrefixRule(rules_, prefix);
    if (rule == nullptr) return "open";
    return rule->is_purged() ? "purged" : "closed";
  }

  [[nodiscard]] Json DescribePrefix(const std::string& prefix, std::optional<int64_t> count) const {
    keywaypb::PrefixRule name;
    name.set_prefix(prefix);
    Json json = ToJson(name);
    json["state"] = NameState(prefix);
    if (const keywaypb::PrefixRule* const rule = FindPrefixRule(rules_, prefix))
      json["revision"] = rule->revision();
    if (count.has_value()) json["keys"] = *count;
    if (const auto deleted = deleted_keys_.find(prefix); deleted != deleted_keys_.end())
      json["deleted"] = deleted->second;
    return json;
  }

  // Shows the keys and the clients of each prefix that is still open, and asks on a terminal. Returns an exit code unless
  // the prefixes are to be closed.
  std::optional<int> PreviewClose(const PrefixFlags& flags) {
    std::vector<std::string> affected;
    Json items = Json::array();
    for (const std::string& prefix : prefixes_) {
      const bool is_open = FindEnclosingRule(rules_, prefix) == nullptr;
      if (is_open) {  // This comes before the count, which would make this command a client.
        keywaypb::LimitSelector selector;
        selector.set_prefix(prefix);
        ShowAffectedClients(client_.context(), selector);
      }
      const std::optional<int64_t> count = CountPrefixKeys(&client_, rules_, prefix);
      if (is_open) affected.push_back(absl::StrCat(QuoteForTerminal(prefix), " (", ShowKeyCount(count), ")"));
      items.push_back(DescribePrefix(prefix, count));
    }
    if (flags.is_dry_run) {
      RecordChange(false);
      AddToResult({{"dry_run", true}, {"header", ToJson(rules_.header())}, {"prefixes", items}});
      Say(affected.empty() ? "These keys are closed already."
                           : "This would close " + Joined(affected, " and ") + ". Nothing was changed.");
      return kOk;
    }
    if (affected.empty() || ConfirmWarning("this refuses every read, write and watch that includes " +
                                               Joined(affected, " or ") + ", and ends the locks there.",
                                           flags.is_confirmed)) {
      return std::nullopt;
    }
    return Fail(kError, kCanceledText);
  }

  int VerifyCopies(const PrefixFlags& flags) {
    if (flags.has_no_copy)
      return flags.target.empty() ? kOk : Fail(kBadArguments, "--no-copy contradicts --target");
    if (flags.target.empty()) {
      return Fail(
          kBadArguments,
          "prefix purge first verifies the copy of the keys. Name the new cluster's endpoints with --target. "
          "To delete keys that have no copy, add --no-copy");
    }
    for (const std::string& prefix : KeepOutermostPrefixes(prefixes_)) {
      if (NameState(prefix) == "purged") continue;
      CopyComparison keys;
      const Fault fault = VerifyPrefixCopy(&client_, rules_, prefix, SplitList(Joined(flags.target)), &keys);
      if (fault.code != kOk) {
        return Fail(fault.code, absl::StrCat("cannot verify the copy of ", QuoteForTerminal(prefix), ": ",
                                             fault.text, ". Nothing was changed"));
      }
      PrintLine(absl::StrCat("The target has the copy of ", QuoteForTerminal(prefix), ": ", keys.same,
                             " unchanged, ", keys.changed, " changed there since, and ", keys.deleted,
                             " deleted there since."));
    }
    return kOk;
  }

  int ConfirmPurge(const PrefixFlags& flags) {
    RefusedClients refused;
    refused.Read(&client_);
    for (const std::string& prefix : prefixes_) {
      WarnAboutPrefix(absl::StrCat("this permanently deletes ", ShowKeyCount(deleted_keys_[prefix]),
                                   " under ", QuoteForTerminal(prefix), "."));
      const std::string clients = refused.FormatText(prefix);
      if (!clients.empty())
        WarnAboutPrefix("these clients have recently tried to use it here: " + clients + ".");
    }
    if (!refused.gap().empty()) WarnAboutPrefix(refused.gap());
    return Confirm(absl::StrCat("after a purge, there is no way back to this cluster. ",
                                flags.has_no_copy ? "No copy was verified."
                                                  : "Make sure that the new cluster has a backup.",
                                " Clients of a wider range will then find these keys missing."),
                   flags.is_confirmed);
  }

  void WarnBeforeReopening(const std::string& prefix) {
    const std::string name = QuoteForTerminal(prefix);
    if (NameState(prefix) == "open") return WarnAboutPrefix(name + " is not among the closed prefixes.");
    // A prefix may have been closed inside one that was already purged.
    const bool is_purged = std::ranges::any_of(rules_.prefixes(), [&](const keywaypb::PrefixRule& rule) {
      return rule.is_purged() && prefix.starts_with(rule.prefix());
    });
    if (is_purged) {
      WarnAboutPrefix(name +
                      " is purged. Clients would see it as empty, as if every object had been deleted.");
    } else if (CountPrefixKeys(&client_, rules_, prefix) == 0) {
      WarnAboutPrefix(name + " has no keys. Clients would see it as empty.");
    }
  }

  // The operator may take long to answer, and the answer holds only for the rules that the warnings describe.
  int Confirm(const std::string& warning, bool is_confirmed) {
    if (!ConfirmWarning(warning, is_confirmed, WithoutTerminal::kRefuse)) {
      return Fail(kError, absl::StrCat(kCanceledText, ". To confirm without a terminal, add --yes"));
    }
    const PrefixRules before = std::exchange(rules_, {});
    if (const int code = ReadRules(); code != kOk) return code;
    for (const std::string& prefix : prefixes_) {
      const auto encode = [&](const PrefixRules& rules) {
        const keywaypb::PrefixRule* const rule = FindPrefixRule(rules, prefix);
        return rule == nullptr ? std::string() : rule->SerializeAsString();
      };
      if (encode(before) == encode(rules_)) continue;
      return Fail(kError, "another command has changed " + QuoteForTerminal(prefix) +
                              " meanwhile, so nothing was changed. Check `keywayctl prefix list`");
    }
    return kOk;
  }

  // Each change is idempotent, so it is sent again after an unknown outcome.
  template <typename Request, typename Response>
  int ChangeAll(Client* client, const Method<Request, Response>& method, const std::string& verb) {
    Progress progress;
    progress.Report("changing the rules");
    std::vector<std::string> done;
    for (const std::string& prefix : prefixes_) {
      Request request;
      request.set_prefix(prefix);
      Response ignored;
      RetryPolicy policy = RetryPolicy::Persistent(client->Timeout());
      const int code = client->Call(method, request, &ignored, &policy);
      // Only a reopening can end with NOT_FOUND and have its result. Finish() checks the state in any case.
      if (code != kOk && client->status().code != KW_NOT_FOUND) {
        progress.Hide();
        if (!done.empty()) WarnAboutPrefix("the change is already in force for " + Joined(done, ", ") + ".");
        if (ClassifyFailure(client->status()) == FailureKind::kUnknownOutcome)
          WarnAboutPrefix("the change may still take effect. It is safe to repeat the command.");
        return FailCall(code, *client, "cannot " + verb + " " + QuoteForTerminal(prefix));
      }
      done.push_back(QuoteForTerminal(prefix));
    }
    return kOk;
  }

  // Waits for all members, checks that each prefix has one of `states`, and prints the result.
  int Finish(const std::string& lag_advice, const std::vector<std::string>& states,
             const PrintResult& print) {
    const RulePropagation result =
        AwaitRulePropagation(&client_, std::chrono::steady_clock::now() + context_.command_timeout);
    if (result.member_count == 0) {
      return Fail(kError, "the change is in force, but it is unknown which members have applied it: " +
                              result.error + ". Check `keywayctl doctor`, and repeat the command");
    }
    rules_ = result.rules;
    for (const std::string& prefix : prefixes_) {
      if (std::ranges::count(states, NameState(prefix)) != 0) continue;
      return Fail(kError,
                  absl::StrCat("another command has changed ", QuoteForTerminal(prefix), ", which is now ",
                               NameState(prefix), ". Check `keywayctl prefix list`"));
    }
    Json json = {{"header", ToJson(rules_.header())},
                 {"prefixes", Json::array()},
                 {"members", result.member_count},
                 {"lagging_members", Json::array()}};
    for (const std::string& prefix : prefixes_) {
      const std::optional<int64_t> count = CountPrefixKeys(&client_, rules_, prefix);
      json["prefixes"].push_back(DescribePrefix(prefix, count));
      print(prefix, count);
    }
    std::string lines;
    for (const LaggingMember& member : result.lagging) {
      json["lagging_members"].push_back(
          {{"name", member.name}, {"member_id", member.id}, {"reason", member.reason}});
      absl::StrAppend(&lines, "\n  ", member.name.empty() ? "A new member" : QuoteForTerminal(member.name),
                      " (ID ", member.id, ") ", member.reason, ".");
    }
    if (context_.flags.is_json()) PrintJson(json);
    if (!lines.empty()) {
      return Fail(kError,
                  absl::StrCat(result.lagging.size(), " of ", result.member_count,
                               " members did not confirm the change within ",
                               Duration(context_.command_timeout), ":", lines, "\n  ", lag_advice, "."));
    }
    Say(result.member_count == 1
            ? "The only member has applied the change."
            : absl::StrCat("All ", result.member_count, " members have applied the change."));
    return kOk;
  }

  const Context& context_;
  Client client_;
  const Arguments prefixes_;
  PrefixRules rules_;
  std::map<std::string, int64_t> deleted_keys_;  // By prefix, as counted before a purge.
};

// Returns whether all prefixes have been closed since `revision`. A rule gets a new revision after a reopening.
bool AreClosedSince(const PrefixRules& rules, const Arguments& prefixes, int64_t revision) {
  return std::ranges::all_of(prefixes, [&](const std::string& prefix) {
    return std::ranges::any_of(rules.prefixes(), [&](const keywaypb::PrefixRule& rule) {
      return prefix.starts_with(rule.prefix()) && !rule.is_purged() && rule.revision() <= revision;
    });
  });
}

// The current keys would give another checksum, because leases also expire in a closed prefix.
int ReportCompactedChecksum(const Flags& flags, int64_t revision) {
  if (flags.is_json()) {
    PrintJson({{"revision", revision}, {"is_compacted", true}});
  } else {
    PrintLine(absl::StrCat("Revision ", revision,
                           " has been compacted, so it has no checksum. The keys have been closed ",
                           "since then, so a copy of that revision has every write."));
  }
  return kOk;
}

int RunPrefixChecksum(const Context& context, int64_t revision, Arguments prefixes) {
  if (const int code = CheckPrefixArguments(context, "checksum", &prefixes); code != kOk) return code;
  if (revision < 0) return Fail(kBadArguments, "--rev must not be negative");
  Client client(context);
  if (const int code = client.Connect(); code != kOk) return client.Report(code);
  const PrefixRules rules = ReadPrefixRules(&client);
  const bool has_revision = revision != 0;
  PrefixChecksum checksum;
  int64_t changed_count = 0;
  for (const std::string& prefix : KeepOutermostPrefixes(prefixes)) {
    const uint64_t count_before = checksum.count();
    const Fault fault = AddPrefixToChecksum(&client, rules, prefix, &revision, &checksum, &changed_count);
    if (fault.code != kOk && has_revision && client.status().detail() == KW_DETAIL_COMPACTED &&
        AreClosedSince(ReadPrefixRules(&client), prefixes, revision)) {
      return ReportCompactedChecksum(context.flags, revision);
    }
    if (fault.code != kOk) return Fail(fault.code, fault.text);
    if (checksum.count() == count_before) WarnAboutPrefix(QuoteForTerminal(prefix) + " has no keys.");
  }
  if (context.flags.is_json()) {
    PrintJson({{"keys", checksum.count()}, {"checksum", checksum.FormatHex()}, {"revision", revision}});
  } else {
    PrintLine(checksum.FormatLine(revision));
  }
  if (!has_revision || changed_count == 0) return kOk;
  return Fail(
      kError,
      absl::StrCat("a copy of revision ", revision, " is outdated, because ", ShowKeyCount(changed_count),
                   " changed here afterwards. Do not start the new cluster from it. Close the "
                   "prefix or stop its writers, and save another backup"));
}

}  // namespace

void AddPrefixCommands(Command* root, const Context* context) {
  const auto flags = std::make_shared<PrefixFlags>();
  Command* const group = root->Add("prefix", "Close a key prefix to move it to another cluster");
  group->SetOutput(Command::Output::kJson);
  group->Explain(absl::StrCat("These commands are beta. The procedure is in ", kSplitPage, "."));
  const auto add_change = [=](const std::string& verb, const char* help,
                              const std::function<int(PrefixCommand*)>& run) {
    return group
        ->Add(verb + " <prefix>...", help,
              [=](Arguments prefixes) {
                if (const int code = CheckPrefixArguments(*context, verb, &prefixes); code != kOk)
                  return code;
                PrefixCommand command(*context, std::move(prefixes));
                return run(&command);
              })
        ->SetOutput(Command::Output::kResult);
  };
  AddYesFlag(add_change("close", "Refuse all writes, reads and watches of a prefix",
                        [=](PrefixCommand* command) { return command->Close(*flags); }),
             &flags->is_confirmed)
      ->Add("dry-run", &flags->is_dry_run, "Show the keys and the clients, and change nothing.")
      ->Explain(
          "Each prefix must end with \"/\". The command shows the prefix's clients, and asks on a terminal.\n"
          "Until the purge, reads and watches of a wider range are refused too. A lease that has only "
          "closed\n"
          "keys can no longer be renewed. The command succeeds only when every member, including learners "
          "and\n"
          "read replicas, has applied the rule. After --command-timeout, it names the members that lag and\n"
          "exits with 1. The rule is then in force, and the command can be repeated. It needs the role "
          "root.");
  group
      ->Add("list", "List the closed prefixes and the clients that still use them",
            [=](const Arguments& arguments) {
              if (!arguments.empty()) return Fail(kBadArguments, "prefix list accepts no arguments");
              const int code = CheckPrefixOutputFormat(context->flags);
              return code == kOk ? PrefixCommand(*context, {}).List() : code;
            })
      ->Explain(
          "The clients are those that any member has refused within the last minute. It needs the role "
          "root.");
  group
      ->Add(
          "checksum <prefix>...", "Print the number and the checksum of the keys under a prefix",
          [=](const Arguments& arguments) { return RunPrefixChecksum(*context, flags->revision, arguments); })
      ->Add("rev", &flags->revision,
            "Read the keys at this revision, and fail if any have changed since. 0 means the current one.")
      ->Explain(
          "The checksum covers each key's name, value, revisions, version and lease. Compare it with the\n"
          "output of `snapshot restore --prefix`. The command also works on etcd, and with the role root on "
          "a\n"
          "closed prefix.");
  AddYesFlag(add_change("reopen", "Let clients use a closed prefix again",
                        [=](PrefixCommand* command) { return command->Reopen(flags->is_confirmed); }),
             &flags->is_confirmed)
      ->Explain(
          "This is safe only while no client has read from the new cluster. Without a terminal, the command "
          "needs --yes.");
  AddYesFlag(add_change("purge", "Permanently delete the keys of a closed prefix",
                        [=](PrefixCommand* command) {
                          return command->Purge(*flags, root->IsSet("command-timeout"));
                        }),
             &flags->is_confirmed)
      ->Add("target", &flags->target, "Endpoints of the cluster that has the copy, separated by commas.")
      ->Add("no-copy", &flags->has_no_copy, "Delete the keys without verifying a copy.")
      ->Explain(
          "The command first compares the keys with those of --target, with the same certificates and "
          "login.\n"
          "The prefix stays closed. The deletion may take up to 10 minutes, unless --command-timeout is "
          "given."
          "\nWithout a terminal, the command needs --yes.");
}

}  // namespace keyway::ctl
