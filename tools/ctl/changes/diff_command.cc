// SPDX-License-Identifier: Apache-2.0
//
// diff: lists the keys of a prefix that differ from an earlier time or revision.
#include <cstdio>
#include <format>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "backup/read/point_in_time.h"
#include "changes/key_versions.h"
#include "changes/value_view.h"
#include "commands.h"
#include "offline/master_keys.h"
#include "output/quoting.h"
#include "output/show.h"
#include "rewind/earlier_state.h"
#include "rewind/key_pages.h"
#include "rewind/plan.h"
#include "rewind/preview.h"

namespace keyway::ctl {
namespace {

struct DiffFlags {
  PastFlags past = {.time_flag = "--since"};
  ValueFlags values;
  Command* command = nullptr;
};

const char* NameDifference(const KeyDifference& difference) {
  if (difference.earlier.key().empty()) return "created";
  return difference.current.key().empty() ? "deleted" : "changed";
}

bool IsRecreated(const KeyDifference& difference) {
  return !difference.earlier.key().empty() && !difference.current.key().empty() &&
         difference.earlier.create_revision() != difference.current.create_revision();
}

// One run of the command.
class PrefixComparison {
 public:
  PrefixComparison(const Context& context, DiffFlags flags, std::string prefix)
      : client_(context),
        flags_(std::move(flags)),
        prefix_(std::move(prefix)),
        earlier_(&client_, flags_.past) {}

  Fault Run() {
    if (Fault fault = Compare(); fault.code != kOk) return fault;
    FindClosedPrefixes();
    flags_.values.AddClusterPrefixes(&client_);
    return client_.context().flags.is_json() ? PrintAsJson() : PrintAsText();
  }

 private:
  Fault Compare() {
    etcdserverpb::ResponseHeader header;
    Fault fault = earlier_.FindRevision();
    if (fault.code == kOk) fault = earlier_.AllowTimeBeforeStart();
    if (fault.code == kOk) {
      fault = CheckReadable(&client_, MakePrefixRange(prefix_), NamePrefix(prefix_), "read",
                            RetryPolicy::Repeatable(), &header);
    }
    if (fault.code != kOk) return fault;
    const RewindScope scope = {.mode = RewindScope::Mode::kCompare,
                               .prefix = prefix_,
                               .to_prefix = prefix_,
                               .keeps_values = flags_.values.needs_values()};
    fault = earlier_.MakePlan(scope, header, /*keeps_encryption=*/false, &plan_);
    if (fault.code != kOk && earlier_.is_compacted() && flags_.past.from.empty())
      fault.text += OfferOldestRevision();
    return fault;
  }

  // The result is empty if the cluster does not tell, because the error that it continues matters more.
  std::string OfferOldestRevision() {
    int64_t revision = 0;
    if (FindCompactRevision(&client_, MakePrefixRange(prefix_).key(), &revision).code != kOk || revision == 0)
      return "";
    WriteTimes times;
    ReadWriteTimes(&client_, {&revision, 1}, &times);
    const WriteTime time = times[revision];
    return std::format(". Without backups, the oldest state is --revision {}{}", revision,
                       time.is_exact ? std::format(" ({})", FormatTimeUs(time.time_us)) : "");
  }

  void FindClosedPrefixes() {
    const PrefixRules rules = ReadPrefixRules(&client_);
    for (const keywaypb::PrefixRule& rule : rules.prefixes()) {
      if (!rule.prefix().starts_with(prefix_)) continue;
      closed_prefixes_.push_back(QuoteForTerminal(rule.prefix()));
      std::fprintf(
          stderr,
          "Warning: the prefix %s is closed. If it has moved, its new cluster has its later changes.\n",
          closed_prefixes_.back().c_str());
    }
  }

  // The plan lists the writes that would undo the changes.
  [[nodiscard]] uint64_t CountCreated() const { return plan_.changes.counts()[KeyChange::kDelete]; }
  [[nodiscard]] uint64_t CountChanged() const { return plan_.changes.counts()[KeyChange::kChange]; }
  [[nodiscard]] uint64_t CountDeleted() const { return plan_.changes.counts()[KeyChange::kCreate]; }

  [[nodiscard]] Fault PrintAsJson() const {
    JsonListPrinter printer(
        {{"since_revision", earlier_.revision()},
         {"since", earlier_.time_us() == 0 ? Json() : Json(FormatTimeUs(earlier_.time_us()))},
         {"revision", plan_.current_revision},
         {"source", earlier_.is_from_backups() ? "backups" : "history"},
         {"complete", earlier_.doubts().empty()},
         {"warnings", earlier_.doubts()},
         {"closed_prefixes", closed_prefixes_},
         {"created", CountCreated()},
         {"changed", CountChanged()},
         {"deleted", CountDeleted()},
         {"unchanged", plan_.unchanged_keys},
         {"rewritten", plan_.rewritten_keys}},
        "keys");
    Fault fault = plan_.changes.ForEach([&](const KeyChange& change) {
      const KeyDifference difference = DecodeDifference(change);
      Json json = FormatKeyJson(change.key);
      json["change"] = NameDifference(difference);
      json["recreated"] = IsRecreated(difference);
      json["before"] = FormatVersionJson(flags_.values, difference.earlier, difference.earlier_bytes);
      json["after"] = FormatVersionJson(flags_.values, difference.current, difference.current_bytes);
      printer.Add(json);
      return Fault{};
    });
    if (fault.code == kOk) printer.Finish();
    return fault;
  }

  [[nodiscard]] Fault PrintAsText() const {
    const bool is_hex = client_.context().flags.hex;
    PrintLine(std::format(
        "Changes to {} from revision {}{} to revision {}, according to {}:", NamePrefix(prefix_),
        earlier_.revision(),
        earlier_.time_us() == 0 || !earlier_.doubts().empty()
            ? ""
            : std::format(" ({})", FormatTimeUs(earlier_.time_us())),
        plan_.current_revision, earlier_.is_from_backups() ? "the backups" : "the store's history"));
    Fault fault = plan_.changes.ForEach([&](const KeyChange& change) {
      const KeyDifference difference = DecodeDifference(change);
      PrintRawLine(std::format("  {}  {}{}{}", NameDifference(difference),
                               is_hex ? HexBytes(change.key) : QuoteForTerminal(change.key),
                               IsRecreated(difference) ? " (deleted and created again)" : "",
                               difference.has_same_value ? " (only its lease differs)" : ""));
      PrintValueDifference(flags_.values, is_hex, difference.earlier, difference.current);
      return std::ferror(stdout) == 0 ? Fault{} : Fault{kError, "cannot write to stdout"};
    });
    if (fault.code != kOk) return fault;
    PrintLine(std::format("{} created, {} changed, {} deleted, {} unchanged.", CountCreated(), CountChanged(),
                          CountDeleted(), plan_.unchanged_keys));
    if (plan_.rewritten_keys != 0) {
      PrintLine(std::format(
          "The unchanged keys include {} that had writes in between. `keywayctl history KEY` lists those.",
          plan_.rewritten_keys));
    }
    if (plan_.earlier_keys + plan_.unchanged_keys + CountCreated() == 0)
      PrintLine("No key has this prefix at either revision.");
    if (!earlier_.doubts().empty())
      PrintLine(
          "The list may be incomplete or include older changes, because the backups may lack the requested "
          "state.");
    return {};
  }

  Client client_;
  DiffFlags flags_;
  const std::string prefix_;
  EarlierState earlier_;
  RewindPlan plan_;
  std::vector<std::string> closed_prefixes_;
};

int RunDiff(const Context& context, const DiffFlags& flags, const Arguments& arguments) {
  Fault fault = flags.past.Check(flags.command, arguments, /*needs_point=*/true);
  if (fault.code == kOk && arguments.size() != 1)
    fault = {kBadArguments,
             "diff needs one argument, the prefix. An empty one, written as \"\", selects all keys"};
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  if (context.flags.write_out == "fields" || context.flags.write_out == "protobuf")
    return FailForm(context.flags);
  UseKeysOfConfig(flags.past.config_file);
  fault = PrefixComparison(context, flags, arguments[0]).Run();
  return fault.code == kOk ? kOk : Fail(fault.code, fault.text);
}

}  // namespace

void AddDiffCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<DiffFlags>();
  Command* const command = root->Add(
      "diff <prefix>", "List the keys that were created, changed or deleted since a time or revision",
      [=](const Arguments& words) { return RunDiff(*context, *flags, words); });
  flags->command = command;
  command->Explain(
      "It compares the earlier state with the current one, so a key that was created and deleted in between "
      "is not\n"
      "listed. The earlier state comes from the store's history, or from the backups in --from if that "
      "history has been\n"
      "compacted. The exit code is 0 whether or not keys differ.");
  command->Add("since", &flags->past.time, "Compare with this time. " + std::string(kTimeHelp))
      ->Add("revision", &flags->past.revision, "Compare with this revision.");
  flags->values.AddTo(command);
  flags->past.AddBackupFlags(command,
                             "With --revision, a single backup file takes precedence over the store.");
}

}  // namespace keyway::ctl
